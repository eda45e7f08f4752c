//! Tests for topics, keys, headers and partitions.

use super::{Derived, Event, assert_derived};
use crate::infer::dialect::SqlFlavour;
use crate::model::Partitioner;

#[test]
fn topic_is_a_constant_a_column_or_a_template() {
    assert_derived(
        "topic",
        Event::topic,
        "
        3 ; orders ; orders
        3 ; <event_type> ; {event_type}
        3 ; shop.<aggregate_type>.<event_type>.v1 ; shop.{aggregate_type}.{event_type}.v1
        3 ; t<number> ; t{number}
    ",
    );
    let derived = Derived::of(3, |event| {
        event.record.topic = event.fill("<aggregate_type>-events").to_lowercase();
    });
    assert_eq!(derived.get("topic"), "{aggregate_type|lower}-events");
    derived.assert_says("Equal in 24 of 24 records");
}

#[test]
fn column_with_one_value_is_preferred_only_if_that_is_no_coincidence() {
    assert_derived(
        "topic",
        Event::topic,
        "
        1 ; OrderPlaced ; {event_type}
        1 ; order ; {aggregate_type|lower}
        1 ; shop.OrderPlaced ; shop.{event_type}
        1 ; order-events ; order-events
        1 ; orders ; orders
        1 ; SENT ; SENT
    ",
    );
    assert_derived(
        "header.version",
        |event, text| event.header("version", text),
        "
        1 ; 1 ; '1'
        1 ; Order ; 'Order'
    ",
    );
}

#[test]
fn lookup_is_limited_to_the_sampled_types() {
    let worker = |event: &mut Event| event.topic(["new", "paid", "paid"][event.index % 3]);
    let derived = Derived::of(3, worker);
    assert_eq!(
        derived.get("topic"),
        "CASE event_type::text WHEN 'OrderPaid' THEN 'paid' WHEN 'OrderPlaced' THEN 'new' WHEN 'ParcelSent' THEN 'paid' END"
    );
    derived.assert_says("only for the 3 values of event_type");
    let by_aggregate = |event: &mut Event| event.topic(["sales", "sales", "post"][event.index % 3]);
    assert_eq!(
        Derived::in_dialect(SqlFlavour::SqlServer, 3, by_aggregate).get("topic"),
        "CASE CAST([aggregate_type] AS nvarchar(4000)) WHEN 'Order' THEN 'sales' WHEN 'Parcel' THEN 'post' END"
    );
}

#[test]
fn varying_part_never_becomes_a_constant() {
    let derived = Derived::of(3, |event| {
        event.topic(if event.index == 7 { "other" } else { "orders" });
        event.key(&format!("k{}", event.index * 31 % 17));
        event.record.value = Some(vec![0, 0, 0, 0, 1, event.index.to_le_bytes()[0]]);
    });
    assert_eq!(
        ["topic", "key", "value"].map(|it| derived.get(it)),
        ["", "", ""]
    );
    derived.assert_says("It has used orders, other.");
    derived.assert_says("schema registry");
}

#[test]
fn key_is_a_column_a_field_or_a_template() {
    assert_derived(
        "key",
        Event::key,
        r#"
        3 ; <aggregate_id> ; aggregate_id
        3 ; <number> ; number
        3 ; all ; 'all'
        3 ; <aggregate_type>:<aggregate_id> ; '{aggregate_type}:{aggregate_id}'
        1 ; <aggregate_type>-<aggregate_id> ; '{aggregate_type}-{aggregate_id}'
        3 ; "<id>" ; '"{id}"'
        3 ; {"id":"<aggregate_id>"} ; {"id":{aggregate_id}}
        3 ; user#<aggregate_id> ; (concat('user#', aggregate_id::text))
    "#,
    );
    assert_eq!(Derived::of(3, |_| {}).get("key"), "none");
    let by_field = |event: &mut Event| event.key(&format!("e{}", 700 + event.index / 2));
    assert_eq!(Derived::of(2, by_field).get("key"), "payload->orderId");
    assert_eq!(
        Derived::of(3, by_field).get("key"),
        "COALESCE(payload::jsonb->>'orderId', payload::jsonb->>'parcelId')"
    );
    let in_bytes = Derived::of(3, |event| {
        event.key("<random>");
        let json = event.fill(r#"{"ref":"<random>"}"#);
        *event.cell("owner") = Some(format!(r"\x{}", hex::encode(json)));
    });
    assert_eq!(in_bytes.get("key"), "owner->ref");
    let guid = Derived::of(3, |event| {
        event.key("<id>");
        event.cell("id").as_mut().unwrap().make_ascii_uppercase();
    });
    assert_eq!(guid.get("key"), "id|lower");
}

#[test]
fn key_can_have_a_fallback_or_be_binary() {
    let with_fallback = Derived::of(3, |event| {
        let has_tenant = event.cell("tenant").is_some();
        event.key(if has_tenant { "<tenant>" } else { "<id>" });
    });
    assert_eq!(with_fallback.get("key"), "COALESCE(tenant::text, id::text)");
    let binary = Derived::of(3, |event| {
        let number = i64::try_from(event.index + 100).unwrap();
        event.record.key = Some(number.to_be_bytes().into());
    });
    assert_eq!(binary.get("key"), "int8send((number::text)::bigint)");
}

#[test]
fn few_differing_records_make_a_guess() {
    let derived = Derived::of(3, |event| {
        event.key(if event.index == 2 { "x" } else { "<id>" })
    });
    assert_eq!(derived.get("key"), "id ?");
    derived.assert_says("Equal in 23 of 24");
}

#[test]
fn each_header_gets_its_own_option() {
    let derived = Derived::of(3, |event| {
        event.header("__TypeId__", "com.shop.<event_type>Event");
        event.header(
            "spring_json_header_types",
            r#"{"eventType":"java.lang.String"}"#,
        );
        event.header("content-type", "application/json");
        event.header("ce_time", "<time>.120Z");
        event.header("tenant-or-empty", "<tenant>");
        event.header("user", "u<n>");
        event.header("hops", "1");
        if event.cell("tenant").is_some() {
            event.header("x-tenant", "<tenant>");
        }
    });
    for (name, expected) in [
        ("header.__TypeId__", "'com.shop.{event_type}Event'"),
        (
            "header.spring_json_header_types",
            r#"{"eventType":"java.lang.String"}"#,
        ),
        ("header.content-type", "'application/json'"),
        ("header.ce_time", "created_at|iso3"),
        ("header.tenant-or-empty", "COALESCE(tenant::text, '')"),
        ("header.x-tenant", "tenant"),
        ("headers", "metadata"),
        ("header.user", ""),
    ] {
        assert_eq!(derived.get(name), expected, "{name}");
    }
    derived.assert_says("outboxd.message.header.id=none");
}

#[test]
fn headers_that_are_not_in_the_row_spoil_nothing() {
    let derived = Derived::of(3, |event| {
        event.header("traceparent", "00-<random>-01");
        event.header("authorization", "Bearer hidden");
        event.header("message-id", "ffffffff-0000-4000-8000-<random>");
        event.key("ffffffff-0000-4000-8000-<random>");
        event.header(
            "customer",
            &format!("ffffffff-0000-4000-8000-{:012}", event.index % 7),
        );
        // It equals the mark, which a pending row does not have yet.
        event.header("sent", "2026-01-02T04:00:00.123Z");
        event.header(
            "updated",
            &format!("2026-01-02T03:59:{:02}.123Z", event.index),
        );
        event.header("sent-ms", "1767326400199");
        event.header("id", "<id>");
    });
    for (name, expected) in [
        ("header.message-id", "ask uuid() or none"),
        ("header.customer", "ask none"),
        ("key", "ask id|lower or none"),
        ("header.sent", "ask now()|iso3 or none"),
        ("header.updated", "ask now()|iso3 or none"),
        ("header.sent-ms", "now()|millis ?"),
        ("header.id", "id"),
        ("value", "payload"),
    ] {
        assert_eq!(derived.get(name), expected, "{name}");
    }
    derived.assert_says("does not send: traceparent, authorization.");
    assert!(!format!("{:?}", derived.0).contains("hidden"));
}

#[test]
fn partitioner_is_recognised() {
    let derive = |partition: &dyn Fn(&Event) -> u32| {
        Derived::of(3, |event| {
            event.key("<aggregate_id>");
            event.record.partitions = 6;
            event.record.partition = partition(event).cast_signed();
        })
    };
    for (partitioner, expected) in Partitioner::ALL
        .into_iter()
        .zip(["", "librdkafka", "fnv1a"])
    {
        let by_key = |it: &Event| {
            partitioner
                .partition_of(it.record.key.as_ref().unwrap(), 6)
                .unwrap()
        };
        assert_eq!(derive(&by_key).get("partitioner"), expected);
    }
    let round_robin = derive(&|event| u32::try_from(event.index % 6).unwrap());
    assert_eq!(round_robin.get("partitioner"), "");
    round_robin.assert_says("No known partitioner");
}

#[test]
fn binary_uuid_is_recognised_in_each_order() {
    assert_derived(
        "key",
        |event, start| event.key(&format!("{start}-8899-aabbccddee{:02}", event.index)),
        "
        3 ; 00112233-4455-6677 ; owner|uuid
        3 ; 44556677-2233-0011 ; owner|uuid-swapped
        3 ; 33221100-5544-7766 ; owner|uuid-dotnet
    ",
    );
}

#[test]
fn header_that_the_worker_has_gained_follows_the_newest_records() {
    let derived = Derived::of(3, |event| {
        if event.index < 8 {
            event.header("eventType", "<event_type>");
        }
    });
    assert_eq!(derived.get("header.eventType"), "event_type ?");
}
