//! Tests of `outboxd completions`.

use std::path::Path;
use std::process::Command;

use super::{Output, outboxd, run};

fn completions(argument: &str) -> Output {
    run(outboxd().args(["completions", argument]))
}

#[test]
fn line_from_help_enables_completion_in_bash() {
    let help = completions("--help").stdout;
    let mut lines = help.lines();
    let startup = lines.find_map(|line| line.trim().strip_prefix("~/.bashrc"));
    let startup = startup.expect("a line for bash");
    // Calls the registered function as bash does when Tab is pressed.
    let script = format!(
        r#"{startup}
        [[ "$(complete -p outboxd)" =~ -F\ ([^ ]+) ]] || exit 1
        COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
        "${{BASH_REMATCH[1]}}" outboxd "${{COMP_WORDS[-1]}}" "${{COMP_WORDS[-2]}}"
        echo "${{COMPREPLY[*]}}""#
    );
    let bin_dir = Path::new(env!("CARGO_BIN_EXE_outboxd")).parent().unwrap();
    let path = std::env::var("PATH").expect("PATH");
    for (typed, expected) in [
        ("outboxd ru", "run runbook"),
        ("outboxd run --wo", "--worker"),
        ("outboxd dead re", "retry"),
        ("outboxd --log-format j", "json"),
    ] {
        let mut bash = Command::new("bash");
        bash.args(["-c", &script, "bash"]).args(typed.split(' '));
        bash.env("PATH", format!("{}:{path}", bin_dir.display()));
        let output = run(&mut bash);
        assert_eq!(output.stdout.trim(), expected, "{typed}: {output:?}");
    }
}

#[test]
fn other_shells_get_commands_and_options() {
    for shell in ["zsh", "fish", "powershell", "elvish"] {
        let output = completions(shell);
        assert_eq!(output.code, 0, "{output:?}");
        assert!(output.stdout.contains("replay") && output.stdout.contains("env-file"));
    }
    let unknown = completions("csh");
    assert!(
        unknown.code == 2 && unknown.stderr.contains("bash"),
        "{unknown:?}"
    );
}
