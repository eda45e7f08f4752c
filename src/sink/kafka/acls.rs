//! The `kafka-acls` commands that grant missing permissions.

use rdkafka::ClientConfig;

use super::settings::client_config;
use crate::model::shell_word;
use crate::sink::KafkaOptions;

impl KafkaOptions {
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
