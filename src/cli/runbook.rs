//! `outboxd runbook`: prints a runbook.

use std::path::PathBuf;

use clap::Args;
use url::Url;

use super::config_args::ConfigArgs;
use super::runbook_variables::runbook_variables;
use super::terminal::{Screen, render_markdown};
use super::{Exit, print_data, print_error};
use crate::model::Cause;
use crate::ops::{Runbook as Page, RunbookVariables};

const ALERT_RULES: &str = include_str!("monitoring/alerts.yml");

/// `outboxd runbook`
#[derive(Debug, Args)]
pub(super) struct RunbookArgs {
    /// A runbook's name, a cause such as event_rejected, an alert such as OutboxdSlotLost, or a link
    /// such as gap.md#republish-events or an alert's runbook_url. If omitted, the index is printed.
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// Connector configuration used to fill in the commands. Defaults to the same locations as
    /// `outboxd run`. If none is found, variables in the commands are left unexpanded.
    #[arg(value_name = "FILE")]
    connector: Option<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
}

impl RunbookArgs {
    pub(super) fn execute(self) -> Exit {
        let Some(page) = find_page(self.name.as_deref()) else {
            let available_names: Vec<&str> = Page::names().collect();
            let name = self.name.unwrap_or_default();
            let message = format!(
                "unknown runbook {name}; available runbooks: {}",
                available_names.join(", ")
            );
            return print_error(&message, Exit::Usage);
        };
        let has_explicit_file = self.connector.is_some();
        let variables = match self.sources.load(self.connector) {
            Ok(loaded) => runbook_variables(&loaded.config),
            // Print the runbook even if the configuration cannot be loaded.
            Err(error) => {
                if has_explicit_file {
                    print_error(&error, Exit::Clean);
                }
                RunbookVariables::new()
            }
        };

        let text = page.text(&variables);
        match Screen::stdout() {
            Some(screen) => {
                let describe = |link: &str| describe_link(page, link);
                Screen::print(&render_markdown(screen, &text, &describe));
            }
            None => print_data(&text.trim_end()),
        }
        Exit::Clean
    }
}

/// Looks up a runbook, or that of a cause or an alert. The index stands in if that has none.
fn find_page(name: Option<&str>) -> Option<Page> {
    if let Some(page) = Page::find(name) {
        return Some(page);
    }

    let name = name?;
    if let Some(cause) = Cause::find(name) {
        return Page::find(cause.runbook());
    }
    // An alert's link begins with any directory or URL that `outboxd alerts` was given.
    if let Some((_, file)) = name.rsplit_once('/') {
        return Page::find(Some(file));
    }
    find_page_of_alert(name)
}

fn find_page_of_alert(name: &str) -> Option<Page> {
    let (_, rule) = ALERT_RULES.split_once(&format!("- alert: {name}\n"))?;
    let (_, link) = rule.split_once("<<runbooks>>/")?;

    // A link that depends on the cause has a default page, or else none.
    let link = link.lines().next()?.trim_start_matches("<<cause-or>>");
    let link = link.replace("{{ end }}", "");
    Page::find(Some(link.as_str()).filter(|link| !link.starts_with("{{")))
}

/// Returns the command that prints the target of a link in `page`, or else its path in the manual.
fn describe_link(page: Page, link: &str) -> String {
    let target = Url::parse("file:///docs/runbooks/")
        .and_then(|directory| directory.join(&page.link()))
        .and_then(|base| base.join(link));
    let path = target.as_ref().ok().map(Url::as_str);
    let Some(path) = path.and_then(|path| path.strip_prefix("file:///")) else {
        return link.to_owned();
    };

    let name = match path.strip_prefix("docs/runbooks/") {
        Some(file) => file.replacen(".md", "", 1),
        None => path.replacen("docs/start/from-debezium.md", "debezium", 1),
    };
    if Page::find(Some(&name)).is_some() {
        format!("`outboxd runbook {name}`")
    } else {
        path.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cause_and_alert_names_a_runbook() {
        let link = |name| find_page(Some(name)).map(|page| page.link());
        for cause in Cause::ALL {
            assert_eq!(find_page(Some(cause.name())), Page::find(cause.runbook()));
        }
        for rule in ALERT_RULES.split("- alert: ").skip(1) {
            let name = rule.lines().next().unwrap();
            assert!(link(name).is_some(), "{name}");
        }

        for (name, expected) in [
            ("event_rejected", Some("poison-event.md")),
            ("OutboxdPoisonEvent", Some("poison-event.md")),
            ("OutboxdDeadRows", Some("poison-event.md#dead-rows")),
            ("OutboxdNotReady", Some("README.md")),
            ("Outboxd", None),
            ("docs/runbooks/README.md", Some("README.md")),
            (
                "https://wiki.example/ops/poison-event.md#dead-rows",
                Some("poison-event.md#dead-rows"),
            ),
            ("runbooks/none.md", None),
        ] {
            assert_eq!(link(name).as_deref(), expected, "{name}");
        }
    }

    #[test]
    fn link_becomes_a_command_or_a_path() {
        let page = Page::find(Some("gap#republish-events")).unwrap();
        for (link, expected) in [
            ("restart.md", "`outboxd runbook restart`"),
            (
                "#republish-events",
                "`outboxd runbook gap#republish-events`",
            ),
            ("../start/from-debezium.md", "`outboxd runbook debezium`"),
            ("../operate/state.md#dumps", "docs/operate/state.md#dumps"),
            ("https://example.com/a", "https://example.com/a"),
        ] {
            assert_eq!(describe_link(page, link), expected);
        }
    }
}
