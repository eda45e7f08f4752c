//! Runs every command against every source, and generates the manual's table from the results.

use std::any::Any;
use std::process::Command;

use crate::sqlserver::cdc::CdcFixture;
use crate::sqlserver_mock::{DATABASE, PASSWORD, USER};
use crate::support::cosmos::MockCosmos;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::mysql::Outbox;
use crate::support::outboxd::{CommandOutput, Setup, list_commands};
use crate::support::polled::PolledOutbox;
use crate::support::services::{Services, scratch_dir};

/// A connector with one pending event, and the servers that it needs.
struct SourceFixture {
    name: &'static str,
    setup: Setup,
    event: String,
    /// The `init` arguments that select this source.
    init: Vec<String>,
    /// The option that selects the token provider for the database.
    login_option: &'static str,
    _servers: Box<dyn Any>,
}

fn init_arguments(database: &TestDatabase, mode: &str) -> Vec<String> {
    let (port, name) = (database.services.pg_port, &database.name);
    let url = format!("postgres://postgres:postgres@localhost:{port}/{name}");
    let arguments = [
        "--database",
        &url,
        "--brokers",
        &database.services.kafka,
        "--mode",
        mode,
    ];
    arguments.map(str::to_owned).into()
}

/// Returns a MySQL source. It has no token login.
async fn mysql_source(name: &'static str, mode: &str) -> SourceFixture {
    let mut outbox = Outbox::new().await;
    if mode == "poll" {
        let mark = "ALTER TABLE outbox ADD created_at TIMESTAMP(6) NOT NULL DEFAULT NOW(6), \
                    ADD processed_at DATETIME(6), ADD INDEX (processed_at, id)";
        outbox.execute(mark).await;
        for (key, value) in [
            ("outboxd.source.mode", mode),
            ("database.user", "root"),
            ("database.password", "root"),
        ] {
            outbox.setup.set(key, value);
        }
    } else {
        // Nothing is pending before the first start.
        assert_eq!(outbox.start().await.stop().await, 0);
    }
    let (port, database) = (outbox.server.port(), &outbox.name);
    SourceFixture {
        name,
        event: outbox.insert("CLM-1", "{}").await.to_string(),
        init: vec![
            format!("--database=mysql://root:root@127.0.0.1:{port}/{database}"),
            format!("--brokers={}", outbox.kafka),
            format!("--mode={mode}"),
        ],
        login_option: "",
        setup: outbox.setup,
        _servers: Box::new(outbox.database),
    }
}

async fn sources() -> [SourceFixture; 5] {
    const SQL_LOGIN_OPTION: &str = "outboxd.database.login";
    let sql_server = |name, is_polled| {
        let mut captured = CdcFixture::with_changes();
        captured.submit(0..1);
        if is_polled {
            captured.setup.use_polling();
            captured.mock.run(&format!(
                "GRANT UPDATE, DELETE ON dbo.OutboxMessages TO {USER}"
            ));
        }
        SourceFixture {
            name,
            setup: captured.setup,
            event: captured.written.remove(0),
            init: vec![
                format!(
                    "--database=sqlserver://{USER}:{PASSWORD}@localhost:{}/{DATABASE}?trustServerCertificate=true",
                    captured.mock.port
                ),
                format!("--brokers={}", Services::shared().kafka),
                format!("--mode={}", if is_polled { "poll" } else { "log" }),
            ],
            login_option: SQL_LOGIN_OPTION,
            _servers: Box::new(captured.mock),
        }
    };
    let wal = TestDatabase::with_outbox(Services::shared()).await;
    Setup::new(&wal)
        .run_command("setup", &["--apply"])
        .assert_exit(0, &[]);
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let cosmos = MockCosmos::start(1, &[]);
    let mut cosmos_setup = cosmos.connector_setup();
    cosmos_setup.set("outboxd.topic.map", &format!("*={}", uuid::Uuid::new_v4()));
    [
        SourceFixture {
            name: "PostgreSQL WAL",
            setup: Setup::new(&wal),
            event: wal.insert_event("CLM-1", "{}").await.to_string(),
            init: init_arguments(&wal, "log"),
            login_option: SQL_LOGIN_OPTION,
            _servers: Box::new(wal),
        },
        SourceFixture {
            name: "PostgreSQL polling",
            setup: polled.instance_setup("single"),
            event: polled
                .database
                .insert_event("CLM-1", "{}")
                .await
                .to_string(),
            init: init_arguments(&polled.database, "poll"),
            login_option: SQL_LOGIN_OPTION,
            _servers: Box::new(polled),
        },
        sql_server("SQL Server CDC", false),
        sql_server("SQL Server polling", true),
        SourceFixture {
            name: "Cosmos DB",
            setup: cosmos_setup,
            event: cosmos.write_orders(1, 1, 1).remove(0).1,
            init: vec![
                format!(
                    "--database=AccountEndpoint={};AccountKey={}",
                    cosmos.endpoint, cosmos.key
                ),
                format!("--table={}", MockCosmos::CONTAINER),
                format!("--brokers={}", Services::shared().kafka),
            ],
            login_option: "outboxd.cosmos.login",
            _servers: Box::new(cosmos),
        },
    ]
}

fn outboxd() -> Command {
    Command::new(env!("CARGO_BIN_EXE_outboxd"))
}

/// A command, its extra arguments, and the exit codes and output fragment that are expected if the
/// source supports the command. `$ID` stands for the event ID.
type CommandCase = (&'static str, &'static str, &'static [i32], &'static str);

/// The cases, ordered so that the event is pending before `run` and delivered after it.
const CASES: [CommandCase; 17] = [
    // The table behind the change table has a mark, so init asks where to start.
    ("init", "", &[0, 3], "outboxd run"),
    ("setup", "", &[0], "--"),
    ("setup --apply", "", &[0], ""),
    ("explain", "", &[0], "honoured"),
    ("check", "", &[0], "`outboxd run` can start"),
    ("status", "", &[0], "pending         1 "),
    ("report", "", &[0], "pending         1 "),
    ("peek", "", &[0], "1. "),
    ("adopt", "", &[0, 1], "outboxd run"),
    ("run", "", &[0], ""),
    ("audit", "--all", &[0], ""),
    ("find", "$ID", &[0], "offset 0"),
    ("replay", "--id $ID", &[0], "$ID"),
    ("teardown", "", &[0], "would keep: the outbox"),
    ("gaps", "", &[0], "No gap is open"),
    ("dead", "", &[0], "no dead rows"),
    (
        "skip",
        "--id $ID --reason test",
        &[1],
        "nothing was skipped",
    ),
];

impl SourceFixture {
    /// Runs the command and returns whether this source supports it.
    async fn supports(&self, &(command, arguments, codes, expected): &CommandCase) -> bool {
        let arguments = arguments.replace("$ID", &self.event);
        let arguments: Vec<&str> = arguments.split_whitespace().collect();
        let output = match command {
            "run" => {
                let mut outboxd = self.setup.spawn();
                eventually("the event is delivered", async || {
                    let (_, metrics) = outboxd.get("/metrics").await;
                    let is_delivery = |line: &str| {
                        line.starts_with("outboxd_events_delivered_total") && line.ends_with(" 1")
                    };
                    metrics.lines().any(is_delivery).then_some(())
                })
                .await;
                assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
                return true;
            }
            "init" => {
                let file = scratch_dir("init").join("connector.properties");
                let mut init = outboxd();
                CommandOutput::from_output(
                    init.arg("init")
                        .arg(file)
                        .args(&self.init)
                        .output()
                        .unwrap(),
                )
            }
            "dead" | "gaps" => self.setup.run_subcommand(&[command, "list"], &[]),
            _ => self
                .setup
                .run_subcommand(&Vec::from_iter(command.split(' ')), &arguments),
        };
        if output.code != 2 {
            let has_output = output
                .to_string()
                .contains(&expected.replace("$ID", &self.event));
            assert!(
                codes.contains(&output.code) && has_output,
                "{command} on {}: {output}",
                self.name
            );
        }
        output.code != 2
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_lists_supported_commands_per_source() {
    // This starts a server, so it comes before the rows that would be late after a minute.
    let binlog = mysql_source("MySQL binlog", "log").await;
    let mut sources = Vec::from(sources().await);
    sources.insert(2, binlog);
    sources.insert(3, mysql_source("MySQL polling", "poll").await);
    let names = Vec::from_iter(sources.iter().map(|source| source.name)).join(" | ");
    let rule = "---|".repeat(sources.len() + 1);
    let mut table = format!("| Command | {names} |\n|{rule}\n");
    for case in &CASES {
        let mut row = format!("| `{}` |", case.0);
        for source in &sources {
            row += if source.supports(case).await {
                " yes |"
            } else {
                " no |"
            };
        }
        // The page says that the other commands apply to every source.
        if row.contains(" no |") {
            table += &(row + "\n");
        }
    }
    for source in &sources {
        if source.name.ends_with("polling") || source.name == "Cosmos DB" {
            let output = source.setup.run_command("adopt", &[]);
            let has = |text| output.stdout.contains(text);
            let is_found = has("record for 1.") || has("outboxd seems to be the sender");
            assert!(has("sampled 1 delivered row") && is_found, "{output}");
        }
    }
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/operate/audit.md");
    let manual = std::fs::read_to_string(page).expect(page);
    assert!(
        manual.contains(&format!("-->\n{table}\n")),
        "{page} should have this table:\n{table}"
    );

    let mut without_row = list_commands();
    without_row.retain(|command| CASES.iter().all(|case| case.0 != command));
    assert_eq!(
        without_row,
        [
            "health",
            "runbook",
            "alerts",
            "dashboard",
            "completions",
            "man"
        ]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn token_expiry_metric_is_exported_for_every_source() {
    const EXPIRY: u32 = 4_000_000_000;
    let file = scratch_dir("token-metric").join("token");
    let token = format!(r#"{{"access_token": "t0ken", "expires_on": {EXPIRY}}}"#);
    std::fs::write(&file, token).unwrap();
    for mut source in sources().await {
        let setup = &mut source.setup;
        setup
            .connector
            .retain(|key, _| !key.ends_with(".password") && !key.ends_with(".account.key"));
        setup.set(source.login_option, "file");
        setup.set(
            &format!("{}.file", source.login_option),
            file.to_str().unwrap(),
        );
        // The servers reject this token. The second connector keeps the process running after
        // authentication fails.
        setup
            .other_connectors
            .push(("other".to_owned(), setup.connector.clone()));
        setup.other_connectors[0]
            .1
            .insert("slot.name".to_owned(), "other".into());
        let outboxd = setup.spawn();
        let series = r#"outboxd_token_expiry_timestamp_seconds,for="database""#;
        let expiry = eventually(source.name, async || outboxd.metric(series).await).await;
        assert_eq!(expiry, f64::from(EXPIRY), "{}", source.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_suggests_setting_that_unblocks_change_table() {
    const FIX: &str = r#""outboxd.poison.policy": "dead-letter""#;
    let mut captured = CdcFixture::with_changes();
    captured.mock.write("CLM-1", "no topic has this name");
    captured.submit(2..3);
    let mut blocked = captured.setup.spawn();
    blocked
        .wait_for_problem("event_rejected", "cannot be sent")
        .await;
    blocked.kill();

    let output = captured.setup.run_subcommand(&["dead", "list"], &[]);
    assert!(output.code == 2 && output.stderr.contains(FIX), "{output}");
    captured.setup.set("outboxd.poison.policy", "dead-letter");
    captured
        .setup
        .set("outboxd.poison.topic", &format!("{}-dead", captured.topic));
    let _outboxd = captured.setup.spawn();
    assert_eq!(captured.wait_for_ids(), captured.written);
}
