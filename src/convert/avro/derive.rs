//! Derives Avro types from Kafka Connect schemas (`AvroData.fromConnectSchema`).

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write as _;
use std::rc::Rc;

use super::binary::{Layout, is_null_first, or_default};
use super::names::{split_record_name, valid_name};
use super::{AvroEncodingOptions, AvroError, Flavour};
use crate::convert::{Data, Field, Kind, Schema, java_float, json};

const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
/// The namespace of records that have no name in Kafka Connect.
const DEFAULT_NAMESPACE: &str = "io.confluent.connect.avro";
/// The precision of a decimal that declares none.
const DEFAULT_PRECISION: i32 = 64;

/// JSON object members, each preceded by a comma. Their order matters, because registries can
/// identify a schema by its text.
type Attributes = Vec<u8>;

/// An Avro type.
pub(super) enum DerivedType {
    Primitive(&'static str, Attributes),
    Array(Box<DerivedType>, Attributes),
    Map(Box<DerivedType>, Attributes),
    Record(Rc<DerivedRecord>),
    /// A union with null.
    Nullable {
        value: Box<DerivedType>,
        is_null_first: bool,
    },
}

pub(super) struct DerivedRecord {
    /// The namespace, which is empty if there is none.
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) fields: Vec<RecordField>,
    pub(super) attributes: Attributes,
}

pub(super) struct RecordField {
    pub(super) name: String,
    pub(super) field_type: DerivedType,
    pub(super) attributes: Attributes,
}

impl DerivedRecord {
    pub(super) fn full_name(&self) -> String {
        match self.namespace.is_empty() {
            true => self.name.clone(),
            false => format!("{}.{}", self.namespace, self.name),
        }
    }
}

/// Returns the type of a whole key or value.
pub(super) fn derive(
    schema: &Schema,
    options: &AvroEncodingOptions,
) -> Result<DerivedType, AvroError> {
    let mut derivation = Derivation {
        options,
        records: HashMap::new(),
        unnamed: HashMap::new(),
        unnamed_count: 0,
        hashes: FieldHashes::default(),
    };
    derivation.derive(schema, Layout::root(schema, options.flavour))
}

/// A record and the fields that it was derived from.
type KnownRecord<'s> = (&'s [Field], Rc<DerivedRecord>);

struct Derivation<'s> {
    options: &'s AvroEncodingOptions,
    /// The records by full name. A record is absent while its fields are being derived.
    records: HashMap<String, Option<KnownRecord<'s>>>,
    /// The records of unnamed structs, by the hash of their fields. Equal fields share a record.
    unnamed: HashMap<u64, Vec<KnownRecord<'s>>>,
    unnamed_count: usize,
    hashes: FieldHashes,
}

impl<'s> Derivation<'s> {
    fn derive(&mut self, schema: &'s Schema, layout: Layout) -> Result<DerivedType, AvroError> {
        let options = self.options;
        let primitive = |name| DerivedType::Primitive(name, type_attributes(schema, options));
        let value = match &schema.kind {
            Kind::Int8 | Kind::Int16 | Kind::Int32 => primitive("int"),
            Kind::Int64 => primitive("long"),
            Kind::Float32 => primitive("float"),
            Kind::Float64 => primitive("double"),
            Kind::Boolean => primitive("boolean"),
            Kind::String => primitive("string"),
            Kind::Bytes => primitive("bytes"),
            Kind::Array(items) => DerivedType::Array(
                self.derive_nested(items)?.into(),
                type_attributes(schema, options),
            ),
            Kind::Map(_, values) => DerivedType::Map(
                self.derive_nested(values)?.into(),
                type_attributes(schema, options),
            ),
            Kind::Struct(fields) => DerivedType::Record(self.derive_record(schema, fields)?),
        };
        Ok(match layout.is_union() {
            true => DerivedType::Nullable {
                value: value.into(),
                is_null_first: is_null_first(schema),
            },
            false => value,
        })
    }

    fn derive_nested(&mut self, schema: &'s Schema) -> Result<DerivedType, AvroError> {
        self.derive(schema, Layout::nested(schema))
    }

    fn derive_record(
        &mut self,
        schema: &'s Schema,
        fields: &'s [Field],
    ) -> Result<Rc<DerivedRecord>, AvroError> {
        let (namespace, name) = match &schema.name {
            Some(name) => split_record_name(name, self.options)
                .ok_or_else(|| AvroError::RecordName(name.to_string()))?,
            None => match self.find_unnamed(fields) {
                Some(record) => return Ok(record),
                None => self.next_default_name(),
            },
        };
        let mut record = DerivedRecord {
            namespace,
            name,
            fields: Vec::with_capacity(fields.len()),
            attributes: type_attributes(schema, self.options),
        };
        let full_name = record.full_name();
        match self.records.get(&full_name) {
            Some(Some((known, record))) if *known == fields => return Ok(Rc::clone(record)),
            Some(_) => return Err(AvroError::DuplicateName),
            None => self.records.insert(full_name.clone(), None),
        };
        let mut names = HashSet::new();
        for field in fields {
            let name = valid_name(&field.name, self.options).ok_or(AvroError::MemberName)?;
            if !names.insert(name.clone()) {
                return Err(AvroError::DuplicateName);
            }
            record.fields.push(RecordField {
                name: name.into_owned(),
                // A nested record is named after the member that contains it.
                field_type: self
                    .derive_nested(&field.schema)
                    .map_err(hide_member_name)?,
                attributes: field_attributes(&field.schema, self.options),
            });
        }
        let record = Rc::new(record);
        (self.records).insert(full_name, Some((fields, Rc::clone(&record))));
        if schema.name.is_none() {
            let hash = self.hashes.hash_fields(fields);
            let candidates = self.unnamed.entry(hash).or_default();
            candidates.push((fields, Rc::clone(&record)));
        }
        Ok(record)
    }

    fn find_unnamed(&mut self, fields: &[Field]) -> Option<Rc<DerivedRecord>> {
        let hash = self.hashes.hash_fields(fields);
        let candidates = self.unnamed.get(&hash)?;
        let (_, record) = candidates.iter().find(|(known, _)| *known == fields)?;
        Some(Rc::clone(record))
    }

    fn next_default_name(&mut self) -> (String, String) {
        self.unnamed_count += 1;
        let name = match self.unnamed_count {
            1 => "ConnectDefault".to_owned(),
            number => format!("ConnectDefault{number}"),
        };
        (DEFAULT_NAMESPACE.to_owned(), name)
    }
}

/// The hashes of one schema's structs, by the address of their fields. Without them, a struct would
/// be read again for each one that contains it.
#[derive(Default)]
struct FieldHashes(HashMap<*const [Field], u64>);

impl FieldHashes {
    /// Hashes whatever a payload can vary. Defaults and parameters come only from a table's columns.
    fn hash_fields(&mut self, fields: &[Field]) -> u64 {
        let address = std::ptr::from_ref(fields);
        if let Some(hash) = self.0.get(&address) {
            return *hash;
        }

        let mut hasher = DefaultHasher::new();
        for field in fields {
            field.name.hash(&mut hasher);
            self.hash_schema(&field.schema, &mut hasher);
        }
        let hash = hasher.finish();
        self.0.insert(address, hash);
        hash
    }

    fn hash_schema(&mut self, schema: &Schema, hasher: &mut DefaultHasher) {
        (schema.kind.json_name(), schema.optional, &schema.name).hash(hasher);
        match &schema.kind {
            Kind::Array(inner) | Kind::Map(_, inner) => self.hash_schema(inner, hasher),
            Kind::Struct(fields) => hasher.write_u64(self.hash_fields(fields)),
            _ => {}
        }
    }
}

fn hide_member_name(error: AvroError) -> AvroError {
    match error {
        AvroError::RecordName(_) => AvroError::MemberName,
        error => error,
    }
}

fn field_attributes(schema: &Schema, options: &AvroEncodingOptions) -> Attributes {
    let mut out = Attributes::new();
    if let Some(doc) = schema.doc.filter(|_| options.has_field_docs) {
        push_text_attribute(&mut out, "doc", doc);
    }
    if schema.optional || schema.default.is_some() {
        out.extend_from_slice(br#","default":"#);
        push_default(&mut out, schema, &Data::Null);
    }
    out
}

fn type_attributes(schema: &Schema, options: &AvroEncodingOptions) -> Attributes {
    let mut out = Attributes::new();
    let decimal = schema.is_named(DECIMAL).then(|| {
        let parameter = |name: &str| {
            let mut parameters = schema.parameters.iter();
            parameters.find(|(key, _)| **key == *name)?.1.parse().ok()
        };
        let precision = parameter("connect.decimal.precision").unwrap_or(DEFAULT_PRECISION);
        (precision, parameter("scale").unwrap_or(0))
    });
    let is_version_3 = options.flavour == Flavour::Apicurio3;
    if let Some((precision, scale)) = decimal.filter(|_| !is_version_3) {
        // Writing to a Vec cannot fail.
        let _ = write!(out, r#","scale":{scale},"precision":{precision}"#);
    }
    if options.has_connect_metadata {
        push_connect_metadata(&mut out, schema);
    }
    let logical_type = match schema.name.as_deref() {
        Some("org.apache.kafka.connect.data.Date") => "date",
        Some("org.apache.kafka.connect.data.Time") => "time-millis",
        Some("org.apache.kafka.connect.data.Timestamp") => "timestamp-millis",
        Some(DECIMAL) => "decimal",
        _ => return out,
    };
    match decimal.filter(|_| is_version_3) {
        None => push_text_attribute(&mut out, "logicalType", logical_type),
        Some((precision, scale)) if (0..=precision).contains(&scale) => {
            push_text_attribute(&mut out, "logicalType", logical_type);
            let _ = write!(out, r#","precision":{precision},"scale":{scale}"#);
        }
        // Avro's logical type does not allow this scale.
        Some(_) => {}
    }
    out
}

fn push_connect_metadata(out: &mut Attributes, schema: &Schema) {
    if let Some(doc) = schema.doc {
        push_text_attribute(out, "connect.doc", doc);
    }
    if let Some(version) = schema.version {
        let _ = write!(out, r#","connect.version":{version}"#);
    }
    if !schema.parameters.is_empty() {
        out.extend_from_slice(br#","connect.parameters":"#);
        let parameters = schema.parameters.iter();
        let parameters = parameters.map(|(name, value)| (&**name, value));
        push_object(out, parameters, |out, value| push_string(out, value));
    }
    if let Some(default) = &schema.default {
        out.extend_from_slice(br#","connect.default":"#);
        push_default(out, schema, default);
    }
    if let Some(name) = &schema.name {
        push_text_attribute(out, "connect.name", name);
    }
    if matches!(schema.kind, Kind::Int8 | Kind::Int16) {
        push_text_attribute(out, "connect.type", schema.kind.json_name());
    }
}

/// Appends a value in the JSON form of an Avro default. Null is replaced with the schema's default.
fn push_default(out: &mut Vec<u8>, schema: &Schema, data: &Data) {
    let push_bytes = |out: &mut Vec<u8>, bytes: &[u8]| {
        let latin1: String = bytes.iter().copied().map(char::from).collect();
        push_string(out, &latin1);
    };
    match (&schema.kind, or_default(schema, data)) {
        (_, Data::Boolean(value)) => out.extend_from_slice(value.to_string().as_bytes()),
        (_, Data::Integer(value)) => out.extend_from_slice(value.to_string().as_bytes()),
        (_, Data::Float32(value)) => json::push_float(out, &java_float::format_float(*value)),
        (_, Data::Float64(value)) => json::push_float(out, &java_float::format_double(*value)),
        (_, Data::Text(text) | Data::Json(text)) => push_string(out, text),
        (_, Data::Bytes(bytes)) => push_bytes(out, bytes),
        // The default of an unsigned column must fit in a long. It never replaces a value.
        (Kind::Int64, Data::Decimal(value)) => {
            let wrapped = u64::try_from(&value.unscaled).map_or(0, u64::cast_signed);
            out.extend_from_slice(wrapped.to_string().as_bytes());
        }
        (_, Data::Decimal(value)) => push_bytes(out, &value.unscaled.to_signed_bytes_be()),
        (Kind::Map(_, values), Data::Map(entries)) => {
            let entries = entries.iter().map(|(key, value)| (key.as_str(), value));
            push_object(out, entries, |out, value| push_default(out, values, value));
        }
        (Kind::Struct(fields), Data::Struct(values)) => {
            let members = fields.iter().zip(values);
            let members = members.map(|(field, value)| (&*field.name, (&field.schema, value)));
            push_object(out, members, |out, (schema, value)| {
                push_default(out, schema, value);
            });
        }
        (Kind::Array(element), Data::Array(items)) => {
            out.push(b'[');
            for (index, item) in items.iter().enumerate() {
                json::push_separator(out, index);
                push_default(out, element, item);
            }
            out.push(b']');
        }
        (_, Data::Null | Data::Array(_) | Data::Map(_) | Data::Struct(_)) => {
            out.extend_from_slice(b"null");
        }
    }
}

fn push_object<'n, T>(
    out: &mut Vec<u8>,
    members: impl Iterator<Item = (&'n str, T)>,
    push_value: impl Fn(&mut Vec<u8>, T),
) {
    out.push(b'{');
    for (index, (name, value)) in members.enumerate() {
        json::push_separator(out, index);
        push_string(out, name);
        out.push(b':');
        push_value(out, value);
    }
    out.push(b'}');
}

pub(super) fn push_text_attribute(out: &mut Attributes, name: &str, text: &str) {
    let _ = write!(out, r#","{name}":"#);
    push_string(out, text);
}

/// Appends a JSON string as `Schema.toString` does.
pub(super) fn push_string(out: &mut Vec<u8>, text: &str) {
    json::push_string_escaping(out, text, false);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns 64 levels of structs. The two fields of each share the next, so there are 2^64 paths.
    fn nest(innermost: Kind) -> [Field; 2] {
        let pair = |kind: Kind| {
            ["left", "right"].map(|name| Field {
                name: name.into(),
                schema: Schema::optional(kind.clone()),
            })
        };
        (0..64).fold(pair(innermost), |inner, _| pair(Kind::Struct(inner.into())))
    }

    #[test]
    fn each_struct_is_hashed_once_and_the_innermost_type_counts() {
        let hash = |kind: Kind| FieldHashes::default().hash_fields(&nest(kind));
        assert_eq!(hash(Kind::Int32), hash(Kind::Int32));
        assert_ne!(hash(Kind::Int32), hash(Kind::String));
    }
}
