//! The output of `outboxd adopt` for a polled outbox.

use super::lines;
use crate::cli::events::records::{RecordFormatter, escape_line};
use crate::cli::{Exit, print_data, print_line};
use crate::config::Connector;
use crate::driver::Obstacles;
use crate::model::{MAX_LISTED_NAMES, Partitioner, list_names, quantity};
use crate::relay::{Aspect, Difference, TableHistory, WorkerHistory};

/// The number of bytes that an example shows, and of those before the first difference.
const EXCERPT_BYTES: usize = 100;
const CONTEXT_BYTES: usize = 30;
const MAX_SHOWN_DIFFERENCES: usize = 20;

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

/// Prints the comparison, the verdict and the steps. With any `obstacles`, it is not "safe".
pub(super) async fn report(
    config: &Connector,
    history: &WorkerHistory,
    mut obstacles: Obstacles,
) -> Exit {
    for table in &history.tables {
        print_table(config, table);
    }
    for problem in &history.unread {
        print_line(&format_args!("{problem}\n"));
    }
    if history.tables.iter().all(|table| table.records.is_empty()) {
        print_tails(history);
        obstacles.blockers.extend(find_moving_keys(config, history));
    }
    print_messages(config, history).await;
    print_verdict(history, obstacles)
}

fn print_table(config: &Connector, table: &TableHistory) {
    let (name, found) = (&table.relation.table, table.records.len());
    let sampled = quantity(table.sampled, "delivered row", "delivered rows");
    print_data(&format_args!(
        "{name}: sampled {sampled}, and found the worker's record for {found}."
    ));
    if table.own > 0 {
        let rows = quantity(table.own, "row was", "rows were");
        print_line(&format_args!(
            "{rows} not compared, because outboxd seems to be the sender."
        ));
    }
    if !table.copies.is_empty() {
        print_data(&format_args!(
            "Later copies of the events are in {}. If the worker itself sends those, outboxd will not.",
            list_names(&table.copies)
        ));
    }
    if found > 0 && table.differences.is_empty() {
        print_line(&"Topic, partition, key, headers and value are equal, byte for byte.");
    }
    for difference in table.differences.iter().take(MAX_SHOWN_DIFFERENCES) {
        print_data(&format_difference(difference, found));
    }
    if let more @ 1.. = table
        .differences
        .len()
        .saturating_sub(MAX_SHOWN_DIFFERENCES)
    {
        print_line(&format_args!("\nand {more} more"));
    }
    lines::print(config, table);
    print_line(&"");
}

fn format_difference(difference: &Difference, compared: usize) -> String {
    let header = |name: &str| format!("Header {}", escape_line(name));
    let subject = match &difference.aspect {
        Aspect::Unsent => "outboxd sends nothing".to_owned(),
        Aspect::Topic => "The topic differs".to_owned(),
        Aspect::Partition => "The partition differs".to_owned(),
        Aspect::Key => "The key differs".to_owned(),
        Aspect::Value => "The value differs".to_owned(),
        Aspect::Formatting => "The value is equal as JSON, but not as bytes,".to_owned(),
        Aspect::HeaderFormatting(name) => header(name) + " is equal as JSON, but not as bytes,",
        Aspect::Fresh(names) => {
            let basis = if difference.unproven.is_empty() {
                "the records' timestamps show"
            } else {
                "--fresh says"
            };
            let names = escape_line(&names.join(" and "));
            format!("The worker makes {names} as it sends, as {basis}. That differs")
        }
        Aspect::Trace(name) => {
            header(name) + " has a trace that starts in the worker, and ends with the switch,"
        }
        Aspect::MissingHeader(name) => header(name) + " is sent only by the worker",
        Aspect::ExtraHeader(name) => header(name) + " is sent only by outboxd",
        Aspect::Header(name) => header(name) + " differs",
    };
    let parts = [difference.worker.as_deref(), difference.own.as_deref()];
    let [worker, own] = match (&difference.aspect, parts) {
        (Aspect::Unsent, [topic, reason]) => {
            let text = |bytes| escape_line(&String::from_utf8_lossy(bytes));
            [
                format!("a record in {}", text(topic.unwrap_or_default())),
                text(reason.unwrap_or(b"the configuration drops the row")),
            ]
        }
        _ => excerpts(parts),
    };
    format!(
        "\n{subject} for {} of {}, such as {}:\n    worker   {worker}\n    outboxd  {own}",
        difference.rows,
        quantity(compared, "row", "rows"),
        escape_line(&difference.id)
    )
}

/// Returns one line of each value, which includes the first byte that differs.
fn excerpts(parts: [Option<&[u8]>; 2]) -> [String; 2] {
    let [first, second] = parts.map(Option::unwrap_or_default);
    let common = first.iter().zip(second).take_while(|(a, b)| a == b).count();
    let start = match common < EXCERPT_BYTES - CONTEXT_BYTES {
        true => 0,
        false => common - CONTEXT_BYTES,
    };
    parts.map(|part| {
        let rest = match part {
            None => return "(none)".to_owned(),
            Some([]) => return "(empty)".to_owned(),
            Some(bytes) => bytes.get(start..).unwrap_or_default(),
        };
        let shown = rest.get(..EXCERPT_BYTES).unwrap_or(rest);
        let ellipsis = |is_cut: bool| if is_cut { "…" } else { "" };
        format!(
            "{}{}{}",
            ellipsis(start > 0),
            escape_line(&String::from_utf8_lossy(shown)),
            ellipsis(shown.len() < rest.len())
        )
    })
}

/// Prints what the most plausible topics hold, for a comparison by eye.
fn print_tails(history: &WorkerHistory) {
    if history.tails.is_empty() {
        return;
    }
    print_line(&"The newest records of the most plausible topics:");
    let has_configured = history.tails.iter().any(|it| it.is_configured);
    let tails = history
        .tails
        .iter()
        .filter(|it| it.is_configured == has_configured);
    for tail in tails.take(MAX_LISTED_NAMES) {
        let headers = match tail.header_names.is_empty() {
            true => "no headers".to_owned(),
            false => format!("headers {}", escape_line(&tail.header_names.join(", "))),
        };
        print_data(&format_args!(
            "- {}: {} of {} with a key; {headers}",
            tail.topic, tail.keyed, tail.records
        ));
    }
    print_line(&"");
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

/// Prints a few of the messages that could not be compared.
async fn print_messages(config: &Connector, history: &WorkerHistory) {
    let unpaired = history.tables.iter().filter(|it| it.records.is_empty());
    let messages = unpaired.flat_map(|it| &it.previews).chain(&history.pending);
    let messages: Vec<_> = messages.take(MAX_LISTED_NAMES).collect();
    if messages.is_empty() {
        return;
    }
    print_line(&match history.pending.is_empty() {
        true => "For the newest delivered rows, outboxd would have sent:",
        false => "For the first pending rows, outboxd would send:",
    });
    let formatter = RecordFormatter::new(config).await;
    for (message, number) in messages.into_iter().zip(1..) {
        match message {
            Ok(record) => print_data(&formatter.format_record(number, record, "")),
            Err(reason) => print_line(&format_args!("{number}. {reason}\n")),
        }
    }
}

fn print_verdict(history: &WorkerHistory, obstacles: Obstacles) -> Exit {
    let Obstacles {
        mut blockers,
        mut doubts,
    } = obstacles;
    for table in &history.tables {
        doubts.extend(table.differences.iter().filter_map(Difference::question));
        let is_certain =
            |found: &Difference| found.aspect.is_blocker() && found.question().is_none();
        if table.differences.iter().any(is_certain) {
            blockers.push(format!(
                "Consumers of {} would see the differences above. Change the file, and run this command again.",
                table.relation.table
            ));
        }
    }
    doubts.extend((history.tables.iter()).filter_map(|table| describe_doubt(table, history)));
    if !history.missing_topics.is_empty() {
        let topics = list_names(&history.missing_topics);
        let has_pairs = history.tables.iter().any(|it| !it.records.is_empty());
        let reasons = if has_pairs {
            &mut blockers
        } else {
            &mut doubts
        };
        reasons.push(format!(
            "outboxd would send to a topic that does not exist: {topics}. Check outboxd.message.topic."
        ));
    }
    let heading = match (&blockers[..], &doubts[..]) {
        ([], []) => {
            if history.tables.iter().any(|table| table.may_be_own) {
                print_line(
                    &"Every record has outboxd's id header. If outboxd has already sent these rows itself, the comparison proves nothing.",
                );
            }
            print_line(
                &"Taking over is safe. Never run the worker and outboxd at the same time.\n",
            );
            print_line(&STEPS);
            return Exit::Clean;
        }
        ([], _) => "Cannot tell whether consumers would see a difference:",
        _ => "Taking over is NOT safe:",
    };
    print_line(&heading);
    for reason in blockers.iter().chain(&doubts) {
        print_line(&format_args!("- {reason}"));
    }
    if blockers.is_empty() {
        print_line(&format_args!("\n{STEPS}"));
    }
    Exit::Failed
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
        let kinds = list_names(
            table
                .unmatched_kinds
                .iter()
                .map(|it| escape_line(&it.to_string())),
        );
        format!("No record was found for the rows of {name} with {kinds}.")
    } else if !table.unmatched_ids.is_empty() {
        let ids = list_names(table.unmatched_ids.iter().map(|it| escape_line(it)));
        format!("No record was found for these recent rows of {name}: {ids}.")
    } else {
        return None;
    };
    Some(reason + " Compare outboxd's messages with the worker's code.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excerpts_show_the_first_difference_on_one_line() {
        let [first, second] = ["A", "B"].map(|it| format!("{0}\n{it}{0}", "x".repeat(500)));
        let [first, second] = excerpts([Some(first.as_bytes()), Some(second.as_bytes())]);
        assert!(first.contains(r"x\nAx") && second.contains(r"x\nBx"));
        assert!(first.starts_with('…') && first.ends_with('…') && first.len() < 120);
        assert_eq!(excerpts([None, Some(b"")]), ["(none)", "(empty)"]);
    }
}
