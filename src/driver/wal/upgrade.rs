//! The steps of a major upgrade, which `status --for-upgrade` prints once nothing is pending.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use crate::model::Operations;
use crate::source::postgres::{
    SlotRecord, SourceOptions, slot_creation_sql, slot_mark, wrap_in_do_block,
};

/// The first version from which `pg_upgrade` can preserve a slot.
const PRESERVES_SLOTS: i32 = 170_000;

/// Describes the steps for a slot that has no event up to the position `checked`.
pub(super) fn describe_steps(
    source: &SourceOptions,
    wanted: Operations,
    checked: &str,
    note: Option<&str>,
    version: i32,
) -> String {
    let slot = &source.slot;
    let preservation = if version < PRESERVES_SLOTS {
        "pg_upgrade cannot preserve the slot from this version."
    } else {
        "Your own pg_upgrade preserves the slot, and needs nothing more. Skip the two statements below for it."
    };
    let create_slot = slot_creation_sql(source);

    format!(
        "
Safe to upgrade: nothing is pending, provided that there are no further writes, and that you follow these steps.

1. Run this as the publication's owner or a superuser, just before you stop the server:

{}

2. Upgrade. {preservation}
   Otherwise, as on a managed server, drop the slot before the upgrade:

SELECT pg_drop_replication_slot('{slot}');

   and create it again afterwards, before writes resume:

{create_slot}

3. Start outboxd.",
        preparation_sql(source, wanted, checked, note)
    )
}

/// Returns the statement that announces the upgrade to gap detection, and that moves the slot past the
/// transactions without events. `pg_upgrade` refuses a slot that has any, even outboxd's last comment.
///
/// It looks for further events, which include updates of a key, before each of these two steps.
fn preparation_sql(
    source: &SourceOptions,
    wanted: Operations,
    checked: &str,
    note: Option<&str>,
) -> String {
    let slot = &source.slot;
    let name = source.publication.as_str();
    let comment = match note {
        Some(note) => format!(
            "concat_ws('; ', obj_description(oid, 'pg_publication'), {})",
            escape_literal(note)
        ),
        None => format!(
            r"regexp_replace(
               obj_description(oid, 'pg_publication'), '({} [^;]* system=)[0-9]+', E'\\1{}')",
            slot_mark(slot),
            SlotRecord::UPGRADE
        ),
    };

    // The operations of an outbox that is created meanwhile are events too.
    let wanted = wanted.union(source.tables.expected_operations());
    let event_types = String::from_iter(wanted.message_types().map(|kind| format!("'{kind}', ")));

    wrap_in_do_block(&format!(
        r"DECLARE wal_end pg_lsn;
BEGIN
  FOR pass IN 1..2 LOOP
    wal_end := pg_current_wal_flush_lsn();
    IF EXISTS (SELECT FROM pg_logical_slot_peek_binary_changes('{slot}', wal_end, NULL,
                 'proto_version', '1', 'publication_names', {names}, 'messages', 'true')
               GROUP BY xid::text HAVING max(lsn) > '{checked}' AND bool_or(chr(get_byte(data, 0)) IN ({event_types}'M')
                 OR get_byte(data, 0) = ascii('U') AND substring(data FROM 6 FOR 1) = 'K')) THEN
      RAISE 'There have been further writes. Stop them, let outboxd catch up, and check again.';
    END IF;
    EXIT WHEN pass = 2;
    EXECUTE (SELECT format('COMMENT ON PUBLICATION %I IS %L', pubname, {comment})
             FROM pg_publication WHERE pubname = {publication});
    COMMIT;
  END LOOP;
  PERFORM pg_replication_slot_advance('{slot}', wal_end);
END",
        publication = escape_literal(name),
        names = escape_literal(&escape_identifier(name)),
    ))
}
