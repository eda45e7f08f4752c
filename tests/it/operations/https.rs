//! outboxd's HTTP clients verify servers against the system's CAs, which `SSL_CERT_FILE` replaces.

use std::pin::Pin;
use std::process::Command;
use std::time::Duration;

use openssl::ssl::{Ssl, SslAcceptor, SslFiletype, SslMethod};
use tokio::net::{TcpListener, TcpStream};
use tokio_openssl::SslStream;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::java_stores::trust_store;
use crate::support::outboxd::Setup;
use crate::support::secured_kafka::Listener;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::token_server::{AUDIENCE, SECRET, TokenServer};

/// Starts a TLS proxy for `target` on `host` and returns its URL. The proxy uses the test
/// database's certificate, which is valid for 127.0.0.1.
async fn terminate_tls(host: &str, target: &str) -> String {
    let file = |name| Services::shared().pg_ca.with_file_name(name);
    let mut acceptor = SslAcceptor::mozilla_intermediate_v5(SslMethod::tls()).unwrap();
    let (certificate, key) = (file("server.pem"), file("server.key"));
    acceptor.set_certificate_chain_file(certificate).unwrap();
    acceptor
        .set_private_key_file(key, SslFiletype::PEM)
        .unwrap();
    let acceptor = acceptor.build();
    let listener = TcpListener::bind((host, 0)).await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let target = target.trim_start_matches("http://").to_owned();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let session = Ssl::new(acceptor.context()).unwrap();
            let mut client = SslStream::new(session, socket).unwrap();
            if Pin::new(&mut client).accept().await.is_ok() {
                let mut server = TcpStream::connect(&target).await.unwrap();
                // The client may close without a TLS shutdown.
                let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
            }
        }
    });
    url
}

fn trusted_ca_variable(ca: &str) -> (String, String) {
    let file = Services::shared().pg_ca.with_file_name(ca);
    ("SSL_CERT_FILE".to_owned(), file.display().to_string())
}

/// The address to listen on, the CA to trust, and whether the server must be accepted.
const CASES: [(&str, &str, bool); 3] = [
    ("127.0.0.1", "ca.pem", true),
    ("127.0.0.1", "other-ca.pem", false),
    ("127.0.0.2", "ca.pem", false),
];
const REJECTED: &str = "certificate verify failed";

#[tokio::test(flavor = "multi_thread")]
async fn token_endpoint_requires_trusted_ca_and_matching_name() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    for (host, ca, is_accepted) in CASES {
        let tokens = TokenServer::start(Duration::from_secs(3600)).await;
        let url = terminate_tls(host, &tokens.address).await;
        // An application's secret and a managed identity use different HTTP clients.
        let secret = vec![
            ("AZURE_AUTHORITY_HOST", url.clone()),
            ("AZURE_TENANT_ID", "tenant".to_owned()),
            ("AZURE_CLIENT_ID", "client".to_owned()),
            ("AZURE_CLIENT_SECRET", SECRET.to_owned()),
        ];
        let managed = vec![
            ("IDENTITY_ENDPOINT", format!("{url}/msi/token")),
            ("IDENTITY_HEADER", SECRET.to_owned()),
        ];
        for variables in [secret, managed] {
            let mut setup = Setup::new(&database);
            setup.set("producer.override.security.protocol", "SASL_PLAINTEXT");
            setup.set("outboxd.kafka.login", "azure");
            setup.set("outboxd.kafka.login.scope", &format!("{AUDIENCE}/.default"));
            let variables = variables.into_iter();
            let variables = variables.map(|(name, value)| (name.to_owned(), value));
            setup.environment = variables.chain([trusted_ca_variable(ca)]).collect();
            let issued = tokens.issued_count();
            let outboxd = setup.spawn();
            if is_accepted {
                let has_token = async || (tokens.issued_count() > issued).then_some(());
                eventually("a token is fetched", has_token).await;
            } else {
                outboxd
                    .wait_for_problem("authentication_failed", REJECTED)
                    .await;
                assert_eq!(tokens.issued_count(), issued, "{host} with {ca}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn health_command_requires_trusted_ca_and_matching_name() {
    let (_database, _, outboxd) = Setup::start_with_one_event().await;
    for (host, ca, is_accepted) in CASES {
        let url = terminate_tls(host, &outboxd.wait_for_http_address().await).await;
        let mut health = Command::new(env!("CARGO_BIN_EXE_outboxd"));
        health.args(["health", &format!("{url}/health/live")]);
        let output = health.envs([trusted_ca_variable(ca)]).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        let code = i32::from(!is_accepted);
        assert_eq!(output.status.code(), Some(code), "{host}, {ca}: {error}");
        assert_eq!(error.contains(REJECTED), !is_accepted, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn trust_store_of_a_jaas_file_verifies_the_token_endpoint() {
    let tokens = TokenServer::start(Duration::from_secs(3600)).await;
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;

    for (host, ca, is_accepted) in CASES {
        let certificate = std::fs::read(Services::shared().pg_ca.with_file_name(ca)).unwrap();
        let store = trust_store("JKS", &certificate);
        let file = store.with_file_name("jaas.conf");
        let login = format!(
            "clientId=client clientSecret={SECRET} ssl.truststore.location=\"{}\"",
            store.display()
        );
        let text = format!("KafkaClient {{ OAuthBearerLoginModule required {login}; }};");
        std::fs::write(&file, text).unwrap();

        let mut setup = Setup::new(&database);
        setup.set_kafka_address(&kafka.secured_address(Listener::Token));
        let option = format!("-Djava.security.auth.login.config={}", file.display());
        setup.environment.push(("KAFKA_OPTS".to_owned(), option));
        let endpoint = terminate_tls(host, &tokens.address).await + "/oauth";
        for (name, value) in [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "OAUTHBEARER"),
            ("sasl.oauthbearer.token.endpoint.url", &endpoint),
        ] {
            setup.set(&format!("producer.override.{name}"), value);
        }

        let output = setup.run_command("check", &[]);
        if is_accepted {
            output.assert_exit(0, &[]);
        } else {
            output.assert_exit(1, &["certificate verify failed"]);
        }
    }
}
