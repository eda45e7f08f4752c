//! Requests for the selected Avro schemas with which rows are compared with their records.

use crate::model::RegisteredSchema;
use crate::registry::{Access, RegistryClient, RegistryError};
use crate::relay::delivery::schemas::request_schema;
use crate::relay::error::Failure;
use crate::translate::EventTranslator;
use crate::translate::avro::UnresolvedSchema;

/// Gives the translator the schema that a row's readable form needs.
///
/// # Errors
/// Fails if the registry cannot be used.
pub(in crate::relay) async fn resolve(
    translator: &mut EventTranslator,
    schema: UnresolvedSchema,
) -> Result<(), Failure> {
    let response = request_schema(&schema.request).await;
    store(translator, schema, response)
}

/// Like [`resolve`], for a thread that delivers no events.
///
/// # Errors
/// Fails if the registry cannot be used.
pub(in crate::relay) fn resolve_blocking(
    translator: &mut EventTranslator,
    schema: UnresolvedSchema,
) -> Result<(), Failure> {
    let client = RegistryClient::new(&schema.request.converter);
    let response = client.resolve(&schema.request, Access::ReadOnly);
    store(translator, schema, response)
}

fn store(
    translator: &mut EventTranslator,
    schema: UnresolvedSchema,
    response: Result<RegisteredSchema, RegistryError>,
) -> Result<(), Failure> {
    let definition = match response {
        Ok(registered) => registered.definition,
        Err(error) if error.to_rejection().is_some() => None,
        Err(error) => {
            let message = format!("cannot compare the records with their rows: {error}");
            return Err(Failure::NotYet(message));
        }
    };
    translator.avro().compare_with(schema, definition.as_ref());
    Ok(())
}
