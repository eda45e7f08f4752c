//! Shows the events of the WAL as they are committed, without using the connector's slot.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use tokio::time::{timeout, timeout_at};

use super::changes::StreamDecoder;
use crate::clock;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{SlotName, list_names, scale_interval};
use crate::relay::delivery::ack::{AckWindow, Limits};
use crate::relay::error::Failure;
use crate::relay::event::{FollowQueue, FollowUpdate};
use crate::relay::wal::findings::following::{
    check_capacity, check_standby_names, check_visibility,
};
use crate::relay::wal::relations::SessionCatalog;
use crate::source::postgres::findings::{diagnose_login, diagnose_replication_login};
use crate::source::postgres::lock_wait::with_blocker_reports;
use crate::source::postgres::walmsg::{self, WalMessage};
use crate::source::postgres::{
    Database, FollowerSession, Inbound, LastInspection, ReplicationStream, SourceError,
    SourceOptions, StreamEvent, check_accepts_connections,
};
use crate::source::table::CapturedTable;

/// The interval at which the server is checked, and the temporary slot is advanced.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which a new connection tests for a smart shutdown, which waits for all sessions.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// The time after which an unanswered check means that the connection is dead.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// Passes each event that is committed from now on to the follower.
///
/// # Errors
/// Fails if following could harm the server, or if events cannot be seen.
pub(crate) async fn follow(
    config: &PostgresSettings,
    follower: &FollowQueue,
) -> Result<Infallible, Failure> {
    let source: &SourceOptions = &config.source;
    let database = Database::connect(source).await;
    let database = database.map_err(|error| to_failure(&diagnose_login(&error, source)))?;

    let facts = database.stream_facts(source).await?;
    let followed = Vec::from_iter(facts.tables.iter().map(|outbox| outbox.table.clone()));
    refuse(check_capacity(&database.server_facts().await?, false))?;
    refuse(check_visibility(&facts, &followed, source))?;
    let standbys = database.standbys(&source.slot).await?;
    refuse(check_standby_names(&standbys.synchronous))?;

    let changes = StreamDecoder::new(config, &facts)?;

    let slot = SlotName::for_follower();
    let (stream, inbound) = Box::pin(start_stream(source, &database, &slot, follower)).await?;

    // Another follower may have started at the same time, or a migration may have run meanwhile.
    refuse(check_capacity(&database.server_facts().await?, true))?;
    let facts = database.stream_facts(source).await?;
    refuse(check_visibility(&facts, &followed, source))?;

    let description = describe(&followed, source);
    follower.send(FollowUpdate::Listening(description)).await;
    if facts.slot.is_some_and(|slot| !slot.active) {
        let notice = format!(
            "replication slot {} has no reader, and retains WAL until `outboxd run FILE` delivers its \
             events; if you only watch events here, `outboxd teardown FILE` removes it afterwards",
            source.slot
        );
        follower.send(FollowUpdate::Notice(notice)).await;
    }

    let reader = CommitReader {
        source,
        database,
        slot,
        follower,
        changes,
        window: AckWindow::new(Limits {
            events: 0,
            bytes: 0,
        }),
        followed,
        inspection: None,
        next_probe: clock::now() + scale_interval(PROBE_INTERVAL),
    };
    Box::pin(reader.run(stream, inbound)).await
}

async fn start_stream(
    source: &SourceOptions,
    database: &Database,
    slot: &SlotName,
    follower: &FollowQueue,
) -> Result<(ReplicationStream, Inbound), Failure> {
    let session = FollowerSession::open(source, database.server()).await;
    let session =
        session.map_err(|error| to_failure(&diagnose_replication_login(&error, source)))?;

    let backend = session.backend();
    let report = |blockers: &str| {
        follower.try_notice(format!("the temporary slot is waiting for {blockers}"));
    };
    let start = session.start(source, slot);
    Ok(with_blocker_reports(source, database.server(), backend, report, start).await?)
}

fn describe(followed: &[CapturedTable], source: &SourceOptions) -> String {
    let log = format!("the WAL of database {}", source.database);
    if followed.is_empty() {
        return log;
    }
    let tables = list_names(followed.iter().map(|table| &table.name));
    format!("{tables} in {log}")
}

fn to_failure(finding: &Finding) -> Failure {
    Failure::Unusable(finding.to_string())
}

fn refuse(finding: Option<Finding>) -> Result<(), Failure> {
    finding.map_or(Ok(()), |finding| Err(to_failure(&finding)))
}

struct CommitReader<'s> {
    source: &'s SourceOptions,
    database: Database,
    /// The temporary slot.
    slot: SlotName,
    follower: &'s FollowQueue,
    changes: StreamDecoder<'s>,
    /// The temporary slot's position. Nothing is owed to a broker, so no event is ever in flight.
    window: AckWindow,
    followed: Vec<CapturedTable>,
    inspection: Option<LastInspection>,
    next_probe: Instant,
}

impl CommitReader<'_> {
    /// Alternates between reading and checking. A position is confirmed only after a check, so that
    /// it does not pass for the reply of a synchronous standby.
    async fn run(
        mut self,
        mut stream: ReplicationStream,
        mut inbound: Inbound,
    ) -> Result<Infallible, Failure> {
        loop {
            let outcome = self.read_until_check(&mut stream, &mut inbound).await;

            let check = timeout(CHECK_TIMEOUT, Box::pin(self.check())).await;
            let check = check.unwrap_or(Err(Failure::Silent {
                seconds: CHECK_TIMEOUT.as_secs(),
            }));
            match check? {
                FollowCheck::Continue => outcome?,
                FollowCheck::Blind(finding) => {
                    // The events from before the change may still be unread. The finding also
                    // explains an error of the stream.
                    if outcome.is_ok() {
                        let _ = self.read_until_check(&mut stream, &mut inbound).await;
                    }
                    return Err(to_failure(&finding));
                }
                FollowCheck::Standby(finding) => {
                    // Commits that waited for this stream resume on the standbys' next reply.
                    drop(stream);
                    let _ = self.database.request_standby_feedback().await;
                    return Err(to_failure(&finding));
                }
            }

            stream.send(self.window.confirmed(), true).await?;
        }
    }

    async fn check(&mut self) -> Result<FollowCheck, Failure> {
        // A fast shutdown ends this session, and then waits for the stream (rule R11).
        let standbys = self.database.standbys(&self.slot).await?;
        if let Some(finding) = check_standby_names(&standbys.synchronous) {
            return Ok(FollowCheck::Standby(finding));
        }

        if clock::now() >= self.next_probe {
            check_accepts_connections(self.source, self.database.server()).await?;
            self.next_probe = clock::now() + scale_interval(PROBE_INTERVAL);
        }

        let facts = self
            .database
            .recheck_stream_facts(self.source, None, &mut self.inspection)
            .await?;
        let finding = check_visibility(&facts, &self.followed, self.source);
        Ok(finding.map_or(FollowCheck::Continue, FollowCheck::Blind))
    }

    async fn read_until_check(
        &mut self,
        stream: &mut ReplicationStream,
        inbound: &mut Inbound,
    ) -> Result<(), Failure> {
        let deadline = clock::now() + scale_interval(CHECK_INTERVAL);
        while clock::now() < deadline {
            if let Some(data) = stream.data(inbound)? {
                self.handle_message(data).await?;
                inbound
                    .consume_copy_data()
                    .map_err(|source| SourceError::Protocol {
                        doing: "reading the temporary slot",
                        what: source.to_string(),
                    })?;
                continue;
            }

            match stream.event(inbound)? {
                StreamEvent::NeedsMore => {
                    let receive = timeout_at(deadline.into(), stream.receive(inbound));
                    receive.await.unwrap_or(Ok(0))?;
                }
                StreamEvent::Passed => {}
                StreamEvent::Ended => return Err(Failure::StreamEnded),
            }
        }
        Ok(())
    }

    async fn handle_message(&mut self, message: &[u8]) -> Result<(), Failure> {
        let position = match walmsg::parse(message).map_err(SourceError::from)? {
            WalMessage::Keepalive(keepalive) => keepalive.wal_end,
            WalMessage::XLogData(data) => {
                let start = data.start;
                let catalog = SessionCatalog {
                    database: &self.database,
                    slot: &self.slot,
                    transaction: self.changes.cursor.transaction().map(|begin| begin.xid),
                };
                for event in self.changes.read(data, &catalog).await? {
                    let update = FollowUpdate::Event {
                        record: event.record,
                        position: Some(event.lsn.to_string()),
                    };
                    self.follower.send(update).await;
                }
                start
            }
        };

        if self.changes.cursor.transaction().is_none() {
            self.window.idle_position(position);
        }
        Ok(())
    }
}

/// The result of a periodic check.
enum FollowCheck {
    Continue,
    /// Some events no longer reach the stream.
    Blind(Finding),
    /// Commits may be waiting for the stream.
    Standby(Finding),
}
