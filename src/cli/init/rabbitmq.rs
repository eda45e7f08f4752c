//! Splits the RabbitMQ URL of `--brokers` into its password and the options that a file may hold.

use secrecy::SecretString;

use crate::config::AmqpUrl;
use crate::infer::setting::Setting;
use crate::model::split_scheme;

/// The environment variable from which a drafted file takes the password.
pub(super) const PASSWORD_VARIABLE: &str = "RABBITMQ_PASSWORD";

/// The URL parameters for TLS, and their options.
const TLS_PARAMETERS: [(&str, &str); 3] = [
    ("cacertfile", "outboxd.rabbitmq.ssl.ca.location"),
    ("certfile", "outboxd.rabbitmq.ssl.certificate.location"),
    ("keyfile", "outboxd.rabbitmq.ssl.key.location"),
];

const UNROUTABLE: &str = "An event that no queue receives waits for a binding, and outboxd is not ready meanwhile. If some events have no subscriber, or the exchange delays messages, use drop. dead-letter sends them to another exchange.";

// No message quotes the URL, in which a misplaced password could be anywhere.
const INVALID: &str = "--brokers requires a URL such as amqp://user:password@host:5672/vhost, or amqp://user:password@host1,host2 for a cluster; in the user and password, write / as %2F, ? as %3F and # as %23";
const SERVICE_BUS: &str = "--brokers names Azure Service Bus, but amqp:// and amqps:// select RabbitMQ; use sb://NAMESPACE.servicebus.windows.net or a connection string";
const NO_TLS: &str = "the parameters of --brokers ask for TLS; use a URL that starts with amqps://";
const NO_PASSWORD: &str =
    "--brokers names a user, but no password was provided: set RABBITMQ_PASSWORD";

pub(super) struct RabbitMqConnection {
    /// The URL without the login and the parameters.
    address: String,
    /// The user and the password.
    login: Option<(String, SecretString)>,
    tls_options: Vec<Setting>,
    has_other_parameters: bool,
}

impl RabbitMqConnection {
    /// Parses a URL. `default_password` applies if it has only a user.
    ///
    /// # Errors
    /// Returns what is wrong, and how to correct it.
    pub(super) fn parse(
        text: &str,
        default_password: Option<String>,
    ) -> Result<Self, &'static str> {
        let (scheme, rest) = split_scheme(text.trim());
        let scheme = match scheme.is_some_and(|it| it.ends_with(['s', 'S'])) {
            true => "amqps",
            false => "amqp",
        };
        let (login, location) = rest.split_at(rest.rfind('@').map_or(0, |at| at + 1));
        let (location, query) = location.split_once('?').unwrap_or((location, ""));
        let url = AmqpUrl::parse(&format!("{scheme}://{login}{location}")).map_err(|_| INVALID)?;
        if location.contains(".servicebus.") {
            return Err(SERVICE_BUS);
        }
        if !url.is_tls && AmqpUrl::asks_for_tls(query) {
            return Err(NO_TLS);
        }
        let login = match (url.username, url.password.or(default_password)) {
            (Some(username), Some(password)) => Some((username, SecretString::from(password))),
            (Some(_), None) => return Err(NO_PASSWORD),
            (None, _) => None,
        };
        let (mut tls_options, mut has_other_parameters) = (Vec::new(), false);
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            match TLS_PARAMETERS.iter().find(|(known, _)| *known == name) {
                Some((_, option)) => tls_options.push(Setting::new(option, value)),
                None => has_other_parameters = true,
            }
        }
        Ok(Self {
            address: format!("{scheme}://{location}"),
            login,
            tls_options,
            has_other_parameters,
        })
    }

    pub(super) fn password(&self) -> Option<&SecretString> {
        self.login.as_ref().map(|(_, password)| password)
    }

    pub(super) fn settings(&self) -> Vec<Setting> {
        let mut settings = vec![
            Setting::new("outboxd.sink.type", "rabbitmq").explain("RabbitMQ connection."),
            Setting::new("outboxd.rabbitmq.url", &self.address),
        ];
        if let Some((username, _)) = &self.login {
            let reference = format!("${{env:{PASSWORD_VARIABLE}}}");
            settings.push(Setting::new("outboxd.rabbitmq.username", username));
            settings.push(Setting::new("outboxd.rabbitmq.password", reference));
        }
        settings.extend_from_slice(&self.tls_options);
        let note =
            "The URL's parameters other than cacertfile, certfile and keyfile were left out.";
        settings.extend(self.has_other_parameters.then(|| Setting::note(note)));
        settings.push(Setting::new("outboxd.rabbitmq.unroutable", "wait").explain(UNROUTABLE));
        settings
    }
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret;

    use super::*;

    /// Returns the options after the sink's type, followed by the password.
    fn split(url: &str) -> String {
        let url = RabbitMqConnection::parse(url, Some("default".to_owned())).unwrap();
        let mut settings = url.settings();
        assert_eq!(settings.pop().unwrap().value.as_deref(), Some("wait"));
        let values = settings.into_iter().skip(1).filter_map(|it| it.value);
        let password = url.password().map(|it| it.expose_secret().to_owned());
        let text = Vec::from_iter(values.chain(password)).join(" ");
        text.trim_end().replace("${env:RABBITMQ_PASSWORD}", "$")
    }

    #[test]
    fn password_is_separated_from_the_options() {
        for (url, expected) in [
            ("amqp://mq", "amqp://mq"),
            ("amqp://app@mq/%2F", "amqp://mq/%2F app $ default"),
            ("amqp://a%40b:p%2F:@q@mq:1", "amqp://mq:1 a@b $ p/:@q"),
            ("rabbitmq://app:p@a,[::1]/v", "amqp://a,[::1]/v app $ p"),
            (
                "AMQPS://[::1]:1?cacertfile=/ca.pem&password=p",
                "amqps://[::1]:1 /ca.pem",
            ),
        ] {
            assert_eq!(split(url), expected);
        }
    }

    #[test]
    fn url_that_could_leak_its_password_is_refused() {
        for (url, expected) in [
            ("amqp://", INVALID),
            ("amqp://app:S3cr3t", INVALID),
            ("amqp://app:S3cr3t:5672", INVALID),
            ("amqp://app:12/cr3t@mq", INVALID),
            ("amqp://app:S3cr3t@a,amqp://app:S3cr3t@b", INVALID),
            ("amqps://mq?password=S3@cr3t", INVALID),
            ("amqp://app@mq", NO_PASSWORD),
            ("amqp://mq?ssl=true", NO_TLS),
            ("amqps://rule:key@shop.servicebus.windows.net", SERVICE_BUS),
        ] {
            let error = RabbitMqConnection::parse(url, None).err();
            assert_eq!(error, Some(expected), "{url}");
        }
    }
}
