//! Decides which commands may use the file that `init` has written without being told to.
//!
//! The working directory is easily the wrong one, so a command that can change anything needs its
//! file named. So does any command or flag that is not listed here.

use std::sync::atomic::{AtomicBool, Ordering};

use clap::ArgMatches;

static IS_PERMITTED: AtomicBool = AtomicBool::new(false);

/// Lets this process fall back to the file in the working directory, if its command only reads.
pub(in crate::cli) fn permit_if_read_only(matches: &ArgMatches) {
    IS_PERMITTED.store(is_read_only(matches), Ordering::Relaxed);
}

pub(super) fn is_permitted() -> bool {
    IS_PERMITTED.load(Ordering::Relaxed)
}

fn is_read_only(matches: &ArgMatches) -> bool {
    let Some((command, arguments)) = matches.subcommand() else {
        return false;
    };
    let lacks_flag = |flag: &str| matches!(arguments.try_get_one::<bool>(flag), Ok(Some(false)));

    match command {
        "adopt" | "check" | "explain" | "find" | "peek" | "report" | "runbook" | "status" => true,
        "audit" => lacks_flag("send"),
        "replay" | "setup" | "teardown" => lacks_flag("apply"),
        "dead" | "gaps" => arguments.subcommand_name() == Some("list"),
        _ => false,
    }
}
