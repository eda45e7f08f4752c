//! Makes physical copies of a dedicated server: a standby to fail over to, or files to restore.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use super::{DedicatedPostgres, scratch_dir};
use crate::support::database::{connect, execute};
use crate::support::{WAIT_TIMEOUT, sleep_poll_interval};

/// Copies the data directory, except for WAL segments, replication slots and the PID file.
const COPY_DATA_DIR: &str = r#"tar -C "$0" --exclude='./pg_wal/0*' --exclude='./pg_replslot/*' \
    --exclude=./postmaster.pid -c . | tar -C "$1" -x"#;

impl DedicatedPostgres {
    /// Shuts the server down cleanly and replaces it, at the same address, with a promoted standby
    /// that has all its WAL. A standby has no slots, so only `slots` are copied to it, as some
    /// failover tools do. `settings` are as for [`Self::start_with`].
    pub async fn fail_over_to_standby(&self, slots: &[&str], settings: &[&str]) {
        let standby = self.start_standby().await;
        // A fast shutdown completes only after the standby has received all WAL.
        tokio::task::block_in_place(|| self.stop("fast"));
        execute(
            &connect(standby.port, "postgres").await,
            "SELECT pg_promote()",
        )
        .await;
        tokio::task::block_in_place(|| {
            standby.stop("fast");
            let (old, new) = (self.data_dir(), standby.data_dir());
            for slot in slots {
                let slot = Path::new("pg_replslot").join(slot);
                std::fs::rename(old.join(&slot), new.join(&slot)).expect("move the slot");
            }
            // A copied slot needs the old WAL segments and logical snapshots.
            for dir in ["pg_wal", "pg_logical/snapshots"] {
                move_missing_files(&old.join(dir), &new.join(dir));
            }
            std::fs::remove_dir_all(&old).expect("remove the old data directory");
            std::fs::rename(&new, &old).expect("move the standby's data directory");
            self.restart(settings);
        });
    }

    /// Starts a standby that streams from this server.
    pub async fn start_standby(&self) -> Self {
        let dir = scratch_dir("pg");
        let data_dir = dir.join("data");
        std::fs::create_dir(&data_dir).expect("create the standby's data directory");
        self.chown_to_server(&dir);
        let session = connect(self.port, "postgres").await;
        let (start, stop) = match super::postgres_version() {
            ..15 => (
                "pg_start_backup('standby', true, false)",
                "pg_stop_backup(false)",
            ),
            _ => ("pg_backup_start('standby', true)", "pg_backup_stop()"),
        };
        execute(&session, &format!("SELECT {start}")).await;
        // Files that disappear during the copy are handled by WAL replay.
        let copied = Command::new("sh")
            .args(["-c", COPY_DATA_DIR])
            .args([&self.data_dir(), &data_dir])
            .stderr(Stdio::null())
            .status();
        assert!(
            copied.expect("run sh").success(),
            "failed to copy the data directory"
        );
        let label = session
            .query_one(&format!("SELECT labelfile FROM {stop}"), &[])
            .await
            .expect("stop the backup");
        for (name, content) in [("backup_label", label.get(0)), ("standby.signal", "")] {
            let file = data_dir.join(name);
            std::fs::write(&file, content).expect("write the file");
            self.chown_to_server(&file);
        }
        let certificates = Command::new("cp")
            .arg("-a")
            .args([self.certificates_dir(), dir.join("certs")])
            .status();
        assert!(certificates.expect("run cp").success());
        let primary = format!(
            "primary_conninfo=host={} port={} user=postgres dbname=postgres",
            self.dir.display(),
            self.port
        );
        let standby = tokio::task::block_in_place(|| Self::start_in(dir, &[&primary]));
        let streaming_query = "SELECT FROM pg_stat_replication WHERE application_name = 'walreceiver' AND state = 'streaming'";
        // Avoid an async closure here, because the future must be `Send` for every lifetime.
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while session
            .query(streaming_query, &[])
            .await
            .expect("query pg_stat_replication")
            .is_empty()
        {
            assert!(Instant::now() < deadline, "the standby is not streaming");
            sleep_poll_interval().await;
        }
        standby
    }

    /// Restarts the server, and returns a copy of its files from while it was stopped.
    pub fn copy_files(&self) -> PathBuf {
        let copy = self.dir.join("copy");
        self.stop("fast");
        let status = Command::new("cp")
            .arg("-a")
            .args([&self.data_dir(), &copy])
            .status();
        assert!(status.expect("run cp").success());

        self.restart(&[]);
        copy
    }

    /// Restarts the server from such a copy.
    pub fn restore_files(&self, copy: &Path) {
        self.stop("fast");
        std::fs::remove_dir_all(self.data_dir()).expect("remove the data directory");
        std::fs::rename(copy, self.data_dir()).expect("move the copy");
        self.restart(&[]);
    }

    /// Transfers ownership of a file created by root to the server's user.
    fn chown_to_server(&self, path: &Path) {
        let dir = std::fs::metadata(&self.dir).expect("read the directory metadata");
        chown(path, Some(dir.uid()), Some(dir.gid())).expect("change the file's owner");
    }
}

/// Moves the files that do not exist in `to` yet.
fn move_missing_files(from: &Path, to: &Path) {
    for file in std::fs::read_dir(from).expect("read the directory") {
        let file = file.expect("read a directory entry");
        let target = to.join(file.file_name());
        if !target.exists() {
            std::fs::rename(file.path(), target).expect("move the file");
        }
    }
}
