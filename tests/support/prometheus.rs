//! Runs a Prometheus server that scrapes an outboxd instance.

use std::process::{Child, Command, Stdio};
use std::time::SystemTime;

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
        Self::start_for(&[target], rules).await
    }

    /// Like [`Self::start`], for several replicas.
    pub async fn start_for(targets: &[&str], rules: &str) -> Self {
        let dir = scratch_dir("prometheus");
        std::fs::write(dir.join("rules.yml"), rules).expect("write the rules");
        let config = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\n\
             rule_files: [rules.yml]\n\
             scrape_configs:\n  - job_name: outboxd\n    static_configs: [{{targets: {targets:?}}}]\n",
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
            .arg("--web.enable-admin-api")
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
        self.query(query).await.len()
    }

    /// Returns the series that a query currently returns.
    pub async fn query(&self, query: &str) -> Vec<Value> {
        let mut encoded = form_urlencoded::Serializer::new(String::new());
        let encoded = encoded.append_pair("query", query).finish();
        let response = self.get(&format!("/api/v1/query?{encoded}")).await;
        response["data"]["result"]
            .as_array()
            .cloned()
            .unwrap_or_default()
    }

    /// Deletes the earlier samples of every series.
    pub async fn delete_samples_before(&self, end: SystemTime) {
        let end = end.duration_since(SystemTime::UNIX_EPOCH).unwrap();
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair("match[]", "{__name__!=''}")
            .append_pair("end", &end.as_secs().to_string())
            .finish();

        let path = format!("/api/v1/admin/tsdb/delete_series?{query}");
        let (code, body) = http::request(&self.address, "POST", &path, "").await;
        assert_eq!(code, 204, "{body}");
    }

    /// Waits for a scrape that is late enough for the rules to have been evaluated again.
    pub async fn wait_for_evaluation(&self) {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        self.wait_for_series(&format!("timestamp(up) > {now} + 1.5"))
            .await;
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

/// Returns the queries of a dashboard's panels whose title starts with `title`, also in collapsed
/// rows, with "All" for each variable.
pub fn dashboard_queries(dashboard: &Value, title: &str) -> Vec<String> {
    let mut queries = Vec::new();
    for panel in dashboard["panels"].as_array().expect("panels") {
        if panel["type"] == "row" {
            queries.extend(dashboard_queries(panel, title));
            continue;
        }
        if !panel["title"].as_str().expect("a title").starts_with(title) {
            continue;
        }

        for target in panel["targets"].as_array().expect("targets") {
            let query = target["expr"].as_str().expect("a query");
            let mut query = query.replace("$__rate_interval", "30s");
            for variable in ["$cluster", "$namespace", "$job", "$connector"] {
                query = query.replace(variable, ".*");
            }
            queries.push(query);
        }
    }
    queries
}
