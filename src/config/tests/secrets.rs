//! Checks that secrets never appear in findings or debug output.

use super::sources::explain_fixture;
use super::*;

/// Sets every key, known or unknown, to a secret: literally for secret keys, and through a config
/// provider for all others.
#[test]
fn secrets_never_appear_in_output() {
    let mut keys: Vec<String> = options::candidates(Layer::Set, Some("outbox")).collect();
    keys.extend(["database.passwort", "my.secret.thing", "slot.nmae"].map(str::to_owned));
    let secret_values = |key: &str| match options::is_secret(key) {
        true => ("hunter2", "a${env:SECRET}"),
        false => ("${env:SECRET}", "( ${env:SECRET} \\"),
    };
    // Test several keys together, because each load is slow.
    for keys in keys.chunks(8) {
        let settings: Vec<_> = keys
            .iter()
            .map(|key| (key.as_str(), secret_values(key).0))
            .collect();
        let line = |(key, text): &(&str, &str)| format!("{key}={text}\n");
        let worker: String = settings.iter().map(line).collect();
        let mut override_fixture = ConfigFixture::minimal(&[]);
        for key in keys {
            override_fixture = override_fixture.set(&format!("{key}={}", secret_values(key).1));
        }
        for fixture in [
            ConfigFixture::minimal(&settings),
            ConfigFixture::minimal(&[]).worker(&worker),
            override_fixture,
        ] {
            let output = match fixture.load() {
                Ok(loaded) => {
                    let warnings = fixture.format_findings(&loaded.warnings);
                    format!("{loaded:?}\n{:?}\n{warnings:?}", loaded.config)
                }
                Err(errors) => format!("{errors}\n{errors:?}"),
            };
            assert!(!output.contains("hunter2"), "{keys:?}: {output}");
        }
    }
    assert!(keys.len() > 300);
    let invalid_fixtures = [
        ConfigFixture::new_key("c.json", "{\"database.password\": \"hunter2\""),
        ConfigFixture::new_key("c.json", "\"hunter2\""),
        ConfigFixture::new_key("c.json", "{\"database.password\": \"hunter2\\ud800\"}"),
        ConfigFixture::new_key("c.properties", "database.password=hunter2\\u1"),
        ConfigFixture::minimal(&[]).set("hunter2"),
        ConfigFixture::minimal(&[]).set("=hunter2"),
    ];
    for fixture in invalid_fixtures {
        let errors = fixture.load().unwrap_err();
        assert!(
            !format!("{errors} {errors:?}").contains("hunter2"),
            "{errors}"
        );
    }
}

#[test]
fn explain_masks_what_it_does_not_understand() {
    const AVRO: (&str, &str) = ("value.converter", "io.confluent.connect.avro.AvroConverter");
    const REGISTRY: &str = "value.converter.schema.registry.url";
    for (key, value) in [
        (REGISTRY, "https://user:hun/hunter2@registry"),
        (REGISTRY, "https://user:1/hunter2@registry"),
        (REGISTRY, "https://user:a?hunter2@registry"),
        (REGISTRY, "user:hunter2@registry"),
        ("vendor.api.key", "hunter2"),
        ("transforms.other.apiKey", "hunter2"),
        ("vendor.licence", "hunter2"),
        ("driver.vendorLicence", "hunter2"),
        ("producer.override.vendor.licence", "hunter2"),
        ("schema.history.internal.vendor.licence", "hunter2"),
    ] {
        let explanation = explain_fixture(&ConfigFixture::minimal(&[AVRO, (key, value)]));
        let output = format!("{explanation:?}");
        assert!(
            output.contains(key) && !output.contains("hunter2"),
            "{key}: {output}"
        );
    }
}

#[test]
fn explain_masks_the_options_of_unknown_classes() {
    let fixture = ConfigFixture::minimal(&[
        ("transforms", "encrypt,outbox"),
        ("transforms.encrypt.type", "com.example.Encrypt"),
        ("transforms.encrypt.cipher", "hunter2"),
    ]);
    let provider = "config.providers=vault\nconfig.providers.vault.class=com.example.Vault\n\
                    config.providers.vault.param.role=hunter2";

    let output = format!("{:?}", explain_fixture(&fixture.worker(provider)));
    assert!(
        output.contains("encrypt.cipher") && !output.contains("hunter2"),
        "{output}"
    );
}
