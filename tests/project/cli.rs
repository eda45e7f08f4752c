//! Runs the commands that need neither a database nor a broker.

mod check;
mod completions;
mod configuration;
mod generated_files;
mod local_file;

use std::process::Command;

/// The exit code and output of a finished command.
#[derive(Debug)]
struct Output {
    code: i32,
    stdout: String,
    stderr: String,
}

fn outboxd() -> Command {
    Command::new(env!("CARGO_BIN_EXE_outboxd"))
}

fn run(command: &mut Command) -> Output {
    let output = command.output().expect("start the command");
    Output {
        code: output.status.code().expect("an exit code"),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}
