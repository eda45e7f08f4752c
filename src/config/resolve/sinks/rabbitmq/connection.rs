//! Resolves RabbitMQ's address and login, from outboxd's URL or from Debezium Server's options
//! (the Java client's `ConnectionFactoryConfigurator`).

use super::tls;
use crate::config::amqp_url::AmqpUrl;
use crate::config::dialect::KeyConvention;
use crate::config::reader::ConfigReader;
use crate::sink::rabbitmq::{ClientTlsOptions, Login};

const URL: &str = "outboxd.rabbitmq.url";
const USERNAME: &str = "outboxd.rabbitmq.username";
const PASSWORD: &str = "outboxd.rabbitmq.password";
const URL_FIX: &str = "specify a URL such as amqp://user:password@host1:5672,host2:5672/vhost; in \
    the user, password and virtual host, write / as %2F, ? as %3F, # as %23 and @ as %40";
/// The user and password that every RabbitMQ client defaults to.
const GUEST: &str = "guest";
const PORT: u16 = 5672;
const TLS_PORT: u16 = 5671;

/// Where and how to connect.
pub(super) struct ConnectionSettings {
    pub(super) hosts: Vec<(String, u16)>,
    pub(super) virtual_host: String,
    pub(super) tls: Option<ClientTlsOptions>,
    pub(super) login: Login,
}

pub(super) fn resolve(reader: &mut ConfigReader<'_>) -> Option<ConnectionSettings> {
    let url = url(reader)?;
    let tls = match uses_java_options(reader) {
        true => tls::from_java_options(reader, url.is_tls),
        false => tls::from_own_options(reader, url.is_tls),
    };
    let login = login_for(reader, &url);
    let default_port = if url.is_tls { TLS_PORT } else { PORT };
    let hosts = url.hosts.into_iter();
    Some(ConnectionSettings {
        hosts: Vec::from_iter(hosts.map(|(host, port)| (host, port.unwrap_or(default_port)))),
        virtual_host: url.virtual_host.unwrap_or_else(|| "/".to_owned()),
        tls: tls?,
        login: login?,
    })
}

/// Resolves only the login, which can be rotated.
pub(super) fn login(reader: &mut ConfigReader<'_>) -> Option<Login> {
    let url = url(reader)?;
    login_for(reader, &url)
}

fn uses_java_options(reader: &ConfigReader<'_>) -> bool {
    let is_url_absent = reader.text(URL).is_none() && reader.has_no_error(URL);
    reader.raw().dialect() == KeyConvention::Server && is_url_absent
}

fn url(reader: &mut ConfigReader<'_>) -> Option<AmqpUrl> {
    if uses_java_options(reader) {
        return url_from_java_options(reader);
    }
    let keys = reader.raw().iter().map(|(key, _)| key);
    for key in keys.filter(|key| key.starts_with(tls::JAVA_PREFIX)) {
        let message = format!("has no effect because the connection is configured by {URL}");
        reader.warning(key, message, "remove this option");
    }
    let text = reader.required(URL, URL_FIX)?;
    parse(reader, URL, text)
}

fn parse(reader: &mut ConfigReader<'_>, key: &str, text: &str) -> Option<AmqpUrl> {
    let url = AmqpUrl::parse(text);
    let url = url.map_err(|it| reader.problem(key, it, URL_FIX)).ok()?;
    if url.has_parameters {
        let fix = "remove them, and use outboxd.rabbitmq.ssl.* and outboxd.rabbitmq.timeout.ms";
        reader.warning(key, "the URL's parameters have no effect", fix);
    }
    Some(url)
}

/// Reads the URI, and then the options that override its parts.
fn url_from_java_options(reader: &mut ConfigReader<'_>) -> Option<AmqpUrl> {
    let key = |name: &str| format!("{}{name}", tls::JAVA_PREFIX);
    let configured = |reader: &ConfigReader<'_>, name| {
        let value = reader.configured_value(&key(name));
        value.filter(|it| !it.is_empty()).map(str::to_owned)
    };
    let mut url = match configured(reader, "uri") {
        Some(text) => parse(reader, &key("uri"), &text)?,
        None => AmqpUrl {
            hosts: vec![("localhost".to_owned(), None)],
            ..AmqpUrl::default()
        },
    };
    let port = match configured(reader, "port") {
        Some(_) => u16::try_from(reader.number(&key("port"), 1..=u16::MAX.into())?).ok(),
        None => None,
    };
    let host = configured(reader, "host");
    for (url_host, url_port) in &mut url.hosts {
        if let Some(host) = &host {
            host.trim_matches(['[', ']']).clone_into(url_host);
        }
        *url_port = port.or(*url_port);
    }
    let has_mode = reader.is_set(&key("uri")) || reader.is_set(&key("ssl.enabled"));
    url.is_tls |= reader.boolean(&key("ssl.enabled"))?;
    url.is_tls |= !has_mode && tls::has_java_options(reader);
    url.virtual_host = configured(reader, "virtual.host").or(url.virtual_host);
    let username = configured(reader, "username").or(url.username);
    url.username = username.or_else(|| Some(GUEST.to_owned()));
    let password = reader.untrimmed(&key("password")).map(str::to_owned);
    url.password = password.or(url.password).or_else(|| Some(GUEST.to_owned()));
    Some(url)
}

fn login_for(reader: &mut ConfigReader<'_>, url: &AmqpUrl) -> Option<Login> {
    let username = reader.text(USERNAME).or(url.username.as_deref());
    let password = reader.untrimmed(PASSWORD).filter(|it| !it.is_empty());
    let (username, password) = match (username, password.or(url.password.as_deref())) {
        (None, None) if reader.text(tls::CERTIFICATE).is_some() => return Some(Login::Certificate),
        (None | Some(GUEST), None) => (GUEST, GUEST),
        (Some(username), Some(password)) => (username, password),
        (Some(_), None) => {
            reader.required(PASSWORD, "specify the user's password, here or in the URL");
            return None;
        }
        (None, Some(_)) => {
            reader.required(USERNAME, "specify the password's user, here or in the URL");
            return None;
        }
    };
    Some(Login::Password {
        username: username.to_owned(),
        password: password.into(),
    })
}
