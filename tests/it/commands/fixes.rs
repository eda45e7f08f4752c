//! The SQL that `outboxd check` suggests for a finding fixes that finding and nothing else.
//!
//! Every new finding needs a case in one of the lists here, or in a new list.

use crate::support::database::{OUTBOX_DDL, TestDatabase};
use crate::support::outboxd::Setup;
use crate::support::services::{Services, postgres_version};

/// A misconfiguration and its expected fix.
///
/// `$N` stands for the name of the database, slot and publication. `$R` stands for the connector's
/// role, which has the required privileges unless the case removes them.
#[derive(Default)]
struct FixCase {
    /// SQL that causes the problem in a database with an outbox and a second table, `other`.
    breaking_sql: &'static str,
    settings: &'static [(&'static str, &'static str)],
    /// A fragment of the expected finding.
    finding: &'static str,
    /// A fragment of the suggested SQL.
    fix: &'static str,
    /// A statement that fails until the problem is fixed.
    failing_sql: &'static str,
    /// The first PostgreSQL major version on which the problem can occur.
    min_version: u32,
}

const TABLE_AND_PUBLICATION_CASES: &[FixCase] = &[
    FixCase {
        breaking_sql: "CREATE PUBLICATION $N FOR TABLE other (id, a)",
        min_version: 15,
        settings: &[("publication.autocreate.mode", "disabled")],
        finding: "does not include table public.outbox",
        fix: r#"ADD TABLE "public"."outbox";"#,
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "CREATE PUBLICATION $N FOR TABLE other, outbox WITH (publish = 'delete, truncate')",
        finding: "does not publish inserts",
        fix: "SET (publish = 'insert, delete, truncate')",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "",
        settings: &[("publication.autocreate.mode", "disabled")],
        finding: "publication.autocreate.mode=disabled",
        fix: "CREATE PUBLICATION",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "SELECT pg_create_logical_replication_slot('$N', 'pgoutput')",
        finding: "although replication slot $N does",
        fix: "CREATE PUBLICATION",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "CREATE PUBLICATION $N FOR TABLE other (id, a), outbox WHERE (type = 'x')",
        min_version: 15,
        finding: "filter column 'type' is not in its replica identity",
        fix: "REPLICA IDENTITY FULL;",
        failing_sql: "UPDATE outbox SET type = 'y'",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "CREATE PUBLICATION $N FOR TABLE other WHERE (id > 1),
                outbox (id, aggregate_type, aggregate_id, type) WHERE (id IS NOT NULL)",
        min_version: 15,
        finding: "is not in the column list",
        fix: r#""payload") WHERE ((id IS NOT NULL));"#,
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox ADD n int NOT NULL DEFAULT 1;
                CREATE UNIQUE INDEX by_n ON outbox (n, id);
                ALTER TABLE outbox REPLICA IDENTITY USING INDEX by_n;
                CREATE PUBLICATION $N FOR TABLE other, outbox (id, aggregate_type, aggregate_id, type, payload)",
        min_version: 15,
        finding: "without column 'n' of its replica identity",
        fix: r#""payload", "n");"#,
        failing_sql: "UPDATE outbox SET type = 'y'",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox REPLICA IDENTITY FULL;
                CREATE PUBLICATION $N FOR TABLE other, outbox (id, aggregate_type, aggregate_id, type, payload)",
        min_version: 15,
        finding: "although its replica identity is FULL",
        fix: r#"ADD TABLE ONLY "public"."outbox";"#,
        failing_sql: "UPDATE outbox SET type = 'y'",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox REPLICA IDENTITY NOTHING; CREATE PUBLICATION $N FOR TABLE other, outbox",
        finding: "has no replica identity",
        fix: "REPLICA IDENTITY DEFAULT",
        failing_sql: "DELETE FROM outbox",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey; CREATE PUBLICATION $N FOR TABLE other, outbox",
        finding: "has no replica identity",
        fix: "REPLICA IDENTITY FULL",
        failing_sql: "DELETE FROM outbox",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey; CREATE PUBLICATION $N FOR TABLE outbox",
        finding: "has no replica identity",
        fix: "SET (publish = 'insert')",
        failing_sql: "DELETE FROM outbox",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey",
        finding: "has no primary key",
        fix: "ADD PRIMARY KEY",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "DROP TABLE outbox;
                CREATE TABLE outbox (id uuid PRIMARY KEY, aggregate_type text, aggregate_id text, type text, payload jsonb)
                    PARTITION BY HASH (id);
                CREATE TABLE outbox_1 PARTITION OF outbox FOR VALUES WITH (MODULUS 1, REMAINDER 0);
                CREATE PUBLICATION $N FOR TABLE outbox",
        finding: "under the partitions' names",
        fix: "publish_via_partition_root = true",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "DROP TABLE outbox;
                CREATE TABLE outbox (id uuid PRIMARY KEY, aggregate_type text, aggregate_id text, type text, payload jsonb)
                    PARTITION BY HASH (id);
                CREATE UNLOGGED TABLE outbox_1 PARTITION OF outbox FOR VALUES WITH (MODULUS 1, REMAINDER 0)",
        finding: "Partition public.outbox_1 of table public.outbox is UNLOGGED",
        fix: "SET LOGGED",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox SET UNLOGGED",
        finding: "Table public.outbox is UNLOGGED",
        fix: "SET LOGGED",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox DROP payload, ADD payload text GENERATED ALWAYS AS ('{' || aggregate_id || '}') STORED;
                CREATE PUBLICATION $N FOR TABLE outbox",
        min_version: 18,
        finding: "is a generated column",
        fix: "publish_generated_columns = stored",
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox DROP payload, ADD payload text GENERATED ALWAYS AS ('{' || aggregate_id || '}') STORED;
                ALTER TABLE other ADD g int GENERATED ALWAYS AS (id + 1) STORED;
                CREATE PUBLICATION $N FOR TABLE outbox, other",
        min_version: 18,
        finding: "is a generated column",
        fix: r#""payload");"#,
        ..DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox DROP payload, ADD payload text GENERATED ALWAYS AS ('{' || aggregate_id || '}') VIRTUAL",
        min_version: 18,
        finding: "is a virtual generated column",
        fix: "STORED",
        ..DEFAULTS
    },
];

const ROLE_CASES: &[FixCase] = &[
    FixCase {
        breaking_sql: "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY",
        finding: "no policy grants access to any row",
        fix: "CREATE POLICY",
        ..ROLE_DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY;
                CREATE POLICY of_tenants ON outbox USING (aggregate_id = current_user)",
        finding: "policy of_tenants hides rows",
        fix: "CREATE POLICY",
        ..ROLE_DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY;
                CREATE POLICY everything ON outbox USING (true);
                CREATE POLICY of_tenants ON outbox AS RESTRICTIVE USING (aggregate_id = current_user)",
        finding: "policy of_tenants hides rows",
        fix: "BYPASSRLS",
        ..ROLE_DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE outbox OWNER TO $R;
                ALTER TABLE outbox ENABLE ROW LEVEL SECURITY; ALTER TABLE outbox FORCE ROW LEVEL SECURITY",
        finding: "no policy grants access to any row",
        fix: "CREATE POLICY",
        ..ROLE_DEFAULTS
    },
    FixCase {
        breaking_sql: "ALTER TABLE other OWNER TO $R; ALTER PUBLICATION $N OWNER TO $R",
        settings: &[
            ("snapshot.mode", "initial"),
            ("table.include.list", "public.outbox,public.second"),
        ],
        finding: "must be the owner of table public.second",
        fix: r#"ALTER TABLE "public"."second" OWNER TO"#,
        ..ROLE_DEFAULTS
    },
];

const DEFAULTS: FixCase = FixCase {
    breaking_sql: "",
    settings: &[],
    finding: "",
    fix: "",
    failing_sql: "",
    min_version: 0,
};
const ROLE_DEFAULTS: FixCase = FixCase {
    settings: &[("snapshot.mode", "initial")],
    ..DEFAULTS
};

/// Extracts the SQL printed below the finding that contains the given text, as a user would.
fn suggested_sql(output: &str, finding: &str) -> Option<String> {
    let mut lines = output
        .lines()
        .skip_while(|line| !line.contains(finding))
        .skip(1);
    let sql: Vec<&str> = lines
        .by_ref()
        .map_while(|line| line.strip_prefix("    "))
        .collect();
    (!sql.is_empty()).then(|| sql.join("\n"))
}

impl FixCase {
    /// Asserts that the suggested SQL fixes the problem, which must already exist in `database`.
    async fn assert_fixed(&self, database: &TestDatabase, setup: &mut Setup) {
        // Do not contact a broker.
        setup.set("outboxd.sink.type", "null");
        for (key, value) in self.settings {
            setup.set(key, value);
        }
        let finding = self.finding.replace("$N", &database.name);
        let other_table_query =
            "SELECT jsonb_agg(t)::text FROM pg_publication_tables t WHERE tablename = 'other'";
        let before = database.query_text(other_table_query).await;
        if !self.failing_sql.is_empty() {
            let result = database.client.batch_execute(self.failing_sql).await;
            assert!(
                result.is_err(),
                "{} should fail before the fix",
                self.failing_sql
            );
        }
        let output = setup.run_command("check", &[]);
        let sql = suggested_sql(&output.stdout, &finding)
            .unwrap_or_else(|| panic!("no statement below '{finding}' in {output}"));
        assert!(
            sql.contains(self.fix),
            "{} is missing in {output}",
            self.fix
        );
        database.execute(&sql).await;
        let after = setup.run_command("check", &[]);
        let no_errors = "errors: 0, waiting: 0,";
        assert!(
            !after.stdout.contains(&finding) && after.stdout.contains(no_errors),
            "not fixed by {sql}\nbefore: {output}\nafter: {after}"
        );
        assert_eq!(
            database.query_text(other_table_query).await,
            before,
            "{sql}"
        );
        if !self.failing_sql.is_empty() {
            database.execute(self.failing_sql).await;
        }
    }
}

/// Resets the database to the initial state that every case expects.
async fn reset_database(database: &TestDatabase) {
    database
        .execute(&format!(
            "DROP PUBLICATION IF EXISTS {0};
             SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{0}';
             DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO PUBLIC",
            database.name
        ))
        .await;
    database.execute(OUTBOX_DDL).await;
    database
        .execute("CREATE TABLE other (id int PRIMARY KEY, a text, b text)")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn suggested_sql_fixes_tables_and_publications_without_side_effects() {
    let database = TestDatabase::empty(Services::shared()).await;
    for case in TABLE_AND_PUBLICATION_CASES {
        if postgres_version() >= case.min_version {
            reset_database(&database).await;
            database
                .execute(&case.breaking_sql.replace("$N", &database.name))
                .await;
            case.assert_fixed(&database, &mut Setup::new(&database))
                .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn suggested_sql_grants_missing_privileges() {
    let database = TestDatabase::empty(Services::shared()).await;
    let name = &database.name;
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    database
        .execute(&format!(
            "CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'pw'; GRANT CREATE ON DATABASE {name} TO {role}"
        ))
        .await;
    for case in ROLE_CASES {
        reset_database(&database).await;
        database
            .execute(&format!(
                "ALTER ROLE {role} NOBYPASSRLS;
                 CREATE TABLE second (LIKE outbox INCLUDING ALL);
                 GRANT SELECT ON outbox, second TO {role};
                 CREATE PUBLICATION {name} FOR TABLE outbox WITH (publish = 'insert')"
            ))
            .await;
        let breaking_sql = case.breaking_sql.replace("$N", name).replace("$R", &role);
        database.execute(&breaking_sql).await;
        let mut setup = Setup::new(&database);
        setup.set("database.user", &role);
        setup.set("database.password", "pw");
        case.assert_fixed(&database, &mut setup).await;
    }
    database
        .execute(&format!(
            "DROP SCHEMA public CASCADE; DROP OWNED BY {role}; DROP ROLE {role}"
        ))
        .await;
}
