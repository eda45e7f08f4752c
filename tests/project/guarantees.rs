//! Checks the manual's tables of guarantees against the guarantee suite.

const PAGE: &str = include_str!("../../docs/reference/guarantees.md");
const LOG_SUITE: &str = include_str!("../it/guarantee.rs");
const POLLED_SUITE: &str = include_str!("../it/guarantee/polled.rs");

/// The manual's name for each source, and the suite's names for it.
const SOURCES: &[(&str, &[&str])] = &[
    ("WAL", &["wal"]),
    ("Binlog", &["binlog"]),
    ("Change tables", &["change_tables"]),
    ("Polled table", &["postgres", "mysql", "sqlserver"]),
    ("Cosmos DB", &["cosmos"]),
];

/// The rows that the suite tests: a part of the situation, and the scenarios.
const SCENARIOS_BY_ROW: &[(&str, &[&str])] = &[
    ("broker is unavailable", &["broker_is_away"]),
    ("second process", &["file_is_copied"]),
    (
        "paused at a standby",
        &[
            "pause_reaches_every_replica",
            "pause_reaches_every_replica_through_a_topic",
        ],
    ),
    ("pause a polling", &["standby_answers_for_the_connector"]),
    (
        "snapshot is interrupted",
        &[
            "snapshot_is_interrupted",
            "rows_of_an_interrupted_snapshot_are_deleted",
        ],
    ),
    (
        "missing, misspelt or unreadable",
        &[
            "table_comes_later",
            "wrong_name_is_corrected",
            "missing_privilege_is_granted",
        ],
    ),
    ("One of several listed names", &["listed_name_is_misspelt"]),
    (
        "created after a start",
        &["table_comes_later_without_snapshot"],
    ),
    (
        "broker rejects an event",
        &[
            "rejected_event_is_found_and_skipped",
            "rejected_row_is_dead_until_discarded",
            "rejected_row_is_skipped",
        ],
    ),
    ("topic is missing", &["topic_is_missing"]),
    (
        "skip an id",
        &["skipped_id_is_used_again_and_lost", "skipped_id_is_shared"],
    ),
    ("refuses to mark", &["mark_is_refused"]),
    (
        "row is locked",
        &[
            "row_is_locked",
            "deletion_is_refused_in_a_locked_batch",
            "counter_overflows",
        ],
    ),
    (
        "SQL for a value",
        &[
            "header_cannot_be_computed",
            "due_time_cannot_be_computed",
            "failing_row_is_sent_as_a_dead_letter",
        ],
    ),
    (
        "SQL for the key",
        &["key_cannot_be_computed", "pending_condition_fails"],
    ),
    ("unexpected status", &["row_stays_in_another_state"]),
    (
        "add an outbox",
        &["outbox_is_added_to_the_log", "logged_outbox_is_added"],
    ),
    (
        "leave an outbox out",
        &["outbox_is_left_out_and_listed_again"],
    ),
    ("table is renamed", &["outbox_is_renamed"]),
    ("dropped and recreated", &["outbox_is_recreated"]),
    (
        "column that events use",
        &["column_is_renamed", "detected_key_is_renamed"],
    ),
    ("header's column", &["events_predate_a_header"]),
    ("new column that the topic", &["events_predate_the_key"]),
    ("column's new name", &["events_predate_a_rename"]),
    (
        "updates an event",
        &[
            "transaction_completes_its_inserts",
            "transaction_is_too_large_to_hold",
        ],
    ),
    (
        "column gets a default",
        &[
            "column_gets_a_default",
            "detected_mark_gets_a_default",
            "mapped_mark_gets_a_default",
        ],
    ),
    (
        "log is purged",
        &["purged_events_are_repaired", "purged_events_have_no_rows"],
    ),
    ("cannot be decoded", &["stretch_is_unreadable"]),
    ("bypass the log", &["inserts_bypass_the_log"]),
    ("restored from a backup", &["database_is_restored"]),
    (
        "another `name`",
        &[
            "connector_is_renamed",
            "connector_is_renamed_and_readdressed",
            "connector_is_renamed_after_a_purge",
        ],
    ),
    (
        "another `slot.name`",
        &[
            "slot_is_renamed",
            "slot_is_renamed_without_a_record",
            "slot_name_and_tables_change_at_once",
        ],
    ),
    ("another `publication.name`", &["publication_is_renamed"]),
    (
        "position moves",
        &["offsets_topic_is_renamed", "position_table_is_renamed"],
    ),
    (
        "from the log to polling",
        &["connector_switches_to_polling"],
    ),
    ("Another connector", &["another_connector_takes_over"]),
    ("DDL is banned", &["ddl_is_banned", "role_is_rotated"]),
];

/// What the suite says about one scenario and one source.
struct Case {
    scenario: &'static str,
    source: &'static str,
    is_run: bool,
}

/// A situation in the manual's tables, which has a line for each of its outcomes.
struct Row {
    situation: &'static str,
    /// The names of the sources that have an outcome.
    sources: Vec<&'static str>,
}

impl Row {
    fn scenarios(&self) -> &'static [&'static str] {
        SCENARIOS_BY_ROW
            .iter()
            .find(|(phrase, _)| self.situation.contains(phrase))
            .map_or(&[], |(_, scenarios)| scenarios)
    }

    fn lists(&self, source: &str) -> bool {
        let mut names = self.sources.iter();
        names.any(|name| name.eq_ignore_ascii_case(source))
    }
}

/// Returns the cases in the `cells!` tables of both parts of the suite.
fn read_cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for suite in [LOG_SUITE, POLLED_SUITE] {
        let (_, table) = suite.split_once("\ncells! {").unwrap();
        let mut scenario = "";

        // The tests of advice come last, and are not situations in the manual.
        let lines = table.lines().map(str::trim);
        for line in lines.take_while(|line| !line.contains(" advice::")) {
            if let Some(heading) = line.strip_suffix(" {") {
                scenario = parse_scenario_name(heading);
            } else if let Some((source, cell)) = line.split_once(": ") {
                // A polled source that cannot have the case has only the quoted reason.
                let is_run = !cell.starts_with("cannot ") && !cell.starts_with('"');
                cases.push(Case {
                    scenario,
                    source,
                    is_run,
                });
            }
        }
    }
    cases
}

/// Returns the name in a log's `group::name`, or in a polled table's `name: group::function`.
fn parse_scenario_name(heading: &str) -> &str {
    match heading.split_once(": ") {
        Some((name, _)) => name,
        None => heading.rsplit("::").next().unwrap(),
    }
}

/// Returns the situations of all tables. A line without a situation continues the previous one.
fn read_rows() -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    let tables = PAGE.split("| Situation | Source | Outcome |\n|---|---|---|\n");

    for table in tables.skip(1) {
        for line in table.lines().take_while(|line| line.starts_with('|')) {
            let [situation, sources, outcome] = split_cells(line);
            assert!(!outcome.is_empty(), "the outcome is empty: {line}");

            if !situation.is_empty() {
                rows.push(Row {
                    situation,
                    sources: Vec::new(),
                });
            }
            let row = rows.last_mut().expect("a table starts with a situation");
            row.sources.extend(sources.split(", "));
        }
    }
    rows
}

fn split_cells(line: &str) -> [&str; 3] {
    let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
    cells.try_into().expect(line)
}

#[test]
fn every_scenario_belongs_to_one_row() {
    let rows = read_rows();

    for Case {
        scenario, source, ..
    } in read_cases()
    {
        let count = rows
            .iter()
            .filter(|row| row.scenarios().contains(&scenario))
            .count();
        assert_eq!(count, 1, "{scenario} belongs to {count} rows");

        let is_listed = SOURCES.iter().any(|(_, sources)| sources.contains(&source));
        assert!(is_listed, "{source} is not in the manual");
    }
}

#[test]
fn every_listed_scenario_is_in_the_suite() {
    let cases = read_cases();

    for scenario in SCENARIOS_BY_ROW
        .iter()
        .flat_map(|(_, scenarios)| *scenarios)
    {
        let exists = cases.iter().any(|case| case.scenario == *scenario);
        assert!(exists, "the suite has no scenario {scenario}");
    }
}

#[test]
fn rows_list_known_sources_once() {
    for row in read_rows() {
        let known = SOURCES.iter().filter(|(name, _)| row.lists(name)).count();
        assert_eq!(row.sources.len(), known, "{}", row.situation);

        // Only the suite can show that a source may be left out.
        if row.scenarios().is_empty() {
            assert_eq!(known, SOURCES.len(), "{}", row.situation);
        }
    }
}

/// A row that has scenarios for a source lists that source exactly if one of them runs.
#[test]
fn source_has_an_outcome_exactly_if_the_suite_runs_it() {
    let cases = read_cases();

    for row in read_rows() {
        for (name, sources) in SOURCES {
            for source in *sources {
                let relevant: Vec<&Case> = cases
                    .iter()
                    .filter(|case| {
                        case.source == *source && row.scenarios().contains(&case.scenario)
                    })
                    .collect();
                if relevant.is_empty() {
                    continue;
                }

                assert_eq!(
                    row.lists(name),
                    relevant.iter().any(|case| case.is_run),
                    "\"{}\" contradicts the suite for {source}",
                    row.situation
                );
            }
        }
    }
}
