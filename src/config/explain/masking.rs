//! Decides which values `explain` may show.

use crate::config::entry::Entry;
use crate::config::options::{self, OptionRow, PropertyStatus};
use crate::config::raw::RawConfig;

/// The text shown in place of a secret.
const MASK: &str = "********";

/// The ends of keys that name a destination or a record format, in addition to those with "topic".
const PUBLIC_SUFFIXES: [&str; 5] = [
    ".converter",
    ".hubname",
    ".replacement",
    ".route.by.field",
    ".schemas.enable",
];

/// Returns whether outboxd knows what a property's value means, and so whether it is a secret. An option
/// that is only known by its prefix, such as one for Java's driver, can be anything.
pub(super) fn is_understood(key: &str, status: PropertyStatus, row: Option<&OptionRow>) -> bool {
    // The built-in config providers only take lists of what they may expose.
    let is_foreign_parameter = key.starts_with("config.providers.")
        && key.contains(".param.")
        && !key.contains(".param.allow");

    match status {
        PropertyStatus::Honoured => !is_foreign_parameter,
        PropertyStatus::Refused | PropertyStatus::Unknown => false,
        PropertyStatus::Better | PropertyStatus::NoEffect | PropertyStatus::Overridden => {
            row.is_some_and(|row| !row.key.ends_with('*'))
        }
    }
}

/// Returns the value, or a mask if it may be a secret. A topic or converter that is made from
/// environment variables is shown, so that it can be checked.
pub(super) fn masked_value(
    raw: &RawConfig,
    key: &str,
    entry: &Entry,
    is_understood: bool,
) -> String {
    let is_public_key = key.contains("topic") || PUBLIC_SUFFIXES.iter().any(|it| key.ends_with(it));
    let is_public = entry.is_external() && is_public_key && !contains_secret(raw, entry.text());
    if is_understood && (!entry.is_hidden() || is_public) {
        entry.text().to_owned()
    } else {
        MASK.to_owned()
    }
}

/// Returns whether the text contains the value of a secret option or environment variable.
fn contains_secret(raw: &RawConfig, text: &str) -> bool {
    let variables = raw.environment().iter();
    let variables = variables.filter(|(name, _)| options::is_secret_variable(name));
    let options = raw.iter().filter(|(key, _)| options::is_secret(key));
    let options = options.map(|(_, entry)| entry.text());
    let mut secrets = variables.map(|(_, value)| value).chain(options);
    // Switches such as DISABLE_TOKEN=1 have the names of secrets.
    let is_switch = |value: &str| ["", "0", "1", "true", "false"].contains(&value);
    options::contains_password(text) || secrets.any(|it| !is_switch(it) && text.contains(it))
}
