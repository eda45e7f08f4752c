//! Tests for files whose name or first line suggests the wrong format.

use super::*;

fn json() -> String {
    let members = lines(|key, value| format!("{key:?}: {value:?},"));
    format!("{{\n{members}\"name\": \"a\"\n}}")
}

#[test]
fn another_reader_is_tried_after_a_failure() {
    let properties = lines(|key, value| format!("{key}={value}"));
    let curl = format!("curl -d '{}' x\n", json());
    for (name, text) in [
        ("c.json", properties.clone()),
        ("c.yaml", properties.clone()),
        ("c.env", properties.clone()),
        ("c.properties", format!("[connector]\n{properties}")),
        (
            "c.properties",
            format!("{properties}---\nmy.note=a: b\n- c\n"),
        ),
        ("c.sh", format!("cat <<EOF\n---\nEOF\n{curl}")),
        (
            "c.sh",
            format!("kubectl apply -f - <<EOF\napiVersion: v1\nEOF\n{curl}"),
        ),
        ("c.sh", format!("[ -n \"$URL\" ] || exit\n{curl}")),
        ("c.sh", format!("{{\n{curl}}} > log\n")),
        ("c.yml", curl.clone()),
    ] {
        let loaded = ConfigFixture::new_key(name, &text).load();
        let loaded = loaded.unwrap_or_else(|error| panic!("{name}: {text}: {error}"));
        assert_eq!(loaded.config.topic_prefix, "claims-db", "{name}: {text}");
    }
}

#[test]
fn likeliest_error_is_reported_and_lenient_readers_do_not_hide_it() {
    let broken = json().replace("\"a\"\n", "\"a\",\n");
    let embedded = lines(|key, value| format!("    {key}={value}"));
    let curl = format!("curl -d '{}' x", json().replace('\n', " "));
    for (name, text, cause) in [
        ("c.json", broken.clone(), "trailing comma"),
        ("c.env", broken.clone(), "trailing comma"),
        (
            "c.sh",
            format!("cat <<EOF\n---\nEOF\ncurl -d '{broken}' x"),
            "trailing comma",
        ),
        ("c.http", format!("POST x\n\n{broken}"), "trailing comma"),
        ("c.json", "<html>\n".to_owned(), "not valid JSON"),
        (
            "c.yaml",
            format!("apiVersion: v1\nkind: [\ndata:\n  c: |\n{embedded}"),
            "not valid YAML",
        ),
        (
            "compose.yml",
            format!("services:\n  init:\n    command: |\n      {curl}\n"),
            "no service in this Compose file",
        ),
    ] {
        let problems = ConfigFixture::new_key(name, &text).problems();
        assert!(problems[0].contains(cause), "{name}: {text}: {problems:?}");
    }
}

#[test]
fn unrelated_file_is_refused_with_one_problem() {
    for (name, text) in [
        ("index.html", "<!DOCTYPE html>\n<a href=\"b.html\">\n"),
        ("ca.pem", "-----BEGIN CERTIFICATE-----\nMIIB\n"),
        ("table.sql", "BEGIN;\nSELECT 1;"),
        (
            "main.tf",
            "name = \"a\"\nconfig = {\n  \"connector.class\" = \"P\"\n}\n",
        ),
        ("c.py", "config = {\n  'connector.class': 'P',\n}\n"),
        ("postman.json", r#"{"info": {"_postman_id": "1"}}"#),
    ] {
        let [problem] = ConfigFixture::new_key(name, text)
            .problems()
            .try_into()
            .unwrap();
        assert!(problem.contains("in a supported format"), "{problem}");
    }
}
