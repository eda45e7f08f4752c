//! Publishes a few bytes about a session in named locks.
//!
//! An ordinary account can test a lock, but cannot list them. A session therefore holds one lock for each
//! bit that is set, and a last one that shows that it has not ended while the others were tested.

use super::connection::Connection;
use super::error::MySqlError;
use crate::model::{ConnectorIdentity, ReplicaAddress};

/// A kind of announcement. Instances of different releases must agree on both fields.
struct Subject {
    prefix: &'static str,
    bytes: usize,
}

const CONNECTOR: Subject = Subject {
    prefix: "outboxd:poll:connector:",
    bytes: ConnectorIdentity::DIGEST_BYTES,
};
const ADDRESS: Subject = Subject {
    prefix: "outboxd:address:",
    bytes: ReplicaAddress::MAX_BYTES,
};

impl Subject {
    /// Returns an expression for the name of each lock.
    fn locks(&self, session: &str) -> impl Iterator<Item = String> {
        let prefix = self.prefix;
        (0..=8 * self.bytes).map(move |bit| format!("CONCAT('{prefix}', {session}, ':{bit}')"))
    }

    async fn publish(&self, connection: &Connection, bytes: &[u8]) -> Result<(), MySqlError> {
        let mut bytes = bytes.to_vec();
        bytes.resize(self.bytes, 0);
        let bits = bytes
            .iter()
            .flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1 == 1));

        let locks = self.locks("CONNECTION_ID()").zip(bits.chain([true]));
        let held = locks.filter(|(_, is_set)| *is_set);
        let calls = Vec::from_iter(held.map(|(name, _)| format!("GET_LOCK({name}, 0)")));
        let sql = format!("SELECT {}", calls.join(", "));
        connection.query(&sql).await.map(drop)
    }

    async fn read(
        &self,
        connection: &Connection,
        session: u64,
    ) -> Result<Option<Vec<u8>>, MySqlError> {
        let session = session.to_string();
        let locks = self.locks(&session);
        let calls = Vec::from_iter(locks.map(|name| format!("IS_USED_LOCK({name})")));
        let sql = format!("SELECT {}", calls.join(", "));
        let rows = connection.query(&sql).await?;

        let is_held = |index| rows.first().is_some_and(|row| row.text(index).is_some());
        let bits = Vec::from_iter((0..calls.len()).map(is_held));
        let (bytes, [true]) = bits.as_chunks::<8>() else {
            return Ok(None);
        };
        let to_byte =
            |bits: &[bool; 8]| bits.iter().fold(0, |byte, bit| byte << 1 | u8::from(*bit));
        Ok(Some(bytes.iter().map(to_byte).collect()))
    }
}

pub(super) async fn publish_connector(
    connection: &Connection,
    connector: &ConnectorIdentity,
) -> Result<(), MySqlError> {
    CONNECTOR.publish(connection, &connector.to_bytes()).await
}

pub(super) async fn read_connector(
    connection: &Connection,
    session: u64,
) -> Result<Option<ConnectorIdentity>, MySqlError> {
    let bytes = CONNECTOR.read(connection, session).await?;
    Ok(bytes.and_then(|bytes| ConnectorIdentity::from_bytes(&bytes)))
}

/// Publishes the address of this process, if it has one. Nothing depends on it, so a failure is ignored.
pub(super) async fn publish_address(connection: &Connection) {
    if let Some(address) = ReplicaAddress::own() {
        let _ = ADDRESS.publish(connection, address.as_bytes()).await;
    }
}

pub(super) async fn read_address(connection: &Connection, session: u64) -> Option<ReplicaAddress> {
    let bytes = ADDRESS.read(connection, session).await.ok()??;
    ReplicaAddress::parse(&bytes)
}
