//! Resolves Debezium's options that narrow a snapshot. They never keep a file from loading.

use super::{ConfigReader, mapping};
use crate::model::{DatabaseKind, PatternList, PlainSelect, SnapshotNarrowing, SnapshotQuery};

pub(super) fn resolve(reader: &ConfigReader<'_>, database: DatabaseKind) -> SnapshotNarrowing {
    if !reader.is_applicable(SnapshotNarrowing::QUERIES) {
        return SnapshotNarrowing::default();
    }

    // An invalid list matches no table, so a snapshot is refused.
    let tables = reader.text(SnapshotNarrowing::TABLES);
    let tables = tables.map(|list| PatternList::new(list).unwrap_or_default());
    let queries = items(reader, SnapshotNarrowing::QUERIES);
    let queries = queries.filter_map(|table| query(reader, table, database));
    let query_mode = reader.text(SnapshotNarrowing::QUERY_MODE);

    // The source's options report the problems of the filter.
    let (filter, _) = reader.trial(|reader| mapping::snapshot_filter(reader, database));
    let order_by = items(reader, SnapshotNarrowing::ORDER_BY).map(str::to_owned);

    SnapshotNarrowing {
        tables,
        queries: queries.collect(),
        has_query_class: query_mode.is_some_and(|mode| !mode.eq_ignore_ascii_case("select_all")),
        filter,
        order_by: order_by.collect(),
    }
}

fn items<'a>(reader: &ConfigReader<'a>, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let items = reader.text(key).unwrap_or_default().split(',');
    items.map(str::trim).filter(|item| !item.is_empty())
}

/// Returns a listed table's query. Debezium reads a table without one in full.
fn query(reader: &ConfigReader<'_>, table: &str, database: DatabaseKind) -> Option<SnapshotQuery> {
    // An environment variable keeps neither the case nor the underscores of the table's name.
    let normalise = |key: &str| key.to_ascii_lowercase().replace(['_', '-'], ".");
    let exact = format!("{}.{table}", SnapshotNarrowing::QUERIES);
    let mut keys = reader.raw().iter().map(|(key, _)| key);
    let key = if reader.is_set(&exact) {
        &exact
    } else {
        keys.find(|key| normalise(key) == normalise(&exact))?
    };

    Some(SnapshotQuery {
        table: table.replace(['"', '`'], ""),
        database,
        select: PlainSelect::parse(reader.text(key)?, database),
        is_hidden: reader.is_hidden(key),
    })
}
