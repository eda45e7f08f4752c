//! The tables and the publication of the simulated PostgreSQL, and their changes.

use std::sync::Arc;
use std::time::Duration;

use super::state::State;
use crate::simulation::link::Link;
use crate::simulation::options::{Options, TABLE_COUNT};
use crate::simulation::oracle::Row;

/// The transaction that has published something, and the WAL position from which that applies.
#[derive(Debug, Clone, Copy)]
pub(super) struct Published {
    pub(super) xid: u32,
    pub(super) lsn: u64,
}

/// An open transaction that adds tables to the publication. It locks them, and the comment.
pub(super) struct OpenAddition {
    pub(super) link: Arc<Link>,
    pub(super) xid: u32,
    pub(super) tables: Vec<usize>,
    /// The comment as this transaction sees it.
    pub(super) comment: String,
}

#[derive(Default)]
pub(super) struct Catalog {
    /// Whether each table exists. The application creates a missing one just before it writes to it.
    pub(super) exists: [bool; TABLE_COUNT],
    /// The transaction that has created each table, or 0 if it existed from the start.
    pub(super) created_by: [u32; TABLE_COUNT],
    pub(super) publication: Option<Published>,
    /// Whether the connector's role owns the publication, or will.
    pub(super) is_owned: bool,
    pub(super) has_all_tables: bool,
    /// The publication's entry for each table, unless it has all tables.
    pub(super) entries: [Option<Published>; TABLE_COUNT],
    pub(super) comment: String,
    /// The transaction that the marker of a wait for a table names.
    pub(super) wait_marker: Option<u32>,
    addition: Option<OpenAddition>,
}

impl Catalog {
    pub(super) fn new(options: Options) -> Self {
        let mut catalog = Self {
            exists: std::array::from_fn(|table| table < options.tables),
            has_all_tables: options.publishes_all_tables,
            is_owned: options.owns_publication,
            ..Self::default()
        };

        if options.has_slot && options.owns_publication {
            catalog.comment = "outboxd slot=claims".to_owned();
        }
        if options.has_slot || options.has_second_store() {
            let long_ago = Some(Published { xid: 1, lsn: 0 });
            catalog.publication = long_ago;
            let is_published =
                |table: &usize| options.has_second_store() || options.listing.includes(*table);
            for table in (0..options.tables).filter(is_published) {
                catalog.entries[table] = long_ago.filter(|_| !options.publishes_all_tables);
            }
        }
        catalog
    }

    pub(super) fn published(&self, table: usize) -> Option<Published> {
        if self.has_all_tables {
            return self.publication;
        }
        self.entries[table]
    }

    /// Returns whether a row is in the stream if its transaction commits at this position.
    pub(super) fn is_streamed(&self, row: &Row, commit: u64) -> bool {
        row.form.is_message()
            || self
                .published(row.table)
                .is_some_and(|published| published.lsn <= commit)
    }

    /// Returns the open addition, which ends with its session.
    pub(super) fn addition(&mut self) -> Option<&mut OpenAddition> {
        self.addition
            .take_if(|addition| addition.link.server_end.is_cancelled());
        self.addition.as_mut()
    }

    /// Lets the application write to a table. It would wait for an addition's lock until the server ends
    /// that session, which happens at once here.
    pub(super) fn prepare_for_write(&mut self, table: usize, xid: u32) {
        if !self.exists[table] {
            self.exists[table] = true;
            self.created_by[table] = xid;
        }

        let blocker = self
            .addition
            .take_if(|addition| addition.tables.contains(&table));
        if let Some(blocker) = blocker {
            blocker.link.break_after(Duration::ZERO, Duration::ZERO);
        }
    }
}

impl State {
    /// Adds tables to the publication in this transaction, and creates it if necessary.
    pub(super) fn publish(&mut self, xid: u32, tables: &[usize]) {
        let published = Published {
            xid,
            lsn: self.append_replicated(),
        };
        let catalog = &mut self.catalog;
        catalog.publication.get_or_insert(published);
        for table in tables.iter().filter(|_| !catalog.has_all_tables) {
            catalog.entries[*table].get_or_insert(published);
        }
        self.world
            .record("database", format_args!("publishes tables {tables:?}"));
    }

    /// Locks those of the tables that have no open writer, and returns the addition if there are any.
    pub(super) fn begin_addition(
        &mut self,
        link: &Arc<Link>,
        mut tables: Vec<usize>,
    ) -> Option<&OpenAddition> {
        tables.retain(|table| !self.has_open_writer(*table));
        if tables.is_empty() {
            return None;
        }

        let addition = OpenAddition {
            link: Arc::clone(link),
            xid: self.assign_xid(),
            tables,
            comment: self.catalog.comment.clone(),
        };
        Some(self.catalog.addition.insert(addition))
    }

    pub(super) fn commit_addition(&mut self) {
        let addition = self.catalog.addition.take().expect("an open addition");
        self.publish(addition.xid, &addition.tables);
        self.set_comment(addition.comment);
    }
}
