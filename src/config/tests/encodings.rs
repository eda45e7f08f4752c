//! Tests for files with bytes that are not valid UTF-8.

use super::*;
use crate::config::text::{ENCODING_FIX, INVALID_UTF8};

const STRIMZI: &str = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaConnector\nspec:\n  config:\n";
const CONFIG_MAP: &str = "apiVersion: v1\nkind: ConfigMap\ndata:\n  c.properties: |\n";

fn write_windows_1252(path: &Path, text: &str) {
    let (bytes, _, _) = encoding_rs::WINDOWS_1252.encode(text);
    std::fs::write(path, bytes).unwrap();
}

fn windows_1252_fixture(name: &str, text: &str) -> ConfigFixture {
    let fixture = ConfigFixture::new_key(name, "");
    write_windows_1252(&fixture.connector, text);
    fixture
}

/// Returns a connector in each format that has comments. `ending` follows its last setting.
fn files_with_comments(ending: &str) -> [(&'static str, String); 3] {
    let properties = lines(|key, value| format!("{key}={value}"));
    let yaml = lines(|key, value| format!("    {key}: {value}"));
    let embedded = lines(|key, value| format!("    {key}={value}"));
    [
        ("c.properties", format!("{properties}{ending}\n")),
        ("c.yaml", format!("{STRIMZI}{yaml}    {ending}\n")),
        ("c.yaml", format!("{CONFIG_MAP}{embedded}    {ending}\n")),
    ]
}

fn assert_refused_at_first_accent(name: &str, text: &str) {
    let line = text.lines().position(|line| !line.is_ascii()).unwrap() + 1;
    let expected = format!("{name}:{line}: {INVALID_UTF8}; {ENCODING_FIX}");
    assert_eq!(
        windows_1252_fixture(name, text).problems(),
        [expected],
        "{text}"
    );
}

#[test]
fn invalid_byte_in_a_comment_is_harmless() {
    for (name, text) in files_with_comments("# Größe") {
        let loaded = windows_1252_fixture(name, &text).load();
        let loaded = loaded.unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(loaded.config.topic_prefix, "claims-db");
    }
}

#[test]
fn invalid_byte_in_a_key_or_value_is_refused_with_its_line() {
    for setting in ["database.password: Größe", "größe: 1"] {
        for (name, text) in files_with_comments(setting) {
            assert_refused_at_first_accent(name, &text);
        }
    }

    let members = lines(|key, value| format!("{key:?}: {value:?},"));
    for member in [r#""name": "Größe""#, r#""größe": 1"#, "“name”: “a”"] {
        assert_refused_at_first_accent("c.json", &format!("{{\n{members}{member}\n}}"));
    }
}

#[test]
fn invalid_byte_as_indentation_is_refused() {
    let yaml = lines(|key, value| format!("    {key}: {value}"));
    let text = format!("{STRIMZI}{yaml}\u{a0}\u{a0}\u{a0}\u{a0}slot.name: a\n");
    assert_refused_at_first_accent("c.yaml", &text);
}

#[test]
fn env_file_may_have_an_invalid_byte_only_in_a_comment() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let read = |text: &str| {
        write_windows_1252(file.path(), text);
        let environment = Environment::default().with_file(file.path());
        environment.map_err(|error| error.to_string())
    };

    let environment = read("# Größe\nA=1 # Größe\n").unwrap();
    assert_eq!(environment.get("A"), Some("1"));

    for text in ["A=1\nB=Größe\n", "A=1\nGRÖSSE=1\n"] {
        let message = read(text).err().unwrap();
        let expected = format!(":2: {INVALID_UTF8}; {ENCODING_FIX}");
        assert!(message.ends_with(&expected), "{message}");
    }
}

#[test]
fn invalid_byte_in_the_variables_of_a_compose_project_is_refused() {
    let compose = "services:\n  a:\n    environment:\n      DEBEZIUM_SINK_TYPE: kafka\n";
    let fixture = ConfigFixture::new_key("compose.yml", compose);
    write_windows_1252(&fixture.dir.path().join(".env"), "# Größe\nA=Größe\n");

    let [problem] = fixture.problems().try_into().unwrap();
    let expected = format!(".env, line 2: {INVALID_UTF8}; {ENCODING_FIX}");
    assert!(problem.ends_with(&expected), "{problem}");
}

#[test]
fn file_that_is_indented_with_no_break_spaces_is_refused_with_that_cause() {
    let text = lines(|key, value| format!("\u{a0}{key}={value}"));
    let problems = ConfigFixture::new_key("c.properties", &text).problems();
    let has_cause = problems.iter().any(|it| it.contains("no-break space"));
    assert!(has_cause, "{problems:?}");
}
