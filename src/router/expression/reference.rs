//! References to a column or a field, and the filters that change its value.

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine;
use base64::alphabet;
use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use uuid::Uuid;

use super::ExpressionError;
use super::syntax::StringScanner;
use super::time_format::{self, TimeFormat};
use crate::model::binary_uuid::UuidOrder;
use crate::model::{
    Column, ColumnZones, JsonError, JsonPath, LetterCase, Row, Term, TypeOid, Value, ZoneOffsets,
    bytea,
};
use crate::router::Selector;
use crate::router::selector::ValueProblem;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The names that stand for the time of sending and for a random id, instead of a column.
pub(crate) const NOW: &str = "now()";
pub(crate) const RANDOM_ID: &str = "uuid()";

/// Text of the form `COLUMN->field|filter|filter`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Reference {
    pub(super) selector: Selector,
    filters: Vec<Filter>,
    /// The zone from which the column's times are converted to UTC.
    zone: Option<Arc<ZoneOffsets>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Filter {
    Case(LetterCase),
    /// Removes the padding of a `char(n)`.
    TrimPadding,
    Base64,
    Uuid(UuidOrder),
    Json,
    Compact,
    String,
    Time(TimeFormat),
}

/// A value that is not NULL.
pub(super) enum Datum<'r> {
    Text(Cow<'r, [u8]>),
    /// Valid JSON, which includes numbers and booleans.
    Json(Cow<'r, [u8]>),
    /// A JSON string within a document, as it is written.
    JsonString(Cow<'r, str>),
    Bytes(Vec<u8>),
    /// A timestamp in PostgreSQL's text format.
    Time(Cow<'r, [u8]>),
}

impl Reference {
    pub(super) fn parse(option: &'static str, text: &str) -> Result<Self, ExpressionError> {
        let mut names = text.split('|').map(str::trim);
        let selector = Selector::parse(option, names.next().unwrap_or_default())?;
        let mut filters = Vec::new();
        for name in names {
            if let Some(order) = UuidOrder::of_filter(name) {
                filters.push(Filter::Uuid(order));
                continue;
            }

            let last_format = match filters.last() {
                Some(Filter::Time(format)) => Some(*format),
                _ => None,
            };
            let filter = match name {
                "lower" => Filter::Case(LetterCase::Lower),
                "upper" => Filter::Case(LetterCase::Upper),
                "base64" => Filter::Base64,
                "json" => Filter::Json,
                "compact" => Filter::Compact,
                "string" => Filter::String,
                _ => {
                    let format = last_format.unwrap_or_default().with(name);
                    filters.truncate(filters.len() - usize::from(last_format.is_some()));
                    Filter::Time(format.ok_or_else(|| ExpressionError::UnknownFilter(name.into()))?)
                }
            };
            filters.push(filter);
        }
        Ok(Self {
            selector,
            filters,
            zone: None,
        })
    }

    /// Refers to a column with any name.
    pub(super) fn column(option: &'static str, name: &str) -> Self {
        Self {
            selector: Selector::column(option, name),
            filters: Vec::new(),
            zone: None,
        }
    }

    /// Takes the column's zone, unless the time is written as a local one.
    pub(super) fn set_zone(&mut self, zones: &ColumnZones) {
        if !matches!(self.filters.first(), Some(Filter::Time(format)) if format.is_local()) {
            self.zone = zones.get(&self.selector.column).cloned();
        }
    }

    pub(super) fn is_plain(&self) -> bool {
        self.filters.is_empty() && !self.is_fresh()
    }

    /// Returns whether the value is made when the message is.
    pub(super) fn is_fresh(&self) -> bool {
        [NOW, RANDOM_ID].contains(&self.selector.column.as_str())
    }

    pub(super) fn changes_only_case(&self) -> bool {
        self.filters.iter().all(|it| matches!(it, Filter::Case(_)))
    }

    /// Returns whether an id can still be recognised after the filters.
    pub(super) fn changes_only_spelling(&self) -> bool {
        let mut filters = self.filters.iter();
        filters.all(|filter| matches!(filter, Filter::Case(_) | Filter::Uuid(UuidOrder::Standard)))
    }

    pub(super) fn trim_padding(&mut self) {
        self.filters.push(Filter::TrimPadding);
    }

    pub(super) fn term(&self) -> Term {
        Term::Value {
            column: self.selector.column.clone(),
            path: self.selector.path.clone(),
            case: self.filters.iter().rev().find_map(|filter| match filter {
                Filter::Case(case) => Some(*case),
                _ => None,
            }),
        }
    }

    /// Returns the filtered value, or `None` for NULL, JSON null, or a missing field that is not
    /// required.
    pub(super) fn read<'r>(
        &self,
        columns: &[Column],
        row: &Row<'r>,
        is_required: bool,
    ) -> Result<Option<Datum<'r>>, ValueProblem> {
        let datum = match self.selector.column.as_str() {
            NOW => Some(Datum::Time(time_format::now().into_bytes().into())),
            RANDOM_ID => Some(Datum::Text(Uuid::new_v4().to_string().into_bytes().into())),
            _ => self.select(columns, row, is_required)?,
        };
        let apply = |datum| (self.filters.iter()).try_fold(datum, |datum, it| it.apply(datum));
        datum.map(apply).transpose()
    }

    fn select<'r>(
        &self,
        columns: &[Column],
        row: &Row<'r>,
        is_required: bool,
    ) -> Result<Option<Datum<'r>>, ValueProblem> {
        let mut named = columns.iter().enumerate();
        let column = named.find(|(_, it)| it.name == self.selector.column);
        let (index, column) = column.ok_or(ValueProblem::Unavailable)?;
        let text = match row.get(index) {
            Some(Value::Text(text)) => text,
            Some(Value::Null) => return Ok(None),
            Some(Value::Unchanged) | None => return Err(ValueProblem::Unavailable),
        };
        if let Some(zone) = &self.zone
            && column.type_oid == TypeOid::TIMESTAMP
            && let Some(utc) = zone.to_utc(utf8(text)?)
        {
            return Ok(Some(Datum::Time(utc.into_bytes().into())));
        }
        if !self.selector.is_field() {
            return Datum::of_column(column.type_oid, text).map(Some);
        }

        let field = match bytea::decode(text) {
            Some(bytes) => self
                .find_field(&bytes, is_required)?
                .map(|json| Cow::Owned(json.to_owned())),
            None => self.find_field(text, is_required)?.map(Cow::Borrowed),
        };
        Ok(field.map(|json: Cow<'r, str>| {
            if json.starts_with('"') {
                Datum::JsonString(json)
            } else {
                Datum::Json(into_bytes(json))
            }
        }))
    }

    /// Returns the field as it is written, unless it is null.
    fn find_field<'j>(
        &self,
        json: &'j [u8],
        is_required: bool,
    ) -> Result<Option<&'j str>, JsonError> {
        match self.selector.path.find(json)? {
            None if is_required => Err(JsonError::MissingField),
            Some(field) if !field.is_null() => Ok(Some(field.as_json())),
            _ => Ok(None),
        }
    }
}

fn into_bytes(text: Cow<'_, str>) -> Cow<'_, [u8]> {
    match text {
        Cow::Borrowed(text) => text.as_bytes().into(),
        Cow::Owned(text) => text.into_bytes().into(),
    }
}

impl Filter {
    fn apply(self, datum: Datum<'_>) -> Result<Datum<'_>, ValueProblem> {
        let text = match (self, datum) {
            (Self::Time(_), Datum::Time(text)) => text,
            (_, datum) => datum.into_text()?,
        };
        let owned = |text: String| Datum::Text(text.into_bytes().into());
        Ok(match self {
            Self::Case(LetterCase::Lower) => owned(utf8(&text)?.to_lowercase()),
            Self::Case(LetterCase::Upper) => owned(utf8(&text)?.to_uppercase()),
            Self::TrimPadding if text.ends_with(b" ") => owned(utf8(&text)?.trim_end().to_owned()),
            Self::String | Self::TrimPadding => Datum::Text(text),
            Self::Base64 => {
                // PostgreSQL's `encode` and MIME encoders break lines.
                let digits = text.iter().copied().filter(|it| !it.is_ascii_whitespace());
                let bytes = BASE64.decode(Vec::from_iter(digits));
                Datum::Bytes(bytes.map_err(|_| ValueProblem::NotBase64)?)
            }
            Self::Uuid(order) => owned(order.read(&text).ok_or(ValueProblem::NotUuid)?.to_string()),
            Self::Json => {
                JsonPath::default().find(&text)?;
                Datum::Json(text)
            }
            Self::Compact => {
                JsonPath::default().find(&text)?;
                let mut scanner = StringScanner::default();
                let kept = text.iter().copied().filter(|byte| {
                    scanner.advance(char::from(*byte));
                    scanner.is_in_string || !byte.is_ascii_whitespace()
                });
                Datum::Json(kept.collect())
            }
            Self::Time(format) => {
                let time = format.render(utf8(&text)?).ok_or(ValueProblem::NotTime)?;
                match format.is_json() {
                    true => Datum::Json(time.into_bytes().into()),
                    false => owned(time),
                }
            }
        })
    }
}

impl<'r> Datum<'r> {
    fn of_column(type_oid: TypeOid, text: &'r [u8]) -> Result<Self, ValueProblem> {
        // JSON has no NaN or infinity.
        let is_finite = text.last().is_some_and(u8::is_ascii_digit);
        Ok(match type_oid {
            TypeOid::BOOL if text == b"t" => Self::Json(b"true".into()),
            TypeOid::BOOL => Self::Json(b"false".into()),
            TypeOid::INT2
            | TypeOid::INT4
            | TypeOid::INT8
            | TypeOid::OID
            | TypeOid::FLOAT4
            | TypeOid::FLOAT8
            | TypeOid::NUMERIC
                if is_finite =>
            {
                Self::Json(text.into())
            }
            TypeOid::JSON | TypeOid::JSONB => Self::Json(text.into()),
            TypeOid::BYTEA => Self::Bytes(bytea::decode(text).ok_or(ValueProblem::Unavailable)?),
            TypeOid::TIMESTAMP | TypeOid::TIMESTAMPTZ | TypeOid::DATETIMEOFFSET if is_finite => {
                Self::Time(text.into())
            }
            _ => Self::Text(text.into()),
        })
    }

    pub(super) fn into_text(self) -> Result<Cow<'r, [u8]>, ValueProblem> {
        Ok(match self {
            Self::Text(text) | Self::Json(text) => text,
            Self::Bytes(bytes) => bytes.into(),
            Self::JsonString(Cow::Borrowed(json)) => into_bytes(
                JsonPath::default()
                    .extract_key(json.as_bytes())?
                    .unwrap_or_default(),
            ),
            Self::JsonString(Cow::Owned(json)) => {
                let text = Datum::JsonString(json.as_str().into()).into_text()?;
                text.into_owned().into()
            }
            time @ Self::Time(_) => Filter::Time(TimeFormat::default())
                .apply(time)?
                .into_text()?,
        })
    }

    pub(super) fn write_text(self, out: &mut Vec<u8>) -> Result<(), ValueProblem> {
        out.extend_from_slice(&self.into_text()?);
        Ok(())
    }

    pub(super) fn write_json(self, out: &mut Vec<u8>) -> Result<(), ValueProblem> {
        match self {
            Self::Json(json) => out.extend_from_slice(&json),
            Self::JsonString(json) => out.extend_from_slice(json.as_bytes()),
            Self::Bytes(bytes) => push_json_string(out, STANDARD.encode(bytes).as_bytes())?,
            text => push_json_string(out, &text.into_text()?)?,
        }
        Ok(())
    }
}

/// Appends the text in quotes, with the escapes that JSON requires.
pub(super) fn push_json_string(out: &mut Vec<u8>, text: &[u8]) -> Result<(), ValueProblem> {
    serde_json::to_writer(out, utf8(text)?).map_err(|_| ValueProblem::NotText)
}

fn utf8(text: &[u8]) -> Result<&str, ValueProblem> {
    std::str::from_utf8(text).map_err(|_| ValueProblem::NotText)
}
