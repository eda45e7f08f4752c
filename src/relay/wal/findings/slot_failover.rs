//! Reports an existing slot that contradicts `slot.failover=true`.

use super::conversion::unconverted_slot;
use crate::model::finding::{Finding, FindingSubject};
use crate::model::{advice, shell_word};
use crate::source::postgres::{SourceOptions, StreamFacts};

/// Prints the command instead of altering the slot, because Patroni stops copying a permanent slot
/// that becomes a failover slot, and the primary does not show whether this is one.
pub(super) fn check(stream: &StreamFacts, source: &SourceOptions) -> Option<Finding> {
    let slot = stream.slot.as_ref()?;
    if !source.failover || slot.failover != Some(false) {
        return None;
    }
    // The slot that replaces an invalidated or unconverted one gets the option.
    if slot.restart_lsn.is_none() || unconverted_slot(stream).is_some() {
        return None;
    }

    let finding = Finding::warning(
        format!(
            "slot.failover is true, but replication slot {} was created without it, so PostgreSQL does not \
             copy the slot to its standbys.",
            source.slot
        ),
        advice(format!(
            "if it is one of Patroni's permanent slots, remove the option; otherwise stop every replica of this \
             connector, run `{}`, and start them again",
            alteration_command(source)
        )),
    );
    Some(finding.about(FindingSubject::SlotWithoutFailover))
}

/// Returns the command that alters the slot. No SQL function does that, so it opens a replication
/// connection, which the connector's role may do.
fn alteration_command(source: &SourceOptions) -> String {
    let addresses = Vec::from_iter(source.servers.iter().map(|server| server.address()));
    let hosts = Vec::from_iter(addresses.iter().map(|address| address.host.as_str()));
    let ports = Vec::from_iter(addresses.iter().map(|address| address.port.to_string()));

    let mut connection = format!(
        "host={} port={} user={} dbname={} replication=database",
        connection_value(&hosts.join(",")),
        ports.join(","),
        connection_value(&source.user),
        connection_value(&source.database)
    );
    if addresses.len() > 1 {
        connection += " target_session_attrs=primary";
    }

    let statement = format!("ALTER_REPLICATION_SLOT \"{}\" (FAILOVER true)", source.slot);
    format!(
        "psql {} -c {}",
        shell_word(&connection),
        shell_word(&statement)
    )
}

/// Escapes a value of a libpq connection string.
fn connection_value(text: &str) -> String {
    let mut value = String::new();
    for character in text.chars() {
        if character.is_whitespace() || matches!(character, '\\' | '\'') {
            value.push('\\');
        }
        value.push(character);
    }
    value
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;
    use crate::source::postgres::ServerList;

    #[test]
    fn only_a_slot_that_contradicts_the_option_is_reported() {
        let mut stream = samples::facts().stream;
        let mut config = samples::config();

        // Slots have no such property before PostgreSQL 17.
        for (option, property, is_reported) in [
            (true, Some(false), true),
            (true, Some(true), false),
            (true, None, false),
            (false, Some(false), false),
            (false, Some(true), false),
        ] {
            config.source.failover = option;
            stream.slot.as_mut().unwrap().failover = property;
            assert_eq!(check(&stream, &config.source).is_some(), is_reported);
        }
    }

    #[test]
    fn command_finds_the_primary_and_keeps_names_as_text() {
        let mut config = samples::config();
        config.source.servers = ServerList::new("one,two", "5432,5433").unwrap();
        config.source.database = "my shop".to_owned();

        let command = alteration_command(&config.source);
        let expected = r"psql 'host=one,two port=5432,5433 user=relay dbname=my\ shop replication=database target_session_attrs=primary' -c ";
        assert!(command.starts_with(expected), "{command}");
    }
}
