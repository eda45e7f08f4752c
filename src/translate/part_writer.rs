//! Converts the keys or the values of Connect records, and prepares each schema only once.

use std::sync::{Arc, Weak};

use super::avro::AvroSerializer;
use super::payload::{write, write_part};
use super::problem::TranslationFailure;
use crate::convert::avro::AvroSchema;
use crate::convert::{Converter, Data, Piece, PreparedJson, Schema};
use crate::model::SchemaRejection;

/// A converter, with what it has derived from the schemas that are in use.
pub(super) struct PartWriter {
    converter: Converter,
    /// The entries by their schema's address.
    prepared: foldhash::HashMap<usize, PreparedSchema>,
}

struct PreparedSchema {
    /// Keeps another schema from getting the same address, and shows when the entry is obsolete.
    schema: Weak<Schema>,
    json: Option<PreparedJson>,
    avro: Option<Arc<AvroSchema>>,
}

impl PartWriter {
    pub(super) fn new(converter: &Converter) -> Self {
        Self {
            converter: converter.clone(),
            prepared: Default::default(),
        }
    }

    /// Converts a value like [`write_part`]. An Avro body stays with `avro` until it is framed.
    pub(super) fn write(
        &mut self,
        avro: Option<&mut AvroSerializer>,
        schema: &Arc<Schema>,
        data: &Data,
        arena: &mut Vec<u8>,
    ) -> Result<Piece<'static>, TranslationFailure> {
        // No later record can have a schema that only this one owns.
        if Arc::strong_count(schema) == 1 {
            return write_part((&self.converter, avro), (&**schema, data), arena);
        }

        let avro = avro.filter(|avro| avro.accepts(schema));
        let address = Arc::as_ptr(schema).addr();
        let entries = &mut self.prepared;
        let prepared = match entries.get_mut(&address) {
            Some(prepared) => prepared,
            None if schema.is_large() => {
                return write_part((&self.converter, avro), (&**schema, data), arena);
            }
            None => {
                entries.retain(|_, entry| entry.schema.strong_count() > 0);
                entries.entry(address).or_insert(PreparedSchema {
                    schema: Arc::downgrade(schema),
                    json: PreparedJson::new(&self.converter, schema).filter(|_| avro.is_none()),
                    avro: None,
                })
            }
        };

        if let Some(avro) = avro {
            avro.set_recurring_data(schema, data, &mut prepared.avro)?;
            return Ok(Piece::Null);
        }
        // Not every converter that writes a struct as JSON also writes its absence as JSON.
        let Some(json) = prepared.json.as_ref().filter(|_| !data.is_null()) else {
            return Ok(write(&self.converter, (&**schema, data), arena)?);
        };

        let start = arena.len();
        json.write(schema, data, arena)?;
        Ok(Piece::Arena(start..arena.len()))
    }

    /// Converts a value that is not null but has no schema, as `HoistField` makes of a tombstone.
    pub(super) fn write_schemaless(
        &self,
        has_avro: bool,
        data: &Data,
        arena: &mut Vec<u8>,
    ) -> Result<Piece<'static>, TranslationFailure> {
        if has_avro {
            return Err(TranslationFailure::Schema(SchemaRejection {
                reason: "HoistField has turned a null key or a tombstone into a value without a schema, which \
                         is not supported in Avro; give the transform a predicate that excludes such records"
                    .to_owned(),
                is_event_specific: false,
            }));
        }

        let start = arena.len();
        self.converter.write_schemaless(data, arena)?;
        Ok(Piece::Arena(start..arena.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::{Field, Kind, Role};

    fn converter(class: &str) -> Converter {
        Converter::from_class(Role::Value, class, &|_| None).unwrap()
    }

    #[test]
    fn replaced_schemas_are_forgotten_and_never_confused() {
        let json = converter("Json");
        let mut writer = PartWriter::new(&json);
        let data = Data::Struct(vec!["a".into()]);

        for number in 0..20 {
            let field = Field {
                name: format!("\"{number}").into(),
                schema: Schema::text(),
            };
            let schema = Arc::new(Schema::required(Kind::Struct([field].into())));
            let mut arena = Vec::new();
            let shared = Arc::clone(&schema);
            writer.write(None, &shared, &data, &mut arena).unwrap();

            assert_eq!(Some(arena), json.bytes(&schema, &data).unwrap());
            assert_eq!(writer.prepared.len(), 1);
        }
    }

    #[test]
    fn hoisted_tombstone_is_written_without_a_schema_except_in_avro() {
        let inner = Data::Map(vec![("b".to_owned(), Data::Null)]);
        let data = Data::Map(vec![("a".to_owned(), inner)]);
        for (class, expected) in [
            ("Json", r#"{"schema":null,"payload":{"a":{"b":null}}}"#),
            ("String", "{a={b=null}}"),
        ] {
            let writer = PartWriter::new(&converter(class));
            let mut arena = Vec::new();
            writer.write_schemaless(false, &data, &mut arena).unwrap();

            assert_eq!(arena, expected.as_bytes());
            assert!(writer.write_schemaless(true, &data, &mut arena).is_err());
        }
    }
}
