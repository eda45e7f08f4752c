//! Groups the commands by task in `outboxd --help`.

use clap::Command;

/// The headings and their commands, in the order shown.
pub(super) const GROUPS: [(&str, &[&str]); 4] = [
    (
        "Everyday commands",
        &["run", "status", "check", "peek", "find", "health"],
    ),
    (
        "Setup commands",
        &["init", "setup", "explain", "adopt", "teardown"],
    ),
    (
        "Troubleshooting and repair commands",
        &[
            "runbook", "audit", "replay", "skip", "dead", "gaps", "report",
        ],
    ),
    (
        "Commands that generate files",
        &["alerts", "dashboard", "completions", "man"],
    ),
];

/// Returns the commands of a group.
pub(super) fn members<'a>(cli: &'a Command, names: &[&str]) -> Vec<&'a Command> {
    let commands = names.iter().filter_map(|name| cli.find_subcommand(name));
    commands.collect()
}

/// Replaces the list of commands, to which clap can give only one heading.
pub(super) fn apply(cli: Command) -> Command {
    let styles = cli.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let names = || GROUPS.iter().flat_map(|(_, names)| names.iter());
    let width = names().map(|name| name.len()).max().unwrap_or_default();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for command in members(&cli, names) {
            let name = command.get_name();
            let about = command.get_about().cloned().unwrap_or_default();
            let padding = " ".repeat(width - name.len());
            template += &format!("  {literal}{name}{literal:#}{padding}  {about}\n");
        }
    }
    template += "\nRun `outboxd help COMMAND` for a command's options and exit codes.\n";
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    // The man page has a single list, in the same order.
    cli.help_template(template).mut_subcommands(|command| {
        let position = names().position(|name| *name == command.get_name());
        command.display_order(position.unwrap_or_default())
    })
}
