//! Tests of the login from a JAAS file.

use super::*;

const OPTION: &str = "-Djava.security.auth.login.config";
const SASL: &str = "key.converter=org.apache.kafka.connect.storage.StringConverter
                    value.converter=org.apache.kafka.connect.storage.StringConverter
                    producer.security.protocol=SASL_SSL
                    producer.sasl.mechanism=SCRAM-SHA-512";
const FILE: &str = "// Don't use KafkaServer.
    KafkaServer { a.ScramLoginModule required username=broker password=other; };
    KafkaClient {
        a.Krb5LoginModule optional;
        a.ScramLoginModule required /* ; */ username=relay password=\"hunter2;//\";
    };";

/// Returns a worker whose `KAFKA_OPTS` name a JAAS file with this text, and the file.
fn with_file(text: &str, settings: &str) -> (ConfigFixture, PathBuf) {
    let fixture = ConfigFixture::minimal(&[]).worker(&format!("{SASL}\n{settings}"));
    let file = fixture.dir.path().join("jaas.conf");
    std::fs::write(&file, text).unwrap();
    let options = format!("-Xmx1g {OPTION}={}", file.display());
    (fixture.variable("KAFKA_OPTS", &options), file)
}

fn client(fixture: &ConfigFixture) -> KafkaOptions {
    sink_options::<KafkaOptions>(&fixture.config_ignoring_warnings()).clone()
}

fn sasl_password(client: &KafkaOptions) -> Option<&str> {
    let property = client
        .properties
        .iter()
        .rfind(|(name, _)| name == "sasl.password");
    property.map(|(_, value)| value.as_str())
}

#[test]
fn file_is_found_as_by_java() {
    for location in ["PATH", "=PATH", "file:PATH", "file://PATH", "\"PATH\""] {
        let (fixture, file) = with_file(FILE, "");
        let location = location.replace("PATH", file.to_str().unwrap());
        let fixture = fixture
            .variable(
                "KAFKA_OPTS",
                &format!("{OPTION}=replaced {OPTION}={location}"),
            )
            .variable("JAVA_TOOL_OPTIONS", &format!("{OPTION}=replaced"));
        assert_eq!(
            sasl_password(&client(&fixture)),
            Some("hunter2;//"),
            "{location}"
        );
    }
}

#[test]
fn file_is_ignored_with_another_login_or_without_sasl() {
    for (settings, expected) in [
        (
            "producer.sasl.jaas.config=ScramLoginModule required username=a password=\";\"; // own",
            Some(";"),
        ),
        (
            "producer.sasl.username=a\nproducer.sasl.password=b",
            Some("b"),
        ),
        ("producer.security.protocol=SSL", None),
    ] {
        for text in [FILE, "malformed"] {
            let (fixture, _) = with_file(text, settings);
            assert_eq!(sasl_password(&client(&fixture)), expected);
            assert!(!fixture.warnings().concat().contains("JAAS"));
        }
    }
}

#[test]
fn unusable_file_is_a_warning_without_its_contents() {
    for (text, reason) in [
        (
            FILE.replace("KafkaClient", "Client"),
            "no KafkaClient section",
        ),
        (FILE.replace("};", "}"), "its format is not"),
        (
            FILE.replace("hunter2", "${hunter2}"),
            "its password refers to a property",
        ),
        (
            FILE.replace("hunter2", "hunter2\u{fffd}"),
            "its password on line 5 is not valid UTF-8",
        ),
    ] {
        let (fixture, file) = with_file(&text, "");
        let warnings = fixture.warnings().concat();
        assert!(
            warnings.contains(reason) && !warnings.contains("hunter2"),
            "{warnings}"
        );

        std::fs::remove_file(file).unwrap();
        assert!(fixture.warnings().concat().contains("could not read it"));
    }
}

#[test]
fn changed_file_is_reloaded_only_once_it_is_complete() {
    let (fixture, file) = with_file(FILE, "");
    let client = client(&fixture);
    let reload = |text: &str| {
        std::fs::write(&file, text).unwrap();
        client.renewal.as_ref().unwrap().read(&client)
    };

    for length in 0..FILE.len() {
        assert!(reload(FILE.split_at(length).0).is_err(), "{length}");
    }
    let rotated = reload(&FILE.replace("hunter2;//", "new")).unwrap();
    assert_eq!(sasl_password(&rotated), Some("new"));
}
