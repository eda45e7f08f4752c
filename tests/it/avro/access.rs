//! Basic authentication and TLS, which a gateway adds to the real registry.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_openssl::SslStream;

use super::{claim_records, use_avro};
use crate::support::database::TestDatabase;
use crate::support::java_stores::{STORE_PASSWORD, combined_store};
use crate::support::outboxd::Setup;
use crate::support::registry::{APICURIO_CONVERTER, APICURIO_PATH, CONFLUENT_PATH, SchemaRegistry};
use crate::support::services::{Services, scratch_dir};
use crate::support::tls_gateway::{self, certificate_file};

const PASSWORD: &str = "s3cr:et";
/// `relay:s3cr:et` in base64.
const AUTHORIZATION: &str = "Basic cmVsYXk6czNjcjpldA==";

/// Starts a gateway that requires a client certificate and a user.
async fn start_gateway() -> String {
    let target = SchemaRegistry::shared().address().to_owned();
    let serve = move |client| forward(client, target.clone());
    tls_gateway::start(serve).await
}

async fn forward(mut client: SslStream<TcpStream>, target: String) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(client.read_u8().await?);
    }
    if !String::from_utf8_lossy(&head).contains(AUTHORIZATION) {
        client
            .write_all(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n")
            .await?;
        return client.read_to_end(&mut head).await.map(drop);
    }
    let mut server = TcpStream::connect(target).await?;
    server.write_all(&head).await?;
    tokio::io::copy_bidirectional(&mut client, &mut server)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_access_is_not_poison_and_ends_with_rotated_files() {
    let url = start_gateway().await;
    let secrets = scratch_dir("secrets");
    std::fs::write(secrets.join("password"), "outdated").unwrap();
    let password = format!("${{dir:{}:password}}", secrets.display());
    let trust_store = secrets.join("trusted.pem");
    std::fs::copy(certificate_file("other-ca.pem"), &trust_store).unwrap();

    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    use_avro(&mut setup, &format!("{url}{CONFLUENT_PATH}"));
    setup.connector.remove("key.converter.schema.registry.url");
    setup.set("key.converter", APICURIO_CONVERTER);
    let read = |name| std::fs::read_to_string(certificate_file(name)).unwrap();
    for (name, value) in [
        ("url", format!("{url}{APICURIO_PATH}")),
        ("auto-register", "true".to_owned()),
        ("auth.username", "relay".to_owned()),
        ("auth.password", password.clone()),
        ("tls.truststore.location", certificate_file("ca.pem")),
        ("tls.client-certificate", certificate_file("client.pem")),
        ("tls.client-key", certificate_file("client.key")),
    ] {
        setup.set(&format!("key.converter.apicurio.registry.{name}"), &value);
    }
    for (name, value) in [
        ("basic.auth.credentials.source", "USER_INFO".to_owned()),
        ("basic.auth.user.info", format!("relay:{password}")),
        (
            "schema.registry.ssl.truststore.location",
            trust_store.display().to_string(),
        ),
        (
            "schema.registry.ssl.keystore.certificate.chain",
            read("client.pem"),
        ),
        (
            "schema.registry.ssl.keystore.key",
            read("client.key").replace('\n', " "),
        ),
    ] {
        setup.set(&format!("value.converter.{name}"), &value);
    }
    let findings = [
        "denied access (HTTP 401)",
        "For values, TLS with the schema registry",
    ];
    setup.run_command("check", &[]).assert_exit(1, &findings);

    let store = combined_store(Services::shared().pg_ca.parent().unwrap(), "key-password");
    for (name, value) in [
        ("tls.truststore.location", store.to_str().unwrap()),
        ("request.ssl.keystore.location", store.to_str().unwrap()),
        ("request.ssl.keystore.password", STORE_PASSWORD),
        ("request.ssl.key.password", "key-password"),
        ("tls.client-certificate", ""),
        ("tls.client-key", ""),
    ] {
        setup.set(&format!("key.converter.apicurio.registry.{name}"), value);
    }
    let outboxd = setup.start().await;
    database.insert_event("CLM-1", r#"{"n":1}"#).await;
    outboxd
        .wait_for_problem("registry_unavailable", "denied access (HTTP 401)")
        .await;
    std::fs::write(secrets.join("password"), PASSWORD).unwrap();
    outboxd
        .wait_for_error("registry_unavailable", "TLS with")
        .await;
    std::fs::copy(certificate_file("ca.pem"), &trust_store).unwrap();
    database.wait_until_confirmed().await;
    assert_eq!(claim_records(&database).len(), 1);
    assert_eq!(
        outboxd.metric("outboxd_dead_letters_total").await,
        Some(0.0)
    );
    let (_, config) = outboxd.get("/connectors?expand=info").await;
    let output = format!(
        "{config}{}{}",
        outboxd.log(),
        setup.run_command("explain", &[])
    );
    assert!(
        !output.contains(PASSWORD) && !output.contains("PRIVATE KEY"),
        "{output}"
    );
}
