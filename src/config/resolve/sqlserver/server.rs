//! Resolves the SQL Server address and connection options.

use std::num::NonZeroU16;
use std::path::PathBuf;
use std::time::Duration;

use super::ConfigReader;
use super::connection_string::{ConnectionProperty, SqlServerConnectionString};
use super::properties::{CONNECTION, ConnectionProperties, DATABASE_NAMES, PropertyValue};
use crate::config::options::{self, Admission};
use crate::config::resolve::stores::{self, StorePurpose};
use crate::model::TableSelection;
use crate::source::sqlserver::{
    ApplicationIntent, Encryption, ServerTrust, SqlServerLogin, SqlServerOptions,
};

const QUERY_TIMEOUT: &str = "database.query.timeout.ms";

/// The server address and connection options.
pub(super) struct SqlServerEndpoint {
    host: String,
    port: Option<u16>,
    instance: Option<String>,
    database: String,
    encryption: Encryption,
    trust: ServerTrust,
    host_name_in_certificate: Option<String>,
    intent: ApplicationIntent,
    connect_timeout: Duration,
    command_timeout: Duration,
    application_name: String,
    pub(super) partner: Option<FailoverPartner>,
}

/// The address of the other server of a mirrored database.
#[derive(Clone)]
pub(super) struct FailoverPartner {
    host: String,
    port: Option<u16>,
    instance: Option<String>,
}

impl FailoverPartner {
    /// Returns a function that replaces the address in the options with the partner's.
    pub(super) fn into_fallback(self) -> impl Fn(&SqlServerOptions) -> SqlServerOptions {
        move |options| SqlServerOptions {
            host: self.host.clone(),
            port: self.port,
            instance: self.instance.clone(),
            ..options.clone()
        }
    }
}

impl SqlServerEndpoint {
    pub(super) fn into_options(
        self,
        login: SqlServerLogin,
        tables: TableSelection,
    ) -> SqlServerOptions {
        SqlServerOptions {
            host: self.host,
            port: self.port,
            instance: self.instance,
            database: self.database,
            login,
            renewal: None,
            encryption: self.encryption,
            trust: self.trust,
            java_store: None,
            host_name_in_certificate: self.host_name_in_certificate,
            intent: self.intent,
            connect_timeout: self.connect_timeout,
            command_timeout: self.command_timeout,
            application_name: self.application_name,
            tables,
        }
    }
}

pub(super) fn server(
    reader: &mut ConfigReader<'_>,
    properties: &ConnectionProperties,
) -> Option<SqlServerEndpoint> {
    let host = properties.text(ConnectionProperty::Server);
    if host.is_none() && reader.has_no_error("database.hostname") {
        let fix = format!("specify the database server's host name, or set {CONNECTION}");
        reader.problem("database.hostname", "this option is required", fix);
    }
    let port = port(reader, properties);
    let partner = failover_partner(reader, properties);
    let database = database(reader, properties);
    let encryption = properties.choice(
        reader,
        ConnectionProperty::Encrypt,
        Encryption::Mandatory,
        &[
            (&["true", "yes", "mandatory"], Encryption::Mandatory),
            (&["false", "no", "optional"], Encryption::Optional),
            (&["strict"], Encryption::Strict),
        ],
    );
    let trust = trust(reader, properties);
    let intent = properties.choice(
        reader,
        ConnectionProperty::ApplicationIntent,
        ApplicationIntent::ReadWrite,
        &[
            (&["readwrite"], ApplicationIntent::ReadWrite),
            (&["readonly"], ApplicationIntent::ReadOnly),
        ],
    );
    if let (Some(ApplicationIntent::ReadOnly), Some(properties)) = (
        intent,
        properties.get(ConnectionProperty::ApplicationIntent),
    ) {
        let message = "ReadOnly can route the connection to a secondary replica, where outboxd cannot \
            record what it has delivered";
        reader.warning(&properties.key, message, "remove the application intent");
    }
    let connect_timeout = properties.seconds(reader, ConnectionProperty::ConnectTimeout, 30);
    let command_timeout = match reader.configured_value(QUERY_TIMEOUT) {
        Some(_) => reader.milliseconds(QUERY_TIMEOUT, 0),
        None => properties.seconds(reader, ConnectionProperty::CommandTimeout, 30),
    };
    let text = |setting| properties.text(setting).map(str::to_owned);
    Some(SqlServerEndpoint {
        host: host?.to_owned(),
        port: port?,
        partner: partner?,
        instance: text(ConnectionProperty::Instance),
        database: database?,
        encryption: encryption?,
        trust: trust?,
        host_name_in_certificate: text(ConnectionProperty::HostNameInCertificate),
        intent: intent?,
        connect_timeout: connect_timeout?,
        command_timeout: command_timeout?,
        application_name: text(ConnectionProperty::ApplicationName)
            .unwrap_or_else(|| "outboxd".to_owned()),
    })
}

/// Resolves the port. Returns `None` on error and `Some(None)` if it is not set.
fn port(reader: &mut ConfigReader<'_>, properties: &ConnectionProperties) -> Option<Option<u16>> {
    let Some(port) = properties.get(ConnectionProperty::Port) else {
        return Some(None);
    };
    let number = port.text.trim().parse().ok().filter(|port: &u16| *port > 0);
    if number.is_none() {
        port.reject(reader, "the port", "specify an integer from 1 to 65535");
    }
    number.map(Some)
}

/// Resolves the failover partner. Returns `None` on error and `Some(None)` if it is not set.
fn failover_partner(
    reader: &mut ConfigReader<'_>,
    properties: &ConnectionProperties,
) -> Option<Option<FailoverPartner>> {
    let value = properties.get(ConnectionProperty::FailoverPartner);
    let Some(value) = value.filter(|value| !value.text.trim().is_empty()) else {
        return Some(None);
    };
    let mut address = SqlServerConnectionString::default();
    address.set_address(&value.text, ',');
    let mut take = |part| address.settings.remove(&part);
    let port = take(ConnectionProperty::Port).map(|port| port.parse::<NonZeroU16>());
    let (Some(host), Ok(port)) = (take(ConnectionProperty::Server), port.transpose()) else {
        let fix = "specify HOST, HOST,PORT or HOST\\INSTANCE";
        value.reject(reader, "the failover partner", fix);
        return None;
    };
    Some(Some(FailoverPartner {
        host,
        port: port.map(NonZeroU16::get),
        instance: take(ConnectionProperty::Instance),
    }))
}

fn database(reader: &mut ConfigReader<'_>, properties: &ConnectionProperties) -> Option<String> {
    let mut names: Vec<String> = match properties.get(ConnectionProperty::Database) {
        // Under any other key, a comma is part of the name.
        Some(PropertyValue { key, text }) if key == DATABASE_NAMES => {
            let names = text.split(',').map(str::trim);
            names
                .filter(|name| !name.is_empty())
                .map(str::to_owned)
                .collect()
        }
        Some(name) => vec![name.text.clone()],
        None => Vec::new(),
    };
    if names.len() > 1 {
        let message = format!(
            "{} databases are listed, but a connector can read only one",
            names.len()
        );
        let fix = "configure one connector per database; a single process can run them all";
        reader.problem(DATABASE_NAMES, message, fix);
        return None;
    }
    if names.is_empty() && reader.has_no_error(DATABASE_NAMES) {
        let fix = "specify the database that contains the outbox";
        reader.problem(DATABASE_NAMES, "this option is required", fix);
    }
    names.pop()
}

fn trust(reader: &mut ConfigReader<'_>, properties: &ConnectionProperties) -> Option<ServerTrust> {
    if properties.boolean(reader, ConnectionProperty::TrustServerCertificate, &[])? {
        return Some(ServerTrust::Any);
    }
    let Some(file) = properties.get(ConnectionProperty::ServerCertificate) else {
        return Some(ServerTrust::System);
    };
    Some(ServerTrust::File(PathBuf::from(&file.text)))
}

/// Returns whether the server is verified against a file that the client library cannot read itself.
pub(super) fn uses_java_store(options: &SqlServerOptions) -> bool {
    let ServerTrust::File(path) = &options.trust else {
        return false;
    };
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    options.encryption != Encryption::Optional
        && !matches!(extension.to_str(), Some("pem" | "crt" | "der"))
}

/// Returns the certificates of the trust store in PEM format.
pub(super) fn read_java_store(
    reader: &mut ConfigReader<'_>,
    properties: &ConnectionProperties,
) -> Option<String> {
    let file = properties.get(ConnectionProperty::ServerCertificate)?;
    // Only under its own option is the path compared with those that the worker exposes.
    if reader.raw().is_submitted(&file.key)
        && options::admission(&file.key) != Admission::NamesFiles
    {
        let message = "a registered connector cannot name a trust store in this option";
        reader.problem(&file.key, message, "use driver.trustStore");
        return None;
    }

    let password = properties.get(ConnectionProperty::TrustStorePassword);
    let password = password.map(|password| password.text.as_str());
    let store = stores::open(reader, &file.key, &file.text, password, StorePurpose::Trust)?;
    Some(store.certificates)
}
