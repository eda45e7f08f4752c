//! One broker for all tests of TLS and authentication, with a listener for each set of settings.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::services::{DedicatedKafka, shared_dir};
use super::token_server::{AUDIENCE, ISSUER, trusted_key_set};

pub const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
pub const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
/// The password of `$ConnectionString` on [`Listener::SaslOverTls`].
pub const HUB_CONNECTION_STRING: &str = "Endpoint=sb://claims.servicebus.windows.net/;SharedAccessKeyName=send;SharedAccessKey=s3cret+/==;EntityPath=claims-hub";

#[derive(Clone, Copy, Debug)]
pub enum Listener {
    /// TLS without a login.
    Tls,
    /// TLS, with SCRAM-SHA-512, or PLAIN as in Event Hubs.
    SaslOverTls,
    /// TLS and a client certificate, with SCRAM-SHA-256, or PLAIN as `relay` with `s3cret;=`.
    MutualTls,
    /// No TLS, and PLAIN as `v-2` with `S3cr3t-2`.
    Password,
    /// No TLS, and a token. The client must authenticate again before the token expires.
    Token,
}

impl Listener {
    const ALL: [Self; 5] = [
        Self::Tls,
        Self::SaslOverTls,
        Self::MutualTls,
        Self::Password,
        Self::Token,
    ];

    fn name(self) -> String {
        format!("{self:?}").to_uppercase()
    }

    fn protocol(self) -> &'static str {
        match self {
            Self::Tls => "SSL",
            Self::SaslOverTls | Self::MutualTls => "SASL_SSL",
            Self::Password | Self::Token => "SASL_PLAINTEXT",
        }
    }

    /// Returns the listener's own properties, without their prefix.
    fn properties(self) -> Vec<String> {
        let oauth = "org.apache.kafka.common.security.oauthbearer";
        match self {
            Self::Tls => Vec::new(),
            Self::SaslOverTls => vec![
                "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512".to_owned(),
                format!(
                    "plain.sasl.jaas.config={PLAIN_MODULE} user_$ConnectionString=\"{HUB_CONNECTION_STRING}\";"
                ),
                format!("scram-sha-512.sasl.jaas.config={SCRAM_MODULE};"),
            ],
            Self::MutualTls => vec![
                "ssl.client.auth=required".to_owned(),
                "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256".to_owned(),
                format!("plain.sasl.jaas.config={PLAIN_MODULE} user_relay=\"s3cret;=\";"),
                format!("scram-sha-256.sasl.jaas.config={SCRAM_MODULE};"),
            ],
            Self::Password => vec![
                "sasl.enabled.mechanisms=PLAIN".to_owned(),
                format!("plain.sasl.jaas.config={PLAIN_MODULE} user_v-2=\"S3cr3t-2\";"),
            ],
            Self::Token => vec![
                "sasl.enabled.mechanisms=OAUTHBEARER".to_owned(),
                format!("oauthbearer.sasl.jaas.config={oauth}.OAuthBearerLoginModule required;"),
                format!(
                    "oauthbearer.sasl.server.callback.handler.class={oauth}.OAuthBearerValidatorCallbackHandler"
                ),
                "oauthbearer.connections.max.reauth.ms=3600000".to_owned(),
            ],
        }
    }
}

impl DedicatedKafka {
    /// Returns the shared broker that has every [`Listener`], beside the usual open one.
    pub fn shared_secured() -> Self {
        let (certificates, keys) = (certificates(), trusted_key_set());
        let mut properties = vec![
            "ssl.keystore.type=PEM".to_owned(),
            format!("ssl.keystore.location={}/store.pem", certificates.display()),
            "ssl.truststore.type=PEM".to_owned(),
            format!(
                "ssl.truststore.location={}/root.pem",
                certificates.display()
            ),
            format!("sasl.oauthbearer.jwks.endpoint.url={keys}"),
            format!("sasl.oauthbearer.expected.audience={AUDIENCE}"),
            format!("sasl.oauthbearer.expected.issuer={ISSUER}"),
        ];
        let mut arguments = vec![
            "--java".to_owned(),
            format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={keys}"),
        ];

        for listener in Listener::ALL {
            let (name, protocol) = (listener.name(), listener.protocol());
            arguments.extend(["--listener".to_owned(), format!("{name}:{protocol}")]);
            let prefix = format!("listener.name.{}", name.to_lowercase());
            let own_properties = listener.properties().into_iter();
            properties.extend(own_properties.map(|property| format!("{prefix}.{property}")));
        }
        for property in properties {
            arguments.extend(["--prop".to_owned(), property]);
        }

        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        Self::shared("kafka-secured", &arguments)
    }

    /// Returns the address of a listener of [`Self::shared_secured`].
    pub fn secured_address(&self, listener: Listener) -> String {
        self.listener_address(&listener.name())
    }
}

/// Returns the directory with server and client certificates, signed by an intermediate CA under
/// `root.pem`. `other.pem` is an unrelated CA, and `store.pem` holds the server's key and chain.
/// `client.p12` holds the client's, with the password `changeit`.
pub fn certificates() -> PathBuf {
    shared_dir("certificates-for-kafka", create_certificates)
}

fn create_certificates(folder: &Path) {
    std::fs::write(
        folder.join("openssl.cnf"),
        "[req]\ndistinguished_name = name\n[name]\n\
         [authority]\nbasicConstraints = critical, CA:TRUE\n\
         [server]\nsubjectAltName = IP:127.0.0.1\nbasicConstraints = CA:FALSE\n",
    )
    .expect("write openssl.cnf");
    let create_certificate = |name: &str, section: &str, extra_args: &str| {
        openssl(
            folder,
            &format!(
                "req -x509 -config openssl.cnf -extensions {section} -subj /CN={name} -days 3650 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout {name}.key -out {name}.pem{extra_args}"
            ),
        );
    };
    create_certificate("root", "authority", "");
    create_certificate("other", "authority", "");
    create_certificate("between", "authority", " -CA root.pem -CAkey root.key");
    for name in ["server", "client"] {
        create_certificate(name, "server", " -CA between.pem -CAkey between.key");
    }
    let read_pem =
        |name: &str| std::fs::read_to_string(folder.join(name)).expect("read the openssl output");
    let store = ["server.key", "server.pem", "between.pem"]
        .map(read_pem)
        .concat();
    std::fs::write(folder.join("store.pem"), store).expect("write store.pem");
    openssl(
        folder,
        "pkcs12 -export -in client.pem -inkey client.key -certfile between.pem -name me -passout pass:changeit -out client.p12",
    );
}

pub fn openssl(folder: &Path, arguments: &str) {
    let output = Command::new("openssl")
        .args(arguments.split(' '))
        .current_dir(folder)
        .output()
        .expect("openssl runs");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "openssl {arguments}: {stderr}");
}
