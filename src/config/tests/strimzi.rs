//! Tests of the certificates and logins in Strimzi's `KafkaConnect` resource.

use super::*;

const TLS: &str = "tls: {trustedCertificates: [{secretName: ca, pattern: '*.crt'}]}";
const SCRAM: &str = "authentication: {type: scram-sha-512, username: relay, \
                     passwordSecret: {secretName: user, password: password}}";
const CLIENT_CERTIFICATE: &str = "authentication: {type: tls, \
     certificateAndKey: {secretName: user, certificate: user.crt, key: user.key}}";
const OAUTH: &str = "authentication: {type: oauth, tokenEndpointUri: 'https://login.example/token', \
                     clientId: relay, clientSecret: {secretName: user, key: password}";

/// Returns a connector whose worker has these fields, with the Secrets `ca` and `user` mounted.
fn with_resource(fields: &[&str], connector: &[(&str, &str)]) -> ConfigFixture {
    let fixture = ConfigFixture::minimal(connector);
    let secrets = fixture.dir.path().join("secrets");
    for (file, content) in [
        ("ca/ca.crt", "new CA"),
        ("ca/ca-old.crt", "old CA"),
        ("ca/ca.password", "no certificate"),
        ("user/password", "hunter2"),
        ("user/user.crt", "certificate"),
        ("user/user.key", "key"),
    ] {
        std::fs::create_dir_all(secrets.join(file).parent().unwrap()).unwrap();
        std::fs::write(secrets.join(file), content).unwrap();
    }

    let resource = format!(
        "apiVersion: kafka.strimzi.io/v1\nkind: KafkaConnect\nmetadata: {{name: connect}}\n\
         spec:\n  bootstrapServers: kafka:9093\n  {}\n",
        fields.join("\n  ")
    );
    let fixture = fixture.worker(&resource);
    fixture.variable("OUTBOXD_SECRETS_DIR", secrets.to_str().unwrap())
}

/// Returns the client's TLS and SASL properties, and asserts that there are no warnings.
fn security_properties(fixture: &ConfigFixture) -> Vec<String> {
    let config = fixture.config();
    let properties = kafka_settings(&config).1.into_iter();
    let properties = properties.filter(|(name, _)| options::is_login_name(name));
    properties
        .map(|(name, value)| format!("{name}={value}"))
        .collect()
}

#[test]
fn trusted_certificates_are_read_by_name_or_pattern_from_every_secret() {
    for (sources, expected) in [
        ("{secretName: ca, certificate: ca.crt}", "new CA"),
        ("{secretName: ca, pattern: '*.crt'}", "old CA\nnew CA"),
        (
            "{secretName: ca, certificate: ca.crt}, {secretName: user, pattern: '*.crt'}",
            "new CA\ncertificate",
        ),
    ] {
        let tls = format!("tls: {{trustedCertificates: [{sources}]}}");
        assert_eq!(
            security_properties(&with_resource(&[&tls], &[])),
            ["security.protocol=ssl", &format!("ssl.ca.pem={expected}")]
        );
    }
}

#[test]
fn each_kind_of_password_is_read_from_its_secret() {
    for kind in ["plain", "scram-sha-256", "scram-sha-512"] {
        let fixture = with_resource(&[&SCRAM.replace("scram-sha-512", kind)], &[]);
        assert_eq!(
            security_properties(&fixture),
            [
                &format!("sasl.mechanism={}", kind.to_uppercase()),
                "sasl.password=hunter2",
                "sasl.username=relay",
                "security.protocol=sasl_plaintext",
            ]
        );
    }
}

#[test]
fn client_certificate_is_read_from_its_secret() {
    let fixture = with_resource(&["tls: {}", CLIENT_CERTIFICATE], &[]);
    assert_eq!(
        security_properties(&fixture),
        [
            "security.protocol=ssl",
            "ssl.certificate.pem=certificate",
            "ssl.key.pem=key"
        ]
    );
}

#[test]
fn oauth_with_a_client_secret_is_imported_with_the_endpoints_ca() {
    let oauth =
        format!("{OAUTH}, tlsTrustedCertificates: [{{secretName: ca, pattern: '*.pem'}}]}}");
    let fixture = with_resource(&[TLS, &oauth], &[]);
    let file = fixture.dir.path().join("secrets/ca/endpoint.pem");

    let stores = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/config/stores");
    std::fs::copy(stores.join("authorities.pem"), &file).unwrap();
    assert!(
        sink_options::<KafkaOptions>(&fixture.config())
            .tokens
            .is_some()
    );

    std::fs::write(&file, "no certificate").unwrap();
    let warnings = fixture.warnings();
    assert!(
        matches!(&warnings[..], [warning] if warning.contains("token endpoint's trust store")),
        "{warnings:?}"
    );
}

#[test]
fn unsupported_oauth_field_is_named_and_another_login_works() {
    let oauth = format!("{OAUTH}, audience: kafka}}");
    let login = [
        ("outboxd.kafka.login", "file"),
        ("outboxd.kafka.login.file", "/run/token"),
    ];
    let warnings = with_resource(&[TLS, &oauth], &login).warnings();
    assert!(
        matches!(&warnings[..], [warning] if warning.contains("its field audience")),
        "{warnings:?}"
    );
}

#[test]
fn custom_authentication_gives_only_the_options_that_strimzi_allows() {
    let custom = "authentication: {type: custom, sasl: true, config: {sasl.mechanism: PLAIN, \
                  ssl.ca.pem: ignored, \
                  sasl.jaas.config: 'PlainLoginModule required username=u password=\"${strimzienv:SECRET}\";'}}";
    assert_eq!(
        security_properties(&with_resource(&["tls: {}", custom], &[])),
        [
            "sasl.mechanism=PLAIN",
            "sasl.password=hunter2",
            "sasl.username=u",
            "security.protocol=sasl_ssl",
        ]
    );

    let without_sasl = with_resource(&["tls: {}", "authentication: {type: custom}"], &[]);
    assert_eq!(
        security_properties(&without_sasl),
        ["security.protocol=ssl"]
    );
}

#[test]
fn connectors_own_credentials_replace_the_resources_whole() {
    let own = [
        ("producer.override.ssl.ca.pem", "own CA"),
        ("producer.override.sasl.username", "own"),
        ("producer.override.sasl.password", "own password"),
    ];
    let expected = [
        "sasl.mechanism=SCRAM-SHA-512",
        "sasl.password=own password",
        "sasl.username=own",
        "security.protocol=sasl_ssl",
        "ssl.ca.pem=own CA",
    ];
    let fixture = with_resource(&[TLS, SCRAM], &own);
    assert_eq!(security_properties(&fixture), expected);
    std::fs::remove_dir_all(fixture.dir.path().join("secrets")).unwrap();
    assert_eq!(security_properties(&fixture), expected);

    let fixture = with_resource(&["tls: {}", CLIENT_CERTIFICATE], &[])
        .set("ssl.certificate.location=/own.crt")
        .set("ssl.key.location=/own.key");
    assert_eq!(
        security_properties(&fixture),
        [
            "security.protocol=ssl",
            "ssl.certificate.location=/own.crt",
            "ssl.key.location=/own.key"
        ]
    );
}

#[test]
fn secret_that_is_not_mounted_is_a_warning_with_its_directory() {
    let fixture = with_resource(&[TLS, SCRAM], &[]);
    std::fs::remove_dir_all(fixture.dir.path().join("secrets")).unwrap();

    let warnings = fixture.warnings();
    let [authorities, login] = &warnings[..] else {
        panic!("{warnings:?}");
    };
    assert!(
        authorities.contains("directory secrets/ca"),
        "{authorities}"
    );
    assert!(login.contains("directory secrets/user"), "{login}");
}

#[test]
fn options_that_strimzi_drops_are_ignored_with_a_warning() {
    let config = "config: {bootstrap.servers: 'old:9092', security.protocol: SASL_SSL, \
                  ssl.truststore.location: /missing.jks, sasl.mechanism: PLAIN, \
                  ssl.endpoint.identification.algorithm: none}";
    let fixture = with_resource(&[TLS, config], &[]);
    let warnings = fixture.warnings();
    assert_eq!(warnings.len(), 4, "{warnings:?}");
    assert!(
        warnings
            .iter()
            .all(|warning| warning.contains("Strimzi ignores"))
    );

    let loaded = fixture.config_ignoring_warnings();
    let (brokers, properties) = kafka_settings(&loaded);
    assert_eq!(brokers, "kafka:9093");
    assert_eq!(properties["security.protocol"], "ssl");
    assert_eq!(properties["ssl.ca.pem"], "old CA\nnew CA");
    assert_eq!(properties["ssl.endpoint.identification.algorithm"], "none");

    let problems = with_resource(&[config], &[]).problems();
    assert!(problems[0].contains("add spec.tls"), "{problems:?}");
}

#[test]
fn newer_field_for_the_config_topic_starts_worker_mode() {
    let fixture = with_resource(&["configStorageTopic: configs"], &[]);
    let worker = crate::config::raw::WorkerLayers::read(
        fixture.worker.as_deref(),
        &[],
        &Environment::default(),
        &mut crate::config::report::ConfigReport::default(),
    );
    assert!(worker.is_some());
}
