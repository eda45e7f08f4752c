//! The facts on which a connector's [plan](super::plan) depends.

use crate::model::Lsn;
use crate::relay::gaps::ledger::DebtState;
use crate::source::postgres::SlotFacts;

/// A connector's slots, stored state and surroundings at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Situation {
    pub(crate) slots: Slots,
    /// Whether the configured slot has another plug-in, or decodes prepared transactions.
    pub(crate) needs_conversion: bool,
    /// Whether somebody has copied the configured slot from one of another plug-in.
    pub(crate) is_copied_slot: bool,
    pub(crate) reader: Reader,
    /// Whether the slot's reader or its record is that of another connector (rule R17).
    pub(crate) belongs_to_another: bool,
    /// Whether the observer has the claim, without which no slot is created or replaced.
    pub(crate) has_claim: bool,

    pub(crate) has_publication: bool,
    pub(crate) checklist: Fitness,
    /// Whether no outbox exists yet, and the connector may wait for one.
    pub(crate) awaits_table: bool,

    /// Whether the store cannot be read at the moment, so that the next fields may be incomplete.
    pub(crate) is_store_unavailable: bool,
    /// Whether the connector has no store, or may not use it.
    pub(crate) lacks_store: bool,
    pub(crate) record: Record,
    pub(crate) history: History,
    pub(crate) answers: Answers,

    /// Whether `snapshot.mode` asks for the existing rows.
    pub(crate) takes_snapshot: bool,
    /// `snapshot.mode=when_needed`
    pub(crate) snapshots_when_needed: bool,
    /// Whether one of Debezium's options that narrow a snapshot concerns an outbox.
    pub(crate) may_narrow_snapshot: bool,
    /// `slot.drop.on.stop`
    pub(crate) drops_slot_on_stop: bool,
    pub(crate) is_exactly_once: bool,
}

/// The lasting slots of a connector. Their names are stored data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Slots {
    /// `slot.name`. Its existence says that the snapshot is complete, unless the holding slot is ahead.
    pub(crate) configured: Slot,
    /// Keeps the first position until the configured slot may exist.
    pub(crate) holding: Slot,
    /// Keeps a new position from the loss of the configured slot until delivery resumes.
    pub(crate) recovery: Slot,
    /// Keeps the position while the configured slot is converted to pgoutput.
    pub(crate) conversion_copy: Slot,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Slot {
    #[default]
    Missing,
    /// The name is taken by a physical or temporary slot, or by one of another database.
    Foreign,
    /// The server has invalidated it.
    Lost,
    /// Its creation is waiting for open transactions.
    Creating,
    /// It has every event from this position onwards.
    At(Lsn),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Reader {
    #[default]
    None,
    Outboxd,
    OtherClient,
}

/// The result of the checks of the server, the role, the publication and the tables.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Fitness {
    #[default]
    Met,
    /// Only an outbox's schema is unusable, so the events from before its change are delivered (rule R6).
    MetUntilSchemaChange,
    Unmet,
}

/// What the stored state and this process say about the configured slot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Record {
    /// Whether the absence of the slot is a loss instead of a first start.
    pub(crate) was_in_use: bool,
    /// Whether this process has read the slot, or has seen it being read.
    pub(crate) was_seen_in_use: bool,
    pub(crate) is_marked: bool,
    pub(crate) has_position: bool,
    pub(crate) has_unfinished_start: bool,
    /// Whether a teardown has begun.
    pub(crate) is_retired: bool,
    /// Whether a holding slot can only have been created while the store was unavailable.
    pub(crate) is_holding_provisional: bool,
    /// Whether the state describes other tables of the same names, as in a database from a dump.
    pub(crate) is_from_dump: bool,
}

/// What gap detection knows of the slot's past. A running connector can know more than its store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// The last position that a relay accounts for.
    pub(crate) position: Option<Lsn>,
    /// Whether a recovery slot was created since a relay last read the configured one.
    pub(crate) was_held: bool,
    /// Whether the server has been promoted since that slot was created.
    pub(crate) was_promoted: bool,
    /// How far the repair of the loss before `position` has come, unless that is left to a person.
    pub(crate) repair: Option<DebtState>,
    /// Whether a relay has read the slot on this database system, or the store cannot tell.
    pub(crate) may_be_same_system: bool,
    /// Whether the server's statistics show a reader of the configured slot.
    pub(crate) has_read_statistics: bool,
}

/// The results of the [trials](super::plan::Trial). One that has not run, or has failed, has the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Answers {
    pub(crate) predecessor: Predecessor,
    /// Whether the connector is on record with another slot.
    pub(crate) has_former_slot: bool,
    /// Whether the slot was last read with another publication.
    pub(crate) has_former_publication: bool,
    /// Whether the configured publication may lack events that the former one has.
    pub(crate) needs_former_publication: bool,
    /// Whether a copied slot has events from before the publication.
    pub(crate) copy_omits_events: bool,
    /// Whether the slot exists, and the database has no trace of a reader.
    pub(crate) is_unread: bool,
    /// Whether that slot has changes from before the publication, which pgoutput cannot read.
    pub(crate) has_unreadable_changes: bool,
    pub(crate) older_rows: OlderRows,
    /// Whether Debezium's options would change the snapshot that is due.
    pub(crate) is_snapshot_narrowed: bool,
}

/// What becomes of the rows that precede a slot for which no reader is on record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum OlderRows {
    /// The slot is streamed without a snapshot.
    #[default]
    LeftOut,
    /// Nobody has read the slot, so it gets its snapshot.
    Owed,
    /// Only a person can tell whether they have been sent.
    Undecided,
}

/// The slot that the connector has used under another `slot.name`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Predecessor {
    #[default]
    Unknown,
    None,
    Usable,
    Lost,
}

impl Slot {
    pub(super) fn of(facts: Option<&SlotFacts>) -> Self {
        match facts {
            None => Self::Missing,
            Some(slot) if !slot.is_in_this_database() || slot.temporary => Self::Foreign,
            Some(slot) if slot.is_lost() => Self::Lost,
            Some(slot) => slot.confirmed_flush_lsn.map_or(Self::Creating, Self::At),
        }
    }

    pub(crate) const fn exists(self) -> bool {
        !matches!(self, Self::Missing)
    }

    pub(crate) const fn is_gone(self) -> bool {
        matches!(self, Self::Missing | Self::Lost)
    }

    pub(crate) const fn has_position(self) -> bool {
        matches!(self, Self::At(_))
    }

    /// Returns whether this slot has every transaction that the other one has.
    pub(crate) fn covers(self, other: Self) -> bool {
        matches!((self, other), (Self::At(own), Self::At(other)) if own <= other)
    }

    /// Returns whether this slot has transactions that the other one lacks.
    pub(crate) fn is_earlier_than(self, other: Self) -> bool {
        matches!((self, other), (Self::At(own), Self::At(other)) if own < other)
    }
}
