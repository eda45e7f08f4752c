//! The algorithms with which Kafka clients map a record's key to a partition.

/// A mapping from keys to partitions (`outboxd.kafka.partitioner`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Partitioner {
    /// The murmur2 hash without its sign bit (`org.apache.kafka.common.utils.Utils`).
    #[default]
    Java,
    /// The CRC-32 checksum.
    Librdkafka,
    /// The magnitude of the signed FNV-1a hash, as in Sarama and in kafka-go's `Hash`.
    Fnv1a,
}

impl Partitioner {
    pub(crate) const OPTION: &str = "outboxd.kafka.partitioner";
    /// The property that selects the same algorithms in librdkafka.
    pub(crate) const PROPERTY: &str = "partitioner";
    pub(crate) const ALL: [Self; 3] = [Self::Java, Self::Librdkafka, Self::Fnv1a];

    /// Returns the value of [`Self::OPTION`].
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Java => "java",
            Self::Librdkafka => "librdkafka",
            Self::Fnv1a => "fnv1a",
        }
    }

    /// Returns the value of [`Self::PROPERTY`].
    pub(crate) const fn property(self) -> &'static str {
        match self {
            Self::Java => "murmur2_random",
            Self::Librdkafka => "consistent_random",
            Self::Fnv1a => "fnv1a_random",
        }
    }

    /// Parses a value of [`Self::PROPERTY`]. Its suffix `_random` concerns only missing keys.
    pub(crate) fn from_property(value: &str) -> Option<Self> {
        let value = value.trim();
        Self::ALL.into_iter().find(|it| {
            it.property() == value || it.property().strip_suffix("_random") == Some(value)
        })
    }

    /// Returns the partition of a key, or `None` if `partitions` is 0.
    pub(crate) fn partition_of(self, key: &[u8], partitions: u32) -> Option<u32> {
        let hash = match self {
            Self::Java => murmur2(key) & 0x7fff_ffff,
            Self::Librdkafka => crc32fast::hash(key),
            Self::Fnv1a => fnv1a(key).cast_signed().unsigned_abs(),
        };
        hash.checked_rem(partitions)
    }
}

fn fnv1a(data: &[u8]) -> u32 {
    const OFFSET_BASIS: u32 = 0x811c_9dc5;
    const PRIME: u32 = 0x0100_0193;
    data.iter().fold(OFFSET_BASIS, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(PRIME)
    })
}

fn murmur2(data: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
    let mut hash = SEED ^ length;
    let (words, rest) = data.as_chunks::<4>();
    for word in words {
        let mixed = u32::from_le_bytes(*word).wrapping_mul(M);
        let mixed = (mixed ^ (mixed >> 24)).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ mixed;
    }
    if !rest.is_empty() {
        let rest = rest
            .iter()
            .rev()
            .fold(0, |acc, byte| acc << 8 | u32::from(*byte));
        hash = (hash ^ rest).wrapping_mul(M);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    #[test]
    fn partitioning_matches_the_java_client() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/vectors/keys.csv");
        let text = std::fs::read_to_string(path).unwrap();
        let partition_of = |key: &[u8], count| Partitioner::Java.partition_of(key, count);
        let mut key_count = 0;
        for line in text.lines() {
            let mut fields = line.split(',');
            let key = STANDARD.decode(fields.next().unwrap());
            let (Ok(key), Some(Ok(expected_7)), Some(Ok(expected_64))) = (
                key,
                fields.next().map(str::parse),
                fields.next().map(str::parse),
            ) else {
                continue;
            };
            assert_eq!(partition_of(&key, 7), Some(expected_7), "{line}");
            assert_eq!(partition_of(&key, 64), Some(expected_64), "{line}");
            key_count += 1;
        }
        assert!(key_count >= 2000, "{key_count}");
        assert_eq!(partition_of(b"key", 0), None);
    }
}
