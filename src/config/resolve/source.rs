//! Resolves the PostgreSQL source options.

use std::path::PathBuf;
use std::time::Duration;

use secrecy::SecretString;

use super::lists::name_filter;
use super::{ConfigReader, stream_parameters, tokens};
use crate::config::raw::credentials::redirecting_key;
use crate::config::raw::tls_signs::{self, DatabaseTlsOptions};
use crate::config::reload::ReloadableConfig;
use crate::model::{
    NameFilter, PatternList, PublicationName, Renewal, SlotName, TableFilter, TableSelection,
};
use crate::source::postgres::{
    Authorities, ClientCertificate, Password, PublicationAutocreate, ServerList, ServerListError,
    SnapshotMode, SourceOptions, SslMode, TlsOptions,
};
use crate::tls::{TlsRequest, TlsSign};
use crate::token::{AwsService, Provider, Tokens};

/// The PostgreSQL connection settings and credentials.
struct PostgresConnectionSettings {
    servers: ServerList,
    user: String,
    password: Option<SecretString>,
    /// The provider of access tokens, which are used instead of the password.
    tokens: Option<Provider>,
    database: String,
    tls: TlsOptions,
}

fn login(reader: &mut ConfigReader<'_>) -> Option<PostgresConnectionSettings> {
    let servers = servers(reader);
    let user = reader.required("database.user", "specify a role with REPLICATION");
    let database = database_name(reader);
    let tokens = tokens(reader, servers.as_ref(), user);
    let tls = tls(reader);
    Some(PostgresConnectionSettings {
        servers: servers?,
        user: user?.to_owned(),
        password: reader
            .untrimmed("database.password")
            .map(SecretString::from),
        tokens: tokens?,
        database: database?,
        tls: tls?,
    })
}

/// Resolves the database's name. Debezium appends it to a JDBC URL, where it can have parameters.
fn database_name(reader: &mut ConfigReader<'_>) -> Option<String> {
    const KEY: &str = "database.dbname";
    let name = reader.required(KEY, "specify the database that contains the outbox")?;

    if let Some((_, query)) = name.split_once('?')
        && TlsRequest::is_wanted_by(query)
    {
        let message = "the name has URL parameters that ask for TLS";
        let fix = "remove them, and use database.sslmode and database.sslrootcert";
        reader.problem(KEY, message, fix);
        return None;
    }
    Some(name.to_owned())
}

/// Resolves the source options. `has_messages` enables reading logical decoding messages.
pub(super) fn options(reader: &mut ConfigReader<'_>, has_messages: bool) -> Option<SourceOptions> {
    let login = login(reader);
    // Seconds, as in pgjdbc.
    const MAX_CONNECT_TIMEOUT_SECS: u64 = 2_147_483;
    let connect_timeout = reader
        .number("driver.connectTimeout", 1..=MAX_CONNECT_TIMEOUT_SECS)
        .map(Duration::from_secs);
    let tcp_keepalive = reader.boolean("database.tcpKeepAlive");
    let slot = reader.parse_with("slot.name", "rename the slot", SlotName::new);
    let failover = reader.boolean("slot.failover");
    let publication = reader.parse_with("publication.name", "rename the publication", |name| {
        PublicationName::new(name)
    });
    // The slot's own plug-in is what matters, and a new slot always gets pgoutput.
    let plugins = [
        "pgoutput",
        "decoderbufs",
        "wal2json",
        "wal2json_rds",
        "wal2json_streaming",
        "wal2json_rds_streaming",
    ];
    reader.choice("plugin.name", &plugins.map(|plugin| (plugin, Ok(()))));
    stream_parameters::check(reader);
    let tables = tables(reader);
    let autocreate = autocreate(reader);
    let messages = messages(reader, has_messages);
    let snapshot = snapshot(reader);
    let drop_on_stop = drop_on_stop(reader, snapshot);
    let order = reader.text("outboxd.snapshot.order.by").unwrap_or_default();
    let order = order
        .split(',')
        .map(str::trim)
        .filter(|column| !column.is_empty());
    let snapshot_order = order.map(str::to_owned).collect();
    let status_interval = reader.milliseconds("status.update.interval.ms", 1);
    let batch_bytes = reader.number("outboxd.catch.up.batch.bytes", 0..=1 << 32);
    let login = login?;
    let config_snapshot = ReloadableConfig::new(reader.raw(), |key| {
        key.starts_with("database.") || key.starts_with("outboxd.")
    });
    let can_change = config_snapshot.can_change();
    let password = match login.tokens {
        Some(provider) => {
            let config_snapshot = config_snapshot.clone();
            let renewal =
                Renewal::new(move |_| config_snapshot.read(|reader| self::login(reader)?.tokens));
            Some(Password::Token(Tokens::new(
                provider,
                can_change.then_some(renewal),
            )))
        }
        None => login.password.map(Password::Text),
    };
    Some(SourceOptions {
        servers: login.servers,
        user: login.user,
        password,
        database: login.database,
        tls: login.tls,
        renewal: can_change
            .then(|| Renewal::new(move |previous| reload(&config_snapshot, previous))),
        connect_timeout: connect_timeout?,
        tcp_keepalive: tcp_keepalive?,
        slot: slot?,
        failover: failover?,
        drop_on_stop: drop_on_stop?,
        publication: publication?,
        autocreate: autocreate?,
        tables: tables?,
        messages: messages?,
        snapshot: snapshot?,
        snapshot_order,
        status_interval: status_interval?,
        batch_bytes: batch_bytes?,
    })
}

/// Resolves one or more hosts in libpq syntax.
fn servers(reader: &mut ConfigReader<'_>) -> Option<ServerList> {
    const HOSTS: &str = "database.hostname";
    const PORTS: &str = "database.port";
    let hosts = reader.required(HOSTS, "specify the database server's host name");
    let ports = reader.text(PORTS)?;
    // Report an invalid port even if the host is missing.
    match ServerList::new(hosts.unwrap_or("localhost"), ports) {
        Ok(servers) => hosts.map(|_| servers),
        Err(ServerListError::Count { .. }) if hosts.is_none() => None,
        Err(error) => {
            let (key, fix) = match &error {
                ServerListError::EmptyHost(_) => {
                    (HOSTS, "use a comma-separated list of host names")
                }
                ServerListError::Port(port) if !ports.contains(port.as_str()) => {
                    (HOSTS, "use host:port with a numeric port")
                }
                ServerListError::Port(_) => (PORTS, "specify an integer from 1 to 65535"),
                ServerListError::Count { .. } => (
                    PORTS,
                    "specify one port for all hosts, or one port per host",
                ),
            };
            reader.report_invalid(key, &error, fix);
            None
        }
    }
}

/// Returns the source options with the connection settings reloaded from the files.
fn reload(
    config_snapshot: &ReloadableConfig,
    previous: &SourceOptions,
) -> Result<SourceOptions, String> {
    let login = config_snapshot.read(login)?;
    Ok(SourceOptions {
        servers: login.servers,
        user: login.user,
        password: match &previous.password {
            // The token provider reloads its own settings.
            tokens @ Some(Password::Token(_)) => tokens.clone(),
            _ => login.password.map(Password::Text),
        },
        database: login.database,
        tls: login.tls,
        ..previous.clone()
    })
}

/// Resolves the token provider. Returns `None` on error and `Some(None)` if tokens are not used.
fn tokens(
    reader: &mut ConfigReader<'_>,
    servers: Option<&ServerList>,
    user: Option<&str>,
) -> Option<Option<Provider>> {
    let single_server = servers.and_then(ServerList::only);
    let aws_service = single_server.zip(user).map(|((host, port), user)| {
        move || AwsService::Database {
            host: host.clone(),
            port,
            user: user.to_owned(),
        }
    });
    let login = tokens::TokenTarget {
        key: "outboxd.database.login",
        azure_scope: Some("https://ossrdbms-aad.database.windows.net/.default".to_owned()),
        aws: aws_service
            .as_ref()
            .map(|service| service as &dyn Fn() -> AwsService),
        aws_region: None,
    };
    tokens::provider(reader, &login)
}

/// Collects what all keys say about TLS to the database, whose own options are `own`. The
/// settings of its URL fill in what those leave out.
pub(super) fn tls_request(
    reader: &mut ConfigReader<'_>,
    own: &DatabaseTlsOptions,
    url: TlsRequest,
) -> Option<TlsRequest> {
    let modes = own.modes.iter().map(|(name, mode)| (*name, Ok(*mode)));
    reader.choice(own.mode, &Vec::from_iter(modes))?;

    let raw = reader.raw();
    let mut request = TlsRequest::default();
    let mut aliases = TlsRequest::default();
    for (key, _) in raw.iter() {
        let Some(found) = tls_signs::find(raw, key) else {
            continue;
        };
        let names_file = matches!(
            found.sign,
            TlsSign::Authority(_) | TlsSign::Certificate(_) | TlsSign::Key(_)
        );

        let outcome = match found.alias_of {
            // Only under its own option is a path compared with those that the worker exposes.
            Some(option) if names_file && raw.is_submitted(key) => {
                let message = "a registered connector cannot name a file in this option";
                reader.problem(key, message, format!("use {option}"));
                return None;
            }
            Some(_) => aliases.add(found.name, found.value),
            None => request.add(found.name, found.value),
        };
        if let Err(error) = outcome {
            let fix = format!("remove this option, and use {}", own.mode);
            reader.problem(key, error.to_string(), fix);
            return None;
        }
    }
    Some(request.or(url).with_aliases(aliases))
}

/// Adds libpq's variables for TLS to a request.
fn with_tls_variables(reader: &mut ConfigReader<'_>, request: TlsRequest) -> Option<TlsRequest> {
    // The worker's identity is not for a server that a registration chooses.
    let is_redirected = redirecting_key(reader.raw(), "database.sslkey").is_some();
    let read = |name: &str| match name {
        "PGSSLCERT" | "PGSSLKEY" if is_redirected => None,
        _ => reader.variable(name).map(str::to_owned),
    };

    let outcome = request.with_postgres_variables(read);
    if let Err(error) = &outcome {
        let fix = "correct or unset that environment variable";
        reader.problem(DatabaseTlsOptions::POSTGRES.mode, error.to_string(), fix);
    }
    outcome.ok()
}

/// Resolves TLS with libpq semantics (PostgreSQL documentation, libpq, "Parameter Key Words").
fn tls(reader: &mut ConfigReader<'_>) -> Option<TlsOptions> {
    const MODE: &str = "database.sslmode";
    const ROOT_CERT: &str = "database.sslrootcert";
    let request = tls_request(reader, &DatabaseTlsOptions::POSTGRES, TlsRequest::default());
    socket_factory(reader)?;
    let request = with_tls_variables(reader, request?)?;
    let client = client_certificate(reader, &request)?;

    let authorities = reader.text(ROOT_CERT).or(request.authority.as_deref());
    let mode = SslMode::from_mode(request.mode().unwrap_or_default());
    let mode = match (authorities, mode) {
        // Anyone can get a certificate from a public CA, so the host name must be verified.
        (Some("system"), weaker_mode) if weaker_mode != SslMode::VerifyFull => {
            reader.problem(
                MODE,
                "this mode is too weak to be used with database.sslrootcert=system",
                "use verify-full",
            );
            return None;
        }
        (None, SslMode::VerifyCa) => {
            reader.problem(
                ROOT_CERT,
                "this option is required with database.sslmode=verify-ca, which would otherwise trust any public CA",
                "specify the CA's PEM file, or set database.sslmode=verify-full",
            );
            return None;
        }
        (_, mode) => mode,
    };
    Some(TlsOptions {
        mode,
        is_mode_explicit: request.has_explicit_mode(),
        authorities: match authorities {
            None | Some("system") => Authorities::System,
            Some(file) => Authorities::File(file.into()),
        },
        client,
    })
}

/// Checks `database.sslfactory`. The JDBC driver's standard and non-validating factories are
/// accepted, but only `database.sslmode` controls verification.
fn socket_factory(reader: &mut ConfigReader<'_>) -> Option<()> {
    const KEY: &str = "database.sslfactory";
    let class = reader.text(KEY).and_then(|class| class.rsplit('.').next());
    match class {
        None | Some("LibPQFactory" | "NonValidatingFactory") => Some(()),
        Some(_) => {
            let message = "this option names a Java class, which outboxd cannot run";
            let fix = "remove it, and configure verification with database.sslmode and database.sslrootcert";
            reader.problem(KEY, message, fix);
            None
        }
    }
}

/// Resolves the client certificate. Returns `Some(None)` if none is configured.
fn client_certificate(
    reader: &mut ConfigReader<'_>,
    request: &TlsRequest,
) -> Option<Option<ClientCertificate>> {
    const CERTIFICATE: &str = "database.sslcert";
    const KEY: &str = "database.sslkey";
    let certificate = reader.text(CERTIFICATE).or(request.certificate.as_deref());
    let key = reader.text(KEY).or(request.key.as_deref());
    match (certificate, key) {
        (Some(certificate), Some(key)) => Some(Some(ClientCertificate {
            certificate: PathBuf::from(certificate),
            key: PathBuf::from(key),
        })),
        (None, None) => Some(None),
        (Some(_), None) => {
            reader.problem(
                KEY,
                "this option is required with database.sslcert",
                "specify the certificate's private key file",
            );
            None
        }
        (None, Some(_)) => {
            reader.problem(
                CERTIFICATE,
                "this option is required with database.sslkey",
                "specify the certificate file for the key",
            );
            None
        }
    }
}

/// Resolves the table selection from the include, exclude and ignore lists. Transforms are applied
/// to the selection later.
pub(super) fn tables(reader: &mut ConfigReader<'_>) -> Option<TableSelection> {
    tables_within(reader, ["schema.include.list", "schema.exclude.list"])
}

/// Like [`tables`], with the options that include and exclude schemas.
pub(super) fn tables_within(
    reader: &mut ConfigReader<'_>,
    schema_keys: [&'static str; 2],
) -> Option<TableSelection> {
    const INCLUDE: &str = "table.include.list";
    const EXCLUDE: &str = "table.exclude.list";
    const IGNORED: &str = "outboxd.tables.ignored";

    let (include, exclude) = (reader.text(INCLUDE), reader.text(EXCLUDE));
    let schemas = name_filter(reader, schema_keys);
    let ignored_tables = match PatternList::new(reader.text(IGNORED).unwrap_or_default()) {
        Ok(list) => Some(list),
        Err(error) => {
            reader.report_invalid(
                IGNORED,
                &error,
                "expected a comma-separated list of Java regular expressions",
            );
            None
        }
    };
    match TableFilter::new(include, exclude) {
        Ok(filter) => Some(
            TableSelection::new(filter.within_listed(schema_keys[0], schemas?))
                .without(ignored_tables?)
                .with_debezium_tables(
                    reader.text("heartbeat.action.query").unwrap_or_default(),
                    reader.text("signal.data.collection").unwrap_or_default(),
                ),
        ),
        Err(_) if include.is_some() && exclude.is_some() => {
            let message = format!("{INCLUDE} and {EXCLUDE} are both set");
            reader.problem(INCLUDE, message, "remove one of them");
            None
        }
        Err(error) => {
            let key = if include.is_some() { INCLUDE } else { EXCLUDE };
            reader.report_invalid(
                key,
                &error,
                "expected a comma-separated list of Java regular expressions",
            );
            None
        }
    }
}

/// Resolves the message prefix filter. Returns `Some(None)` if messages are not read.
fn messages(reader: &mut ConfigReader<'_>, is_enabled: bool) -> Option<Option<NameFilter>> {
    if !is_enabled {
        return Some(None);
    }
    let keys = ["message.prefix.include.list", "message.prefix.exclude.list"];
    name_filter(reader, keys).map(Some)
}

/// Resolves `publication.autocreate.mode`. Debezium defaults to `all_tables`, which requires a
/// superuser and streams every table in the database, so an unset mode stays distinct from it.
fn autocreate(reader: &mut ConfigReader<'_>) -> Option<PublicationAutocreate> {
    const KEY: &str = "publication.autocreate.mode";
    if reader.text(KEY).is_none() && reader.has_no_error(KEY) {
        return Some(PublicationAutocreate::Unsaid);
    }
    reader.choice(
        KEY,
        &[
            ("disabled", Ok(PublicationAutocreate::Disabled)),
            ("filtered", Ok(PublicationAutocreate::Filtered)),
            ("all_tables", Ok(PublicationAutocreate::AllTables)),
            ("no_tables", Ok(PublicationAutocreate::NoTables)),
        ],
    )
}

pub(super) fn snapshot(reader: &mut ConfigReader<'_>) -> Option<SnapshotMode> {
    const KEY: &str = "snapshot.mode";
    const FIX: &str = "use no_data or initial";
    let configured = reader.configured_value(KEY).map(str::to_ascii_lowercase);
    match configured.as_deref() {
        Some("never") => {
            reader.warning(
                KEY,
                "\"never\" is a legacy value that Debezium 3.3 and later reject",
                "use no_data",
            );
            return Some(SnapshotMode::NoData);
        }
        Some("always") => {
            let message = "unlike Debezium, outboxd sends the existing outbox rows only on the first \
                start, not on every start";
            reader.warning(
                KEY,
                message,
                "use initial; to resend rows, run outboxd replay",
            );
            return Some(SnapshotMode::Initial);
        }
        Some("configuration_based") => return configured_snapshot(reader),
        _ => {}
    }
    reader.choice(
        KEY,
        &[
            ("no_data", Ok(SnapshotMode::NoData)),
            ("initial", Ok(SnapshotMode::Initial)),
            ("when_needed", Ok(SnapshotMode::WhenNeeded)),
            ("initial_only", Err(FIX)),
            ("custom", Err(FIX)),
            ("exported", Err(FIX)),
        ],
    )
}

/// Derives the snapshot mode from the options of `snapshot.mode=configuration_based`.
fn configured_snapshot(reader: &mut ConfigReader<'_>) -> Option<SnapshotMode> {
    const STREAM: &str = "snapshot.mode.configuration.based.start.stream";
    let data = reader.boolean("snapshot.mode.configuration.based.snapshot.data");
    let stream = reader.boolean(STREAM);
    let on_data_error = reader.boolean("snapshot.mode.configuration.based.snapshot.on.data.error");
    let (data, stream, on_data_error) = (data?, stream?, on_data_error?);
    if !stream {
        let message = "this value disables streaming, which outboxd requires";
        reader.problem(STREAM, message, "set it to true");
        return None;
    }
    Some(match (data, on_data_error) {
        (_, true) => SnapshotMode::WhenNeeded,
        (true, false) => SnapshotMode::Initial,
        (false, false) => SnapshotMode::NoData,
    })
}

/// Resolves `slot.drop.on.stop` and warns that it can lose events.
fn drop_on_stop(reader: &mut ConfigReader<'_>, snapshot: Option<SnapshotMode>) -> Option<bool> {
    const KEY: &str = "slot.drop.on.stop";
    let is_enabled = reader.boolean(KEY)?;
    if is_enabled {
        let message = match snapshot {
            Some(SnapshotMode::NoData) => {
                "a clean shutdown drops the slot, so with snapshot.mode=no_data, events written before \
                 the next start will never be sent"
            }
            _ => {
                "a clean shutdown drops the slot, so the next start will send every row in the outbox, \
                 including rows already sent, and events whose rows are deleted in the meantime will \
                 never be sent"
            }
        };
        reader.warning(KEY, message, "set this option to false, except in tests");
    }
    Some(is_enabled)
}
