//! The `outboxd` binary, a thin wrapper around the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    outboxd::main()
}
