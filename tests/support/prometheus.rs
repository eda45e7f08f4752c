//! Runs a Prometheus server that scrapes an outboxd instance.

use std::process::{Child, Command, Stdio};

use serde_json::Value;

use super::services::{scratch_dir, tool_path};
use super::{eventually, free_port, http};

/// A running Prometheus process, which is killed when dropped.
pub struct Prometheus {
    child: Child,
    address: String,
}

impl Prometheus {
    /// Starts a server that scrapes `target` and evaluates `rules` every second.
    pub async fn start(target: &str, rules: &str) -> Self {
        let dir = scratch_dir("prometheus");
        std::fs::write(dir.join("rules.yml"), rules).expect("write the rules");
        let config = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\n\
             rule_files: [rules.yml]\n\
             scrape_configs:\n  - job_name: outboxd\n    static_configs: [{{targets: ['{target}']}}]\n",
        );
        let file = dir.join("prometheus.yml");
        std::fs::write(&file, config).expect("write the configuration");
        let address = format!("127.0.0.1:{}", free_port());
        let child = Command::new(tool_path("prometheus"))
            .arg(format!("--config.file={}", file.display()))
            .arg(format!(
                "--storage.tsdb.path={}",
                dir.join("data").display()
            ))
            .arg(format!("--web.listen-address={address}"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("start Prometheus");
        let prometheus = Self { child, address };
        eventually("Prometheus is ready", async || {
            tokio::net::TcpStream::connect(&prometheus.address)
                .await
                .ok()?;
            let (code, _) = http::request(&prometheus.address, "GET", "/-/ready", "").await;
            (code == 200).then_some(())
        })
        .await;
        prometheus
    }

    async fn get(&self, path: &str) -> Value {
        let (code, body) = http::request(&self.address, "GET", path, "").await;
        assert_eq!(code, 200, "{path}: {body}");
        serde_json::from_str(&body).expect(path)
    }

    /// Returns the number of series that a query currently returns.
    pub async fn series_count(&self, query: &str) -> usize {
        let mut encoded = form_urlencoded::Serializer::new(String::new());
        let encoded = encoded.append_pair("query", query).finish();
        let response = self.get(&format!("/api/v1/query?{encoded}")).await;
        response["data"]["result"].as_array().map_or(0, Vec::len)
    }

    /// Waits until a query returns at least one series.
    pub async fn wait_for_series(&self, query: &str) {
        eventually(&format!("{query} returns a series"), async || {
            (self.series_count(query).await > 0).then_some(())
        })
        .await;
    }

    /// Returns all rules with their current state.
    pub async fn rules(&self) -> Vec<Value> {
        let rules = self.get("/api/v1/rules").await;
        let groups = rules["data"]["groups"].as_array().expect("groups");
        let rules = groups
            .iter()
            .flat_map(|group| group["rules"].as_array().expect("rules").clone());
        rules.collect()
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
