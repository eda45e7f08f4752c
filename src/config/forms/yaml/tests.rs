//! Tests for the YAML parser.

use super::*;

fn parse_one(text: &str) -> YamlNode {
    let documents = documents(text).unwrap();
    let [document] = documents.as_slice() else {
        panic!("{documents:?}")
    };
    document.clone()
}

#[test]
fn nodes_record_line_numbers() {
    let document =
        parse_one("a: 1\nb:\n  c: |\n    x\n    y\n  d:\n    - e\n    - f\n'g': h # i\n");
    let line = |path: &[&str]| document.at(path).unwrap().line;
    assert_eq!((line(&["a"]), line(&["b", "c"]), line(&["g"])), (1, 4, 9));
    let items = document.at(&["b", "d"]).unwrap().items();
    assert_eq!(
        items.iter().map(|item| item.line).collect::<Vec<_>>(),
        [7, 8]
    );
    assert_eq!(document.get("g").unwrap().text(), Some("h"));
    assert!(
        document
            .at(&["b", "c"])
            .unwrap()
            .scalar()
            .unwrap()
            .is_block()
    );
}

#[test]
fn documents_are_split_and_empty_ones_skipped() {
    let parsed = documents("---\n# nothing\n---\na: 1\n---\n\n---\nb: 2\n").unwrap();
    let keys = parsed.iter().map(|document| document.pairs()[0].key.text());
    assert_eq!(keys.collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn aliases_and_merge_keys_are_resolved() {
    let document = parse_one("x: &x {a: 1, b: 2}\ny: {<<: *x, b: 3}\nz: {<<: [*x, {c: 4}]}\nv: *x");
    let text = |path: &[&str]| document.at(path).and_then(YamlNode::text);
    assert_eq!(
        (text(&["y", "a"]), text(&["y", "b"])),
        (Some("1"), Some("3"))
    );
    assert_eq!(
        (text(&["z", "b"]), text(&["z", "c"])),
        (Some("2"), Some("4"))
    );
    assert_eq!(text(&["v", "a"]), Some("1"));
}

#[test]
fn oversized_documents_are_rejected() {
    let mut alias_bomb = String::from("a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n");
    for level in 1..12 {
        let alias = format!("*a{}", level - 1);
        let items = vec![alias; 10].join(", ");
        alias_bomb.push_str(&format!("a{level}: &a{level} [{items}]\n"));
    }
    let limit = |text: &str| match documents(text) {
        Err(YamlError::Limit { limit, .. }) => Some(limit),
        _ => None,
    };
    assert_eq!(limit(&alias_bomb), Some(Limit::Values));
    assert_eq!(limit(&"- ".repeat(100_000)), Some(Limit::Depth));
    assert!(documents("a: &a [*a]").is_err());
}

#[test]
fn invalid_yaml_is_reported_by_line_without_content() {
    for (text, line) in [
        ("a: 1\nb: 'hunter2", 2),
        ("a:\n\t- hunter2", 2),
        ("a: b: hunter2", 1),
    ] {
        let Err(YamlError::Syntax {
            line: actual,
            message,
        }) = documents(text)
        else {
            panic!("{text} is invalid");
        };
        assert_eq!(actual, line, "{message}");
        assert!(!message.contains("hunter2"), "{message}");
    }
}

/// The expected values come from `sigs.k8s.io/yaml` 1.6, `go.yaml.in/yaml/v4`, and SnakeYAML as
/// configured by Quarkus.
#[test]
fn scalar_conversion_matches_each_tool() {
    for (literal, kubernetes, compose, quarkus) in [
        ("0123", "83", "83", "0123"),
        ("0o17", "15", "15", "0o17"),
        ("089", "89", "89", "089"),
        ("1_000", "1000", "1000", "1_000"),
        ("0x1F", "31", "31", "0x1F"),
        ("-0b11", "-3", "-3", "-0b11"),
        ("+5", "5", "5", "+5"),
        ("1.0", "1", "1", "1.0"),
        ("1.50", "1.5", "1.5", "1.50"),
        ("1e3", "1000", "1000", "1e3"),
        (".5", "0.5", "0.5", ".5"),
        ("1E400", "1E400", "1E400", "1E400"),
        ("1:30", "1:30", "1:30", "1:30"),
        ("10.0.0.1", "10.0.0.1", "10.0.0.1", "10.0.0.1"),
        ("--5", "--5", "--5", "--5"),
        ("on", "true", "on", "true"),
        ("Yes", "true", "Yes", "true"),
        ("NO", "false", "NO", "false"),
        ("y", "true", "y", "y"),
        ("True", "true", "true", "true"),
        ("tRue", "tRue", "tRue", "tRue"),
        ("'on'", "on", "on", "on"),
        ("\"0123\"", "0123", "0123", "0123"),
        ("!!str 0123", "0123", "0123", "0123"),
        (
            "public.outbox",
            "public.outbox",
            "public.outbox",
            "public.outbox",
        ),
    ] {
        let document = parse_one(&format!("k: {literal}"));
        let scalar = document.get("k").and_then(YamlNode::scalar).unwrap();
        let read = |schema| scalar.read(schema).unwrap().into_owned();
        let actual = [
            YamlSchema::Kubernetes,
            YamlSchema::Compose,
            YamlSchema::Quarkus,
        ]
        .map(read);
        assert_eq!(actual, [kubernetes, compose, quarkus], "{literal}");
    }
    for null in ["", "~", "null"] {
        let document = parse_one(&format!("k: {null}"));
        let scalar = document.get("k").and_then(YamlNode::scalar).unwrap();
        assert_eq!(scalar.read(YamlSchema::Kubernetes), None);
    }
}
