//! A bounded cache of derived schemas, keyed by a compact description of their source.

use std::sync::Arc;

use super::AvroSchema;
use super::binary::{Layout, push_bytes, push_length, push_long};
use crate::convert::{Kind, Schema};

/// The cache is cleared when it would exceed this size.
const MAX_CACHE_BYTES: usize = 2 * 1024 * 1024;
const ENTRY_OVERHEAD_BYTES: usize = 64;
/// A key's buffer is shrunk if a large payload has grown it beyond this size.
const MAX_RETAINED_KEY_BYTES: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(super) struct DerivedSchemas {
    /// `None` records that the key does not determine a schema.
    entries: foldhash::HashMap<Box<[u8]>, Option<Arc<AvroSchema>>>,
    size: usize,
}

impl DerivedSchemas {
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<&Arc<AvroSchema>>> {
        self.entries.get(key).map(Option::as_ref)
    }

    pub(super) fn insert(&mut self, key: &[u8], schema: Option<Arc<AvroSchema>>) {
        let size = ENTRY_OVERHEAD_BYTES + key.len() + schema.as_deref().map_or(0, AvroSchema::size);
        if size > MAX_CACHE_BYTES {
            return;
        }
        if self.size + size > MAX_CACHE_BYTES {
            *self = Self::default();
        }
        self.size += size;
        self.entries.insert(key.into(), schema);
    }

    /// Returns the cached schema, or derives and caches it.
    pub(super) fn get_or_derive<E>(
        &mut self,
        key: &[u8],
        derive: impl FnOnce() -> Result<AvroSchema, E>,
    ) -> Result<Arc<AvroSchema>, E> {
        if let Some(Some(schema)) = self.get(key) {
            return Ok(Arc::clone(schema));
        }
        let schema = Arc::new(derive()?);
        self.insert(key, Some(Arc::clone(&schema)));
        Ok(schema)
    }
}

pub(super) fn clear_key(key: &mut Vec<u8>) {
    key.clear();
    key.shrink_to(MAX_RETAINED_KEY_BYTES);
}

/// Appends a key that is equal only for equal schemas.
pub(super) fn push_schema_key(key: &mut Vec<u8>, schema: &Schema) {
    push_bytes(key, schema.kind.json_name().as_bytes());
    key.extend([
        u8::from(schema.optional),
        u8::from(schema.name.is_some()),
        u8::from(schema.default.is_some()),
    ]);
    push_bytes(key, schema.name.as_deref().unwrap_or_default().as_bytes());
    push_bytes(key, schema.doc.unwrap_or_default().as_bytes());
    push_long(key, schema.version.map_or(i64::MIN, i64::from));
    push_length(key, schema.parameters.len());
    for (name, value) in &schema.parameters {
        push_bytes(key, name.as_bytes());
        push_bytes(key, value.as_bytes());
    }
    match &schema.kind {
        Kind::Array(inner) | Kind::Map(_, inner) => push_schema_key(key, inner),
        Kind::Struct(fields) => {
            push_length(key, fields.len());
            for field in fields.iter() {
                push_bytes(key, field.name.as_bytes());
                push_schema_key(key, &field.schema);
            }
        }
        _ => {}
    }
    if let Some(default) = &schema.default {
        // A default always conforms to its schema, so this cannot fail.
        let _ = Layout::nested(schema).push_data(key, schema, default);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::avro::{AvroEncodingOptions, Flavour};

    #[test]
    fn size_stays_bounded() {
        let options = AvroEncodingOptions::from_properties(Flavour::Confluent, &|_| None).unwrap();
        let schema = Schema::optional(Kind::String).named(&"n".repeat(10_000), 1);
        let mut cache = DerivedSchemas::default();
        for number in 0..1000_u32 {
            let derive = || AvroSchema::derive(&schema, &options);
            cache.get_or_derive(&number.to_le_bytes(), derive).unwrap();
            assert!(cache.entries.len() * 10_000 <= MAX_CACHE_BYTES);
        }
        assert!(cache.get(&999_u32.to_le_bytes()).is_some());
    }
}
