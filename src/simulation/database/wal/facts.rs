//! What the catalog queries report about the simulated PostgreSQL.

use std::sync::LazyLock;

use super::state::{SYSTEM_ID, State};
use crate::model::{ColumnFacts, ColumnType, Lsn, RelationId, TypeOid, Xid};
use crate::relay::wal::findings::samples;
use crate::simulation::options::{SESSION_TIMEOUT, TABLE_COUNT};
use crate::source::memory;
use crate::source::postgres::{
    APPLICATION_NAME, Facts, Horizon, Observation, ObservedPublication, ObservedSlot, OtherTable,
    PublicationFacts, PublicationFingerprint, PublishedTable, SlotFacts, SlotHolder, SlotReads,
    SourceOptions, TableActivity,
};
use crate::source::table::{OutboxColumn, OutboxFacts};

/// A valid server and role.
static SERVER: LazyLock<Facts> = LazyLock::new(|| {
    let mut facts = samples::facts();
    let timeout = SESSION_TIMEOUT.as_millis().to_string();
    let settings = &mut facts.server.settings;
    settings.insert("wal_sender_timeout".to_owned(), (timeout.clone(), timeout));
    facts.role.as_mut().unwrap().may_create = true;
    facts
});

/// The outboxes, which have the names and columns of the in-memory tables.
pub(super) static OUTBOXES: LazyLock<[OutboxFacts; TABLE_COUNT]> = LazyLock::new(|| {
    std::array::from_fn(|index| {
        let relation = memory::table(index).relation;
        let to_column = |column| OutboxColumn {
            column,
            generated: None,
            published: true,
        };
        let mut outbox = SERVER.stream.tables[0].clone();
        outbox.table.id = relation.id;
        outbox.table.name = relation.table;
        outbox.columns = relation.columns.into_iter().map(to_column).collect();
        outbox.owned = true;
        outbox.identity = None;

        let id = ColumnFacts {
            column_type: ColumnType::from_oid(TypeOid::TEXT, -1),
            not_null: true,
            in_primary_key: true,
            constant_default: None,
        };
        outbox.facts.insert("id".to_owned(), id);
        outbox.facts.primary_key = vec!["id".to_owned()];
        outbox
    })
});

pub(super) fn index_of(id: RelationId) -> usize {
    let index = OUTBOXES.iter().position(|outbox| outbox.table.id == id);
    index.expect("a known table")
}

/// Returns the observation of a holding or recovery slot at this position.
pub(super) fn unread_slot(position: u64) -> ObservedSlot {
    ObservedSlot {
        confirmed: Lsn::new(position),
        catalog_xmin: None,
        is_synced: false,
        holder: None,
        is_held_by_relay: false,
    }
}

fn column_names(outbox: &OutboxFacts) -> Vec<String> {
    let columns = outbox.columns.iter();
    columns.map(|column| column.column.name.clone()).collect()
}

impl State {
    pub(super) fn facts(&self, options: &SourceOptions) -> Facts {
        let mut facts = SERVER.clone();
        facts.role.as_mut().unwrap().superuser =
            self.catalog.has_all_tables && !self.world.options.has_second_store();

        let stream = &mut facts.stream;
        stream.slot = self.slot_facts();
        stream.publication = self.publication_facts();
        stream.tables.clear();
        for (index, outbox) in self.tables() {
            let name = &outbox.table.name;
            if options.tables.includes(name).unwrap() {
                stream.tables.push(outbox.clone());
            } else if self.catalog.published(index).is_some() {
                stream.others.push(OtherTable {
                    name: name.clone(),
                    kind: options.tables.kind(name, |_| true).unwrap(),
                    columns: column_names(outbox),
                });
            }
        }
        facts
    }

    /// Returns the tables that exist, each with its index.
    fn tables(&self) -> impl Iterator<Item = (usize, &'static OutboxFacts)> {
        let tables = OUTBOXES.iter().enumerate();
        tables.filter(|(index, _)| self.catalog.exists[*index])
    }

    pub(super) fn slot_facts(&self) -> Option<SlotFacts> {
        self.has_slot.then(|| SlotFacts {
            active: self.holder.is_some(),
            holder: self.holder.as_ref().map(|holder| SlotHolder {
                pid: holder.pid,
                application: Some(APPLICATION_NAME.to_owned()),
                role: None,
                client: None,
                sent_lsn: None,
            }),
            confirmed_flush_lsn: Some(Lsn::new(self.confirmed)),
            server_lsn: Some(Lsn::new(self.wal_end)),
            ..SERVER.stream.slot.clone().unwrap()
        })
    }

    pub(super) fn holding_slot_facts(&self) -> Option<SlotFacts> {
        Some(self.unread_slot_facts(self.held?))
    }

    pub(super) fn unread_slot_facts(&self, position: u64) -> SlotFacts {
        SlotFacts {
            confirmed_flush_lsn: Some(Lsn::new(position)),
            server_lsn: Some(Lsn::new(self.wal_end)),
            ..SERVER.stream.slot.clone().unwrap()
        }
    }

    fn publication_facts(&self) -> Option<PublicationFacts> {
        self.catalog.publication?;
        let tables = self
            .tables()
            .filter(|(index, _)| self.catalog.published(*index).is_some())
            .map(|(_, outbox)| PublishedTable {
                name: outbox.table.name.clone(),
                columns: Some(column_names(outbox)),
                has_column_list: false,
                row_filter: None,
                filter_columns: Vec::new(),
            });
        Some(PublicationFacts {
            all_tables: self.catalog.has_all_tables,
            inserts: true,
            updates: !self.world.options.has_router,
            deletes: !self.world.options.has_router,
            may_alter: self.catalog.is_owned,
            comment: Some(self.catalog.comment.clone()),
            older_than_slot: self.has_slot.then_some(true),
            tables: tables.collect(),
            ..PublicationFacts::default()
        })
    }

    pub(super) fn horizon(&self) -> Horizon {
        let mut entries = self.catalog.entries.iter().flatten();
        Horizon {
            oldest_running: Xid(self.oldest_running()),
            log_end: Lsn::new(self.wal_end),
            publication: None,
            changed_since_mark: false,
            changed_since_slot: entries.any(|entry| entry.lsn >= self.confirmed),
        }
    }

    pub(super) fn observe(&self, tables: &[RelationId]) -> Observation {
        Observation {
            oldest_running: Xid(self.oldest_running()),
            next_xid: Xid(self.next_xid),
            log_end: Lsn::new(self.wal_end),
            time: self.world.elapsed().as_millis() as i64,
            recovery_end: self.recovery_end.map(Lsn::new),
            is_recovery_unknown: false,
            has_wrapped: false,
            timelines: Vec::new(),
            started_at: Some(self.started_at),
            slot: self.has_slot.then(|| ObservedSlot {
                confirmed: Lsn::new(self.confirmed),
                catalog_xmin: Some(Xid(self.oldest_needed())),
                is_synced: self.is_slot_synced,
                holder: self.holder.as_ref().map(|holder| holder.pid),
                is_held_by_relay: self.holder.is_some(),
            }),
            reads: SlotReads {
                transactions: self.reads,
                system: SYSTEM_ID.to_owned(),
                since: self.resets,
            },
            publication: self.observe_publication(tables),
            activity: TableActivity::default(),
        }
    }

    fn observe_publication(&self, tables: &[RelationId]) -> Option<ObservedPublication> {
        let catalog = &self.catalog;
        let changed_by = catalog.publication?.xid;
        let entry = |id: &RelationId| Some((id.0, catalog.entries[index_of(*id)]?.xid));
        let entries = Vec::from_iter(tables.iter().filter_map(entry));
        Some(ObservedPublication {
            may_alter: self.catalog.is_owned,
            fingerprint: PublicationFingerprint {
                publication: (1, changed_by),
                entries: entries.iter().map(|(id, xid)| i64::from(id * xid)).sum(),
                ..PublicationFingerprint::default()
            },
            changed_by,
            commands: entries.iter().map(|(_, xid)| (*xid, 0, 0)).collect(),
            members: catalog.entries.iter().flatten().count() as u32,
            entries,
            ..ObservedPublication::default()
        })
    }
}
