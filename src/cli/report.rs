//! `outboxd report`: collects diagnostics for a support request.
//!
//! The report is meant to be pasted, so it has the same form on a terminal as in a file.

use std::path::PathBuf;

use clap::Args;

use super::config_args::ConfigArgs;
use super::http_client::http_get;
use super::verdict::InstanceArgs;
use super::{Exit, Terminal, block_on, check, explain, print_error, print_verbatim, version};
use crate::config::Connector;
use crate::driver;

/// `outboxd report`
#[derive(Debug, Args)]
pub(super) struct ReportArgs {
    /// Connector configuration files. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connectors: Vec<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    #[command(flatten)]
    instance: InstanceArgs,
}

impl ReportArgs {
    pub(super) fn execute(self) -> Exit {
        print_verbatim(&format_args!(
            "outboxd {} on {} {}\n",
            version(),
            std::env::consts::OS,
            std::env::consts::ARCH
        ));
        let connectors = match self.sources.connectors(self.connectors.clone()) {
            Ok(connectors) => connectors,
            Err(error) => return print_error(&error, Exit::Usage),
        };
        let exit_codes = connectors
            .into_iter()
            .map(|connector| self.print_connector(connector));
        exit_codes
            .max_by_key(|exit| *exit as u8)
            .unwrap_or(Exit::Usage)
    }

    fn print_connector(&self, connector: PathBuf) -> Exit {
        print_verbatim(&format_args!("# Configuration {}\n", connector.display()));
        match self.sources.explain(Some(connector.clone())) {
            Ok(explanation) => print_verbatim(&explain::format_explanation(&explanation)),
            Err(errors) => return print_error(&errors, Exit::Usage),
        }
        let config = match self.sources.load(Some(connector)) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        match block_on(self.print_diagnostics(&config)) {
            Ok(()) => Exit::Clean,
            Err(error) => print_error(&error, Exit::Failed),
        }
    }

    async fn print_diagnostics(&self, config: &Connector) {
        print_verbatim(&"# Check results\n");
        let findings = Box::pin(driver::check_connector(config, &Terminal)).await;
        findings
            .iter()
            .for_each(|finding| print_verbatim(&check::format_finding(finding)));
        let driver = driver::select(config);
        print_verbatim(&format_args!("# {}\n", driver.wording().status_heading));
        match driver.status(false, &Terminal).await {
            Ok(summary) => print_verbatim(&summary.details),
            Err(error) => print_verbatim(&format_args!("unknown: {}\n", error.message())),
        }
        print_verbatim(&"# Running process\n");
        match self.instance.address(config) {
            None => {
                print_verbatim(&"skipped: no HTTP address is configured; specify one with --http")
            }
            Some(http_address) => match fetch_report(&http_address, &self.sources) {
                Ok(report) => print_verbatim(&report),
                Err(error) => {
                    print_verbatim(&format_args!("unavailable at {http_address}: {error}"))
                }
            },
        }
    }
}

/// Fetches `/report` from the process at `http_address` and returns it as pretty-printed JSON.
fn fetch_report(http_address: &str, sources: &ConfigArgs) -> anyhow::Result<String> {
    let url = format!("http://{http_address}/report");
    let (status, body) = http_get(&url, &sources.environment()?)?;
    anyhow::ensure!((200..300).contains(&status), "HTTP status {status}");
    let report: serde_json::Value = serde_json::from_str(&body)?;
    Ok(serde_json::to_string_pretty(&report)?)
}
