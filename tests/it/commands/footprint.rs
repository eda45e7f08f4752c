//! Runs every command against a populated database and checks its side effects.
//!
//! Each case declares the changes that it may make. Any other change fails the test.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use crate::support::database::{OUTBOX_DDL, TestDatabase};
use crate::support::eventually;
use crate::support::outboxd::{CommandOutput, Setup, list_commands};
use crate::support::pgbouncer::PgBouncer;
use crate::support::polled::PolledOutbox;
use crate::support::services::{Services, scratch_dir};

/// SQL that sets up an application with both kinds of outbox, and another service's slot and
/// publication. `$N` stands for the database name.
const POPULATE_SQL: [&str; 2] = [
    "ALTER DATABASE $N SET default_transaction_isolation = serializable;
     ALTER DATABASE $N SET statement_timeout = '100s';
     INSERT INTO claims (id, amount, currency) SELECT 'CLM-' || n, n, 'USD' FROM generate_series(1, 20) n;
     INSERT INTO outbox_messages (message_id, type, payload, partition_key, processed_on_utc, attempts)
     SELECT gen_random_uuid(), 'T', '{}', key, processed, attempts FROM (VALUES
         ('history', now() - interval '60 days', 0), ('pending', NULL, 0), ('dead', NULL, 10), ('discard', NULL, 0)
     ) AS rows (key, processed, attempts);
     CREATE PUBLICATION others FOR TABLE claims;
     COMMENT ON PUBLICATION others IS 'of another team'",
    "SELECT pg_create_logical_replication_slot('$N_others', 'pgoutput')",
];

/// A query for the database state. Each row has an aspect name and one line of that aspect's state.
const STATE_QUERY: &str = "
    WITH ours AS (SELECT * FROM pg_class WHERE relnamespace = 'public'::regnamespace)
    SELECT 'schema', concat_ws(' ', relname, relkind, relreplident, relrowsecurity, relacl, reloptions, relfilenode) FROM ours
    UNION ALL SELECT 'schema', concat_ws(' ', relname, attname, atttypid, attnotnull, atthasdef, attacl)
        FROM ours JOIN pg_attribute ON attrelid = ours.oid
    UNION ALL SELECT 'schema', concat_ws(' ', nspname, nspacl) FROM pg_namespace
    UNION ALL SELECT 'schema', pg_get_constraintdef(oid) FROM pg_constraint WHERE connamespace = 'public'::regnamespace
    UNION ALL SELECT 'triggers', pg_get_triggerdef(oid) FROM pg_trigger
    UNION ALL SELECT 'triggers', pg_get_functiondef(oid) FROM pg_proc WHERE pronamespace = 'public'::regnamespace
    UNION ALL SELECT 'settings', concat(setconfig) FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase
        WHERE datname = current_database()
    UNION ALL SELECT 'settings', concat_ws(' ', name, setting) FROM pg_file_settings
    UNION ALL SELECT 'role', r::text FROM pg_authid r WHERE rolname = current_user
    UNION ALL SELECT 'publication ' || pubname, p::text FROM pg_publication p
    UNION ALL SELECT 'publication ' || pubname, t::text FROM pg_publication_tables t
    UNION ALL SELECT 'comment ' || pubname, concat(obj_description(oid, 'pg_publication')) FROM pg_publication
    UNION ALL SELECT 'slot ' || slot_name, concat_ws(' ', plugin, temporary) FROM pg_replication_slots
        WHERE database = current_database()
    UNION ALL SELECT 'position ' || slot_name, concat(confirmed_flush_lsn) FROM pg_replication_slots
        WHERE database = current_database()
    UNION ALL SELECT 'sequences', concat_ws(' ', sequencename, last_value) FROM pg_sequences
    UNION ALL SELECT 'claims', concat_ws(' ', xmin, t) FROM claims t
    UNION ALL SELECT 'outbox', concat_ws(' ', xmin, t) FROM outbox t
    UNION ALL SELECT 'messages', concat_ws(' ', id, message_id, type, payload, partition_key, created_on_utc) FROM outbox_messages
    UNION ALL SELECT 'marks ' || partition_key, concat_ws(' ', xmin, t) FROM outbox_messages t";

/// A command line without the configuration file, its exit code, and the aspects of [`STATE_QUERY`] that
/// it may change. `$ID` stands for a WAL event, `$LSN` for its position, `$DISCARD` for a polled
/// event, and `$URL` for the database URL.
type FootprintCase = (&'static str, i32, &'static [&'static str]);

const STANDALONE_CASES: &[FootprintCase] = &[
    // The row with 10 attempts makes init ask whether it is pending.
    ("init --database $URL --table outbox_messages", 3, &[]),
    (
        "init --database $URL --table outbox --delete-delivered",
        0,
        &[],
    ),
    ("init --database $URL --table outbox", 0, &[]),
    ("alerts", 0, &[]),
    ("dashboard", 0, &[]),
    ("completions bash", 0, &[]),
    ("man", 0, &[]),
];

const NO_SLOT_CASES: &[FootprintCase] = &[
    ("check", 0, &[]),
    ("status", 1, &[]),
    ("setup", 0, &[]),
    (
        "setup --apply",
        0,
        &["publication $N", "comment $N", "slot $N", "position $N"],
    ),
];

const WAL_CASES: &[FootprintCase] = &[
    ("check", 0, &[]),
    ("explain", 0, &[]),
    ("runbook slot-lost", 0, &[]),
    ("status", 0, &[]),
    ("report", 0, &[]),
    ("peek", 0, &[]),
    ("adopt", 0, &[]),
    ("setup --apply", 0, &[]),
    (
        "skip --lsn $LSN --id $ID --reason test",
        0,
        &["position $N", "comment $N"],
    ),
    ("run", 0, &["position $N", "comment $N"]),
    ("gaps list", 0, &[]),
    ("gaps close --gap 1 --reason test", 1, &[]),
    ("find $ID", 1, &[]),
    ("audit --all", 0, &[]),
    ("audit --all --send", 0, &[]),
    ("replay --all", 0, &[]),
    ("replay --all --apply", 0, &[]),
    ("teardown", 0, &[]),
    (
        "teardown --apply",
        0,
        &["comment $N", "slot $N", "position $N"],
    ),
];

const POLLING_CASES: &[FootprintCase] = &[
    ("check", 0, &[]),
    ("status", 1, &[]),
    ("report", 0, &[]),
    ("peek", 0, &[]),
    // With Kafka, it would search the topics of all other tests for the old row.
    ("adopt --set outboxd.sink.type=stdout", 1, &[]),
    ("setup", 0, &[]),
    ("setup --apply", 0, &["triggers"]),
    ("dead list", 0, &[]),
    (
        "dead discard --id $DISCARD --reason test",
        0,
        &["marks discard"],
    ),
    ("run", 0, &["marks pending"]),
    ("find --aggregate pending", 0, &[]),
    ("audit --all", 1, &[]),
    ("replay --all --apply", 0, &[]),
    ("dead retry --all", 0, &["marks dead"]),
    ("teardown", 0, &[]),
    ("teardown --apply", 3, &[]),
    ("teardown --apply --discard-pending", 0, &["triggers"]),
];

struct Harness {
    polled: PolledOutbox,
    pooler: PgBouncer,
    variables: Vec<(&'static str, String)>,
    tested: BTreeSet<&'static str>,
}

impl Harness {
    fn database(&self) -> &TestDatabase {
        &self.polled.database
    }

    fn expand(&self, text: &str) -> String {
        let text = text.replace("$N", &self.database().name);
        self.variables
            .iter()
            .fold(text, |text, (name, value)| text.replace(name, value))
    }

    async fn state(&self) -> BTreeMap<String, BTreeSet<String>> {
        // A temporary slot briefly outlives its client.
        let in_use = "SELECT count(*)::text FROM pg_replication_slots WHERE database = current_database() AND active";
        eventually("no slot is in use", async || {
            (self.database().query_text(in_use).await? == "0").then_some(())
        })
        .await;
        let session = self.pooler.session_state().await.into_iter();
        let (process, session) = session.partition(|line| line.starts_with("process "));
        let mut state: BTreeMap<String, BTreeSet<String>> = [
            ("pooled process".to_owned(), process),
            ("pooled session".to_owned(), session),
        ]
        .into();
        for row in self
            .database()
            .client
            .query(STATE_QUERY, &[])
            .await
            .expect("the state query succeeds")
        {
            state.entry(row.get(0)).or_default().insert(row.get(1));
        }
        state
    }

    /// Runs each case through the pooler, where it must not change anything, and then directly.
    async fn run_wal_cases(&mut self, cases: &[FootprintCase]) {
        let (direct, mut pooled) = (wal_setup(&self.polled), wal_setup(&self.polled));
        self.pooler.configure(&mut pooled);
        for case @ (line, ..) in cases {
            let before = self.state().await;
            match *line {
                "run" => assert_eq!(pooled.run_until_exit().0, 3),
                line => drop(self.command(&pooled, line)),
            }
            // `run` can exit while its monitoring session waits for a response. PgBouncer then
            // replaces that connection.
            let replaced: &[&str] = if *line == "run" {
                &["pooled process"]
            } else {
                &[]
            };
            self.assert_changes_only(&format!("{line}, behind a pooler"), &before, replaced)
                .await;
            self.run_case(&direct, case, &[]).await;
        }
    }

    async fn run_case(&mut self, setup: &Setup, case: &FootprintCase, also_allowed: &[&str]) {
        let (line, code, may_change) = *case;
        let before = self.state().await;
        match line {
            "run" => self.run(setup).await,
            line => {
                let output = self.command(setup, line);
                assert_eq!(output.code, code, "{line}: {output}");
            }
        }
        let allowed = [may_change, also_allowed].concat();
        self.assert_changes_only(line, &before, &allowed).await;
        self.tested.extend(line.split(' ').next());
    }

    async fn assert_changes_only(
        &self,
        line: &str,
        before: &BTreeMap<String, BTreeSet<String>>,
        allowed: &[&str],
    ) {
        let after = self.state().await;
        let is_allowed = |aspect: &String| allowed.iter().any(|name| self.expand(name) == *aspect);
        for aspect in before
            .keys()
            .chain(after.keys())
            .filter(|name| !is_allowed(name))
        {
            let [before, after] =
                [before, &after].map(|state| state.get(aspect).cloned().unwrap_or_default());
            let difference: Vec<_> = before.symmetric_difference(&after).collect();
            assert!(
                difference.is_empty(),
                "'{line}' changed {aspect}: {difference:?}"
            );
        }
    }

    fn command(&self, setup: &Setup, line: &str) -> CommandOutput {
        let setting = |key: &str| setup.connector[key].as_str().expect("a string value");
        let url = format!(
            "postgres://postgres:postgres@{}:{}/$N",
            setting("database.hostname"),
            setting("database.port")
        );
        let line = self.expand(&line.replace("$URL", &url));
        let arguments: Vec<&str> = line.split(' ').collect();
        match arguments[0] {
            "init" => {
                let file = scratch_dir("init").join("connector.properties");
                let rest = [
                    file.to_str().expect("a UTF-8 path"),
                    "--brokers",
                    &self.database().services.kafka,
                ];
                outboxd(&[&arguments[..], &rest].concat())
            }
            "alerts" | "dashboard" | "completions" | "man" => outboxd(&arguments),
            "dead" | "gaps" | "runbook" => setup.run_subcommand(&arguments[..2], &arguments[2..]),
            _ => setup.run_subcommand(&arguments[..1], &arguments[1..]),
        }
    }

    /// Delivers the pending events. Also tests `health`, which needs a running process.
    async fn run(&mut self, setup: &Setup) {
        let mut process = setup.spawn();
        process.wait_for_ready_status(200).await;
        match setup.connector.contains_key("slot.name") {
            true => self.database().wait_until_confirmed().await,
            false => {
                let pending = "processed_on_utc IS NULL AND attempts = 0";
                eventually("rows are marked", async || {
                    (self.polled.count(pending).await == 0).then_some(())
                })
                .await;
            }
        }
        let url = format!(
            "http://{}/health/live",
            process.wait_for_http_address().await
        );
        outboxd(&["health", &url]).assert_exit(0, &[]);
        self.tested.insert("health");
        assert_eq!(process.stop().await, 0, "{}", process.log());
    }
}

fn outboxd(arguments: &[&str]) -> CommandOutput {
    let output = Command::new(env!("CARGO_BIN_EXE_outboxd"))
        .args(arguments)
        .output();
    CommandOutput::from_output(output.expect("the binary starts"))
}

fn wal_setup(polled: &PolledOutbox) -> Setup {
    Setup::new(&polled.database)
}

fn polling_setup(polled: &PolledOutbox) -> Setup {
    let mut setup = polled.instance_setup("single");
    setup.set("topic.prefix", &polled.database.name);
    setup.set("outboxd.poll.keep.days", "forever");
    setup
}

async fn create_harness() -> Harness {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    polled.database.execute(OUTBOX_DDL).await;
    for sql in POPULATE_SQL {
        polled
            .database
            .execute(&sql.replace("$N", &polled.database.name))
            .await;
    }
    let pooler = PgBouncer::start(
        &polled.database,
        &["pool_mode=transaction", "default_pool_size=1"],
    )
    .await;
    let discard = "SELECT message_id::text FROM outbox_messages WHERE partition_key = 'discard'";
    let discard = polled.database.query_text(discard).await.expect("a row");
    Harness {
        polled,
        pooler,
        variables: vec![("$DISCARD", discard)],
        tested: BTreeSet::new(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn polling_commands_leave_no_state_in_a_transaction_pool() {
    let mut harness = create_harness().await;
    let mut setup = polling_setup(&harness.polled);
    setup.set("outboxd.poll.lease.table", "public.outboxd_leases");
    harness.pooler.configure(&mut setup);
    let create_leases: FootprintCase = ("setup --apply", 0, &["schema"]);
    for case in [&create_leases].into_iter().chain(POLLING_CASES) {
        // PgBouncer replaces the connection of a client that exits inside a transaction, or, as `run`
        // can, while its monitoring session waits for a response.
        let may_exit_busy = ["find", "audit", "replay", "run"]
            .iter()
            .any(|it| case.0.starts_with(it));
        let replaced = Vec::from_iter(may_exit_busy.then_some("pooled process"));
        harness.run_case(&setup, case, &replaced).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_make_only_declared_changes() {
    let mut harness = create_harness().await;
    harness.run_wal_cases(STANDALONE_CASES).await;
    harness.run_wal_cases(NO_SLOT_CASES).await;

    let id = harness
        .database()
        .insert_unchecked_event("CLM-1", "{}")
        .await;
    harness.database().insert_event("CLM-2", "{}").await;
    // A Begin message has the commit's position after its type.
    let first_commit = harness.expand(
        "SELECT ('0/0'::pg_lsn + ('x' || encode(substring(data FROM 2 FOR 8), 'hex'))::bit(64)::bigint)::text
         FROM pg_logical_slot_peek_binary_changes('$N', NULL, NULL, 'proto_version', '1', 'publication_names', '$N')
         WHERE get_byte(data, 0) = ascii('B') AND xid = (SELECT xmin FROM outbox WHERE aggregate_id = 'CLM-1')",
    );
    let lsn = harness
        .database()
        .query_text(&first_commit)
        .await
        .expect("a commit");
    harness
        .variables
        .extend([("$ID", id.to_string()), ("$LSN", lsn)]);
    harness.run_wal_cases(WAL_CASES).await;
    let setup = polling_setup(&harness.polled);
    for case in POLLING_CASES {
        harness.run_case(&setup, case, &[]).await;
    }

    let commands = list_commands();
    assert_eq!(
        BTreeSet::from_iter(commands.iter().map(String::as_str)),
        harness.tested,
        "every command needs a case"
    );
}
