//! Resolves the gaps in a connector's ledger (rule R8).
//!
//! A gap closes only if an audit proves every event in it, or if an operator dismisses it.
//!
//! - `wal` and `changes` find the ledger and a gap's rows for each kind of log, and `audit` compares
//!   those rows with their topics.
//! - `resolver` audits the open gaps in the background. `schedule` decides when, and `outcome` what
//!   follows.
//! - `list` is the ledger as commands show it.
//! - This file has the operations for `outboxd gaps` and `audit`.

mod audit;
mod changes;
mod list;
mod outcome;
mod resolver;
mod schedule;
mod wal;

pub(crate) use audit::AuditAttempt;
pub(in crate::relay) use changes::ChangeLogGaps;
pub(crate) use list::GapList;
pub(in crate::relay) use resolver::start;
pub(in crate::relay) use wal::WalGaps;
pub(crate) use wal::{
    ExpectedGap, GapForecast, judge_older_rows, review_missing_slot, review_older_rows,
};

use super::ledger::{Dismissal, Gap};
use crate::clock;
use crate::config::PostgresSettings;
use crate::relay::audit::MissingEvent;
use crate::relay::changes::{ChangeConfig, LedgerAccess};
use crate::relay::error::Failure;

/// The gaps that are stored for a connector. A source's driver selects the variant.
#[derive(Clone, Copy)]
pub(crate) enum StoredGaps<'c> {
    Wal(&'c PostgresSettings),
    Changes(&'c dyn ChangeConfig),
}

impl StoredGaps<'_> {
    pub(crate) async fn list(self) -> Result<GapList, Failure> {
        match self {
            Self::Wal(config) => Box::pin(wal::list(config)).await,
            Self::Changes(config) => Box::pin(changes::list(config)).await,
        }
    }

    /// Returns the gaps that the next start will open. A change log reveals them only as it is read.
    pub(crate) async fn forecast(self) -> Result<GapForecast, Failure> {
        match self {
            Self::Wal(config) => Box::pin(wal::forecast(config)).await,
            Self::Changes(_) => Ok(GapForecast::default()),
        }
    }

    /// Returns the gap that a `--gap` argument names or contains, and whether it is stored.
    pub(crate) async fn find(self, argument: &str) -> Result<(Gap, bool), Failure> {
        if let Some(gap) = Gap::decode(argument) {
            return Ok((gap, false));
        }

        let list = self.list().await?;
        let gap = list.all().find(|gap| gap.id.to_string() == argument);
        Ok((gap.ok_or_else(|| not_open(argument))?.clone(), true))
    }

    /// Audits a gap without changing anything. `on_missing` receives each missing event, in order.
    pub(crate) async fn audit(
        self,
        gap: &Gap,
        on_missing: &mut dyn FnMut(MissingEvent),
    ) -> Result<AuditAttempt, Failure> {
        if let Some(reason) = gap.reason_to_wait() {
            return Ok(AuditAttempt::Waiting(reason));
        }

        match self {
            Self::Wal(config) => Box::pin(wal::audit(config, gap, on_missing)).await,
            Self::Changes(config) => Box::pin(changes::audit(config, gap, on_missing)).await,
        }
    }

    /// Closes a gap whose events have been proven or sent. Returns `false` if the gap has been extended
    /// since it was read, and therefore stays open.
    pub(crate) async fn close(self, gap: &Gap) -> Result<bool, Failure> {
        match self {
            Self::Wal(config) => Box::pin(wal::close(config, gap)).await,
            Self::Changes(config) => {
                // There, a gap that is extended gets a new id.
                let mut access = LedgerAccess::open(config).await?;
                access.close(gap.id, None).await.map(|_| true)
            }
        }
    }

    /// Closes a gap without proof, and records the reason.
    pub(crate) async fn dismiss(self, id: u64, reason: &str) -> Result<(), Failure> {
        let dismissal = Dismissal {
            id,
            time: clock::unix_time().as_secs(),
            reason: reason.to_owned(),
        };
        let was_open = match self {
            Self::Wal(config) => Box::pin(wal::dismiss(config, dismissal)).await?,
            Self::Changes(config) => {
                let mut access = LedgerAccess::open(config).await?;
                access.close(id, Some(dismissal)).await?
            }
        };

        if !was_open {
            return Err(not_open(&id.to_string()));
        }
        Ok(())
    }
}

fn not_open(id: &str) -> Failure {
    let message =
        format!("gap {id} is not open, or is not stored; `outboxd gaps list` shows the open gaps");
    Failure::Unusable(message)
}
