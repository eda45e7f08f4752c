//! The timeline history, which shows where a promoted server's WAL left its predecessors'.

use super::{ReplicationStream, identify_system};
use crate::model::Lsn;
use crate::source::postgres::{Server, SourceError, SourceOptions};

/// An ancestor of the server's timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TimelineSwitch {
    pub(crate) timeline: u32,
    /// The position up to which the server has that timeline's WAL.
    pub(crate) end: Lsn,
    /// The server's current timeline.
    pub(crate) current: u32,
}

/// Returns the ancestors of the server's current timeline.
///
/// # Errors
/// Fails if the server cannot be queried, or its history file is missing.
pub(crate) async fn timeline_history(
    options: &SourceOptions,
    server: &Server,
) -> Result<Vec<TimelineSwitch>, SourceError> {
    let mut connection = ReplicationStream::open_session(options, server, None).await?;
    let timeline = identify_system(&mut connection).await?.timeline;
    if timeline == 1 {
        return Ok(Vec::new());
    }

    let command = format!("TIMELINE_HISTORY {timeline}");
    let row = connection.query_row("reading the timeline history", &command);
    let content = row.await?.into_iter().nth(1).flatten();
    Ok(parse(&content.unwrap_or_default(), timeline))
}

/// Parses a history file (`readTimeLineHistory`), which can have comments and empty lines.
fn parse(content: &str, current: u32) -> Vec<TimelineSwitch> {
    let switch = |line: &str| {
        let mut fields = line.split_whitespace();
        Some(TimelineSwitch {
            timeline: fields.next()?.parse().ok()?,
            end: fields.next()?.parse().ok()?,
            current,
        })
    };
    content.lines().filter_map(switch).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_lists_each_ancestor_with_its_end() {
        let content =
            "1\t0/3000158\tno recovery target specified\n\n# note\n3\t1/A0\tbefore 2026\n";
        let switches: Vec<_> = parse(content, 4)
            .iter()
            .map(|it| (it.timeline, it.end.offset()))
            .collect();
        assert_eq!(switches, [(1, 0x0300_0158), (3, 0x1_0000_00A0)]);
    }
}
