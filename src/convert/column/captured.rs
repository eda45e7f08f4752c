//! What Debezium's change events make of a column: whether they have it, and what stands in for a
//! value that the log lacks.

use openssl::hash::{MessageDigest, hash};

use super::decimal::declared_scale;
use super::time::{TemporalFormat, Unit};
use super::{Column, HstoreMode, Modes, TypeProblem, UnsupportedType, ValueParser, misc};
use crate::convert::{Data, Kind, Schema, json};
use crate::model::{ChangeOptions, ColumnType, DebeziumVersion, TypeOid};

const ENUM: &str = "io.debezium.data.Enum";
/// The version that adds the geometric types, and corrects some others.
const TYPES_CORRECTED: DebeziumVersion = DebeziumVersion::new(3, 8);

/// The way in which Debezium treats a type (`PostgresValueConverter.schemaBuilder`).
enum Treatment<'t> {
    Converted,
    Unknown,
    /// Debezium sends the type with this name in a form that is not reproduced here.
    Unsupported(&'t str),
}

impl<'t> Treatment<'t> {
    fn of(column_type: &'t ColumnType, version: DebeziumVersion) -> Self {
        let (scalar, is_array) = match column_type {
            ColumnType::Array(element) => (&**element, true),
            scalar => (scalar, false),
        };

        let has_geometry = version >= TYPES_CORRECTED && !is_array;
        match scalar {
            ColumnType::BuiltIn { oid, .. } => match *oid {
                TypeOid(19) => return Self::Unsupported("name"),
                TypeOid(22) => return Self::Unsupported("int2vector"),
                TypeOid(30) => return Self::Unsupported("oidvector"),
                TypeOid(601) if has_geometry => return Self::Unsupported("lseg"),
                TypeOid(602) if has_geometry => return Self::Unsupported("path"),
                TypeOid(603) if has_geometry => return Self::Unsupported("box"),
                TypeOid(604) if has_geometry => return Self::Unsupported("polygon"),
                TypeOid(628) if has_geometry => return Self::Unsupported("line"),
                TypeOid(718) if has_geometry => return Self::Unsupported("circle"),
                TypeOid::BIT if is_array => return Self::Unsupported("bit[]"),
                TypeOid::TSVECTOR if version < DebeziumVersion::new(3, 3) => return Self::Unknown,
                TypeOid::MONEY
                | TypeOid::INTERVAL
                | TypeOid::VARBIT
                | TypeOid::XML
                | TypeOid::POINT
                    if is_array =>
                {
                    return Self::Unknown;
                }
                _ => {}
            },
            ColumnType::Extension { name } => match name.as_str() {
                "geometry" | "geography" | "isbn" => return Self::Unsupported(name),
                "vector" | "halfvec" | "sparsevec" if version.major >= 3 => {
                    return Self::Unsupported(name);
                }
                _ => {}
            },
            _ => {}
        }

        match Column::new_optional(scalar, &Modes::default()) {
            Ok(_) => Self::Converted,
            Err(_) => Self::Unknown,
        }
    }
}

impl Column {
    /// Returns whether change events have the columns of this type.
    ///
    /// # Errors
    /// Fails if Debezium sends such a column in a form that is not reproduced here.
    pub(crate) fn is_captured(
        column_type: &ColumnType,
        options: &ChangeOptions,
    ) -> Result<bool, UnsupportedType> {
        let problem = match Treatment::of(column_type, options.version) {
            Treatment::Converted => return Ok(true),
            Treatment::Unknown if !options.includes_unknown_types => return Ok(false),
            Treatment::Unknown => TypeProblem::IncludedUnknown,
            Treatment::Unsupported(name) => TypeProblem::NotReproduced(name.to_owned()),
        };
        Err(UnsupportedType(problem))
    }

    /// Applies this version's corrections of infinite times and of `bit varying(1)`. It must precede
    /// [`Self::with_default`].
    pub(crate) fn correct_type(&mut self, column_type: &ColumnType, version: DebeziumVersion) {
        if version < TYPES_CORRECTED {
            return;
        }

        match (&mut self.parser, column_type) {
            (ValueParser::Array(element), ColumnType::Array(element_type)) => {
                element.correct_type(element_type, version);
            }
            (ValueParser::Time(format), _) => match *format {
                TemporalFormat::Days => *format = TemporalFormat::SaturatingDays,
                TemporalFormat::Timestamp(unit) if unit != Unit::Milliseconds => {
                    *format = TemporalFormat::SaturatingTimestamp(unit);
                }
                _ => {}
            },
            (ValueParser::Bit, ColumnType::BuiltIn { oid, .. }) if *oid == TypeOid::VARBIT => {
                let optional = self.schema.optional;
                self.schema = Schema {
                    optional,
                    ..misc::bits_schema(1)
                };
                self.parser = ValueParser::Bits;
            }
            _ => {}
        }
    }

    /// Gives the column the schema and format that it has in this version's change events.
    pub(crate) fn adapt_to(&mut self, version: DebeziumVersion) {
        if version.major < 2 && self.schema.is_named(ENUM) {
            self.schema.default = None;
        }

        match &mut self.parser {
            ValueParser::Array(element) => element.adapt_to(version),
            // These versions write no trailing zeros, whatever the column's precision.
            ValueParser::Time(TemporalFormat::ZonedTimestamp(digits))
                if version < DebeziumVersion::new(2, 1) =>
            {
                *digits = 0;
                if let Some(Data::Text(default)) = &mut self.schema.default
                    && default.contains('.')
                {
                    let time = default.trim_end_matches(['Z', '0']).trim_end_matches('.');
                    *default = format!("{time}Z");
                }
            }
            _ => {}
        }
    }

    /// Makes an array's elements required if their type is one for which Debezium allows no NULL.
    pub(crate) fn require_elements(&mut self, version: DebeziumVersion) {
        if let ValueParser::Array(element) = &mut self.parser {
            let schema = &mut element.schema;
            let is_required_enum = schema.is_named(ENUM) && version < TYPES_CORRECTED;
            if is_required_enum || schema.is_named("io.debezium.data.Tsvector") {
                schema.optional = false;
                self.schema.kind = Kind::Array(schema.clone().into());
            }
        }
    }

    /// Removes NOT NULL and the default from the schema.
    pub(crate) fn remove_constraints(&mut self) {
        self.schema.optional = true;
        self.schema.default = None;
    }

    /// Returns the value for NULL, which the log also has for the columns that it omits from an old
    /// row. A required column gets its default, or else its type's zero.
    pub(crate) fn missing_value(&self, column_type: &ColumnType) -> Data {
        if self.schema.optional {
            return Data::Null;
        }
        if let Some(default) = &self.schema.default {
            return default.clone();
        }

        let scaled_zero;
        let zero = match (&self.parser, column_type) {
            (ValueParser::Text | ValueParser::Hstore(_), _) => "",
            (ValueParser::Boolean, _) => "f",
            (ValueParser::Bytes | ValueParser::Encoded(_), _) => r"\x",
            (ValueParser::Point, _) => "(0,0)",
            (ValueParser::Array(_), _) => "{}",
            (ValueParser::Decimal(_), ColumnType::BuiltIn { modifier, .. }) => {
                let scale = declared_scale(*modifier).and_then(|scale| usize::try_from(scale).ok());
                scaled_zero = format!("{:.*}", scale.unwrap_or(0), 0.0);
                scaled_zero.as_str()
            }
            (ValueParser::Time(format), _) => match format {
                TemporalFormat::IsoDate => "1970-01-01",
                TemporalFormat::IsoTime | TemporalFormat::Interval => "00:00:00",
                TemporalFormat::ZonedTime => "00:00:00+00",
                _ if self.schema.kind == Kind::String => return "1970-01-01T00:00:00Z".into(),
                _ => return Data::Integer(0),
            },
            _ => "0",
        };
        self.read(zero.as_bytes()).unwrap_or(Data::Null)
    }

    /// Returns what stands for an out-of-line value that an update did not change
    /// (`UnchangedToastedPlaceholder`). It is null for a type that cannot hold the placeholder.
    pub(crate) fn unavailable_value(&self, column_type: &ColumnType, placeholder: &str) -> Data {
        let entries = || vec![(placeholder.to_owned(), Data::from(placeholder))];
        match (&self.parser, column_type) {
            (ValueParser::Hstore(HstoreMode::Map), _) => Data::Map(entries()),
            (ValueParser::Hstore(HstoreMode::Json), _) => {
                let mut object = Vec::new();
                json::push_text_map(&mut object, &entries());
                String::from_utf8(object).map_or(Data::Null, Data::Text)
            }
            (ValueParser::Array(element), ColumnType::Array(element_type)) => element
                .unavailable_elements(element_type, placeholder)
                .map_or(Data::Null, Data::Array),
            (ValueParser::Bytes, _) => Data::Bytes(placeholder.into()),
            _ if self.schema.kind == Kind::String => placeholder.into(),
            _ => Data::Null,
        }
    }

    /// Returns the elements that stand for an unchanged array of this column's values.
    fn unavailable_elements(&self, own_type: &ColumnType, placeholder: &str) -> Option<Vec<Data>> {
        let ColumnType::BuiltIn { oid, .. } = own_type else {
            return None;
        };

        match (*oid, &self.schema.kind) {
            (TypeOid::TEXT | TypeOid::VARCHAR | TypeOid::BPCHAR, _)
            | (TypeOid::JSON | TypeOid::JSONB, _)
            | (TypeOid::BYTEA, Kind::Bytes) => {
                Some(vec![self.unavailable_value(own_type, placeholder)])
            }
            (TypeOid::INT4 | TypeOid::INT8, _) | (TypeOid::DATE, Kind::Int32) => {
                let number = |byte: u8| Data::Integer(byte.cast_signed().into());
                Some(placeholder.bytes().map(number).collect())
            }
            (TypeOid::UUID, _) => {
                let digest = hash(MessageDigest::md5(), placeholder.as_bytes()).ok()?;
                let id = uuid::Builder::from_md5_bytes(*digest.first_chunk()?).into_uuid();
                Some(vec![Data::Text(id.to_string())])
            }
            _ => None,
        }
    }
}
