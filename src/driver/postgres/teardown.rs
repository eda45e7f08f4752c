//! The sessions of a teardown on PostgreSQL, and the objects of its role and its polled tables.

use std::collections::BTreeSet;
use std::rc::Rc;

use postgres_protocol::escape::escape_identifier;
use secrecy::SecretString;

use crate::config::PostgresSettings;
use crate::driver::command::CommandError;
use crate::driver::teardown::{Inventory, Removal, TeardownRequest};
use crate::model::TableName;
use crate::source::postgres::findings::diagnose_login;
use crate::source::postgres::{Backend, Database, SourceError, SourceOptions, quoted};

/// The connector's own session, and the one from `--as`. An administrator who is no superuser may not
/// change what the connector's role owns, so both are used.
pub(in crate::driver) struct Sessions {
    /// The connector's or, if its role cannot log in, the administrator's.
    pub(in crate::driver) first: Database,
    pub(in crate::driver) second: Option<Database>,
}

impl Sessions {
    pub(in crate::driver) async fn open(
        config: &PostgresSettings,
        request: &TeardownRequest,
    ) -> Result<Rc<Self>, CommandError> {
        let password = std::env::var("PGPASSWORD").ok().map(SecretString::from);
        let url = request.login_url.as_deref();
        let admin = url.map(|url| config.source.with_login_url(url, password));
        let admin = match admin.transpose().map_err(CommandError::usage)? {
            Some(options) => Some(Box::pin(connect(config, &options)).await?),
            None => None,
        };

        let (first, second) = match Box::pin(connect(config, &config.source)).await {
            Ok(own) => (own, admin),
            Err(error) => (admin.ok_or(error)?, None),
        };
        if let Some(second) = &second {
            Box::pin(ensure_same_server(&first, second)).await?;
        }
        Ok(Rc::new(Self { first, second }))
    }

    /// Runs an action in the first session in which it succeeds.
    pub(in crate::driver) async fn run(
        &self,
        action: impl AsyncFn(&Database) -> Result<(), SourceError>,
    ) -> Result<(), SourceError> {
        match (action(&self.first).await, &self.second) {
            (Err(_), Some(second)) => action(second).await,
            (outcome, _) => outcome,
        }
    }
}

async fn ensure_same_server(own: &Database, admin: &Database) -> Result<(), CommandError> {
    let own_start = own.start_time().await.map_err(CommandError::failed)?;
    if own_start == admin.start_time().await.map_err(CommandError::failed)? {
        return Ok(());
    }
    Err(CommandError::usage(format!(
        "--as leads to {}, but the connector uses {}; correct the URL's host and port",
        admin.server(),
        own.server()
    )))
}

async fn connect(
    config: &PostgresSettings,
    options: &SourceOptions,
) -> Result<Database, CommandError> {
    let backend = match config.polling {
        Some(_) => Backend::for_polling(&config.source.mapping),
        None => Backend::Dedicated,
    };
    let database = Database::connect_with(options, backend).await;
    database.map_err(|error| CommandError::failed(diagnose_login(&error, options)))
}

/// Lists the role, with the SQL that drops it unless it `is_shared` or has another purpose.
pub(in crate::driver) async fn keep_role(
    database: &Database,
    role: &str,
    is_shared: bool,
    inventory: &mut Inventory,
) -> Result<(), SourceError> {
    let what = format!("role {role} and its privileges");
    if is_shared || !database.is_role_disposable(role).await? {
        inventory.keep(what, "it may have other uses", None);
        return Ok(());
    }

    // An administrator who is no superuser may drop only what its own roles own.
    let role = escape_identifier(role);
    inventory.keep(
        what,
        "the application or another connector may log in with it, or read a publication that it owns. If none does:",
        Some(format!("GRANT {role} TO CURRENT_USER; DROP OWNED BY {role}; DROP ROLE {role};")),
    );
    Ok(())
}

/// Adds what `setup` creates for these polled tables.
pub(super) async fn add_polling_objects(
    config: &PostgresSettings,
    tables: &[TableName],
    request: &TeardownRequest,
    inventory: &mut Inventory,
) -> Result<(), CommandError> {
    let sessions = Sessions::open(config, request).await?;
    let list = async {
        add_notifiers(&sessions, tables, inventory).await?;
        for table in tables {
            for index in sessions.first.partial_indexes(table).await? {
                inventory.keep(
                    format!("index {index}"),
                    "the application may have created it, or use it. If not:",
                    Some(format!("DROP INDEX CONCURRENTLY {};", quoted(&index))),
                );
            }
        }

        if let Some(leases) = &config.source.mapping.lease_table {
            inventory.keep(
                format!("lease table {leases}"),
                "other connectors may use it. If none does:",
                Some(format!("DROP TABLE IF EXISTS {};", quoted(leases))),
            );
        }
        keep_role(&sessions.first, &config.source.user, false, inventory).await
    };
    Box::pin(list).await.map_err(CommandError::failed)
}

/// Adds the triggers of these tables, and the functions that no other trigger calls.
async fn add_notifiers(
    sessions: &Rc<Sessions>,
    tables: &[TableName],
    inventory: &mut Inventory,
) -> Result<(), SourceError> {
    let mut notifiers = sessions.first.notifiers().await?;
    if let Some(admin) = &sessions.second {
        notifiers.extend(admin.notifiers().await?);
    }

    let mut drop_object = |what: String, statement: String, is_owned: bool| {
        let sql = Database::with_lock_timeout(&statement);
        let sessions = Rc::clone(sessions);
        let batch = sql.clone();
        let action = async move {
            let change = async |database: &Database| database.change(&batch).await;
            sessions.run(change).await
        };
        inventory.remove(
            Removal::new(what, action)
                .with_sql(sql)
                .allowed_if(is_owned),
        );
    };

    for table in tables {
        let triggers = notifiers.iter();
        let triggers =
            Vec::from_iter(triggers.filter(|notifier| notifier.table.as_ref() == Some(table)));
        if !triggers.is_empty() {
            drop_object(
                format!("trigger outboxd_notify on table {table}"),
                format!(
                    "DROP TRIGGER IF EXISTS outboxd_notify ON {};",
                    quoted(table)
                ),
                triggers.iter().any(|notifier| notifier.owns_table),
            );
        }
    }

    let mut shared = Vec::new();
    for schema in BTreeSet::from_iter(tables.iter().map(|table| &table.schema)) {
        let callers = notifiers.iter();
        let callers = Vec::from_iter(callers.filter(|notifier| notifier.schema == *schema));
        let what = format!("function {schema}.outboxd_notify");
        let mut triggered = callers.iter().filter_map(|caller| caller.table.as_ref());
        if triggered.any(|table| !tables.contains(table)) {
            shared.push(what);
        } else if !callers.is_empty() {
            let schema = escape_identifier(schema);
            drop_object(
                what,
                format!("DROP FUNCTION IF EXISTS {schema}.outboxd_notify();"),
                callers.iter().any(|notifier| notifier.owns_function),
            );
        }
    }

    for function in shared {
        inventory.keep(function, "the trigger of another table calls it", None);
    }
    Ok(())
}
