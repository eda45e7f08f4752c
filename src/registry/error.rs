//! The failures of registry requests, and their fixes.

use std::fmt;
use std::sync::Arc;

use serde_json::Value;

use crate::model::{AvroConverter, SchemaRejection, SchemaSelection, Subject};
use crate::tls;

/// The maximum length of a registry's message, which can quote whole schemas.
const MAX_MESSAGE_CHARS: usize = 300;
/// Confluent's codes for an incompatible, invalid or oversized schema and for an invalid subject.
/// Other servers with the same API repeat the HTTP status as the code.
const REJECTION_CODES: [i64; 7] = [409, 422, 40901, 42201, 42208, 42209, 42210];
/// Apicurio's names for errors that the request's schema or subject causes.
const REJECTION_NAMES: [&str; 6] = [
    "RuleViolationException",
    "ConflictException",
    "InvalidArtifactIdException",
    "UnprocessableEntityException",
    "UnprocessableSchemaException",
    "SchemaParseException",
];

/// The cause of a failed request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RequestFailure {
    /// No response arrived, or the server is overloaded or failing.
    Unavailable(String),
    /// The server's certificate is not trusted.
    Untrusted(String),
    /// The credentials are missing or wrong, or lack a permission.
    Denied(u16),
    /// The response with this status is not one that a registry gives.
    NotARegistry(u16),
    /// The registry refuses the operation for any schema, for example in read-only mode.
    Refused(String),
    /// The schema has data contract rules, such as field encryption, which cannot be applied.
    HasRules,
    /// The subject, version or ID does not exist.
    NotFound,
    /// The subject exists, but does not have the schema.
    UnknownSchema,
    /// The schema is invalid, or incompatible with earlier versions.
    Rejected(String),
}

impl RequestFailure {
    /// Classifies an unsuccessful response. Only a registry's own error can reject a schema, and
    /// only such an error is quoted.
    pub(super) fn from_response(status: u16, body: &str) -> Self {
        let json: Value = serde_json::from_str(body).unwrap_or_default();
        let text = |name| json.get(name).and_then(Value::as_str);
        let code = json.get("error_code").and_then(Value::as_i64);
        let message = text("message").or(text("title")).map(|message| {
            let characters = message.chars().take(MAX_MESSAGE_CHARS);
            let message = String::from_iter(characters).replace(char::is_control, " ");
            format!("HTTP {status}: {}", message.trim_end_matches(['.', ' ']))
        });
        let is_rejection = match text("name") {
            Some(name) => REJECTION_NAMES.contains(&name),
            None => code.is_some_and(|code| REJECTION_CODES.contains(&code)),
        };
        match (status, message) {
            (401 | 403, _) => Self::Denied(status),
            (404, _) => Self::NotFound,
            (408 | 429 | 500.., message) => {
                Self::Unavailable(message.unwrap_or_else(|| format!("HTTP {status}")))
            }
            (400.., Some(message)) if is_rejection => Self::Rejected(message),
            (400.., Some(message)) => Self::Refused(message),
            _ => Self::NotARegistry(status),
        }
    }
}

/// A failed request to a converter's registry.
#[derive(Debug, Clone)]
pub(crate) struct RegistryError {
    pub(super) converter: Arc<AvroConverter>,
    pub(super) subject: Option<Subject>,
    pub(crate) failure: RequestFailure,
}

impl RegistryError {
    /// Creates the error for a request that could not be made.
    pub(crate) fn unavailable(converter: &Arc<AvroConverter>, reason: String) -> Self {
        Self {
            converter: Arc::clone(converter),
            subject: None,
            failure: RequestFailure::Unavailable(reason),
        }
    }

    /// Returns the registry's verdict on the schema, or `None` if it has not given one.
    pub(crate) fn to_rejection(&self) -> Option<SchemaRejection> {
        let is_event_specific = match self.failure {
            RequestFailure::Rejected(_) | RequestFailure::UnknownSchema => true,
            RequestFailure::NotFound => false,
            _ => return None,
        };
        Some(SchemaRejection {
            reason: self.to_string(),
            is_event_specific,
        })
    }

    /// Describes what happened.
    pub(crate) fn describe(&self) -> String {
        let (registry, part) = (&self.converter.registry, self.converter.part());
        let subject = (self.subject.as_ref()).map_or("the subject".to_owned(), Subject::to_string);
        match (&self.failure, &self.converter.selection) {
            (RequestFailure::Unavailable(reason), _) => {
                format!("{registry} is unavailable: {reason}")
            }
            (RequestFailure::Untrusted(reason), _) => {
                format!("TLS with {registry} failed: {reason}")
            }
            (RequestFailure::Denied(status), _) => {
                format!("{registry} denied access (HTTP {status})")
            }
            (RequestFailure::NotARegistry(status), _) => {
                format!("{registry} gave an unexpected response (HTTP {status})")
            }
            (RequestFailure::Refused(reason), _) => {
                format!("{registry} refused a request: {reason}")
            }
            (RequestFailure::HasRules, _) => {
                format!(
                    "{registry} has data contract rules for {subject}, which outboxd cannot run"
                )
            }
            (RequestFailure::NotFound, SchemaSelection::Id(id)) => {
                format!("{registry} has no schema with ID {id}")
            }
            (RequestFailure::NotFound, SchemaSelection::Version(version)) => {
                format!("{registry} has no version {version} of {subject}")
            }
            (RequestFailure::NotFound, _) => format!("{registry} has no {subject}"),
            (RequestFailure::UnknownSchema, _) => {
                format!("{registry} does not have the {part}'s schema in {subject}")
            }
            (RequestFailure::Rejected(reason), _) => {
                format!("{registry} rejected the {part}'s schema for {subject}: {reason}")
            }
        }
    }

    /// Describes what to do.
    pub(crate) fn fix(&self) -> String {
        let [url, credentials, trust_store, register] = match self.converter.is_confluent() {
            true => [
                "schema.registry.url",
                "basic.auth.user.info",
                "schema.registry.ssl.truststore.location",
                "auto.register.schemas",
            ],
            false => [
                "apicurio.registry.url",
                "user name and password",
                "apicurio.registry.tls.truststore.location",
                "apicurio.registry.auto-register",
            ],
        };
        let converter = format!("the {} converter's", self.converter.part());
        let registry = &self.converter.registry;
        let has_proxy = || {
            registry
                .urls
                .iter()
                .any(|url| tls::proxy_for(url).is_some())
        };
        match self.failure {
            RequestFailure::Unavailable(_) if registry.proxy.is_none() && has_proxy() => format!(
                "the request went through the environment's proxy: add the registry's host to \
                 NO_PROXY, start the registry, or correct {converter} {url}"
            ),
            RequestFailure::Unavailable(_) => {
                format!("start the registry, or correct {converter} {url}")
            }
            RequestFailure::Untrusted(_) => {
                format!(
                    "check the host name, and add the registry's CA to {converter} {trust_store}"
                )
            }
            RequestFailure::Denied(_) => {
                format!("check {converter} {credentials}, and that user's permissions")
            }
            RequestFailure::NotARegistry(_) => {
                format!("check {converter} {url}, including its path")
            }
            RequestFailure::Refused(_) => "check the registry's mode and limits".to_owned(),
            RequestFailure::HasRules => "keep this connector on Debezium".to_owned(),
            RequestFailure::UnknownSchema
                if self.converter.selection == SchemaSelection::RegisterFirst =>
            {
                format!("register the schema, or remove {converter} {register}.if-exists")
            }
            RequestFailure::NotFound | RequestFailure::UnknownSchema => {
                format!("register the schema, or set {converter} {register} to true")
            }
            RequestFailure::Rejected(_) => {
                "if consumers can read the new schema, relax the subject's compatibility rule"
                    .to_owned()
            }
        }
    }
}

impl fmt::Display for RegistryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.describe(), self.fix())
    }
}

impl std::error::Error for RegistryError {}
