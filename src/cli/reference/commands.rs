//! Renders the help of every command as docs/reference/commands.md.

use clap::{Arg, Command};

use super::{format_table, join_sentences};
use crate::cli::definition;
use crate::cli::groups::{GROUPS, members};

/// The number of commands from which an option is described once, instead of with each of them.
const MIN_SHARING_COMMANDS: usize = 3;

/// An argument's syntax and description.
type Row = [String; 2];

pub(super) fn render() -> String {
    let mut cli = definition().disable_help_subcommand(true);
    cli.build();
    let mut page = "# Commands\n\n`outboxd help COMMAND` and the man pages have the same text. \
                    `outboxd --version` prints the version and the commit.\n"
        .to_owned();
    let index = GROUPS.map(|(heading, names)| {
        let links = names.iter().map(|it| format!("[`{it}`](#outboxd-{it})"));
        [heading.to_owned(), Vec::from_iter(links).join(", ")]
    });
    page += &format_table(["Group", "Commands"], index);

    let shared = find_shared_options(&cli);
    page += "\n## Shared options\n\nEvery command takes `--log-format` and `--verbose`. The section of each command \
             says which of the others it takes.\n";
    let global = cli.get_arguments().filter(|it| it.is_global_set());
    let rows = global.map(describe).chain(shared.iter().cloned());
    page += &format_table(["Option", "Description"], rows);
    page += "\n## Environment\n";
    page += &format_notes(&cli);
    for (heading, names) in GROUPS {
        page += &format!("\n## {heading}\n");
        for command in members(&cli, names).into_iter().flat_map(with_descendants) {
            page += &format_command(command, &shared);
        }
    }
    page
}

fn with_descendants(command: &Command) -> Vec<&Command> {
    let descendants = command.get_subcommands().flat_map(with_descendants);
    [command].into_iter().chain(descendants).collect()
}

/// Returns the arguments of a command, apart from those that every command has.
fn own_arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|argument| {
        !argument.is_global_set() && !argument.is_hide_set() && argument.get_id() != "help"
    })
}

fn find_shared_options(cli: &Command) -> Vec<Row> {
    let arguments = with_descendants(cli).into_iter().flat_map(own_arguments);
    let rows = Vec::from_iter(arguments.filter(|it| !it.is_positional()).map(describe));
    let mut shared = Vec::new();
    for row in &rows {
        let commands = rows.iter().filter(|other| *other == row).count();
        if commands >= MIN_SHARING_COMMANDS && !shared.contains(row) {
            shared.push(row.clone());
        }
    }
    shared
}

fn describe(argument: &Arg) -> Row {
    let mut syntax = format!("`{argument}`");
    for alias in argument.get_visible_aliases().unwrap_or_default() {
        syntax += &format!(", `--{alias}`");
    }
    let help = argument.get_long_help().or(argument.get_help());
    let mut sentences = vec![help.map(ToString::to_string).unwrap_or_default()];
    if argument.get_action().takes_values() {
        let values = Vec::from_iter(argument.get_possible_values().iter().map(|value| {
            let help = value.get_help().map(|help| format!(" ({help})"));
            format!("`{}`{}", value.get_name(), help.unwrap_or_default())
        }));
        if !values.is_empty() {
            sentences.push(format!("Values: {}", values.join(", ")));
        }
        for default in argument.get_default_values() {
            sentences.push(format!("Default: `{}`", default.to_string_lossy()));
        }
    }
    [syntax, join_sentences(&sentences)]
}

fn format_command(command: &Command, shared: &[Row]) -> String {
    let name = command.get_bin_name().unwrap();
    let about = command.get_long_about().or(command.get_about()).unwrap();
    let about = join_sentences(&[about.to_string()]);
    let usage = command.clone().render_usage().to_string();
    let usage = usage.trim_start_matches("Usage: ");
    let mut text = format!("\n### {name}\n\n```text\n{usage}\n```\n\n{about}\n");
    let rows = own_arguments(command).map(describe);
    let (common, own): (Vec<Row>, Vec<Row>) = rows.partition(|row| shared.contains(row));
    if !own.is_empty() {
        text += &format_table(["Argument", "Description"], own);
    }
    if !common.is_empty() {
        let names = common
            .iter()
            .map(|[syntax, _]| match syntax.split_once(' ') {
                Some((name, _)) => format!("{name}`"),
                None => syntax.clone(),
            });
        let names = Vec::from_iter(names).join(", ");
        text += &format!("\n[Shared options](#shared-options): {names}.\n");
    }
    text + &format_notes(command)
}

/// Formats the text that follows the options in the help, keeping its columns.
fn format_notes(command: &Command) -> String {
    let notes = command.get_after_long_help().or(command.get_after_help());
    notes.map_or_else(String::new, |notes| {
        format!("\n```text\n{}\n```\n", notes.to_string().trim_end())
    })
}
