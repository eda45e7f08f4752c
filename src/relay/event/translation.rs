//! Construction of a translator from a configuration.

use std::sync::Arc;

use crate::config::{ContextHeaders, PostgresSettings, Settings};
use crate::convert::ExpansionLimit;
use crate::model::{ChangeOptions, DebeziumVersion, KeyColumns};
use crate::relay::error::Failure;
use crate::source::SourceOrigin;
use crate::source::poll::interface::PollSource;
use crate::translate::{EventTranslator, TranslatorConfig};

/// Builds the translator for a configuration. `run_id` identifies this run in the context headers,
/// like the ID of a Debezium task.
///
/// # Errors
/// Fails if the header converter cannot serialise the context headers.
pub(crate) fn translator(
    config: &PostgresSettings,
    run_id: &str,
) -> Result<EventTranslator, Failure> {
    build_translator(config, config.source.origin(), run_id)
}

/// Builds the translator for any kind of source.
///
/// # Errors
/// See [`translator`].
pub(crate) fn build_translator(
    config: &Settings,
    origin: SourceOrigin<'_>,
    run_id: &str,
) -> Result<EventTranslator, Failure> {
    let context = match &config.context_headers {
        None => Vec::new(),
        Some(context) => {
            let values = [&context.logical_name, "0", origin.connector, run_id];
            let values = values.map(str::to_owned);
            let has_run_id = config.changes.version.has_run_id();
            let headers = ContextHeaders::NAMES.into_iter().zip(values);
            headers.take(if has_run_id { 4 } else { 3 }).collect()
        }
    };
    let translator = EventTranslator::new(build_rules(config, origin, &context));
    let mut translator = translator.map_err(Failure::ContextHeaders)?;
    if let Some(objects) = origin.large_objects {
        translator.expect_large_objects(objects.to_shared());
    }
    Ok(translator)
}

/// Returns the translation rules of a configuration.
pub(crate) fn rules<'c>(
    config: &PostgresSettings,
    context_headers: &'c [(&'c str, String)],
) -> TranslatorConfig<'c> {
    build_rules(config, config.source.origin(), context_headers)
}

/// Returns the options for change events that apply to this source. The types of earlier versions
/// are known only for PostgreSQL, and MySQL's old rows have no columns but the primary key's.
fn change_options(config: &Settings, origin: &SourceOrigin<'_>) -> Arc<ChangeOptions> {
    if origin.is_postgres() {
        return Arc::clone(&config.changes);
    }

    Arc::new(ChangeOptions {
        version: DebeziumVersion::default(),
        key_columns: KeyColumns::default(),
        ..ChangeOptions::clone(&config.changes)
    })
}

fn build_rules<'c>(
    config: &Settings,
    origin: SourceOrigin<'_>,
    context_headers: &'c [(&'c str, String)],
) -> TranslatorConfig<'c> {
    TranslatorConfig {
        router: config.router.clone(),
        converters: config.convert.clone(),
        avro: config.avro.clone(),
        expansion: config.expansion,
        expansion_limit: ExpansionLimit::for_records(config.sink.configured_size_limit()),
        changes: change_options(config, &origin),
        chain: Arc::clone(&config.transforms),
        topic_prefix: config.topic_prefix.clone(),
        selection: origin.tables.clone(),
        messages: origin.messages.cloned(),
        decoder: config.decoding,
        null_headers: config.null_headers,
        null_values: config.null_values,
        position_headers: config.position_headers,
        is_same_header: config.sink.capabilities().is_same_header,
        context_headers,
    }
}
