//! Publishes a session's connector in advisory locks, which need no privilege to take or to list.
//!
//! `application_name` cannot carry it, because other replicas and users' queries expect `outboxd`.
//! Each lock's key is [`TAG`], an index, and five bytes of the identity. The locks are shared, so they
//! exclude nobody, and they end with their session.

use crate::model::ConnectorIdentity;

const TAG: u16 = u16::from_be_bytes(*b"ob");
const BYTES_PER_LOCK: usize = 5;

fn lock_keys(identity: &ConnectorIdentity) -> Vec<i64> {
    let mut bytes = identity.to_bytes();
    bytes.resize(bytes.len().next_multiple_of(BYTES_PER_LOCK), 0);
    let [high, low] = TAG.to_be_bytes();
    let chunks = (0..).zip(bytes.as_chunks().0);
    chunks
        .map(|(index, &[a, b, c, d, e])| i64::from_be_bytes([high, low, index, a, b, c, d, e]))
        .collect()
}

/// Returns the statement that publishes the identity.
pub(in crate::source::postgres) fn announcement_sql(identity: &ConnectorIdentity) -> String {
    let keys: Vec<String> = lock_keys(identity).iter().map(i64::to_string).collect();
    format!(
        "SELECT count(pg_catalog.pg_try_advisory_lock_shared(key)) FROM pg_catalog.unnest(ARRAY[{}]) AS key",
        keys.join(", ")
    )
}

/// Returns the aggregate that collects the argument of [`decode`] from a session's rows in `pg_locks`.
pub(in crate::source::postgres) fn keys_sql() -> String {
    format!(
        "array_agg((classid::bigint << 32) | objid::bigint ORDER BY classid)
             FILTER (WHERE locktype = 'advisory' AND objsubid = 1 AND classid::bigint >> 16 = {TAG})"
    )
}

/// Returns the identity in these keys, unless the session has not published all of it.
pub(in crate::source::postgres) fn decode(keys: Option<Vec<i64>>) -> Option<ConnectorIdentity> {
    let chunks = keys?.into_iter().enumerate().map_while(|(expected, key)| {
        let [_, _, index, chunk @ ..] = key.to_be_bytes();
        (usize::from(index) == expected).then_some(chunk)
    });
    ConnectorIdentity::from_bytes(&Vec::from_iter(chunks.flatten()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partly_released_locks_are_no_identity() {
        let identity = ConnectorIdentity::new("claims-outbox", "t", "r", "d");
        let mut keys = lock_keys(&identity);
        assert_eq!(decode(Some(keys.clone())), Some(identity));
        keys.remove(1);
        assert_eq!(decode(Some(keys)), None);
    }
}
