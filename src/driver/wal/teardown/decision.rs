//! Decides whether a teardown drops a replication slot.
//!
//! The connector's record shows that the slot was its own, but the slot may have gone back to Debezium
//! since. After a clean stop, a later reader shows in the slot's position. After a kill, the slot is
//! ahead of the record anyway, so only Debezium's offset can show one.

use crate::model::Lsn;

#[derive(Debug, Clone, Copy)]
pub(super) struct SlotEvidence {
    pub(super) is_active: bool,
    /// Whether its name has a hash that only outboxd computes, like that of a holding slot.
    pub(super) has_own_name: bool,
    pub(super) confirmed: Option<Lsn>,
    pub(super) record: Record,
    pub(super) offset: Offset,
}

/// What the connector's stores say about the configured slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Record {
    Unreadable,
    NoStore,
    Missing,
    /// The slot was created for the connector, which has not read it.
    NeverRead,
    /// The same, but the server's statistics show that something has.
    ReadByAnother,
    /// The connector has read the slot, and has left no final position on this database system.
    Killed,
    StoppedAt(Lsn),
}

/// The latest offset under Debezium's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Offset {
    NoneOrOwn,
    Debeziums,
    /// The settings put it in a file, in another store, or at other brokers.
    OutOfReach,
    /// The settings name no topic, and those that might have it were not read.
    Unread,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Remove,
    /// The slot and the state stay, and the command fails.
    Keep(Doubt),
    /// Nothing is changed, because a later run can decide.
    Refuse(Obstacle),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    NoStore,
    NotOnRecord,
    DebeziumsOffset,
    ReadByAnother,
    MovedAfterStop,
    OffsetOutOfReach,
    OffsetUnread,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    Active,
    UnreadableStore,
}

pub(super) fn decide(slot: SlotEvidence) -> Decision {
    use Decision::{Keep, Refuse, Remove};

    if slot.is_active {
        return Refuse(Obstacle::Active);
    }
    if slot.has_own_name {
        return Remove;
    }

    match (slot.record, slot.offset) {
        (Record::Unreadable, _) => Refuse(Obstacle::UnreadableStore),
        (_, Offset::Debeziums) => Keep(Doubt::DebeziumsOffset),
        (Record::NoStore, _) => Keep(Doubt::NoStore),
        (Record::Missing, _) => Keep(Doubt::NotOnRecord),
        (Record::ReadByAnother, _) => Keep(Doubt::ReadByAnother),

        // A restart of the server can take a slot back, but only a reader takes it further.
        (Record::StoppedAt(last), _) if slot.confirmed.is_some_and(|now| now <= last) => Remove,
        (Record::StoppedAt(_), _) => Keep(Doubt::MovedAfterStop),

        (Record::Killed | Record::NeverRead, Offset::NoneOrOwn) => Remove,
        (Record::Killed | Record::NeverRead, Offset::OutOfReach) => Keep(Doubt::OffsetOutOfReach),
        (Record::Killed, Offset::Unread) => Keep(Doubt::OffsetUnread),
        // `setup` puts only a new slot on record, and a developer who watches events has no broker.
        (Record::NeverRead, Offset::Unread) => Remove,
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{Keep, Refuse, Remove};
    use super::*;

    const BEFORE: Lsn = Lsn::new(99);
    const POSITION: Lsn = Lsn::new(100);
    const AFTER: Lsn = Lsn::new(101);

    const OFFSETS: [Offset; 4] = [
        Offset::NoneOrOwn,
        Offset::Debeziums,
        Offset::OutOfReach,
        Offset::Unread,
    ];

    /// Returns every case of an idle, configured slot at [`POSITION`], with its decision.
    fn cases() -> Vec<(SlotEvidence, Decision)> {
        let debezium = Keep(Doubt::DebeziumsOffset);
        let out_of_reach = Keep(Doubt::OffsetOutOfReach);
        let unread = Keep(Doubt::OffsetUnread);
        let unless_debezium = |decision| [decision, debezium, decision, decision];
        let by_record = [
            (Record::Unreadable, [Refuse(Obstacle::UnreadableStore); 4]),
            (Record::NoStore, unless_debezium(Keep(Doubt::NoStore))),
            (Record::Missing, unless_debezium(Keep(Doubt::NotOnRecord))),
            (Record::NeverRead, [Remove, debezium, out_of_reach, Remove]),
            (
                Record::ReadByAnother,
                unless_debezium(Keep(Doubt::ReadByAnother)),
            ),
            (Record::Killed, [Remove, debezium, out_of_reach, unread]),
            (Record::StoppedAt(POSITION), unless_debezium(Remove)),
            (Record::StoppedAt(AFTER), unless_debezium(Remove)),
            (
                Record::StoppedAt(BEFORE),
                unless_debezium(Keep(Doubt::MovedAfterStop)),
            ),
        ];

        let mut cases = Vec::new();
        for (record, decisions) in by_record {
            let slots = OFFSETS.map(|offset| idle_slot(record, offset));
            cases.extend(slots.into_iter().zip(decisions));
        }
        cases
    }

    fn idle_slot(record: Record, offset: Offset) -> SlotEvidence {
        SlotEvidence {
            is_active: false,
            has_own_name: false,
            confirmed: Some(POSITION),
            record,
            offset,
        }
    }

    #[test]
    fn record_and_offset_decide_about_the_configured_slot() {
        for (slot, expected) in cases() {
            assert_eq!(decide(slot), expected, "{slot:?}");
        }
    }

    #[test]
    fn slot_with_own_name_needs_no_record() {
        for (mut slot, _) in cases() {
            slot.has_own_name = true;
            assert_eq!(decide(slot), Remove, "{slot:?}");
        }
    }

    #[test]
    fn active_slot_is_never_removed() {
        for (mut slot, _) in cases() {
            for has_own_name in [false, true] {
                slot.is_active = true;
                slot.has_own_name = has_own_name;
                assert_eq!(decide(slot), Refuse(Obstacle::Active), "{slot:?}");
            }
        }
    }

    #[test]
    fn unknown_position_may_be_past_the_final_one() {
        let mut slot = idle_slot(Record::StoppedAt(POSITION), Offset::NoneOrOwn);
        slot.confirmed = None;
        assert_eq!(decide(slot), Keep(Doubt::MovedAfterStop));
    }
}
