//! Tests for extracting connector JSON from scripts and guides.

use std::path::Path;

use super::super::document::DocumentValue;
use super::*;

const JSON: &str = "{\n  \"connector.class\": \"P\",\n  \"user\": \"u\"\n}";

fn read(text: &str) -> Option<Result<Document, Diagnostic>> {
    super::read(&CandidateFile {
        text,
        path: Path::new("x"),
        environment: &Environment::from([("DB_USER", "u")]),
    })
}

#[test]
fn body_is_found_in_scripts_guides_and_requests() {
    let escaped = JSON.replace('"', "\\\"");
    let with_variable = JSON.replace("\"u\"", "\"$DB_USER\"");
    let concatenated = JSON.replace("\"u\"", "\"'\"$DB_USER\"'\"");
    for (text, line) in [
        (format!("#!/bin/sh\ncurl -X POST -d '{JSON}' localhost"), 3),
        (format!("curl --data '{concatenated}' localhost"), 2),
        (format!("curl --data-raw \"{escaped}\" localhost"), 2),
        (
            format!("curl --data-binary @- localhost <<EOF\n{with_variable}\nEOF\n"),
            3,
        ),
        (
            format!("cat <<'EOF' | curl -d @- localhost\n{JSON}\nEOF\n"),
            3,
        ),
        (
            format!("CONFIG=$(cat <<-EOF\n{with_variable}\nEOF\n)\ncurl -d \"$CONFIG\" localhost"),
            3,
        ),
        (
            format!("CONFIG='\n{JSON}'\ncurl -d \"$CONFIG\" localhost"),
            3,
        ),
        (
            format!("# How\nIt's easy:\n```bash\ncurl -d '{JSON}' x\n```\n"),
            5,
        ),
        (format!("```json\n{JSON}\n```\n"), 3),
        (
            format!(
                "# It's\n\nPOST http://localhost:8083/connectors\nAccept: a/b\n\n{JSON}\n\n### next\nGET x\n"
            ),
            7,
        ),
        (format!("HTTP/1.1 200 OK\nDate: x\n\n{JSON}"), 5),
    ] {
        let document = read(&text).unwrap().unwrap();
        let [properties] = document.connectors.as_slice() else {
            panic!("{text}: {document:?}")
        };
        let actual: Vec<_> = properties
            .iter()
            .map(|property| (property.key.as_str(), property.line))
            .collect();
        assert_eq!(
            actual,
            [("connector.class", line), ("user", line + 1)],
            "{text}"
        );
        let value = &properties[1].value;
        let (user, is_external) = ("u".to_owned(), text.contains("DB_USER"));
        let expected = match is_external {
            true => DocumentValue::External(user),
            false => DocumentValue::Text(user),
        };
        assert!(*value == expected, "{text}: {document:?}");
    }
}

#[test]
fn missing_name_is_taken_from_url() {
    for text in [
        format!("curl -X PUT localhost/connectors/claims/config -d '{JSON}'"),
        format!("NAME=claims\ncurl -d '{JSON}' \\\n  \"$URL/connectors/$NAME/config\""),
        format!("PUT http://localhost/connectors/claims/config\n\n{JSON}"),
    ] {
        let document = read(&text).unwrap().unwrap();
        let name = document.connectors[0].last().unwrap();
        assert!(
            *name == RawProperty::text("name", "claims", name.line),
            "{text}: {document:?}"
        );
    }
}

#[test]
fn finds_multiple_bodies_and_reports_errors() {
    let text = format!(
        "curl -d '{JSON}' x\ncurl -d '{}' x\n",
        JSON.replace('P', "Q")
    );
    assert_eq!(read(&text).unwrap().unwrap().connectors.len(), 2);
    let text = format!("curl -d '{}' x\n", JSON.replace("\"P\",", "\"P\""));
    assert_eq!(read(&text).unwrap().unwrap_err().line, 3);
    let script = format!("curl -d \"$(cat <<EOF\n{JSON}\nEOF\n)\"");
    let text = script.replace("\"u\"", "\"$(whoami)\"");
    let properties = &read(&text).unwrap().unwrap().connectors[0];
    assert!(
        matches!(properties[1].value, DocumentValue::Unknown { .. }),
        "{properties:?}"
    );
    let text = script.replace("\"u\"", "$(id -u)");
    let error = read(&text).unwrap().unwrap_err();
    assert!(
        error.line == 4 && error.message.contains("a command"),
        "{error:?}"
    );
    for text in [JSON, "curl localhost/connectors", "connector.class=P\n"] {
        assert!(read(text).is_none(), "{text}");
    }
}

#[test]
fn reads_debezium_server_variables_from_script() {
    let text = "#!/bin/sh\nset -eu\nUSER=u\nexport DEBEZIUM_SINK_TYPE=kafka\nexport DEBEZIUM_SOURCE_DATABASE_USER=\"$USER\"\nexport DEBEZIUM_SOURCE_DATABASE_PASSWORD=\"$(cat p)\"\nexec run.sh\n";
    let input = CandidateFile {
        text,
        path: Path::new("run.sh"),
        environment: &Environment::default(),
    };
    let document = read_variables(&input).unwrap().unwrap();
    let [properties] = document.connectors.as_slice() else {
        panic!("{document:?}")
    };
    let find_property = |key: &str| {
        properties
            .iter()
            .find(|property| property.key == key)
            .unwrap()
    };
    let user = find_property("debezium.source.database.user");
    assert!(
        user.value == DocumentValue::Text("u".to_owned()),
        "{document:?}"
    );
    assert_eq!(find_property("debezium.sink.type").line, 4);
    let password = &find_property("debezium.source.database.password").value;
    assert!(
        matches!(password, DocumentValue::Unknown { .. }),
        "{document:?}"
    );
}

#[test]
fn markdown_may_start_with_yaml_front_matter() {
    let text = format!("---\ntitle: x\n---\nIt's: so\n```json\n{JSON}\n```\n");
    let input = CandidateFile {
        text: &text,
        path: Path::new("x.md"),
        environment: &Environment::default(),
    };
    assert!(read_markdown(&input).unwrap().is_ok());
}
