//! The options of Confluent's converter (`AbstractKafkaSchemaSerDeConfig`).

use std::sync::Arc;
use std::time::Duration;

use secrecy::SecretString;

use super::access::{AUTHORIZATION, RegistryUrl, TlsOptionNames, basic_authorization};
use super::reader::ConverterReader;
use crate::model::{
    AvroConverter, Framing, RegistryApi, RegistryOptions, SchemaSelection, SubjectNaming,
    SubjectStrategy,
};

const TLS: TlsOptionNames = TlsOptionNames {
    stores: &["schema.registry.ssl"],
    trusted: "schema.registry.ssl.truststore.certificates",
    certificates: "schema.registry.ssl.keystore.certificate.chain",
    key: "schema.registry.ssl.keystore.key",
};

const BEARER_SOURCE: &str = "bearer.auth.credentials.source";
/// The options that accompany a bearer token, and their headers (`RestService`).
const BEARER_HEADERS: [(&str, &str); 2] = [
    ("bearer.auth.logical.cluster", "target-sr-cluster"),
    ("bearer.auth.identity.pool.id", "Confluent-Identity-Pool-Id"),
];

pub(super) fn converter(reader: &mut ConverterReader<'_, '_>) -> Option<AvroConverter> {
    let (registry, strategy) = (registry(reader), strategy(reader));
    let (selection, normalizes) = (selection(reader), reader.boolean("normalize.schemas"));
    let (selection, is_strict) = selection?;
    Some(AvroConverter {
        is_key: reader.is_key,
        is_delegate: reader.is_delegate(),
        registry: registry?,
        subjects: SubjectNaming {
            strategy: strategy?,
            group: None,
            artifact: None,
        },
        selection,
        framing: Framing::FourBytes,
        uses_content_id: false,
        normalizes: normalizes?,
        is_strict,
        is_apicurio_3: false,
        schema_properties: reader.schema_properties(),
    })
}

/// Returns the selection, and whether the selected schema is checked strictly.
fn selection(reader: &mut ConverterReader<'_, '_>) -> Option<(SchemaSelection, bool)> {
    let registers = reader.boolean("auto.register.schemas");
    let id = reader.optional_number("use.schema.id");
    let is_id_strict = reader.boolean("id.compatibility.strict");
    let uses_latest = reader.boolean("use.latest.version");
    let is_latest_strict = reader.boolean("latest.compatibility.strict");
    let lifetime = reader.optional_number("latest.cache.ttl.sec")?;
    let lifetime = lifetime.map(|seconds| Duration::from_secs(seconds.max(1).into()));
    Some(match (registers?, id?, uses_latest?) {
        (true, id, uses_latest) => {
            let unused = [
                ("use.schema.id", id.is_some()),
                ("use.latest.version", uses_latest),
            ];
            for (name, _) in unused.into_iter().filter(|(_, is_set)| *is_set) {
                let message = "has no effect while auto.register.schemas is true, as in Confluent's converter";
                let fix = format!("set {}=false", reader.key("auto.register.schemas"));
                reader.warning(name, message, fix);
            }
            (SchemaSelection::Register, false)
        }
        (false, Some(id), _) => (SchemaSelection::Id(id.into()), is_id_strict?),
        (false, None, true) => (SchemaSelection::Latest(lifetime), is_latest_strict?),
        (false, None, false) => (SchemaSelection::LookUp, false),
    })
}

fn strategy(reader: &mut ConverterReader<'_, '_>) -> Option<SubjectStrategy> {
    let mut names = ["key.subject.name.strategy", "value.subject.name.strategy"];
    names.rotate_left(usize::from(!reader.is_key));
    let [name, other_name] = names;
    if reader.get(other_name).is_some() {
        let message = "has no effect on this converter, as in Confluent's";
        reader.warning(other_name, message, format!("use {}", reader.key(name)));
    }
    if reader.get(name).is_none() {
        return Some(SubjectStrategy::TopicAndPart);
    }
    let classes = [
        ("TopicNameStrategy", SubjectStrategy::TopicAndPart),
        ("RecordNameStrategy", SubjectStrategy::Record),
        ("TopicRecordNameStrategy", SubjectStrategy::TopicAndRecord),
    ];
    reader.class(name, "io.confluent.kafka.serializers.subject.", &classes)
}

fn registry(reader: &mut ConverterReader<'_, '_>) -> Option<RegistryOptions> {
    const HOST_CHECK: &str = "schema.registry.ssl.endpoint.identification.algorithm";
    if reader.reader.configured_value(&reader.key(HOST_CHECK)) == Some("") {
        let message = "has no effect because the registry's host name is always verified";
        reader.warning(
            HOST_CHECK,
            message,
            "use a host name from the registry's certificate",
        );
    }
    let urls = reader.urls("schema.registry.url", "http://registry:8081");
    let authorization = authorization(reader, urls.as_deref().unwrap_or_default());
    let mut own_headers = Vec::new();
    for (option, name) in BEARER_HEADERS {
        let value = reader
            .get(option)
            .filter(|_| reader.get(BEARER_SOURCE).is_some());
        own_headers.extend(value.map(|value| (name, value.into())));
    }
    own_headers.extend(
        authorization
            .clone()
            .flatten()
            .map(|it| (AUTHORIZATION, it)),
    );
    let headers = reader.headers("request.header.", own_headers);
    let (tls, proxy) = (reader.tls(&TLS), reader.proxy("proxy"));
    let ((trusted, identity), _) = (tls?, authorization?);
    Some(RegistryOptions {
        api: RegistryApi::Confluent,
        urls: urls?.into_iter().map(|url| url.base).collect(),
        current: Arc::default(),
        headers: headers?,
        trusted,
        identity,
        proxy: proxy?,
        renewal: None,
    })
}

/// Returns the `Authorization` header, or `Some(None)` if there are no credentials.
fn authorization(
    reader: &mut ConverterReader<'_, '_>,
    urls: &[RegistryUrl],
) -> Option<Option<SecretString>> {
    const SOURCE: &str = "basic.auth.credentials.source";
    const USER_INFO: &str = "basic.auth.user.info";
    const TOKEN: &str = "bearer.auth.token";
    let user_info = reader.first(&[USER_INFO]);
    let source = reader.key(SOURCE);
    let sources = [
        ("URL", Ok(true)),
        ("USER_INFO", Ok(false)),
        (
            "SASL_INHERIT",
            Err("use USER_INFO, and repeat the broker's user name and password"),
        ),
    ];
    let is_in_url = reader.reader.choice(&source, &sources)?;
    if reader.get(BEARER_SOURCE).is_some() {
        let key = reader.key(BEARER_SOURCE);
        reader.reader.choice(&key, &[("STATIC_TOKEN", Ok(()))])?;
        let token = (reader.reader).required(&reader.key(TOKEN), "specify the token")?;
        return Some(Some(format!("Bearer {token}").into()));
    }
    if reader.get(TOKEN).is_some() {
        let fix = format!("set {}=STATIC_TOKEN", reader.key(BEARER_SOURCE));
        reader.warning(TOKEN, "is not sent, as in Confluent's converter", fix);
    }
    let credentials = match (is_in_url, user_info) {
        (true, user_info) => {
            if let Some((name, _)) = user_info {
                let fix = format!("set {source}=USER_INFO");
                reader.warning(name, "is not sent, as in Confluent's converter", fix);
            }
            urls.iter().find_map(|url| url.credentials.as_deref())
        }
        (false, Some((_, user_info))) => Some(user_info),
        (false, None) => {
            Some((reader.reader).required(&reader.key(USER_INFO), "specify USER:PASSWORD")?)
        }
    };
    Some(credentials.map(basic_authorization))
}
