//! The envelope's fields that `add.fields` and `add.headers` select.

use std::sync::Arc;

use crate::convert::{Data, Schema};
use crate::router::reshape::error::ReshapeError;
use crate::router::reshape::fields::{find_field, require_field};

/// One entry of either list.
#[derive(Debug, Clone)]
pub(crate) struct AddedField {
    /// The envelope's struct that contains the field. `None` is the envelope itself.
    parent: Option<String>,
    field: String,
    /// The name of the new field or header.
    pub(super) name: Arc<str>,
}

/// The place of an [`AddedField`] in the envelopes of one schema.
#[derive(Debug)]
pub(super) struct LocatedField {
    pub(super) name: Arc<str>,
    pub(super) schema: Arc<Schema>,
    parent: Option<usize>,
    index: usize,
}

impl AddedField {
    /// Parses `[STRUCT.]FIELD[:NAME]`.
    pub(crate) fn parse(prefix: &str, text: &str) -> Option<Self> {
        let (path, name) = match text.split_once(':') {
            Some((path, name)) => (path, name.to_owned()),
            None => (text, text.replace('.', "_")),
        };
        let (parent, field) = match path.split_once('.') {
            Some((parent, field)) => (Some(parent), field),
            None => (default_parent(path), path),
        };
        if field.is_empty() || field.contains('.') || name.is_empty() || name.contains(':') {
            return None;
        }

        Some(Self {
            parent: parent.map(str::to_owned),
            field: field.to_owned(),
            name: format!("{prefix}{name}").into(),
        })
    }

    pub(super) fn is_operation(&self) -> bool {
        self.field == "op"
    }

    /// Looks for the field in its struct, and then in the envelope. Debezium leaves out a field that
    /// is in neither.
    pub(super) fn locate(&self, envelope: &Schema) -> Result<Option<LocatedField>, ReshapeError> {
        let find = |parent: Option<usize>, container: &Schema| {
            let (index, schema) = find_field(container, &self.field)?;
            Some(LocatedField {
                name: Arc::clone(&self.name),
                schema: Arc::new(Schema {
                    optional: true,
                    default: None,
                    ..schema.clone()
                }),
                parent,
                index,
            })
        };

        let Some(parent) = &self.parent else {
            return Ok(find(None, envelope));
        };
        let (index, container) = require_field(envelope, parent)?;
        Ok(find(Some(index), container).or_else(|| find(None, envelope)))
    }
}

impl LocatedField {
    pub(super) fn read(&self, envelope: &[Data]) -> Data {
        let container = match self.parent.and_then(|index| envelope.get(index)) {
            None => envelope,
            Some(Data::Struct(values)) => values.as_slice(),
            Some(_) => return Data::Null,
        };
        container.get(self.index).cloned().unwrap_or(Data::Null)
    }
}

fn default_parent(field: &str) -> Option<&'static str> {
    match field {
        "op" | "ts_ms" | "ts_us" | "ts_ns" => None,
        "id" | "total_order" | "data_collection_order" => Some("transaction"),
        _ => Some("source"),
    }
}
