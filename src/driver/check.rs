//! Combines the findings about a connector's source and sink.

use super::interface::check_guarantee;
use super::{Output, select};
use crate::config::Connector;
use crate::model::finding::Finding;
use crate::relay::findings::{Outlook, check_with_sink};

/// Checks the database and the broker independently, so that one failure does not hide another.
pub(crate) async fn check_connector(config: &Connector, output: &dyn Output) -> Vec<Finding> {
    let driver = select(config);
    let (mut findings, guarantee) = tokio::join!(
        check_with_sink(config, driver.cleanup_after(), driver.check(output)),
        check_guarantee(config, &*driver)
    );
    findings.extend(guarantee.findings);

    if findings.iter().any(Finding::is_failure) {
        findings.retain(|finding| !finding.may_be_consequence);
    }
    findings
}

/// Returns whether `run` would fall back from exactly-once delivery.
pub(crate) async fn would_fall_back(config: &Connector) -> bool {
    check_guarantee(config, &*select(config)).await.outlook == Outlook::AtLeastOnce
}
