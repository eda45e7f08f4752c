//! The commands that grant missing permissions or change a topic, on Kafka or on Event Hubs.

use rdkafka::ClientConfig;

use super::settings::client_config;
use crate::model::shell_word;
use crate::sink::KafkaOptions;

/// What a topic stores. That decides how it can be replaced without losing an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StoredState {
    /// The position in a change log. Without it, the next start is a first start.
    LogPosition,
    /// The position of exactly-once delivery, which only prevents duplicates.
    TransactionPosition,
    /// The offsets of all of a worker's connectors, among which can be positions in change logs.
    WorkerOffsets,
    Connectors,
}

impl KafkaOptions {
    /// Returns the shell command that changes a topic's settings.
    pub(super) fn alter_topic_command(&self, topic: &str, settings: &str) -> String {
        format!(
            "kafka-configs.sh --bootstrap-server {} --alter --entity-type topics --entity-name {} --add-config {settings}",
            shell_word(&self.bootstrap_servers),
            shell_word(topic)
        )
    }

    /// Returns the steps after which the topic's retention cannot delete `state`.
    pub(super) fn compaction_fix(&self, topic: &str, state: StoredState) -> String {
        if !self.is_event_hubs() {
            return self.alter_topic_command(topic, "cleanup.policy=compact");
        }

        let create =
            format!("create event hub {topic}-2 with one partition and the policy Compact");
        let steps = match state {
            StoredState::LogPosition => {
                "move the position to a table: set outboxd.position.table=SCHEMA.outboxd_position with the \
                 outbox's schema, run the SQL that `outboxd setup FILE` prints, and restart outboxd. Keep the \
                 event hub and its setting, because that start reads the position from it".to_owned()
            }
            StoredState::TransactionPosition => format!(
                "{create}, stop every instance with SIGTERM, set offsets.storage.topic={topic}-2 for this \
                 connector, and start it again"
            ),
            StoredState::WorkerOffsets => format!(
                "first move the position of each MySQL and SQL Server connector to a table, as its own warning \
                 says. Then {create}, and restart the worker with offset.storage.topic={topic}-2"
            ),
            StoredState::Connectors => format!(
                "save GET /connectors?expand=info, {create}, restart every replica with \
                 config.storage.topic={topic}-2, and register the connectors again under the same names, with \
                 their secrets in place of [hidden]"
            ),
        };
        format!("Event Hubs cannot change a cleanup policy, so {steps}")
    }

    pub(super) fn is_event_hubs(&self) -> bool {
        is_event_hubs(&client_config(self))
    }

    /// See [`grant_command`].
    pub(super) fn grant_command(
        &self,
        operations: &[&str],
        kind: &str,
        names: &[impl AsRef<str>],
    ) -> String {
        grant_command(&client_config(self), operations, kind, names)
    }
}

/// Returns the command that allows the client these operations on resources of one `kind`, such as
/// `topic`. The broker decides the name of an authenticated client, so that name is a placeholder.
pub(super) fn grant_command(
    config: &ClientConfig,
    operations: &[&str],
    kind: &str,
    names: &[impl AsRef<str>],
) -> String {
    if is_event_hubs(config) {
        return azure_grant_command(config, operations);
    }

    let protocol = config.get("security.protocol");
    let principal = match protocol.is_none_or(|name| name.eq_ignore_ascii_case("plaintext")) {
        true => "ANONYMOUS",
        false => "YOUR_PRINCIPAL",
    };
    let resource = |name: &str| format!(" --{kind} {}", shell_word(name));
    let resources: String = names.iter().map(|name| resource(name.as_ref())).collect();
    format!(
        "kafka-acls.sh --bootstrap-server {} --add --allow-principal User:{principal} --operation {}{resources}",
        config.get("bootstrap.servers").unwrap_or_default(),
        operations.join(" --operation ")
    )
}

fn is_event_hubs(config: &ClientConfig) -> bool {
    let servers = config.get("bootstrap.servers").unwrap_or_default();
    servers.contains(".servicebus.") || has_connection_string(config)
}

fn has_connection_string(config: &ClientConfig) -> bool {
    config.get("sasl.username") == Some("$ConnectionString")
}

fn azure_grant_command(config: &ClientConfig, operations: &[&str]) -> String {
    let needs = |operation| operations.contains(&operation);
    if has_connection_string(config) {
        let manage = if needs("Create") { " Manage" } else { "" };
        // An update would replace the rights of a policy that other clients may use.
        return format!(
            "az eventhubs namespace authorization-rule create -g GROUP --namespace-name NAMESPACE -n NEW_POLICY \
             --rights Send Listen{manage} # then use its connection string"
        );
    }

    let role = match (needs("Write"), needs("Read")) {
        (true, true) => "Owner",
        (true, false) => "Sender",
        (false, _) => "Receiver",
    };
    format!(
        "az role assignment create --assignee IDENTITY --role 'Azure Event Hubs Data {role}' --scope RESOURCE_ID"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_hubs_gets_no_kafka_tool() {
        let login = vec![("sasl.username".to_owned(), "$ConnectionString".to_owned())];
        for (servers, properties, tool) in [
            ("kafka:9092", Vec::new(), "kafka-acls.sh"),
            ("claims.servicebus.windows.net:9093", Vec::new(), "az role"),
            ("hubs.example:9093", login, "az eventhubs"),
        ] {
            let kafka = KafkaOptions {
                bootstrap_servers: servers.to_owned(),
                properties,
                creation: None,
                tokens: None,
                placement: None,
                renewal: None,
            };
            assert!(
                kafka
                    .grant_command(&["Read"], "topic", &["a"])
                    .starts_with(tool)
            );
            assert_eq!(
                kafka
                    .compaction_fix("a", StoredState::Connectors)
                    .starts_with("kafka-"),
                tool.starts_with("kafka-")
            );
        }
    }
}
