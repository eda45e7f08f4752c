//! Contract tests for MySQL and MariaDB, with an account that has privileges only on the table.

mod locking;
mod reading;

use outboxd::internals::poll::{PollSource, Polling};

use super::{Fixture, MAX_ATTEMPTS, SqlFixture, contract_tests};
use crate::mysql::polling::Polled;
use crate::support::mysql::Server;
use crate::support::outboxd::Setup;

/// The keys and marks of the tables under test, by index.
const TABLES: [(&str, &str); 3] = [
    (
        "id bigint AUTO_INCREMENT PRIMARY KEY, message_id char(36) NOT NULL,
         processed_on_utc datetime(6), INDEX (processed_on_utc, id)",
        "",
    ),
    (
        "message_id binary(16) PRIMARY KEY, processed boolean NOT NULL DEFAULT false,
         INDEX (processed, created_at)",
        "",
    ),
    (
        "message_id varchar(36) CHARACTER SET latin1 NOT NULL, sent bit(1),
         PRIMARY KEY (message_id, created_at)",
        "PARTITION BY KEY (message_id) PARTITIONS 2",
    ),
];
const CONVENTIONAL: usize = 0;
const BINARY_KEY: usize = 1;
const COMPOSITE_KEY: usize = 2;

const MYSQL: bool = false;
const MARIADB: bool = true;

struct MySqlFixture<const IS_MARIADB: bool, const TABLE: usize = CONVENTIONAL>(Polled);

impl<const IS_MARIADB: bool, const TABLE: usize> MySqlFixture<IS_MARIADB, TABLE> {
    async fn on(server: &Server) -> Self {
        let (columns, options) = TABLES[TABLE];
        let ddl = format!(
            "CREATE TABLE outbox (
                partition_key varchar(64), payload json NOT NULL,
                created_at datetime(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6),
                attempts int NOT NULL DEFAULT 0, last_error varchar(500), {columns}
            ) {options}"
        );
        let mut table = Polled::without_topic(server, &ddl).await;
        table.set("max.attempts", &MAX_ATTEMPTS.to_string());
        table.set("keep.days", "7");
        Self(table)
    }

    /// Returns the SQL for an id that [`Fixture::insert`] has returned.
    fn literal(id: &str) -> String {
        match id.strip_prefix("\\x") {
            Some(digits) => format!("X'{digits}'"),
            None => format!("'{id}'"),
        }
    }

    /// Returns a new id, and the statement that inserts its row.
    fn insert_sql(key: &str) -> (String, String) {
        let id = uuid::Uuid::new_v4();
        let id = match TABLE {
            BINARY_KEY => format!("\\x{}", id.simple()),
            _ => id.to_string(),
        };
        let sql = format!(
            "INSERT INTO outbox (message_id, payload, partition_key) VALUES ({}, '{{}}', '{key}')",
            Self::literal(&id)
        );
        (id, sql)
    }
}

impl<const IS_MARIADB: bool, const TABLE: usize> Fixture for MySqlFixture<IS_MARIADB, TABLE> {
    const COLUMNS: [&str; 3] = ["message_id", "partition_key", "payload"];

    async fn create() -> Self {
        match IS_MARIADB {
            true => Self::on(&Server::shared_mariadb()).await,
            false => Self::on(&Server::shared()).await,
        }
    }

    fn settings(&self) -> (Box<dyn PollSource>, Polling) {
        load(&self.0.setup)
    }

    async fn insert(&self, key: &str) -> String {
        let (id, sql) = Self::insert_sql(key);
        self.0.execute(&sql).await;
        id
    }

    async fn set_payload(&self, id: &str, payload: &str) {
        let id = Self::literal(id);
        let update = format!("UPDATE outbox SET payload = '{payload}' WHERE message_id = {id}");
        self.0.execute(&update).await;
    }
}

impl<const IS_MARIADB: bool> SqlFixture for MySqlFixture<IS_MARIADB> {
    const STATE_COLUMNS: [&str; 3] = ["processed_on_utc", "attempts", "last_error"];

    fn connector(&self) -> Setup {
        Polled::connector(&self.0)
    }

    fn load_settings(setup: Setup) -> (Box<dyn PollSource>, Polling) {
        load(&setup)
    }
}

fn load(setup: &Setup) -> (Box<dyn PollSource>, Polling) {
    setup.load_config().into_polled()
}

/// Declares the tests of one server.
macro_rules! server_tests {
    ($server:ident: $($module:ident::$case:ident),*) => {
        use super::*;

        contract_tests!(MySqlFixture<$server>);
        contract_tests!(MySqlFixture<$server>:
            discard_and_retry_that_leave_row_dead_are_refused,
            value_that_column_cannot_hold_is_reported
        );
        $(
            #[tokio::test(flavor = "multi_thread")]
            async fn $case() {
                Box::pin($module::$case::<$server>()).await;
            }
        )*
    };
    ($server:ident) => {
        server_tests!($server:
            locking::inserts_are_neither_blocked_nor_awaited,
            locking::mark_holds_no_lock_while_it_waits_for_a_row,
            locking::instance_without_its_session_cannot_mark,
            locking::instances_in_different_modes_exclude_each_other,
            reading::keys_and_routes_are_compared_as_bytes,
            reading::row_that_commits_late_is_sent_and_not_overtaken,
            reading::large_rows_are_read_in_order_within_the_byte_limit,
            reading::mark_that_a_trigger_undoes_is_refused,
            reading::migration_is_noticed_before_rows_are_returned
        );
    };
}

mod on_mysql {
    server_tests!(MYSQL);

    mod binary_key {
        super::contract_tests!(super::MySqlFixture<{ super::MYSQL }, { super::BINARY_KEY }>);
    }
}

mod on_mariadb {
    server_tests!(MARIADB);

    mod composite_key {
        super::contract_tests!(super::MySqlFixture<{ super::MARIADB }, { super::COMPOSITE_KEY }>);
    }
}
