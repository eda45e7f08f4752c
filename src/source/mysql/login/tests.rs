//! Both kinds of connection against a mock server, for what no installed server does.

use std::pin::Pin;
use std::time::Duration;

use mysql_common::constants::CapabilityFlags;
use openssl::asn1::Asn1Time;
use openssl::ec::{EcGroup, EcKey};
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::ssl::{Ssl, SslContext, SslMethod};
use openssl::x509::extension::SubjectAlternativeName;
use openssl::x509::{X509, X509NameBuilder};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_openssl::SslStream;

use super::*;
use crate::model::ErrorClass;
use crate::source::mysql::binlog::stream::{DumpRequest, DumpStart, EventStream};
use crate::source::mysql::connection::Connection;
use crate::source::mysql::gtid::GtidSet;
use crate::source::mysql::options::{Pem, TlsMode};

const CLEAR_TEXT: &str = "mysql_clear_password";
const NONCE: &[u8] = b"0123456789abcdefghijklmnopqrstuv";

type Certificate = (X509, PKey<Private>);

fn self_signed(address: &str) -> Certificate {
    let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1).unwrap();
    let key = PKey::from_ec_key(EcKey::generate(&curve).unwrap()).unwrap();
    let mut name = X509NameBuilder::new().unwrap();
    name.append_entry_by_nid(Nid::COMMONNAME, address).unwrap();
    let (name, mut builder) = (name.build(), X509::builder().unwrap());
    builder.set_version(2).unwrap();
    builder.set_subject_name(&name).unwrap();
    builder.set_issuer_name(&name).unwrap();
    builder.set_pubkey(&key).unwrap();
    builder
        .set_not_before(&Asn1Time::from_unix(0).unwrap())
        .unwrap();
    builder
        .set_not_after(&Asn1Time::days_from_now(1).unwrap())
        .unwrap();
    let context = builder.x509v3_context(None, None);
    let names = SubjectAlternativeName::new().ip(address).build(&context);
    builder.append_extension(names.unwrap()).unwrap();
    builder.sign(&key, MessageDigest::sha256()).unwrap();
    (builder.build(), key)
}

async fn send(socket: &mut (impl AsyncWrite + Unpin), sequence: u8, packet: &[u8]) -> Option<()> {
    let bytes = [&[packet.len() as u8, 0, 0, sequence], packet].concat();
    socket.write_all(&bytes).await.ok()
}

/// Returns the next sequence number and a packet.
async fn receive(socket: &mut (impl AsyncRead + Unpin)) -> Option<(u8, Vec<u8>)> {
    let header = socket.read_u32_le().await.ok()?;
    let mut packet = vec![0; header as usize & 0xFF_FFFF];
    socket.read_exact(&mut packet).await.ok()?;
    Some(((header >> 24) as u8 + 1, packet))
}

/// Asks for a plugin, reports the client's answer, and denies access.
async fn authenticate(
    mut socket: impl AsyncRead + AsyncWrite + Unpin,
    plugin: &str,
    answers: &mpsc::Sender<Vec<u8>>,
) -> Option<()> {
    let (sequence, _) = receive(&mut socket).await?;
    let request = [&[0xFE], plugin.as_bytes(), &[0], NONCE].concat();
    send(&mut socket, sequence, &request).await?;
    let (sequence, answer) = receive(&mut socket).await?;
    answers.send(answer).await.ok()?;
    send(&mut socket, sequence, b"\xff\x15\x04#28000Access denied").await
}

async fn serve(
    mut socket: TcpStream,
    certificate: Option<&Certificate>,
    plugin: &str,
    answers: &mpsc::Sender<Vec<u8>>,
) -> Option<()> {
    let mut flags = CapabilityFlags::CLIENT_PROTOCOL_41
        | CapabilityFlags::CLIENT_SECURE_CONNECTION
        | CapabilityFlags::CLIENT_PLUGIN_AUTH;
    flags.set(CapabilityFlags::CLIENT_SSL, certificate.is_some());
    let [a, b, c, d] = flags.bits().to_le_bytes();
    let greeting = [
        &b"\x0a8.4.0\0\x01\0\0\0"[..],
        &NONCE[..8],
        &[0, a, b, 45, 2, 0, c, d, 21],
        &[0; 10],
        &NONCE[8..20],
        b"\0mysql_native_password\0",
    ];
    send(&mut socket, 0, &greeting.concat()).await?;
    let Some((certificate, key)) = certificate else {
        return authenticate(socket, plugin, answers).await;
    };
    receive(&mut socket).await?;
    let mut context = SslContext::builder(SslMethod::tls_server()).unwrap();
    context.set_certificate(certificate).unwrap();
    context.set_private_key(key).unwrap();
    let mut socket = SslStream::new(Ssl::new(&context.build()).unwrap(), socket).unwrap();
    Pin::new(&mut socket).accept().await.ok()?;
    authenticate(socket, plugin, answers).await
}

async fn listen() -> (TcpListener, MySqlOptions) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut options = MySqlOptions::example();
    (options.host, options.password) = ("127.0.0.1".to_owned(), "secret".into());
    options.port = listener.local_addr().unwrap().port();
    (listener, options)
}

async fn open_both(options: &MySqlOptions) -> [MySqlError; 2] {
    let request = DumpRequest {
        start: DumpStart::Gtids(GtidSet::default()),
        server_id: 1,
        follows: false,
    };
    [
        Connection::open(options).await.err().unwrap(),
        EventStream::open(options, request).await.err().unwrap(),
    ]
}

/// Returns the errors of both connections, and the answers that the server has received.
async fn log_in(
    (mode, ca): (TlsMode, Option<&Certificate>),
    certificate: Option<&Certificate>,
    plugin: &'static str,
) -> ([MySqlError; 2], Vec<Vec<u8>>) {
    let (listener, mut options) = listen().await;
    let to_pem = |it: &Certificate| String::from_utf8(it.0.to_pem().unwrap()).unwrap();
    (options.tls.mode, options.tls.ca) = (mode, ca.map(|it| Pem::Text(to_pem(it).into())));
    let ((sender, mut answers), certificate) = (mpsc::channel(4), certificate.cloned());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            serve(socket, certificate.as_ref(), plugin, &sender).await;
        }
    });
    let errors = open_both(&options).await;
    let answers = std::iter::from_fn(|| answers.try_recv().ok()).collect();
    (errors, answers)
}

#[tokio::test]
async fn password_reaches_only_a_server_that_the_mode_trusts() {
    use TlsMode::{Preferred, Required, VerifyCa, VerifyIdentity};
    let (own, other) = (self_signed("127.0.0.1"), self_signed("192.0.2.1"));
    for (mode, ca, certificate, is_trusted) in [
        (Preferred, None, Some(&other), true),
        (Required, Some(&own), Some(&other), true),
        (Required, None, None, false),
        (VerifyCa, Some(&other), Some(&other), true),
        (VerifyCa, Some(&own), Some(&other), false),
        (VerifyIdentity, Some(&own), Some(&own), true),
        (VerifyIdentity, Some(&other), Some(&other), false),
        (VerifyIdentity, Some(&other), Some(&own), false),
    ] {
        let (errors, answers) = log_in((mode, ca), certificate, CLEAR_TEXT).await;
        let expected = vec![b"secret\0"; if is_trusted { 2 } else { 0 }];
        assert_eq!(answers, expected, "{mode:?}: {errors:?}");
        for error in errors {
            assert_eq!(matches!(error, MySqlError::Tls { .. }), !is_trusted);
            assert_eq!(error.class(), ErrorClass::Fatal, "{mode:?}: {error:?}");
        }
    }
}

#[tokio::test]
async fn password_is_never_sent_in_clear_text_without_tls() {
    let (errors, answers) = log_in((TlsMode::Preferred, None), None, CLEAR_TEXT).await;
    assert!(answers.is_empty());
    assert!(errors.iter().all(|it| matches!(it, MySqlError::Plugin(_))));
}

#[tokio::test]
async fn statements_can_use_the_ed25519_plugin_of_mariadb() {
    let (errors, answers) = log_in((TlsMode::Disabled, None), None, "client_ed25519").await;
    assert_eq!((errors[0].code(), answers[0].len()), (Some(1045), 64));
}

#[tokio::test(start_paused = true)]
async fn silent_server_times_out() {
    let (_listener, mut options) = listen().await;
    options.connect_timeout = Duration::from_secs(5);
    for error in open_both(&options).await {
        assert_eq!(error.class(), ErrorClass::Retry);
    }
}
