//! Decoder for version 1 of the `pgoutput` protocol.
//!
//! Each XLogData contains one message (PostgreSQL documentation, "Logical Replication Message
//! Formats"; server source `replication/logical/proto.c`).
//!
//! The decoder performs no I/O, and messages borrow from the input. Allocations are bounded by the
//! input size, regardless of the counts and lengths that the input declares.

pub(crate) mod cursor;
mod message;
#[cfg(test)]
mod oracle;
#[cfg(test)]
mod tests;

pub use cursor::DecodeError;
pub use message::{Begin, Commit, LogicalMessage, Message, OldRow, Timestamp, Xid};

use cursor::MessageCursor;

use crate::model::{Column, Relation, RelationId, Row, TableName, TypeOid, Value};

/// The schema that the server abbreviates to an empty name (`logicalrep_write_namespace`).
const PG_CATALOG: &str = "pg_catalog";

/// Decodes the message in one XLogData payload.
///
/// # Errors
/// Fails unless the bytes are exactly one protocol version 1 message with text values.
pub fn decode(message: &[u8]) -> Result<Message<'_>, DecodeError> {
    let (kind, mut cursor) = MessageCursor::new(message)?;
    let needs_protocol = |version, name| {
        Err(DecodeError::NeedsProtocol {
            kind,
            name,
            version,
        })
    };

    let message = match kind {
        b'B' => parse_begin(&mut cursor),
        b'C' => parse_commit(&mut cursor),
        b'M' => parse_logical_message(&mut cursor),
        b'O' => parse_origin(&mut cursor),
        b'R' => parse_relation(&mut cursor),
        b'Y' => parse_type(&mut cursor),
        b'I' => parse_insert(&mut cursor),
        b'U' => parse_update(&mut cursor),
        b'D' => parse_delete(&mut cursor),
        b'T' => parse_truncate(&mut cursor),
        b'S' => needs_protocol(2, "Stream Start"),
        b'E' => needs_protocol(2, "Stream Stop"),
        b'c' => needs_protocol(2, "Stream Commit"),
        b'A' => needs_protocol(2, "Stream Abort"),
        b'b' => needs_protocol(3, "Begin Prepare"),
        b'P' => needs_protocol(3, "Prepare"),
        b'K' => needs_protocol(3, "Commit Prepared"),
        b'r' => needs_protocol(3, "Rollback Prepared"),
        b'p' => needs_protocol(3, "Stream Prepare"),
        _ => Err(DecodeError::UnknownKind { kind }),
    }?;

    cursor.expect_end()?;
    Ok(message)
}

// === Message parsers, with fields in wire order ===

fn parse_begin<'a>(cursor: &mut MessageCursor<'a>) -> Result<Message<'a>, DecodeError> {
    Ok(Message::Begin(Begin {
        final_lsn: cursor.lsn()?,
        commit_time: cursor.timestamp()?,
        xid: Xid(cursor.u32("transaction id")?),
    }))
}

fn parse_commit<'a>(cursor: &mut MessageCursor<'a>) -> Result<Message<'a>, DecodeError> {
    // No flags are defined. A future flag could change the meaning of a commit, so reject it as the
    // server's own reader does (`logicalrep_read_commit`).
    cursor.expect_byte(0, "commit flags to be 0")?;
    Ok(Message::Commit(Commit {
        commit_lsn: cursor.lsn()?,
        end_lsn: cursor.lsn()?,
        commit_time: cursor.timestamp()?,
    }))
}

fn parse_logical_message<'a>(cursor: &mut MessageCursor<'a>) -> Result<Message<'a>, DecodeError> {
    Ok(Message::Logical(LogicalMessage {
        transactional: cursor.u8("message flags")? & 1 != 0,
        end_lsn: cursor.lsn()?,
        prefix: cursor.string("message prefix")?,
        content: cursor.length_prefixed_bytes("message content")?,
    }))
}

fn parse_origin<'a>(cursor: &mut MessageCursor<'a>) -> Result<Message<'a>, DecodeError> {
    Ok(Message::Origin {
        commit_lsn: cursor.lsn()?,
        name: cursor.string("origin name")?,
    })
}

fn parse_relation<'a>(cursor: &mut MessageCursor<'a>) -> Result<Message<'a>, DecodeError> {
    let id = parse_relation_id(cursor)?;
    let table = TableName {
        schema: parse_schema(cursor)?.to_owned(),
        name: cursor.string("table name")?.to_owned(),
    };
    let replica_identity = cursor.u8("replica identity")?;
    let columns = (0..cursor.u16("column count")?)
        .map(|_| parse_column(cursor))
        .collect::<Result<_, _>>()?;

    Ok(Message::Relation {
        relation: Relation { id, table, columns },
        replica_identity,
    })
}

fn parse_column(cursor: &mut MessageCursor<'_>) -> Result<Column, DecodeError> {
    let is_key = cursor.u8("column flags")? & 1 != 0;
    Ok(Column {
        name: cursor.string("column name")?.to_owned(),
        type_oid: parse_type_oid(cursor)?,
        type_modifier: cursor.i32("type modifier")?,
        is_key,
    })
}

fn parse_type<'a>(cursor: &mut MessageCursor<'a>) -> Result<Message<'a>, DecodeError> {
    Ok(Message::Type {
        oid: parse_type_oid(cursor)?,
        schema: parse_schema(cursor)?,
        name: cursor.string("type name")?,
    })
}

fn parse_insert<'a>(cursor: &mut MessageCursor<'a>) -> Result<Message<'a>, DecodeError> {
    let relation = parse_relation_id(cursor)?;
    cursor.expect_byte(b'N', "row tag N")?;
    let row = parse_row(cursor)?;
    Ok(Message::Insert { relation, row })
}

fn parse_update<'a>(cursor: &mut MessageCursor<'a>) -> Result<Message<'a>, DecodeError> {
    let relation = parse_relation_id(cursor)?;
    let old = match cursor.u8("row tag")? {
        b'N' => None,
        b'K' => Some(Box::new(OldRow::Key(parse_row(cursor)?))),
        b'O' => Some(Box::new(OldRow::Full(parse_row(cursor)?))),
        _ => return Err(cursor.unexpected_byte_error("row tag K, O or N")),
    };

    // Without an old row, the new row's tag was the one read above.
    if old.is_some() {
        cursor.expect_byte(b'N', "row tag N")?;
    }
    let new = parse_row(cursor)?;
    Ok(Message::Update { relation, old, new })
}

fn parse_delete<'a>(cursor: &mut MessageCursor<'a>) -> Result<Message<'a>, DecodeError> {
    let relation = parse_relation_id(cursor)?;
    let old = match cursor.u8("row tag")? {
        b'K' => OldRow::Key(parse_row(cursor)?),
        b'O' => OldRow::Full(parse_row(cursor)?),
        _ => return Err(cursor.unexpected_byte_error("row tag K or O")),
    };
    Ok(Message::Delete { relation, old })
}

fn parse_truncate<'a>(cursor: &mut MessageCursor<'a>) -> Result<Message<'a>, DecodeError> {
    let count = cursor.u32("relation count")?;
    let flags = cursor.u8("truncate flags")?;
    let relations = (0..count)
        .map(|_| parse_relation_id(cursor))
        .collect::<Result<_, _>>()?;

    Ok(Message::Truncate {
        relations,
        cascade: flags & 1 != 0,
        restart_identity: flags & 2 != 0,
    })
}

/// Parses TupleData.
fn parse_row<'a>(cursor: &mut MessageCursor<'a>) -> Result<Row<'a>, DecodeError> {
    let count = cursor.u16("column count")?;

    // The values go straight into the row, so an error ends the iterator and is returned afterwards.
    let mut failure = None;
    let row = Row::new((0..count).map_while(|_| match parse_value(cursor) {
        Ok(value) => Some(value),
        Err(error) => {
            failure = Some(error);
            None
        }
    }));
    failure.map_or(Ok(row), Err)
}

fn parse_value<'a>(cursor: &mut MessageCursor<'a>) -> Result<Value<'a>, DecodeError> {
    match cursor.u8("value tag")? {
        b'n' => Ok(Value::Null),
        b'u' => Ok(Value::Unchanged),
        b't' => Ok(Value::Text(cursor.length_prefixed_bytes("column value")?)),
        b'b' => Err(cursor.binary_value_error()),
        _ => Err(cursor.unexpected_byte_error("value tag n, u or t")),
    }
}

fn parse_relation_id(cursor: &mut MessageCursor<'_>) -> Result<RelationId, DecodeError> {
    cursor.u32("relation id").map(RelationId)
}

fn parse_type_oid(cursor: &mut MessageCursor<'_>) -> Result<TypeOid, DecodeError> {
    cursor.u32("type id").map(TypeOid)
}

fn parse_schema<'a>(cursor: &mut MessageCursor<'a>) -> Result<&'a str, DecodeError> {
    let schema = cursor.string("schema name")?;
    Ok(if schema.is_empty() {
        PG_CATALOG
    } else {
        schema
    })
}
