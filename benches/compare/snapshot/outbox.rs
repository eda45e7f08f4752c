//! An outbox with existing rows in either database, and what its server shows about a relay.

use tokio_postgres::Client;

use crate::backlog::{Backlog, BacklogShape};
use crate::contender::{Contender, Goal, Relay};
use crate::run::BenchRun;
use crate::support::database::execute;
use crate::support::eventually;
use crate::testbed::Testbed;
use crate::{machine, mysql};

pub enum Outbox<'s> {
    Postgres(Box<Backlog<'s>>, Client),
    MySql(&'s mysql::Server, mysql::Session),
}

impl<'s> Outbox<'s> {
    pub async fn in_postgres(testbed: &'s Testbed, shape: BacklogShape) -> Self {
        let backlog = Backlog::create(testbed, shape, 1.0).await;
        let session = testbed.session(&backlog.database).await;
        // Otherwise the first contender would pay for the hint bits and the dirty pages.
        execute(&session, "VACUUM ANALYZE outbox").await;
        execute(&session, "CHECKPOINT").await;

        let outbox = Self::Postgres(Box::new(backlog), session);
        let size = outbox.texts("SELECT pg_size_pretty(pg_table_size('outbox'))");
        println!(
            "{} rows take {} in PostgreSQL.",
            shape.events,
            size.await[0]
        );
        outbox
    }

    pub async fn in_mysql(server: &'s mysql::Server, shape: BacklogShape) -> Self {
        server.create_tables(shape);
        server.insert_existing_rows(shape.events);
        Self::MySql(server, server.session().await)
    }

    pub fn database_name(&self) -> &'static str {
        match self {
            Self::Postgres(..) => "PostgreSQL",
            Self::MySql(..) => "MySQL",
        }
    }

    pub fn configure_relay(&self, run: &BenchRun<'_>, contender: Contender) -> Relay {
        match self {
            Self::Postgres(backlog, _) => {
                let link = run.testbed.main_link();
                let spec = run.relay_spec(link, &backlog.database, Goal::Snapshot);
                Relay::new(contender, &spec)
            }
            Self::MySql(server, _) => {
                mysql::configure_relay(run, server, contender, Goal::Snapshot)
            }
        }
    }

    /// Returns the values of a query's only column.
    async fn texts(&self, sql: &str) -> Vec<String> {
        match self {
            Self::Postgres(_, session) => {
                let rows = session.query(sql, &[]).await.expect("a result");
                rows.iter().map(|row| row.get(0)).collect()
            }
            Self::MySql(_, session) => session.texts(sql).await,
        }
    }

    /// Returns whether a relay is connected.
    pub async fn has_relay(&self) -> bool {
        let sql = match self {
            Self::Postgres(..) => {
                "SELECT pid::text FROM pg_stat_activity WHERE application_name <> ''"
            }
            Self::MySql(..) => {
                "SELECT user FROM performance_schema.processlist WHERE user = 'debezium'"
            }
        };
        !self.texts(sql).await.is_empty()
    }

    /// Names each transaction or statement that a migration of the outbox would wait for.
    pub async fn lock_holders(&self) -> Vec<String> {
        let sql = match self {
            Self::Postgres(..) => {
                "SELECT virtualtransaction FROM pg_locks WHERE relation = 'outbox'::regclass"
            }
            Self::MySql(..) => {
                "SELECT CONCAT(owner_thread_id, '/', owner_event_id) FROM performance_schema.metadata_locks \
                 WHERE object_schema = 'bench' AND object_name = 'outbox'"
            }
        };
        self.texts(sql).await
    }

    pub async fn temporary_bytes(&self) -> u64 {
        match self {
            Self::Postgres(..) => {
                let sql = "SELECT coalesce(sum(size), 0)::text FROM pg_ls_tmpdir()";
                self.texts(sql).await[0].parse().expect("a number")
            }
            Self::MySql(server, _) => server.temporary_bytes(),
        }
    }

    pub fn cpu_seconds(&self) -> f64 {
        match self {
            Self::Postgres(backlog, _) => {
                machine::family_cpu_seconds(backlog.testbed().postmaster())
            }
            Self::MySql(server, _) => server.cpu_seconds(),
        }
    }

    /// Removes what a stopped relay has left on the server, so that the next start is a first one.
    pub async fn forget_relay(&self) {
        eventually("the relay's sessions have ended", async || {
            if let Self::MySql(_, session) = self {
                session.disconnect_readers().await;
            }
            (!self.has_relay().await).then_some(())
        })
        .await;

        if let Self::Postgres(_, session) = self {
            // The backlog has a slot of its own, and outboxd's state is the publication's comment.
            let sql = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots \
                       WHERE database = current_database() AND slot_name <> database; \
                       COMMENT ON PUBLICATION bench IS NULL";
            execute(session, sql).await;
        }
    }

    pub async fn remove(self) {
        if let Self::Postgres(backlog, session) = self {
            drop(session);
            backlog.remove().await;
        }
    }
}
