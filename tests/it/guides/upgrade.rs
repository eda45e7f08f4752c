//! Follows docs/operate/upgrade.md from a database as an earlier release's `setup` left it.
//!
//! The installed version is the binary under test, unless `OUTBOXD_TEST_RELEASE_BINARY` names an
//! earlier release. `compatibility::stored_formats` covers the state that releases store.

use super::application::Application;
use crate::support::database::TestDatabase;
use crate::support::guide::{Guide, Shell};
use crate::support::outboxd::Setup;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_delivers_each_event_once() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (name, role) = (&database.name, format!("{}_relay", database.name));
    let url = format!(
        "postgres://postgres@localhost:{}",
        database.services.pg_port
    );
    let mut setup = Setup::new(&database).with_bootstrap_override();
    setup.set("database.user", &role);
    for converter in ["key.converter", "value.converter"] {
        setup.set(
            converter,
            "org.apache.kafka.connect.storage.StringConverter",
        );
    }
    let password = ("PGPASSWORD".to_owned(), "postgres".to_owned());
    setup.environment.push(password);
    setup
        .run_command("setup", &["--as", &url, "--apply"])
        .assert_exit(0, &[]);
    let released_owner = format!("ALTER PUBLICATION {name} OWNER TO postgres");
    database.execute(&released_owner).await;
    let mut installed = setup.spawn();
    let application = Application::start(&database).await;
    application.wait_for_first_record(&database).await;

    let mut shell = Shell::open(&[
        ("NEW", env!("CARGO_BIN_EXE_outboxd")),
        ("FILE", setup.write_connector_file().to_str().unwrap()),
        ("ADMIN_URL", &url),
        ("PGPASSWORD", "postgres"),
        ("PID", &installed.pid().to_string()),
        ("BROKERS", &database.services.kafka),
        ("TOPIC", &application.topic),
    ]);
    let mut guide = Guide::open("docs/operate/upgrade.md", &[], &mut shell);
    let changes = guide.run_through("setup").await;
    assert!(changes.contains("done: a store"), "{changes}");
    guide.run_through("kill -TERM").await;
    assert_eq!(installed.wait_for_exit().await, 0);
    let consumed = guide.run_through("\"$NEW\" run").await;
    assert!(consumed.contains("CLM-1 "), "{consumed}");
    guide.finish().await;
    application.assert_delivered_once(&database).await;

    drop(shell);
    let drop_role = format!("DROP OWNED BY {role}; DROP ROLE {role}");
    database.execute(&drop_role).await;
}
