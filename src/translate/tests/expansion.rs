//! Tests that the shortcut and the chain expand alike, and refuse the same payloads.

use super::*;

fn expanding(schemas: bool, placements: &str) -> TranslatorConfig<'static> {
    let mut config = config(["orders", "id", "content", ""]);
    config.router.placements = parse_placements(placements).unwrap();
    config.converters.value = Converter::Json {
        schemas,
        decimal: DecimalFormat::Base64,
        replace_nulls: true,
    };
    config.expansion = Some(Expansion::default());
    config.expansion_limit = ExpansionLimit::for_records(Some(1 << 20));
    config
}

fn refusal(translator: &mut EventTranslator, event: &Event<'_>) -> String {
    match translator.translate(event, Position::outside_wal()) {
        Err(TranslationFailure::Transform(message)) => message,
        _ => panic!("the event should be refused"),
    }
}

#[test]
fn direct_json_equals_the_converted_value() {
    for schemas in [false, true] {
        for placements in ["kind:header", "kind:envelope,id:envelope:number"] {
            for content in [
                CONTENT,
                r#"{"a":[{"b":1},{"c":2}]}"#,
                r#"{"a":[{"b":1},{"b":"x"}]}"#,
                r#"{"a":[1,2.5],"b":12345678901234567.89,"c":1e400}"#,
                r#"[{"a":null},1]"#,
                "null",
                "text",
            ] {
                // This compares the two paths.
                record(expanding(schemas, placements), content);
            }
        }
    }
}

#[test]
fn valid_json_stays_json_without_schemas() {
    for content in [
        r#"{"a":[1,"x"],"b":12345678901234567.89}"#,
        "[1,2.5]",
        "null",
    ] {
        let record = record(expanding(false, "kind:header"), content);
        assert_eq!(record, format!("orders|7|{content}|id=7,kind=paid "));
    }
}

#[test]
fn message_whose_payload_no_schema_fits_is_sent() {
    let content = br#"{"id":"e-1","kind":"paid","unused":[1,"x"],"content":{"a":[1,"x"]}}"#;
    let event = Event::Message(EventMessage {
        prefix: "outbox",
        content,
        origin: None,
    });

    for (schemas, expected) in [
        (false, r#"|{"a":[1,"x"]}|"#),
        (
            true,
            r#"|{"schema":{"type":"string","optional":true},"payload":"{\"a\":[1,\"x\"]}"}|"#,
        ),
    ] {
        let record = describe(&mut translator(expanding(schemas, "kind:header")), &event);
        assert!(record.contains(expected), "{record}");
    }
}

/// Returns an array of objects that share no member, whose expanded value has over 100 MB.
fn disjoint_objects() -> String {
    let objects = (0..3000).map(|number| format!(r#"{{"secret{number}":1}}"#));
    format!(r#"{{"a":[{}]}}"#, Vec::from_iter(objects).join(","))
}

#[test]
fn payload_that_only_its_nulls_make_too_large_is_sent_without_schemas() {
    let content = disjoint_objects();
    for placements in ["kind:header", "kind:envelope"] {
        assert!(record(expanding(false, placements), &content).contains(&content));
    }
}

#[test]
fn oversized_payload_is_refused_on_both_paths() {
    let long = format!(r#"{{"secret":"{}"}}"#, "x".repeat(9 << 20));

    for (schemas, content) in [(false, long), (true, disjoint_objects())] {
        for mut translator in paths::both_paths(expanding(schemas, "kind:header")) {
            let message = refusal(&mut translator, &row(Some(content.as_str())));
            assert!(message.contains("too large to expand") && !message.contains("secret"));
            assert!(describe(&mut translator, &row(Some(r#"{"a": 1}"#))).contains(r#"{"a":1}"#));
        }
    }
}

#[test]
fn oversized_message_is_refused_and_keeps_its_id() {
    let content = format!(r#"{{"id":"e-1","content":"{}"}}"#, "x".repeat(9 << 20));
    let message = || EventMessage {
        prefix: "outbox",
        content: content.as_bytes(),
        origin: None,
    };
    let mut translator = translator(expanding(false, "kind:header"));

    assert!(refusal(&mut translator, &Event::Message(message())).contains("too large to expand"));
    let id = translator.messages.as_ref().unwrap().event_id(&message());
    assert_eq!(id.as_deref(), Some("e-1"));
}

#[test]
fn discarded_record_returns_its_memory() {
    let content = format!(r#"{{"a":"{}"}}"#, "x".repeat(3 << 19));
    for mut translator in paths::both_paths(expanding(false, "kind:header")) {
        describe(&mut translator, &row(Some(&content)));
        assert!(translator.arena.capacity() >= content.len());

        translator.discard_record();
        assert!(translator.arena.capacity() < 1024);
    }
}
