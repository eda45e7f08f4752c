//! A connector for several tenants, and the Prometheus that watches it with the shipped rules.

use std::collections::BTreeSet;

use crate::log::tenants::fixture::Tenants;
use crate::support::eventually;
use crate::support::outboxd::{CommandOutput, Outboxd};
use crate::support::prometheus::Prometheus;
use crate::support::proxy::{Framing, Proxy};
use crate::support::services::Services;

const RULES: &str = include_str!("../../../../docker/prometheus/alerts.yml");
/// A week's restarts within minutes are a crash loop. The rule has its own tests.
const EXEMPT: &str = "OutboxdCrashLoop";

/// The fields are dropped in this order, so that the database is the last to go.
pub(super) struct Site {
    pub(super) active: Outboxd,
    prometheus: Prometheus,
    /// The scrape address, which stays the same for every process.
    address: Proxy,
    pub(super) tenants: Tenants,
}

impl Site {
    pub(super) async fn start(services: Services) -> Self {
        Self::start_with(services, RULES).await
    }

    /// The general pages are never pending, so here they fire without their five minutes.
    pub(super) async fn start_for_incidents(services: Services) -> Self {
        Self::start_with(
            services,
            &RULES
                .replace("[5m:5s]", "[1s:1s]")
                .replace("[375s:5s]", "[1s:1s]"),
        )
        .await
    }

    async fn start_with(services: Services, rules: &str) -> Self {
        let tenants = Tenants::create(services, 2).await;
        let active = tenants.setup.start().await;
        let address = active.wait_for_http_address().await;
        // The Kafka framing also forwards other protocols.
        let address = Proxy::with_target(&address, Framing::Kafka).await;
        let prometheus = Prometheus::start(&address.address(), rules).await;
        prometheus.wait_for_series("outboxd_ready == 1").await;
        Self {
            active,
            prometheus,
            address,
            tenants,
        }
    }

    /// Replaces the process with a clean stop.
    pub(super) async fn deploy(&mut self) {
        assert_eq!(self.active.stop().await, 0);
        self.replace().await;
    }

    pub(super) async fn kill(&mut self) {
        self.active.kill();
        self.replace().await;
    }

    async fn replace(&mut self) {
        self.active = self.tenants.setup.start().await;
        self.address
            .set_target(&self.active.wait_for_http_address().await);
    }

    pub(super) async fn run_command(&self, command: &str, arguments: &[&str]) -> CommandOutput {
        let address = self.active.wait_for_http_address().await;
        let arguments = [arguments, &["--http", &address]].concat();
        self.tenants.setup.run_command(command, &arguments)
    }

    /// Waits until the alerts that page, pending or firing, link to exactly these runbooks.
    pub(super) async fn wait_for_pages(&self, runbooks: &[&str]) {
        let expected =
            BTreeSet::from_iter(runbooks.iter().map(|it| format!("docs/runbooks/{it}.md")));
        eventually(&format!("the pages are {runbooks:?}"), async || {
            let rules = self.prometheus.rules().await;
            let paging = rules
                .iter()
                .filter(|it| it["labels"]["severity"] == "page" && it["name"] != EXEMPT);
            let alerts = paging.flat_map(|rule| rule["alerts"].as_array().expect("alerts"));
            let links = alerts.filter_map(|alert| alert["annotations"]["runbook_url"].as_str());
            (BTreeSet::from_iter(links.map(str::to_owned)) == expected).then_some(())
        })
        .await;
    }

    /// Waits until outboxd has examined the step and is delivering, with nothing left to close.
    pub(super) async fn assert_settles(&self, step: &str) {
        println!("after: {step}");
        // The gaps are checked after the slot, so the second observation follows a whole check.
        for _ in 0..2 {
            let observed = async || {
                self.active
                    .metric("outboxd_slot_observed_timestamp_seconds")
                    .await
            };
            let last = observed().await;
            eventually("the periodic check runs", async || {
                observed().await.filter(|it| Some(*it) != last)
            })
            .await;
        }
        self.tenants.database.wait_for_confirmed_lsn().await;
        eventually("no gap is open", async || {
            let overview = self.active.overview().await;
            let problems = overview["problems"].as_array().expect("a list of problems");
            assert!(
                problems.iter().all(|it| it["cause"] != "gap_open"),
                "{problems:?}"
            );
            (overview["ok"] == true && overview["gaps"].as_array()?.is_empty()).then_some(())
        })
        .await;
        self.wait_for_pages(&[]).await;
    }

    pub(super) async fn assert_never_paged(&self) {
        let labels = format!(r#"severity="page",alertstate="firing",alertname!="{EXEMPT}""#);
        let query = format!("max_over_time(ALERTS{{{labels}}}[1d])");
        assert_eq!(self.prometheus.series_count(&query).await, 0);
    }
}
