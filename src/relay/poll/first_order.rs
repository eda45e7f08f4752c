//! Makes a first start wait for the user's choice of an order that a table does not record (rule R3).

use crate::config::PollConfig;
use crate::model::finding::Finding;
use crate::relay::error::Failure;
use crate::source::advisory::advise;
use crate::source::poll::interface::{Inspection, PollSession};

/// Adds a finding for each table whose pending rows would be sent in an order that nobody has chosen.
pub(super) async fn check_first_order(
    session: &dyn PollSession,
    config: PollConfig<'_>,
    inspection: &mut Inspection,
) -> Result<(), Failure> {
    let is_chosen =
        !config.mapping.order_by.is_empty() || config.polling.queue.columns.order.is_some();
    if is_chosen || inspection.findings.iter().any(Finding::is_failure) {
        return Ok(());
    }

    for table in &inspection.tables {
        let subject = format!("the order of the rows in table {}", table.name());
        let result = session.check_first_order(table).await;
        inspection.findings.extend(advise(subject, result)?);
    }
    Ok(())
}
