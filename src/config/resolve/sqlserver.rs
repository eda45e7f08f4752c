//! Resolves the SQL Server and Azure SQL source options.
//!
//! Settings come from Debezium's keys, JDBC driver properties, or a connection string.

pub(in crate::config) mod connection_string;
mod login;
mod properties;
mod server;

use super::{ConfigReader, source, tokens};
use crate::config::reload::ReloadableConfig;
use crate::config::{ChangeTables, FirstChange};
use crate::model::{Renewal, SourceTopics, TableSelection};
use crate::source::sqlserver::{JavaStore, SqlServerLogin, SqlServerOptions};
use crate::token::Tokens;
use login::{SqlServerAuth, login, resolve_auth};
use properties::{ConnectionProperties, DRIVER};
use server::{FailoverPartner, read_java_store, server, uses_java_store};

/// Resolves the connection settings, credentials and captured tables.
pub(super) fn options(reader: &mut ConfigReader<'_>) -> Option<SqlServerOptions> {
    let snapshot = ReloadableConfig::new(reader.raw(), |key| {
        let has_prefix = |prefix: &&str| key.starts_with(*prefix);
        ["database.", DRIVER, "outboxd."].iter().any(has_prefix)
    });
    let can_change = snapshot.can_change();
    let token_snapshot = snapshot.clone();
    let tokens = |provider| {
        let renewal = Renewal::new(move |_| match token_snapshot.read(resolve_auth)? {
            SqlServerAuth::Tokens(provider) => Ok(provider),
            SqlServerAuth::Password { .. } => {
                Err("a token source is no longer configured".to_owned())
            }
        });
        Tokens::new(provider, can_change.then_some(renewal))
    };
    let policies = reader.configured_value(TableSelection::TRUSTED_POLICIES);
    let tables = source::tables(reader).map(|it| it.with_trusted_policies(policies.unwrap_or("")));
    let properties = ConnectionProperties::read(reader)?;
    let server = server(reader, &properties);
    let login = login(reader, &properties);
    let (server, login, tables) = (server?, login?, tables?);
    let partner = server.partner.clone().map(FailoverPartner::into_fallback);
    let mut options = server.into_options(login.into_login(tokens), tables);
    let topics = SourceTopics::with_database(&options.database);
    options.tables.set_source_topics(topics);

    if uses_java_store(&options) {
        let snapshot = snapshot.clone();
        let renewal = Renewal::new(move |_| {
            snapshot.read(|reader| {
                let properties = ConnectionProperties::read(reader)?;
                read_java_store(reader, &properties)
            })
        });
        let initial = read_java_store(reader, &properties)?;
        options.java_store = Some(JavaStore { initial, renewal });
    }

    let is_renewed = can_change || partner.is_some();
    let renewal = if can_change {
        Renewal::new(move |previous| reload(&snapshot, previous))
    } else {
        Renewal::new(|previous: &SqlServerOptions| Ok(previous.clone()))
    };
    options.renewal = is_renewed.then(|| renewal.with_fallback(partner));
    Some(options)
}

/// Resolves the options for reading change tables.
pub(super) fn changes(reader: &mut ConfigReader<'_>) -> Option<ChangeTables> {
    const MODE: &str = "snapshot.mode";
    let position_table =
        super::mapping::table_name(reader, "outboxd.position.table", "dbo.outboxd_position");
    let unsupported = Err("use no_data or initial");
    let start_position = reader.choice(
        MODE,
        &[
            ("initial", Ok(FirstChange::Oldest)),
            ("always", Ok(FirstChange::Oldest)),
            ("when_needed", Ok(FirstChange::Oldest)),
            ("no_data", Ok(FirstChange::Next)),
            ("schema_only", Ok(FirstChange::Next)),
            ("recovery", Ok(FirstChange::Next)),
            ("when_needed_no_data", Ok(FirstChange::Next)),
            ("initial_only", unsupported),
            ("configuration_based", unsupported),
            ("custom", unsupported),
        ],
    );
    let poll_interval = reader.milliseconds("poll.interval.ms", 1);
    Some(ChangeTables {
        kept_in: position_table?,
        first: start_position?,
        pause: poll_interval?,
    })
}

/// Returns the source options with the address and credentials reloaded from the files.
fn reload(
    snapshot: &ReloadableConfig,
    previous: &SqlServerOptions,
) -> Result<SqlServerOptions, String> {
    let read = |reader: &mut ConfigReader<'_>| {
        let properties = ConnectionProperties::read(reader)?;
        Some((server(reader, &properties)?, login(reader, &properties)?))
    };
    let (server, auth) = snapshot.read(read)?;
    let login = match (auth, &previous.login) {
        // The token provider reloads its own settings.
        (SqlServerAuth::Tokens(_), SqlServerLogin::Tokens(tokens)) => {
            SqlServerLogin::Tokens(tokens.clone())
        }
        (auth, _) => auth.into_login(|provider| Tokens::new(provider, None)),
    };
    let partner = server.partner.clone().map(FailoverPartner::into_fallback);
    let renewal = previous.renewal.clone();
    Ok(SqlServerOptions {
        renewal: renewal.map(|renewal| renewal.with_fallback(partner)),
        java_store: previous.java_store.clone(),
        ..server.into_options(login, previous.tables.clone())
    })
}
