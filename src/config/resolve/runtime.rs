//! What the environment of the replaced Debezium process shows about the libraries that it ran with.

use super::ConfigReader;
use crate::config::dialect::KeyConvention;
use crate::model::DebeziumVersion;

/// The versions of Apicurio's converter in Debezium's images (`connect-base/*/Dockerfile`).
pub(super) const APICURIO_VERSIONS: &str =
    "Debezium's images have version 2 up to 3.5, and version 3 from 3.6";

/// Returns a variable of this process, or else of Debezium's container.
pub(super) fn variable<'a>(reader: &ConfigReader<'a>, name: &str) -> Option<&'a str> {
    let container = reader.raw().container().get(name).map(str::trim);
    (reader.variable(name)).or(container.filter(|it| !it.is_empty()))
}

/// Returns the system property that a `-D` option sets. As in Java, the last one applies.
pub(super) fn java_property<'a>(reader: &ConfigReader<'a>, name: &str) -> Option<&'a str> {
    /// The variables with options for the JVM, in the order in which it receives them.
    const VARIABLES: [&str; 8] = [
        "JAVA_TOOL_OPTIONS",
        "JDK_JAVA_OPTIONS",
        "JAVA_OPTS",
        "KAFKA_JVM_PERFORMANCE_OPTS",
        "KAFKA_JMX_OPTS",
        "KAFKA_OPTS",
        "EXTRA_ARGS",
        "_JAVA_OPTIONS",
    ];
    const QUOTES: [char; 2] = ['"', '\''];

    let prefix = format!("-D{name}=");
    let value = (VARIABLES.iter())
        .filter_map(|options| variable(reader, options))
        .flat_map(str::split_whitespace)
        .rev()
        .find_map(|option| {
            option
                .trim_start_matches(QUOTES)
                .strip_prefix(prefix.as_str())
        })?;
    Some(value.trim_matches(QUOTES))
}

fn flag(text: Option<&str>) -> Option<bool> {
    text?.to_ascii_lowercase().parse().ok()
}

/// Returns whether the tag of Debezium's image implies version 3 of Apicurio's converter, or `None`
/// if the image or its version is not known.
pub(super) fn has_apicurio_3(reader: &ConfigReader<'_>) -> Option<bool> {
    Some(image_version(reader)? >= DebeziumVersion::new(3, 6))
}

/// Returns the version in the tag of Debezium's image.
pub(super) fn image_version(reader: &ConfigReader<'_>) -> Option<DebeziumVersion> {
    let image = reader.raw().container().get("image")?;
    let (repository, tag) = image.split('@').next()?.rsplit_once(':')?;
    let mut path = repository.rsplit('/');
    let (Some("connect" | "connect-base" | "server"), Some("debezium")) =
        (path.next(), path.next())
    else {
        return None;
    };
    tag.parse().ok()
}

/// Returns whether Debezium's image loads its own copy of Apicurio's converter.
pub(super) fn uses_bundled_apicurio(reader: &ConfigReader<'_>) -> bool {
    reader.raw().dialect() == KeyConvention::Server
        || flag(variable(reader, "ENABLE_APICURIO_CONVERTERS")) == Some(true)
        || variable(reader, "APICURIO_REGISTRY").is_some()
}

/// Returns whether Debezium ran with OpenTelemetry's SDK, with which the event router passes trace
/// contexts on without being asked. `ENABLE_OTEL` alone provides only the API, which does nothing.
pub(super) fn is_tracing(reader: &ConfigReader<'_>) -> bool {
    let raw = reader.raw();
    let is_sdk_disabled = flag(reader.configured_value("quarkus.otel.sdk.disabled"))
        .or(flag(variable(reader, "OTEL_SDK_DISABLED")));
    let is_enabled = flag(reader.configured_value("quarkus.otel.enabled"))
        .or(flag(variable(reader, "OTEL_JAVAAGENT_ENABLED")));
    if is_sdk_disabled == Some(true) || is_enabled == Some(false) {
        return false;
    }
    let variables = || raw.container().iter().chain(raw.environment().iter());
    let is_configured = variables().any(|(name, _)| name.starts_with("OTEL_"));
    let has_sdk = variables().any(|(name, text)| {
        let is_agent = |option: &str| {
            option.contains("-javaagent:")
                && (option.contains("opentelemetry") || option.contains("otel"))
        };
        (name.ends_with("_OPTS") || name.starts_with("JAVA_"))
            && (text.split_whitespace()).any(|it| is_agent(it) || it.contains("-Dotel."))
    });
    let mut keys = raw.iter().map(|(key, _)| key);
    match raw.dialect() {
        KeyConvention::Server => {
            has_sdk
                || is_sdk_disabled == Some(false)
                || keys.any(|it| it.starts_with("quarkus.otel.") && it.ends_with(".endpoint"))
        }
        KeyConvention::Connect if flag(variable(reader, "ENABLE_OTEL")) == Some(true) => {
            has_sdk || is_configured
        }
        KeyConvention::Connect => {
            raw.has_worker() && has_sdk || raw.container().get("tracing") == Some("opentelemetry")
        }
    }
}
