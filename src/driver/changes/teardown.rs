//! The inventory of a connector that reads a change log.

use std::rc::Rc;

use crate::driver::command::CommandError;
use crate::driver::teardown::{Inventory, Removal, TeardownRequest};
use crate::model::OldestEvent;
use crate::relay::StoredGaps;
use crate::relay::changes::{ChangeConfig, ChangeStatus, ChangeTraces};
use crate::source::changes::ChangeSession;

pub(super) async fn take_inventory(
    config: &dyn ChangeConfig,
    request: &TeardownRequest,
) -> Result<Inventory, CommandError> {
    request.refuse_login()?;
    let traces = Box::pin(ChangeTraces::find(config, request.should_apply)).await?;
    let mut inventory = Inventory::default();
    if traces.is_claimed {
        inventory.add_use("an instance holds the connector's lock; stop it first".to_owned());
    }

    // The tables come last, because `setup` grants no DELETE, so an administrator may have to finish.
    inventory.add_topics(traces.topics);
    let session: Rc<dyn ChangeSession> = Rc::from(traces.session);
    for rows in traces.rows {
        let what = format!("the connector's rows in table {}", rows.table);
        let sql = rows.deletion.clone();
        let session = Rc::clone(&session);
        let action = async move { session.delete_rows(&rows).await };
        inventory.remove(Removal::new(what, action).with_sql(sql));
    }
    inventory.hold(session);

    if inventory.has_removals() && !traces.is_claimed {
        add_losses(config, &mut inventory).await;
    }
    Ok(inventory)
}

async fn add_losses(config: &dyn ChangeConfig, inventory: &mut Inventory) {
    match Box::pin(ChangeStatus::read(config)).await {
        Ok(status) => add_backlog(&status, inventory),
        Err(error) => inventory.add_unknown_backlog(error),
    }
    match StoredGaps::Changes(config).list().await {
        Ok(gaps) => inventory.add_gaps(&gaps),
        Err(error) => inventory.add_loss(format!("the stored gaps cannot be read: {error}")),
    }
}

fn add_backlog(status: &ChangeStatus, inventory: &mut Inventory) {
    let failure = status.problems.iter().find(|finding| finding.is_failure());
    match (status.oldest, status.pending, failure) {
        (_, Some(count @ 1..), _) => inventory.add_waiting(count),
        (OldestEvent::Recent(_) | OldestEvent::Late(_), ..) => inventory.add_waiting(1),
        (_, _, Some(failure)) => inventory.add_unknown_backlog(&failure.what),
        (OldestEvent::Unknown, ..) => inventory.add_unknown_backlog("see `outboxd status FILE`"),
        (OldestEvent::None, ..) => {}
    }
}
