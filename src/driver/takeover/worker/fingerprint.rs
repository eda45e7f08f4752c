//! Reduces a row or a record to hashes of what a worker is likely to copy from one to the other.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::convert::comparison::json::{self, Node, hash};
use crate::convert::parse_written_time;
use crate::model::binary_uuid::UuidOrder;
use crate::model::{Relation, TypeOid, bytea};
use crate::relay::OwnedRecord;

/// The limits on the tokens and documents that are kept of one row.
const MAX_ROW_TOKENS: usize = 64;
const MAX_ROW_DOCUMENTS: usize = 16;
const MAX_TOKEN_BYTES: usize = 200;
/// The length from which text that is not JSON is recognised within an envelope.
const MIN_EMBEDDED_BYTES: usize = 32;
/// The number of times that a document can be wrapped in a string.
const MAX_WRAPPINGS: usize = 2;
/// The names of columns that identify an event, without case and underscores.
const ID_NAMES: [&str; 6] = [
    "eventid",
    "eventuuid",
    "messageid",
    "idempotencykey",
    "uuid",
    "guid",
];

/// A scalar value, without case and hyphens.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scalar {
    pub(super) hash: u64,
    /// The number of its digits, which measures how unlikely a coincidence is.
    pub(super) digits: usize,
    /// Whether it is a time, whose hash does not depend on its format.
    pub(super) is_time: bool,
}

/// The digest of a payload, or of what may be one.
#[derive(Clone, Copy)]
pub(super) struct PayloadDigest {
    pub(super) digest: u64,
    /// Whether it is so common, like `{}` or a number, that it identifies nothing by itself.
    pub(super) is_trivial: bool,
}

#[derive(Default)]
pub(super) struct RowPrint {
    /// The identifiers that are too long to occur by chance.
    pub(super) ids: Vec<u64>,
    pub(super) documents: Vec<PayloadDigest>,
    /// The values of the columns that do not also occur in a document.
    pub(super) columns: Vec<Scalar>,
    /// The values within documents.
    pub(super) fields: Vec<Scalar>,
}

/// The sorted digests and tokens of a record.
#[derive(Default)]
pub(super) struct RecordPrint {
    pub(super) documents: Vec<u64>,
    pub(super) tokens: Vec<Scalar>,
}

/// Returns the form of a digest that matches only a record's entire value.
fn entire(digest: u64) -> u64 {
    hash(("entire", digest))
}

impl RowPrint {
    /// `id` and `value` are those of the connector's message, and may be wrong.
    pub(super) fn new(
        relation: &Relation,
        values: &[Option<String>],
        id: &str,
        value: Option<&[u8]>,
    ) -> Self {
        let (mut print, mut members) = (Self::default(), Vec::new());
        print.add_id(id.as_bytes());
        if let Some(value) = value {
            print.add_entire(value);
        }
        let has_simple_key = relation.columns.iter().filter(|it| it.is_key).count() == 1;
        for (column, text) in relation.columns.iter().zip(values) {
            let Some(text) = text else { continue };
            let is_binary = column.type_oid == TypeOid::BYTEA;
            let decoded = is_binary.then(|| bytea::decode(text.as_bytes())).flatten();
            let bytes = decoded.as_deref().unwrap_or(text.as_bytes());
            let name = column.name.to_lowercase().replace('_', "");
            if column.is_key && has_simple_key || ID_NAMES.contains(&name.as_str()) {
                print.add_id(bytes);
                for id in UuidOrder::readings(bytes).filter(|_| is_binary) {
                    print.add_id(id.to_string().as_bytes());
                }
            }
            if print.add_json(bytes, &mut members) {
                continue;
            }
            add_tokens(&mut print.columns, bytes);
            let unwrapped = unwrap(bytes);
            let content = unwrapped.as_deref().unwrap_or(bytes);
            if unwrapped.is_some() && print.add_json(content, &mut members) {
                continue;
            }
            let is_prose = !content.iter().all(u8::is_ascii_graphic) || content.contains(&b'<');
            let is_time = bytes.get(4) == Some(&b'-') && bytes.get(13) == Some(&b':');
            if is_prose && !is_time && content.len() >= MIN_EMBEDDED_BYTES {
                print.add_document(hash(content), false);
            } else if is_binary || [TypeOid::TEXT, TypeOid::VARCHAR].contains(&column.type_oid) {
                print.add_entire(bytes);
            }
        }
        // A worker may send only one member of the payload.
        let members = members.into_iter();
        members.for_each(|digest| print.add_document(entire(digest), false));
        print.fields.sort_unstable();
        print.fields.dedup();
        (print.columns).retain(|token| print.fields.binary_search(token).is_err());
        print
    }

    fn add_id(&mut self, id: &[u8]) {
        let min_length = match id.iter().all(u8::is_ascii_digit) {
            true => 16,
            false => 12,
        };
        if id.len() >= min_length {
            self.ids.extend(Scalar::new(id).map(|token| token.hash));
        }
    }

    fn add_document(&mut self, digest: u64, is_trivial: bool) {
        if self.documents.len() < MAX_ROW_DOCUMENTS {
            self.documents.push(PayloadDigest { digest, is_trivial });
        }
    }

    fn add_entire(&mut self, bytes: &[u8]) {
        let is_trivial = bytes.len() <= 2 || bytes.iter().all(u8::is_ascii_digit);
        self.add_document(entire(hash(bytes)), is_trivial);
    }

    /// Adds a JSON object or array. Returns `false` for anything else.
    fn add_json(&mut self, bytes: &[u8], members: &mut Vec<u64>) -> bool {
        let mut visit = |node: Node<'_>| match node {
            Node::Container {
                digest,
                depth,
                is_empty,
            } => match (depth, is_empty) {
                (0, true) => self.add_document(entire(digest), true),
                (0, false) => self.add_document(digest, false),
                (1, false) if members.len() < MAX_ROW_DOCUMENTS => members.push(digest),
                _ => {}
            },
            Node::Scalar(text) if self.fields.len() < MAX_ROW_TOKENS => {
                add_tokens(&mut self.fields, text.as_bytes());
            }
            Node::Scalar(_) => {}
        };
        is_container(bytes) && json::walk(bytes, &mut visit).is_some()
    }
}

impl RecordPrint {
    pub(super) fn new(record: &OwnedRecord) -> Self {
        let mut print = Self::default();
        if let Some(value) = &record.value {
            let digests = [Some(hash(value.as_slice())), print.add(value, 0)];
            (print.documents).extend(digests.into_iter().flatten().map(entire));
        }
        let headers = record.headers.iter().map(|(_, value)| value);
        for bytes in headers.chain([&record.key]).flatten() {
            // Only the value can hold the payload.
            let mut part = Self::default();
            part.add(bytes, 0);
            print.tokens.append(&mut part.tokens);
            let number = <[u8; 8]>::try_from(bytes.as_slice()).map(i64::from_be_bytes);
            if let Ok(number @ 0..0x0100_0000_0000_0000) = number {
                add_tokens(&mut print.tokens, number.to_string().as_bytes());
            }
        }
        print.documents.sort_unstable();
        print.documents.dedup();
        print.tokens.sort_unstable();
        print.tokens.dedup();
        print
    }

    /// Adds a value and everything within it. Returns its digest if it is a JSON object or array.
    fn add(&mut self, bytes: &[u8], wrappings: usize) -> Option<u64> {
        if is_container(bytes) {
            let mut visit = |node: Node<'_>| match node {
                Node::Container { digest, .. } => self.documents.push(digest),
                Node::Scalar(text) if wrappings < MAX_WRAPPINGS => {
                    self.add(text.as_bytes(), wrappings + 1);
                }
                Node::Scalar(text) => add_tokens(&mut self.tokens, text.as_bytes()),
            };
            if let Some(digest) = json::walk(bytes, &mut visit) {
                return Some(digest);
            }
        }
        add_tokens(&mut self.tokens, bytes);
        if bytes.len() >= MIN_EMBEDDED_BYTES {
            self.documents.push(hash(bytes));
        }
        let content = unwrap(bytes).filter(|_| wrappings < MAX_WRAPPINGS)?;
        self.add(&content, wrappings + 1)
    }
}

impl Scalar {
    fn new(bytes: &[u8]) -> Option<Self> {
        let is_binary_uuid = bytes.len() == 16 && !bytes.is_ascii();
        let text = match is_binary_uuid {
            true => Cow::Owned(hex::encode(bytes).into_bytes()),
            false => Cow::Borrowed(bytes),
        };
        if text.is_empty() || text.len() > MAX_TOKEN_BYTES {
            return None;
        }
        let mut plain = text.to_ascii_lowercase();
        plain.retain(|byte| *byte != b'-');
        // Unrelated events often share a date or a time.
        let is_date = text.get(4) == Some(&b'-') && text.get(7) == Some(&b'-');
        let digits = plain.iter().filter(|it| it.is_ascii_digit() && !is_date);
        Some(Self {
            digits: digits.count(),
            hash: hash(plain),
            is_time: false,
        })
    }

    /// Returns the tokens of a time to the millisecond and, if it has them, to the microsecond.
    fn of_time(bytes: &[u8]) -> impl Iterator<Item = Self> {
        let text = str::from_utf8(bytes).ok();
        let micros = text
            .and_then(parse_written_time)
            .filter(|it| it % 1_000_000 != 0);
        let precise = micros.filter(|it| it % 1000 != 0);
        let times = micros.map(|it| it - it % 1000).into_iter().chain(precise);
        times.map(|time| Self {
            hash: hash(("time", time)),
            digits: 0,
            is_time: true,
        })
    }
}

/// Adds the token of a value, and of each UUID in it. Binary formats keep strings readable too.
fn add_tokens(tokens: &mut Vec<Scalar>, bytes: &[u8]) {
    const UUID_BYTES: usize = 36;
    const MAX_SEARCHED_BYTES: usize = 2048;
    tokens.extend(Scalar::new(bytes).into_iter().chain(Scalar::of_time(bytes)));
    if bytes.len() > UUID_BYTES {
        let windows = bytes.windows(UUID_BYTES).take(MAX_SEARCHED_BYTES);
        let is_uuid =
            |it: &&[u8]| it.get(8) == Some(&b'-') && uuid::Uuid::try_parse_ascii(it).is_ok();
        tokens.extend(windows.filter(is_uuid).filter_map(Scalar::new));
    }
}

fn is_container(bytes: &[u8]) -> bool {
    matches!(bytes.trim_ascii_start().first(), Some(b'{' | b'['))
}

/// Returns the content of a JSON string, of Base64 text, or of JSON after a schema registry's ID.
fn unwrap(bytes: &[u8]) -> Option<Vec<u8>> {
    match bytes {
        [b'"', ..] => serde_json::from_slice(bytes).ok().map(String::into_bytes),
        [0, _, _, _, _, json @ ..] => is_container(json).then(|| json.to_vec()),
        _ if bytes.len() >= 12 => STANDARD.decode(bytes).ok(),
        _ => None,
    }
}
