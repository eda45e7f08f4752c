//! Tests for the connector JSON reader.

use super::*;

fn parse(json: &str) -> Result<Document, Diagnostic> {
    super::parse(&Excerpt::new(json, 1))
}

fn text(key: &str, line: usize, value: &str) -> RawProperty {
    RawProperty::text(key, value, line)
}

#[test]
fn reads_bare_configuration_with_line_numbers() {
    let json = "{\n  \"a\": \"x\",\n\n  \"b\": 5432, \"c\": true,\n  \"d\": null,\n  \"e\": {\"f\": 1},\n\"g\": [\n1]}";
    let document = parse(json).unwrap();
    let property = |key: &str, line, value| RawProperty {
        key: key.into(),
        value,
        line,
        file: None,
    };
    let expected = [
        text("a", 2, "x"),
        text("b", 4, "5432"),
        text("c", 4, "true"),
        property("d", 5, DocumentValue::Null),
        property("e", 6, DocumentValue::Nested),
        property("g", 7, DocumentValue::Nested),
    ];
    assert!(document.connectors == [expected], "{document:?}");
    assert!(document.warnings.is_empty());
}

#[test]
fn reads_connect_request_envelope() {
    let json = "{\"name\": \"n\",\n\"tasks\": [],\n\"confg\": 1, \"config\": {\n\"a\": \"\\u00e4\\n\",\n\"name\": \"n\"}}";
    let document = parse(json).unwrap();
    assert!(
        document.connectors == [[text("name", 1, "n"), text("a", 4, "ä\n")]],
        "{document:?}"
    );
    let [warning] = document.warnings.as_slice() else {
        panic!("{document:?}")
    };
    assert_eq!((warning.key.as_str(), warning.line), ("confg", 3));
}

/// Covers `GET /connectors` with `expand=info`, with and without `expand=status`, both as a map by
/// name and as an array.
#[test]
fn reads_lists_of_connectors() {
    let config = r#"{"connector.class": "P", "name": "n"}"#;
    let info = format!(r#"{{"name": "n", "config": {config}, "tasks": [], "type": "source"}}"#);
    let status = r#"{"name": "n", "connector": {"state": "RUNNING"}, "tasks": []}"#;
    for json in [
        format!(r#"{{"n": {{"info": {info}}}}}"#),
        format!(r#"{{"n": {{"status": {status}, "info": {info}}}}}"#),
        format!("[{info}]"),
        format!("[{config}]"),
        r#"{"n": {"connector.class": "P"}}"#.to_owned(),
    ] {
        let document = parse(&json).unwrap();
        assert_eq!(document.form, FORM_LIST, "{json}");
        let [members] = document.connectors.as_slice() else {
            panic!("{json}: {document:?}")
        };
        for member in [text("name", 1, "n"), text("connector.class", 1, "P")] {
            assert!(members.contains(&member), "{json}: {document:?}");
        }
        assert_eq!(members.len(), 2, "{json}: {document:?}");
    }
    let two_connectors = format!("[{info},\n{info}]");
    assert_eq!(parse(&two_connectors).unwrap().connectors.len(), 2);
}

#[test]
fn other_responses_and_documents_are_identified() {
    let nested = "[".repeat(9) + &"]".repeat(9);
    for (json, message) in [
        (r#"["claims-outbox"]"#, "only connector names"),
        (&*nested, "only connector names"),
        ("[]", "list contains no connector"),
        (
            r#"{"n": {"status": {"name": "n"}}}"#,
            "a connector's status",
        ),
        (
            r#"{"name": "n", "connector": {"state": "RUNNING"}, "tasks": []}"#,
            "a connector's status",
        ),
        (
            r#"{"error_code": 404, "message": "no n"}"#,
            "an error response from Kafka Connect",
        ),
        ("\"hunter2\"", "a single object"),
        (" \n", "file is empty"),
    ] {
        let error = parse(json).unwrap_err();
        assert!(error.message.contains(message), "{json}: {error:?}");
        assert!(!format!("{error:?}").contains("hunter2"));
    }
}

#[test]
fn keeps_conflicting_names() {
    let document = parse(r#"{"name": "n", "config": {"name": "m"}}"#).unwrap();
    assert_eq!(document.connectors[0].len(), 2);
}

#[test]
fn keeps_duplicates() {
    let document = parse("{\"a\": 1,\n\"a\": 1}").unwrap();
    assert!(document.connectors == [[text("a", 1, "1"), text("a", 2, "1")]]);
}

#[test]
fn syntax_error_has_its_line_and_cause_but_no_content() {
    for (json, line, message) in [
        ("{\"a\": 1\n\"hunter2\": 2}", 2, "expected `,` or `}`"),
        ("{\"a\" \"hunter2\"}", 1, "expected `:`"),
        ("{\"a\": \"hunter2\",\n\n", 2, "EOF while parsing"),
        ("{", 1, "EOF while parsing"),
        ("{\n\"a\": 1, // hunter2\n}", 2, "key must be a string"),
        ("{\n\"a\": 1,\n}", 3, "trailing comma"),
        ("{\n\"a\": [1,]}", 2, "trailing comma"),
        ("{\n\"a\": 'hunter2'}", 2, "expected value"),
        ("{\n“a”: “hunter2”}", 2, "key must be a string at column 1"),
        ("{\n\"a\":\u{a0}\"hunter2\"}", 2, "no-break space"),
        ("{}\n```\n", 2, "trailing characters"),
        ("{\"a\": \"hunter2\n\"}", 1, "control character"),
        ("{\"a\": \"\\${hunter2}\"}", 1, "invalid escape"),
        ("{\n\"a\": ${hunter2}}", 2, "expected value"),
        (
            "{\"ä\": ;}",
            1,
            "not valid JSON (expected value at column 7)",
        ),
        (
            "{\"config\": {\"a\":\n\"\\ud800 hunter2\"}}",
            2,
            "not valid JSON",
        ),
    ] {
        let error = parse(json).unwrap_err();
        assert_eq!(error.line, line, "{json}: {error:?}");
        assert!(error.message.contains(message), "{json}: {error:?}");
        assert!(!format!("{error:?}").contains("hunter2"));
    }
}
