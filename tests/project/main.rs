//! Checks of the project's structure, manual, test vectors and command line. They need no servers.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    reason = "tests fail by panicking and print their measurements"
)]

#[path = "../support/guide/blocks.rs"]
mod blocks;
#[path = "../support/vector_files.rs"]
mod vector_files;

mod architecture;
mod cli;
mod guarantees;
mod guide_blocks;
mod pages;
mod vectors;

use std::path::Path;

/// Returns the root of the source checkout.
fn project_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}
