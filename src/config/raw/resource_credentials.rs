//! Decides which of the certificates and logins in a `KafkaConnect` resource the Kafka client uses.
//!
//! They give way to those that the user sets in any other way, because mixing two logins gives
//! neither. A Secret that is not mounted is only a warning, because several commands need no
//! broker, and are run outside the cluster.

use crate::config::entry::{Entries, Entry};
use crate::config::environment::Environment;
use crate::config::forms::{ConnectorInput, FACT_PREFIX};
use crate::config::options;
use crate::config::provider::template::{Providers, Template};
use crate::config::report::ConfigReport;

/// Client settings that are used together or not at all.
struct CredentialGroup {
    description: &'static str,
    /// The start of the names of its settings.
    prefix: &'static str,
    /// The options that replace it.
    alternatives: &'static [&'static str],
}

const GROUPS: [CredentialGroup; 3] = [
    CredentialGroup {
        description: "the brokers' CA certificates",
        prefix: "ssl.truststore.",
        alternatives: &[
            "ssl.ca.location",
            "ssl.ca.pem",
            "ssl.truststore.certificates",
            "ssl.truststore.location",
        ],
    },
    CredentialGroup {
        description: "the client certificate and key",
        prefix: "ssl.keystore.",
        alternatives: &[
            "ssl.certificate.location",
            "ssl.certificate.pem",
            "ssl.keystore.certificate.chain",
            "ssl.keystore.location",
        ],
    },
    CredentialGroup {
        description: "the login for the brokers",
        prefix: "sasl.",
        alternatives: &[
            "enable.sasl.oauthbearer.unsecure.jwt",
            "outboxd.kafka.login",
            "sasl.jaas.config",
            "sasl.oauthbearer.token.endpoint.url",
            "sasl.password",
        ],
    },
];

/// Turns the resource's credentials, which its reader returns as facts, into worker settings.
pub(super) fn apply(
    input: &mut ConnectorInput,
    overrides: &Entries,
    environment: &Environment,
    report: &mut ConfigReport,
) {
    let Some(worker) = &mut input.worker else {
        return;
    };

    for group in &GROUPS {
        let settings = group.take_settings(worker);
        let mut others = worker.iter().chain(&input.connector).chain(overrides);
        if others.any(|(key, entry)| group.is_replaced_by(key, entry)) {
            continue;
        }

        let unreadable = settings
            .iter()
            .find_map(|(_, entry)| Some((entry, read_secrets(entry, environment).err()?)));
        match unreadable {
            None => worker.extend(settings),
            Some((entry, (reason, fix))) => {
                let message = format!("outboxd cannot use {}: {reason}", group.description);
                report.warning(entry.origin(), "", message, fix);
            }
        }
    }
}

impl CredentialGroup {
    /// Removes the group's facts from the worker's entries, and returns them as settings.
    fn take_settings(&self, worker: &mut Entries) -> Entries {
        let prefix = format!("{FACT_PREFIX}{}", self.prefix);
        let facts = worker.extract_if(.., |(key, _)| key.starts_with(&prefix));
        facts
            .map(|(key, entry)| (key.replacen(FACT_PREFIX, "", 1), entry))
            .collect()
    }

    fn is_replaced_by(&self, key: &str, entry: &Entry) -> bool {
        let name = options::client_name(key, entry.origin().layer()).unwrap_or(key);
        // `none` is the default of `outboxd.kafka.login`.
        let has_value = !["", "none"].contains(&entry.text().trim());
        has_value && self.alternatives.contains(&name)
    }
}

/// Reads the Secrets that a value refers to. Returns the reason and the fix if that fails.
fn read_secrets(entry: &Entry, environment: &Environment) -> Result<(), (String, String)> {
    if !entry.text().contains("${strimzisecrets:") {
        return Ok(());
    }

    let providers = Providers::new(environment);
    let value = Template::parse(entry.text(), &providers).and_then(|template| {
        let value = template.map(|template| template.expand(&providers.expansions));
        value.transpose()
    });
    value
        .map(drop)
        .map_err(|error| (error.to_string(), error.remedy()))
}
