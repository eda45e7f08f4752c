//! The commands that grant missing permissions or change a topic, on Kafka or on Event Hubs.

use rdkafka::ClientConfig;

use super::settings::client_config;
use crate::model::shell_word;
use crate::sink::KafkaOptions;

impl KafkaOptions {
    /// Returns the shell command that changes a topic's settings.
    pub(super) fn alter_topic_command(&self, topic: &str, settings: &str) -> String {
        format!(
            "kafka-configs.sh --bootstrap-server {} --alter --entity-type topics --entity-name {} --add-config {settings}",
            shell_word(&self.bootstrap_servers),
            shell_word(topic)
        )
    }

    /// Returns the way to a compacted topic.
    pub(super) fn compaction_fix(&self, topic: &str) -> String {
        if !self.is_event_hubs() {
            return self.alter_topic_command(topic, "cleanup.policy=compact");
        }
        format!(
            "Event Hubs cannot change a cleanup policy, so create event hub {topic}-2 with one partition and the \
             policy Compact, and name it in the settings instead"
        )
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
        return format!(
            "az eventhubs namespace authorization-rule update -g GROUP --namespace-name NAMESPACE -n POLICY \
             --rights Send Listen{manage}"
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
                kafka.compaction_fix("a").starts_with("kafka-"),
                tool.starts_with("kafka-")
            );
        }
    }
}
