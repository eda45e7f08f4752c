//! A pool of PostgreSQL servers, each used by one test process at a time.
//!
//! Concurrent tests on one server disturb each other: creating a slot waits for every open transaction,
//! and every slot decodes the WAL of all databases. `dev/with-services` stops the servers at the end.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use super::{dev_postgres, postgres_version, variable};

/// A server that no other process uses until this one ends.
pub(super) struct PooledServer {
    pub(super) port: u16,
    pub(super) ca: PathBuf,
    _lock: File,
}

/// This process's server. The pool grows when all are in use.
pub(super) fn borrow_postgres() -> &'static PooledServer {
    static SERVER: OnceLock<PooledServer> = OnceLock::new();
    SERVER.get_or_init(|| (0..usize::MAX).find_map(try_borrow).expect("a server"))
}

fn try_borrow(index: usize) -> Option<PooledServer> {
    let folder = Path::new(&variable("OUTBOXD_TEST_DIR")).join(format!("pg-pool-{index}"));
    let lock = File::create(folder.with_extension("lock")).expect("a lock file");
    match lock.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return None,
        Err(error) => panic!("cannot lock {}: {error}", folder.display()),
    }
    let (port, ca) = match index {
        // The server that `dev/with-services` started.
        0 => (
            variable("OUTBOXD_TEST_PG_PORT").parse().expect("a port"),
            variable("OUTBOXD_TEST_PG_CA").into(),
        ),
        _ => (start_once(&folder), folder.join("certs/ca.pem")),
    };
    Some(PooledServer {
        port,
        ca,
        _lock: lock,
    })
}

/// Starts the server in this folder unless an earlier test did; returns its port.
fn start_once(folder: &Path) -> u16 {
    let started = folder.with_extension("started");
    if let Ok(port) = std::fs::read_to_string(&started) {
        return port.parse().expect("a port");
    }
    let port = dev_postgres(folder, &["--version", &postgres_version().to_string()], &[]);
    std::fs::write(started, port.to_string()).expect("record the port");
    port
}
