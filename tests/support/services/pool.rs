//! A pool of PostgreSQL servers, each used by one test process at a time.
//!
//! Concurrent tests on one server interfere with each other: creating a slot waits for every open
//! transaction, and every slot decodes the WAL of all databases. `dev/with-services` stops the
//! servers at the end of the run.

use std::fs::{File, TryLockError};
use std::path::PathBuf;
use std::sync::OnceLock;

use super::{postgres_version, run_dir, start_postgres};

/// A server reserved for this process until it exits.
pub(super) struct PooledServer {
    pub(super) port: u16,
    pub(super) ca: PathBuf,
    _lock: File,
}

/// Returns this process's server. The pool grows if all servers are in use.
pub(super) fn borrow_postgres() -> &'static PooledServer {
    static SERVER: OnceLock<PooledServer> = OnceLock::new();
    SERVER.get_or_init(|| {
        (0..usize::MAX)
            .find_map(try_borrow)
            .expect("borrow a server")
    })
}

fn try_borrow(index: usize) -> Option<PooledServer> {
    let dir = run_dir().join(match index {
        // The server that `dev/with-services` started.
        0 => "postgres".to_owned(),
        _ => format!("pg-pool-{index}"),
    });
    let lock = File::create(dir.with_extension("lock")).expect("create the lock file");
    match lock.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return None,
        Err(error) => panic!("cannot lock {}: {error}", dir.display()),
    }
    if !dir.join("port").exists() {
        start_postgres(&dir, &["--version", &postgres_version().to_string()], &[]);
    }
    let port = std::fs::read_to_string(dir.join("port")).expect("read the port");
    Some(PooledServer {
        port: port.trim().parse().expect("parse the port"),
        ca: dir.join("certs/ca.pem"),
        _lock: lock,
    })
}
