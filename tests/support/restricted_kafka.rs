//! A broker that denies whatever no ACL allows. Each login belongs to one test.

use super::secured_kafka::PLAIN_MODULE;
use super::services::DedicatedKafka;

const LOGINS: [&str; 9] = [
    "writer",
    "creator",
    "worker",
    "connector",
    "auditor",
    "checked",
    "reader",
    "outgoing",
    "incoming",
];

impl DedicatedKafka {
    /// Returns the shared broker with [`LOGINS`]. Its usual listener has every permission.
    pub fn shared_restricted() -> Self {
        let users = LOGINS
            .map(|login| format!("user_{login}=\"secret\""))
            .join(" ");
        let properties = [
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
            "auto.create.topics.enable=false",
            "sasl.enabled.mechanisms=PLAIN",
            &format!("listener.name.restricted.plain.sasl.jaas.config={PLAIN_MODULE} {users};"),
        ];

        let mut arguments = vec!["--listener", "RESTRICTED:SASL_PLAINTEXT"];
        arguments.extend(
            properties
                .into_iter()
                .flat_map(|property| ["--prop", property]),
        );
        Self::shared("kafka-restricted", &arguments)
    }

    pub fn restricted_address(&self) -> String {
        self.listener_address("RESTRICTED")
    }

    /// Allows operations, separated by spaces, on resources such as `--topic NAME`.
    pub fn allow(&self, login: &str, operations: &str, resources: &str) {
        let operations = operations.replace(' ', " --operation ");
        let rule =
            format!("--add --allow-principal User:{login} --operation {operations} {resources}");
        self.run_tool("acls", &Vec::from_iter(rule.split(' ')));
    }

    /// Returns the authoriser's line for each request of this login that it has denied.
    pub fn denials(&self, login: &str) -> Vec<String> {
        let denial = format!("User:{login} is Denied");
        let log = self.log();
        let lines = log.lines().filter(|line| line.contains(&denial));
        lines.map(str::to_owned).collect()
    }
}

/// Returns a client's options for a login, each with this prefix.
pub fn login_options(prefix: &str, login: &str) -> [(String, String); 3] {
    let jaas = format!("{PLAIN_MODULE} username=\"{login}\" password=\"secret\";");
    let options = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.jaas.config", &jaas),
    ];
    options.map(|(name, value)| (format!("{prefix}{name}"), value.to_owned()))
}
