//! A pool of PostgreSQL servers, each used by one test process at a time.
//!
//! Concurrent tests on one server interfere with each other: creating a slot waits for every open
//! transaction, and every slot decodes the WAL of all databases. `dev/with-services` stops the
//! servers at the end of the run.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use super::{postgres_version, required_env, start_postgres};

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
    let dir = Path::new(&required_env("OUTBOXD_TEST_DIR")).join(format!("pg-pool-{index}"));
    let lock = File::create(dir.with_extension("lock")).expect("create the lock file");
    match lock.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return None,
        Err(error) => panic!("cannot lock {}: {error}", dir.display()),
    }
    let (port, ca) = match index {
        // The server that `dev/with-services` started.
        0 => (
            required_env("OUTBOXD_TEST_PG_PORT")
                .parse()
                .expect("parse the port"),
            required_env("OUTBOXD_TEST_PG_CA").into(),
        ),
        _ => (start_once(&dir), dir.join("certs/ca.pem")),
    };
    Some(PooledServer {
        port,
        ca,
        _lock: lock,
    })
}

/// Starts the server in the given directory unless an earlier test did, and returns its port.
fn start_once(dir: &Path) -> u16 {
    let port_file = dir.with_extension("started");
    if let Ok(port) = std::fs::read_to_string(&port_file) {
        return port.parse().expect("parse the port");
    }
    let port = start_postgres(dir, &["--version", &postgres_version().to_string()], &[]);
    std::fs::write(port_file, port.to_string()).expect("record the port");
    port
}
