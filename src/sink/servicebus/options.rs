//! Service Bus connection options and credentials.

use std::time::Duration;

use secrecy::{ExposeSecret, SecretString};

use crate::model::Renewal;
use crate::sink::queued::MAX_BACKOFF;
use crate::token::Tokens;

/// The options for connecting to an Azure Service Bus namespace.
#[derive(Debug, Clone)]
pub struct ServiceBusOptions {
    /// The host name, such as `claims.servicebus.windows.net`.
    pub host: String,
    /// The AMQP port.
    pub port: u16,
    /// The port of the HTTP management API, which provides queue and topic settings, if known.
    pub management_port: Option<u16>,
    /// Whether to use TLS. The emulator does not support it.
    pub tls: bool,
    /// The credential used for authentication.
    pub credential: ServiceBusCredential,
    /// A callback that reloads the credential from its files.
    pub renewal: Option<Renewal<ServiceBusCredential>>,
    /// The destination queue or topic, if it is the same for all events.
    pub entity: Option<String>,
    /// The request timeout.
    pub timeout: Duration,
}

/// A credential for authenticating to Service Bus.
#[derive(Debug, Clone)]
pub enum ServiceBusCredential {
    /// A shared access policy and its key.
    Key {
        /// The policy's name.
        policy: String,
        /// The policy's primary or secondary key.
        key: SecretString,
    },
    /// Microsoft Entra access tokens.
    Tokens(Tokens),
}

impl ServiceBusCredential {
    pub(super) fn policy_and_key(&self) -> Option<(&str, &str)> {
        match self {
            Self::Key { policy, key } => Some((policy, key.expose_secret())),
            Self::Tokens(_) => None,
        }
    }
}

impl ServiceBusOptions {
    /// Returns the credential that its files have now, unless they cannot be read.
    pub(super) fn read_credential(&self) -> Option<ServiceBusCredential> {
        self.renewal.as_ref()?.read(&self.credential).ok()
    }

    /// Returns the maximum delay before a message whose acknowledgement was lost is resent.
    pub fn max_retry_delay(&self) -> Duration {
        self.timeout + MAX_BACKOFF
    }
}
