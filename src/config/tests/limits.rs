//! Input beyond a limit is refused with that limit, and large input below the limits loads.

use super::*;
use crate::config::limits::{
    Limit, MAX_BYTES, MAX_DEPTH, MAX_ITEMS, MAX_KEY_BYTES, MAX_PARTS, MAX_VALUE_BYTES,
};

const SERVER: &str = "debezium.sink.type=kafka\n";
const COMPOSE: &str = "services:\n  a:\n    environment:\n      DEBEZIUM_SINK_TYPE: kafka\n";
const CURL: &str = "curl -d @- c/connectors <<EOF\n{\"connector.class\": \"PostgresConnector\", \"name\": \"$a24\"}\nEOF\n";

fn repeat(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(line).collect()
}

fn properties() -> String {
    MINIMAL_SETTINGS
        .map(|(key, value)| format!("{key}={value}\n"))
        .concat()
}

fn assert_refused(name: &str, text: &str, limit: Limit) {
    let fixture = ConfigFixture::new_key(name, text).variable("BIG", &"x".repeat(100_000));
    let problems = fixture.problems();
    let is_limit = |problem: &String| problem.contains(&limit.to_string());
    assert!(
        problems.iter().any(is_limit),
        "{name}, {limit:?}: {:?}",
        problems.first()
    );
}

#[test]
fn deep_nesting_is_refused() {
    let nested = |open: &str| open.repeat(50_000) + &"}".repeat(50_000);
    let aliases = repeat(MAX_DEPTH + 1, |n| {
        format!("a{}: &a{} [*a{n}]\n", n + 1, n + 1)
    });
    for (name, text) in [
        ("s.properties", format!("{SERVER}a={}", nested("${a:"))),
        (
            "s.properties",
            format!("{SERVER}a={}", "${a:".repeat(50_000)),
        ),
        (
            "c.yaml",
            format!("{COMPOSE}      DEBEZIUM_A: '{}'", nested("${B:-")),
        ),
        ("c.yaml", format!("a0: &a0 x\n{aliases}")),
    ] {
        assert_refused(name, &text, Limit::Depth);
    }
}

#[test]
fn excessive_expansion_is_refused() {
    let tripled = repeat(24, |n| {
        format!("a{}={}\n", n + 1, format!("${{a{n}}}").repeat(3))
    });
    let variables = repeat(24, |n| {
        format!("  - {{name: a{}, value: $(a{n})$(a{n})$(a{n})}}\n", n + 1)
    });
    let pod = "apiVersion: v1\nkind: Pod\nspec:\n containers:\n - env:\n  - {name: a0, value: x}\n";
    let pod = format!("{pod}{variables}").replace("\n  - ", "\n   - ");
    for (name, text) in [
        ("s.properties", format!("{SERVER}a0=x\n{tripled}")),
        ("s.properties", format!("{SERVER}a0=\n{tripled}")),
        ("c.yaml", pod),
        (
            "c.yaml",
            format!("{COMPOSE}      DEBEZIUM_A: {}", "$BIG".repeat(101)),
        ),
        (
            "c.yaml",
            format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a,".repeat(101)),
        ),
        (
            "c.properties",
            format!("{}name={}", properties(), "${env:BIG}".repeat(101)),
        ),
    ] {
        assert_refused(name, &text, Limit::Expansion);
    }
    assert_refused("c.sh", &format!("a0=x\n{tripled}{CURL}"), Limit::ScriptSize);
}

#[test]
fn large_input_is_refused() {
    let keys = |line: fn(usize) -> String| repeat(MAX_ITEMS + 1, line);
    let large = "x".repeat(MAX_VALUE_BYTES + 1);
    for (name, text, limit) in [
        ("c.properties", keys(|n| format!("k{n}=v\n")), Limit::Keys),
        (
            "c.json",
            format!("{{{}\"a\": 1}}", keys(|n| format!("\"k{n}\": 1,"))),
            Limit::Keys,
        ),
        (
            "c.env",
            format!(
                "DEBEZIUM_SINK_TYPE=kafka\n{}",
                keys(|n| format!("DEBEZIUM_SOURCE_K{n}=v\n"))
            ),
            Limit::Keys,
        ),
        (
            "c.yaml",
            format!(
                "apiVersion: v1\nkind: KafkaConnector\nspec:\n config:\n{}",
                keys(|n| format!("  k{n}: v\n"))
            ),
            Limit::Keys,
        ),
        ("c.properties", "x".repeat(MAX_BYTES + 1), Limit::FileSize),
        ("c.properties", "\n".repeat(MAX_PARTS + 1), Limit::Lines),
        (
            "c.json",
            format!("[{}{{}}]", "{},".repeat(MAX_PARTS + 1)),
            Limit::Values,
        ),
        ("c.properties", format!("{large}=a"), Limit::KeySize),
        ("c.properties", format!("a={large}"), Limit::ValueSize),
        (
            "c.properties",
            format!("a={}", keys(|_| "a,".to_owned())),
            Limit::Items,
        ),
        ("c.sh", format!("# {large}\n{CURL}"), Limit::ScriptSize),
    ] {
        assert_refused(name, &text, limit);
    }
}

#[test]
fn large_worker_is_refused() {
    let compose = |variables: &str| {
        let service = "image: debezium/connect\n  environment:\n   BOOTSTRAP_SERVERS: k:1";
        format!("services:\n connect:\n  {service}\n{variables}")
    };
    let strimzi = |config: &str| {
        let header = "apiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaConnect";
        format!("{header}\nspec:\n bootstrapServers: k:1\n config:\n{config}")
    };
    let keys = repeat(MAX_ITEMS + 1, |n| format!("   CONNECT_K{n}: v\n"));
    let large_value = format!("   CONNECT_A: {}", "x".repeat(MAX_VALUE_BYTES + 1));
    let large_key = format!("   ? CONNECT_{}\n   : v", "X".repeat(MAX_KEY_BYTES + 1));
    for (settings, limit) in [
        (keys, Limit::Keys),
        (large_value, Limit::ValueSize),
        (large_key, Limit::KeySize),
    ] {
        for text in [compose(&settings), strimzi(&settings)] {
            let problems = ConfigFixture::minimal(&[]).worker(&text).problems();
            let is_limit = |problem: &String| problem.contains(&limit.to_string());
            assert!(problems.iter().any(is_limit), "{limit:?}: {problems:?}");
        }
    }
}

#[test]
fn input_at_the_limits_loads() {
    let tables = repeat(MAX_ITEMS - 1, |n| format!("tenant_{n}.outbox,")) + "public.outbox";
    let comments = repeat(MAX_ITEMS - MINIMAL_SETTINGS.len(), |n| format!("_{n}=v\n"));
    let text = properties().replace("public.outbox", &tables) + &comments;
    let config = ConfigFixture::new_key("c.properties", &text).config();
    assert_eq!(
        config.source.tables.named_outboxes().unwrap().len(),
        MAX_ITEMS
    );

    let nested = "${a:".repeat(MAX_DEPTH) + "deep" + &"}".repeat(MAX_DEPTH);
    let settings = MINIMAL_SETTINGS.map(|(key, value)| {
        format!(
            "{}={value}\n",
            crate::config::dialect::KeyConvention::Server.spell_key(key)
        )
    });
    let text = format!(
        "{SERVER}{}debezium.source.slot.name={nested}",
        settings.concat()
    );
    let config = ConfigFixture::new_key("s.properties", &text).config_ignoring_warnings();
    assert_eq!(config.source.slot.as_str(), "deep");
}
