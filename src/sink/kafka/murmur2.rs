//! Key-based partitioning that is compatible with the Java client.

/// Returns the partition that the Java client selects for `key`: the murmur2 hash
/// (`org.apache.kafka.common.utils.Utils`) without its sign bit, modulo `partitions`.
///
/// Returns `None` if `partitions` is 0. A record without a key can be sent to any partition.
pub fn partition_of(key: &[u8], partitions: u32) -> Option<u32> {
    (murmur2(key) & 0x7fff_ffff).checked_rem(partitions)
}

fn murmur2(data: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
    let mut hash = SEED ^ length;
    let mut words = data.chunks_exact(4);
    for word in &mut words {
        let word = word
            .iter()
            .rev()
            .fold(0, |acc, byte| acc << 8 | u32::from(*byte));
        let mixed = word.wrapping_mul(M);
        let mixed = (mixed ^ (mixed >> 24)).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ mixed;
    }
    let rest = words.remainder();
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
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/keys.csv");
        let text = std::fs::read_to_string(path).unwrap();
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
