//! The statements that replace a slot with a pgoutput slot of the same name.

use postgres_protocol::escape::escape_literal;

use super::publication::wrap_in_do_block;
use crate::model::SlotName;
use crate::source::postgres::{Database, SlotFacts, SourceError};

const OPERATION: &str = "converting the replication slot";

impl SlotFacts {
    /// Returns whether outboxd can read a copy of the slot, but not the slot itself. A copy can have
    /// another plug-in, and does not inherit `two_phase`.
    pub(crate) fn needs_conversion(&self) -> bool {
        let is_usable = self.is_in_this_database() && !self.temporary && !self.is_lost();
        is_usable && (self.plugin.as_deref() != Some("pgoutput") || self.two_phase)
    }

    pub(crate) fn is_in_this_database(&self) -> bool {
        self.database.as_ref() == Some(&self.here)
    }
}

/// Creates the lasting [copy](SlotName::conversion_copy) of a slot.
pub(crate) async fn create_conversion_copy(
    database: &Database,
    slot: &SlotName,
) -> Result<(), SourceError> {
    let copy = slot.conversion_copy();
    let sql = "SELECT pg_catalog.pg_copy_logical_replication_slot($1::text::name, $2::text::name, false, 'pgoutput')";
    database
        .query(OPERATION, sql, &[&slot.as_str(), &copy.as_str()])
        .await?;
    Ok(())
}

/// Drops the slot if it exists, and creates it from its lasting copy.
///
/// # Errors
/// Fails and keeps the slot if it is in use, or if the copy is missing, lost or further ahead.
pub(crate) async fn replace_with_conversion_copy(
    database: &Database,
    slot: &SlotName,
) -> Result<(), SourceError> {
    let copy = escape_literal(slot.conversion_copy().as_str());
    let slot = escape_literal(slot.as_str());

    // Slots are not transactional, but one statement leaves the name free for the shortest time.
    let sql = wrap_in_do_block(&format!(
        "BEGIN
  PERFORM pg_catalog.pg_drop_replication_slot(s.slot_name)
  FROM pg_catalog.pg_replication_slots s JOIN pg_catalog.pg_replication_slots c USING (database)
  WHERE s.slot_name = {slot} AND c.slot_name = {copy} AND c.wal_status <> 'lost'
    AND c.confirmed_flush_lsn <= s.confirmed_flush_lsn;
  PERFORM pg_catalog.pg_copy_logical_replication_slot({copy}::name, {slot}::name, false);
END"
    ));
    database.execute(OPERATION, &sql).await
}

/// Returns the slot of another plug-in from which this one was copied by hand, under the name that
/// releases up to 0.1.4 advised or at the same position. A copy that has passed it is in use, and
/// must not be sent back to it.
pub(super) async fn find_original_slot(
    database: &Database,
    slot: &SlotName,
) -> Result<Option<String>, SourceError> {
    let sql = "SELECT o.slot_name::text
               FROM pg_catalog.pg_replication_slots s JOIN pg_catalog.pg_replication_slots o USING (database)
               WHERE s.slot_name = $1 AND s.plugin = 'pgoutput' AND o.plugin <> 'pgoutput' AND NOT o.temporary
                 AND s.confirmed_flush_lsn <= o.confirmed_flush_lsn AND o.wal_status <> 'lost'
                 AND (s.slot_name = left(o.slot_name, 54) || '_pgoutput' OR s.confirmed_flush_lsn = o.confirmed_flush_lsn)";
    let rows = database
        .query(
            "looking for slots of other plug-ins",
            sql,
            &[&slot.as_str()],
        )
        .await?;
    Ok(rows.first().map(|row| row.get(0)))
}
