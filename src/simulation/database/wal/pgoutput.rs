//! The messages of a walsender (PostgreSQL documentation, "Logical Replication Message Formats").

use std::collections::BTreeSet;

use serde_json::json;

use super::facts::OUTBOXES;
use super::state::{RECORD_BYTES, Transaction};
use crate::model::Relation;
use crate::simulation::oracle::{EventForm, Row};
use crate::simulation::world::CURRENT;

pub(super) const COPY_DONE: &[u8] = b"c\0\0\0\x04";

fn copy_data(fields: &[&[u8]]) -> Vec<u8> {
    let body = fields.concat();
    [&b"d"[..], &(body.len() as u32 + 4).to_be_bytes(), &body].concat()
}

fn wal_data(start: u64, message: &[&[u8]]) -> Vec<u8> {
    // The time of sending shows the relay how old the transaction is.
    let world = CURRENT.with_borrow(std::sync::Weak::upgrade).unwrap();
    let sent = (world.elapsed().as_micros() as i64).to_be_bytes();
    copy_data(&[
        b"w",
        &start.to_be_bytes(),
        &[0; 8],
        &sent,
        &message.concat(),
    ])
}

pub(super) fn keepalive(position: u64, requests_reply: bool) -> Vec<u8> {
    let reply = [u8::from(requests_reply)];
    copy_data(&[b"k", &position.to_be_bytes(), &[0; 8], &reply])
}

fn describe(relation: &Relation) -> Vec<u8> {
    let mut columns = (relation.columns.len() as u16).to_be_bytes().to_vec();
    for column in &relation.columns {
        // With REPLICA IDENTITY FULL, every column is flagged.
        columns.extend(format!("\x01{}\0", column.name).bytes());
        columns.extend(column.type_oid.0.to_be_bytes());
        columns.extend(column.type_modifier.to_be_bytes());
    }
    let name = format!("{}\0{}\0f", relation.table.schema, relation.table.name);
    let id = relation.id.0.to_be_bytes();
    wal_data(0, &[b"R", &id, name.as_bytes(), &columns])
}

fn tuple(row: &Row) -> Vec<u8> {
    let mut tuple = 4_u16.to_be_bytes().to_vec();
    for value in row.values() {
        let length = (value.len() as u32).to_be_bytes();
        tuple.extend_from_slice(&[b"t", &length[..], value.as_bytes()].concat());
    }
    tuple
}

/// Encodes the change that has these events.
fn change(events: &[(u64, Row)]) -> Vec<u8> {
    let (lsn, row) = &events[0];
    let table = OUTBOXES[row.table].table.id.0.to_be_bytes();
    let first = tuple(row);
    match (row.form, events.get(2)) {
        (_, Some((_, new))) => wal_data(*lsn, &[b"U", &table, b"O", &first, b"N", &tuple(new)]),
        (EventForm::OldRow, _) => wal_data(*lsn, &[b"D", &table, b"O", &first]),
        (EventForm::Update, _) => wal_data(*lsn, &[b"U", &table, b"N", &first]),
        _ => wal_data(*lsn, &[b"I", &table, b"N", &first]),
    }
}

/// Encodes a logical decoding message. Unlike a row, it has the position at which its record ends.
fn logical_message(end: u64, event: &Row) -> Vec<u8> {
    let [id, route, key, payload] = event.values();
    let content = json!({"id": id, "aggregatetype": route, "aggregateid": key, "payload": payload});
    let content = content.to_string().into_bytes();

    let head = [b'M', u8::from(event.form == EventForm::Message)];
    let length = (content.len() as u32).to_be_bytes();
    wal_data(
        end,
        &[&head, &end.to_be_bytes(), b"outbox\0", &length, &content],
    )
}

/// Returns the messages of a transaction, and describes each table before its first row in a stream.
pub(super) fn transaction(
    transaction: &Transaction,
    described: &mut BTreeSet<usize>,
) -> Vec<Vec<u8>> {
    let (commit, end) = (transaction.commit, transaction.commit + RECORD_BYTES);
    if let [(_, event)] = &transaction.rows[..]
        && event.form == EventForm::NonTransactionalMessage
    {
        return vec![logical_message(end, event)];
    }

    let (lsn, time) = (commit.to_be_bytes(), transaction.time.to_be_bytes());
    let begin: [&[u8]; 4] = [b"B", &lsn, &time, &transaction.xid.to_be_bytes()];
    let mut messages = vec![wal_data(transaction.rows[0].0, &begin)];
    for events in transaction
        .rows
        .chunk_by(|_, (_, next)| next.form.continues_change())
    {
        let (lsn, row) = &events[0];
        if row.form == EventForm::Message {
            messages.push(logical_message(lsn + RECORD_BYTES, row));
            continue;
        }
        if described.insert(row.table) {
            messages.push(describe(&OUTBOXES[row.table].relation()));
        }
        messages.push(change(events));
    }
    messages.push(wal_data(end, &[b"C\0", &lsn, &end.to_be_bytes(), &time]));
    messages
}
