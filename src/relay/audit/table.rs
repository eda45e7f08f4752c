use std::collections::{BTreeSet, HashSet};

use super::{CLOCKS_MS, MOST_IDS, ZONES_MS};
use crate::convert;
use crate::model::{Relation, TypeOid};
use crate::relay::error::RelayError;
use crate::relay::event::ids::{IdHash, IdSet};
use crate::relay::replay::{Replay, SelectedRows};
use crate::source::postgres::SourceError;
use crate::source::table::{InvalidRow, StoredRow};
use crate::translate::EventTranslator;

/// The ids of chosen rows, and where their records can be.
pub(super) struct TableIds {
    pub(super) ids: IdSet,
    /// How many rows have the id of another one.
    pub(super) shared: u64,
    pub(super) topics: BTreeSet<String>,
    /// No record of them was sent before this moment, in milliseconds since 1970; `None` where the rows do
    /// not tell.
    pub(super) since: Option<i64>,
}

/// What is read of a row besides its id.
#[derive(Default)]
struct Read {
    ids: Vec<IdHash>,
    routes: HashSet<String>,
    oldest: Option<i64>,
    has_untimed: bool,
}

/// Reads the ids of a share of the rows, of so many shares.
pub(super) async fn ids(
    rows: &mut Replay,
    share: u64,
    shares: u64,
) -> Result<TableIds, RelayError> {
    let Replay {
        config,
        reader,
        translator,
        tables,
        total,
        ..
    } = rows;
    tracing::info!("Reading the ids of {total} rows.");
    let most = usize::try_from((*total).min(MOST_IDS)).unwrap_or_default();
    let mut read = Read {
        ids: Vec::with_capacity(most),
        ..Read::default()
    };
    let (mut topics, mut ahead) = (BTreeSet::new(), CLOCKS_MS);
    for table in tables.iter() {
        let relation = &table.table.relation;
        translator.register_relation(relation, &table.table.facts)?;
        let (id, route) = columns(translator, relation)?;
        let mut columns = vec![id, route];
        columns.extend(time_of_records(
            table,
            config.router.timestamp_column.as_deref(),
        ));
        let time = relation
            .columns
            .iter()
            .find(|it| table.time_column.as_ref() == Some(&it.name));
        if time.is_some_and(|it| {
            ![TypeOid::TIMESTAMPTZ, TypeOid::DATETIMEOFFSET].contains(&it.type_oid)
        }) {
            ahead = CLOCKS_MS + ZONES_MS;
        }
        let mut tell = |row: &StoredRow| read.row(row, columns.len() > 2, (share, shares));
        let selection = &table.selection;
        reader
            .visit(&table.table, &columns, selection, &mut tell)
            .await?;
        for route in read.routes.drain() {
            for destination in translator.destinations(relation.id, &route) {
                if !destination.has_id {
                    let what = format!(
                        "{} cannot be audited, because a transform takes the header 'id' from the records of {}",
                        destination.topic, relation.table
                    );
                    return Err(SourceError::Unusable(what).into());
                }
                topics.insert(destination.topic.to_string());
            }
        }
    }
    reader.release_locks().await?;
    let since = read.oldest.filter(|_| !read.has_untimed);
    let (all, ids) = (read.ids.len(), IdSet::new(read.ids));
    Ok(TableIds {
        shared: (all - ids.len()) as u64,
        ids,
        topics,
        since: since.map(|oldest| oldest - ahead),
    })
}

impl Read {
    fn row(
        &mut self,
        row: &StoredRow,
        has_time: bool,
        (share, shares): (u64, u64),
    ) -> Result<(), InvalidRow> {
        if let Some(route) = row.get(1)?
            && !self.routes.contains(route)
        {
            self.routes.insert(route.to_owned());
        }
        let time = match has_time {
            true => row.get(2)?.and_then(convert::unix_micros),
            false => None,
        };
        match time.map(|micros| micros / 1000) {
            Some(time) => self.oldest = Some(self.oldest.map_or(time, |oldest| oldest.min(time))),
            None => self.has_untimed = true,
        }
        let print = IdHash::new(row.get(0)?.unwrap_or_default().as_bytes());
        if print.is_in_shard(share, shares) {
            self.ids.push(print);
        }
        Ok(())
    }
}

/// The column that tells when a row was written, where no record is older than that.
fn time_of_records<'t>(table: &'t SelectedRows, timestamp: Option<&str>) -> Option<&'t str> {
    let time = table.time_column.as_deref()?;
    timestamp
        .is_none_or(|column| column == time)
        .then_some(time)
}

/// The columns with the id, whose text form a header has as well, and with what chooses the topic.
pub(super) fn columns<'r>(
    translator: &EventTranslator,
    relation: &'r Relation,
) -> Result<(&'r str, &'r str), SourceError> {
    let plan = translator.plan(relation.id);
    let column = |index: usize| relation.columns.get(index);
    let id = plan.and_then(|plan| column(plan.id_column()));
    let route = plan.and_then(|plan| column(plan.route_column()));
    let (Some(id), Some(route)) = (id, route) else {
        let what = format!("{} is no outbox table", relation.table);
        return Err(SourceError::Unusable(what));
    };
    let is_text = [
        TypeOid::UUID,
        TypeOid::TEXT,
        TypeOid::VARCHAR,
        TypeOid::BPCHAR,
        TypeOid::INT2,
        TypeOid::INT4,
        TypeOid::INT8,
    ];
    if !is_text.contains(&id.type_oid) && !id.type_oid.is_user_defined() {
        let what = format!(
            "{} cannot be audited, because its column {} is neither a uuid nor a text nor an integer, so headers have other words for it",
            relation.table, id.name
        );
        return Err(SourceError::Unusable(what));
    }
    Ok((&id.name, &route.name))
}
