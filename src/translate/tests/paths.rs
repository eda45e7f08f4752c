//! Tests that the chain treats the message options as the shortcut does.

use super::*;
use crate::model::SchemaMetadata;
use crate::router::SetSchemaMetadata;
use crate::translate::headers::OLD_KEY_HEADER;
use crate::translate::outbox_table::RowPath;

/// Returns a translator that takes the shortcut, and one that does not.
pub(super) fn both_paths(config: TranslatorConfig<'_>) -> [EventTranslator; 2] {
    let mut in_chain = config.clone();
    let no_change =
        Transform::SetMetadata(SetSchemaMetadata::new(false, SchemaMetadata::default()));
    Arc::make_mut(&mut in_chain.chain)
        .steps
        .push(no_change.into());

    let translators = [config, in_chain].map(translator);
    let paths = (translators.each_ref()).map(|it| &it.tables.outbox(RelationId(1)).unwrap().path);
    assert!(matches!(paths, [RowPath::Shortcut(_), RowPath::Chain(_)]));
    translators
}

fn values(content: &[u8]) -> Row<'_> {
    Row::new([&b"7"[..], b"paid", content, br"\x"].map(Value::Text))
}

#[test]
fn text_that_is_not_utf8_keeps_its_bytes() {
    let event = Event::Row(EventRow::inserted(RelationId(1), values(b"\xff")));
    for mut translator in both_paths(config(["orders", "content", "content", ""])) {
        let record = translator.translate(&event, Position::outside_wal());
        let record = record.unwrap().unwrap();
        assert_eq!([record.key, record.value], [Some(&b"\xff"[..]); 2]);
    }
}

#[test]
fn row_that_alone_bypasses_the_router_is_rejected() {
    let mut config = config(["orders", "id", "content", ""]);
    Arc::make_mut(&mut config.chain).steps[0].condition = Some(Condition {
        predicate: Predicate::HasHeaderKey(OLD_KEY_HEADER.to_owned()),
        negated: true,
    });

    let event = Event::Row(EventRow::updated(
        RelationId(1),
        Some(values(b"")),
        values(b""),
    ));
    for mut translator in both_paths(config) {
        let result = translator.translate(&event, Position::outside_wal());
        assert!(matches!(result, Err(TranslationFailure::Transform(_))));
    }
}
