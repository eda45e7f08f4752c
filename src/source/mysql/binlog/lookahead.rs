//! Reads ahead of the connector on a second connection, without decoding any row.
//!
//! It answers two questions that the events up to a row cannot: what becomes of the row's
//! transaction, and which migrations lie between the row and the catalog.

use std::cmp::Ordering;

use futures_util::FutureExt;
use tokio::time::{Instant, timeout_at};

use super::event::{BinlogEvent, Body};
use super::position::{BinlogFile, BinlogPosition, TransactionMark};
use super::resume::is_lasting;
use super::server::LogEnd;
use super::stream::{DumpRequest, DumpStart, EventStream, Interest};
use super::transaction::BinlogTransaction;
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;

/// A reader of the log from the start of a transaction. At the end of the log it disconnects, and
/// can later go on from there.
pub(super) struct Lookahead {
    stream: Option<EventStream>,
    place: Place,
    /// A place that the log is known to reach.
    known_end: Option<LogEnd>,
}

/// The place at which a [`Lookahead`] goes on.
struct Place {
    /// The transaction that must come first, which proves that this is the connector's log.
    first: Option<TransactionMark>,
    /// The UUID of the server that had it, which later connections must reach too.
    server: Option<String>,
    file: String,
    /// The time at which the file was created, which a reset of the log changes.
    file_created: Option<u32>,
    /// The end of the latest event.
    offset: u64,
}

/// How far [`Lookahead::read`] has come.
pub(super) enum LookaheadProgress {
    Found,
    /// The time is up, or the stream has ended before the known end of the log.
    Unfinished,
    /// The log has been read to the required end, or else as far as the server has sent it.
    EndOfLog,
    /// A file is damaged or deleted, so what follows is unknown.
    Damaged,
}

impl Lookahead {
    /// Starts at a transaction in the position's file.
    pub(super) fn new(position: &BinlogPosition, first: TransactionMark) -> Self {
        Self {
            stream: None,
            place: Place {
                first: Some(first),
                server: None,
                file: position.file().name().to_owned(),
                file_created: None,
                offset: first.start,
            },
            known_end: None,
        }
    }

    /// Requires that the log is read at least this far. After `KILL QUERY`, the server ends a stream
    /// exactly as it does at the end of the log.
    pub(super) fn require(&mut self, end: LogEnd) {
        self.known_end = Some(end);
    }

    /// Passes events to `visit`, with the name of the current file, until it returns `true`.
    pub(super) async fn read(
        &mut self,
        options: &MySqlOptions,
        deadline: Instant,
        visit: impl FnMut(&str, &BinlogEvent<'_>) -> bool + Send,
    ) -> Result<LookaheadProgress, MySqlError> {
        let progress = match self.read_events(options, deadline, visit).await {
            // Before the first transaction is recognised, this may be another server's log.
            Err(error) if error.is_damage() && self.place.first.is_none() => {
                if !is_lasting(&error, |request| {
                    EventStream::open(options, request).boxed()
                })
                .await
                {
                    return Err(error);
                }
                LookaheadProgress::Damaged
            }
            outcome => outcome?,
        };

        // A stream must not stay open unread (rule R11).
        if !matches!(progress, LookaheadProgress::Unfinished) {
            self.stream = None;
        }
        Ok(progress)
    }

    async fn read_events(
        &mut self,
        options: &MySqlOptions,
        deadline: Instant,
        mut visit: impl FnMut(&str, &BinlogEvent<'_>) -> bool + Send,
    ) -> Result<LookaheadProgress, MySqlError> {
        let known_end = self.known_end.as_ref();
        let is_at_end = known_end.is_some_and(|end| self.place.compare(end).is_eq());
        if is_at_end && self.stream.is_none() && self.place.first.is_none() {
            return Ok(LookaheadProgress::EndOfLog);
        }

        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let (name, offset) = (self.place.file.clone(), self.place.offset);
                let request = DumpRequest {
                    start: DumpStart::File { name, offset },
                    server_id: 0,
                    follows: false,
                };
                let stream = EventStream::open(options, request).boxed().await?;
                self.place.verify_server(stream.server_uuid())?;
                self.stream.insert(stream)
            }
        };
        loop {
            while let Some(event) = stream.try_next(|_, _| Interest::HeaderOnly)? {
                if self.place.pass(&event)? && visit(&self.place.file, &event) {
                    return Ok(LookaheadProgress::Found);
                }
            }
            if stream.is_at_end() {
                self.stream = None;
                self.place.verify(None)?;
                if known_end.is_some_and(|end| self.place.compare(end).is_lt()) {
                    return Ok(LookaheadProgress::Unfinished);
                }
                return Ok(LookaheadProgress::EndOfLog);
            }
            match timeout_at(deadline, stream.readable()).await {
                Ok(readable) => readable?,
                Err(_) => return Ok(LookaheadProgress::Unfinished),
            }
            if Instant::now() >= deadline {
                return Ok(LookaheadProgress::Unfinished);
            }
        }
    }
}

impl Place {
    /// Moves past an event, and returns whether it is part of the file.
    fn pass(&mut self, event: &BinlogEvent<'_>) -> Result<bool, MySqlError> {
        let is_logged = event.start != event.end;
        if is_logged {
            self.verify(Some(event))?;
            self.offset = event.end;
        }

        if let Body::Rotate { file, offset } = event.body {
            self.file_created = self.file_created.filter(|_| file == self.file);
            (self.file, self.offset) = (file.to_owned(), offset);
        } else if matches!(event.body, Body::FormatDescription)
            && *self.file_created.get_or_insert(event.timestamp) != event.timestamp
        {
            return Err(other_log());
        }
        Ok(is_logged)
    }

    fn compare(&self, end: &LogEnd) -> Ordering {
        let file = BinlogFile::parse(&self.file);
        file.map_or(Ordering::Less, |file| {
            end.compare(&file, self.offset).reverse()
        })
    }

    fn verify_server(&mut self, uuid: &str) -> Result<(), MySqlError> {
        if self.server.get_or_insert_with(|| uuid.to_owned()).as_str() != uuid {
            return Err(other_log());
        }
        Ok(())
    }

    /// Fails if the log starts with another event than the expected one, or with none.
    fn verify(&mut self, event: Option<&BinlogEvent<'_>>) -> Result<(), MySqlError> {
        match self.first.take() {
            Some(first) if event.map(|it| BinlogTransaction::new(it).mark) != Some(first) => {
                Err(other_log())
            }
            _ => Ok(()),
        }
    }
}

fn other_log() -> MySqlError {
    MySqlError::NotYet("a second connection has reached a server with another binlog".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::mysql::binlog::stream::tests::stream_of_one_event;

    fn event(start: u64, end: u64, checksum: u32, body: Body<'_>) -> BinlogEvent<'_> {
        BinlogEvent {
            timestamp: 1,
            server_id: 1,
            start,
            end,
            checksum,
            body,
        }
    }

    fn place() -> Place {
        Place {
            first: Some(BinlogTransaction::new(&event(10, 20, 7, Body::Xid)).mark),
            server: None,
            file: "b.1".to_owned(),
            file_created: None,
            offset: 10,
        }
    }

    #[test]
    fn log_of_another_server_is_refused() {
        assert!(place().pass(&event(10, 20, 8, Body::Xid)).is_err());
        assert!(place().verify(None).is_err());
    }

    #[test]
    fn later_connection_must_reach_the_same_server_and_file() {
        let mut place = place();
        assert!(place.verify_server("a").is_ok());
        assert!(place.verify_server("b").is_err());

        let mut enter = |file: &str, timestamp| {
            place.pass(&event(4, 4, 0, Body::Rotate { file, offset: 4 }))?;
            place.pass(&BinlogEvent {
                timestamp,
                ..event(4, 4, 0, Body::FormatDescription)
            })
        };
        assert!(enter("b.1", 1).is_ok());
        assert!(enter("b.2", 2).is_ok());
        assert!(enter("b.2", 2).is_ok());
        assert!(enter("b.2", 3).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn stream_that_ends_early_has_not_reached_the_end_of_the_log() {
        let ends = [
            ("binlog.000001", 0, true),
            ("binlog.000001", 1, false),
            ("binlog.000002", 0, false),
            ("renamed.000001", 0, false),
        ];
        for (file, bytes, is_complete) in ends {
            let (stream, end) = stream_of_one_event().await;
            let mut lookahead = Lookahead {
                stream: Some(stream),
                place: Place {
                    first: None,
                    ..place()
                },
                known_end: Some(LogEnd {
                    file: BinlogFile::parse(file).unwrap(),
                    offset: end + bytes,
                    gtids: Default::default(),
                    included: Vec::new(),
                    ignored: Vec::new(),
                }),
            };

            let options = MySqlOptions::example();
            let deadline = Instant::now() + std::time::Duration::from_secs(30);
            let progress = lookahead.read(&options, deadline, |_, _| false).await;
            assert_eq!(
                matches!(progress.unwrap(), LookaheadProgress::EndOfLog),
                is_complete
            );
            assert!(lookahead.stream.is_none());
        }
    }

    #[test]
    fn reading_goes_on_after_the_last_logged_event() {
        let mut place = place();
        assert!(
            !place
                .pass(&event(4, 4, 0, Body::FormatDescription))
                .unwrap()
        );
        assert!(place.pass(&event(10, 20, 7, Body::Xid)).unwrap());
        assert!(!place.pass(&event(99, 99, 0, Body::Heartbeat)).unwrap());
        assert_eq!(place.offset, 20);
        let (file, offset) = ("b.2", 4);
        place
            .pass(&event(20, 30, 0, Body::Rotate { file, offset }))
            .unwrap();
        assert_eq!((place.file.as_str(), place.offset), (file, offset));
    }
}
