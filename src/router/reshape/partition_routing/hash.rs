//! The hash functions of `PartitionRouting`, which work on the Java object that holds a value.

use num_bigint::Sign;

use crate::convert::{Data, Decimal, Kind, Schema};

const MILLIS_PER_DAY: i64 = 86_400_000;
const MURMUR_SEED: u64 = 9001;

/// A value of `partition.hash.function`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HashFunction {
    Java,
    Murmur,
}

impl HashFunction {
    /// Returns a value's hash, or `None` if it is not known. For a struct or a bit string, Java's
    /// hash differs between processes.
    pub(super) fn hash(self, schema: &Schema, data: &Data) -> Option<i32> {
        Some(match (self, data) {
            (Self::Java, _) => hash_code(schema, data)?,
            (Self::Murmur, Data::Text(text)) => murmur(text.as_bytes()),
            (Self::Murmur, _) => murmur(&hash_code(schema, data)?.to_le_bytes()),
        })
    }
}

/// Returns the result of Java's `hashCode`.
fn hash_code(schema: &Schema, data: &Data) -> Option<i32> {
    let connect_type = schema.name.as_deref();
    let connect_type =
        connect_type.and_then(|name| name.strip_prefix("org.apache.kafka.connect.data."));

    Some(match data {
        Data::Boolean(true) => 1231,
        Data::Boolean(false) => 1237,
        // Connect's dates and times are instances of `java.util.Date`, which holds milliseconds.
        Data::Integer(days) if connect_type == Some("Date") => {
            fold_halves(days.wrapping_mul(MILLIS_PER_DAY))
        }
        Data::Integer(number) if schema.kind == Kind::Int64 => fold_halves(*number),
        Data::Integer(number) => *number as i32,
        Data::Float32(number) => number.to_bits().cast_signed(),
        Data::Float64(number) => fold_halves(number.to_bits().cast_signed()),
        Data::Decimal(decimal) => hash_decimal(decimal),
        Data::Json(number) if schema.kind == Kind::Float64 => {
            hash_code(schema, &Data::Float64(number.parse().ok()?))?
        }
        Data::Text(text) | Data::Json(text) => polynomial(0, text.encode_utf16().map(i32::from)),
        // A binary column's value is a `ByteBuffer`, which is hashed from its end.
        Data::Bytes(bytes) if schema.name.is_none() => {
            polynomial(1, bytes.iter().rev().map(|byte| byte.cast_signed().into()))
        }
        _ => return None,
    })
}

fn hash_decimal(decimal: &Decimal) -> i32 {
    let (sign, words) = decimal.unscaled.to_u32_digits();
    let magnitude = polynomial(0, words.into_iter().rev().map(u32::cast_signed));
    let unscaled = match sign {
        Sign::Minus => magnitude.wrapping_neg(),
        Sign::NoSign | Sign::Plus => magnitude,
    };
    polynomial(unscaled, [decimal.scale])
}

const fn fold_halves(number: i64) -> i32 {
    (number ^ (number >> 32)) as i32
}

fn polynomial(start: i32, terms: impl IntoIterator<Item = i32>) -> i32 {
    let add = |hash: i32, term| hash.wrapping_mul(31).wrapping_add(term);
    terms.into_iter().fold(start, add)
}

/// Returns Debezium's MurmurHash3. It follows a draft of the 64-bit algorithm, so the results of
/// other implementations differ.
fn murmur(bytes: &[u8]) -> i32 {
    let mut state = MurmurState {
        hashes: [0x9368_e53c_2f6a_f274, 0x586d_cd20_8f7c_d3fd].map(|hash| hash ^ MURMUR_SEED),
        factors: [0x87c3_7b91_1142_53d5, 0x4cf5_ad43_2745_937f],
    };
    for block in bytes.chunks(16) {
        // Only the bytes of an incomplete block are widened with their sign.
        let widen = |byte: u8| match block.len() {
            16 => u64::from(byte),
            _ => i64::from(byte.cast_signed()).cast_unsigned(),
        };
        let mut words = [0; 2];
        for (word, half) in words.iter_mut().zip(block.chunks(8)) {
            for (index, byte) in half.iter().enumerate() {
                *word ^= widen(*byte) << (8 * index);
            }
        }
        state.mix(words);
    }

    let [first, second] = state.hashes;
    let second = second ^ bytes.len() as u64;
    let first = first.wrapping_add(second);
    let second = second.wrapping_add(first);
    (avalanche(first).wrapping_add(avalanche(second)) >> 32) as i32
}

struct MurmurState {
    hashes: [u64; 2],
    factors: [u64; 2],
}

impl MurmurState {
    fn mix(&mut self, [low, high]: [u64; 2]) {
        let [first_factor, second_factor] = self.factors;
        let low = low.wrapping_mul(first_factor).rotate_left(23);
        let high = high.wrapping_mul(second_factor).rotate_left(23);

        let [first, second] = self.hashes;
        let first = (first ^ low.wrapping_mul(second_factor)).wrapping_add(second);
        let second = (second.rotate_left(41) ^ high.wrapping_mul(first_factor)).wrapping_add(first);

        self.hashes = [
            first.wrapping_mul(3).wrapping_add(0x52dc_e729),
            second.wrapping_mul(3).wrapping_add(0x3849_5ab5),
        ];
        self.factors = [
            first_factor.wrapping_mul(5).wrapping_add(0x7b7d_159c),
            second_factor.wrapping_mul(5).wrapping_add(0x6bce_6396),
        ];
    }
}

fn avalanche(mut hash: u64) -> u64 {
    for factor in [0xff51_afd7_ed55_8ccd, 0xc4ce_b9fe_1a85_ec53] {
        hash = (hash ^ (hash >> 33)).wrapping_mul(factor);
    }
    hash ^ (hash >> 33)
}
