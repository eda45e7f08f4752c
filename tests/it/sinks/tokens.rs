//! Access tokens instead of passwords, for brokers and for the database.

use std::path::Path;
use std::time::Duration;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{OwnKafka, OwnPostgres, Services, scratch};
use crate::support::token_server::{AUDIENCE, SECRET, TokenServer};
use crate::support::{eventually, first_copies, http, topic};

fn broker(tokens: &TokenServer) -> OwnKafka {
    let arguments = tokens.broker_arguments();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    OwnKafka::start_with(&arguments)
}

/// A connector that logs in to the broker's second listener with tokens from Azure.
fn setup(database: &TestDatabase, kafka: &OwnKafka) -> Setup {
    let mut setup = Setup::of(database);
    setup.kafka_at(&kafka.second_address());
    setup.set("producer.override.security.protocol", "SASL_PLAINTEXT");
    setup.set("outboxd.kafka.login", "azure");
    setup.set("outboxd.kafka.login.scope", &format!("{AUDIENCE}/.default"));
    setup
}

/// One with the secret of an application.
fn with_secret(database: &TestDatabase, kafka: &OwnKafka, tokens: &TokenServer) -> Setup {
    let mut setup = setup(database, kafka);
    setup.set("outboxd.azure.authority", &tokens.address);
    setup.set("outboxd.azure.tenant.id", "tenant");
    setup.set("outboxd.azure.client.id", "client");
    setup.set("outboxd.azure.client.secret", SECRET);
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_identity_is_let_in_by_the_broker() {
    let tokens = TokenServer::start(Duration::from_secs(3600)).await;
    let kafka = broker(&tokens);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let variable = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let file = scratch("federated").join("token");
    std::fs::write(&file, format!("{SECRET}\n")).expect("write the cluster's token");

    let mut machine = setup(&database, &kafka);
    machine.set("outboxd.azure.machine.endpoint", &tokens.address);
    let mut apps = setup(&database, &kafka);
    let endpoint = format!("{}/msi/token", tokens.address);
    apps.environment = vec![
        variable("IDENTITY_ENDPOINT", &endpoint),
        variable("IDENTITY_HEADER", SECRET),
    ];
    let mut workload = setup(&database, &kafka);
    workload.environment = vec![
        variable("AZURE_AUTHORITY_HOST", &tokens.address),
        variable("AZURE_TENANT_ID", "tenant"),
        variable("AZURE_CLIENT_ID", "client"),
        variable("AZURE_FEDERATED_TOKEN_FILE", file.to_str().unwrap()),
    ];
    let mut oauth = Setup::of(&database);
    oauth.kafka_at(&kafka.second_address());
    let endpoint = format!("{}/oauth", tokens.address);
    for (name, value) in [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.method", "oidc"),
        ("sasl.oauthbearer.client.id", "client"),
        ("sasl.oauthbearer.client.secret", SECRET),
        ("sasl.oauthbearer.token.endpoint.url", &endpoint),
    ] {
        oauth.set(&format!("producer.override.{name}"), value);
    }
    let secret = with_secret(&database, &kafka, &tokens);
    let all = [&machine, &apps, &workload, &oauth, &secret];
    for (setup, number) in all.into_iter().zip(1..) {
        let mut outboxd = setup.start().await;
        database.event(&format!("CLM-{number}"), "{}").await;
        database.all_confirmed().await;
        assert_eq!(tokens.given(), number);
        assert_eq!(outboxd.stop().await, 0);
        let log = outboxd.log();
        assert!(!log.contains(SECRET), "{log}");
    }
    secret.tell("check", &[]).expect(0, &[]);
    let events = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&kafka.address(), &events), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_secret_is_told_with_the_servers_reason() {
    let tokens = TokenServer::start(Duration::from_secs(3600)).await;
    let kafka = broker(&tokens);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = with_secret(&database, &kafka, &tokens);
    setup.set("outboxd.azure.client.secret", "wr0ng");
    let reason = "invalid_client: AADSTS7000215: Invalid client secret provided.";
    setup.tell("check", &[]).expect(1, &[reason]);
    let (code, said) = setup.fails();
    assert_eq!(code, 3, "{said}");
    assert!(
        said.contains(reason) && said.contains("outboxd.kafka.login"),
        "{said}"
    );
    assert!(!said.contains("wr0ng"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_are_renewed_while_producing_and_waited_for_once_they_have_expired() {
    // The client logs in again when a tenth of a token's life is left, and looks once a second for the next one.
    // A broker refuses two logins within a second, so that tenth has to be well over a second.
    let tokens = TokenServer::start(Duration::from_secs(30)).await;
    let kafka = broker(&tokens);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let outboxd = with_secret(&database, &kafka, &tokens).start().await;
    let mut sent = 0;
    eventually(
        "the first token has expired, and its successor is renewed",
        async || {
            sent += 1;
            database.event(&format!("CLM-{sent}"), "{}").await;
            (tokens.given() >= 3).then_some(())
        },
    )
    .await;
    database.all_confirmed().await;
    outboxd.ready_becomes(200).await;
    let complaints = outboxd.serious_complaints();
    assert!(complaints.is_empty(), "{complaints:?}");
    let expiry = r#"outboxd_token_expiry_timestamp_seconds,for="kafka""#;
    assert!(outboxd.metric(expiry).await > Some(1e9));

    tokens.is_down(true);
    // The broker ends a connection whose token has expired.
    let said = outboxd.ready_becomes(503).await;
    println!("no token: {said}");
    sent += 1;
    database.event(&format!("CLM-{sent}"), "{}").await;
    tokens.is_down(false);
    database.all_confirmed().await;
    outboxd.ready_becomes(200).await;
    let events = format!("{}.claim.events", database.name);
    let records = topic::read_all(&kafka.address(), &events);
    let keys: Vec<String> = records.iter().map(topic::Record::key_text).collect();
    let expected: Vec<String> = (1..=sent).map(|number| format!("CLM-{number}")).collect();
    println!("{} events, {} sent", keys.len(), expected.len());
    assert_eq!(first_copies(keys), expected);
}

/// One that lasts for an hour would be shown for most of it otherwise.
#[tokio::test(flavor = "multi_thread")]
async fn a_token_that_the_broker_refuses_is_replaced() {
    let tokens = TokenServer::start(Duration::from_secs(3600)).await;
    let others = TokenServer::start(Duration::from_secs(3600)).await;
    let kafka = broker(&tokens);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let file = scratch("token").join("token");
    let write = async |server: &TokenServer| {
        let address = server.address.trim_start_matches("http://");
        let form = format!(
            "client_id=client&client_secret={SECRET}&scope=https%3A%2F%2Fclaims.servicebus.windows.net%2F.default"
        );
        let path = "/tenant/oauth2/v2.0/token";
        let (code, token) = http::request(address, "POST", path, &form).await;
        assert_eq!(code, 200, "{token}");
        std::fs::write(&file, token).expect("write the token");
    };
    write(&others).await;
    let mut setup = setup(&database, &kafka);
    setup.set("outboxd.kafka.login", "file");
    setup.set("outboxd.kafka.login.file", file.to_str().unwrap());
    let mut outboxd = setup.start().await;
    database.event("CLM-1", "{}").await;
    outboxd.ready_becomes(503).await;
    write(&tokens).await;
    database.all_confirmed().await;
    outboxd.ready_becomes(200).await;
    assert_eq!(outboxd.stop().await, 0);
}

/// A role's password that is valid for a few seconds stands for a token, as on Azure and AWS: it
/// is looked at only when a session begins.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_token_expires_under_load_and_the_next_one_is_taken() {
    let postgres = OwnPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let folder = scratch("database-token");
    database.execute("CREATE ROLE relay SUPERUSER LOGIN").await;
    let script = command(&folder);
    let renew = async |token: &str, seconds: u32| {
        let valid = format!("now() + interval '{seconds} seconds'");
        let sql = format!(
            "DO $$ BEGIN EXECUTE format('ALTER ROLE relay PASSWORD %L VALID UNTIL %L', '{token}', {valid}); END $$"
        );
        database.execute(&sql).await;
        std::fs::write(folder.join("token"), token).expect("write the token");
    };
    renew("t0ken-1", 3).await;
    let mut setup = Setup::of(&database);
    setup.set("database.user", "relay");
    setup.connector.remove("database.password");
    setup.set("outboxd.database.login", "command");
    setup.set("outboxd.database.login.command", &script);
    let outboxd = setup.start().await;
    let mut sent = 0;
    let mut send = async || {
        sent += 1;
        database.event(&format!("CLM-{sent}"), "{}").await;
        sent
    };
    let expired = "SELECT (rolvaliduntil < now())::text FROM pg_roles WHERE rolname = 'relay'";
    eventually("the token expires", async || {
        send().await;
        (database.ask(expired).await.as_deref() == Some("true")).then_some(())
    })
    .await;
    database.all_confirmed().await;
    assert_eq!(
        outboxd.metric("outboxd_reconnects_total").await,
        Some(0.0),
        "an open session lives on"
    );
    // The old one is not taken any more, and the next one is a moment late.
    database
        .execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'relay'")
        .await;
    eventually("the old token is refused", async || {
        send().await;
        outboxd.log().contains("refused").then_some(())
    })
    .await;
    renew("t0ken-2", 3600).await;
    let sent = send().await;
    database.all_confirmed().await;
    assert_eq!(
        outboxd.metric("outboxd_reconnects_total").await,
        Some(1.0),
        "{}",
        outboxd.log()
    );
    let events = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &events), sent);
    let log = outboxd.log();
    assert!(!log.contains("t0ken"), "{log}");
}

/// A program that prints what the file `token` has; its path.
fn command(folder: &Path) -> String {
    use std::os::unix::fs::PermissionsExt;
    let script = folder.join("print-token");
    let text = format!("#!/bin/sh\ncat {}/token\n", folder.display());
    std::fs::write(&script, text).expect("write the program");
    let executable = std::fs::Permissions::from_mode(0o755);
    std::fs::set_permissions(&script, executable).expect("make it a program");
    script.to_str().unwrap().to_owned()
}
