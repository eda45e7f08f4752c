//! A query protects data, or it gives advice (rule R24).
//!
//! Each source lists the statements whose refusal stops delivery. One test refuses all others at once,
//! so a new statement fails it until it is either advisory or listed. A stress test refuses each
//! statement in turn, and shows that the listed ones do stop delivery, and that no event is lost.

mod conditional;
mod cosmos;
mod guard;
mod handshake;
mod mysql;
mod postgres;
mod retention;
mod scenarios;
mod site;
mod sqlserver;

use super::polled::deployment::Columns;
use super::polled::source as polled;
use super::source::{self as log, PositionStore, Publication};
use crate::support::role::Role;
use guard::Guard;
use site::Site;

const RETENTION: &[(&str, &str)] = &[("outboxd.poll.keep.days", "7")];

/// Declares both tests for each source, from its list and the expression that creates its site.
macro_rules! sources {
    ($($name:ident: $guards:expr, $site:expr;)*) => {
        mod advice_at_once {
            use super::*;
            $(
                #[tokio::test(flavor = "multi_thread")]
                async fn $name() {
                    scenarios::refuse_all_advice($site.await, $guards).await;
                }
            )*
        }

        mod each_in_turn {
            use super::*;
            $(
                #[tokio::test(flavor = "multi_thread")]
                async fn $name() {
                    Box::pin(scenarios::refuse_each_statement(async || $site.await, $guards)).await;
                }
            )*
        }
    };
}

sources! {
    wal: &[postgres::COMMON, postgres::WAL, postgres::of_form()].concat(),
        Site::of_log(log::Wal::with_role(Publication::OfOutboxes, Role::Owner).await);
    polled_postgres: &[postgres::COMMON, postgres::POLLING].concat(),
        Site::of_tables(polled::Postgres::new().await, Columns::Mapped, RETENTION);
    binlog: &[mysql::COMMON, mysql::BINLOG].concat(),
        Site::of_log(log::Binlog::shared(PositionStore::Table).await);
    polled_mysql: &[mysql::COMMON, mysql::POLLING].concat(),
        Site::of_tables(polled::MySql::new().await, Columns::Mapped, RETENTION);
    change_tables: &[sqlserver::COMMON, sqlserver::CHANGE_TABLES].concat(),
        Site::of_log(log::ChangeTables::new(PositionStore::Table).await);
    polled_sql_server: &[sqlserver::COMMON, sqlserver::POLLING].concat(),
        Site::of_tables(polled::SqlServer::new().await, Columns::Mapped, RETENTION);
    cosmos_db: cosmos::POLLING,
        Site::of_tables(polled::Cosmos::new().await, Columns::Detected, RETENTION);
}
