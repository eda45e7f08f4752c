//! The fix that `outboxd check` prints for a finding ends that finding, and harms nobody.
//!
//! Every new finding with SQL needs a case here.

use super::{administer, deployment_after, fix_below, setup_step};
use crate::guarantee::advice::Step;
use crate::guarantee::deployment::Rows;
use crate::support::services::postgres_version;

/// A misconfiguration and its expected fix.
struct Case {
    /// The statements that cause the problem. Beside the outbox, there is another subscriber's table, `other`.
    breaking_sql: &'static [&'static str],
    /// The value of `publication.autocreate.mode`.
    autocreate: &'static str,
    /// A further column, which the connector sends as a header.
    header: Option<&'static str>,
    /// A fragment of the expected finding.
    finding: &'static str,
    /// A fragment of its fix.
    fix: &'static str,
    /// Whether the application cannot delete rows until the problem is fixed.
    breaks_deletes: bool,
    /// Whether the finding is only a warning, so that the connector runs while it is fixed.
    is_running: bool,
    /// The first PostgreSQL major version on which the problem can occur.
    min_version: u32,
}

const DEFAULTS: Case = Case {
    breaking_sql: &[],
    autocreate: "disabled",
    header: None,
    finding: "",
    fix: "",
    breaks_deletes: false,
    is_running: false,
    min_version: 0,
};

const PUBLISH_ALL: &str = "ALTER PUBLICATION $N SET (publish = 'insert, update, delete')";
const SHARE: &str = "ALTER PUBLICATION $N SET TABLE other, outbox";
const COLUMN_LIST: &str =
    "ALTER PUBLICATION $N SET TABLE other, outbox (id, aggregatetype, aggregateid, payload)";
const FULL_IDENTITY: &str = "ALTER TABLE outbox REPLICA IDENTITY FULL";
const DROP_KEY: &str = "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey";
const DEFERRABLE_KEY: &str = "ALTER TABLE outbox ADD PRIMARY KEY (id) DEFERRABLE";
const GENERATED_COLUMN: &str =
    "ALTER TABLE outbox ADD kind text GENERATED ALWAYS AS (aggregatetype) STORED";
const ROW_SECURITY: &str = "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY";
const PARTITION: &str = "SET ROLE $N_app;
    DROP TABLE outbox;
    CREATE TABLE outbox (id bigint PRIMARY KEY, aggregatetype text, aggregateid text, payload text) PARTITION BY HASH (id);
    CREATE TABLE outbox_1 PARTITION OF outbox FOR VALUES WITH (MODULUS 1, REMAINDER 0);
    GRANT SELECT ON outbox TO $N;
    RESET ROLE";

/// Leaves only the operators, and the function without which no command connects. The connector then
/// delivers only if `check` knows every function that it calls.
const REVOKE_FUNCTIONS: &str = "DO $$DECLARE f regprocedure; BEGIN
    FOR f IN SELECT oid FROM pg_proc WHERE starts_with(proname, 'pg_') AND proname <> 'pg_backend_pid'
        AND oid NOT IN (SELECT oprcode FROM pg_operator)
    LOOP EXECUTE format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC', f); END LOOP; END$$";

/// How the other subscriber's table is published.
const OTHER_TABLE: &str =
    "SELECT coalesce(jsonb_agg(t), '[]') FROM pg_publication_tables t WHERE tablename = 'other'";
const ASSERT_DELETE_FAILS: &str = "DO $$BEGIN
    DELETE FROM outbox; RAISE 'DELETE should fail before the fix';
    EXCEPTION WHEN object_not_in_prerequisite_state OR invalid_column_reference THEN NULL; END$$";

#[tokio::test(flavor = "multi_thread")]
async fn fixes_for_publications_are_harmless() {
    follow_each(&[
        Case {
            breaking_sql: &["ALTER PUBLICATION $N SET TABLE other (id, a)"],
            finding: "does not include table public.outbox",
            fix: "ADD TABLE",
            min_version: 15,
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[
                "ALTER PUBLICATION $N SET TABLE other",
                PUBLISH_ALL,
                DROP_KEY,
            ],
            finding: "does not include table public.outbox",
            fix: "SET LOCAL lock_timeout",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &["ALTER PUBLICATION $N SET (publish = 'delete, truncate')"],
            finding: "does not publish inserts",
            fix: "SET (publish = 'insert, delete, truncate')",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[
                "DROP PUBLICATION $N",
                "SET ROLE $N_app; CREATE TABLE archive () INHERITS (outbox)",
            ],
            finding: "publication.autocreate.mode=disabled",
            fix: "outboxd setup",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &["DROP PUBLICATION $N", DROP_KEY, DEFERRABLE_KEY],
            finding: "may not create it",
            fix: "outboxd setup",
            autocreate: "all_tables",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &["ALTER PUBLICATION $N SET TABLE other WHERE (id > 1), outbox (id, aggregatetype, aggregateid) WHERE (id > 0)"],
            finding: "is not in the column list",
            fix: r#""payload") WHERE ((id > 0));"#,
            min_version: 15,
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[GENERATED_COLUMN],
            finding: "is a generated column",
            fix: "publish_generated_columns = stored",
            min_version: 18,
            header: Some("kind"),
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[
                GENERATED_COLUMN,
                "ALTER TABLE other ADD g int GENERATED ALWAYS AS (id + 1) STORED",
                SHARE,
            ],
            finding: "is a generated column",
            fix: r#""kind");"#,
            min_version: 18,
            header: Some("kind"),
            ..DEFAULTS
        },
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fixes_for_replica_identities_are_harmless() {
    follow_each(&[
        Case {
            breaking_sql: &[
                "ALTER PUBLICATION $N SET TABLE other (id, a), outbox WHERE (payload <> '')",
                PUBLISH_ALL,
            ],
            finding: "filter column 'payload' is not in its replica identity",
            fix: "REPLICA IDENTITY FULL",
            min_version: 15,
            breaks_deletes: true,
            is_running: true,
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[
                "ALTER TABLE outbox ADD n int NOT NULL DEFAULT 1",
                "CREATE UNIQUE INDEX by_n ON outbox (n, id)",
                "ALTER TABLE outbox REPLICA IDENTITY USING INDEX by_n",
                COLUMN_LIST,
                PUBLISH_ALL,
            ],
            finding: "without column 'n' of its replica identity",
            fix: r#""payload", "n");"#,
            min_version: 15,
            breaks_deletes: true,
            is_running: true,
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[FULL_IDENTITY, COLUMN_LIST, PUBLISH_ALL],
            finding: "although its replica identity is FULL",
            fix: r#"ADD TABLE ONLY "public"."outbox";"#,
            min_version: 15,
            breaks_deletes: true,
            is_running: true,
            ..DEFAULTS
        },
        Case {
            breaking_sql: &["ALTER TABLE outbox REPLICA IDENTITY NOTHING", PUBLISH_ALL],
            finding: "has no replica identity",
            fix: "REPLICA IDENTITY DEFAULT",
            breaks_deletes: true,
            is_running: true,
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[PARTITION, DROP_KEY, SHARE, PUBLISH_ALL],
            finding: "has no replica identity",
            fix: "REPLICA IDENTITY FULL",
            breaks_deletes: true,
            is_running: true,
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[DROP_KEY, DEFERRABLE_KEY, PUBLISH_ALL],
            finding: "has no replica identity",
            fix: "REPLICA IDENTITY FULL",
            breaks_deletes: true,
            is_running: true,
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[GENERATED_COLUMN, FULL_IDENTITY, PUBLISH_ALL],
            finding: "has no replica identity without a generated column",
            fix: "SET (publish = 'insert')",
            min_version: 18,
            breaks_deletes: true,
            is_running: true,
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[DROP_KEY, PUBLISH_ALL],
            finding: "has no replica identity",
            fix: "SET (publish = 'insert')",
            breaks_deletes: true,
            is_running: true,
            ..DEFAULTS
        },
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fixes_for_tables_are_harmless() {
    follow_each(&[
        Case {
            breaking_sql: &["DROP PUBLICATION $N", GENERATED_COLUMN, FULL_IDENTITY],
            finding: "may not create it",
            fix: "outboxd setup",
            autocreate: "filtered",
            min_version: 18,
            ..DEFAULTS
        },
        Case {
            breaking_sql: &["DROP PUBLICATION $N", PARTITION, DROP_KEY, FULL_IDENTITY],
            finding: "may not create it",
            fix: "outboxd setup",
            autocreate: "filtered",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[PARTITION, "ALTER PUBLICATION $N SET TABLE outbox"],
            finding: "under the partitions' names",
            fix: "publish_via_partition_root = true",
            is_running: true,
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[
                PARTITION,
                "ALTER TABLE outbox_1 SET UNLOGGED",
                "ALTER PUBLICATION $N SET TABLE outbox",
            ],
            finding: "Partition public.outbox_1 of table public.outbox is UNLOGGED",
            fix: "SET LOGGED",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[
                "DROP PUBLICATION $N",
                "ALTER ROLE $N SUPERUSER",
                "ALTER TABLE outbox SET UNLOGGED",
            ],
            finding: "Table public.outbox is UNLOGGED",
            fix: "SET LOGGED",
            autocreate: "filtered",
            ..DEFAULTS
        },
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fixes_for_privileges_are_harmless() {
    follow_each(&[
        Case {
            breaking_sql: &[
                "REVOKE EXECUTE ON FUNCTION pg_copy_logical_replication_slot(name, name, boolean) FROM PUBLIC",
            ],
            finding: "error: Role $N lacks EXECUTE on pg_copy_logical_replication_slot,",
            fix: "GRANT EXECUTE",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[REVOKE_FUNCTIONS],
            finding: "error: Role $N lacks EXECUTE",
            fix: "GRANT EXECUTE ON FUNCTION pg_control_system()",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[ROW_SECURITY],
            finding: "no policy grants access to any row",
            fix: "CREATE POLICY",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[
                ROW_SECURITY,
                "CREATE POLICY of_tenants ON outbox USING (aggregateid = current_user)",
            ],
            finding: "policy of_tenants hides rows",
            fix: "CREATE POLICY",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[
                ROW_SECURITY,
                "CREATE POLICY everything ON outbox USING (true)",
                "CREATE POLICY of_tenants ON outbox AS RESTRICTIVE USING (aggregateid = current_user)",
            ],
            finding: "policy of_tenants hides rows",
            fix: "BYPASSRLS",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &[
                ROW_SECURITY,
                "ALTER TABLE outbox FORCE ROW LEVEL SECURITY",
                "GRANT $N_app TO $N; ALTER ROLE $N_app BYPASSRLS",
            ],
            finding: "no policy grants access to any row",
            fix: "CREATE POLICY",
            ..DEFAULTS
        },
        Case {
            breaking_sql: &["ALTER PUBLICATION $N SET TABLE other"],
            finding: "may not add them",
            fix: "ADD TABLE",
            autocreate: "filtered",
            ..DEFAULTS
        },
    ])
    .await;
}

async fn follow_each(cases: &[Case]) {
    for case in cases {
        if postgres_version() >= case.min_version {
            println!("after {:?}", case.breaking_sql);
            follow(case).await;
        }
    }
}

async fn follow(case: &Case) {
    let sql = format!(
        "CREATE TABLE other (id int PRIMARY KEY, a text, b text); {}; CREATE TABLE original AS {OTHER_TABLE}",
        case.breaking_sql.join("; ")
    );
    let mut deployment = deployment_after(&sql).await;
    deployment.set("publication.autocreate.mode", case.autocreate);
    if let Some(column) = case.header {
        let option = "transforms.outbox.table.fields.additional.placement";
        deployment.set(option, &format!("{column}:header"));
    }
    if case.breaks_deletes {
        administer(&deployment, ASSERT_DELETE_FAILS).await;
    }

    let before = deployment.relay.setup.run_command("check", &[]);
    let finding = case.finding.replace("$N", deployment.source.name());
    let fix = fix_below(&before.stdout, &finding);
    assert!(fix.contains(case.fix), "{before}");
    let mut steps = if fix.starts_with("->") {
        vec![setup_step(&fix)]
    } else {
        Step::script(&fix)
    };

    if case.is_running {
        deployment.start().await;
    } else {
        steps.push(Step::Start);
    }
    if case.is_running && !case.breaks_deletes {
        deployment.follow(steps).await;
    } else {
        deployment.follow_while_writing(&[Rows::Kept], steps).await;
    }
    deployment.assert_unharmed().await;

    let after = deployment.relay.setup.run_command("check", &[]);
    let is_fixed =
        !after.stdout.contains(&finding) && after.stdout.contains("errors: 0, waiting: 0,");
    assert!(is_fixed, "not fixed by {fix}: {after}");
    if case.autocreate != "all_tables" {
        let assert_unchanged =
            format!("DO $$BEGIN ASSERT (TABLE original) = ({OTHER_TABLE}); END$$");
        administer(&deployment, &assert_unchanged).await;
    }
}
