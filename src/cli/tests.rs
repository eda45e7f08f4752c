use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;

use clap::CommandFactory;

use super::*;

fn project(file: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

#[test]
fn the_command_line_is_consistent() {
    Arguments::command().debug_assert();
}

/// Every command's help, as a page.
fn reference() -> String {
    let mut program = Arguments::command()
        .term_width(100)
        .disable_help_subcommand(true);
    program.build();
    let mut page =
        "# Commands\n\nWhat `outboxd --help` and `outboxd COMMAND --help` print.\n".to_owned();
    let mut add = |title: &str, help: String| {
        write!(page, "\n## {title}\n\n```\n").unwrap();
        for line in help.trim_end().lines() {
            writeln!(page, "{}", line.trim_end()).unwrap();
        }
        page.push_str("```\n");
    };
    add("outboxd", program.render_long_help().to_string());
    for command in program.get_subcommands() {
        describe(
            command,
            &format!("outboxd {}", command.get_name()),
            &mut add,
        );
    }
    page
}

/// A command's help, and that of the commands below it.
fn describe(command: &clap::Command, title: &str, add: &mut dyn FnMut(&str, String)) {
    // It stands above, once.
    let mut shown = command
        .clone()
        .term_width(100)
        .mut_arg("log_format", |argument| argument.hide(true));
    add(title, shown.render_long_help().to_string());
    for below in command.get_subcommands() {
        describe(below, &format!("{title} {}", below.get_name()), add);
    }
}

#[test]
fn the_commands_are_written_down() {
    let made = project("target/commands.md");
    // Cargo can be told to build elsewhere.
    std::fs::create_dir_all(project("target")).unwrap();
    std::fs::write(&made, reference()).unwrap();
    let written = std::fs::read_to_string(project("docs/commands.md")).unwrap_or_default();
    assert!(
        written == reference(),
        "docs/commands.md is not what the program says: copy {} there",
        made.display()
    );
}

/// The names of variables that stand in the program's own files.
fn variables_in(folder: &Path, found: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            variables_in(&path, found);
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let quoted = text.split('"').filter(|word| {
            let family = word.split('_').next().unwrap_or_default();
            ["OUTBOXD", "AZURE", "AWS", "IDENTITY"].contains(&family)
                && word.contains('_')
                && word.chars().all(|c| c.is_ascii_uppercase() || c == '_')
        });
        found.extend(quoted.map(str::to_owned));
    }
}

#[test]
fn the_help_names_every_variable_that_is_read() {
    let mut read = BTreeSet::new();
    variables_in(&project("src"), &mut read);
    // Those of the build and of the tests, and the name of a login.
    for ours in [
        "OUTBOXD_COMMIT",
        "OUTBOXD_TEST_HURRY",
        "OUTBOXD_TEST_REMOTE_CLIENTS",
        "AWS_MSK_IAM",
    ] {
        assert!(read.remove(ours), "{ours}");
    }
    assert!(read.len() > 15, "{read:?}");
    let missing: Vec<_> = read
        .iter()
        .filter(|name| !ENVIRONMENT.contains(*name))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}
