//! Tests of the settings that ask for TLS without being the option for it.

use super::sources::{connector, explain_property};
use super::*;
use crate::model::SourceKind;

#[test]
fn alias_raises_the_mode_and_never_lowers_it() {
    const MODE: &str = "database.sslmode";
    for (changes, expected, is_explicit) in [
        (
            &[("driver.sslmode", "verify-full"), (MODE, "prefer")][..],
            SslMode::VerifyFull,
            true,
        ),
        (
            &[("driver.sslmode", "require"), (MODE, "verify-full")],
            SslMode::VerifyFull,
            true,
        ),
        (&[("driver.sslmode", "disable")], SslMode::Prefer, false),
        (
            &[("database.ssl", "true"), (MODE, "require")],
            SslMode::Require,
            true,
        ),
        (
            &[("driver.sslrootcert", "ca.pem")],
            SslMode::VerifyCa,
            false,
        ),
        (
            &[("database.sslrootcert", "ca.pem"), (MODE, "prefer")],
            SslMode::Prefer,
            true,
        ),
        (
            &[("database.sslcert", "a"), ("database.sslkey", "b")],
            SslMode::Require,
            false,
        ),
    ] {
        let config = ConfigFixture::minimal(changes).config_ignoring_warnings();
        let tls = &config.source.tls;
        assert_eq!(
            (tls.mode, tls.is_mode_explicit),
            (expected, is_explicit),
            "{changes:?}"
        );
    }
}

#[test]
fn variables_for_psql_do_not_stop_a_connector_without_tls() {
    for (variable, value) in [("PGSSLROOTCERT", "system"), ("PGSSLCERT", "client.pem")] {
        let fixture = ConfigFixture::minimal(&[("database.sslmode", "disable")]);
        let config = fixture.variable(variable, value).config();
        assert_eq!(config.source.tls.mode, SslMode::Disable, "{variable}");
    }
}

#[test]
fn alias_is_explained_as_honoured_and_names_the_option() {
    for (source, key, option) in [
        (
            SourceKind::PostgresLog,
            "driver.sslmode",
            "database.sslmode",
        ),
        (
            SourceKind::MySqlBinlog,
            "database.sslmode",
            "database.ssl.mode",
        ),
    ] {
        let fixture = connector(source, &[(key, "require")]);
        assert_eq!(
            explain_property(&fixture, key).status,
            PropertyStatus::Honoured
        );
        let warnings = fixture.warnings();
        assert!(
            matches!(&warnings[..], [only] if only.contains(option)),
            "{warnings:?}"
        );
    }
}

#[test]
fn kafka_protocol_is_implied_only_if_no_mode_is_stated() {
    for (worker, expected) in [
        ("ssl.ca.location=/ca.pem", Some("ssl")),
        (
            "ssl.ca.location=/ca.pem\nsasl.mechanism=PLAIN",
            Some("sasl_ssl"),
        ),
        ("bootstrap.servers=kafka+ssl://a:1", Some("ssl")),
        (
            "ssl.ca.location=/ca.pem\nsecurity.protocol=PLAINTEXT",
            Some("plaintext"),
        ),
        (
            "ssl.ca.location=/ca.pem\nbootstrap.servers=PLAINTEXT://a:1",
            None,
        ),
        ("ssl.ca.location=/ca.pem\nlisteners=https://:8443", None),
        ("ssl.endpoint.identification.algorithm=https", None),
    ] {
        let config = ConfigFixture::minimal(&[])
            .worker(worker)
            .config_ignoring_warnings();
        let protocol = kafka_settings(&config).1.get("security.protocol").copied();
        assert_eq!(protocol, expected, "{worker}");
    }
}

#[test]
fn kafka_option_without_its_prefix_is_refused_only_if_tls_would_be_lost() {
    let fixture = || ConfigFixture::minimal(&[("security.protocol", "SSL")]);
    let problems = fixture().problems();
    assert!(
        problems[0].contains("producer.override.security.protocol"),
        "{problems:?}"
    );
    assert!(
        fixture()
            .worker("producer.security.protocol=SSL")
            .load()
            .is_ok()
    );
}
