//! Connections across redirects and failovers.

use std::time::Duration;

use outboxd::internals::model::ErrorClass;
use outboxd::internals::sqlserver::{Database, Encryption, ServerTrust, SqlServerError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::cdc::CdcFixture;
use super::server::{connection_string, options};
use crate::sqlserver_mock::{
    DATABASE, FaultKind, MockSqlServer, READ_ONLY, SESSION_KILLED, SEVERE_ERROR,
};
use crate::support::java_stores::{STORE_PASSWORD, trust_store};
use crate::support::services::scratch_dir;
use crate::support::{eventually, topic};

/// The node's address stands for a host name in the wildcard's domain, so that no DNS is needed.
#[tokio::test(flavor = "multi_thread")]
async fn wildcard_in_certificate_option_covers_the_redirected_host() {
    const WILDCARD: &str = "*.0.0.1";
    let [gateway, node] = [(); 2].map(|()| MockSqlServer::start(Vec::new()));
    let gateway_certificate = gateway.use_certificate(WILDCARD);
    let mut options = options(&connection_string(&gateway), DATABASE);
    let file = scratch_dir("certificates").join("trusted.pem");
    options.trust = ServerTrust::File(file.clone());
    options.host_name_in_certificate = Some(WILDCARD.to_owned());
    for (host, name, is_accepted) in [
        ("127.0.0.1", "127.0.0.1", true),
        ("127.0.0.1", "other.example.com", false),
        ("localhost", "localhost", false),
    ] {
        gateway.state().redirect = Some((host, node.port));
        let trusted = [node.use_certificate(name), gateway_certificate.clone()];
        std::fs::write(&file, trusted.concat()).unwrap();
        match Database::connect(&options).await {
            Ok(_) => assert!(is_accepted, "{host} {name}"),
            Err(SqlServerError::Tls { server, .. }) if !is_accepted => {
                assert_eq!(server, format!("{host}:{}", node.port));
            }
            Err(error) => panic!("{host} {name}: {error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_partner_is_used_if_the_server_is_a_mirror_or_silent() {
    let [first, partner] = [(); 2].map(|()| MockSqlServer::start(Vec::new()));
    let address = |mock: &MockSqlServer| format!("localhost:{}", mock.port);
    let text = connection_string(&first);
    let text = format!(
        "{text};Failover Partner=localhost,{};Timeout=0",
        partner.port
    );
    let mut options = options(&text, DATABASE);
    for (principal, mirror) in [(&first, &partner), (&partner, &first)] {
        principal.state().is_mirror = false;
        mirror.state().is_mirror = true;
        let database = Database::connect(&options).await.unwrap();
        assert_eq!(database.server(), address(principal));
    }
    partner.state().is_mirror = true;
    let error = Database::connect(&options).await.err().expect("an error");
    assert!(error.to_string().contains("partner failed too"), "{error}");

    partner.state().is_mirror = false;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    options.port = Some(silent.local_addr().unwrap().port());
    let database = Database::connect(&options).await.unwrap();
    assert_eq!(database.server(), address(&partner));
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_session_and_read_only_database_are_retried() {
    for (mode, read, write) in [
        ("log", "_CT] WHERE", "SET commit_lsn"),
        ("poll", "SELECT TOP (@P1)", "SET [ProcessedOnUtc]"),
    ] {
        let mut fixture = match mode {
            "log" => CdcFixture::with_changes(),
            _ => CdcFixture::new(),
        };
        fixture.setup.set("outboxd.source.mode", mode);
        fixture.setup.set("outboxd.on.fatal", "exit");
        let mut outboxd = fixture.setup.spawn();
        outboxd.wait_for_ready_status(200).await;
        for (statement, error) in [
            (read, SESSION_KILLED),
            (read, SEVERE_ERROR),
            (write, READ_ONLY),
        ] {
            fixture
                .mock
                .inject_fault(statement, FaultKind::Error(error));
            fixture.submit(0..1);
            eventually(statement, async || {
                fixture.mock.all_faults_triggered().then_some(())
            })
            .await;
        }
        // An alert tells the operator to search the log for this word.
        outboxd.wait_for_log("Interrupted").await;
        outboxd.wait_for_log("(error 3906)").await;
        outboxd.wait_for_ready_status(200).await;
        fixture.submit(1..2);
        let last = fixture.written.last().unwrap();
        let has_last = |records: &[topic::Record]| records.iter().any(|it| it.id() == *last);
        let records = topic::read_until(&fixture.kafka, &fixture.topic, has_last);
        let mut ids: Vec<String> = records.iter().map(topic::Record::id).collect();
        // Events that were in flight can be sent twice.
        let mut seen = std::collections::HashSet::new();
        ids.retain(|id| seen.insert(id.clone()));
        assert_eq!(ids, fixture.written);
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

        // The unverified certificate is reported by outboxd, and not by the client for each connection.
        let log = outboxd.log();
        assert!(log.contains("is not verified"), "{log}");
        assert!(!log.contains("without validation"), "{log}");
        fixture.mock.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_connection_reads_the_current_password() {
    let mock = MockSqlServer::start(Vec::new());
    let secrets = scratch_dir("secrets");
    let text = connection_string(&mock);
    std::fs::write(
        secrets.join("login"),
        text.replace("Password=", "Password=old"),
    )
    .unwrap();
    let options = options(&format!("${{dir:{}:login}}", secrets.display()), DATABASE);
    assert!(Database::connect(&options).await.is_err());

    std::fs::write(secrets.join("login"), text).unwrap();
    Database::connect(&options).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn java_trust_store_verifies_the_server_and_is_reread() {
    let mock = MockSqlServer::start(Vec::new());
    let store = trust_store("JKS", &mock.use_certificate("localhost"));
    let trust = format!(
        "trustStore={};trustStorePassword={STORE_PASSWORD}",
        store.display()
    );
    let text = connection_string(&mock).replace("TrustServerCertificate=True", &trust);
    let options = options(&format!("{text};Encrypt=True"), DATABASE);
    Database::connect(&options).await.unwrap();

    let renewed = trust_store("PKCS12", &mock.use_certificate("localhost"));
    let result = Database::connect(&options).await;
    assert!(matches!(result, Err(SqlServerError::Tls { .. })));

    std::fs::rename(renewed, store).unwrap();
    Database::connect(&options).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_that_breaks_during_tls_is_retried() {
    /// A response to PRELOGIN that has only the option to encrypt.
    const ENCRYPT: [u8; 15] = [4, 1, 0, 15, 0, 0, 1, 0, 1, 0, 6, 0, 1, 0xff, 1];
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let mut options = options(
        &format!("Server=127.0.0.1,{port};User ID=relay;Password=secret"),
        DATABASE,
    );

    for encryption in [Encryption::Mandatory, Encryption::Strict] {
        options.encryption = encryption;
        let server = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            if encryption == Encryption::Mandatory {
                let length = socket.read_u32().await.unwrap() & 0xffff;
                socket
                    .read_exact(&mut vec![0; length as usize - 4])
                    .await
                    .unwrap();
                socket.write_all(&ENCRYPT).await.unwrap();
            }
            // Closing a socket with unread data resets the connection.
            socket.read_u8().await.unwrap();
        };

        let (result, ()) = tokio::join!(Database::connect(&options), server);
        let error = result.err().expect("an error");
        assert_eq!(error.class(), ErrorClass::Retry, "{error}");
        assert!(format!("{error:?}").contains("TLS handshake"), "{error:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn query_timeout_names_its_option() {
    let mock = MockSqlServer::start(Vec::new());
    mock.state().is_silent = true;
    let mut options = options(&connection_string(&mock), DATABASE);
    options.command_timeout = Duration::from_millis(50);

    let error = Database::connect(&options).await.err().expect("an error");
    assert_eq!(error.class(), ErrorClass::Retry);
    assert!(
        format!("{error:?}").contains("database.query.timeout.ms"),
        "{error:?}"
    );
}
