//! Inspection of a connector that is about to take over a change log from Debezium.

use std::ops::ControlFlow;

use serde_json::Value;

use super::ChangeConfig;
use super::preflight::ChangePreflight;
use super::scan::{ScanEntry, scan};
use crate::model::finding::{Finding, Severity};
use crate::relay::error::Failure;
use crate::relay::offsets::{self, OffsetLookup};
use crate::source::changes::SourcePosition;

/// The state of Debezium and outboxd before a takeover.
pub(crate) struct ChangeAdoption {
    /// The offset in Debezium's store, which outboxd may have written.
    pub(crate) offset: OffsetLookup<Value>,
    /// The position from which `run` would continue, in whichever store it is.
    pub(crate) stored: Option<SourcePosition>,
    /// Whether an instance of outboxd is the connector's reader.
    pub(crate) is_claimed: bool,
    /// The findings that prevent outboxd from running.
    pub(crate) obstacles: Vec<Finding>,
    /// The events of the transaction in which Debezium has stopped, if that is known.
    pub(crate) repeats: Option<u64>,
}

impl ChangeAdoption {
    /// Inspects the log and both positions, without changing them or disturbing a reader.
    /// `is_inside` tells whether an offset is within a transaction.
    ///
    /// # Errors
    /// Fails if the database or the connector's own store cannot be read.
    pub(crate) async fn assess(
        config: &dyn ChangeConfig,
        is_inside: fn(&Value) -> bool,
    ) -> Result<Self, Failure> {
        let (mut session, mut preflight) = ChangePreflight::connect(config).await?;
        let offset = offsets::find(config.settings(), |_| true, |it| Some(it.clone())).await;
        let mut obstacles = std::mem::take(&mut preflight.findings);
        obstacles.retain(|finding| finding.severity >= Severity::Wait);
        let is_readable = obstacles.is_empty() && !preflight.is_snapshot_due();
        obstacles.append(&mut preflight.guesses);
        let repeats = match (&offset, &preflight.stored) {
            (OffsetLookup::There(offset), _) if !is_inside(offset) => Some(0),
            (OffsetLookup::There(_), Some(start)) if is_readable => {
                let mut count = 0;
                let planner = &mut preflight.planner;
                let counted = scan(&mut *session, planner, Some(start), |_, entry| {
                    count += u64::from(matches!(entry, ScanEntry::Event(..)));
                    Ok(match entry {
                        ScanEntry::End(_) if count > 0 => ControlFlow::Break(()),
                        _ => ControlFlow::Continue(()),
                    })
                });
                Box::pin(counted).await?;
                Some(count)
            }
            _ => None,
        };
        Ok(Self {
            offset,
            stored: preflight.stored,
            is_claimed: session.is_claimed().await?,
            obstacles,
            repeats,
        })
    }
}
