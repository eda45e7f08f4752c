//! The output of `outboxd adopt` for a polled outbox.

use super::{lines, verdict};
use crate::cli::events::records::{RecordFormatter, escape_line};
use crate::cli::terminal::Screen;
use crate::cli::{Exit, print_data, print_line};
use crate::config::Connector;
use crate::driver::{Aspect, Difference, TableHistory, WorkerHistory, WorkerVerdict};
use crate::model::{MAX_LISTED_NAMES, quantity};

/// The number of bytes that an example shows, and of those before the first difference.
const EXCERPT_BYTES: usize = 100;
const CONTEXT_BYTES: usize = 30;
const MAX_SHOWN_DIFFERENCES: usize = 20;

/// Prints the comparison of the messages, and then the verdict with their differences added.
pub(super) async fn report(
    config: &Connector,
    history: &WorkerHistory,
    mut verdict: WorkerVerdict,
) -> Exit {
    verdict::add_messages(config, history, &mut verdict);
    if Screen::stdout().is_some() {
        print_line(&format_args!("{}\n", verdict::summarize(&verdict)));
    }

    for problem in &history.unread {
        print_line(&format_args!("{problem}\n"));
    }
    if history.topics.is_some() {
        for table in &history.tables {
            print_table(config, table);
        }
    }
    if history.tables.iter().all(|table| table.records.is_empty()) {
        print_tails(history);
    }
    print_messages(config, history).await;

    verdict::print(config, &verdict)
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
    if found > 0 && table.differences.is_empty() && table.unconfirmed_ids.is_empty() {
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
        let value = escape_line(tail.outline.as_deref().unwrap_or("null"));
        print_data(&format_args!(
            "- {}: {} of {} with a key; {headers}; one value is {value}",
            tail.topic, tail.keyed, tail.records
        ));
    }
    print_line(&"");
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
