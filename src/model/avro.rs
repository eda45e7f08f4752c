//! The settings of the Avro converters, and the schemas that they exchange with a registry.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use secrecy::SecretString;

use super::Renewal;

/// The Avro converters of a connector.
#[derive(Debug, Clone, Default)]
pub(crate) struct AvroConverters {
    pub(crate) key: Option<Arc<AvroConverter>>,
    pub(crate) value: Option<Arc<AvroConverter>>,
}

impl AvroConverters {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<AvroConverter>> {
        self.key.iter().chain(&self.value)
    }
}

/// The settings of Confluent's or Apicurio's `AvroConverter`, for keys or for values.
#[derive(Debug, Clone)]
pub(crate) struct AvroConverter {
    pub(crate) is_key: bool,
    /// Whether it is the delegate of `BinaryDataConverter`, which passes bytes through.
    pub(crate) is_delegate: bool,
    pub(crate) registry: RegistryOptions,
    pub(crate) subjects: SubjectNaming,
    pub(crate) selection: SchemaSelection,
    pub(crate) framing: Framing,
    /// Whether Apicurio's content ID identifies a schema, instead of its global ID.
    pub(crate) uses_content_id: bool,
    /// Whether the registry compares schemas in a normal form.
    pub(crate) normalizes: bool,
    /// Whether a selected schema must be able to read every value of the value's own schema.
    pub(crate) is_strict: bool,
    /// Whether it is version 3 of Apicurio's converter, which can use either version of the API.
    pub(crate) is_apicurio_3: bool,
    /// The configured properties that change a value's schema.
    pub(crate) schema_properties: BTreeMap<&'static str, String>,
}

impl AvroConverter {
    pub(crate) const CONFLUENT_CLASS: &str = "io.confluent.connect.avro.AvroConverter";
    pub(crate) const APICURIO_CLASS: &str = "io.apicurio.registry.utils.converter.AvroConverter";

    pub(crate) fn is_confluent(&self) -> bool {
        self.registry.api == RegistryApi::Confluent
    }

    /// Returns `key` or `value`.
    pub(crate) fn part(&self) -> &'static str {
        if self.is_key { "key" } else { "value" }
    }

    /// Returns the subject for a record of `topic`. `record_name` is the schema's full name if it
    /// is a record. Returns `None` if the strategy needs that name and there is none.
    pub(crate) fn subject(&self, topic: &str, record_name: Option<&str>) -> Option<Subject> {
        use SubjectStrategy as Strategy;
        let split = || {
            let name = record_name?;
            let parts = name.rsplit_once('.');
            Some(parts.map_or((None, name), |(group, name)| (Some(group), name)))
        };
        let (group, name) = match self.subjects.strategy {
            Strategy::TopicAndPart => (None, format!("{topic}-{}", self.part())),
            Strategy::Topic => (None, topic.to_owned()),
            Strategy::Record => (None, record_name?.to_owned()),
            Strategy::TopicAndRecord => (None, format!("{topic}-{}", record_name?)),
            Strategy::GroupedRecord => split().map(|(group, name)| (group, name.to_owned()))?,
            Strategy::GroupedTopicAndRecord => {
                split().map(|(group, name)| (group, format!("{topic}-{name}")))?
            }
        };
        Some(Subject {
            group: self.subjects.group.as_deref().or(group).map(str::to_owned),
            name: self.subjects.artifact.clone().unwrap_or(name),
        })
    }
}

/// Prints the class name and the registry.
impl fmt::Display for AvroConverter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let class = match self.is_confluent() {
            true => Self::CONFLUENT_CLASS,
            false => Self::APICURIO_CLASS,
        };
        write!(f, "{class} ({})", self.registry)
    }
}

/// The address of a schema registry, and the means to access it.
#[derive(Debug, Clone)]
pub(crate) struct RegistryOptions {
    pub(crate) api: RegistryApi,
    /// The base URLs in the order in which they are tried, without credentials or a final slash.
    pub(crate) urls: Vec<String>,
    /// The index of the URL that responded last, with which every client starts.
    pub(crate) current: Arc<AtomicUsize>,
    /// The headers of every request, including `Authorization`.
    pub(crate) headers: Vec<(String, SecretString)>,
    /// The trusted CAs in PEM format. `None` trusts those of the system.
    pub(crate) trusted: Option<String>,
    pub(crate) identity: Option<ClientIdentity>,
    /// The URL of an HTTP proxy. `None` follows the environment.
    pub(crate) proxy: Option<String>,
    /// Reloads the headers and certificates from their files.
    pub(crate) renewal: Option<Renewal<RegistryOptions>>,
}

impl fmt::Display for RegistryOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the schema registry at {}", self.urls.join(", "))
    }
}

/// A client's certificate chain and PKCS#8 private key, in PEM format.
#[derive(Debug, Clone)]
pub(crate) struct ClientIdentity {
    pub(crate) certificates: String,
    pub(crate) key: SecretString,
}

/// The REST API of a registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RegistryApi {
    Confluent,
    ApicurioV2,
    ApicurioV3,
}

/// The rules for naming a schema's subject.
#[derive(Debug, Clone)]
pub(crate) struct SubjectNaming {
    pub(crate) strategy: SubjectStrategy,
    /// A group that replaces the strategy's.
    pub(crate) group: Option<String>,
    /// A name that replaces the strategy's.
    pub(crate) artifact: Option<String>,
}

/// The parts from which a subject's name is built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SubjectStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    TopicAndPart,
    Topic,
    /// The record's full name.
    Record,
    TopicAndRecord,
    /// The record's simple name, with its namespace as the group.
    GroupedRecord,
    GroupedTopicAndRecord,
}

/// The way in which a record's schema is chosen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SchemaSelection {
    /// The value's own schema, which is registered if it is new.
    Register,
    /// The value's own schema, which is registered only as a subject's first version.
    RegisterFirst,
    /// The value's own schema, which must already be registered.
    LookUp,
    /// The subject's latest version, which is fetched again after this time.
    Latest(Option<Duration>),
    /// This version of the subject.
    Version(String),
    /// The schema with this ID.
    Id(i64),
}

impl SchemaSelection {
    /// Returns whether values are written with the schema that is derived from them.
    pub(crate) fn uses_own_schema(&self) -> bool {
        matches!(self, Self::Register | Self::RegisterFirst | Self::LookUp)
    }

    /// Returns the time after which the registry is asked again, if ever.
    pub(crate) fn lifetime(&self) -> Option<Duration> {
        match self {
            Self::Latest(lifetime) => *lifetime,
            _ => None,
        }
    }
}

/// The place of a schema's ID in a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    /// A zero byte and four bytes precede the value.
    FourBytes,
    /// A zero byte and eight bytes precede the value.
    EightBytes,
    /// A header of eight bytes.
    Headers,
}

/// The name under which a registry keeps the versions of a schema. Apicurio calls it an artifact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Subject {
    pub(crate) group: Option<String>,
    pub(crate) name: String,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.group {
            Some(group) => write!(f, "subject {} in group {group}", self.name),
            None => write!(f, "subject {}", self.name),
        }
    }
}

/// A request for the schema with which to write a value.
#[derive(Debug, Clone)]
pub(crate) struct SchemaRequest {
    pub(crate) converter: Arc<AvroConverter>,
    pub(crate) subject: Subject,
    /// The text of the value's own schema, which only names its references.
    pub(crate) schema: String,
    /// The same schema with all records defined in place.
    pub(crate) standalone_schema: String,
    /// The nested records that are registered first, each under its full name.
    pub(crate) references: Vec<SchemaRequest>,
}

/// The schema with which to write a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RegisteredSchema {
    pub(crate) id: i64,
    /// `None` if it is the value's own schema.
    pub(crate) definition: Option<SchemaDefinition>,
}

/// The text of a registered schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SchemaDefinition {
    pub(crate) text: String,
    /// The texts of the schemas that it refers to, dependencies first.
    pub(crate) references: Vec<String>,
}

impl SchemaDefinition {
    /// Returns the total length of the texts.
    pub(crate) fn size(&self) -> usize {
        self.text.len() + self.references.iter().map(String::len).sum::<usize>()
    }
}

/// The reason that a key or value has no usable schema.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct SchemaRejection {
    pub(crate) reason: String,
    /// Whether the event is at fault. Otherwise no event of its subject can be sent.
    pub(crate) is_event_specific: bool,
}
