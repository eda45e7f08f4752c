//! Tests for the options that describe a polled table's rows.

use super::sources::connector;
use super::*;
use crate::model::SourceKind::PostgresPoll;
use crate::source::poll::Keep;

const PENDING: (&str, &str) = ("outboxd.poll.pending", "status = 'NEW'");
const ON_DELIVERED: (&str, &str) = ("outboxd.poll.on.delivered", "status = 'SENT'");

fn load_polled(settings: &[(&str, &str)]) -> Result<PostgresSettings, String> {
    let fixture = connector(PostgresPoll, settings);
    let loaded = load_connector(&fixture.connector, None, &[], &Environment::default());
    let config = loaded.map_err(|errors| errors.to_string())?.config;
    Ok(config.into_postgres().unwrap())
}

#[test]
fn incomplete_or_malformed_mapping_is_rejected() {
    for (settings, expected) in [
        (&[PENDING][..], "nothing marks a row"),
        (&[ON_DELIVERED], "requires outboxd.poll.pending"),
        (
            &[PENDING, (ON_DELIVERED.0, "status = :error")],
            "only after a rejection",
        ),
        (
            &[(PENDING.0, "true; DROP TABLE t"), ON_DELIVERED],
            "semicolon",
        ),
    ] {
        let error = load_polled(settings).unwrap_err();
        assert!(error.contains(expected), "{settings:?}: {error}");
    }
}

#[test]
fn delivered_rows_are_kept_unless_the_file_says_otherwise() {
    let keep = |settings: &[_]| load_polled(settings).unwrap().polling.unwrap().queue.keep;
    assert_eq!(keep(&[]), Keep::Forever);
    assert_eq!(keep(&[PENDING, ON_DELIVERED]), Keep::Forever);
    assert_eq!(
        keep(&[PENDING, ("outboxd.poll.keep.days", "0")]),
        Keep::NotAtAll
    );
}

#[test]
fn column_lists_accept_quoted_names() {
    let config = load_polled(&[("outboxd.poll.order.by", r#""CreatedAt" , [Id]"#)]).unwrap();
    assert_eq!(config.source.mapping.order_by, ["CreatedAt", "Id"]);
}
