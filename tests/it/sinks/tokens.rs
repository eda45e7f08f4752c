//! Access token authentication for Kafka and PostgreSQL.

use std::path::Path;
use std::time::Duration;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::secured_kafka::Listener;
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services, scratch_dir};
use crate::support::token_server::{AUDIENCE, SECRET, TokenServer};
use crate::support::worker::{WorkerSetup, example_connector};
use crate::support::{deduplicate, eventually, exactly_once, http, topic};

/// Returns a connector that authenticates with Azure tokens.
fn setup(database: &TestDatabase, kafka: &DedicatedKafka) -> Setup {
    let mut setup = Setup::new(database);
    setup.set_kafka_address(&kafka.secured_address(Listener::Token));
    setup.set("producer.override.security.protocol", "SASL_PLAINTEXT");
    setup.set("outboxd.kafka.login", "azure");
    setup.set("outboxd.kafka.login.scope", &format!("{AUDIENCE}/.default"));
    setup
}

/// Returns a connector that obtains tokens with an application's client secret.
fn setup_with_secret(
    database: &TestDatabase,
    kafka: &DedicatedKafka,
    tokens: &TokenServer,
) -> Setup {
    let mut setup = setup(database, kafka);
    setup.set("outboxd.azure.authority", &tokens.address);
    setup.set("outboxd.azure.tenant.id", "tenant");
    setup.set("outboxd.azure.client.id", "client");
    setup.set("outboxd.azure.client.secret", SECRET);
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_accepts_every_identity_type() {
    let tokens = TokenServer::start(Duration::from_secs(3600)).await;
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let variable = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let file = scratch_dir("federated").join("token");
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
    let mut oauth = Setup::new(&database);
    oauth.set_kafka_address(&kafka.secured_address(Listener::Token));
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
    let secret = setup_with_secret(&database, &kafka, &tokens);
    let all = [&machine, &apps, &workload, &oauth, &secret];
    for (setup, number) in all.into_iter().zip(1..) {
        let mut outboxd = setup.start().await;
        database.insert_event(&format!("CLM-{number}"), "{}").await;
        database.wait_until_confirmed().await;
        assert_eq!(tokens.issued_count(), number);
        assert_eq!(outboxd.stop().await, 0);
        let log = outboxd.log();
        assert!(!log.contains(SECRET), "{log}");
    }
    secret.run_command("check", &[]).assert_exit(0, &[]);
    let events = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&kafka.address(), &events), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn token_login_creates_topics_and_delivers_exactly_once() {
    let tokens = TokenServer::start(Duration::from_secs(3600)).await;
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let events = format!("{}.claim.events", database.name);
    let mut setup = setup_with_secret(&database, &kafka, &tokens);
    setup.set("topic.creation.default.partitions", "3");
    setup.set("topic.creation.default.replication.factor", "1");
    exactly_once::enable(&mut setup, &database);

    for key in ["CLM-1", "CLM-2"] {
        let mut outboxd = setup.start().await;
        database.insert_event(key, "{}").await;
        database.wait_until_confirmed().await;
        assert_eq!(exactly_once::find_fallback(&outboxd.log()), None);
        outboxd.kill();
    }
    assert_eq!(topic::partitions(&kafka.address(), &events), 3);
    assert_eq!(
        topic::isolation::read_committed(&kafka.address(), &events).len(),
        2
    );

    // `check` reads the position topic's settings, and only tests a creation.
    let row = "INSERT INTO outbox VALUES (gen_random_uuid(), 'policy', 'k', 't', '{}')";
    database.execute(row).await;
    let missing = format!("{}.policy.events", database.name);
    let check = setup.run_command("check", &[]);
    let creation = format!("Topic {missing} will be created");
    check.assert_exit(0, &["will be delivered exactly once", &creation]);
    assert!(!check.stdout.contains("Cannot tell"), "{}", check.stdout);
    assert!(!topic::exists(&kafka.address(), &missing));
}

#[tokio::test(flavor = "multi_thread")]
async fn new_worker_with_a_token_login_creates_its_topics() {
    let tokens = TokenServer::start(Duration::from_secs(3600)).await;
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = WorkerSetup::in_group(&kafka.secured_address(Listener::Token), &database.name);
    let endpoint = format!("{}/oauth", tokens.address);
    for (name, value) in [
        ("SECURITY_PROTOCOL", "SASL_PLAINTEXT"),
        ("SASL_MECHANISM", "OAUTHBEARER"),
        ("SASL_OAUTHBEARER_CLIENT_ID", "client"),
        ("SASL_OAUTHBEARER_CLIENT_SECRET", SECRET),
        ("SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL", &endpoint),
    ] {
        setup.set(&format!("CONNECT_{name}"), value);
    }

    let mut worker = setup.start().await;
    let connector = example_connector(&database);
    let (code, response) = worker.api.register("test", &connector).await;
    assert_eq!(code, 201, "{response}");
    worker.api.wait_for_state("test", "RUNNING").await;

    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(worker.process.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_secret_is_reported_with_server_reason() {
    let tokens = TokenServer::start(Duration::from_secs(3600)).await;
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = setup_with_secret(&database, &kafka, &tokens);
    setup.set("outboxd.azure.client.secret", "wr0ng");
    let reason = "invalid_client: AADSTS7000215: Invalid client secret provided.";
    setup.run_command("check", &[]).assert_exit(1, &[reason]);
    let (code, output) = setup.run_until_exit();
    assert_eq!(code, 3, "{output}");
    assert!(
        output.contains(reason) && output.contains("outboxd.kafka.login"),
        "{output}"
    );
    assert!(!output.contains("wr0ng"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_renew_under_load_and_delivery_resumes_after_expiry() {
    // The client reauthenticates when a tenth of the token's lifetime remains, and checks for a new
    // token once a second. A broker rejects two logins within a second, so that tenth must be
    // well over a second.
    let tokens = TokenServer::start(Duration::from_secs(30)).await;
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let outboxd = setup_with_secret(&database, &kafka, &tokens).start().await;
    // A broker that has just started is slow to authenticate and cannot assign producer IDs yet.
    // Warnings about that precede the first delivery and are unrelated to renewal.
    let mut sent = 1;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    let startup_warnings = outboxd.warnings_except_timeouts().len();
    // Once two more tokens have been issued, the client has authenticated with the first of them.
    let last_token = tokens.issued_count() + 2;
    eventually("two more tokens are issued", async || {
        sent += 1;
        database.insert_event(&format!("CLM-{sent}"), "{}").await;
        (tokens.issued_count() >= last_token).then_some(())
    })
    .await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    let warnings = outboxd.warnings_except_timeouts();
    assert_eq!(warnings[startup_warnings..], [""; 0]);
    let expiry = r#"outboxd_token_expiry_timestamp_seconds,for="kafka""#;
    assert!(outboxd.metric(expiry).await > Some(1e9));
    eventually("a short-lived token is no problem", async || {
        let problem = outboxd.find_problem("token_expiring").await;
        problem.is_none().then_some(())
    })
    .await;

    tokens.set_down(true);
    outboxd.wait_for_cause("token_expiring").await;
    // The broker closes connections whose token has expired.
    let output = outboxd.wait_for_ready_status(503).await;
    println!("no token: {output}");
    sent += 1;
    database.insert_event(&format!("CLM-{sent}"), "{}").await;
    tokens.set_down(false);
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    let events = format!("{}.claim.events", database.name);
    let records = topic::read_all(&kafka.address(), &events);
    let keys: Vec<String> = records.iter().map(topic::Record::key_text).collect();
    let expected: Vec<String> = (1..=sent).map(|number| format!("CLM-{number}")).collect();
    println!("{} events, {} sent", keys.len(), expected.len());
    assert_eq!(deduplicate(keys), expected);
}

/// Otherwise a rejected token with a one-hour lifetime would be reused for most of that hour.
#[tokio::test(flavor = "multi_thread")]
async fn token_rejected_by_broker_is_replaced() {
    let tokens = TokenServer::start(Duration::from_secs(3600)).await;
    let other_issuer = TokenServer::start_untrusted(Duration::from_secs(3600)).await;
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let file = scratch_dir("token").join("token");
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
    write(&other_issuer).await;
    let mut setup = setup(&database, &kafka);
    setup.set("outboxd.kafka.login", "file");
    setup.set("outboxd.kafka.login.file", file.to_str().unwrap());
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    outboxd.wait_for_ready_status(503).await;
    write(&tokens).await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(outboxd.stop().await, 0);
}

/// A role password that is valid for a few seconds simulates a token. As on Azure and AWS, it is
/// only checked when a session starts.
#[tokio::test(flavor = "multi_thread")]
async fn expired_database_token_is_replaced_under_load() {
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let folder = scratch_dir("database-token");
    database.execute("CREATE ROLE relay SUPERUSER LOGIN").await;
    let script = create_token_script(&folder);
    let renew = async |token: &str, seconds: u32| {
        let valid = format!("now() + interval '{seconds} seconds'");
        let sql = format!(
            "DO $$ BEGIN EXECUTE format('ALTER ROLE relay PASSWORD %L VALID UNTIL %L', '{token}', {valid}); END $$"
        );
        database.execute(&sql).await;
        std::fs::write(folder.join("token"), token).expect("write the token");
    };
    renew("t0ken-1", 3600).await;
    let mut setup = Setup::new(&database);
    setup.set("database.user", "relay");
    setup.connector.remove("database.password");
    setup.set("outboxd.database.login", "command");
    setup.set("outboxd.database.login.command", &script);
    let outboxd = setup.start().await;
    // The lifetime is shortened only now, so that a slow start cannot use it up.
    renew("t0ken-1", 3).await;
    let mut sent = 0;
    let mut send = async || {
        sent += 1;
        database.insert_event(&format!("CLM-{sent}"), "{}").await;
        sent
    };
    let expired = "SELECT (rolvaliduntil < now())::text FROM pg_roles WHERE rolname = 'relay'";
    eventually("the token expires", async || {
        send().await;
        (database.query_text(expired).await.as_deref() == Some("true")).then_some(())
    })
    .await;
    database.wait_until_confirmed().await;
    assert_eq!(
        outboxd.metric("outboxd_reconnects_total").await,
        Some(0.0),
        "an open session should outlive its token"
    );
    // The old token is no longer accepted, and the new one is not available yet.
    database
        .execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'relay'")
        .await;
    eventually("the old token is rejected", async || {
        send().await;
        outboxd
            .log()
            .contains("Authentication failed; retrying")
            .then_some(())
    })
    .await;
    renew("t0ken-2", 3600).await;
    let sent = send().await;
    database.wait_until_confirmed().await;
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

/// Creates a script that prints the `token` file, and returns its path.
fn create_token_script(folder: &Path) -> String {
    use std::os::unix::fs::PermissionsExt;
    let script = folder.join("print-token");
    let text = format!("#!/bin/sh\ncat {}/token\n", folder.display());
    std::fs::write(&script, text).expect("write the script");
    let executable = std::fs::Permissions::from_mode(0o755);
    std::fs::set_permissions(&script, executable).expect("make the script executable");
    script.to_str().unwrap().to_owned()
}
