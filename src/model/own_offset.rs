//! How the offsets that outboxd writes under Debezium's key are told from Debezium's.

use serde_json::{Value, json};

/// The start of the names of the fields that Debezium does not write.
const OWN_PREFIX: &str = "outboxd_";

/// Returns whether an offset of any source is outboxd's own.
pub(crate) fn is_own(offset: &Value) -> bool {
    let mut fields = offset.as_object().into_iter().flatten();
    // Up to 0.1.5, a worker's offset had no field of ours, but also no transaction and no time.
    fields.any(|(name, _)| name.starts_with(OWN_PREFIX))
        || offset.get("txId") == Some(&json!(0)) && offset.get("ts_usec") == Some(&json!(0))
}

/// Like [`is_own`], for a record's value.
pub(crate) fn is_own_text(value: &[u8]) -> bool {
    serde_json::from_slice(value).is_ok_and(|offset| is_own(&offset))
}
