//! Tests of the Avro converters' options.

use std::sync::Arc;

use super::server::server_fixture;
use super::*;
use crate::model::{AvroConverter, Framing, RegistryApi, SchemaSelection};

const CONFLUENT: &str = AvroConverter::CONFLUENT_CLASS;
const APICURIO: &str = AvroConverter::APICURIO_CLASS;
const V2_URL: &str = "apicurio.registry.url=http://r/apis/registry/v2";
const V3_URL: &str = "apicurio.registry.url=http://r/apis/registry/v3/";

/// Returns a connector whose value converter has these space-separated properties.
fn fixture(class: &str, properties: &str) -> ConfigFixture {
    let fixture = ConfigFixture::minimal(&[]).set(&format!("value.converter={class}"));
    (properties.split(' ')).fold(fixture, |it, property| {
        it.set(&format!("value.converter.{property}"))
    })
}

fn confluent(properties: &str) -> ConfigFixture {
    fixture(
        CONFLUENT,
        &format!("schema.registry.url=http://r:8081 {properties}"),
    )
}

fn value_converter(fixture: &ConfigFixture) -> Arc<AvroConverter> {
    fixture
        .config_ignoring_warnings()
        .avro
        .value
        .clone()
        .unwrap()
}

fn headers(fixture: &ConfigFixture) -> Vec<String> {
    let converter = value_converter(fixture);
    let headers = converter.registry.headers.iter();
    headers
        .map(|(name, value)| format!("{name}: {}", value.expose_secret()))
        .collect()
}

#[test]
fn framing_follows_the_defaults_of_each_version() {
    use Framing::{EightBytes, FourBytes, Headers};
    let no_headers = "apicurio.registry.headers.enabled=false";
    let handler = "apicurio.registry.id-handler=io.apicurio.registry.serde.Legacy8ByteIdHandler";
    let as_confluent = "apicurio.registry.as-confluent=true apicurio.registry.use-id=contentId";
    for (properties, expected, is_ambiguous) in [
        (V2_URL.to_owned(), (Headers, false), true),
        (format!("{V2_URL} {no_headers}"), (EightBytes, false), true),
        (format!("{V2_URL} {as_confluent}"), (Headers, true), true),
        (
            format!("{V2_URL} {no_headers} {as_confluent}"),
            (FourBytes, true),
            false,
        ),
        (
            format!("{V2_URL} apicurio.registry.url.version=2"),
            (FourBytes, true),
            false,
        ),
        (V3_URL.to_owned(), (FourBytes, true), false),
        (
            format!("{V3_URL} {handler} apicurio.registry.use-id=globalId"),
            (EightBytes, false),
            false,
        ),
    ] {
        let fixture = fixture(APICURIO, &properties);
        let converter = value_converter(&fixture);
        assert_eq!(
            (converter.framing, converter.uses_content_id),
            expected,
            "{properties}"
        );
        assert_eq!(
            fixture.warnings().len(),
            usize::from(is_ambiguous),
            "{properties}"
        );
    }
    for (version, expected) in [(2, Headers), (3, FourBytes)] {
        let fixture =
            fixture(APICURIO, V2_URL).set(&format!("outboxd.apicurio.converter.version={version}"));
        assert_eq!(
            fixture.config().avro.value.as_ref().unwrap().framing,
            expected
        );
    }
}

#[test]
fn registration_takes_precedence_over_other_selections() {
    use SchemaSelection::{Id, Latest, LookUp, Register, Version};
    let manual = |more: &str| confluent(&format!("auto.register.schemas=false {more}"));
    let apicurio = |more: &str| fixture(APICURIO, &format!("{V3_URL} apicurio.registry.{more}"));
    for (fixture, expected) in [
        (confluent("use.latest.version=true"), Register),
        (manual("normalize.schemas=true"), LookUp),
        (manual("use.latest.version=true"), Latest(None)),
        (manual("use.latest.version=true use.schema.id=7"), Id(7)),
        (apicurio("auto-register=false"), LookUp),
        (
            apicurio("auto-register=true apicurio.registry.find-latest=true"),
            Register,
        ),
        (
            apicurio("find-latest=true"),
            Latest(Some(Duration::from_secs(30))),
        ),
        (
            apicurio("auto-register=true apicurio.registry.auto-register.if-exists=RETURN"),
            SchemaSelection::RegisterFirst,
        ),
        (
            apicurio("auto-register=true apicurio.registry.auto-register.if-exists=UPDATE"),
            Register,
        ),
        (apicurio("artifact.version=4"), Version("4".to_owned())),
    ] {
        assert_eq!(value_converter(&fixture).selection, expected);
    }
}

#[test]
fn strategies_name_subjects_like_the_java_classes() {
    let confluent = |name| {
        confluent(&format!(
            "value.subject.name.strategy=io.confluent.kafka.serializers.subject.{name}"
        ))
    };
    let apicurio = |name| {
        let class = format!("io.apicurio.registry.serde.{name}");
        fixture(
            APICURIO,
            &format!("{V3_URL} apicurio.registry.artifact-resolver-strategy={class}"),
        )
    };
    for (fixture, expected, needs_record) in [
        (confluent("TopicNameStrategy"), "t-value", false),
        (confluent("RecordNameStrategy"), "a.b.R", true),
        (confluent("TopicRecordNameStrategy"), "t-a.b.R", true),
        (apicurio("strategy.TopicIdStrategy"), "t-value", false),
        (apicurio("strategy.SimpleTopicIdStrategy"), "t", false),
        (
            apicurio("avro.strategy.RecordIdStrategy"),
            "R in group a.b",
            true,
        ),
        (
            apicurio("avro.strategy.QualifiedRecordIdStrategy"),
            "a.b.R",
            true,
        ),
        (
            apicurio("avro.strategy.TopicRecordIdStrategy"),
            "t-R in group a.b",
            true,
        ),
    ] {
        let converter = value_converter(&fixture);
        let subject = converter.subject("t", Some("a.b.R")).unwrap();
        assert_eq!(subject.to_string(), format!("subject {expected}"));
        assert_eq!(converter.subject("t", None).is_none(), needs_record);
    }
}

#[test]
fn credentials_become_headers_and_are_never_shown() {
    let basic = ["Authorization: Basic dTpodW50ZXIy"];
    let in_url = fixture(
        CONFLUENT,
        "schema.registry.url=https://u:hunter2@a/x/,https://b",
    );
    let user_info =
        confluent("basic.auth.credentials.source=USER_INFO basic.auth.user.info=u:hunter2");
    let apicurio = fixture(
        APICURIO,
        &format!("{V3_URL} apicurio.auth.username=u apicurio.auth.password=hunter2"),
    );
    let bearer = confluent(
        "bearer.auth.credentials.source=STATIC_TOKEN bearer.auth.token=hunter2 request.header.X-Key=hunter2",
    );
    assert_eq!(
        value_converter(&in_url).registry.urls,
        ["https://a/x", "https://b"]
    );
    for (fixture, expected) in [
        (in_url, &basic[..]),
        (user_info, &basic),
        (apicurio, &basic),
        (bearer, &["X-Key: hunter2", "Authorization: Bearer hunter2"]),
    ] {
        assert_eq!(headers(&fixture), expected);
        let config = fixture.config();
        let shown = format!(
            "{}{:?}{:?}",
            config.converters(),
            config.settings,
            config.transforms
        );
        assert!(
            !shown.contains("hunter2") && !shown.contains("dTpodW50ZXIy"),
            "{shown}"
        );
    }
}

#[test]
fn options_of_the_rest_client_can_have_a_prefix() {
    for prefix in ["", "schema.registry."] {
        let options = [
            "bearer.auth.credentials.source=STATIC_TOKEN",
            "bearer.auth.token=t",
            "bearer.auth.logical.cluster=lsrc-1",
            "bearer.auth.identity.pool.id=pool-1",
            "proxy.host=p",
            "proxy.port=1",
            "http.read.timeout.ms=1",
        ];
        let fixture = confluent(&options.map(|it| format!("{prefix}{it}")).join(" "));
        assert_eq!(fixture.warnings(), [""; 0]);
        assert_eq!(
            headers(&fixture).join(", "),
            "target-sr-cluster: lsrc-1, Confluent-Identity-Pool-Id: pool-1, Authorization: Bearer t"
        );
        assert_eq!(
            value_converter(&fixture).registry.proxy.as_deref(),
            Some("http://p:1")
        );
    }
}

#[test]
fn worker_files_and_delegates_configure_avro() {
    let delegate = "value.converter.delegate.converter.type";
    let worker = format!(
        "bootstrap.servers=k:9092\nkey.converter={CONFLUENT}\nkey.converter.schema.registry.url=http://r\n\
         value.converter=io.debezium.converters.BinaryDataConverter\n{delegate}={APICURIO}\n{delegate}.{V2_URL}\n"
    );
    let fixture =
        ConfigFixture::minimal(&[("outboxd.apicurio.converter.version", "2")]).worker(&worker);
    let config = fixture.config();
    let [key, value] = [&config.avro.key, &config.avro.value].map(|it| it.clone().unwrap());
    assert!(key.is_key && key.is_confluent() && !key.is_delegate);
    assert_eq!(
        (value.is_delegate, value.framing),
        (true, Framing::EightBytes)
    );
    assert!(
        config
            .converters()
            .contains(&format!("(delegate: {APICURIO}"))
    );
}

#[test]
fn debezium_server_selects_the_converter_by_its_url() {
    let formats = "debezium.format.key=avro\ndebezium.format.value=avro\ndebezium.format.";
    for (url, api) in [
        ("schema.registry.url=http://r", RegistryApi::Confluent),
        (V3_URL, RegistryApi::ApicurioV3),
    ] {
        let fixture = server_fixture(&format!("{formats}{url}\n"));
        let mut warnings = fixture.warnings();
        warnings.retain(|warning| !warning.contains("duplicate key"));
        assert_eq!(warnings, [""; 0]);
        let config = fixture.config_ignoring_warnings();
        let apis: Vec<_> = config.avro.iter().map(|it| it.registry.api).collect();
        assert_eq!(apis, [api, api]);
    }
    let json = server_fixture(&format!(
        "debezium.format.value=json\ndebezium.format.value.{V3_URL}\n"
    ));
    assert!(json.problems()[0].contains("ExtJsonConverter"));
}

#[test]
fn options_without_their_effect_are_reported() {
    let apicurio = |more: &str| fixture(APICURIO, &format!("{V3_URL} {more}"));
    let string = |properties| fixture("StringConverter", properties);
    for (fixture, expected) in [
        (
            confluent("basic.auth.user.info=u:p"),
            r#"credentials.source": "USER_INFO""#,
        ),
        (
            confluent("use.latest.version=true"),
            r#"auto.register.schemas": "false""#,
        ),
        (
            confluent("key.subject.name.strategy=x"),
            "value.subject.name.strategy",
        ),
        (
            confluent("schema.registry.ssl.endpoint.identification.algorithm="),
            "always verified",
        ),
        (
            confluent("apicurio.registry.auto-register=true"),
            "is not Apicurio's converter",
        ),
        (
            apicurio("scrub.invalid.names=true"),
            "is not Confluent's converter",
        ),
        (
            apicurio("apicurio.registry.tls.trust-all=true"),
            "always verified",
        ),
        // These keys have no effect, so they must not be errors.
        (
            string("bearer.auth.client.id=x"),
            "is not an Avro converter",
        ),
        (
            string("basic.auth.user.info=${file:/nowhere:k}"),
            "is not an Avro converter",
        ),
        (string("schema.registry.urls=x"), "unknown option"),
    ] {
        let warnings = fixture.warnings();
        assert!(
            warnings.len() == 1 && warnings[0].contains(expected),
            "{expected}: {warnings:?}"
        );
    }
}

#[test]
fn unsupported_settings_are_refused_with_their_consequence() {
    let apicurio = |more: &str| fixture(APICURIO, &format!("{V3_URL} apicurio.registry.{more}"));
    let class = |class| ConfigFixture::minimal(&[("value.converter", class)]);
    let protobuf = "io.confluent.connect.protobuf.ProtobufConverter";
    for (fixture, expected) in [
        (
            class(CONFLUENT),
            "schema.registry.url: this option is required",
        ),
        (
            fixture(CONFLUENT, "schema.registry.url=r:8081"),
            "not an http or https URL",
        ),
        (
            fixture(CONFLUENT, "schema.registry.url=http://u:1/2@r"),
            "not an http or https URL",
        ),
        (
            fixture(APICURIO, "apicurio.registry.url=http://r/api"),
            "/apis/registry/v2",
        ),
        (
            confluent("value.subject.name.strategy=com.acme.TopicNameStrategy"),
            "is not supported",
        ),
        (
            confluent("basic.auth.credentials.source=SASL_INHERIT"),
            "use USER_INFO",
        ),
        (
            confluent("bearer.auth.client.id=x"),
            "OAuth is not supported",
        ),
        (confluent("rule.executors=x"), "data contract rules"),
        (confluent("connect.meta.data=maybe"), "use true or false"),
        (
            confluent("schema.registry.ssl.truststore.location=/nowhere"),
            "could not read the file",
        ),
        (apicurio("avro.encoding=JSON"), "BINARY"),
        (apicurio("auto-register.if-exists=KEEP"), "use one of"),
        (class(protobuf), "would fail to deserialise every record"),
        (
            class("io.confluent.connect.json.JsonSchemaConverter"),
            "registered JSON Schema",
        ),
        (
            class("io.debezium.converters.CloudEventsConverter"),
            "without the CloudEvents envelope",
        ),
        (
            ConfigFixture::minimal(&[("header.converter", CONFLUENT)]),
            "headers cannot be Avro",
        ),
        (
            fixture(
                "BinaryDataConverter",
                &format!("delegate.converter.type={protobuf}"),
            )
            .set("heartbeat.interval.ms=1"),
            "value.converter.delegate.converter.type: the converter",
        ),
    ] {
        let problems = fixture.problems();
        assert!(
            problems.len() == 1 && problems[0].contains(expected),
            "{expected}: {problems:?}"
        );
    }
}
