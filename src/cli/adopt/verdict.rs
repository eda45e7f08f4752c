//! Completes and prints the verdict on replacing a polling worker.

use super::lines;
use crate::cli::events::records::escape_line;
use crate::cli::terminal::{Screen, Tone};
use crate::cli::{Exit, print_line};
use crate::config::Connector;
use crate::driver::{Difference, Reason, RowKind, TableHistory, WorkerHistory, WorkerVerdict};
use crate::model::{Partitioner, list_names, quantity};
use crate::router::MessageOptions;

const STEPS: &str = "\
To switch:

1. Stop every instance of the old worker, and let it finish its batch. If both run, both send the same rows.
2. Check the configuration, start outboxd, and confirm that no rows stay pending:

    outboxd check FILE
    outboxd run FILE
    outboxd status FILE

To go back:

1. Stop outboxd with SIGTERM. It marks the acknowledged rows before it exits.
2. List the rows that it gave up on, which the worker may ignore:

    outboxd dead list FILE

3. Start the old worker. It continues with the rows that are still pending.";

/// Adds what the comparison of the messages has shown.
pub(super) fn add_messages(
    config: &Connector,
    history: &WorkerHistory,
    verdict: &mut WorkerVerdict,
) {
    for table in &history.tables {
        verdict
            .doubts
            .extend(describe_doubt(table, history).map(Reason::from));
        add_differences(table, verdict);
        add_coverage(table, verdict);
    }

    add_closed_cases(config.router.message(), verdict);

    let has_pairs = history.tables.iter().any(|table| !table.records.is_empty());
    if !has_pairs {
        verdict
            .blockers
            .extend(find_moving_keys(config, history).map(Reason::from));
    }
    if !history.missing_topics.is_empty() {
        let reason = format!(
            "outboxd would send to a topic that does not exist: {}. Check outboxd.message.topic.",
            list_names(&history.missing_topics)
        );
        if has_pairs {
            verdict.block(reason);
        } else {
            verdict.doubt(reason);
        }
    }

    if history.skipped_topics > 0 {
        let topics = quantity(history.skipped_topics, "other topic", "other topics");
        verdict
            .not_compared
            .push(format!("the records of {topics}"));
    }
    if !history.unread.is_empty() {
        verdict
            .not_compared
            .push("what could not be read, as described at the top".to_owned());
    }
    verdict.not_compared.push(
        "the worker's code: its query, its retries, and whatever else it does with a row"
            .to_owned(),
    );
}

/// Notes each `CASE` without an `ELSE`, which can fit all existing rows but not the next new type.
fn add_closed_cases(message: &MessageOptions, verdict: &mut WorkerVerdict) {
    for column in &message.computed {
        let sql = column.expression.sql().unwrap_or_default().to_uppercase();
        let words = Vec::from_iter(sql.split([' ', '\t', '\n', '(', ')']));
        if !words.contains(&"CASE") || words.contains(&"ELSE") {
            continue;
        }

        let effect = if column.name == MessageOptions::TOPIC {
            "is rejected and holds back its key"
        } else {
            "gets no value from it"
        };
        verdict.notes.push(format!(
            "{} lists only some values. A row with another, such as a new event type, {effect}. Add the \
             worker's remaining cases, or an ELSE.",
            column.name
        ));
    }
}

fn add_differences(table: &TableHistory, verdict: &mut WorkerVerdict) {
    let name = &table.relation.table;
    let questions = table.differences.iter().filter_map(Difference::question);
    verdict.doubts.extend(questions.map(Reason::from));

    if table.differences.iter().any(lines::is_certain) {
        verdict.block(format!(
            "Consumers of {name} would see the differences above."
        ));
    }
    if let Some(column) = table.partition_column() {
        verdict.block(format!(
            "The worker takes the partition from column {column} of {name}. The lines above do \
             the same."
        ));
    }
    verdict
        .doubts
        .extend(describe_unconfirmed_headers(table).map(Reason::from));
    if !table.further_topics.is_empty() {
        verdict.doubt(format!(
            "Events of {name} are also in {}. If the worker sends them there, no line does the same, because \
             outboxd sends each row to one topic. If a consumer copies them, this is harmless.",
            list_names(&table.further_topics)
        ));
    }
}

/// Returns the doubt about rows that share their topic, key and value with others.
fn describe_unconfirmed_headers(table: &TableHistory) -> Option<String> {
    if table.unconfirmed_ids.is_empty() {
        return None;
    }

    let ids = list_names(table.unconfirmed_ids.iter().map(|id| escape_line(id)));
    let headers = table.unconfirmed_headers.iter();
    let problem = if table.unconfirmed_headers.is_empty() {
        "Their headers were too many to compare".to_owned()
    } else {
        let names = list_names(headers.map(|name| escape_line(name)));
        format!("Some of them differ from outboxd's message in these headers: {names}")
    };
    Some(format!(
        "Rows {ids} of {} have the same payload as others, so several records may be theirs. {problem}. Compare \
         the outboxd.message.header options with the worker's code.",
        table.relation.table
    ))
}

fn add_coverage(table: &TableHistory, verdict: &mut WorkerVerdict) {
    let name = &table.relation.table;
    if table.records.is_empty() {
        return verdict
            .not_compared
            .insert(0, format!("the messages of {name}"));
    }

    let rows = quantity(table.records.len(), "delivered row", "delivered rows");
    let messages = format!(
        "the topic, partition, key, headers and value of {rows} of {name} with the worker's records"
    );
    verdict.compared.insert(0, messages);

    if !table.has_older_kinds {
        verdict.not_compared.push(format!(
            "any older types of {name} whose rows or records were not found"
        ));
    }
    if table.may_be_own {
        // Many workers send this header too, and no change to the file could remove a doubt.
        verdict.not_compared.push(format!(
            "who sent the records of {name}: each has an id header like outboxd's, so the \
             verdict holds only if outboxd has not sent these rows itself"
        ));
    }
}

/// Returns a blocker if the keys in the connector's topics are not where it would put them. That
/// shows even if the worker deletes its rows.
fn find_moving_keys(config: &Connector, history: &WorkerHistory) -> Option<String> {
    let own = config.sink.records().ok()?.partitioner();
    let mut tails = history.tails.iter().filter(|it| it.is_configured);
    let tail = tails.find(|it| !it.partitioners.contains(&own))?;
    let fix = match tail.partitioners.first() {
        Some(other) => format!("Set {}={}.", Partitioner::OPTION, other.name()),
        None => {
            "No partitioner of outboxd fits, so let the consumers catch up before you start it."
                .to_owned()
        }
    };
    Some(format!(
        "Keys of {} would move to other partitions. {fix}",
        tail.topic
    ))
}

/// Returns the reason that some of a table's messages could not be compared.
fn describe_doubt(table: &TableHistory, history: &WorkerHistory) -> Option<String> {
    let name = &table.relation.table;
    let reason = if history.topics.is_none() {
        format!("The worker's records of {name} cannot be read.")
    } else if table.sampled == 0 {
        format!("No delivered row was found in {name}; the worker may delete its rows.")
    } else if table.own == table.sampled {
        format!("outboxd has sent all sampled rows of {name} itself.")
    } else if table.records.is_empty() {
        format!(
            "No record has the id or the payload of a sampled row of {name}. The records may have expired, or be in \
             other brokers."
        )
    } else if !table.unmatched_kinds.is_empty() {
        let kinds = list_kinds(&table.unmatched_kinds);
        format!("No record was found for the rows of {name} with {kinds}.")
    } else if !table.uncompared_kinds.is_empty() {
        let kinds = list_kinds(&table.uncompared_kinds);
        format!("outboxd seems to have sent all sampled rows of {name} with {kinds} itself.")
    } else if !table.unmatched_ids.is_empty() {
        let ids = list_names(table.unmatched_ids.iter().map(|it| escape_line(it)));
        format!("No record was found for these recent rows of {name}: {ids}.")
    } else {
        return None;
    };
    Some(reason + " Compare outboxd's messages with the worker's code.")
}

fn list_kinds(kinds: &[RowKind]) -> String {
    list_names(kinds.iter().map(|kind| escape_line(&kind.to_string())))
}

/// Returns the verdict in one line. Its reasons refer to the evidence, so they must follow that.
pub(super) fn summarize(verdict: &WorkerVerdict) -> String {
    if !verdict.blockers.is_empty() {
        Tone::Bad.verdict("Taking over is NOT safe; the reasons are at the end")
    } else if !verdict.doubts.is_empty() {
        Tone::Warning.verdict("Cannot tell whether taking over is safe; the reasons are at the end")
    } else {
        Tone::Good.verdict("Taking over is safe")
    }
}

/// Prints what the verdict rests on, the verdict itself and, unless it is unsafe, the steps.
pub(super) fn print(config: &Connector, verdict: &WorkerVerdict) -> Exit {
    if Screen::stdout().is_none_or(|screen| screen.is_verbose) {
        print_list("Compared:", &verdict.compared);
    } else if !verdict.compared.is_empty() {
        let count = quantity(verdict.compared.len(), "comparison was", "comparisons were");
        print_line(&format_args!("{count} made (--verbose lists them).\n"));
    }
    print_list("Not compared:", &verdict.not_compared);

    let is_safe = verdict.blockers.is_empty() && verdict.doubts.is_empty();
    if is_safe {
        print_line(&"Taking over is safe. Never run the worker and outboxd at the same time.\n");
    }
    print_reasons(config, "Taking over is NOT safe:", &verdict.blockers);
    print_reasons(
        config,
        "Cannot tell whether consumers would see a difference:",
        &verdict.doubts,
    );

    print_list("Before you switch:", &verdict.notes);
    if verdict.blockers.is_empty() {
        print_line(&STEPS);
    }
    if is_safe { Exit::Clean } else { Exit::Failed }
}

fn print_list(heading: &str, items: &[String]) {
    if !items.is_empty() {
        print_line(&format_args!("{heading}\n- {}\n", items.join("\n- ")));
    }
}

fn print_reasons(config: &Connector, heading: &str, reasons: &[Reason]) {
    if reasons.is_empty() {
        return;
    }

    print_line(&heading);
    for reason in reasons {
        print_line(&format_args!("- {}", reason.text));
        for (key, value) in &reason.lines {
            lines::print_option(config, key, value);
        }
    }
    print_line(&"");
}
