//! Runs the real resumption and the real reader on a model, in the order of the change loop.

use super::server::Server;
use crate::source::changes::{Change, LogGap, LogOrder, Suspicion};
use crate::source::mysql::binlog::position::BinlogPosition;
use crate::source::mysql::binlog::reader::tests::{Connector, read_stream};
use crate::source::mysql::binlog::resume::route::{self, BinlogGap, Route};
use crate::source::mysql::binlog::resume::{Remark, ServerLog};
use crate::source::mysql::binlog::source::BinlogStart;

/// What the checks at a start have found.
pub(super) struct Resumption {
    pub(super) route: Result<Route, BinlogGap>,
    pub(super) remarks: Vec<Remark>,
    pub(super) gap: Option<LogGap>,
    /// The position that was found, or the one after the gap.
    pub(super) position: BinlogPosition,
}

/// Events, and the position that is stored once they are acknowledged.
pub(super) struct Delivery {
    pub(super) events: Vec<u32>,
    pub(super) end: BinlogPosition,
    /// What is stored before that position.
    pub(super) suspicion: Option<Suspicion>,
}

pub(super) async fn check(
    server: &Server,
    stored: &BinlogPosition,
    mode: BinlogStart,
) -> Resumption {
    let log = ServerLog::read(server).await.unwrap();
    let continuity = log.check(stored, mode, &mut Connector).await.unwrap();
    assert_eq!(log.has_gap(stored).await.unwrap(), continuity.gap.is_some());

    let (route, remarks, position) = match log.locate(stored).await.unwrap() {
        Ok(located) => {
            assert_eq!(located.position.is_snapshot_due, stored.is_snapshot_due);
            (
                route::select(stored, &log.state),
                located.remarks,
                located.position,
            )
        }
        Err(gap) => {
            assert!(log.open(Some(stored), None).await.is_err());
            let resume = &continuity.gap.as_ref().unwrap().resume;
            let resume: &BinlogPosition = resume.get().unwrap();
            assert!(!stored.covers(resume) && resume.tables.is_empty());
            assert!(resume.is_snapshot_due || !stored.is_snapshot_due);
            (Err(gap), Vec::new(), resume.clone())
        }
    };
    assert_eq!(continuity.findings.len(), remarks.len());
    assert_eq!(position.server, Some(log.state.server));

    Resumption {
        route,
        remarks,
        gap: continuity.gap,
        position,
    }
}

/// Reads to the end of the binlog, whose events arrive in groups of this size.
pub(super) async fn follow(server: &Server, after: &BinlogPosition, group: usize) -> Vec<Delivery> {
    let log = ServerLog::read(server).await.unwrap();
    let (located, stream) = log.open(Some(after), Some(1)).await.unwrap();
    let mut previous = located.position.clone();
    assert!(previous.covers(after));

    let mut deliveries = vec![Delivery {
        events: Vec::new(),
        end: previous.clone(),
        suspicion: located.suspicion.clone(),
    }];
    let mut events = Vec::new();
    let mut suspicion = None;
    for change in read_stream(&located, stream, group).await {
        // A skip names a transaction by its `Begin`, and ends at the first `End` to cover it.
        let (position, is_end) = match change {
            Change::Begin { position, .. } => (position, false),
            Change::End(position) => (position, true),
            Change::Insert(_, row) => {
                events.push(row.get(0).unwrap().unwrap().parse().unwrap());
                continue;
            }
            Change::Obstacle(obstacle) => panic!("{obstacle:?}"),
            Change::Update(..) | Change::Table(..) => continue,
            Change::Suspicion(found) => {
                suspicion = Some(*found);
                continue;
            }
        };
        let position: &BinlogPosition = position.get().unwrap();
        assert!(position.covers(&previous) && !previous.covers(position));
        previous = position.clone();

        if is_end {
            let events = std::mem::take(&mut events);
            deliveries.push(Delivery {
                events,
                end: position.clone(),
                suspicion: suspicion.take(),
            });
        }
    }
    deliveries
}
