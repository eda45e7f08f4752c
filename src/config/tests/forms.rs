//! Tests for the sample files in `tests/data/config/forms`, one for each common input format.
//!
//! A sample `x` can have these companion files:
//!
//! - `x.worker.yaml`: the Kafka Connect worker configuration.
//! - `x.env`: environment variables for the process.
//! - `x.refused`: the expected errors, if the sample must be rejected.
//! - `recorded/x.json`: Debezium's records, as described in `tests/data/golden/README.md`.
//!   `src/relay/wal/peek/tests/samples.rs` compares outboxd's with them.
//!
//! A sample named `x.only.env` consists of environment variables only and runs without a file.

use super::*;
use crate::config::report::ConfigReport;

fn samples_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/config/forms")
}

/// Returns the environment to load the sample with.
fn environment(file_name: &str) -> Environment {
    let env_file = samples_dir().join(format!("{file_name}.env"));
    let text = std::fs::read_to_string(env_file).unwrap_or_default();
    let variables = text.lines().filter_map(|line| line.split_once('='));
    variables
        .map(|(name, value)| (name, value.to_owned()))
        .collect()
}

/// Returns a sample's settings, excluding the connector name, and its detected format.
fn load_sample(file: &str) -> (BTreeMap<String, String>, &'static str) {
    let (path, environment) = (samples_dir().join(file), environment(file));
    let mut settings = load_connector(&path, None, &[], &environment)
        .unwrap()
        .config
        .settings
        .clone();
    settings.remove("name");
    (settings, explain(&path, None, &[], &environment).form)
}

#[test]
fn every_format_yields_the_same_settings_as_plain_json() {
    let (plain_settings, _) = load_sample("plain.json");
    for (file, form) in [
        ("array-of-connectors.json", "a list of connectors"),
        ("byte-order-mark.properties", "a properties file"),
        (
            "connectors-expand-info-and-status.json",
            "a list of connectors",
        ),
        ("connectors-expand-info.json", "a list of connectors"),
        ("curl-in-script.sh", "JSON embedded in text"),
        ("double-quotes.sh", "JSON embedded in text"),
        ("guide.md", "JSON embedded in text"),
        ("heredoc-with-variables.sh", "JSON embedded in text"),
        ("old-mac.properties", "a properties file"),
        ("profiles.properties", "Debezium Server properties"),
        ("quarkus-names.properties", "Debezium Server properties"),
        ("requests.http", "JSON embedded in text"),
        ("utf-16.json", "connector JSON"),
        ("windows.properties", "a properties file"),
    ] {
        let (settings, detected_form) = load_sample(file);
        assert!(detected_form.contains(form), "{file}: {detected_form}");
        for (key, value) in &plain_settings {
            assert_eq!(settings.get(key), Some(value), "{file}: {key}");
        }
        if !form.contains("Server") {
            assert_eq!(settings.len(), plain_settings.len(), "{file}");
        }
    }
    const PLACEMENT: &str = "transforms.outbox.table.fields.additional.placement";
    assert_eq!(
        load_sample("escapes.properties").0[PLACEMENT],
        "type:header:Größe"
    );
    assert_eq!(load_sample("key-twice.json").0["topic.prefix"], "sales");
}

#[test]
fn unsupported_files_are_rejected_with_the_cause() {
    let entries = std::fs::read_dir(samples_dir()).unwrap();
    let names = Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()));
    let files = Vec::from_iter(names.iter().filter_map(|it| it.strip_suffix(".refused")));
    assert!(!files.is_empty());
    for file in files {
        let path = samples_dir().join(file);
        let explanation = explain(&path, None, &[], &environment(file));
        let actual = explanation.problems.join("\n") + "\n";
        let actual = actual.replace(path.to_str().unwrap(), "FILE");
        let expected = samples_dir().join(format!("{file}.refused"));
        assert_eq!(actual, std::fs::read_to_string(expected).unwrap(), "{file}");
    }
}

#[test]
fn every_sample_has_a_recording_or_a_refusal() {
    for entry in std::fs::read_dir(samples_dir()).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        let mut prefixes = name.match_indices('.').map(|(end, _)| &name[..end]);
        let is_companion = prefixes.any(|sample| samples_dir().join(sample).is_file());
        let outcomes = [format!("recorded/{name}.json"), format!("{name}.refused")];
        let has_outcome = outcomes.iter().any(|it| samples_dir().join(it).exists());
        assert!(path.is_dir() || is_companion || has_outcome, "{name}");
    }
}

#[test]
fn origins_refer_to_script_lines() {
    const FILE: &str = "curl-in-script.sh";
    let path = samples_dir().join(FILE);
    let text = std::fs::read_to_string(&path).unwrap();
    let explanation = explain(&path, None, &[], &environment(FILE));
    assert_eq!(explanation.problems, [""; 0]);
    for property in &explanation.properties {
        let (_, line) = property.origin.rsplit_once(':').unwrap();
        let line = text
            .lines()
            .nth(line.parse::<usize>().unwrap() - 1)
            .unwrap();
        // The name is part of the URL.
        let expected = match property.key.as_str() {
            "name" => property.value.clone(),
            key => format!("\"{key}\""),
        };
        assert!(line.contains(&expected), "{expected}: {line}");
    }
    let mut properties = explanation.properties.iter();
    let password = properties
        .find(|candidate| candidate.key == "database.password")
        .unwrap();
    assert_eq!(password.value, "********");
}

#[test]
fn path_fragment_selects_one_of_several_connectors() {
    for selector in ["sales-outbox", "20"] {
        let path = samples_dir().join(format!("two-connectors.json#{selector}"));
        let loaded = load_connector(&path, None, &[], &Environment::default()).unwrap();
        assert_eq!(loaded.config.name, "sales-outbox");
    }
}

#[test]
fn quarkus_profiles_and_overrides_are_applied() {
    let fixture = |extra: &str| {
        let path = samples_dir().join("profiles.properties");
        let text = std::fs::read_to_string(path).unwrap();
        ConfigFixture::new_key("application.properties", &(text + extra))
    };
    let table = |fixture: &ConfigFixture, environment: &Environment| {
        let loaded = load_connector(&fixture.connector, None, &[], environment).unwrap();
        loaded.config.settings["table.include.list"].clone()
    };
    let key = "debezium.source.table.include.list";
    let empty_environment = Environment::default();
    assert_eq!(table(&fixture(""), &empty_environment), "public.outbox");
    assert_eq!(
        table(
            &fixture(&format!("{key}=public.last\n")),
            &empty_environment
        ),
        "public.outbox"
    );
    assert_eq!(
        table(&fixture("quarkus.profile=dev\n"), &empty_environment),
        "public.drafts"
    );
    assert_eq!(
        table(
            &fixture(&format!("%dev,prod.{key}=public.both\n")),
            &empty_environment
        ),
        "public.both"
    );
    for (variables, expected) in [
        ([("QUARKUS_PROFILE", "dev")], "public.drafts"),
        ([("QUARKUS_PROFILE", "dev,prod")], "public.outbox"),
        ([("QUARKUS_PROFILE", "test")], "public.orders"),
        (
            [("DEBEZIUM_SOURCE_TABLE_INCLUDE_LIST", "public.v")],
            "public.v",
        ),
        (
            [("_PROD_DEBEZIUM_SOURCE_TABLE_INCLUDE_LIST", "public.v")],
            "public.v",
        ),
        (
            [("_DEV_DEBEZIUM_SOURCE_TABLE_INCLUDE_LIST", "public.v")],
            "public.outbox",
        ),
    ] {
        let environment = Environment::from(variables);
        assert_eq!(table(&fixture(""), &environment), expected, "{variables:?}");
    }
    // Each of these files overrides the previous ones.
    let fixture = fixture("");
    std::fs::create_dir(fixture.dir.path().join("config")).unwrap();
    for file in [
        "application-prod.properties",
        "config/application.properties",
    ] {
        let value = format!("public.{}", file.len());
        std::fs::write(fixture.dir.path().join(file), format!("{key}={value}\n")).unwrap();
        assert_eq!(table(&fixture, &empty_environment), value, "{file}");
    }
}

#[test]
fn non_ascii_properties_cause_an_encoding_warning() {
    let file = |text: &str| {
        ConfigFixture::new_key(
            "c.properties",
            &(CLAIMS_PROPERTIES.replace("${file:/secrets/db.properties:password}", "x") + text),
        )
    };
    let warnings = file("# ä\ntransforms.outbox.route.by.field=größe\n").warnings();
    let encoding_warnings = warnings
        .iter()
        .filter(|warning| warning.contains("ISO-8859-1"));
    assert_eq!(encoding_warnings.count(), 1, "{warnings:?}");
    assert_eq!(file("# ä\n").warnings(), [""; 0]);
}

#[test]
fn quoted_property_values_cause_a_warning() {
    let fixture = ConfigFixture::new_key("c.properties", "a='\"b\"'\nconnector.class=\"x\"\n");
    let mut report = ConfigReport::default();
    let empty_environment = Environment::default();
    raw::load_raw(
        &fixture.connector,
        None,
        &[],
        &empty_environment,
        &mut report,
    )
    .unwrap();
    let (_, warnings) = report.finish(Some(())).unwrap();
    let lines = fixture.format_findings(&warnings);
    let lines: Vec<&String> = lines
        .iter()
        .filter(|line| line.contains("surrounding quotes"))
        .collect();
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(lines[1].starts_with("c.properties:2: connector.class: "));
}
