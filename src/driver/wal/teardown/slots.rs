//! The replication slots in a teardown's inventory.

use std::rc::Rc;

use crate::driver::postgres::teardown::Sessions;
use crate::driver::teardown::{Inventory, Removal};
use crate::model::SlotName;
use crate::source::postgres::{Database, SlotFacts, SourceError};

/// Returns whether another session may create the slot. If it `should_claim`, none may from now on.
pub(super) async fn is_claimed(
    database: &Database,
    slot: &SlotName,
    should_claim: bool,
) -> Result<bool, SourceError> {
    if !should_claim {
        return Ok(database.slot_claimant(slot).await?.is_some());
    }
    match database.claim_slot(slot).await {
        Err(SourceError::NotYet(_)) => Ok(true),
        outcome => outcome.map(|()| false),
    }
}

/// Returns a slot, and those that outboxd creates beside it, as far as this database has them.
pub(super) async fn find_slots(
    database: &Database,
    slot: &SlotName,
) -> Result<Vec<(SlotName, SlotFacts)>, SourceError> {
    let mut slots = Vec::new();
    for name in [
        slot.clone(),
        slot.holding(),
        slot.recovery(),
        slot.conversion_copy(),
    ] {
        let facts = database.slot_facts(&name).await?;
        let facts = facts.filter(SlotFacts::is_in_this_database);
        slots.extend(facts.map(|facts| (name, facts)));
    }
    Ok(slots)
}

/// Returns why the configured slot is not proven to be only this connector's.
pub(super) const fn doubt_about_slot(
    is_recorded: bool,
    has_later_reader: bool,
    has_debezium_offset: bool,
) -> Option<&'static str> {
    if !is_recorded {
        Some("nothing shows that outboxd has created or read it")
    } else if has_later_reader {
        Some("something else has moved it since outboxd stopped, or outboxd was killed")
    } else if has_debezium_offset {
        Some("Debezium has an offset for it")
    } else {
        None
    }
}

/// Adds the slot's removal, or keeps the slot if there is a `doubt` about whose it is.
pub(super) fn add_slot(
    sessions: &Rc<Sessions>,
    name: &SlotName,
    facts: &SlotFacts,
    doubt: Option<&str>,
    inventory: &mut Inventory,
) {
    let what = format!("replication slot {name}");
    if facts.active {
        let holder = facts.holder.as_ref();
        let process = holder.map(|holder| format!(" by server process {}", holder.pid));
        inventory.add_use(format!(
            "{what} is in use{}; stop its reader first",
            process.unwrap_or_default()
        ));
    }

    let sql = drop_slot_sql(name);
    if let Some(doubt) = doubt {
        let reason = format!(
            "{doubt}. It retains WAL until the disk is full, so unless something reads it:"
        );
        inventory.keep(what, &reason, Some(sql));
        return;
    }

    let sessions = Rc::clone(sessions);
    let name = name.clone();
    let action = async move {
        let drop_slot = async |database: &Database| database.drop_slot(&name).await;
        sessions.run(drop_slot).await
    };
    inventory.remove(Removal::new(what, action).with_sql(sql));
}

pub(super) fn drop_slot_sql(name: &SlotName) -> String {
    format!("SELECT pg_drop_replication_slot('{name}');")
}
