//! Tests of what is predicted about a chain of transforms before there is a row.

use super::drop_in::assert_one;
use super::*;
use crate::model::Disposition;
use crate::router::{TransformChain, ValueKind};

const OUTBOX: &str = "claims-db.public.outbox";
const ORDERS: &str = "claims-db.public.orders";

/// The transforms that a test can list, each with its class and options.
const TRANSFORMS: &str = "\
    outbox io.debezium.transforms.outbox.EventRouter
    only io.debezium.transforms.outbox.EventRouter predicate=isOutbox
    unwrap io.debezium.transforms.ExtractNewRecordState
    odd io.debezium.transforms.ExtractNewRecordState delete.tombstone.handling.mode=odd
    decode io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent
    topic io.confluent.connect.transforms.ExtractTopic$Key field=id
    move .RegexRouter regex=.* replacement=all
    mark .InsertHeader header=a value.literal=b
    hoist .HoistField$Value field=data
    op .HeaderFrom$Value fields=op headers=op operation=copy
    broken .ExtractField$Key predicate=isOrders
    orders .HoistField$Key field=id predicate=isOrders
    nulls .Filter predicate=isNull
    others .Filter predicate=isOutbox negate=true";

fn fixture(aliases: &str) -> ConfigFixture {
    let mut lines = vec![
        "transforms.outbox.type=".to_owned(),
        format!("transforms={aliases}"),
        "predicates=isOutbox,isOrders,isNull".to_owned(),
        "predicates.isNull.type=.predicates.RecordIsTombstone".to_owned(),
    ];
    for (alias, topic) in [("isOutbox", OUTBOX), ("isOrders", ORDERS)] {
        lines.push(format!(
            "predicates.{alias}.type=.predicates.TopicNameMatches"
        ));
        lines.push(format!("predicates.{alias}.pattern={topic}"));
    }
    for line in TRANSFORMS.lines() {
        let (alias, options) = line.trim().split_once(' ').unwrap();
        if aliases.split(',').any(|listed| listed == alias) {
            let options = format!("type={options}");
            lines.extend(
                options
                    .split(' ')
                    .map(|it| format!("transforms.{alias}.{it}")),
            );
        }
    }

    let qualify =
        |line: &String| line.replace("type=.", "type=org.apache.kafka.connect.transforms.");
    let lines = Vec::from_iter(lines.iter().map(qualify));
    ConfigFixture::minimal(&Vec::from_iter(
        lines.iter().filter_map(|it| it.split_once('=')),
    ))
}

fn chain(aliases: &str) -> TransformChain {
    TransformChain::clone(&fixture(aliases).config_ignoring_warnings().transforms)
}

#[test]
fn shortcut_is_ruled_out_only_by_a_transform_that_can_touch_keys_or_values() {
    for (aliases, needs_content, needs_envelope) in [
        ("outbox", false, false),
        ("decode,mark,orders,outbox,move,unwrap,nulls", false, false),
        ("outbox,hoist", true, false),
        ("op,outbox", true, true),
    ] {
        let insert = chain(aliases)
            .predict_any(OUTBOX, ValueKind::Change)
            .unwrap();
        assert!(insert.is_routed, "{aliases}");
        assert_eq!(insert.outline.needs_content, needs_content, "{aliases}");
        assert_eq!(insert.needs_envelope, needs_envelope, "{aliases}");
    }
}

#[test]
fn table_counts_as_dropped_only_if_that_happens_before_the_router() {
    for (aliases, expected) in [
        ("others,outbox", Disposition::Dropped),
        ("others", Disposition::Dropped),
        ("only,others", Disposition::AsTheyAre),
        ("unwrap,outbox", Disposition::AsTheyAre),
        ("topic,others", Disposition::AsTheyAre),
    ] {
        assert_eq!(
            chain(aliases).disposition(ORDERS),
            Ok(expected),
            "{aliases}"
        );
    }
}

#[test]
fn deletes_and_topics_are_predicted_only_where_no_row_can_differ() {
    for (aliases, drops_deletes, topic) in [
        ("nulls", false, Some(OUTBOX)),
        ("unwrap,move", false, Some("all")),
        ("unwrap,nulls", true, Some(OUTBOX)),
        ("unwrap,outbox", true, Some(OUTBOX)),
        ("unwrap,hoist,nulls", false, Some(OUTBOX)),
        ("topic,others", false, None),
    ] {
        let chain = chain(aliases);
        assert!(!chain.has_router(), "{aliases}");
        assert_eq!(
            chain.drops_deletes(OUTBOX, true),
            drops_deletes,
            "{aliases}"
        );
        assert_eq!(chain.final_topic(OUTBOX).as_deref(), topic, "{aliases}");
    }
}

#[test]
fn unusable_options_beside_a_router_refuse_only_the_tables_that_need_them() {
    for (aliases, refused) in [("broken,only", "broken"), ("only,odd", "odd")] {
        let chain = chain(aliases);
        assert_eq!(chain.unknown_transform(OUTBOX, Some("events")), None);
        assert_eq!(
            chain.unknown_transform(ORDERS, None).as_deref(),
            Some(refused)
        );
    }
}

#[test]
fn source_without_envelopes_supports_no_transform_of_them() {
    let mut chain = chain("orders,outbox,hoist");
    chain.withhold_envelopes();

    assert_eq!(chain.unknown_transform(OUTBOX, None), None);
    assert_eq!(
        chain.unknown_transform(ORDERS, None).as_deref(),
        Some("orders")
    );
}

#[test]
fn signatures_of_released_chains_are_unchanged() {
    for (aliases, expected) in [
        ("orders,mark,outbox", ""),
        (
            "outbox,unwrap,move,nulls",
            "drop null\n.* all\ndrop if value null",
        ),
        ("outbox,odd", "drop null"),
    ] {
        assert_eq!(chain(aliases).signature(), expected);
    }
}

#[test]
fn signature_has_a_transform_after_the_router_only_if_that_moves_events() {
    let signature =
        |fixture: ConfigFixture| fixture.config_ignoring_warnings().transforms.signature();

    let unwrap = fixture("outbox,unwrap")
        .set("transforms.unwrap.delete.tombstone.handling.mode=rewrite-with-tombstone")
        .set("transforms.unwrap.route.by.field=kind");
    assert_eq!(signature(unwrap), "");

    let unless_null = fixture("outbox,topic")
        .set("transforms.topic.predicate=isNull")
        .set("transforms.topic.negate=true");
    assert!(signature(unless_null).contains("field=id"));
}

#[test]
fn chains_that_cannot_be_reproduced_are_refused() {
    for (fixture, expected) in [
        (fixture("topic,only"), "transforms.only.type"),
        (
            fixture("decode,op,outbox"),
            "not supported for logical decoding messages",
        ),
        (
            fixture("unwrap").set("outboxd.message.topic=orders"),
            "take the change event apart",
        ),
    ] {
        assert_one(&fixture.problems(), expected);
    }
}
