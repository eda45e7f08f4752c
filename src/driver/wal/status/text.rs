//! A slot's status in words.

use super::SlotStatus;
use crate::driver::status::{Details, Field, Remark};
use crate::driver::wal::upgrade;
use crate::model::finding::Severity;
use crate::model::{Cause, format_size};
use crate::relay::ExpectedGap;
use crate::source::postgres::SourceOptions;

fn format_bytes(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "unknown".to_owned(), format_size)
}

fn or_unknown(text: Option<&String>) -> &str {
    text.map_or("unknown", String::as_str)
}

impl SlotStatus {
    pub(super) fn to_details(&self) -> Details {
        let mut fields = vec![Field::new("slot", &self.slot)];
        if self.exists {
            fields.extend(self.slot_fields());
        } else if self.holding_slot.is_some() {
            let state = "to be created at the end of the first start";
            fields.push(Field::new("state", state));
        } else {
            fields.push(Field::new("state", "missing"));
        }

        let retains = |slot, bytes| format!("{slot}, retains {}", format_bytes(bytes));
        if let Some(recovery) = &self.recovery_slot {
            let value = retains(&recovery.slot, recovery.retained_wal_bytes);
            fields.push(Field::new("holding slot", value));
        }
        if let Some(holding) = &self.holding_slot {
            let value = retains(&holding.slot, holding.retained_wal_bytes);
            fields.push(Field::new("holding slot", value));
        }
        if let Some(expiry) = &self.slot_expiry {
            fields.push(Field::new("expires", expiry.to_string()));
        }
        fields.push(Field::new("open gaps", self.format_gap_count()));

        Details {
            fields,
            remarks: self.remarks(),
            ..Details::default()
        }
    }

    fn slot_fields(&self) -> [Field; 6] {
        let confirmed = format!(
            "{}, {} behind the current WAL position {}",
            or_unknown(self.confirmed_lsn.as_ref()),
            format_bytes(self.confirmed_lag_bytes),
            or_unknown(self.current_lsn.as_ref())
        );
        let wal_status = or_unknown(self.wal_status.as_ref());
        [
            Field::new("read by", self.format_reader()),
            Field::new("confirmed", confirmed),
            Field::new("unread WAL", format_bytes(self.unread_bytes)),
            self.pending.to_field(),
            Field::new("retained WAL", self.format_retained()),
            Field::new("wal_status", wal_status),
        ]
    }

    fn remarks(&self) -> Vec<Remark> {
        // A problem such as a lost slot has to be fixed before a gap is repaired.
        let mut remarks = self.problems.clone();
        let gap_count = self.expected_gaps.iter().filter(|gap| gap.is_gap()).count();
        if self.causes.contains(&Cause::PositionLost) && gap_count == 1 {
            // That finding already announces the gap, which cannot open before its fix.
            remarks.retain(|remark| {
                !matches!(remark, Remark::Finding(finding) if finding.cause == Some(Cause::GapOpen))
            });
        }
        remarks.extend(self.gaps.remarks());

        let periods = self.expected_gaps.iter().filter(|gap| gap.is_routine());
        remarks.extend(periods.map(|gap| Remark::Finding(gap.finding())));

        let holding_slot = self.holding_slot.as_ref();
        let awaited = holding_slot.and_then(|slot| slot.awaited_table.clone());
        remarks.extend(awaited.map(|detail| Remark::Prose(Severity::Warning, detail)));
        remarks.extend(self.warnings.iter().cloned());
        remarks
    }

    fn format_reader(&self) -> String {
        match (self.active_pid, &self.inactive_since) {
            (Some(pid), _) => format!(
                "{} (server process {pid}, role {}, client {})",
                or_unknown(self.application.as_ref()),
                or_unknown(self.role.as_ref()),
                self.client.as_deref().unwrap_or("local")
            ),
            (None, Some(since)) => format!("none (inactive since {since})"),
            (None, None) => "none".to_owned(),
        }
    }

    fn format_gap_count(&self) -> String {
        let expected = self.expected_gaps.iter().filter(|gap| gap.is_gap()).count();
        match (self.gaps.open.len(), self.gaps.is_stored) {
            (count, true) if expected > 0 => format!("{count}, and {expected} at the next start"),
            (count, true) => count.to_string(),
            (_, false) if self.is_store_unavailable => "unknown".to_owned(),
            (_, false) => "unknown: gaps are not stored (see outboxd check)".to_owned(),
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
        } else if !self.gaps.open.is_empty() {
            "a gap is open, and cannot be audited precisely in a new cluster".to_owned()
        } else if !self.expected_gaps.iter().all(ExpectedGap::is_routine) {
            "events may be missing; start outboxd, and let it audit them".to_owned()
        } else if self.active {
            "outboxd is still reading the slot; stop the application's writes, stop outboxd (it delivers \
             in-flight events first), and check again"
                .to_owned()
        } else if !self.problems.is_empty() {
            "the problem above has to be fixed first".to_owned()
        } else {
            format!(
                "pending: {}; start outboxd and let it catch up",
                self.pending
            )
        };
        format!("\nNot safe to upgrade: {reason}.")
    }
}
