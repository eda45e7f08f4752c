//! `outboxd::convert` as released in 7c445c1. Never edit this file.

use std::fmt::{Debug, Display};
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

use num_bigint::{BigInt, ParseBigIntError};
use outboxd::convert;
use outboxd::convert::{
    BinaryMode, Column, ConvertError, Converter, ConverterError, Data, Decimal, DecimalFormat,
    DecimalMode, EmptyArrays, Encoder, Expansion, Field, FieldNames, HstoreMode, IntervalMode,
    Kind, Modes, NullMembers, Options, Piece, Role, Schema, TimeMode, UnsupportedType, WhyNot,
    heartbeat,
};
use outboxd::model::{ColumnType, ErrorClass, Value};

enumeration!(BinaryMode {
    Bytes,
    Base64,
    Base64UrlSafe,
    Hex
});
implements!(BinaryMode: Copy + Debug + Default + Eq + Send + Sync);

implements!(Column: Clone + Debug + Send + Sync);
function!(Column::new(column_type: &ColumnType, not_null: bool, default: Option<&str>, modes: &Modes) -> Result<Column, UnsupportedType>);
function!(Column::schema(this: &Column) -> &Schema);
function!(Column::read(this: &Column, text: &[u8]) -> Result<Data, ConvertError>);

enumeration!(ConvertError {
    OnlyBytes(&'static str),
    NotInForm(&'static str),
    Unchanged,
    NullInRequired,
    ExceedsLong,
    NotUtf8,
    NotBoolean,
    NotHex,
});
implements!(ConvertError: Clone + Eq + std::error::Error + Send + Sync);
function!(ConvertError::class(this: &ConvertError) -> ErrorClass);

enumeration!(Converter {
    Plain,
    Payload,
    String,
    Json { schemas: bool, decimal: DecimalFormat, replace_nulls: bool },
    SimpleHeader,
    ByteArray,
    BinaryData { delegate: Option<Box<Converter>> },
});
implements!(Converter: Clone + Debug + Display + Eq + Send + Sync);
function!(Converter::from_class(role: Role, class: &str, property: &dyn Fn(&str) -> Option<String>) -> Result<Converter, ConverterError>);
const_fn!(Converter::plain(role: Role) -> Converter);
function!(Converter::needs_facts(this: &Converter) -> bool);
function!(Converter::encoder(this: &Converter, column: &Column) -> Result<Encoder, ConvertError>);
function!(Converter::check(this: &Converter, schema: &Schema) -> Result<(), ConvertError>);
function!(Converter::bytes(this: &Converter, schema: &Schema, data: &Data) -> Result<Option<Vec<u8>>, ConvertError>);
function!(Converter::write(this: &Converter, schema: Option<&Schema>, data: &Data, out: &mut Vec<u8>) -> Result<bool, ConvertError>);

enumeration!(ConverterError {
    UnknownClass { class: String },
    HeadersOnly,
    Property { class: &'static str, property: &'static str, value: String, instead: &'static str },
});
implements!(ConverterError: Clone + Eq + std::error::Error + Send + Sync);

enumeration!(Data {
    Null,
    Boolean(bool),
    Integer(i64),
    Float32(f32),
    Float64(f64),
    Decimal(Decimal),
    Text(String),
    Bytes(Vec<u8>),
    Array(Vec<Data>),
    Map(Vec<(String, Data)>),
    Struct(Vec<Data>),
    Json(String),
});
implements!(Data: Clone + Debug + From<&'static str> + PartialEq + Send + Sync);
const_fn!(Data::is_null(this: &Data) -> bool);

structure!(Decimal {
    unscaled: BigInt,
    scale: i32
});
implements!(Decimal: Clone + Debug + Display + Eq + FromStr<Err = ParseBigIntError> + Send + Sync);
function!(Decimal::with_scale(this: Decimal, scale: i32) -> Decimal);
function!(Decimal::without_trailing_zeros(this: Decimal) -> Decimal);
function!(Decimal::to_plain_string(this: &Decimal) -> String);

enumeration!(DecimalFormat { Base64, Numeric });
implements!(DecimalFormat: Copy + Debug + Default + Eq + Send + Sync);

enumeration!(DecimalMode {
    Precise,
    Double,
    String
});
implements!(DecimalMode: Copy + Debug + Default + Eq + Send + Sync);

enumeration!(EmptyArrays {
    Ignore,
    OptionalString
});
implements!(EmptyArrays: Copy + Debug + Default + Eq + Send + Sync);

implements!(Encoder: Clone + Debug + Send + Sync);
function!(['a] Encoder::encode(this: &Encoder, value: Value<'a>, arena: &mut Vec<u8>) -> Result<Piece<'a>, ConvertError>);

structure!(Expansion {
    null_members: NullMembers,
    empty_arrays: EmptyArrays,
    field_names: FieldNames,
});
implements!(Expansion: Copy + Debug + Default + Eq + Send + Sync);
function!(Expansion::expand(this: &Expansion, text: &str) -> Result<(Schema, Data), WhyNot>);

structure!(Field { name: Arc<str>, schema: Schema });
implements!(Field: Clone + Debug + PartialEq + Send + Sync);

enumeration!(FieldNames {
    AsTheyAre,
    Avro,
    AvroUnicode
});
implements!(FieldNames: Copy + Debug + Default + Eq + Send + Sync);

enumeration!(HstoreMode { Json, Map });
implements!(HstoreMode: Copy + Debug + Default + Eq + Send + Sync);

enumeration!(IntervalMode { Numeric, String });
implements!(IntervalMode: Copy + Debug + Default + Eq + Send + Sync);

enumeration!(Kind {
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Boolean,
    String,
    Bytes,
    Array(Arc<Schema>),
    Map(Arc<Schema>, Arc<Schema>),
    Struct(Arc<[Field]>),
});
implements!(Kind: Clone + Debug + PartialEq + Send + Sync);

structure!(Modes {
    time: TimeMode,
    decimal: DecimalMode,
    binary: BinaryMode,
    hstore: HstoreMode,
    interval: IntervalMode,
});
implements!(Modes: Copy + Debug + Default + Eq + Send + Sync);

enumeration!(NullMembers {
    Ignore,
    OptionalBytes
});
implements!(NullMembers: Copy + Debug + Default + Eq + Send + Sync);

structure!(Options {
    key: Converter,
    value: Converter,
    header: Converter,
    modes: Modes
});
implements!(Options: Clone + Debug + Eq + Send + Sync);

enumeration!(Piece<'static> { Null, Borrowed(&'static [u8]), Arena(Range<usize>) });
implements!(Piece<'static>: Clone + Debug + Eq + Send + Sync);
function!(['a] Piece::bytes(this: &Piece<'a>, arena: &'a [u8]) -> Option<&'a [u8]>);

enumeration!(Role { Key, Value, Header });
implements!(Role: Copy + Debug + Eq + Send + Sync);

structure!(Schema {
    kind: Kind,
    optional: bool,
    name: Option<Arc<str>>,
    version: Option<i32>,
    doc: Option<&'static str>,
    parameters: Vec<(Arc<str>, String)>,
    default: Option<Data>,
});
implements!(Schema: Clone + Debug + PartialEq + Send + Sync);
function!(Schema::optional(kind: Kind) -> Schema);
function!(Schema::required(kind: Kind) -> Schema);
function!(Schema::named(this: Schema, name: &str, version: i32) -> Schema);
function!(Schema::explained(this: Schema, doc: &'static str) -> Schema);
function!(Schema::is_named(this: &Schema, name: &str) -> bool);
function!(Schema::text() -> Schema);

enumeration!(TimeMode {
    Adaptive,
    AdaptiveTimeMicroseconds,
    Connect,
    IsoString,
    Microseconds,
    Nanoseconds,
});
implements!(TimeMode: Copy + Debug + Default + Eq + Send + Sync);

implements!(UnsupportedType: Clone + Eq + std::error::Error + Send + Sync);

enumeration!(WhyNot {
    NoStructure,
    NoJson,
    TopLevelArray,
    HugeInteger,
    MixedArray,
    NamelessMember,
});
implements!(WhyNot: Copy + Eq + std::error::Error + Send + Sync);

function!(convert::literal(text: &str) -> (Schema, Data));
function!(convert::unix_micros(timestamp: &str) -> Option<i64>);
function!(heartbeat::key() -> Schema);
function!(heartbeat::key_of(topic_prefix: &str) -> Data);
function!(heartbeat::value() -> Schema);
function!(heartbeat::value_at(millis: i64) -> Data);
