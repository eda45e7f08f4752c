//! Reads the test vectors that `make vectors` can replace with random ones.

use std::path::{Path, PathBuf};

/// Returns a file of `tests/data/vectors`, or of the directory that `OUTBOXD_VECTORS` names.
pub fn read(name: &str) -> String {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/vectors");
    let dir = std::env::var_os("OUTBOXD_VECTORS").map_or(stored, PathBuf::from);
    std::fs::read_to_string(dir.join(name)).expect(name)
}
