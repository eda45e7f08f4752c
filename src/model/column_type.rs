//! Column data types.

use super::TypeOid;

/// A column's data type, in enough detail to parse and interpret its values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnType {
    /// A built-in type, or a domain over one.
    BuiltIn {
        oid: TypeOid,
        /// The type modifier (length, precision, scale), or -1 if there is no modifier.
        modifier: i32,
    },
    /// An enumeration.
    Enum {
        /// The labels, in sort order.
        labels: Vec<String>,
    },
    /// A type defined by an extension, identified by name.
    Extension {
        /// The name, such as `hstore`.
        name: String,
    },
    /// An array with the given element type.
    Array(Box<ColumnType>),
    /// A type known only by its OID: the catalog was not queried, or no longer contains the type.
    Unknown(TypeOid),
}

impl ColumnType {
    /// Derives the type from the OID and modifier in a Relation message. Only built-in types can be
    /// resolved this way.
    pub fn from_oid(oid: TypeOid, modifier: i32) -> Self {
        if oid.is_user_defined() {
            return Self::Unknown(oid);
        }
        match oid.element() {
            Some(oid) => Self::Array(Box::new(Self::BuiltIn { oid, modifier })),
            None => Self::BuiltIn { oid, modifier },
        }
    }
}
