//! Generates random Avro types, and JSON values with what `tests/support/registry/read.py` must
//! print for them.

use fastrand::Rng;
use serde_json::{Map, Value, json};

const DECIMAL_DIGITS: usize = 20;

/// An Avro type. The named ones have a number.
pub enum Kind {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    String,
    Uuid,
    Date,
    /// The number of digits after the seconds, 3 or 6.
    Time(u32),
    Timestamp(u32),
    LocalTimestamp(u32),
    Decimal {
        scale: usize,
        fixed: Option<u32>,
    },
    Enum(u32),
    Array(Box<Kind>),
    Map(Box<Kind>),
    Record(u32, Vec<Kind>),
    /// Records without a field in common.
    Union(Vec<Kind>),
}

pub struct Generator {
    rng: Rng,
    names: u32,
    /// Whether the next single value is one that does not fit.
    wants_misfit: bool,
}

impl Kind {
    pub fn optional_schema(&self) -> Value {
        match self.schema() {
            Value::Array(branches) => [vec![json!("null")], branches].concat().into(),
            schema => json!(["null", schema]),
        }
    }

    fn schema(&self) -> Value {
        let temporal = |base: &str, name: &str, digits: u32| {
            let unit = if digits == 3 { "millis" } else { "micros" };
            json!({"type": base, "logicalType": format!("{name}-{unit}")})
        };
        match self {
            Self::Boolean => json!("boolean"),
            Self::Int => json!("int"),
            Self::Long => json!("long"),
            Self::Float => json!("float"),
            Self::Double => json!("double"),
            Self::String => json!("string"),
            Self::Uuid => json!({"type": "string", "logicalType": "uuid"}),
            Self::Date => json!({"type": "int", "logicalType": "date"}),
            Self::Time(3) => temporal("int", "time", 3),
            Self::Time(digits) => temporal("long", "time", *digits),
            Self::Timestamp(digits) => temporal("long", "timestamp", *digits),
            Self::LocalTimestamp(digits) => temporal("long", "local-timestamp", *digits),
            Self::Decimal { scale, fixed } => {
                let mut schema = match fixed {
                    Some(name) => json!({"type": "fixed", "name": format!("N{name}"), "size": 12}),
                    None => json!({"type": "bytes"}),
                };
                schema["logicalType"] = json!("decimal");
                (schema["precision"], schema["scale"]) = (json!(DECIMAL_DIGITS), json!(scale));
                schema
            }
            Self::Enum(name) => {
                json!({"type": "enum", "name": format!("N{name}"), "symbols": ["S0", "S1", "S2"]})
            }
            Self::Array(items) => json!({"type": "array", "items": items.schema()}),
            Self::Map(values) => json!({"type": "map", "values": values.optional_schema()}),
            Self::Record(name, kinds) => {
                let field = |(index, kind): (usize, &Self)| json!({"name": format!("r{name}_{index}"), "type": kind.schema()});
                let mut fields: Vec<_> = kinds.iter().enumerate().map(field).collect();
                let kind = ["string", "null"];
                fields
                    .push(json!({"name": format!("d{name}"), "type": kind, "default": "default"}));
                json!({"type": "record", "name": format!("N{name}"), "fields": fields})
            }
            Self::Union(records) => records.iter().map(Self::schema).collect(),
        }
    }
}

impl Generator {
    pub fn new(seed: u64) -> Self {
        Self {
            rng: Rng::with_seed(seed),
            names: 0,
            wants_misfit: false,
        }
    }

    pub fn kind(&mut self, depth: usize) -> Kind {
        self.names += 1;
        let (name, digits) = (self.names, 3 * self.rng.u32(1..=2));
        match self.rng.u8(..if depth == 0 { 14 } else { 22 }) {
            0 => Kind::Boolean,
            1 => Kind::Int,
            2 => Kind::Long,
            3 => Kind::Float,
            4 => Kind::Double,
            5 => Kind::String,
            6 => Kind::Uuid,
            7 => Kind::Date,
            8 => Kind::Time(digits),
            9 => Kind::Timestamp(digits),
            10 => Kind::LocalTimestamp(digits),
            11 => Kind::Enum(name),
            choice @ (12 | 13) => Kind::Decimal {
                scale: self.rng.usize(..=6),
                fixed: (choice == 13).then_some(name),
            },
            14 | 15 => Kind::Array(self.kind(depth - 1).into()),
            16 | 17 => Kind::Map(self.kind(depth - 1).into()),
            18 | 19 => self.record(depth),
            _ => Kind::Union(vec![self.record(depth), self.record(depth)]),
        }
    }

    fn record(&mut self, depth: usize) -> Kind {
        let kinds = (0..self.rng.u8(1..=3))
            .map(|_| self.kind(depth - 1))
            .collect();
        self.names += 1;
        Kind::Record(self.names, kinds)
    }

    /// Returns a value, and what the reader must print unless the value does not fit.
    pub fn event(&mut self, kind: &Kind) -> (Value, Option<Value>) {
        let wants_misfit = self.rng.u8(..4) == 0;
        self.wants_misfit = wants_misfit;
        let (json, expected) = self.value(kind);
        let has_misfit = wants_misfit && !self.wants_misfit;
        (json, (!has_misfit).then_some(expected))
    }

    fn value(&mut self, kind: &Kind) -> (Value, Value) {
        let (mut json, mut expected) = (Map::new(), Map::new());
        let mut add = |name: String, (member, printed): (Value, Value)| {
            json.insert(name.clone(), member);
            expected.insert(name, printed);
        };
        match kind {
            Kind::Array(items) => {
                let items = (0..self.rng.u8(..4)).map(|_| self.value(items));
                let (json, expected): (Vec<_>, Vec<_>) = items.unzip();
                return (json.into(), expected.into());
            }
            Kind::Union(records) => {
                let index = self.rng.usize(..records.len());
                return self.value(&records[index]);
            }
            Kind::Map(values) => {
                for index in 0..self.rng.u8(..4) {
                    let value = (self.rng.u8(..4) > 0).then(|| self.value(values));
                    add(format!("{index}-é"), value.unwrap_or_default());
                }
            }
            Kind::Record(name, kinds) => {
                for (index, kind) in kinds.iter().enumerate() {
                    add(format!("r{name}_{index}"), self.value(kind));
                }
                match self.rng.u8(..3) {
                    0 => add(format!("d{name}"), (Value::Null, Value::Null)),
                    1 => add(format!("d{name}"), (json!("own"), json!("own"))),
                    _ => _ = expected.insert(format!("d{name}"), json!("default")),
                }
            }
            _ if std::mem::take(&mut self.wants_misfit) => return (self.misfit(kind), Value::Null),
            _ => return self.single_value(kind),
        }
        (json.into(), expected.into())
    }

    fn single_value(&mut self, kind: &Kind) -> (Value, Value) {
        let same = |value: Value| (value.clone(), value);
        let rng = &mut self.rng;
        let date = format!(
            "{}-{:02}-{:02}",
            rng.u32(1900..2200),
            rng.u8(1..=12),
            rng.u8(1..=28)
        );
        let (hour, minute, second) = (rng.i32(3..21), rng.u8(..60), rng.u8(..60));
        let mut clock = |digits: u32| {
            let micros = rng.u32(1..10_u32.pow(digits)) * 10_u32.pow(6 - digits);
            format!("{minute:02}:{second:02}.{micros:06}")
        };
        match kind {
            Kind::Date => same(date.into()),
            Kind::Time(digits) => same(format!("{hour:02}:{}", clock(*digits)).into()),
            Kind::LocalTimestamp(digits) => {
                let time = format!("{hour:02}:{}", clock(*digits));
                (
                    format!("{date}T{time}").into(),
                    format!("{date} {time}").into(),
                )
            }
            Kind::Timestamp(digits) => {
                let (rest, offset) = (clock(*digits), rng.i32(-3..=3));
                let local = format!("{date}T{:02}:{rest}{offset:+03}:00", hour + offset);
                (
                    local.into(),
                    format!("{date} {hour:02}:{rest}+00:00").into(),
                )
            }
            Kind::Boolean => same(rng.bool().into()),
            Kind::Int => same((rng.i32(..) >> rng.u8(..32)).into()),
            Kind::Long => same((rng.i64(..) >> rng.u8(..64)).into()),
            Kind::Float => {
                let float = (rng.f32() - 0.5) * 1000.0;
                (number(&float.to_string()), f64::from(float).into())
            }
            Kind::Double if rng.bool() => {
                let integer = rng.i32(..);
                (integer.into(), f64::from(integer).into())
            }
            Kind::Double => same(((rng.f64() - 0.5) * 10_f64.powi(rng.i32(-30..12))).into()),
            Kind::String => same(format!("\"é\n😀{}", rng.u32(..)).into()),
            Kind::Uuid => same(uuid::Uuid::from_u128(rng.u128(..)).to_string().into()),
            Kind::Enum(_) => same(format!("S{}", rng.u8(..3)).into()),
            Kind::Decimal { scale, .. } => {
                let whole = rng.i64(-99_999_999_999_999..=99_999_999_999_999) >> rng.u8(..48);
                let fraction: String = (0..rng.usize(..=*scale)).map(|_| rng.digit(10)).collect();
                let join = |fraction: &str| {
                    format!("{whole}.{fraction}")
                        .trim_end_matches('.')
                        .to_owned()
                };
                let (text, printed) = (join(&fraction), join(&format!("{fraction:0<scale$}")));
                (
                    if rng.bool() {
                        number(&text)
                    } else {
                        text.into()
                    },
                    printed.into(),
                )
            }
            _ => unreachable!("not a single value"),
        }
    }

    /// Returns a value that is close to one of this type, but that the type cannot hold.
    fn misfit(&mut self, kind: &Kind) -> Value {
        let choices = match kind {
            Kind::Boolean => [json!(1), json!("true")],
            Kind::Int => [json!(2_147_483_648_i64), json!(0.5)],
            Kind::Long => [json!(u64::MAX), number("9007199254740993.5")],
            Kind::Float => [json!(16_777_217), json!(1e39)],
            Kind::Double => [
                json!(9_007_199_254_740_993_i64),
                number("0.12345678901234567890123"),
            ],
            Kind::String => [json!(1), json!({})],
            Kind::Uuid => [json!("1"), json!(1)],
            Kind::Date => [json!("2023-02-29"), json!("2023-02-01T12:00:00Z")],
            Kind::Time(_) => [json!("01:02:03.0000001"), json!(-1)],
            Kind::Timestamp(_) => [
                json!("2023-02-01T12:00:00"),
                json!("2023-02-01T12:00:00.0000001Z"),
            ],
            Kind::LocalTimestamp(_) => [json!("2023-02-01T12:00:00+01:00"), json!("2023-02-01")],
            Kind::Decimal { .. } => [json!("1.0000001"), number("1e20")],
            _ => [json!("S3"), json!(0)],
        };
        choices[self.rng.usize(..2)].clone()
    }
}

fn number(text: &str) -> Value {
    Value::Number(text.parse().unwrap())
}
