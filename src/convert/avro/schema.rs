//! The text of a derived schema (`org.apache.avro.Schema.toString`).

use std::collections::HashSet;
use std::hash::{BuildHasher, Hash, Hasher};
use std::rc::Rc;

use super::derive::{DerivedRecord, DerivedType, derive, push_string, push_text_attribute};
use super::names::{COMPLEX_TYPES, PRIMITIVE_TYPES};
use super::{AvroEncodingOptions, AvroError};
use crate::convert::{Schema, json};

/// The schema that a converter registers for a key or value.
#[derive(Debug)]
pub(crate) struct AvroSchema {
    /// The hash of the text and the references, so that a lookup does not read them.
    hash: u64,
    text: Box<str>,
    /// The text that defines `references` instead of naming them. Only an outermost schema that has
    /// references needs it.
    standalone_text: Option<Box<str>>,
    references: Vec<AvroSchema>,
    record_name: Option<Box<str>>,
}

impl AvroSchema {
    /// Derives the schema for a whole key or value.
    ///
    /// # Errors
    /// Returns an error if a name is not valid in Avro.
    pub(crate) fn derive(
        schema: &Schema,
        options: &AvroEncodingOptions,
    ) -> Result<Self, AvroError> {
        let root = derive(schema, options)?;
        let mut derived = Self::new(&root, options.has_references);
        if !derived.references.is_empty() {
            derived.standalone_text = Some(to_text(&root, HashSet::new()));
        }
        Ok(derived)
    }

    fn new(root: &DerivedType, has_references: bool) -> Self {
        let mut records = Vec::new();
        if has_references {
            collect_references(root, &mut records);
        }
        let mut names = HashSet::new();
        records.retain(|record| names.insert(record.full_name()));
        let reference = |record| Self::new(&DerivedType::Record(record), true);
        let references: Vec<_> = records.into_iter().map(reference).collect();
        let text = to_text(root, names);
        Self {
            hash: foldhash::fast::FixedState::default().hash_one((&text, &references)),
            text,
            standalone_text: None,
            references,
            record_name: match root {
                DerivedType::Record(record) => Some(record.full_name().into()),
                _ => None,
            },
        }
    }

    /// Returns the text to register, which names [`Self::references`] without defining them.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Returns the text of a whole key or value that defines all nested records.
    pub(crate) fn standalone_text(&self) -> &str {
        self.standalone_text.as_deref().unwrap_or(&self.text)
    }

    /// Returns the nested records that Apicurio's converter registers first, each as the artifact
    /// with its [`Self::record_name`], unless it dereferences schemas.
    pub(crate) fn references(&self) -> &[Self] {
        &self.references
    }

    /// Returns the full name if the schema is a record, and not a union that contains one. The
    /// strategies that name a subject after a record accept no other schema.
    pub(crate) fn record_name(&self) -> Option<&str> {
        self.record_name.as_deref()
    }

    /// Returns the approximate memory use in bytes.
    pub(crate) fn size(&self) -> usize {
        let standalone_size = self.standalone_text.as_deref().map_or(0, str::len);
        let references_size: usize = self.references.iter().map(Self::size).sum();
        size_of::<Self>() + self.text.len() + standalone_size + references_size
    }
}

impl PartialEq for AvroSchema {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other) || self.text == other.text && self.references == other.references
    }
}

impl Eq for AvroSchema {}

impl Hash for AvroSchema {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash);
    }
}

/// Collects the records that Apicurio's converter turns into references
/// (`AvroSchemaParser.handleReferences`). It looks through one union, array or map, so the
/// elements of an optional array stay inline.
fn collect_references(parent: &DerivedType, records: &mut Vec<Rc<DerivedRecord>>) {
    let referenced = |child: &DerivedType| match child {
        DerivedType::Record(record) => Some(Rc::clone(record)),
        DerivedType::Array(inner, _)
        | DerivedType::Map(inner, _)
        | DerivedType::Nullable { value: inner, .. } => match &**inner {
            DerivedType::Record(record) => Some(Rc::clone(record)),
            _ => None,
        },
        DerivedType::Primitive(..) => None,
    };
    match parent {
        DerivedType::Record(record) => {
            let fields = record.fields.iter();
            records.extend(fields.filter_map(|field| referenced(&field.field_type)));
        }
        parent => records.extend(referenced(parent)),
    }
}

/// Returns the text of a type. Records whose full names are in `defined` are only named.
fn to_text(root: &DerivedType, defined: HashSet<String>) -> Box<str> {
    let mut printer = Printer {
        out: Vec::new(),
        defined,
    };
    printer.push_type(root, "");
    String::from_utf8_lossy(&printer.out).into()
}

struct Printer {
    out: Vec<u8>,
    defined: HashSet<String>,
}

impl Printer {
    fn push(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }

    fn close(&mut self, attributes: &[u8]) {
        self.out.extend_from_slice(attributes);
        self.push("}");
    }

    /// Appends a type inside a record with the given namespace.
    fn push_type(&mut self, avro_type: &DerivedType, namespace: &str) {
        match avro_type {
            DerivedType::Primitive(name, attributes) if attributes.is_empty() => {
                push_string(&mut self.out, name);
            }
            DerivedType::Primitive(name, attributes) => {
                self.push(r#"{"type":"#);
                push_string(&mut self.out, name);
                self.close(attributes);
            }
            DerivedType::Array(items, attributes) => {
                self.push(r#"{"type":"array","items":"#);
                self.push_type(items, namespace);
                self.close(attributes);
            }
            DerivedType::Map(values, attributes) => {
                self.push(r#"{"type":"map","values":"#);
                self.push_type(values, namespace);
                self.close(attributes);
            }
            DerivedType::Nullable {
                value,
                is_null_first,
            } => {
                self.push(if *is_null_first { r#"["null","# } else { "[" });
                self.push_type(value, namespace);
                self.push(if *is_null_first { "]" } else { r#","null"]"# });
            }
            DerivedType::Record(record) => self.push_record(record, namespace),
        }
    }

    fn push_record(&mut self, record: &DerivedRecord, namespace: &str) {
        let name = record.name.as_str();
        if !self.defined.insert(record.full_name()) {
            let is_keyword = PRIMITIVE_TYPES.contains(&name) || COMPLEX_TYPES.contains(&name);
            return match record.namespace == namespace && !is_keyword {
                true => push_string(&mut self.out, name),
                false => push_string(&mut self.out, &record.full_name()),
            };
        }
        self.push(r#"{"type":"record""#);
        push_text_attribute(&mut self.out, "name", name);
        if record.namespace != namespace {
            push_text_attribute(&mut self.out, "namespace", &record.namespace);
        }
        self.push(r#","fields":["#);
        for (index, field) in record.fields.iter().enumerate() {
            json::push_separator(&mut self.out, index);
            self.push(r#"{"name":"#);
            push_string(&mut self.out, &field.name);
            self.push(r#","type":"#);
            self.push_type(&field.field_type, &record.namespace);
            self.close(&field.attributes);
        }
        self.push("]");
        self.close(&record.attributes);
    }
}
