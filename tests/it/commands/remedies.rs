//! The SQL that `outboxd check` prints below a finding fixes what it is printed for, and nothing
//! else. A new finding needs a row of a table here, or a table of its own.

use crate::support::database::{OUTBOX, TestDatabase};
use crate::support::outboxd::Setup;
use crate::support::services::{Services, postgres_version};

/// `$N` stands for the database, slot and publication, `$R` for the connector's role, which has what
/// it needs where nothing else is said.
#[derive(Default)]
struct Trouble {
    /// What brings it about, in a database with an outbox and another table `other`.
    spoil: &'static str,
    settings: &'static [(&'static str, &'static str)],
    /// Words of the finding.
    says: &'static str,
    /// Words of the statements below it.
    remedy: &'static str,
    /// A statement that fails until it is fixed.
    fails: &'static str,
    /// The first version that can have it.
    since: u32,
}

const OF_TABLES_AND_PUBLICATIONS: &[Trouble] = &[
    Trouble {
        spoil: "CREATE PUBLICATION $N FOR TABLE other (id, a)",
        since: 15,
        settings: &[("publication.autocreate.mode", "disabled")],
        says: "is without table public.outbox",
        remedy: r#"ADD TABLE "public"."outbox";"#,
        ..NOTHING
    },
    Trouble {
        spoil: "CREATE PUBLICATION $N FOR TABLE other, outbox WITH (publish = 'delete, truncate')",
        says: "does not publish inserts",
        remedy: "SET (publish = 'insert, delete, truncate')",
        ..NOTHING
    },
    Trouble {
        spoil: "",
        settings: &[("publication.autocreate.mode", "disabled")],
        says: "publication.autocreate.mode=disabled",
        remedy: "CREATE PUBLICATION",
        ..NOTHING
    },
    Trouble {
        spoil: "SELECT pg_create_logical_replication_slot('$N', 'pgoutput')",
        says: "although replication slot $N does",
        remedy: "CREATE PUBLICATION",
        ..NOTHING
    },
    Trouble {
        spoil: "CREATE PUBLICATION $N FOR TABLE other (id, a), outbox WHERE (type = 'x')",
        since: 15,
        says: "only rows WHERE",
        remedy: "COMMIT;",
        fails: "UPDATE outbox SET type = 'y'",
        ..NOTHING
    },
    Trouble {
        spoil: "CREATE PUBLICATION $N FOR TABLE other WHERE (id > 1),
                outbox (id, aggregate_type, aggregate_id, type) WHERE (id IS NOT NULL)",
        since: 15,
        says: "is not in the column list",
        remedy: r#""payload") WHERE ((id IS NOT NULL));"#,
        ..NOTHING
    },
    Trouble {
        spoil: "ALTER TABLE outbox ADD n int NOT NULL DEFAULT 1;
                CREATE UNIQUE INDEX by_n ON outbox (n, id);
                ALTER TABLE outbox REPLICA IDENTITY USING INDEX by_n;
                CREATE PUBLICATION $N FOR TABLE other, outbox (id, aggregate_type, aggregate_id, type, payload)",
        since: 15,
        says: "without column 'n' of its replica identity",
        remedy: r#""payload", "n");"#,
        fails: "UPDATE outbox SET type = 'y'",
        ..NOTHING
    },
    Trouble {
        spoil: "ALTER TABLE outbox REPLICA IDENTITY FULL;
                CREATE PUBLICATION $N FOR TABLE other, outbox (id, aggregate_type, aggregate_id, type, payload)",
        since: 15,
        says: "although its replica identity is FULL",
        remedy: r#"ADD TABLE ONLY "public"."outbox";"#,
        fails: "UPDATE outbox SET type = 'y'",
        ..NOTHING
    },
    Trouble {
        spoil: "ALTER TABLE outbox REPLICA IDENTITY NOTHING; CREATE PUBLICATION $N FOR TABLE other, outbox",
        says: "has no replica identity",
        remedy: "REPLICA IDENTITY DEFAULT",
        fails: "DELETE FROM outbox",
        ..NOTHING
    },
    Trouble {
        spoil: "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey; CREATE PUBLICATION $N FOR TABLE other, outbox",
        says: "has no replica identity",
        remedy: "REPLICA IDENTITY FULL",
        fails: "DELETE FROM outbox",
        ..NOTHING
    },
    Trouble {
        spoil: "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey; CREATE PUBLICATION $N FOR TABLE outbox",
        says: "has no replica identity",
        remedy: "SET (publish = 'insert')",
        fails: "DELETE FROM outbox",
        ..NOTHING
    },
    Trouble {
        spoil: "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey",
        says: "has no primary key",
        remedy: "ADD PRIMARY KEY",
        ..NOTHING
    },
    Trouble {
        spoil: "DROP TABLE outbox;
                CREATE TABLE outbox (id uuid PRIMARY KEY, aggregate_type text, aggregate_id text, type text, payload jsonb)
                    PARTITION BY HASH (id);
                CREATE TABLE outbox_1 PARTITION OF outbox FOR VALUES WITH (MODULUS 1, REMAINDER 0);
                CREATE PUBLICATION $N FOR TABLE outbox",
        says: "under the partitions' names",
        remedy: "publish_via_partition_root = true",
        ..NOTHING
    },
    Trouble {
        spoil: "DROP TABLE outbox;
                CREATE TABLE outbox (id uuid PRIMARY KEY, aggregate_type text, aggregate_id text, type text, payload jsonb)
                    PARTITION BY HASH (id);
                CREATE UNLOGGED TABLE outbox_1 PARTITION OF outbox FOR VALUES WITH (MODULUS 1, REMAINDER 0)",
        says: "Partition public.outbox_1 of table public.outbox is UNLOGGED",
        remedy: "SET LOGGED",
        ..NOTHING
    },
    Trouble {
        spoil: "ALTER TABLE outbox SET UNLOGGED",
        says: "Table public.outbox is UNLOGGED",
        remedy: "SET LOGGED",
        ..NOTHING
    },
    Trouble {
        spoil: "ALTER TABLE outbox DROP payload, ADD payload text GENERATED ALWAYS AS ('{' || aggregate_id || '}') STORED;
                CREATE PUBLICATION $N FOR TABLE outbox",
        since: 18,
        says: "is a generated column",
        remedy: "publish_generated_columns = stored",
        ..NOTHING
    },
    Trouble {
        spoil: "ALTER TABLE outbox DROP payload, ADD payload text GENERATED ALWAYS AS ('{' || aggregate_id || '}') STORED;
                ALTER TABLE other ADD g int GENERATED ALWAYS AS (id + 1) STORED;
                CREATE PUBLICATION $N FOR TABLE outbox, other",
        since: 18,
        says: "is a generated column",
        remedy: r#""payload");"#,
        ..NOTHING
    },
    Trouble {
        spoil: "ALTER TABLE outbox DROP payload, ADD payload text GENERATED ALWAYS AS ('{' || aggregate_id || '}') VIRTUAL",
        since: 18,
        says: "is a virtual generated column",
        remedy: "STORED",
        ..NOTHING
    },
];

const OF_ROLES: &[Trouble] = &[
    Trouble {
        spoil: "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY",
        says: "no policy lets it see a row",
        remedy: "CREATE POLICY",
        ..OF_A_ROLE
    },
    Trouble {
        spoil: "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY;
                CREATE POLICY of_tenants ON outbox USING (aggregate_id = current_user)",
        says: "hides rows by policy of_tenants",
        remedy: "CREATE POLICY",
        ..OF_A_ROLE
    },
    Trouble {
        spoil: "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY;
                CREATE POLICY everything ON outbox USING (true);
                CREATE POLICY of_tenants ON outbox AS RESTRICTIVE USING (aggregate_id = current_user)",
        says: "hides rows by policy of_tenants",
        remedy: "BYPASSRLS",
        ..OF_A_ROLE
    },
    Trouble {
        spoil: "ALTER TABLE outbox OWNER TO $R;
                ALTER TABLE outbox ENABLE ROW LEVEL SECURITY; ALTER TABLE outbox FORCE ROW LEVEL SECURITY",
        says: "no policy lets it see a row",
        remedy: "CREATE POLICY",
        ..OF_A_ROLE
    },
    Trouble {
        spoil: "ALTER TABLE other OWNER TO $R; ALTER PUBLICATION $N OWNER TO $R",
        settings: &[
            ("snapshot.mode", "initial"),
            ("table.include.list", "public.outbox,public.second"),
        ],
        says: "does not own table public.second",
        remedy: r#"ALTER TABLE "public"."second" OWNER TO"#,
        ..OF_A_ROLE
    },
];

const NOTHING: Trouble = Trouble {
    spoil: "",
    settings: &[],
    says: "",
    remedy: "",
    fails: "",
    since: 0,
};
const OF_A_ROLE: Trouble = Trouble {
    settings: &[("snapshot.mode", "initial")],
    ..NOTHING
};

/// The statements below the finding with these words, as somebody would copy them.
fn statements(output: &str, says: &str) -> Option<String> {
    let mut lines = output
        .lines()
        .skip_while(|line| !line.contains(says))
        .skip(1);
    let sql: Vec<&str> = lines
        .by_ref()
        .map_while(|line| line.strip_prefix("    "))
        .collect();
    (!sql.is_empty()).then(|| sql.join("\n"))
}

impl Trouble {
    /// `setup` is the connector's, `database` is spoilt already.
    async fn is_mended(&self, database: &TestDatabase, setup: &mut Setup) {
        // No broker is asked.
        setup.set("outboxd.sink.type", "null");
        for (key, value) in self.settings {
            setup.set(key, value);
        }
        let says = self.says.replace("$N", &database.name);
        let of_others =
            "SELECT jsonb_agg(t)::text FROM pg_publication_tables t WHERE tablename = 'other'";
        let before = database.ask(of_others).await;
        if !self.fails.is_empty() {
            let done = database.sql.batch_execute(self.fails).await;
            assert!(done.is_err(), "{} works all the time", self.fails);
        }
        let said = setup.tell("check", &[]);
        let sql = statements(&said.output, &says)
            .unwrap_or_else(|| panic!("no statement below '{says}' in {said}"));
        assert!(
            sql.contains(self.remedy),
            "{} is missing in {said}",
            self.remedy
        );
        database.execute(&sql).await;
        let after = setup.tell("check", &[]);
        let sound = "errors: 0, to wait for: 0,";
        assert!(
            !after.output.contains(&says) && after.output.contains(sound),
            "not mended by {sql}\nbefore: {said}\nafter: {after}"
        );
        assert_eq!(database.ask(of_others).await, before, "{sql}");
        if !self.fails.is_empty() {
            database.execute(self.fails).await;
        }
    }
}

/// The database as if it were new, with what every trouble begins with.
async fn renew(database: &TestDatabase) {
    database
        .execute(&format!(
            "DROP PUBLICATION IF EXISTS {0};
             SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{0}';
             DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO PUBLIC",
            database.name
        ))
        .await;
    database.execute(OUTBOX).await;
    database
        .execute("CREATE TABLE other (id int PRIMARY KEY, a text, b text)")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_tables_and_publications_each_is_mended_and_nothing_else_touched() {
    let database = TestDatabase::empty(Services::shared()).await;
    for trouble in OF_TABLES_AND_PUBLICATIONS {
        if postgres_version() >= trouble.since {
            renew(&database).await;
            database
                .execute(&trouble.spoil.replace("$N", &database.name))
                .await;
            trouble
                .is_mended(&database, &mut Setup::of(&database))
                .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_a_role_that_may_too_little_each_is_mended() {
    let database = TestDatabase::empty(Services::shared()).await;
    let name = &database.name;
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    database
        .execute(&format!(
            "CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'pw'; GRANT CREATE ON DATABASE {name} TO {role}"
        ))
        .await;
    for trouble in OF_ROLES {
        renew(&database).await;
        database
            .execute(&format!(
                "ALTER ROLE {role} NOBYPASSRLS;
                 CREATE TABLE second (LIKE outbox INCLUDING ALL);
                 GRANT SELECT ON outbox, second TO {role};
                 CREATE PUBLICATION {name} FOR TABLE outbox WITH (publish = 'insert')"
            ))
            .await;
        let spoil = trouble.spoil.replace("$N", name).replace("$R", &role);
        database.execute(&spoil).await;
        let mut setup = Setup::of(&database);
        setup.set("database.user", &role);
        setup.set("database.password", "pw");
        trouble.is_mended(&database, &mut setup).await;
    }
    database
        .execute(&format!(
            "DROP SCHEMA public CASCADE; DROP OWNED BY {role}; DROP ROLE {role}"
        ))
        .await;
}
