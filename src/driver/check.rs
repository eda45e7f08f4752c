//! Combines the findings about a connector's source and sink.

use super::{Output, select};
use crate::config::Connector;
use crate::relay::findings::{self, Finding, check_with_sink};

/// Checks the database and the broker independently, so that one failure does not hide another.
pub(crate) async fn check_connector(config: &Connector, output: &dyn Output) -> Vec<Finding> {
    let driver = select(config);
    let (mut findings, guarantee) = tokio::join!(
        check_with_sink(config, driver.cleanup_after(), driver.check(output)),
        Box::pin(findings::check_exactly_once(config.mode()))
    );
    findings.extend(guarantee.findings);
    findings
}
