//! `outboxd::cli` as released in 7c445c1. Never edit this file.

use std::fmt::Debug;
use std::process::ExitCode;

use outboxd::cli;
use outboxd::cli::Exit;

enumeration!(Exit {
    Clean,
    Failed,
    Usage,
    Preflight
});
implements!(ExitCode: From<Exit>);
implements!(Exit: Copy + Debug + Eq + Send + Sync);

function!(cli::main() -> ExitCode);
