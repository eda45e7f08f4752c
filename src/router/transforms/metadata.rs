//! `org.apache.kafka.connect.transforms.SetSchemaMetadata`: sets a schema's name or version.

use std::sync::Arc;

use crate::convert::Schema;
use crate::model::SchemaMetadata;
use crate::router::{ConnectRecord, ENVELOPE_SUFFIX, Outline, ValueKind};

#[derive(Debug, Clone)]
pub(crate) struct SetSchemaMetadata {
    pub(crate) is_key: bool,
    metadata: SchemaMetadata,
    /// The last schema, and what it became.
    last: Option<(Arc<Schema>, Arc<Schema>)>,
}

impl SetSchemaMetadata {
    pub(crate) const fn new(is_key: bool, metadata: SchemaMetadata) -> Self {
        Self {
            is_key,
            metadata,
            last: None,
        }
    }

    pub(super) fn apply(&mut self, record: &mut ConnectRecord) {
        let part = if self.is_key {
            &mut record.key
        } else {
            &mut record.value
        };
        let Some(schema) = &mut part.schema else {
            return;
        };

        self.last.take_if(|(last, _)| !Arc::ptr_eq(last, schema));
        let (_, renamed) = self.last.get_or_insert_with(|| {
            let renamed = Schema::clone(schema).with_metadata(Some(&self.metadata));
            (Arc::clone(schema), Arc::new(renamed))
        });
        *schema = Arc::clone(renamed);
    }

    pub(super) fn predict(&self, outline: &mut Outline) {
        outline.needs_content = true;

        let name = self.metadata.name.as_deref().filter(|_| !self.is_key);
        let hides_envelope = name.is_some_and(|name| !name.ends_with(ENVELOPE_SUFFIX));
        if hides_envelope && outline.value != ValueKind::Null {
            outline.value = ValueKind::Other;
        }
    }
}
