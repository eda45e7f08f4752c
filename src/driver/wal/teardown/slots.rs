//! The replication slots in a teardown's inventory.

use std::rc::Rc;

use super::decision::{Decision, Doubt, Obstacle};
use crate::driver::postgres::teardown::Sessions;
use crate::driver::teardown::{Inventory, Removal};
use crate::model::SlotName;
use crate::relay::WalStore;
use crate::source::postgres::{Database, SlotFacts, SourceError, ignore_deferrable_error};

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

/// Adds the slot as what is removed, what stays, or the reason for a refusal.
pub(super) fn add_slot(
    sessions: &Rc<Sessions>,
    store: &WalStore,
    name: &SlotName,
    facts: &SlotFacts,
    decision: Decision,
    inventory: &mut Inventory,
) {
    let what = format!("replication slot {name}");
    let sql = format!("SELECT pg_drop_replication_slot('{name}');");
    match decision {
        Decision::Remove => {
            let sessions = Rc::clone(sessions);
            let store = store.clone();
            let name = name.clone();
            let action = async move {
                // A store that refuses this, other than for a lock, could not take the verdict for a repair either.
                let retire = async |database: &Database| store.retire(database).await;
                match sessions.run(retire).await {
                    Err(error) if error.sqlstate() == Some("55P03") => return Err(error),
                    result => ignore_deferrable_error(result)?,
                }

                let drop_slot = async |database: &Database| database.drop_slot(&name).await;
                sessions.run(drop_slot).await
            };
            inventory.remove(Removal::new(what, action).with_sql(sql));
        }
        Decision::Keep(doubt) => {
            let reason = format!(
                "{}. It retains WAL until the disk is full. If nothing needs it or the events that wait in it, \
                 drop it, and run this again with --discard-pending:",
                describe(doubt)
            );
            inventory.leave(what, &reason, Some(sql));
        }
        Decision::Refuse(Obstacle::Active) => {
            let holder = facts.holder.as_ref();
            let process = holder.map(|holder| format!(" by server process {}", holder.pid));
            inventory.add_use(format!(
                "{what} is in use{}; stop its reader first",
                process.unwrap_or_default()
            ));
            inventory.leave(what, "it is being read", None);
        }
        Decision::Refuse(Obstacle::UnreadableStore) => {
            inventory.add_use(format!(
                "it is unknown whose {what} is, because the offsets topic cannot be read; run this again once \
                 it can. If nothing needs the slot or the events that wait in it, drop it with:\n    {sql}"
            ));
            inventory.leave(what, "it is unknown whose it is", None);
        }
    }
}

const fn describe(doubt: Doubt) -> &'static str {
    match doubt {
        Doubt::NoStore => {
            "nothing shows whose it is, because the role owns no publication and the settings name no offsets \
             topic (a worker's settings need --worker)"
        }
        Doubt::NotOnRecord => "nothing shows that outboxd has created or read it",
        Doubt::DebeziumsOffset => "its latest offset is Debezium's",
        Doubt::ReadByAnother => "something else has read it, and outboxd never has",
        Doubt::MovedAfterStop => "something else has moved it since outboxd stopped",
        Doubt::OffsetOutOfReach => {
            "Debezium may have taken it over: outboxd has recorded no clean stop, and does not read the store \
             that the settings give Debezium for its offsets"
        }
        Doubt::OffsetUnread => {
            "Debezium may have taken it over: outboxd has recorded no clean stop, and cannot read the topics \
             that might have Debezium's offset"
        }
    }
}
