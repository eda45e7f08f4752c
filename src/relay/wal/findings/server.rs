//! Findings about PostgreSQL server settings and limits.

use crate::model::finding::{Finding, FindingSubject};
use crate::model::{Cause, Fix, advice, sql};
use crate::source::postgres::findings::check_version;
use crate::source::postgres::{APPLICATION_NAME, ServerFacts, SlotFacts, Standbys};

/// Checks the server's settings and limits. `slot` is the connector's slot, if it exists.
pub(super) fn findings(server: &ServerFacts, slot: Option<&SlotFacts>) -> Vec<Finding> {
    let mut findings = vec![check_version(server), check_wal_level(server)];
    findings.extend(check_output_plugins(server));
    findings.extend(check_recovery(server));
    findings.push(check_slot_limit(server, slot.is_some()));
    findings.push(check_walsender_limit(
        server,
        slot.is_some_and(|slot| slot.active),
    ));
    findings.extend(check_wal_sender_timeout(server));
    findings.extend(check_wal_retention(server));
    findings.extend(check_idle_timeout(server));
    findings.extend(
        server
            .setting("synchronous_standby_names")
            .and_then(check_synchronous_standby_names),
    );
    findings.extend(check_failover(server, slot));
    findings.extend(check_uncommitted_events(server, slot));
    findings
}

fn check_recovery(server: &ServerFacts) -> Option<Finding> {
    server.in_recovery.then(|| {
        Finding::wait(
            "The server is a standby (in recovery), but the slot must be on the primary.",
            advice("point database.hostname to the primary"),
        )
        .with_cause(Cause::DatabaseUnavailable)
    })
}

pub(super) fn check_wal_level(server: &ServerFacts) -> Finding {
    match server.setting("wal_level") {
        Some("logical") => Finding::ok("wal_level is logical."),
        // PostgreSQL 19 and later (PostgreSQL documentation, "effective_wal_level").
        Some("replica") if server.setting("effective_wal_level").is_some() => Finding::ok(
            "wal_level is replica; this server enables logical decoding automatically once a logical slot exists.",
        ),
        other => Finding::error(
            format!(
                "wal_level is {}, but logical replication requires wal_level=logical.",
                other.unwrap_or("unknown")
            ),
            sql(
                "ALTER SYSTEM SET wal_level = 'logical';  -- then restart the server; on Azure set the server parameter instead, and on RDS rds.logical_replication=1",
            ),
        ),
    }
}

/// Checks `output_plugin_libraries`. The setting was added in the August 2026 minor releases and is
/// visible only to roles that can read all settings.
fn check_output_plugins(server: &ServerFacts) -> Option<Finding> {
    const NAME: &str = "output_plugin_libraries";
    const PLUGIN: &str = "pgoutput";
    let setting = server.setting(NAME)?;
    let names = setting.split(',').map(|name| name.trim_matches([' ', '"']));
    let allowed_plugins: Vec<&str> = names.filter(|name| !name.is_empty()).collect();
    (!allowed_plugins.contains(&PLUGIN)).then(|| {
        let plugin_list = [&[PLUGIN], allowed_plugins.as_slice()]
            .concat()
            .join("\", \"");
        Finding::error(
            format!(
                "{NAME} is \"{setting}\", so the server does not allow {PLUGIN} to decode its WAL."
            ),
            sql(format!(
                "ALTER SYSTEM SET {NAME} = \"{plugin_list}\";\nSELECT pg_reload_conf();"
            )),
        )
    })
}

fn check_slot_limit(server: &ServerFacts, has_own_slot: bool) -> Finding {
    let limit = server.number("max_replication_slots").unwrap_or_default();
    let used_count = server.slots;
    if has_own_slot || used_count < limit {
        return Finding::ok(format!(
            "{used_count} of {limit} replication slots are in use."
        ));
    }
    Finding::wait(
        format!(
            "All {limit} replication slots are in use (max_replication_slots={limit}), so a new slot cannot be created; \
             see SELECT slot_name, active FROM pg_replication_slots."
        ),
        raise_slot_limit(limit),
    )
}

/// Returns the fix for a lack of free slots. It drops none, because a slot that looks unused can have
/// the only copy of a stopped connector's events.
pub(super) fn raise_slot_limit(limit: i64) -> Fix {
    sql(format!(
        "ALTER SYSTEM SET max_replication_slots = {};  -- then restart the server",
        limit + 5
    ))
}

fn check_walsender_limit(server: &ServerFacts, has_own_walsender: bool) -> Finding {
    let limit = server.number("max_wal_senders").unwrap_or_default();
    let used_count = server.walsenders;
    if has_own_walsender || used_count < limit {
        return Finding::ok(format!("{used_count} of {limit} walsenders are in use."));
    }
    Finding::wait(
        format!(
            "All {limit} walsenders are in use (max_wal_senders={limit}), so the WAL cannot be read; see SELECT pid, application_name FROM pg_stat_replication."
        ),
        sql(format!(
            "ALTER SYSTEM SET max_wal_senders = {};  -- then restart the server; do both on its standbys first",
            limit + 5
        )),
    )
}

fn check_wal_sender_timeout(server: &ServerFacts) -> Option<Finding> {
    (server.number("wal_sender_timeout") == Some(0)).then(|| {
        Finding::warning(
            "wal_sender_timeout is 0, so the server will never detect a dead replication client. outboxd uses \
             60 s for its own session; other clients are unaffected.",
            advice("no action is needed for outboxd"),
        )
    })
}

fn check_wal_retention(server: &ServerFacts) -> Option<Finding> {
    let limit = server.setting("max_slot_wal_keep_size")?;
    Some(if limit == "-1" && is_azure(server) {
        Finding::warning(
            "Azure does not limit the WAL that the slot retains while outboxd is not running. If the storage \
             fills up, it drops the slot.",
            advice("turn on storage autogrow, and alert on the server's storage use"),
        )
    } else if limit == "-1" {
        Finding::warning(
            "max_slot_wal_keep_size is -1, so the server will retain unlimited WAL for the slot while outboxd is \
             not running, and the disk may fill up.",
            advice(
                "alert on the free disk space; a limit in max_slot_wal_keep_size protects the disk, but any slot \
                 that exceeds it loses its waiting events",
            ),
        )
        .about(FindingSubject::UnlimitedWal)
    } else {
        Finding::ok(format!(
            "The server retains at most {limit} of WAL for a slot (max_slot_wal_keep_size); beyond that limit, the slot \
             is invalidated."
        ))
    })
}

fn is_azure(server: &ServerFacts) -> bool {
    server.setting("azure.extensions").is_some()
}

fn check_idle_timeout(server: &ServerFacts) -> Option<Finding> {
    const NAME: &str = "idle_replication_slot_timeout";
    (server.number(NAME)? > 0).then(|| {
        Finding::warning(
            format!(
                "{NAME} is {}: if outboxd is down for longer than that, the server will invalidate the slot and events will be lost.",
                server.setting(NAME).unwrap_or_default()
            ),
            sql(format!(
                "ALTER SYSTEM SET {NAME} = 0;\nSELECT pg_reload_conf();"
            )),
        )
    })
}

/// Returns whether there is a sign of standbys. Azure also creates a physical slot for ordinary
/// operations.
fn has_standbys(server: &ServerFacts) -> bool {
    server.physical_slots > 0 || is_set(server, "synchronous_standby_names")
}

fn is_set(server: &ServerFacts, name: &str) -> bool {
    server.setting(name).is_some_and(|value| !value.is_empty())
}

/// Warns that a failover may lose the slot.
///
/// The primary does not show whether its standbys copy a slot, or how. The advice therefore changes
/// nothing: Patroni stops copying a permanent slot that is made a failover slot.
fn check_failover(server: &ServerFacts, slot: Option<&SlotFacts>) -> Option<Finding> {
    let is_failover_slot = slot.is_some_and(|slot| slot.failover == Some(true));
    if is_azure(server) {
        return (slot.is_some() && !is_failover_slot).then(|| {
            Finding::warning(
                "On Azure, scaling the server, maintenance and a failover can each lose the slot, also without high \
                 availability.",
                advice(
                    "from PostgreSQL 17, make it a failover slot, and turn on sync_replication_slots and \
                     hot_standby_feedback; before that, use the extension pg_failover_slots; see \
                     `outboxd runbook high-availability`",
                ),
            )
        });
    }

    let condition = if is_failover_slot {
        "It is a failover slot, which only standbys with sync_replication_slots copy, and Patroni does not"
    } else {
        "It does only if the standbys keep a copy, as they do of Patroni's permanent slots"
    };
    has_standbys(server).then(|| {
        Finding::warning(
            format!(
                "The server appears to have standbys, and outboxd cannot tell whether its slot survives a \
                 failover. {condition}."
            ),
            advice(
                "if each standby has a copy that advances, no action is needed; otherwise, and before the first \
                 start, see `outboxd runbook high-availability`",
            ),
        )
    })
}

/// Warns if the stream does not wait for the standbys. Synchronous replication delays only the
/// application's commit, and not the decoding of its transaction.
fn check_uncommitted_events(server: &ServerFacts, slot: Option<&SlotFacts>) -> Option<Finding> {
    let waits = slot?.failover == Some(true) && is_set(server, "synchronized_standby_slots");

    (has_standbys(server) && !waits).then(|| {
        Finding::warning(
            "An event can reach the broker before a standby has its transaction, even with synchronous replication. \
             If a failover then loses the transaction, consumers have an event for a write that never happened.",
            advice(
                "no action is needed if consumers tolerate that; preventing it stops delivery while a standby is \
                 down; see `outboxd runbook high-availability`",
            ),
        )
    })
}

/// Reports a `synchronous_standby_names` value that matches outboxd's sessions.
///
/// Any walsender counts as a synchronous standby if its application name matches (PostgreSQL
/// documentation, "synchronous_standby_names").
pub(crate) fn check_synchronous_standby_names(setting: &str) -> Option<Finding> {
    let name = parse_standby_names(setting)
        .into_iter()
        .find(|name| name == "*" || name.eq_ignore_ascii_case(APPLICATION_NAME))?;
    Some(Finding::error(
        format!(
            "synchronous_standby_names is \"{setting}\", where \"{name}\" matches outboxd's own sessions \
             (application_name {APPLICATION_NAME}), so every commit in the database would wait for the broker and \
             would be considered replicated without having reached any standby."
        ),
        advice(
            "list only the real standbys in synchronous_standby_names, each by its application_name in \
             pg_stat_replication; commits wait for ever if the names match no standby",
        ),
    ))
}

/// Reports standbys that block the stream.
///
/// For a failover slot, the server sends only WAL that the standbys in `synchronized_standby_slots`
/// have received (PostgreSQL 17 and later). `stalled` lists the standbys that are connected but have
/// received nothing for a while, although more WAL is available.
pub(crate) fn check_standbys(standbys: &Standbys, stalled: &[String]) -> Option<Finding> {
    let Standbys {
        preceding,
        away: inactive,
        ..
    } = standbys;
    let mut reasons = Vec::new();
    if !inactive.is_empty() {
        reasons.push(format!(
            "replication slots {} are inactive",
            inactive.join(", ")
        ));
    }
    if !stalled.is_empty() {
        reasons.push(format!(
            "the standbys on replication slots {} are connected but not receiving WAL",
            stalled.join(", ")
        ));
    }
    if reasons.is_empty() {
        return None;
    }
    let healthy_slots: Vec<&str> = preceding
        .iter()
        .filter(|name| !inactive.contains(name) && !stalled.contains(name))
        .map(String::as_str)
        .collect();
    Some(Finding::wait(
        format!(
            "No events are being delivered: PostgreSQL sends an event only after the standbys in \
             synchronized_standby_slots have received it, and {}.",
            reasons.join(", and ")
        ),
        sql(format!(
            "-- restore the standbys that use these slots, or continue without them (events may then be missing \
             after a failover to one of those standbys):\n\
             ALTER SYSTEM SET synchronized_standby_slots = '{}';\n\
             SELECT pg_reload_conf();",
            healthy_slots.join(", ")
        )),
    ))
}

/// Parses the names in `[FIRST | ANY] number (name, …)` or `name, …`, removing any quotes.
pub(super) fn parse_standby_names(setting: &str) -> Vec<String> {
    let mut names = vec![String::new()];
    let mut in_quotes = false;
    for c in setting.chars() {
        match c {
            '"' => in_quotes = !in_quotes,
            // Discard the preceding method and number.
            '(' if !in_quotes => names = vec![String::new()],
            ',' if !in_quotes => names.push(String::new()),
            ')' if !in_quotes => {}
            c if c.is_whitespace() && !in_quotes => {}
            c => {
                if let Some(name) = names.last_mut() {
                    name.push(c);
                }
            }
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;
    use crate::model::finding::Severity;

    fn findings_with(name: &str, value: &str) -> Vec<Finding> {
        let mut facts = samples::facts();
        facts
            .server
            .settings
            .insert(name.to_owned(), (value.to_owned(), value.to_owned()));
        findings(&facts.server, facts.stream.slot.as_ref())
    }

    #[track_caller]
    fn assert_has_finding(findings: &[Finding], severity: Severity, expected: &str) {
        assert!(
            findings
                .iter()
                .any(|finding| finding.severity == severity
                    && finding.to_string().contains(expected)),
            "{severity:?} {expected} is not in {findings:#?}"
        );
    }

    #[test]
    fn risks_of_a_failover_are_reported() {
        for (name, value, risk) in [
            ("azure.extensions", "", "scaling the server"),
            (
                "synchronous_standby_names",
                "replica",
                "a write that never happened",
            ),
        ] {
            assert_has_finding(&findings_with(name, value), Severity::Warning, risk);
        }
    }

    #[test]
    fn each_invalid_setting_is_reported_with_its_value() {
        use Severity::{Error, Warning};
        assert_has_finding(
            &findings_with("wal_level", "replica"),
            Error,
            "wal_level is replica",
        );
        assert_has_finding(
            &findings_with("output_plugin_libraries", "test_decoding, \"a b\""),
            Error,
            r#"output_plugin_libraries = "pgoutput", "test_decoding", "a b";"#,
        );
        assert_has_finding(&findings_with("wal_sender_timeout", "0"), Warning, "60 s");
        assert_has_finding(
            &findings_with("max_slot_wal_keep_size", "-1"),
            Warning,
            "the disk may fill up",
        );
        assert_has_finding(
            &findings_with("idle_replication_slot_timeout", "86400"),
            Warning,
            "idle_replication_slot_timeout is 86400",
        );
        assert_has_finding(
            &findings_with("synchronous_standby_names", "ANY 1 (s1, OutboxD)"),
            Error,
            "every commit in the database",
        );
    }

    #[test]
    fn replica_wal_level_is_accepted_with_effective_wal_level() {
        let mut facts = samples::facts();
        let mut set = |name: &str, value: &str| {
            let setting = (value.to_owned(), value.to_owned());
            facts.server.settings.insert(name.to_owned(), setting);
            check_wal_level(&facts.server)
        };
        assert_eq!(set("wal_level", "replica").severity, Severity::Error);
        let finding = set("effective_wal_level", "replica");
        assert_eq!(finding.severity, Severity::Ok, "{finding}");
        assert_eq!(set("wal_level", "minimal").severity, Severity::Error);
    }

    #[test]
    fn standbys_blocking_the_stream_are_reported() {
        let names = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        let mut standbys = Standbys {
            preceding: names(&["a", "b"]),
            ..Standbys::default()
        };
        assert_eq!(check_standbys(&standbys, &[]), None);
        standbys.away = names(&["b"]);
        let finding = check_standbys(&standbys, &[]);
        assert_has_finding(finding.as_slice(), Severity::Wait, "slots b are inactive");
        assert_has_finding(
            finding.as_slice(),
            Severity::Wait,
            "synchronized_standby_slots = 'a';",
        );
        let finding = check_standbys(&standbys, &names(&["a"]));
        assert_has_finding(finding.as_slice(), Severity::Wait, "slots a are connected");
        assert_has_finding(finding.as_slice(), Severity::Wait, "slots = '';");
    }

    #[test]
    fn limits_apply_only_to_new_slot_or_walsender() {
        let mut facts = samples::facts();
        facts.server.slots = 10;
        facts.server.walsenders = 10;
        let slot = facts.stream.slot.as_mut().unwrap();
        assert_has_finding(
            &findings(&facts.server, Some(slot)),
            Severity::Ok,
            "10 of 10 replication slots",
        );
        assert_has_finding(
            &findings(&facts.server, None),
            Severity::Wait,
            "max_replication_slots=10",
        );
        assert_has_finding(
            &findings(&facts.server, Some(slot)),
            Severity::Wait,
            "max_wal_senders=10",
        );
        slot.active = true;
        assert_has_finding(
            &findings(&facts.server, Some(slot)),
            Severity::Ok,
            "10 of 10 walsenders",
        );
    }

    #[test]
    fn survival_of_any_slot_is_unknown_if_standbys_exist() {
        let mut facts = samples::facts();
        assert_eq!(check_failover(&facts.server, None), None);

        facts.server.physical_slots = 1;
        let first_start = findings(&facts.server, None);
        assert_has_finding(&first_start, Severity::Warning, "cannot tell");

        // Slots have no such property before PostgreSQL 17.
        for failover in [None, Some(false), Some(true)] {
            let slot = facts.stream.slot.as_mut().unwrap();
            slot.failover = failover;
            let findings = findings(&facts.server, Some(slot));

            assert_has_finding(&findings, Severity::Warning, "cannot tell");
            assert_has_finding(&findings, Severity::Warning, "runbook high-availability");
            assert!(!format!("{findings:?}").contains("FAILOVER true"));
        }
    }

    #[test]
    fn standby_names_are_parsed_in_every_form() {
        for (setting, names) in [
            ("", &[][..]),
            ("*", &["*"]),
            ("a, B", &["a", "B"]),
            ("2 (a, b)", &["a", "b"]),
            ("FIRST 1 (a)", &["a"]),
            ("ANY 2 (\"x (y), z\", outboxd)", &["x (y), z", "outboxd"]),
        ] {
            assert_eq!(parse_standby_names(setting), names, "{setting}");
        }
    }
}
