//! Findings about whether `outboxd peek --follow` is harmless, and sees every event.

use super::server::{check_wal_level, parse_standby_names, raise_slot_limit};
use crate::model::finding::Finding;
use crate::model::{advice, list_names};
use crate::source::postgres::{FollowerSession, ServerFacts, SourceOptions, StreamFacts};
use crate::source::table::CapturedTable;

/// Returns why the server has no room for a follower, which must leave a slot and a walsender free.
/// `is_counted` says whether the facts include the follower's own.
pub(in crate::relay::wal) fn check_capacity(
    server: &ServerFacts,
    is_counted: bool,
) -> Option<Finding> {
    let level = check_wal_level(server);
    if level.is_failure() {
        return Some(level);
    }

    let own = i64::from(!is_counted);
    let slots = server.number("max_replication_slots").unwrap_or_default();
    if server.slots + own >= slots {
        return Some(Finding::error(
            format!(
                "Following needs a temporary replication slot, and does not take the last free one, \
                 which a relay or a standby may need (max_replication_slots={slots})."
            ),
            raise_slot_limit(slots),
        ));
    }

    let senders = server.number("max_wal_senders").unwrap_or_default();
    (server.walsenders + own >= senders).then(|| {
        Finding::error(
            format!(
                "Following needs a walsender, and does not take the last free one, which a relay or \
                 a standby may need (max_wal_senders={senders})."
            ),
            advice("end another follower, or raise max_wal_senders and restart the server"),
        )
    })
}

/// Reports a `synchronous_standby_names` value that matches the follower. Whether the server has
/// chosen it is visible only to a privileged role.
pub(in crate::relay::wal) fn check_standby_names(setting: &str) -> Option<Finding> {
    let own_name = FollowerSession::NAME;
    let name = parse_standby_names(setting)
        .into_iter()
        .find(|name| name == "*" || name.eq_ignore_ascii_case(own_name))?;

    Some(Finding::error(
        format!(
            "synchronous_standby_names is \"{setting}\", where \"{name}\" makes this command \
             (application_name {own_name}) a synchronous standby, for which commits would wait."
        ),
        advice("list only the real standbys in synchronous_standby_names"),
    ))
}

/// Returns why some events do not reach the stream. `followed` are the outboxes at its start.
pub(in crate::relay::wal) fn check_visibility(
    facts: &StreamFacts,
    followed: &[CapturedTable],
    source: &SourceOptions,
) -> Option<Finding> {
    let current = || facts.tables.iter().map(|outbox| &outbox.table);
    let is_gone = |table: &&CapturedTable| {
        !current().any(|other| other.id == table.id && other.name == table.name)
    };
    if let Some(table) = followed.iter().find(is_gone) {
        return Some(Finding::error(
            format!(
                "Table {} was dropped, recreated or renamed, so its events can no longer be seen.",
                table.name
            ),
            advice(
                "once the table exists, run `outboxd setup FILE --apply` to publish it, and follow it again",
            ),
        ));
    }

    if facts.tables.is_empty() && !source.has_messages_only() {
        return Some(Finding::error(
            format!("Database {} has no outbox table.", source.database),
            advice("`outboxd check FILE` says why, and `outboxd setup FILE --apply` creates one"),
        ));
    }
    if let Some(table) = current().find(|table| !table.logged) {
        return Some(Finding::error(
            format!(
                "Table {} is unlogged, so its events are not in the WAL.",
                table.name
            ),
            advice("`outboxd check FILE` prints the fix"),
        ));
    }

    check_publication(facts, source)
}

fn check_publication(facts: &StreamFacts, source: &SourceOptions) -> Option<Finding> {
    let name = &source.publication;
    let Some(publication) = &facts.publication else {
        return Some(Finding::error(
            format!("Publication {name} does not exist, so no events can be seen."),
            advice("`outboxd setup FILE --apply` creates it"),
        ));
    };
    if !publication.inserts {
        return Some(Finding::error(
            format!("Publication {name} does not publish inserts, so no events can be seen."),
            advice("`outboxd check FILE` prints the fix"),
        ));
    }

    let missing = publication.lacks(&facts.tables);
    (!missing.is_empty()).then(|| {
        let tables = list_names(missing.iter().map(|outbox| &outbox.table.name));
        Finding::error(
            format!("Publication {name} does not include {tables}, whose events cannot be seen."),
            advice("`outboxd setup FILE --apply` publishes every outbox"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;

    #[test]
    fn last_slot_and_last_walsender_are_left_free() {
        let is_refused = |free_slots: i64, free_senders: i64, is_counted| {
            let mut server = samples::facts().server;
            server.slots = server.number("max_replication_slots").unwrap() - free_slots;
            server.walsenders = server.number("max_wal_senders").unwrap() - free_senders;
            check_capacity(&server, is_counted).is_some()
        };

        assert!(!is_refused(2, 2, false) && !is_refused(1, 1, true));
        assert!(is_refused(1, 2, false) && is_refused(0, 1, true));
        assert!(is_refused(2, 1, false) && is_refused(1, 0, true));
    }

    #[test]
    fn outbox_that_the_stream_omits_is_reported() {
        let source = samples::config().source;
        let followed = [samples::facts().stream.tables[0].table.clone()];
        let changes: [fn(&mut StreamFacts); 6] = [
            |facts| facts.tables[0].table.id.0 += 1,
            |facts| facts.tables[0].table.name.name.push('2'),
            |facts| facts.tables[0].table.logged = false,
            |facts| facts.publication = None,
            |facts| facts.publication.as_mut().unwrap().inserts = false,
            |facts| facts.publication.as_mut().unwrap().tables.clear(),
        ];

        assert!(check_visibility(&samples::facts().stream, &followed, &source).is_none());
        for change in changes {
            let mut facts = samples::facts().stream;
            change(&mut facts);
            assert!(check_visibility(&facts, &followed, &source).is_some());
        }
    }
}
