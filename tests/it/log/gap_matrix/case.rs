//! The dimensions of the matrix, and the case that each seed selects.

use crate::support::role::Role;

/// The number of hand-picked cases, which have the lowest seeds and cover every value below.
pub(super) const QUICK_CASE_COUNT: u64 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ids {
    Uuid,
    Serial,
    Text,
}

/// What the application does with the rows that it inserts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rows {
    Kept,
    /// Each row is deleted in the inserting transaction.
    Deleted,
    /// The rows from before the incident are kept, and later ones are deleted at once.
    OldKept,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Topic {
    Plain,
    /// Retention has removed the first records.
    Expired,
    Compacted,
    /// Compacted, and one lost event is followed by a record with the same key.
    Overwritten,
    /// Shared with a second connector. Each record names its connector in a header.
    SharedNamed,
    SharedUnnamed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Incident {
    None,
    TableUnpublished,
    InsertsUnpublished,
    SlotAdvanced,
    SlotPeekedAndAdvanced,
    SlotRecreated,
}

/// The state of the active process during the incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    Running,
    Paused,
    Stopped,
    Killed,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Case {
    pub(super) seed: u64,
    pub(super) role: Role,
    pub(super) has_time_column: bool,
    pub(super) ids: Ids,
    pub(super) rows: Rows,
    pub(super) topic: Topic,
    pub(super) has_standby: bool,
    pub(super) has_cleanup: bool,
    pub(super) incident: Incident,
    /// Whether events are written during the incident.
    pub(super) has_events: bool,
    pub(super) moment: Moment,
}

impl Case {
    pub(super) fn from_seed(seed: u64) -> Self {
        let base = Self {
            seed,
            role: Role::for_case(seed),
            has_time_column: false,
            ids: Ids::Uuid,
            rows: Rows::Kept,
            topic: Topic::Plain,
            has_standby: false,
            has_cleanup: false,
            incident: Incident::TableUnpublished,
            has_events: true,
            moment: Moment::Running,
        };
        match seed {
            0 => Self {
                topic: Topic::Expired,
                ..base
            },
            1 => Self {
                has_time_column: true,
                has_standby: true,
                incident: Incident::SlotRecreated,
                moment: Moment::Killed,
                topic: Topic::Compacted,
                ..base
            },
            2 => Self {
                ids: Ids::Serial,
                topic: Topic::SharedNamed,
                has_cleanup: true,
                incident: Incident::SlotPeekedAndAdvanced,
                moment: Moment::Stopped,
                ..base
            },
            3 => Self {
                ids: Ids::Text,
                topic: Topic::SharedUnnamed,
                incident: Incident::SlotAdvanced,
                moment: Moment::Paused,
                ..base
            },
            4 => Self {
                rows: Rows::OldKept,
                incident: Incident::InsertsUnpublished,
                ..base
            },
            5 => Self {
                has_time_column: true,
                topic: Topic::Overwritten,
                incident: Incident::SlotAdvanced,
                moment: Moment::Killed,
                ..base
            },
            6 => Self {
                rows: Rows::Deleted,
                incident: Incident::None,
                moment: Moment::Killed,
                ..base
            },
            7 => Self {
                ids: Ids::Serial,
                has_events: false,
                moment: Moment::Stopped,
                ..base
            },
            _ => Self::random(seed),
        }
    }

    /// Repeated values are more likely, because they allow a definite result.
    fn random(seed: u64) -> Self {
        let random = &mut fastrand::Rng::with_seed(seed);
        let incident = pick(
            random,
            &[
                Incident::None,
                Incident::TableUnpublished,
                Incident::InsertsUnpublished,
                Incident::SlotAdvanced,
                Incident::SlotPeekedAndAdvanced,
                Incident::SlotRecreated,
            ],
        );
        let moments = [
            Moment::Running,
            Moment::Paused,
            Moment::Stopped,
            Moment::Killed,
        ];
        Self {
            seed,
            role: Role::for_case(seed),
            has_time_column: random.bool(),
            ids: pick(random, &[Ids::Uuid, Ids::Serial, Ids::Text]),
            rows: pick(
                random,
                &[
                    Rows::Kept,
                    Rows::Kept,
                    Rows::Kept,
                    Rows::Deleted,
                    Rows::OldKept,
                ],
            ),
            topic: pick(
                random,
                &[
                    Topic::Plain,
                    Topic::Plain,
                    Topic::Expired,
                    Topic::Compacted,
                    Topic::Overwritten,
                    Topic::SharedNamed,
                    Topic::SharedUnnamed,
                ],
            ),
            has_standby: random.bool(),
            has_cleanup: pick(random, &[false, false, true]),
            incident,
            has_events: pick(random, &[true, true, true, false]),
            // A slot cannot be changed while it is being read.
            moment: pick(random, &moments[usize::from(incident.changes_slot())..]),
        }
    }
}

impl Incident {
    fn changes_slot(self) -> bool {
        self.advances_slot() || self == Self::SlotRecreated
    }

    pub(super) fn advances_slot(self) -> bool {
        matches!(self, Self::SlotAdvanced | Self::SlotPeekedAndAdvanced)
    }
}

fn pick<T: Copy>(random: &mut fastrand::Rng, values: &[T]) -> T {
    values[random.usize(..values.len())]
}
