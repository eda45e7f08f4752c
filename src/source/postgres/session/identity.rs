//! Publishes a session's connector and its replica's address in advisory locks, which need no privilege to
//! take or to list.
//!
//! `application_name` cannot carry them, because other replicas and users' queries expect `outboxd`.
//! Each lock's key is a tag, an index, and five bytes. The locks are shared, so they exclude nobody, and
//! they end with their session.

use crate::model::{ConnectorIdentity, ReplicaAddress};
use crate::source::postgres::{Database, SourceError};

pub(in crate::source::postgres) const IDENTITY: [u8; 2] = *b"ob";
pub(in crate::source::postgres) const ADDRESS: [u8; 2] = *b"oa";
const BYTES_PER_LOCK: usize = 5;

fn lock_keys([high, low]: [u8; 2], bytes: &[u8]) -> Vec<i64> {
    let mut bytes = bytes.to_vec();
    bytes.resize(bytes.len().next_multiple_of(BYTES_PER_LOCK), 0);
    let chunks = (0..).zip(bytes.as_chunks().0);
    chunks
        .map(|(index, &[a, b, c, d, e])| i64::from_be_bytes([high, low, index, a, b, c, d, e]))
        .collect()
}

fn address_keys() -> Vec<i64> {
    let address = ReplicaAddress::own().map(ReplicaAddress::as_bytes);
    lock_keys(ADDRESS, address.unwrap_or_default())
}

fn locking_sql(keys: &[i64]) -> String {
    let keys: Vec<String> = keys.iter().map(i64::to_string).collect();
    format!(
        "SELECT count(pg_catalog.pg_try_advisory_lock_shared(key)) FROM pg_catalog.unnest(ARRAY[{}]) AS key",
        keys.join(", ")
    )
}

/// Returns the statement that publishes the identity, and the address if this process has one.
pub(in crate::source::postgres) fn announcement_sql(identity: &ConnectorIdentity) -> String {
    locking_sql(&[lock_keys(IDENTITY, &identity.to_bytes()), address_keys()].concat())
}

/// Returns the aggregate that collects the keys with this tag from a session's rows in `pg_locks`.
pub(in crate::source::postgres) fn keys_sql(tag: [u8; 2]) -> String {
    format!(
        "array_agg((classid::bigint << 32) | objid::bigint ORDER BY classid)
             FILTER (WHERE locktype = 'advisory' AND objsubid = 1 AND classid::bigint >> 16 = {})",
        u16::from_be_bytes(tag)
    )
}

fn to_bytes(keys: Vec<i64>) -> Vec<u8> {
    let chunks = keys.into_iter().enumerate().map_while(|(expected, key)| {
        let [_, _, index, chunk @ ..] = key.to_be_bytes();
        (usize::from(index) == expected).then_some(chunk)
    });
    chunks.flatten().collect()
}

/// Returns the identity in these keys, unless the session has not published all of it.
pub(in crate::source::postgres) fn decode(keys: Option<Vec<i64>>) -> Option<ConnectorIdentity> {
    ConnectorIdentity::from_bytes(&to_bytes(keys?))
}

pub(in crate::source::postgres) fn decode_address(
    keys: Option<Vec<i64>>,
) -> Option<ReplicaAddress> {
    ReplicaAddress::parse(&to_bytes(keys?))
}

impl Database {
    /// Publishes only the address. Nothing depends on it, so a failure is ignored.
    pub(super) async fn announce_address(&self) {
        let keys = address_keys();
        if !keys.is_empty() {
            let sql = locking_sql(&keys);
            let _ = self.execute("showing this replica's address", &sql).await;
        }
    }

    /// Returns the address that a server process has published.
    pub(crate) async fn announced_address(
        &self,
        pid: i32,
    ) -> Result<Option<ReplicaAddress>, SourceError> {
        let sql = format!(
            "SELECT {} FROM pg_catalog.pg_locks WHERE pid = $1",
            keys_sql(ADDRESS)
        );
        let operation = "looking up the active replica's address";
        let row = self.query_one(operation, &sql, &[&pid]).await?;
        Ok(decode_address(row.get(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partly_released_locks_are_no_identity() {
        let identity = ConnectorIdentity::new("claims-outbox", "t", "r", "d");
        let mut keys = lock_keys(IDENTITY, &identity.to_bytes());
        assert_eq!(decode(Some(keys.clone())), Some(identity));
        keys.remove(1);
        assert_eq!(decode(Some(keys)), None);
    }
}
