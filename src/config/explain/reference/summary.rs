//! Renders docs/reference/debezium-options.md, which groups the options that outboxd treats alike.

use super::{DEBEZIUM_INTRODUCTION, SECTIONS, SOURCES_LEGEND, format_cells};
use crate::config::options::{OptionRow, PropertyStatus, ROWS, Status};

const LEGEND: &str = "\
Honoured options are listed by the sources that they apply to, with the default in parentheses. The other options are grouped by \
the reason why outboxd does not follow them. `outboxd explain --all` prints the description, the default and the sources of every option.";

pub(crate) fn debezium_options() -> String {
    let mut page = format!("{DEBEZIUM_INTRODUCTION}\n\n{LEGEND}\n\n{SOURCES_LEGEND}\n");
    for (section, title, intro) in SECTIONS {
        let rows = ROWS.iter().filter(|row| row.section == section);
        let (honoured, others): (Vec<_>, Vec<_>) =
            rows.partition(|row| row.status == Status::Honoured);

        page += &format!("\n## {title}\n\n{intro}\n\n**Honoured:**\n\n");
        for (sources, names) in group_names(&honoured, write_sources) {
            page += &format!("- For {sources}: {names}\n");
        }

        page += "\n**Notes on honoured options:**\n\n";
        for row in honoured.iter().filter(|row| needs_note(row)) {
            let [key, ..] = format_cells(row);
            page += &format!("- {key}: {}\n", write_note(row));
        }

        page += "\n**Other options:**\n\n";
        for (reason, names) in group_names(&others, write_reason) {
            page += &format!("- {names}: {reason}\n");
        }
    }
    page
}

/// Groups the options' names by a text about them, in the order of each text's first use.
fn group_names(rows: &[&OptionRow], describe: fn(&OptionRow) -> String) -> Vec<(String, String)> {
    let mut groups: Vec<(String, String)> = Vec::new();
    for row in rows {
        let (text, name) = (describe(row), format_name(row));
        match groups.iter_mut().find(|(known, _)| *known == text) {
            Some((_, names)) => *names += &format!(", {name}"),
            None => groups.push((text, name)),
        }
    }
    groups
}

/// Returns an option's key, with its default if that has an effect.
fn format_name(row: &OptionRow) -> String {
    let [key, default, _, effects, _] = format_cells(row);
    let has_effect =
        effects.contains(PropertyStatus::Honoured.label()) || effects.contains("only the default");
    if has_effect && !default.is_empty() {
        format!("{key} ({default})")
    } else {
        key
    }
}

fn write_sources(row: &OptionRow) -> String {
    let [_, _, sources, ..] = format_cells(row);
    if sources == "all" {
        "all sources".to_owned()
    } else {
        sources
    }
}

/// The first sentence of a description says what the option is. Limits and differences follow it.
fn has_details(row: &OptionRow) -> bool {
    row.meaning.contains(". ")
}

fn needs_note(row: &OptionRow) -> bool {
    has_details(row) || write_note(row) != row.meaning
}

/// Returns the description of an honoured option, followed by its exceptions.
fn write_note(row: &OptionRow) -> String {
    let [.., effects, _] = format_cells(row);
    match effects.split_once(". ") {
        Some((_, exceptions)) => format!("{} {exceptions}.", row.meaning),
        None => row.meaning.to_owned(),
    }
}

fn write_reason(row: &OptionRow) -> String {
    let [.., effects, _] = format_cells(row);
    // Some reasons begin with the same words as the status.
    let effects = effects.replace("no effect here: has no effect", "no effect");
    if has_details(row) {
        format!("{effects}. {}", row.meaning)
    } else {
        format!("{effects}.")
    }
}

#[test]
fn every_option_is_named_in_its_section() {
    let page = debezium_options();
    for ((section, ..), text) in SECTIONS.iter().zip(page.split("\n## ").skip(1)) {
        for row in ROWS.iter().filter(|row| row.section == *section) {
            let [key, ..] = format_cells(row);
            assert!(text.contains(&key), "{key}");
        }
    }
}
