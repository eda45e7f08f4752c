//! Combines the findings about a connector's source and sink.

use super::checklist::check_checklist;
use super::interface::check_guarantee;
use super::unlisted::check_unlisted_tables;
use super::{Output, select};
use crate::config::Connector;
use crate::model::finding::Finding;
use crate::relay::findings::{check_messages, check_with_sink};

/// Checks the database and the broker independently, so that one failure does not hide another.
pub(crate) async fn check_connector(config: &Connector, output: &dyn Output) -> Vec<Finding> {
    let driver = select(config);
    let database = async {
        let (mut findings, sample) = driver.check(output).await;
        if !findings.iter().any(Finding::is_failure) {
            findings.extend(check_unlisted_tables(config).await.findings);
        }
        (findings, sample)
    };

    let (mut findings, guarantee) = tokio::join!(
        check_with_sink(config, driver.cleanup_after(), database),
        check_guarantee(config, &*driver)
    );
    findings.extend(guarantee.findings);
    if let Some(config) = config.wal() {
        let of_messages = Box::pin(check_messages(config, &findings)).await;
        findings.extend(of_messages);
    }
    findings.extend(check_checklist(config));

    if findings.iter().any(Finding::is_failure) {
        findings.retain(|finding| !finding.may_be_consequence);
    }
    findings
}
