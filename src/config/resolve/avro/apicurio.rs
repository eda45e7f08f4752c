//! The options of versions 2 and 3 of Apicurio's converter (`SerdeConfig`, `SchemaResolverConfig`).

use std::sync::Arc;
use std::time::Duration;

use secrecy::SecretString;

use super::access::{AUTHORIZATION, TlsOptionNames, basic_authorization};
use super::reader::ConverterReader;
use crate::config::resolve::runtime;
use crate::model::{
    AvroConverter, Framing, RegistryApi, RegistryOptions, SchemaSelection, SubjectNaming,
    SubjectStrategy,
};

const URL: &str = "apicurio.registry.url";
const URL_VERSION: &str = "apicurio.registry.url.version";
const CONVERTER_VERSION: &str = "outboxd.apicurio.converter.version";
const PACKAGE: &str = "io.apicurio.registry.serde.";
const API_PATH: &str = "/apis/registry/v";
/// The shortest time for which the latest schema is cached.
const MIN_CHECK_PERIOD: Duration = Duration::from_secs(1);
const TLS: TlsOptionNames = TlsOptionNames {
    stores: &["apicurio.registry.tls", "apicurio.registry.request.ssl"],
    trusted: "apicurio.registry.tls.certificates",
    certificates: "apicurio.registry.tls.client-certificate",
    key: "apicurio.registry.tls.client-key",
};

/// The configured options that place the schema ID. Their defaults depend on the version.
struct IdOptions {
    has_headers: Option<bool>,
    prefix: Option<Framing>,
    is_as_confluent: bool,
    uses_content_id: Option<bool>,
    /// `BinaryDataConverter` gives its delegate no access to the headers.
    is_delegate: bool,
}

impl IdOptions {
    /// Returns the framing, and whether it carries the content ID.
    fn resolve(&self, is_version_3: bool) -> (Framing, bool) {
        let framing = match (is_version_3, self.prefix) {
            _ if self.has_headers.unwrap_or(!is_version_3) && !self.is_delegate => Framing::Headers,
            (false, _) if self.is_as_confluent => Framing::FourBytes,
            (_, Some(prefix)) => prefix,
            (false, None) => Framing::EightBytes,
            (true, None) => Framing::FourBytes,
        };
        (framing, self.uses_content_id.unwrap_or(is_version_3))
    }
}

pub(super) fn converter(reader: &mut ConverterReader<'_, '_>) -> Option<AvroConverter> {
    let versions = [("2", Ok(false)), ("3", Ok(true))];
    let configured = (reader.reader.text(CONVERTER_VERSION))
        .map(|_| reader.reader.choice(CONVERTER_VERSION, &versions));
    let known = configured
        .flatten()
        .or(runtime::has_apicurio_3(reader.reader));
    let (registry, subjects) = (registry(reader, known == Some(true)), subjects(reader));
    let (selection, ids) = (selection(reader), id_options(reader));
    let normalizes = reader.boolean("apicurio.registry.canonicalize");
    let (registry, ids) = (registry?, ids?);
    let is_apicurio_3 = match configured {
        Some(is_version_3) => is_version_3?,
        None => is_version_3(reader, registry.api, &ids),
    };
    let (framing, uses_content_id) = ids.resolve(is_apicurio_3);
    Some(AvroConverter {
        is_key: reader.is_key,
        is_delegate: ids.is_delegate,
        registry,
        subjects: subjects?,
        selection: selection?,
        framing,
        uses_content_id,
        normalizes: normalizes? && is_apicurio_3,
        is_strict: false,
        is_apicurio_3,
        schema_properties: reader.schema_properties(),
    })
}

/// Determines the converter's version. Both have the same class name and can use the older API.
fn is_version_3(reader: &mut ConverterReader<'_, '_>, api: RegistryApi, ids: &IdOptions) -> bool {
    if api == RegistryApi::ApicurioV3 || reader.get(URL_VERSION).is_some() {
        return true;
    }
    let in_image = runtime::has_apicurio_3(reader.reader);
    let is_certain = in_image.is_some() && runtime::uses_bundled_apicurio(reader.reader);
    let is_version_3 = in_image.unwrap_or_default();
    if !is_certain && ids.resolve(false) != ids.resolve(true) {
        let (used, other) = if is_version_3 { (3, 2) } else { (2, 3) };
        let message = format!(
            "the schema ID will be written as by version {used} of Apicurio's converter; version {other} \
             can use the same URL, but has other defaults"
        );
        let fix = format!(
            "set {CONVERTER_VERSION} to the version that Debezium uses, 2 or 3; {}",
            runtime::APICURIO_VERSIONS
        );
        reader.warning(URL, message, fix);
    }
    is_version_3
}

fn id_options(reader: &mut ConverterReader<'_, '_>) -> Option<IdOptions> {
    const HEADERS: &str = "apicurio.registry.headers.enabled";
    const HANDLER: &str = "apicurio.registry.id-handler";
    const USE_ID: &str = "apicurio.registry.use-id";
    let handlers = [
        ("DefaultIdHandler", Framing::EightBytes),
        ("Legacy4ByteIdHandler", Framing::FourBytes),
        ("Default4ByteIdHandler", Framing::FourBytes),
        ("Legacy8ByteIdHandler", Framing::EightBytes),
    ];
    let ids = [("globalId", Ok(false)), ("contentId", Ok(true))];
    let has_headers = reader.get(HEADERS).map(|_| reader.boolean(HEADERS));
    let prefix = (reader.get(HANDLER)).map(|_| reader.class(HANDLER, PACKAGE, &handlers));
    let key = reader.key(USE_ID);
    let uses_content_id = reader.get(USE_ID).map(|_| reader.reader.choice(&key, &ids));
    Some(IdOptions {
        is_as_confluent: reader.boolean("apicurio.registry.as-confluent")?,
        has_headers: unless_invalid(has_headers)?,
        prefix: unless_invalid(prefix)?,
        uses_content_id: unless_invalid(uses_content_id)?,
        is_delegate: reader.is_delegate(),
    })
}

/// Returns `None` for an option that is set and invalid, and `Some(None)` for one that is not set.
fn unless_invalid<T>(option: Option<Option<T>>) -> Option<Option<T>> {
    option.map_or(Some(None), |value| value.map(Some))
}

fn selection(reader: &mut ConverterReader<'_, '_>) -> Option<SchemaSelection> {
    const VERSION: &str = "apicurio.registry.artifact.version";
    // Whether an existing artifact gets a version for a new schema. One that it has is never added.
    let actions = [
        ("RETURN_OR_UPDATE", Ok(true)),
        ("FIND_OR_CREATE_VERSION", Ok(true)),
        ("UPDATE", Ok(true)),
        ("CREATE_VERSION", Ok(true)),
        ("RETURN", Ok(false)),
        ("FAIL", Ok(false)),
    ];
    let key = reader.key("apicurio.registry.auto-register.if-exists");
    let action = reader.reader.choice(&key, &actions);
    let registers = reader.boolean("apicurio.registry.auto-register");
    let uses_latest = reader.boolean("apicurio.registry.find-latest");
    let key = reader.key("apicurio.registry.check-period-ms");
    let period = reader.reader.milliseconds(&key, 0)?.max(MIN_CHECK_PERIOD);
    let adds_versions = action?;
    Some(match (registers?, reader.get(VERSION), uses_latest?) {
        (true, Some(_), _) => {
            let message = "a fixed version cannot be combined with auto-register";
            reader.problem(VERSION, message, "remove one of the two options");
            return None;
        }
        (true, None, _) if adds_versions => SchemaSelection::Register,
        (true, None, _) => SchemaSelection::RegisterFirst,
        (false, Some(version), _) => SchemaSelection::Version(version.to_owned()),
        (false, None, true) => SchemaSelection::Latest(Some(period)),
        (false, None, false) => SchemaSelection::LookUp,
    })
}

fn subjects(reader: &mut ConverterReader<'_, '_>) -> Option<SubjectNaming> {
    const STRATEGY: &str = "apicurio.registry.artifact-resolver-strategy";
    let classes = [
        ("TopicIdStrategy", SubjectStrategy::TopicAndPart),
        ("SimpleTopicIdStrategy", SubjectStrategy::Topic),
        ("RecordIdStrategy", SubjectStrategy::GroupedRecord),
        ("QualifiedRecordIdStrategy", SubjectStrategy::Record),
        (
            "TopicRecordIdStrategy",
            SubjectStrategy::GroupedTopicAndRecord,
        ),
    ];
    let text = |name| reader.get(name).map(str::to_owned);
    Some(SubjectNaming {
        group: text("apicurio.registry.artifact.group-id"),
        artifact: text("apicurio.registry.artifact.artifact-id"),
        strategy: match reader.get(STRATEGY) {
            Some(_) => reader.class(STRATEGY, PACKAGE, &classes)?,
            None => SubjectStrategy::TopicAndPart,
        },
    })
}

/// Reads the registry's options. As in the converter, a URL without the API's path gets that of the
/// converter's version.
fn registry(reader: &mut ConverterReader<'_, '_>, is_version_3: bool) -> Option<RegistryOptions> {
    let urls = reader.urls(URL, "http://registry:8080/apis/registry/v3");
    let in_url = urls
        .iter()
        .flatten()
        .find_map(|it| it.credentials.as_deref());
    let authorization = authorization(reader).or(in_url.map(basic_authorization));
    let authorization = Vec::from_iter(authorization.map(|it| (AUTHORIZATION, it)));
    let headers = reader.headers("apicurio.registry.request.headers.", authorization);
    let (tls, proxy) = (reader.tls(&TLS), reader.proxy("apicurio.registry.proxy"));
    let configured_version = reader.get(URL_VERSION);
    let urls: Vec<String> = urls?.into_iter().map(|url| url.base).collect();
    let url = urls.first()?;
    let url_version = match url.rsplit_once(API_PATH) {
        Some((_, version)) => Some(version),
        // These are other APIs, such as that of version 1.
        None if url.contains("/apis/") || url.ends_with("/api") => None,
        None => Some(if is_version_3 { "3" } else { "2" }),
    };
    let version = configured_version.or(url_version).unwrap_or_default();
    let (api, number) = match version.trim_start_matches(['v', 'V']).chars().next() {
        Some(number @ '2') => (RegistryApi::ApicurioV2, number),
        Some(number @ '3') => (RegistryApi::ApicurioV3, number),
        _ => {
            let fix = format!("use a URL that ends in {API_PATH}2 or {API_PATH}3");
            reader.problem(URL, "the version of the registry's API is not known", fix);
            return None;
        }
    };
    let with_path = |url: String| match url.contains(API_PATH) {
        true => url,
        false => format!("{url}{API_PATH}{number}"),
    };
    let (trusted, identity) = tls?;
    Some(RegistryOptions {
        api,
        urls: urls.into_iter().map(with_path).collect(),
        current: Arc::default(),
        headers: headers?,
        trusted,
        identity,
        proxy: proxy?,
        renewal: None,
    })
}

fn authorization(reader: &mut ConverterReader<'_, '_>) -> Option<SecretString> {
    let user = reader.first(&["apicurio.registry.auth.username", "apicurio.auth.username"]);
    let password = reader.first(&["apicurio.registry.auth.password", "apicurio.auth.password"]);
    if let (None, Some((name, _))) = (user, password) {
        reader.warning(
            name,
            "has no effect without a user name",
            "set the user name as well",
        );
    }
    let password = password.and_then(|(name, _)| reader.reader.untrimmed(&reader.key(name)));
    let credentials = format!("{}:{}", user?.1, password.unwrap_or_default());
    Some(basic_authorization(&credentials))
}
