//! The state of one event, in the words that every command and the status page use.

use std::collections::HashMap;

use super::rows::id_column;
use crate::model::{Blocker, TableName};
use crate::relay::error::Failure;
use crate::relay::replay::Replay;
use crate::source::table::{RowCondition, RowSelection, StoredRow};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum EventState {
    Pending,
    /// The application has scheduled its polled row for later, or has abandoned it.
    Scheduled,
    /// It is pending, and is itself a blocker.
    Blocking,
    /// It waits for the event with this ID.
    Blocked(String),
    /// The broker has its record or, if the broker cannot be read, the database has this evidence.
    Delivered(Option<String>),
    /// Only its dead letter has been delivered.
    DeadLetter,
    Dead,
    /// An operator has given it up for this reason.
    Discarded(String),
    Missing,
    Unknown(String),
}

impl EventState {
    /// Returns the name in JSON output. It never changes.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Scheduled => "scheduled",
            Self::Blocking => "blocking",
            Self::Blocked(_) => "blocked",
            Self::Delivered(_) => "delivered",
            Self::DeadLetter => "dead-letter",
            Self::Dead => "dead",
            Self::Discarded(_) => "discarded",
            Self::Missing => "missing",
            Self::Unknown(_) => "unknown",
        }
    }

    pub(crate) const fn is_pending(&self) -> bool {
        matches!(self, Self::Pending | Self::Blocking | Self::Blocked(_))
    }

    /// Returns a clause about the event, unless the places of its records say everything.
    pub(crate) fn describe(&self) -> Option<String> {
        Some(match self {
            Self::Delivered(None) | Self::DeadLetter => return None,
            Self::Delivered(Some(evidence)) => {
                format!("was delivered, according to the database: {evidence}")
            }
            Self::Pending => "is pending".to_owned(),
            Self::Scheduled => {
                "is not due: the application has scheduled it for later, or abandoned it".to_owned()
            }
            Self::Blocking => "is pending, and cannot be sent".to_owned(),
            Self::Blocked(blocker) => format!("is pending, behind event {blocker}"),
            Self::Dead => {
                "was rejected too many times; run outboxd dead list for details".to_owned()
            }
            Self::Discarded(reason) => {
                format!("was discarded by an operator, and will not be sent: {reason:?}")
            }
            Self::Missing => {
                "is not in any topic and will not be delivered; run outboxd audit for details"
                    .to_owned()
            }
            Self::Unknown(reason) => {
                format!("has no matching record, and its delivery is unknown: {reason}")
            }
        })
    }
}

/// What a polled row's own columns say about its event.
pub(super) struct PolledRowState {
    pub(super) if_unmarked: EventState,
    /// The description of its mark, if it has one.
    pub(super) mark: String,
}

/// Reads that for the selected rows, by their table and ID.
pub(super) async fn read_polled_rows(
    rows: &mut Replay,
    blockers: &[Blocker],
) -> Result<HashMap<(TableName, String), PolledRowState>, Failure> {
    let mut result = HashMap::new();
    for table in &rows.tables {
        let Some(polled) = &table.polled else {
            continue;
        };
        let name = table.table.name();
        let id = &*id_column(&mut rows.translator, table)?;

        // Returns the value of an optional column by each row's ID.
        let read = async |column: Option<&str>, selection: &RowSelection| {
            let columns = Vec::from_iter(
                [id].into_iter()
                    .chain(column.filter(|column| *column != id)),
            );
            let mut values = HashMap::new();
            let mut on_row = |row: &StoredRow| {
                let value = row.get(columns.len() - 1)?.filter(|_| column.is_some());
                values.insert(
                    row.get(0)?.unwrap_or_default().to_owned(),
                    value.map(str::to_owned),
                );
                Ok(())
            };
            rows.reader
                .visit(&table.table, &columns, selection, &mut on_row)
                .await?;
            Ok::<_, Failure>(values)
        };

        let mut sendable = table.selection.clone();
        sendable.conditions.extend(polled.sendable.clone());
        let keys = read(polled.key.as_deref(), &sendable).await?;
        let blocked_keys = match select_blockers(blockers, name, id) {
            Some(selection) => read(polled.key.as_deref(), &selection).await?,
            None => HashMap::new(),
        };

        for (id, mark) in read(polled.mark.as_deref(), &table.selection).await? {
            let if_unmarked = keys.get(&id).map_or(EventState::Scheduled, |key| {
                let blocker = blocked_keys
                    .iter()
                    .find(|(_, other)| key.is_some() && *other == key);
                blocker.map_or(EventState::Pending, |(id, _)| {
                    EventState::Blocked(id.clone())
                })
            });
            let mark = match polled.mark.as_ref().zip(mark) {
                Some((column, value)) => format!("its row is marked, with {column} = {value}"),
                None => "its row is marked".to_owned(),
            };
            result.insert((name.clone(), id), PolledRowState { if_unmarked, mark });
        }
    }
    Ok(result)
}

fn select_blockers(
    blockers: &[Blocker],
    table: &TableName,
    id_column: &str,
) -> Option<RowSelection> {
    let blockers = blockers
        .iter()
        .filter(|blocker| blocker.table == table.to_string());
    let texts = Vec::from_iter(blockers.map(|blocker| blocker.id.clone()));
    let column = id_column.to_owned();
    (!texts.is_empty()).then(|| RowSelection {
        conditions: vec![RowCondition::OneOf { column, texts }],
        order_by: Vec::new(),
    })
}
