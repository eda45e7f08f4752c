//! A managed server can refuse a function that the role has the privilege to execute (rule R24).

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::Proxy;
use crate::support::services::Services;
use crate::support::statement_filter::{REFUSAL, StatementFilter};

/// Makes the database behave as Aurora is reported to: it refuses the standby functions, and its
/// statistics have no reset time.
const IMITATE_AURORA: &str = "
    SET LOCAL allow_system_table_mods = on;
    DO $$ DECLARE name text; BEGIN
      FOREACH name IN ARRAY '{pg_last_wal_replay_lsn, pg_last_wal_receive_lsn, pg_last_xact_replay_timestamp}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION pg_catalog.%I RENAME TO %I', name, 'real_' || name);
        EXECUTE format('CREATE FUNCTION pg_catalog.%I() RETURNS pg_lsn LANGUAGE plpgsql
                        AS ''BEGIN RAISE feature_not_supported; END''', name);
      END LOOP;
    END $$;
    ALTER VIEW pg_catalog.pg_stat_archiver RENAME TO real_archiver;
    CREATE VIEW pg_catalog.pg_stat_archiver AS SELECT NULL::timestamptz AS stats_reset";

#[tokio::test(flavor = "multi_thread")]
async fn connector_delivers_without_the_standby_functions() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(IMITATE_AURORA).await;
    let setup = Setup::new(&database);
    setup.run_command("check", &[]).assert_exit(
        0,
        &["unknown: Could not check whether the server has crashed"],
    );

    for key in ["CLM-1", "CLM-2"] {
        let mut outboxd = setup.start().await;
        database.insert_event(key, "{}").await;
        database.wait_until_confirmed().await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        database.wait_until_slot_is_free().await;
    }

    // A constant in place of the reset time would hide every crash.
    let comment = "SELECT obj_description(oid, 'pg_publication') FROM pg_publication";
    let comment = database.query_text(comment).await.unwrap();
    let start =
        "SELECT floor(extract(epoch FROM pg_postmaster_start_time()::timestamptz(3)))::text";
    let start = database.query_text(start).await.unwrap();
    assert!(comment.contains(&format!("since={start}")), "{comment}");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_fails_if_a_query_of_the_start_is_refused() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.insert_event("CLM-1", "{}").await;
    let proxy = Proxy::with_postgres_target(database.services.pg_port).await;
    let filter = StatementFilter::default();
    proxy.set_filter(filter.clone());
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    setup.use_database_proxy(&proxy);

    for fragment in [
        "SELECT oid, xmin, cmin, pubowner",
        "IDENTIFY_SYSTEM",
        "current_setting('track_commit_timestamp')",
        "pg_relation_filenode(rel)",
    ] {
        filter.refuse(move |statement| statement.contains(fragment));
        setup.run_command("check", &[]).assert_exit(3, &[REFUSAL]);
    }
}
