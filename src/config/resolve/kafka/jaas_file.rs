//! Takes the login from the JAAS file that the JVM's options name.

use std::path::{Path, PathBuf};

use super::auth::{self, MECHANISMS, MSK_IAM_MECHANISM, Properties};
use super::jaas::JaasConfig;
use super::settings::{ClientSettingMap, configured_key};
use crate::config::reader::ConfigReader;
use crate::config::resolve::{runtime, tokens};
use crate::config::text::{ENCODING_FIX, has_invalid_byte, read_text};

const PROPERTY: &str = "java.security.auth.login.config";
const SECTION: &str = "KafkaClient";
const LOGIN: &str = "outboxd.kafka.login";
/// The settings that take precedence over the file.
const OWN_CREDENTIALS: [&str; 4] = [
    auth::JAAS,
    "sasl.password",
    "sasl.oauthbearer.client.secret",
    "sasl.oauthbearer.client.credentials.client.secret",
];

/// Returns the file's login, if the client needs one and its settings have none.
///
/// An unusable file is only a warning, because it often exists only in the worker's container, and
/// several commands need no broker.
pub(super) fn properties(
    reader: &mut ConfigReader<'_>,
    settings: &ClientSettingMap<'_>,
) -> Option<Properties> {
    let location = runtime::java_property(reader, PROPERTY);
    let (Some(location), Some(modules)) = (location, needed_modules(reader, settings)) else {
        return Some(Vec::new());
    };

    let path = to_path(location);
    let login = read_login(reader, &path, modules)
        .map_err(|reason| (reason, "correct the file or its path, or set this option"));
    match login.and_then(|login| auth::translate(&login)) {
        Ok(properties) => {
            tokens::check_server(reader, LOGIN)?;
            Some(properties)
        }
        Err((reason, fix)) => {
            let path = path.display();
            let message = format!("the JAAS file '{path}' of -D{PROPERTY} is not used: {reason}");
            reader.warning(&configured_key(reader, auth::JAAS), message, fix);
            Some(Vec::new())
        }
    }
}

/// Returns the login modules that suit the client's mechanism, or `None` if it needs no file.
fn needed_modules(
    reader: &ConfigReader<'_>,
    settings: &ClientSettingMap<'_>,
) -> Option<&'static [&'static str]> {
    let value = |name: &str| {
        let text = settings.get(name)?.text.trim();
        (!text.is_empty()).then(|| text.to_ascii_uppercase())
    };
    let has_login = OWN_CREDENTIALS
        .into_iter()
        .any(|name| value(name).is_some())
        || !reader.text(LOGIN)?.eq_ignore_ascii_case("none");
    if has_login || !value("security.protocol")?.starts_with("SASL") {
        return None;
    }

    match MECHANISMS.into_iter().find_map(value)?.as_str() {
        "OAUTHBEARER" => Some(&["OAuthBearerLoginModule"]),
        MSK_IAM_MECHANISM => Some(&["IAMLoginModule"]),
        // Java takes the first name and password, whichever of these modules has them.
        _ => Some(&["PlainLoginModule", "ScramLoginModule"]),
    }
}

/// Converts a path or a `file:` URL. A leading `=` tells Java to read no other file.
fn to_path(location: &str) -> PathBuf {
    let location = location.strip_prefix('=').unwrap_or(location);
    match location.strip_prefix("file:") {
        Some(path) => {
            let path = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
            PathBuf::from(path.into_owned())
        }
        None => PathBuf::from(location),
    }
}

fn read_login(
    reader: &ConfigReader<'_>,
    path: &Path,
    modules: &[&str],
) -> Result<JaasConfig, String> {
    let text = read_text(path).map_err(|error| format!("could not read it: {error}"))?;
    let section = JaasConfig::parse_section(&text, SECTION).map_err(|_| {
        format!("its format is not {SECTION} {{ Module required name=\"value\" ...; }};")
    })?;

    let mut login = (section.into_iter())
        .find(|login| modules.contains(&login.module.as_str()))
        .ok_or_else(|| format!("it has no {SECTION} section with {}", modules.join(" or ")))?;
    for (name, value) in &mut login.options {
        if has_invalid_byte(name) || has_invalid_byte(value) {
            return Err(describe_invalid_byte(&text, name));
        }
        *value = expand(reader, value)
            .ok_or_else(|| format!("its {name} refers to a property that no -D option sets"))?;
    }
    Ok(login)
}

/// Names the option that has an invalid byte, and its line if that also has the option's name.
fn describe_invalid_byte(text: &str, name: &str) -> String {
    let is_its_line = |line: &str| line.contains(name) && has_invalid_byte(line);
    let place = match text.lines().position(is_its_line) {
        Some(index) => format!(" on line {}", index + 1),
        None => String::new(),
    };
    format!("its {name}{place} is not valid UTF-8 ({ENCODING_FIX})")
}

/// Replaces each `${name}` with that system property, as Java does in a JAAS file.
fn expand(reader: &ConfigReader<'_>, mut text: &str) -> Option<String> {
    let mut expanded = String::new();
    while let Some((before, reference)) = text.split_once("${")
        && let Some((name, after)) = reference.split_once('}')
    {
        expanded += before;
        expanded += runtime::java_property(reader, name)?;
        text = after;
    }
    Some(expanded + text)
}
