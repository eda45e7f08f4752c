//! Occupies a test's replication slot with `pg_recvlogical`.

use std::process::{Child, Command, Stdio};

use super::database::TestDatabase;
use super::eventually;

/// A `pg_recvlogical` process that reads from the slot until dropped.
pub struct CompetingReader(Child);

impl CompetingReader {
    /// Starts the process and waits until it has acquired the slot.
    pub async fn start(database: &TestDatabase) -> Self {
        Self::start_as(database, "pg_recvlogical").await
    }

    /// Like [`Self::start`], with this `application_name`.
    pub async fn start_as(database: &TestDatabase, application: &str) -> Self {
        let name = &database.name;
        let port = database.services.pg_port.to_string();
        let reader = Command::new("pg_recvlogical")
            .args(["-h", "localhost", "-p", &port, "-U", "postgres"])
            .args(["-d", name, "-S", name, "--start", "-f", "-"])
            .args(["-o", "proto_version=1", "-o"])
            .arg(format!("publication_names={name}"))
            .env("PGPASSWORD", "postgres")
            .env("PGAPPNAME", application)
            .stdout(Stdio::null())
            .spawn()
            .expect("start pg_recvlogical");
        let reader = Self(reader);
        eventually("pg_recvlogical acquires the slot", async || {
            (database.slot_column("active").await? == "true").then_some(())
        })
        .await;
        reader
    }
}

impl Drop for CompetingReader {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
