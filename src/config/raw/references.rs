//! Expands the config provider references and leftover placeholders in every value.

use std::collections::BTreeMap;

use super::RawConfig;
use super::effect::is_unused_avro_option;
use crate::config::dialect::KeyConvention;
use crate::config::entry::Entry;
use crate::config::environment::Environment;
use crate::config::options::{self, Section, Status};
use crate::config::provider::placeholder::{self, PlaceholderOutcome};
use crate::config::provider::template::{Providers, Template};
use crate::config::report::ConfigReport;

/// The capture group of the default `route.topic.regex`.
const DEFAULT_ROUTE_GROUP: &str = "(?<routedByValue>";

/// Expands the variables in every value.
pub(super) fn expand(raw: &mut RawConfig, environment: &Environment, report: &mut ConfigReport) {
    let (grants, no_variables) = (raw.grants(), Environment::default());
    let mut trusted = Providers::new(environment);
    let mut restricted = Providers::restricted(environment, &grants);
    let mut patterns = BTreeMap::new();
    for (key, entry) in raw.iter() {
        trusted.register(key, entry.text().trim());
        restricted.register(key, entry.text().trim());
        if let Some(key_prefix) = key.strip_suffix(".regex") {
            patterns.insert(key_prefix.to_owned(), entry.text().to_owned());
        }
    }
    // Debezium Server expressions are already expanded, so any remaining ones are literal.
    let has_variables = raw.dialect() == KeyConvention::Connect;
    let unused_keys: Vec<String> = (raw.iter().filter(|(_, entry)| entry.text().contains('$')))
        .filter(|(key, _)| is_unused_avro_option(raw, key))
        .map(|(key, _)| key.to_owned())
        .collect();
    for (key, entry) in raw.iter_mut().filter(|(_, entry)| entry.is_usable()) {
        let (providers, environment) = match entry.is_submitted {
            true => (&restricted, &no_variables),
            false => (&trusted, environment),
        };
        if unused_keys.iter().any(|unused| unused == key) {
            entry.hide();
            continue;
        }
        if has_variables && may_contain_placeholder(key, entry) {
            expand_placeholder(key, entry, environment, report);
        }
        if let Some(key_prefix) = key.strip_suffix(".replacement").filter(|_| has_variables) {
            let pattern = patterns
                .get(key_prefix)
                .map_or(DEFAULT_ROUTE_GROUP, String::as_str);
            let expansion = placeholder::expand_topic(entry.text(), pattern, environment);
            if let Some((text, diagnostic)) = expansion {
                report.warning(entry.origin(), key, diagnostic.message, diagnostic.remedy);
                entry.expand(text, false);
            }
        }
        if !entry.is_usable() {
            continue;
        }
        let provider_result = Template::parse(entry.text(), providers).and_then(|maybe_template| {
            maybe_template
                .map(|template| Ok((template.expand(&providers.expansions)?, template)))
                .transpose()
        });
        match provider_result {
            Ok(None) => {}
            Ok(Some((text, template))) => entry.set_provider_value(template, text),
            // An error in an unused key must not prevent startup.
            Err(_) if !options::is_essential(key, entry.origin().layer()) => entry.hide(),
            Err(error) => {
                report.problem(entry.origin(), key, error.to_string(), error.remedy());
                entry.mark_invalid();
            }
        }
    }
}

/// Returns whether to look for placeholders in the value. Unused keys, router options (which have
/// their own variables), SQL queries and commands are excluded.
fn may_contain_placeholder(key: &str, entry: &Entry) -> bool {
    const CODE_SUFFIXES: [&str; 2] = [".query", ".command"];
    let option = options::find(key, entry.origin().layer(), None);
    let is_used = option.is_some_and(|option| {
        option.status == Status::Honoured && option.section != Section::Router
    });
    is_used && !CODE_SUFFIXES.iter().any(|suffix| key.ends_with(suffix))
}

/// Expands a leftover placeholder from the environment, or reports it if that is not possible.
fn expand_placeholder(
    key: &str,
    entry: &mut Entry,
    environment: &Environment,
    report: &mut ConfigReport,
) {
    let is_secret = options::is_secret(key);
    let origin = entry.origin().clone();
    match placeholder::find(entry.text(), is_secret, environment) {
        None => {}
        Some(PlaceholderOutcome::Substituted { text, diagnostic }) => {
            report.warning(&origin, key, diagnostic.message, diagnostic.remedy);
            entry.expand(text, true);
        }
        Some(PlaceholderOutcome::Ambiguous(diagnostic)) => {
            report.warning(&origin, key, diagnostic.message, diagnostic.remedy);
        }
        Some(PlaceholderOutcome::Unresolved(_)) if !options::is_essential(key, origin.layer()) => {}
        Some(PlaceholderOutcome::Unresolved(mut diagnostic)) => {
            if entry.is_submitted {
                "the value has a placeholder that was not substituted before the request was sent"
                    .clone_into(&mut diagnostic.message);
                "specify the actual value, or use a config provider that the worker enables"
                    .clone_into(&mut diagnostic.remedy);
            }
            diagnostic
                .remedy
                .insert_str(0, &options::column_advice(key, entry.text()));
            report.problem(&origin, key, diagnostic.message, diagnostic.remedy);
            entry.mark_invalid();
        }
    }
}
