//! Tests for values that a script or a Compose file computes.

use super::*;

const TOPIC: &str = "transforms.outbox.route.topic.replacement";

/// Returns a script that runs `preamble` and registers a connector with further JSON `members`.
fn script(preamble: &str, members: &str) -> ConfigFixture {
    let settings = MINIMAL_SETTINGS.map(|(key, value)| format!("{key:?}: {value:?}"));
    let settings = settings.join(",\n");
    let text = format!("{preamble}\ncurl -d @- x <<EOF\n{{{members},\n{settings}}}\nEOF\n");
    ConfigFixture::new_key("register.sh", &text)
}

fn topic_script(preamble: &str) -> ConfigFixture {
    script(preamble, &format!("\"{TOPIC}\": \"$STAGE.orders\""))
}

fn explained_value(fixture: &ConfigFixture, key: &str) -> String {
    let environment = fixture.variables.iter().cloned().collect();
    let explanation = explain(&fixture.connector, None, &fixture.overrides, &environment);
    let mut properties = explanation.properties.into_iter();
    let property = properties.find(|it| it.key.ends_with(key));
    property.unwrap().value
}

#[test]
fn conditional_topic_is_refused_until_it_is_set() {
    for preamble in [
        "if [ \"$DEPLOY\" = production ]; then\n  STAGE=prod\nelse\n  STAGE=test\nfi",
        "[ -z \"$STAGE\" ] && STAGE=test",
        "STAGE=test\nsource ./site.env",
        "STAGE=test\n. \"$(dirname \"$0\")/site.env\"",
    ] {
        let fixture = topic_script(preamble).variable("STAGE", "prod");
        std::fs::write(fixture.dir.path().join("site.env"), "export STAGE=prod").unwrap();
        let [problem] = fixture.problems().try_into().unwrap();
        for fragment in [TOPIC, "depends on $STAGE", "--set"] {
            assert!(problem.contains(fragment), "{problem}");
        }
        let config = fixture.set(&format!("{TOPIC}=prod.orders")).config();
        assert_eq!(config.settings[TOPIC], "prod.orders");
    }
}

#[test]
fn only_value_that_a_script_offers_is_assumed_except_by_adopt() {
    for preamble in [
        "STAGE=dev-1\nsource ./absent.env",
        "STAGE=dev-1\nsource ./site.env",
        "[ -f .env ] && . ./.env\nSTAGE=${STAGE:-dev-1}",
        "export $(xargs < .env)\n: \"${STAGE:=dev-1}\"",
        "[ -z \"$STAGE\" ] && STAGE=dev-1",
        "if [ -z \"${STAGE:-}\" ]; then\n  STAGE=dev-1\nfi",
    ] {
        let fixture = topic_script(preamble);
        let loaded = "# STAGE=prod\nOTHER=1\nSTAGE='dev-1'";
        std::fs::write(fixture.dir.path().join("site.env"), loaded).unwrap();
        let config = fixture.config_ignoring_warnings();
        assert_eq!(config.settings[TOPIC], "dev-1.orders", "{preamble}");
        let [warning] = fixture.warnings().try_into().unwrap();
        assert!(warning.contains("assumes \"dev-1.orders\""), "{warning}");
        let [problem] = fixture.unverified().try_into().unwrap();
        assert!(problem.contains("depends on $STAGE"), "{problem}");
    }
}

#[test]
fn any_assignment_in_a_loaded_file_rules_out_another_value() {
    for loaded in ["PASSWORD=it's\nSTAGE=prod", "echo export STAGE=prod"] {
        let fixture = topic_script("STAGE=test\neval $(./site.env)");
        std::fs::write(fixture.dir.path().join("site.env"), loaded).unwrap();
        let [problem] = fixture.problems().try_into().unwrap();
        assert!(problem.contains("depends on $STAGE"), "{problem}");
    }
}

#[test]
fn value_with_an_alternative_is_not_assumed() {
    for preamble in [
        "if [ \"$DEPLOY\" = production ]; then STAGE=prod; fi",
        "if [ -z \"$STAGE\" ]; then STAGE=a; else STAGE=b; fi",
        "[ -z \"$STAGE\" ] && STAGE=a\nx && STAGE=b",
        "[ -z \"$STAGE\" ] && STAGE=$(cat stage)",
        "STAGE=a; x && STAGE=b; source absent.env",
    ] {
        let [problem] = topic_script(preamble).problems().try_into().unwrap();
        assert!(problem.contains(TOPIC), "{preamble}: {problem}");
    }
}

#[test]
fn assumed_secret_is_not_shown() {
    let fixture = script("P=s3cret\n. ./absent.env", "\"database.password\": \"$P\"");
    let [warning] = fixture.warnings().try_into().unwrap();
    assert!(!warning.contains("s3cret"), "{warning}");
}

#[test]
fn unknown_value_matters_only_if_its_option_has_an_effect() {
    const PREAMBLE: &str = "N=1; x && N=2";
    script(PREAMBLE, "\"incremental.snapshot.chunk.size\": \"$N\"").config_ignoring_warnings();
    let port = script(PREAMBLE, "\"database.port\": $N");
    assert!(port.problems()[0].contains("database.port"));
    port.set("database.port=2").config();
    // Debezium 1 spells these options differently.
    let old_name = script(PREAMBLE, "\"database.server.name\": \"$N\"");
    let text = std::fs::read_to_string(&old_name.connector).unwrap();
    let old_name = ConfigFixture::new_key("c.sh", &text.replace("topic.prefix", "_comment"));
    assert!(old_name.problems()[0].contains("depends on $N"));
}

#[test]
fn unknown_keys_and_edited_json_are_refused() {
    for (members, cause) in [
        ("$EXTRA \"name\": \"a\"", "depends on $EXTRA"),
        ("\"name\": \"a\" $EXTRA", "depends on $EXTRA"),
        ("\"key.$EXTRA\": \"a\"", "depends on $EXTRA"),
        ("$(cat more) \"name\": \"a\"", "command substitution"),
    ] {
        let problems = script("EXTRA=; x && EXTRA='\"a\": 1,'", members).problems();
        assert!(problems[0].contains(cause), "{members}: {problems:?}");
    }
    let fixture = script("", "\"name\": \"NAME\"");
    let text = std::fs::read_to_string(&fixture.connector).unwrap();
    let text = text.replace("curl -d @- x <<EOF", "sed s/NAME/a/ <<EOF | curl -d @- x");
    let problems = ConfigFixture::new_key("register.sh", &text).problems();
    assert!(problems[0].contains("with sed"), "{problems:?}");
}

#[test]
fn environment_variable_after_source_is_used_with_a_warning() {
    let fixture = topic_script(". ./site.env").variable("STAGE", "prod");
    let [warning] = fixture.warnings().try_into().unwrap();
    assert!(warning.contains("line 1 loads may change it"), "{warning}");
}

#[test]
fn explain_shows_a_topic_from_the_environment_but_no_secret() {
    let from_script = |preamble| topic_script(preamble).variable("ZONE", "prod");
    let from_provider = |text| ConfigFixture::minimal(&[(TOPIC, text)]).variable("ZONE", "prod");
    let from_compose = |name: &str| {
        let text = format!(
            "services:\n  s:\n    environment:\n      - DEBEZIUM_{}=${{{name}}}.orders\n      \
             - DEBEZIUM_SINK_TYPE=kafka\n      \
             - DEBEZIUM_TRANSFORMS=outbox\n      \
             - DEBEZIUM_TRANSFORMS_OUTBOX_TYPE=io.debezium.transforms.outbox.EventRouter\n",
            TOPIC.to_uppercase().replace('.', "_")
        );
        let fixture = ConfigFixture::new_key("compose.yml", &text);
        std::fs::write(fixture.dir.path().join(".env"), "ZONE=prod\nAPI_KEY=k3y").unwrap();
        fixture
    };
    for (fixture, expected) in [
        (from_script("STAGE=$ZONE"), "prod.orders"),
        (from_provider("${env:ZONE}.orders"), "prod.orders"),
        (from_compose("ZONE"), "prod.orders"),
        (from_script("STAGE=$SECRET"), "********"),
        (
            from_script("STAGE=$ZONE").set("database.password=prod"),
            "********",
        ),
        (from_provider("${env:SECRET}.orders"), "********"),
        (from_compose("API_KEY"), "********"),
    ] {
        assert_eq!(explained_value(&fixture, TOPIC), expected);
    }
    let user = script("", "\"slot.name\": \"$ZONE\"").variable("ZONE", "prod");
    assert_eq!(explained_value(&user, "slot.name"), "********");
}
