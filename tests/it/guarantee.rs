//! The guarantee suite: each committed event is delivered, or is visibly waiting, or is covered by a
//! stored gap or by a user's explicit decision.
//!
//! A scenario is written once, in a user's terms, with the steps of a [`deployment::Deployment`]. A
//! [`source::Source`] performs the steps that differ between databases, and the [`oracle`] judges the
//! result. The table below makes a test of each scenario and source, such as
//! `guarantee::outbox_is_renamed::binlog`. [`polled`] has the same for polled tables.

#[macro_use]
mod cells;

pub mod advice;
pub mod deployment;
mod envelope;
mod first_start;
pub mod form;
mod log;
mod mapping;
pub mod old_rows;
mod one_row;
pub mod oracle;
mod outboxes;
mod own_updates;
mod planned;
mod polled;
mod refusals;
pub mod relay;
mod replicas;
pub mod source;
mod states;
mod stored_order;
mod unlisted;
mod visibility;
pub mod writer;

use crate::support::role::Role;
use source::PositionStore::{Table, Topic};
use source::{Binlog, ChangeTables, Publication, Wal};

cells! {
    first_start::table_comes_later {
        wal: runs Wal::with_role(Publication::CreatedByConnector, Role::Owner),
        binlog: runs Binlog::for_later_tables(Topic),
        change_tables: runs ChangeTables::new(Topic),
    }
    first_start::table_comes_later_without_snapshot {
        wal: runs Wal::new(Publication::ForAllTables),
        binlog: runs Binlog::for_later_tables(Topic),
        change_tables: cannot "A connector does not start without its capture instance, so the first \
                               listing follows the table, and `no_data` leaves out the earlier rows.",
    }
    first_start::wrong_name_is_corrected {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
    first_start::missing_privilege_is_granted {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Topic),
    }
    first_start::snapshot_is_interrupted {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Topic),
        change_tables: cannot "The connector takes no snapshot. It starts from the oldest change.",
    }
    first_start::rows_of_an_interrupted_snapshot_are_deleted {
        wal: runs Wal::routed(),
        binlog: runs Binlog::shared(Table),
        change_tables: cannot "The connector takes no snapshot. It starts from the oldest change.",
    }

    outboxes::outbox_is_added_to_the_log {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: cannot "The binlog contains every table from its creation.",
        change_tables: runs ChangeTables::new(Topic),
    }
    outboxes::logged_outbox_is_added {
        wal: runs Wal::new(Publication::ForAllTables),
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
    outboxes::outbox_is_renamed {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
    outboxes::outbox_is_recreated {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Topic),
    }
    outboxes::outbox_is_left_out_and_listed_again {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Topic),
    }
    outboxes::column_is_renamed {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Topic),
        change_tables: cannot "SQL Server refuses to rename a column while it is captured.",
    }
    outboxes::column_gets_a_default {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Table),
    }

    mapping::events_predate_a_header {
        wal: runs Wal::routed(),
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
    mapping::events_predate_the_key {
        wal: runs Wal::routed(),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Topic),
    }
    mapping::events_predate_a_rename {
        wal: runs Wal::routed(),
        binlog: runs Binlog::shared(Topic),
        change_tables: cannot "SQL Server refuses to rename a column while it is captured.",
    }

    own_updates::transaction_completes_its_inserts {
        wal: runs Wal::routed(),
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
    own_updates::transaction_is_too_large_to_hold {
        wal: runs Wal::routed(),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Topic),
    }

    log::broker_is_away {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
    log::purged_events_are_repaired {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::dedicated(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
    log::purged_events_have_no_rows {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::dedicated(Table),
        change_tables: runs ChangeTables::new(Topic),
    }
    log::stretch_is_unreadable {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::dedicated(Table),
        change_tables: cannot "Changes are rows of an ordinary table. They are readable, or gone.",
    }
    log::inserts_bypass_the_log {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::dedicated(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
    log::database_is_restored {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::dedicated(Topic),
        change_tables: runs ChangeTables::new(Topic),
    }

    one_row::rejected_event_is_found_and_skipped {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Topic),
    }
    one_row::skipped_id_is_used_again_and_lost {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::dedicated(Topic),
        change_tables: runs ChangeTables::new(Table),
    }

    planned::slot_is_renamed {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: cannot "There is no slot.",
        change_tables: cannot "There is no slot.",
    }
    planned::slot_is_renamed_without_a_record {
        wal: runs Wal::with_role(Publication::OfOutboxes, Role::Owner),
        binlog: cannot "There is no slot.",
        change_tables: cannot "There is no slot.",
    }
    planned::slot_name_and_tables_change_at_once {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: cannot "There is no slot.",
        change_tables: cannot "There is no slot.",
    }
    planned::publication_is_renamed {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: cannot "There is no publication.",
        change_tables: cannot "There is no publication.",
    }
    planned::offsets_topic_is_renamed {
        wal: cannot "The slot is the position.",
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Topic),
    }
    planned::position_table_is_renamed {
        wal: cannot "The slot is the position.",
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Table),
    }
    planned::connector_switches_to_polling {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
    planned::connector_is_renamed {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
    planned::connector_is_renamed_and_readdressed {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Topic),
    }
    planned::connector_is_renamed_after_a_purge {
        wal: cannot "The position belongs to the slot, and not to the name.",
        binlog: runs Binlog::dedicated(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
    planned::file_is_copied {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Topic),
    }
    planned::another_connector_takes_over {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: cannot "Any number of connectors can read the log, each with its own position.",
        change_tables: cannot "Any number of connectors can read the log, each with its own position.",
    }
    planned::ddl_is_banned {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: cannot "The position and the gaps are stored without DDL.",
        change_tables: cannot "The position and the gaps are stored without DDL.",
    }
    planned::role_is_rotated {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: cannot "The position and the gaps have no owner.",
        change_tables: cannot "The position and the gaps have no owner.",
    }

    replicas::pause_reaches_every_replica {
        wal: runs Wal::with_role(Publication::OfOutboxes, Role::Owner),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Table),
    }
    replicas::pause_reaches_every_replica_through_a_topic {
        wal: runs Wal::with_role(Publication::OfOutboxes, Role::WithTopic),
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Topic),
    }
}
