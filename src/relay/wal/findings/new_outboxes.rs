//! Selects the outboxes that a running connector adds to its publication.

use std::collections::HashMap;

use super::operations::check_addable;
use super::{published, table};
use crate::config::PostgresSettings;
use crate::model::RelationId;
use crate::model::finding::Severity;
use crate::relay::gaps::ledger::{KnownTables, OutboxOrigin};
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{PublicationAutocreate, PublicationFacts, StreamFacts};
use crate::source::table::{OutboxFacts, RowSecurity};

/// Whether outboxd may add an unpublished outbox to the publication.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Permission {
    Granted,
    /// The table has the name of an outbox that is not known to have been published whole.
    MayHaveLostFilter,
    Refused,
}

/// The unpublished outboxes that are new or recreated, and that the role can publish and read.
#[derive(Debug, Default)]
pub(in crate::relay::wal) struct NewOutboxes(HashMap<RelationId, Permission>);

impl NewOutboxes {
    pub(in crate::relay::wal) fn find(
        stream: &StreamFacts,
        stored: &Stored,
        config: &PostgresSettings,
    ) -> Self {
        let known = stored.gaps.known_tables();
        let publication = stream.publication.iter();
        let unpublished = publication.flat_map(|it| it.lacks(&stream.tables));
        let judged = unpublished.map(|it| (it.table.id, judge(it, known, stream, config)));
        Self(judged.collect())
    }

    pub(in crate::relay::wal) fn contains(&self, outbox: &OutboxFacts) -> bool {
        self.0.get(&outbox.table.id) == Some(&Permission::Granted)
    }

    /// Returns whether the outbox's predecessor may have had a row filter or a column list.
    pub(super) fn may_have_lost_filter(&self, outbox: &OutboxFacts) -> bool {
        self.0.get(&outbox.table.id) == Some(&Permission::MayHaveLostFilter)
    }
}

/// Decides whether an unpublished outbox may be published (rule R16).
///
/// A table that was streamed has been removed on purpose. One that has the name of an earlier outbox may
/// be in the middle of a restore, whose rows must not reach the stream. It is left alone until it has its
/// primary key, which a restore adds after the rows.
fn judge(
    outbox: &OutboxFacts,
    known: Option<&KnownTables>,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Permission {
    let (source, table) = (&config.source, &outbox.table);
    let (Some(publication), Some(known)) = (&stream.publication, known) else {
        return Permission::Refused;
    };
    let is_maintained = source.autocreate == PublicationAutocreate::Filtered
        && stream.slot.is_some()
        && accepts_tables(publication);
    if !is_maintained || known.contains_id(table.id) {
        return Permission::Refused;
    }

    let origin = known.origin(table.id, &table.name);
    if origin.is_recreated() && !known.was_whole(&table.name) {
        return Permission::MayHaveLostFilter;
    }

    let expects_key = || stream.tables.len() == 1 || stream.tables.iter().any(|it| it.primary_key);
    let is_ready = match origin {
        OutboxOrigin::Streamed => false,
        OutboxOrigin::New => true,
        OutboxOrigin::Dropped => outbox.primary_key || !expects_key(),
        OutboxOrigin::Replaced => outbox.primary_key,
    };
    let findings = || {
        let findings = table::check_outbox(outbox, stream, config).into_iter();
        findings.chain(published::findings(outbox, stream, config))
    };
    if is_ready
        && can_add(outbox, publication)
        && check_addable(outbox, stream, source).is_none()
        && findings().all(|finding| finding.severity < Severity::Wait)
    {
        Permission::Granted
    } else {
        Permission::Refused
    }
}

/// A publication with row filters may be one of several shards, and the filter of a new table is
/// unknown.
fn accepts_tables(publication: &PublicationFacts) -> bool {
    let mut tables = publication.tables.iter();
    publication.may_alter
        && publication.inserts
        && !publication.all_tables
        && tables.all(|table| table.row_filter.is_none())
}

fn can_add(outbox: &OutboxFacts, publication: &PublicationFacts) -> bool {
    let breaks_application = outbox.lacks_identity_for(publication);
    let partitions = outbox.partitions.iter().map(|partition| &partition.name);
    let is_partly_published = partitions
        .chain(&outbox.roots)
        .any(|it| publication.has(it));
    let is_readable = outbox.may_use_schema
        && outbox.may_select
        && !matches!(outbox.row_security, RowSecurity::Hides(_));
    outbox.owned && is_readable && !breaks_application && !is_partly_published
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;
    use crate::relay::gaps::ledger::GapBoundary;
    use crate::source::postgres::PublishedTable;

    type Obstacle = fn(&mut StreamFacts, &mut PostgresSettings);

    /// Each of these forbids the addition, whatever the table's history.
    const OBSTACLES: [Obstacle; 12] = [
        |_, config| config.source.autocreate = PublicationAutocreate::Unsaid,
        |_, config| config.source.autocreate = PublicationAutocreate::Disabled,
        |stream, _| stream.slot = None,
        |stream, _| publication(stream).may_alter = false,
        |stream, _| publication(stream).inserts = false,
        |stream, _| {
            let mut name = stream.tables[0].table.name.clone();
            name.name.push_str("_shard");
            publication(stream).tables.push(PublishedTable {
                name,
                columns: None,
                has_column_list: false,
                row_filter: Some("(n > 1)".to_owned()),
                filter_columns: Vec::new(),
            });
        },
        |stream, _| stream.tables[0].owned = false,
        |stream, _| stream.tables[0].may_select = false,
        |stream, _| stream.tables[0].may_use_schema = false,
        |stream, _| stream.tables[0].table.usable_identity = false,
        |stream, _| stream.tables[0].table.logged = false,
        |stream, _| drop(stream.tables[0].columns.remove(0)),
    ];

    fn publication(stream: &mut StreamFacts) -> &mut PublicationFacts {
        stream.publication.as_mut().unwrap()
    }

    /// Returns one unpublished outbox, which the role could add.
    fn unpublished() -> StreamFacts {
        let mut stream = samples::facts().stream;
        publication(&mut stream).tables.clear();
        publication(&mut stream).may_alter = true;
        stream.tables[0].owned = true;
        stream
    }

    /// Returns each history of that outbox, with the permission if it has a key, and if it has none.
    fn histories() -> Vec<(&'static str, Option<KnownTables>, [Permission; 2])> {
        use Permission::{Granted, MayHaveLostFilter, Refused};
        let table = unpublished().tables.remove(0).table;
        let (id, name, other_id) = (table.id, table.name, RelationId(1));
        let mut other_name = name.clone();
        other_name.schema.push('2');

        let streamed = |id, name: &crate::model::TableName, is_whole| {
            let mut known = KnownTables::default();
            known.update(&[(id, name.clone())], |_| true, 1, GapBoundary::default());
            known.set_whole(name, is_whole);
            known
        };
        // A check finds these outboxes, and none of them is published.
        let checked = |mut known: KnownTables, tables: &[_]| {
            known.update(tables, |_| false, 1, GapBoundary::default());
            Some(known)
        };
        let rewritten_without = |fields: &[&str]| {
            let mut json = serde_json::to_value(streamed(other_id, &name, true)).unwrap();
            let object = json.as_object_mut().unwrap();
            object.retain(|field, _| !fields.contains(&field.as_str()));
            Some(serde_json::from_value(json).unwrap())
        };
        let present = [(id, name.clone())];

        let (whole, restricted) = (
            streamed(other_id, &name, true),
            streamed(other_id, &name, false),
        );
        let renamed = streamed(id, &other_name, true);
        vec![
            ("nothing is known", None, [Refused; 2]),
            (
                "new",
                Some(streamed(other_id, &other_name, true)),
                [Granted; 2],
            ),
            ("removed", Some(streamed(id, &name, true)), [Refused; 2]),
            ("removed and renamed", Some(renamed.clone()), [Refused; 2]),
            (
                "removed, renamed and checked",
                checked(renamed, &present),
                [Refused; 2],
            ),
            ("replaced", Some(whole.clone()), [Granted, Refused]),
            (
                "replaced and checked",
                checked(whole.clone(), &present),
                [Granted, Refused],
            ),
            ("dropped", checked(whole, &[]), [Granted, Refused]),
            (
                "filtered and replaced",
                Some(restricted.clone()),
                [MayHaveLostFilter; 2],
            ),
            (
                "filtered and dropped",
                checked(restricted, &[]),
                [MayHaveLostFilter; 2],
            ),
            (
                "stored by 0.1.5",
                rewritten_without(&["whole"]),
                [MayHaveLostFilter; 2],
            ),
            (
                "stored without OIDs",
                rewritten_without(&["whole", "ids", "selection"]),
                [Refused; 2],
            ),
        ]
    }

    #[test]
    fn outbox_is_published_only_if_its_history_and_every_fact_permit_it() {
        for (history, known, permissions) in histories() {
            for (has_key, expected) in [true, false].into_iter().zip(permissions) {
                let (mut stream, config) = (unpublished(), samples::config());
                stream.tables[0].primary_key = has_key;
                let permission = judge(&stream.tables[0], known.as_ref(), &stream, &config);
                assert_eq!(permission, expected, "{history}, key: {has_key}");

                for (index, obstacle) in OBSTACLES.iter().enumerate() {
                    let (mut stream, mut config) = (stream.clone(), config.clone());
                    obstacle(&mut stream, &mut config);
                    let permission = judge(&stream.tables[0], known.as_ref(), &stream, &config);
                    assert_ne!(
                        permission,
                        Permission::Granted,
                        "{history}, obstacle {index}"
                    );
                }
            }
        }
    }
}
