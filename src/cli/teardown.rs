//! `outboxd teardown`: lists or removes what outboxd has created for a connector.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use serde_json::Value;

use super::config_args::ConfigArgs;
use super::http_client::http_get;
use super::verdict::local_address;
use super::{Exit, Terminal, print_error, run_command};
use crate::config::{Connector, WorkerConfig};
use crate::driver::{self, TeardownRequest};
use crate::worker::ConfigStore;

/// `outboxd teardown`
#[derive(Debug, Args)]
pub(super) struct TeardownArgs {
    /// Connector configuration file. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connector: Option<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    /// Remove the objects instead of listing them.
    #[arg(long)]
    apply: bool,
    /// Proceed although events are waiting or may be, or a gap is open. Nothing will deliver them.
    #[arg(long)]
    discard_pending: bool,
    /// Also connect as a privileged PostgreSQL user, e.g. postgres://user:password@host:port, for what
    /// the connector's user may not remove. If the URL has no password, PGPASSWORD is used.
    #[arg(long = "as", value_name = "URL")]
    url: Option<String>,
    /// HTTP address at which an instance would answer. Defaults to the address in the configuration.
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
}

impl TeardownArgs {
    pub(super) fn execute(self) -> Exit {
        let sources = &self.sources;
        let loaded = sources.load(self.connector.clone());
        let loaded = loaded.and_then(|loaded| Ok((loaded.config, sources.load_worker()?)));
        let (mut config, worker) = match loaded {
            Ok(loaded) => loaded,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        // A deleted connector has only a file, and its own login may have no access to its records.
        if let Some(worker) = &worker {
            worker.lend_client(&mut config);
        }

        let request = TeardownRequest {
            login_url: self.url.clone(),
            should_apply: self.apply,
            discards_pending: self.discard_pending,
        };
        run_command(async {
            let mut uses = Vec::from_iter(self.find_instance(&config));
            if let Some(worker) = &worker {
                uses.extend(Box::pin(find_registration(worker, &config.name)).await);
            }

            let driver = driver::select(&config);
            let mut inventory = driver.take_inventory(&request).await?;
            uses.into_iter().for_each(|sign| inventory.add_use(sign));
            inventory.carry_out(&request, &Terminal).await?;
            Ok(Exit::Clean)
        })
    }

    /// Describes an instance that has the connector in any state, or the doubt about a given address.
    fn find_instance(&self, config: &Connector) -> Option<String> {
        let given = self.http.as_deref();
        let given = given.map(|text| text.trim_start_matches("http://").trim_end_matches('/'));
        let address = given.map(str::to_owned).or_else(|| local_address(config))?;

        // Another program may be listening at the default address, and must not get the token.
        let environment = given.and_then(|_| self.sources.environment().ok());
        let url = format!("http://{address}/overview");
        let source = given.is_none().then(|| config.source().location());
        let answer = match http_get(&url, &environment.unwrap_or_default()) {
            Ok((_, body)) => has_connector(&body, &config.name, source.as_deref()),
            Err(error) => is_refused(&error).then_some(false),
        };

        match answer {
            Some(true) => Some(format!(
                "the instance at {address} has this connector; stop it and all its replicas first"
            )),
            None if given.is_some() => Some(format!(
                "it is unknown whether an instance runs at {address}, which does not return outboxd's status; \
                 correct or omit --http"
            )),
            _ => None,
        }
    }
}

fn is_refused(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref::<ureq::Error>(),
        Some(ureq::Error::Io(cause)) if cause.kind() == ErrorKind::ConnectionRefused
    )
}

/// Returns whether `/overview` lists the connector, or `None` if this is no overview. Another environment
/// can have a connector with the same name, which the `source` tells apart.
fn has_connector(body: &str, name: &str, source: Option<&str>) -> Option<bool> {
    let overview: Value = serde_json::from_str(body).ok()?;
    let mut connectors = overview.get("connectors")?.as_array()?.iter();
    Some(connectors.any(|connector| {
        let text = |field: &str| connector.get(field).and_then(Value::as_str);
        text("connector") == Some(name) && (source.is_none() || text("source") == source)
    }))
}

/// Describes the connector's registration, or the reason why it is unknown.
async fn find_registration(worker: &WorkerConfig, name: &str) -> Option<String> {
    let topic = worker.settings.topic.name();
    let mut store = ConfigStore::new(Arc::clone(&worker.settings.topic));
    if let Err(problem) = store.read().await {
        return Some(format!(
            "it is unknown whether the connector is registered in config topic {topic}: {}",
            problem.detail
        ));
    }

    store.connectors().contains_key(name).then(|| {
        format!(
            "connector {name} is registered in config topic {topic}; save its configuration in a file, \
             delete it through the REST API, and pass that file"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namesake_counts_only_at_a_given_address() {
        let body = r#"{"connectors": [{"connector": "a", "source": "db", "state": "paused"}]}"#;
        assert_eq!(has_connector(body, "a", Some("db")), Some(true));
        assert_eq!(has_connector(body, "a", Some("other")), Some(false));
        assert_eq!(has_connector(body, "a", None), Some(true));
        assert_eq!(has_connector(body, "b", None), Some(false));
        assert_eq!(has_connector("<html>", "a", None), None);
    }
}
