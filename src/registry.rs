//! A blocking client for schema registries.
//!
//! - `http` sends requests, and `error` classifies their failures.
//! - `confluent` and `apicurio` implement the REST APIs.

mod apicurio;
mod confluent;
mod error;
mod http;
mod references;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::model::{
    AvroConverter, RegisteredSchema, RegistryApi, SchemaDefinition, SchemaRequest, SchemaSelection,
    Subject,
};
use apicurio::Apicurio;
use confluent::Confluent;
pub(crate) use error::{RegistryError, RequestFailure};
use http::HttpClient;

/// The maximum number of references that are followed for one schema.
const MAX_REFERENCES: usize = 256;

/// The operations that the registries have in common.
trait Api: Send {
    /// Registers a schema unless the subject has it, and returns its ID.
    fn register(&self, request: &SchemaRequest) -> Result<i64, RequestFailure>;

    /// Returns the ID of a schema in a subject.
    fn look_up(&self, subject: &Subject, schema: &str) -> Result<i64, RequestFailure>;

    /// Returns the ID of a subject's version, or of its latest one.
    fn find_version(&self, subject: &Subject, version: Option<&str>)
    -> Result<i64, RequestFailure>;

    /// Returns the text of a schema, and the versions that it refers to.
    fn fetch(&self, id: i64) -> Result<(String, Vec<(Subject, String)>), RequestFailure>;

    /// Makes a small request that needs read permission.
    fn probe(&self) -> Result<(), RequestFailure>;
}

/// A client for the registry of one converter.
pub(crate) struct RegistryClient {
    converter: Arc<AvroConverter>,
    api: Box<dyn Api>,
}

/// Whether a request may change the registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    ReadOnly,
    ReadWrite,
}

impl RegistryClient {
    pub(crate) fn new(converter: &Arc<AvroConverter>) -> Self {
        let http = HttpClient::new(&converter.registry);
        Self {
            api: match converter.is_confluent() {
                true => Box::new(Confluent::new(http, converter)),
                false => Box::new(Apicurio::new(http, converter)),
            },
            converter: Arc::clone(converter),
        }
    }

    /// Returns the schema with which to write a value, as the converter's settings select it.
    ///
    /// # Errors
    /// Fails if the registry cannot be used, lacks the schema or rejects it.
    pub(crate) fn resolve(
        &self,
        request: &SchemaRequest,
        access: Access,
    ) -> Result<RegisteredSchema, RegistryError> {
        (self.select(request, access)).map_err(|it| self.error(Some(&request.subject), it))
    }

    /// Returns the schema with this ID, or `None` if the registry has none.
    ///
    /// # Errors
    /// Fails if the registry cannot be used.
    pub(crate) fn definition(&self, id: i64) -> Result<Option<SchemaDefinition>, RegistryError> {
        match self.fetch_definition(id) {
            Ok(definition) => Ok(Some(definition)),
            Err(RequestFailure::NotFound | RequestFailure::Rejected(_)) => Ok(None),
            Err(failure) => Err(self.error(None, failure)),
        }
    }

    /// Checks that the registry responds and accepts the credentials.
    ///
    /// # Errors
    /// Fails if it does not.
    pub(crate) fn probe(&self) -> Result<(), RegistryError> {
        self.api.probe().map_err(|it| self.error(None, it))
    }

    /// Returns the schema with this ID.
    ///
    /// # Errors
    /// Fails if there is none, or the registry cannot be used.
    pub(crate) fn require_id(&self, id: i64) -> Result<SchemaDefinition, RegistryError> {
        self.fetch_definition(id).map_err(|it| self.error(None, it))
    }

    /// Checks that a subject has a version, and returns its schema if the converter selects it.
    ///
    /// # Errors
    /// Fails if it has none, or the registry cannot be used.
    pub(crate) fn require_subject(
        &self,
        subject: &Subject,
    ) -> Result<Option<SchemaDefinition>, RegistryError> {
        let selection = &self.converter.selection;
        let version = match selection {
            SchemaSelection::Version(version) => Some(version.as_str()),
            _ => None,
        };
        let result = self.find_version(subject, version).and_then(|id| {
            let definition = (!selection.uses_own_schema()).then(|| self.fetch_definition(id));
            definition.transpose()
        });
        result.map_err(|it| self.error(Some(subject), it))
    }

    fn select(
        &self,
        request: &SchemaRequest,
        access: Access,
    ) -> Result<RegisteredSchema, RequestFailure> {
        let (subject, selection) = (&request.subject, &self.converter.selection);
        let id = match selection {
            SchemaSelection::Register
            | SchemaSelection::RegisterFirst
            | SchemaSelection::LookUp => self.own_id(request, access)?,
            SchemaSelection::Latest(_) => self.find_version(subject, None)?,
            SchemaSelection::Version(version) => self.find_version(subject, Some(version))?,
            SchemaSelection::Id(id) => *id,
        };
        let definition = (!selection.uses_own_schema()).then(|| self.fetch_definition(id));
        Ok(RegisteredSchema {
            id,
            definition: definition.transpose()?,
        })
    }

    /// Returns the ID of the value's own schema. Version 2 of Apicurio Registry can take schemas
    /// that differ only in their references for the same, so such a schema is used without them.
    fn own_id(&self, request: &SchemaRequest, access: Access) -> Result<i64, RequestFailure> {
        let id = self.register_or_look_up(request, access)?;
        if request.references.is_empty()
            || self.converter.registry.api != RegistryApi::ApicurioV2
            || references::agree(request, &self.fetch_definition(id)?)
        {
            return Ok(id);
        }
        let standalone = SchemaRequest {
            schema: request.standalone_schema.clone(),
            references: Vec::new(),
            ..request.clone()
        };
        self.register_or_look_up(&standalone, access)
    }

    fn register_or_look_up(
        &self,
        request: &SchemaRequest,
        access: Access,
    ) -> Result<i64, RequestFailure> {
        let subject = &request.subject;
        let registers = match self.converter.selection {
            _ if access == Access::ReadOnly => false,
            SchemaSelection::Register => true,
            SchemaSelection::RegisterFirst => match self.api.find_version(subject, None) {
                Err(RequestFailure::NotFound) => true,
                result => result.map(|_| false)?,
            },
            _ => false,
        };
        if registers {
            return match self.api.register(request) {
                Err(RequestFailure::NotFound) => Err(RequestFailure::NotARegistry(404)),
                result => result,
            };
        }
        let result = match self.api.look_up(subject, &request.schema) {
            Err(RequestFailure::NotFound) if !request.references.is_empty() => {
                self.api.look_up(subject, &request.standalone_schema)
            }
            result => result,
        };
        match result {
            // Apicurio reports a missing subject and a missing schema alike.
            Err(RequestFailure::NotFound) => {
                self.find_version(subject, None)?;
                Err(RequestFailure::UnknownSchema)
            }
            result => result,
        }
    }

    fn find_version(
        &self,
        subject: &Subject,
        version: Option<&str>,
    ) -> Result<i64, RequestFailure> {
        let result = self.api.find_version(subject, version);
        if result == Err(RequestFailure::NotFound) {
            // A wrong path gives the same status.
            self.api.probe()?;
        }
        result
    }

    fn fetch_definition(&self, id: i64) -> Result<SchemaDefinition, RequestFailure> {
        let (mut references, mut visited) = (Vec::new(), Vec::new());
        let text = self.fetch_with_references(id, &mut references, &mut visited)?;
        Ok(SchemaDefinition { text, references })
    }

    fn fetch_with_references(
        &self,
        id: i64,
        texts: &mut Vec<String>,
        visited: &mut Vec<(Subject, String)>,
    ) -> Result<String, RequestFailure> {
        let (text, references) = self.api.fetch(id)?;
        for reference in references {
            if visited.len() < MAX_REFERENCES && !visited.contains(&reference) {
                let id = self.api.find_version(&reference.0, Some(&reference.1))?;
                visited.push(reference);
                let text = self.fetch_with_references(id, texts, visited)?;
                texts.push(text);
            }
        }
        Ok(text)
    }

    fn error(&self, subject: Option<&Subject>, failure: RequestFailure) -> RegistryError {
        RegistryError {
            converter: Arc::clone(&self.converter),
            subject: subject.cloned(),
            failure,
        }
    }
}
