//! The guarantee suite for polled tables: no unsent row is deleted, and one row does not stop the rest.
//!
//! A cell names the way in which its file describes the table. A scenario in which that matters has a
//! row for each. SQL Server and Cosmos DB are mocks.

mod advice;
pub mod deployment;
mod migrations;
mod one_row;
mod replicas;
pub mod source;

use deployment::Columns::{Detected, Mapped};
use deployment::Deployment;
use source::{Cosmos, MySql, Postgres, SqlServer};

/// Declares a module for each row, which must name every source. It has either the way in which the
/// columns are described, or the reason why the source cannot have the case.
macro_rules! cells {
    ($($name:ident: $scenario:path {
        postgres: $postgres:tt,
        mysql: $mysql:tt,
        sqlserver: $sqlserver:tt,
        cosmos: $cosmos:tt,
    })*) => {$(
        mod $name {
            use super::*;

            cells!(@cell postgres, Postgres, $scenario, $postgres);
            cells!(@cell mysql, MySql, $scenario, $mysql);
            cells!(@cell sqlserver, SqlServer, $scenario, $sqlserver);
            cells!(@cell cosmos, Cosmos, $scenario, $cosmos);
        }
    )*};
    (@cell $name:ident, $source:ident, $scenario:path, $columns:ident) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            $scenario(Deployment::new(Box::new($source::new().await), $columns).await).await;
        }
    };
    (@cell $name:ident, $source:ident, $scenario:path, $reason:literal) => {};
}

cells! {
    standby_answers_for_the_connector: replicas::standby_answers_for_the_connector {
        postgres: Detected,
        mysql: Detected,
        sqlserver: Detected,
        cosmos: Detected,
    }
    rejected_row_is_dead_until_discarded: one_row::rejected_row_is_dead_until_discarded {
        postgres: Mapped,
        mysql: Mapped,
        sqlserver: Detected,
        cosmos: Detected,
    }
    rejected_row_is_skipped: one_row::rejected_row_is_skipped_between_retries {
        postgres: Detected,
        mysql: Detected,
        sqlserver: Detected,
        cosmos: Detected,
    }
    skipped_id_is_shared: one_row::skipped_id_is_shared {
        postgres: Detected,
        mysql: Detected,
        sqlserver: Detected,
        cosmos: Detected,
    }
    topic_is_missing: one_row::topic_is_missing {
        postgres: Mapped,
        mysql: Detected,
        sqlserver: Detected,
        cosmos: Mapped,
    }
    mark_is_refused: one_row::mark_is_refused {
        postgres: Detected,
        mysql: Mapped,
        sqlserver: Mapped,
        cosmos: Detected,
    }
    deletion_is_refused_in_a_locked_batch: one_row::deletion_is_refused_in_a_locked_batch {
        postgres: Mapped,
        mysql: Detected,
        sqlserver: Detected,
        cosmos: "Delivered documents expire, and reads lock nothing.",
    }
    row_is_locked: one_row::row_is_locked {
        postgres: Mapped,
        mysql: Detected,
        sqlserver: Mapped,
        cosmos: "Documents have no locks.",
    }
    counter_overflows: one_row::counter_overflows {
        postgres: Mapped,
        mysql: Mapped,
        sqlserver: Mapped,
        cosmos: "A number in a document has no limit.",
    }
    header_cannot_be_computed: one_row::header_cannot_be_computed {
        postgres: Detected,
        mysql: Mapped,
        sqlserver: Detected,
        cosmos: "The server computes no values.",
    }
    due_time_cannot_be_computed: one_row::due_time_cannot_be_computed {
        postgres: Mapped,
        mysql: Detected,
        sqlserver: Mapped,
        cosmos: "A condition that does not fit a document is undefined, and does not fail.",
    }
    key_cannot_be_computed: one_row::key_cannot_be_computed {
        postgres: Mapped,
        mysql: Detected,
        sqlserver: Mapped,
        cosmos: "The server computes no values.",
    }
    failing_row_is_sent_as_a_dead_letter: one_row::failing_row_is_sent_as_a_dead_letter {
        postgres: Detected,
        mysql: Mapped,
        sqlserver: Detected,
        cosmos: "The server computes no values.",
    }
    pending_condition_fails: one_row::pending_condition_fails {
        postgres: Mapped,
        mysql: Mapped,
        sqlserver: Mapped,
        cosmos: "A condition that does not fit a document is undefined, and does not fail.",
    }
    row_stays_in_another_state: one_row::row_stays_in_another_state {
        postgres: Mapped,
        mysql: Mapped,
        sqlserver: Mapped,
        cosmos: Mapped,
    }

    detected_mark_gets_a_default: migrations::mark_gets_a_default {
        postgres: Detected,
        mysql: Detected,
        sqlserver: Detected,
        cosmos: "Documents have no defaults.",
    }
    mapped_mark_gets_a_default: migrations::mark_gets_a_default {
        postgres: Mapped,
        mysql: Mapped,
        sqlserver: Mapped,
        cosmos: "Documents have no defaults.",
    }
    listed_name_is_misspelt: migrations::listed_name_is_misspelt {
        postgres: Detected,
        mysql: Detected,
        sqlserver: Detected,
        cosmos: "A connector names one container.",
    }
    detected_key_is_renamed: migrations::detected_key_is_renamed {
        postgres: Mapped,
        mysql: Detected,
        sqlserver: Detected,
        cosmos: "The key is the container's partition key, which cannot change.",
    }

    columns_and_indexes_are_added: advice::columns_and_indexes_are_added {
        postgres: Detected,
        mysql: Detected,
        sqlserver: Detected,
        cosmos: "Documents have no schema.",
    }
    fix_yields_to_an_open_transaction: advice::fix_yields_to_an_open_transaction {
        postgres: Detected,
        mysql: Detected,
        sqlserver: "The mock's migrations take no locks.",
        cosmos: "Documents have no locks.",
    }
    default_mark_is_removed: advice::default_mark_is_removed {
        postgres: Detected,
        mysql: Detected,
        sqlserver: "The mock cannot replace a default.",
        cosmos: "Documents have no defaults.",
    }
    dead_row_is_retried: advice::dead_row_is_retried {
        postgres: Detected,
        mysql: Detected,
        sqlserver: Detected,
        cosmos: Detected,
    }
    trial_consumes_nothing: advice::trial_consumes_nothing {
        postgres: Detected,
        mysql: Detected,
        sqlserver: Detected,
        cosmos: Detected,
    }
}
