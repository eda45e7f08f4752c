//! Tests for the command-line definition and its generated reference.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;

use super::*;

fn project_path(file: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

#[test]
fn cli_definition_is_valid() {
    Cli::command().debug_assert();
}

/// Renders the help of every command as a Markdown page.
fn render_reference() -> String {
    let mut cli = Cli::command().term_width(100).disable_help_subcommand(true);
    cli.build();
    let mut page =
        "# Commands\n\nThe output of `outboxd --help` and `outboxd COMMAND --help`.\n".to_owned();
    let mut add = |title: &str, help: String| {
        write!(page, "\n## {title}\n\n```\n").unwrap();
        for line in help.trim_end().lines() {
            writeln!(page, "{}", line.trim_end()).unwrap();
        }
        page.push_str("```\n");
    };
    add("outboxd", cli.render_long_help().to_string());
    for command in cli.get_subcommands() {
        add_help(
            command,
            &format!("outboxd {}", command.get_name()),
            &mut add,
        );
    }
    page
}

/// Adds the help of a command and its subcommands.
fn add_help(command: &clap::Command, title: &str, add: &mut dyn FnMut(&str, String)) {
    // The global option is documented once, at the top of the page.
    let mut documented_command = command
        .clone()
        .term_width(100)
        .mut_arg("log_format", |argument| argument.hide(true));
    add(title, documented_command.render_long_help().to_string());
    for subcommand in command.get_subcommands() {
        add_help(
            subcommand,
            &format!("{title} {}", subcommand.get_name()),
            add,
        );
    }
}

#[test]
fn command_reference_is_up_to_date() {
    let generated_path = project_path("target/commands.md");
    // The directory may not exist if Cargo uses a different target directory.
    std::fs::create_dir_all(project_path("target")).unwrap();
    std::fs::write(&generated_path, render_reference()).unwrap();
    let committed = std::fs::read_to_string(project_path("docs/commands.md")).unwrap_or_default();
    assert!(
        committed == render_reference(),
        "docs/commands.md is out of date; replace it with {}",
        generated_path.display()
    );
}

/// Collects the environment variable names that appear as string literals in a directory tree.
fn collect_variables(dir: &Path, variables: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect_variables(&path, variables);
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let literals = text.split('"').filter(|word| {
            let prefix = word.split('_').next().unwrap_or_default();
            ["OUTBOXD", "AZURE", "AWS", "IDENTITY"].contains(&prefix)
                && word.contains('_')
                && word.chars().all(|c| c.is_ascii_uppercase() || c == '_')
        });
        variables.extend(literals.map(str::to_owned));
    }
}

#[test]
fn help_lists_every_environment_variable() {
    let mut variables = BTreeSet::new();
    collect_variables(&project_path("src"), &mut variables);
    // Exclude build-time and test-only variables, and a SASL mechanism name.
    for excluded in [
        "OUTBOXD_COMMIT",
        "OUTBOXD_TEST_HURRY",
        "OUTBOXD_TEST_RARE_CHECKS",
        "OUTBOXD_TEST_LIMIT_DIVISOR",
        "OUTBOXD_TEST_REMOTE_CLIENTS",
        "OUTBOXD_TEST_UPDATE_SNAPSHOTS",
        "OUTBOXD_TEST_SIMULATION_SEEDS",
        "AWS_MSK_IAM",
    ] {
        assert!(variables.remove(excluded), "{excluded}");
    }
    assert!(variables.len() > 15, "{variables:?}");
    let missing: Vec<_> = variables
        .iter()
        .filter(|name| !ENVIRONMENT_HELP.contains(*name))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}
