//! `setup` grants DELETE only where it is needed, and does not trust what a policy hides.

use super::{drop_role, psql, setup_with_new_role, superuser_url};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

const POLL: (&str, &str) = ("outboxd.source.mode", "poll");

#[tokio::test(flavor = "multi_thread")]
async fn delete_is_granted_exactly_if_rows_are_deleted() {
    let database = TestDatabase::empty(Services::shared()).await;
    let url = superuser_url(&database);
    let (mut setup, role) = setup_with_new_role(&database);
    let base = setup.connector.clone();
    let cases: [(&[(&str, &str)], bool); 6] = [
        (&[], false),
        (&[("outboxd.cleanup.after", "2 days")], true),
        (&[POLL, ("outboxd.poll.keep.days", "forever")], false),
        (&[POLL, ("outboxd.poll.keep.days", "0")], true),
        (&[POLL, ("outboxd.poll.keep.days", "30")], true),
        (&[POLL], false),
    ];
    for (settings, is_needed) in cases {
        setup.connector = base.clone();
        for (key, value) in settings {
            setup.set(key, value);
        }
        let apply = || setup.run_command("setup", &["--as", &url, "--apply"]);
        apply().assert_exit(0, &[]);
        let query = format!("SELECT has_table_privilege('{role}', 'outbox', 'DELETE')::text");
        let is_granted = database.query_text(&query).await;
        assert_eq!(is_granted, Some(is_needed.to_string()), "{settings:?}");
        let repeated = apply();
        assert!(!repeated.stdout.contains("done:"), "{repeated}");
        let revoke = format!("REVOKE DELETE ON outbox FROM {role}");
        database.execute(&revoke).await;
    }
    drop_role(&database, &role).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn row_hidden_from_administrator_is_left_to_snapshot() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    let script = setup.run_command("setup", &[]).stdout;
    database.insert_event("CLM-0", "{}").await;
    let (name, admin) = (&database.name, format!("{}_admin", database.name));
    database
        .execute(&format!(
            "CREATE ROLE {admin} REPLICATION; GRANT CREATE ON DATABASE {name} TO {admin};
             ALTER TABLE outbox OWNER TO {admin}, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY"
        ))
        .await;
    psql(&database, &format!("SET ROLE {admin};\n{script}"));
    assert_eq!(database.slot_column("slot_name").await, None);
    drop_role(&database, &admin).await;
}
