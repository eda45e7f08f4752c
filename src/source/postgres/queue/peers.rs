//! Finds the connectors of the other instances that poll tables of this database.

use tokio_postgres::Row;

use super::assignment::{FIRST_LOCK, OPERATION, PRESENCE_LOCK};
use crate::model::{ConnectorIdentity, LeaseHolder, RelationId, ReplicaAddress, TableName};
use crate::source::poll::Peer;
use crate::source::postgres::session::identity;
use crate::source::postgres::{Database, SourceError, quoted};

/// Returns the instances that hold locks, and those that have a row in the lease table.
pub(crate) async fn polling_peers(
    database: &Database,
    lease_table: Option<&TableName>,
) -> Result<Vec<Peer>, SourceError> {
    let sql = format!(
        "SELECT array_agg(classid) FILTER (WHERE key = {PRESENCE_LOCK}),
                    bool_or(key >= {FIRST_LOCK} AND key < {PRESENCE_LOCK}), pid, {}, {}
             FROM pg_catalog.pg_locks l, LATERAL (SELECT CASE l.objsubid WHEN 2 THEN l.objid::bigint END) AS second (key)
             WHERE locktype = 'advisory' AND granted AND pid <> pg_catalog.pg_backend_pid()
               AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database())
             GROUP BY pid HAVING bool_or(key = {PRESENCE_LOCK}) ORDER BY pid",
        identity::keys_sql(identity::IDENTITY),
        identity::keys_sql(identity::ADDRESS)
    );
    let mut peers = Vec::new();
    for row in database.query(OPERATION, &sql, &[]).await? {
        let location = format!("server process {}", row.get::<_, i32>(2));
        let connector = identity::decode(row.get(3));
        let address = identity::decode_address(row.get(4));
        peers.push(to_peer(&row, location, connector, address));
    }
    let Some(lease_table) = lease_table else {
        return Ok(peers);
    };
    let sql = format!(
        "SELECT tables, 0 <> ANY (parts), host FROM {}
             WHERE expires_at > pg_catalog.clock_timestamp() ORDER BY started_at",
        quoted(lease_table)
    );
    for row in database.query(OPERATION, &sql, &[]).await? {
        let holder = LeaseHolder::parse(row.get(2));
        let location = format!("host {}", holder.instance);
        peers.push(to_peer(&row, location, holder.connector, holder.address));
    }
    Ok(peers)
}

fn to_peer(
    row: &Row,
    location: String,
    connector: Option<ConnectorIdentity>,
    address: Option<ReplicaAddress>,
) -> Peer {
    let tables: Vec<u32> = row.get(0);
    Peer {
        location,
        connector,
        address,
        tables: tables.into_iter().map(RelationId).collect(),
        has_claim: row.get(1),
    }
}
