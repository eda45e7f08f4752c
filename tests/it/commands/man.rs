//! Tests of `outboxd man`.

use std::process::{Command, Stdio};

use crate::support::outboxd::{CommandOutput, list_commands};
use crate::support::runbook::create_bin_dir;
use crate::support::services::{scratch_dir, tool_path};

fn outboxd(arguments: &[&str]) -> CommandOutput {
    let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
    CommandOutput::from_output(command.args(arguments).output().expect("run outboxd"))
}

#[test]
fn every_command_has_a_page_that_man_formats_without_warnings() {
    // Follow the advice in the help, with the binary where `cargo install` puts it.
    let home = scratch_dir("man");
    std::fs::create_dir(home.join(".cargo")).expect("create Cargo's directory");
    let path = format!(
        "{}:/usr/bin:/bin",
        create_bin_dir(&home.join(".cargo")).display()
    );
    let shell = |line: &str| {
        let mut bash = Command::new("bash");
        bash.args(["-c", line]).env_clear().env("MANWIDTH", "120");
        bash.env("HOME", &home)
            .env("PATH", &path)
            .stdin(Stdio::null());
        let output = CommandOutput::from_output(bash.output().expect("run bash"));
        assert_eq!((output.code, output.stderr.as_str()), (0, ""), "{line}");
        output.stdout
    };
    shell(
        outboxd(&["man", "--help"])
            .stdout
            .lines()
            .last()
            .expect("a command"),
    );
    let dir = home.join(".cargo/share/man/man1");
    let main_page = std::fs::read_to_string(dir.join("outboxd.1")).expect("read the page");
    assert_eq!(outboxd(&["man"]).stdout.trim_end(), main_page.trim_end());

    let man = tool_path("man");
    let format = |page: &str| shell(&format!("{man:?} --warnings {page}"));
    let main_page = format("outboxd");
    let help = outboxd(&["--help"]).stdout;
    let commands = list_commands();
    assert!(commands.iter().any(|command| command == "run"), "{help}");
    for command in commands {
        assert!(
            main_page.contains(&format!("outboxd-{command}(1)")),
            "{command}"
        );
        assert!(
            dir.join(format!("outboxd-{command}.1")).exists(),
            "{command}"
        );
    }
    // The table of environment variables keeps its lines and columns.
    let row = help.lines().find(|line| line.starts_with("  OUTBOXD_LOG "));
    let row = row.expect("a row for OUTBOXD_LOG");
    assert!(main_page.contains(&format!("{row}\n")), "{main_page}");
    // man pads the spaces of a full line.
    let nested_page = format("outboxd-dead-discard");
    let nested_page = Vec::from_iter(nested_page.split_whitespace()).join(" ");
    for part in ["outboxd dead discard", "--reason", "outboxd manual"] {
        assert!(nested_page.contains(part), "{part}: {nested_page}");
    }
}
