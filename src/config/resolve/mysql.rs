//! Resolves the MySQL and MariaDB source options.
//!
//! Settings come from Debezium's keys, which take precedence, or from a URL.

mod binlog;
mod tls;
mod url;

use std::time::Duration;

use secrecy::SecretString;

pub(super) use binlog::binlog;
pub(crate) use url::MySqlUrl;

use super::{ConfigReader, source};
use crate::config::debezium_version;
use crate::config::own_mapping::is_own_mapping;
use crate::config::reload::ReloadableConfig;
use crate::model::{DebeziumVersion, HostPort, Renewal, TableSelection};
use crate::source::mysql::options::{JsonDoubles, MySqlOptions, MySqlTlsOptions, UnsignedMode};

const DATABASES: &str = "database.include.list";
const QUERY_TIMEOUT: &str = "database.query.timeout.ms";
/// Debezium's ten minutes would hide a dead server for that long (rule R10).
const DEFAULT_QUERY_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout that stands for none.
const NO_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The settings that are reloaded if they come from files.
struct Login {
    address: HostPort,
    user: String,
    password: SecretString,
    tls: MySqlTlsOptions,
    /// The database that `database.dbname` or the URL names.
    database: Option<String>,
}

/// Resolves the connection settings, credentials and captured tables.
pub(super) fn options(
    reader: &mut ConfigReader<'_>,
    is_polled: bool,
    expands_json: bool,
) -> Option<MySqlOptions> {
    let login = login(reader);
    let tables = source::tables_within(reader, [DATABASES, "database.exclude.list"]);
    let connect_timeout = timeout(reader, "connect.timeout.ms");
    let query_timeout = match reader.is_set(QUERY_TIMEOUT) {
        true => timeout(reader, QUERY_TIMEOUT),
        false => Some(DEFAULT_QUERY_TIMEOUT),
    };

    // Debezium's changes to values are defaults only where outboxd can have replaced it.
    const UNSIGNED: &str = "bigint.unsigned.handling.mode";
    const ADJUSTER: &str = "enable.time.adjuster";
    let is_own = is_own_mapping(reader);
    let modes = [
        ("long", Ok(UnsignedMode::Wrapped)),
        ("precise", Ok(UnsignedMode::Decimal)),
    ];
    let unsigned = if is_own && !reader.is_set(UNSIGNED) {
        Some(UnsignedMode::Unchanged)
    } else {
        reader.choice(UNSIGNED, &modes)
    };
    let adjusts_years = if (is_own || is_polled) && !reader.is_set(ADJUSTER) {
        Some(false)
    } else {
        reader.boolean(ADJUSTER)
    };

    // Expansion keeps every digit, so it must not get any that the application never wrote.
    let follows_3_8 = debezium_version::read(reader) >= DebeziumVersion::new(3, 8);
    let json_doubles = if is_own || expands_json {
        JsonDoubles::Shortest
    } else if follows_3_8 {
        JsonDoubles::ExactIntegers
    } else {
        JsonDoubles::Exact
    };

    let (login, tables) = (login?, tables?.on_mysql());
    let snapshot = ReloadableConfig::new(reader.raw(), |key| {
        key.starts_with("database.") || key.starts_with("outboxd.database.")
    });
    let has_stores = login.tls.ca.is_some() || login.tls.identity.is_some();
    let can_change = has_stores || snapshot.can_change();
    Some(MySqlOptions {
        host: login.address.host,
        port: login.address.port,
        user: login.user,
        password: login.password,
        tls: login.tls,
        renewal: can_change.then(|| Renewal::new(move |previous| reload(&snapshot, previous))),
        connect_timeout: connect_timeout?,
        query_timeout: query_timeout?,
        database: listed_database(reader, &tables).or(login.database),
        tables,
        unsigned: unsigned?,
        adjusts_years: adjusts_years?,
        has_int8: follows_3_8,
        json_doubles,
    })
}

fn login(reader: &mut ConfigReader<'_>) -> Option<Login> {
    const PORT: &str = "database.port";
    let url = MySqlUrl::read(reader)?;
    let mut required = |key, from_url: Option<String>, fix| match (reader.text(key), from_url) {
        (None, Some(text)) => Some(text),
        _ => reader.required(key, fix).map(str::to_owned),
    };
    let fix = "specify the database server's host name";
    let host = required("database.hostname", url.host, fix);
    let fix = "specify the account that `outboxd setup` prepares";
    let user = required("database.user", url.user, fix);
    let port = match reader.is_set(PORT) {
        true => (reader.number(PORT, 1..=u16::MAX.into())).and_then(|it| it.try_into().ok()),
        false => url.port.or(Some(MySqlOptions::DEFAULT_PORT)),
    };
    let tls = tls::options(reader, url.tls);
    let password = reader.untrimmed("database.password");
    let password = password.filter(|it| !it.is_empty()).map(str::to_owned);
    let database = reader.text("database.dbname").map(str::to_owned);
    Some(Login {
        address: address(reader, &host?, port?)?,
        user: user?,
        password: password.or(url.password).unwrap_or_default().into(),
        tls: tls?,
        database: database.or(url.database),
    })
}

fn address(reader: &mut ConfigReader<'_>, host: &str, port: u16) -> Option<HostPort> {
    let address = HostPort::parse(host, port).ok();
    let address = address.filter(|it| !it.host.contains([',', '/', ' ']));
    if address.is_none() {
        let message = "the value is not a single host name or address";
        let fix = "specify one endpoint that always leads to the primary, or a URL in \
                   outboxd.database.connection.string";
        reader.problem("database.hostname", message, fix);
    }
    address
}

/// Returns the only database that the include lists name, if they name exactly one.
fn listed_database(reader: &ConfigReader<'_>, tables: &TableSelection) -> Option<String> {
    let is_plain = |name: &&str| {
        name.chars()
            .all(|c| c.is_alphanumeric() || "_-".contains(c))
    };
    if let Some(name) = reader.text(DATABASES).filter(is_plain) {
        return Some(name.to_owned());
    }
    let outboxes = tables.named_outboxes().ok()?;
    let first = &outboxes.first()?.schema;
    let is_shared = outboxes.iter().all(|table| table.schema == *first);
    is_shared.then(|| first.clone())
}

/// Reads a timeout in milliseconds, for which 0 means none.
fn timeout(reader: &mut ConfigReader<'_>, key: &str) -> Option<Duration> {
    let timeout = reader.milliseconds(key, 0)?;
    Some(if timeout.is_zero() {
        NO_TIMEOUT
    } else {
        timeout
    })
}

/// Returns the source options with the address and credentials reloaded from the files.
fn reload(snapshot: &ReloadableConfig, previous: &MySqlOptions) -> Result<MySqlOptions, String> {
    let login = snapshot.read(login)?;
    Ok(MySqlOptions {
        host: login.address.host,
        port: login.address.port,
        user: login.user,
        password: login.password,
        tls: login.tls,
        ..previous.clone()
    })
}
