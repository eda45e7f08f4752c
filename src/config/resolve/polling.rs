//! Resolves the table polling options.

use std::time::Duration;

use super::ConfigReader;
use crate::config::options::names::MODE;
use crate::config::{Instances, OnRefusal, Polling};
use crate::source::poll::{Keep, QueueColumns, QueueOptions};

const KEEP_DAYS: &str = "outboxd.poll.keep.days";

/// The initial poll interval after rows were found, for databases where polling is cheap.
const MIN_INTERVAL: Duration = Duration::from_millis(25);
/// The initial poll interval for databases that bill for each request.
const MIN_METERED_INTERVAL: Duration = Duration::from_secs(1);

/// Resolves the polling options. Returns `Some(None)` in log mode.
pub(super) fn options(reader: &mut ConfigReader<'_>) -> Option<Option<Polling>> {
    let is_polling = reader.choice(MODE, &[("log", Ok(false)), ("poll", Ok(true))]);
    if is_polling == Some(false) {
        return Some(None);
    }
    // With an invalid mode, the other problems are still reported.
    let polling = polling(reader);
    is_polling?;
    let include = "table.include.list";
    if reader.text(include).is_none() && reader.has_no_error(include) {
        let fix = "specify the outbox table, such as public.outbox_messages";
        reader.problem(include, "this option is required in polling mode", fix);
        return None;
    }
    Some(Some(polling?))
}

/// Resolves the polling options for a Cosmos DB container.
pub(super) fn cosmos_options(reader: &mut ConfigReader<'_>) -> Option<Polling> {
    const INSTANCES: &str = "outboxd.poll.instances";
    let fix = "remove this option, because Cosmos DB events are always polled";
    reader.choice(MODE, &[("poll", Ok(())), ("log", Err(fix))]);
    let polling = polling(reader)?;
    if polling.instances != Instances::Single {
        let message = "only one instance can publish events from a Cosmos DB container";
        reader.problem(
            INSTANCES,
            message,
            "set this option to single, or remove it",
        );
        return None;
    }
    Some(Polling {
        shortest_pause: MIN_METERED_INTERVAL.min(polling.longest_pause),
        ..polling
    })
}

fn polling(reader: &mut ConfigReader<'_>) -> Option<Polling> {
    let instances = reader.choice(
        "outboxd.poll.instances",
        &[
            ("single", Ok(Instances::Single)),
            ("keys", Ok(Instances::Keys)),
            ("any", Ok(Instances::Any)),
        ],
    );
    /// The maximum poll interval. Anything longer than a day is a mistake.
    const MAX_INTERVAL_MILLIS: u64 = 24 * 60 * 60 * 1000;
    let max_interval = reader
        .number("outboxd.poll.interval.ms", 1..=MAX_INTERVAL_MILLIS)
        .map(Duration::from_millis);
    let on_refusal = reader.choice(
        "outboxd.poll.refused",
        &[("hold", Ok(OnRefusal::Hold)), ("skip", Ok(OnRefusal::Skip))],
    );
    let fix =
        "specify a number of days, 0 to delete rows as soon as they are delivered, or forever";
    let retention = reader.parse_with(KEEP_DAYS, fix, parse_retention);
    let max_attempts = reader.number("outboxd.poll.max.attempts", 1..=1_000_000);
    let column = |role: &str| {
        let name = reader.configured_value(&format!("outboxd.poll.column.{role}"))?;
        (!name.is_empty()).then(|| name.to_owned())
    };
    let columns = QueueColumns {
        order: column("order"),
        processed: column("processed"),
        created: column("created"),
        attempts: column("attempts"),
        error: column("error"),
    };
    Some(Polling {
        instances: instances?,
        shortest_pause: MIN_INTERVAL,
        longest_pause: max_interval?,
        on_refusal: on_refusal?,
        queue: QueueOptions {
            keep: retention?,
            max_attempts: i32::try_from(max_attempts?).unwrap_or(i32::MAX),
            columns,
        },
    })
}

fn parse_retention(text: &str) -> Result<Keep, std::num::ParseIntError> {
    match text {
        "forever" => Ok(Keep::Forever),
        text => Ok(match text.parse()? {
            0 => Keep::NotAtAll,
            days => Keep::Days(days),
        }),
    }
}
