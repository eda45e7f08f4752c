//! Combines the findings about a connector's source and sink.

use super::{Output, SourceDriver, select};
use crate::config::{Connector, Settings};
use crate::model::finding::Finding;
use crate::relay::findings::{self, GuaranteeReport, Outlook, check_with_sink};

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

/// Tests what exactly-once delivery needs, if it is requested.
pub(super) async fn check_guarantee(
    config: &Settings,
    driver: &dyn SourceDriver,
) -> GuaranteeReport {
    let was_provided = driver.has_delivered_exactly_once();
    Box::pin(findings::check_exactly_once(
        config,
        driver.guarantee(),
        was_provided,
    ))
    .await
}
