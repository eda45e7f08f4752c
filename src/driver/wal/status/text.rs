//! The text form of a slot's status.

use super::SlotStatus;
use crate::driver::wal::upgrade;
use crate::model::{format_size, quantity};
use crate::relay::ExpectedGap;
use crate::source::postgres::SourceOptions;

impl SlotStatus {
    pub(super) fn to_text(&self) -> String {
        let bytes = |bytes: Option<u64>| bytes.map_or_else(|| "unknown".to_owned(), format_size);
        let mut lines = vec![format!("slot            {}", self.slot)];
        if self.exists {
            let or_unknown = |text: &Option<String>| text.clone().unwrap_or("unknown".to_owned());
            lines.push(match self.active_pid {
                Some(pid) => format!(
                    "read by         {} (server process {pid}, role {}, client {})",
                    or_unknown(&self.application),
                    or_unknown(&self.role),
                    self.client.as_deref().unwrap_or("local")
                ),
                None => match &self.inactive_since {
                    Some(since) => format!("read by         none (inactive since {since})"),
                    None => "read by         none".to_owned(),
                },
            });
            lines.extend([
                format!(
                    "confirmed       {}, {} behind the current WAL position {}",
                    or_unknown(&self.confirmed_lsn),
                    bytes(self.confirmed_lag_bytes),
                    or_unknown(&self.current_lsn)
                ),
                format!("unread WAL      {}", bytes(self.unread_bytes)),
                format!("pending         {}", self.format_pending()),
                format!("retained WAL    {}", self.format_retained()),
                format!("wal_status      {}", or_unknown(&self.wal_status)),
            ]);
        }
        if !self.exists && self.holding_slot.is_some() {
            lines.push("state           to be created at the end of the first start".to_owned());
        } else if !self.exists {
            lines.push("state           missing".to_owned());
        }
        if let Some(recovery) = &self.recovery_slot {
            let retained = bytes(recovery.retained_wal_bytes);
            lines.push(format!(
                "recovery slot   {}, retains {retained}",
                recovery.slot
            ));
        }
        if let Some(holding) = &self.holding_slot {
            let retained = bytes(holding.retained_wal_bytes);
            lines.push(format!(
                "holding slot    {}, retains {retained}",
                holding.slot
            ));
        }
        let expected = self.expected_gaps.iter().filter(|gap| gap.is_gap()).count();
        lines.push(match (self.gaps.len(), self.gaps_stored) {
            (count, true) if expected > 0 => {
                format!("open gaps       {count}, and {expected} at the next start")
            }
            (count, true) => format!("open gaps       {count}"),
            (_, false) => {
                "open gaps       unknown: gaps are not stored (see outboxd check)".to_owned()
            }
        });
        // A problem such as a lost slot has to be fixed before a gap is repaired.
        lines.extend(self.problems.iter().map(|problem| format!("\n{problem}")));
        let gaps = self.gaps.iter().chain(&self.unverified);
        lines.extend(gaps.map(|gap| format!("\n{}", gap.description)));
        let periods = self.expected_gaps.iter().filter(|gap| gap.is_routine());
        lines.extend(periods.map(|gap| format!("\n{}", gap.finding())));
        let awaited = self
            .holding_slot
            .iter()
            .flat_map(|slot| &slot.awaited_table);
        lines.extend(awaited.map(|detail| format!("\n{detail}")));
        lines.extend(self.warnings.iter().map(|warning| format!("\n{warning}")));
        lines.join("\n")
    }

    fn format_pending(&self) -> String {
        match (self.pending_events, &self.pending_events_unknown) {
            (Some(events), _) if self.pending_events_more => {
                format!("{} or more", quantity(events, "event", "events"))
            }
            (Some(events), _) => quantity(events, "event", "events"),
            (None, Some(reason)) => format!("unknown: {reason}"),
            (None, None) => "unknown".to_owned(),
        }
    }

    fn format_retained(&self) -> String {
        match self.retained_wal_bytes {
            Some(bytes) => format!("{}, {}", format_size(bytes), self.format_limit()),
            None => "none".to_owned(),
        }
    }

    fn format_limit(&self) -> String {
        match self.max_slot_wal_keep_size.as_deref() {
            None | Some("-1") => "no limit (max_slot_wal_keep_size=-1)".to_owned(),
            Some(limit) => {
                let remaining = match self.safe_wal_bytes.map(u64::try_from) {
                    Some(Ok(safe_bytes)) => format!("; {} remaining", format_size(safe_bytes)),
                    Some(Err(_)) => {
                        "; limit exceeded, so the server may remove this WAL at the next checkpoint"
                            .to_owned()
                    }
                    None => String::new(),
                };
                format!("limit {limit} (max_slot_wal_keep_size){remaining}")
            }
        }
    }

    pub(super) fn format_upgrade(&self, source: &SourceOptions) -> String {
        if let Some(checked) = self.current_lsn.as_ref().filter(|_| self.ready_for_upgrade) {
            return upgrade::describe_steps(
                source,
                self.wanted_operations,
                checked,
                self.upgrade_note.as_deref(),
                self.server_version,
            );
        }
        let reason = if !self.exists {
            "the slot does not exist".to_owned()
        } else if !self.gaps.is_empty() {
            "a gap is open, and cannot be audited precisely in a new cluster".to_owned()
        } else if !self.expected_gaps.iter().all(ExpectedGap::is_routine) {
            "events may be missing; start outboxd, and let it audit them".to_owned()
        } else if self.active {
            "outboxd is still reading the slot; stop the application's writes, stop outboxd (it delivers \
             in-flight events first), and check again"
                .to_owned()
        } else {
            format!(
                "pending: {}; start outboxd and let it catch up",
                self.format_pending()
            )
        };
        format!("\nNot safe to upgrade: {reason}.")
    }
}
