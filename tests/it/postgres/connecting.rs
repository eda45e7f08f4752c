//! Server selection: host lists, name resolution, standbys and connection poolers.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::database::{TestDatabase, connect};
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedPostgres, Services};

/// A port with no listener: it is reserved (IANA, tcpmux) and no test binds it.
const DEAD_PORT: u16 = 1;

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_host_falls_back_to_next_host() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let port = database.services.pg_port;
    let mut setup = Setup::new(&database);
    setup.set(
        "database.hostname",
        "no-such-host.invalid,127.0.0.1,localhost",
    );
    setup.set("database.port", &format!("{port},{DEAD_PORT},{port}"));
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    assert!(
        outboxd.log().contains(&format!("at localhost:{port} (")),
        "{}",
        outboxd.log()
    );
    assert_eq!(outboxd.stop().await, 0);

    // If no host is reachable, outboxd reports each one and keeps retrying.
    setup.set("database.hostname", "no-such-host.invalid,127.0.0.1");
    setup.set("database.port", &DEAD_PORT.to_string());
    let mut outboxd = setup.spawn();
    outboxd
        .wait_for_log("no server in database.hostname is available")
        .await;
    for reason in [
        "no-such-host.invalid:1 failed while resolving the host name",
        "127.0.0.1:1 failed while connecting: Connection refused",
    ] {
        assert!(outboxd.log().contains(reason), "{}", outboxd.log());
    }
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_password_fails_without_trying_next_host() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let port = database.services.pg_port;
    let mut setup = Setup::new(&database);
    setup.set("database.hostname", "localhost,127.0.0.1");
    setup.set("database.port", &format!("{port},{DEAD_PORT}"));
    setup.set("database.password", "S3cr3t-wrong");
    let (code, output) = setup.run_until_exit();
    assert_eq!(code, 3, "{output}");
    assert!(
        output.contains("28P01") && !output.contains("Authentication failed; retrying"),
        "{output}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn streaming_resumes_after_standby_is_promoted() {
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut outboxd = Setup::new(&database).start().await;
    postgres.become_standby();
    outboxd.wait_for_log("is in recovery").await;

    let standby = database.open_session().await;
    standby.execute("SELECT pg_promote()", &[]).await.unwrap();
    outboxd.wait_for_reconnects(1).await;
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn server_in_recovery_is_skipped() {
    let standby = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    connect(standby.port(), "postgres")
        .await
        .batch_execute(&format!("CREATE DATABASE {}", database.name))
        .await
        .unwrap();
    standby.become_standby();
    let port = database.services.pg_port;
    let mut setup = Setup::new(&database);
    setup.set("database.hostname", "localhost,localhost");
    setup.set("database.port", &format!("{},{port}", standby.port()));
    let mut outboxd = setup.spawn();
    outboxd
        .wait_for_log(&format!("at localhost:{port} ("))
        .await;
    assert_eq!(outboxd.stop().await, 0);
}

/// The mock pooler forwards regular sessions and rejects replication sessions, like PgBouncer
/// before 1.23.
#[tokio::test(flavor = "multi_thread")]
async fn pooler_without_replication_support_is_detected() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(run_mock_pooler(listener, database.services.pg_port));
    let mut setup = Setup::new(&database);
    setup.set("database.hostname", "127.0.0.1");
    setup.set("database.port", &port.to_string());
    setup.set("database.sslmode", "disable");
    let setup = std::sync::Arc::new(setup);
    let (code, output) = tokio::task::spawn_blocking(move || setup.run_until_exit())
        .await
        .unwrap();
    assert_eq!(code, 3, "{output}");
    assert!(
        output.contains("appears to point to a connection pooler"),
        "{output}"
    );
}

async fn run_mock_pooler(listener: TcpListener, pg_port: u16) {
    const ERROR_RESPONSE: &[u8] =
        b"SFATAL\0C08P01\0Munsupported startup parameter: replication\0\0";
    while let Ok((mut client, _)) = listener.accept().await {
        tokio::spawn(async move {
            let length = client.read_u32().await.unwrap();
            let mut startup = vec![0; usize::try_from(length).unwrap() - 4];
            client.read_exact(&mut startup).await.unwrap();
            if startup.windows(12).any(|part| part == b"replication\0") {
                client.write_u8(b'E').await.unwrap();
                let length = u32::try_from(ERROR_RESPONSE.len() + 4).unwrap();
                client.write_u32(length).await.unwrap();
                client.write_all(ERROR_RESPONSE).await.unwrap();
                return;
            }
            let mut server = TcpStream::connect(("127.0.0.1", pg_port)).await.unwrap();
            server.write_u32(length).await.unwrap();
            server.write_all(&startup).await.unwrap();
            let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
        });
    }
}
