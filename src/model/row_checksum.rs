//! The checksum that tells a skipped event from another one with its ID.

use serde::{Deserialize, Serialize};

/// A checksum of the values from which a row's record is built. It is stored with a skip, so its
/// definition must not change between releases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct RowChecksum {
    pub(crate) crc32: u32,
    /// The size of the values, which tells an audit whether it can afford to read the row.
    pub(crate) bytes: u32,
}

impl RowChecksum {
    /// Computes the checksum of values in which `None` stands for NULL.
    pub(crate) fn of(values: impl Iterator<Item = Option<impl AsRef<[u8]>>>) -> Self {
        let mut hasher = crc32fast::Hasher::new();
        let mut bytes = 0;
        for value in values {
            let value = value.as_ref().map(AsRef::as_ref);
            let length = value.map_or(u64::MAX, |value| value.len() as u64);
            let content = value.unwrap_or_default();

            hasher.update(&length.to_be_bytes());
            hasher.update(content);
            bytes += content.len();
        }

        Self {
            crc32: hasher.finalize(),
            bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checksum(values: [Option<&str>; 2]) -> RowChecksum {
        RowChecksum::of(values.into_iter())
    }

    #[test]
    fn stored_form_does_not_change() {
        let stored = serde_json::to_string(&checksum([Some("ab"), None])).unwrap();
        assert_eq!(stored, r#"{"crc32":933343381,"bytes":2}"#);
    }

    #[test]
    fn boundaries_and_nulls_count() {
        let original = checksum([Some("ab"), Some("")]);
        assert_ne!(original, checksum([Some("a"), Some("b")]));
        assert_ne!(original, checksum([Some("ab"), None]));
    }
}
