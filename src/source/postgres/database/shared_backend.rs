//! Sessions whose backend a pooler assigns for one transaction at a time (rule R15).
//!
//! Nothing may outlast a transaction there. The settings are therefore kept in the client and
//! repeated at the start of each request, and statements are not prepared under a name. Requests
//! take turns, because not every pooler supports pipelining.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BytesMut;
use futures_util::{FutureExt, TryStreamExt};
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tokio_postgres::Client;
use tokio_postgres::types::{ToSql, Type};

use super::Database;
use crate::source::postgres::SourceError;
use crate::source::postgres::settings::{Setting, SettingScope, apply_statement};

/// The mode that a dedicated session has by default.
const DEFAULT_MODE: &str = "ISOLATION LEVEL READ COMMITTED READ WRITE";

/// The state that the server would keep for a dedicated backend.
#[derive(Default)]
pub(super) struct SharedBackend {
    settings: Mutex<BTreeMap<&'static str, String>>,
    transaction: Arc<tokio::sync::Mutex<BackendTransaction>>,
}

/// The transaction that is open between two requests.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum BackendTransaction {
    #[default]
    None,
    /// One that [`Database::begin`] opened.
    Explicit,
    /// One that a cancelled query left behind.
    Abandoned,
}

/// The exclusive right to send a request.
pub(super) type Turn = OwnedMutexGuard<BackendTransaction>;

/// Sends empty queries between a session's requests, from another task.
pub(in crate::source::postgres) struct Pinger {
    client: Arc<Client>,
    turns: Option<Arc<tokio::sync::Mutex<BackendTransaction>>>,
}

impl Pinger {
    /// Sends a query, and returns the wait for its answer. Returns `None` if the connection is lost, or
    /// another request has the turn.
    pub(in crate::source::postgres) async fn ping(&self) -> Option<impl Future<Output = ()>> {
        let turn = self.turns.clone().map(|turns| turns.try_lock_owned());
        let turn = turn.transpose().ok()?;
        let response = self.client.simple_query_raw("").await.ok()?;

        Some(async move {
            let _ = response.try_collect::<Vec<_>>().await;
            drop(turn);
        })
    }
}

impl SharedBackend {
    fn settings_statement(&self) -> String {
        let settings = self.settings.lock();
        let settings = settings.iter().map(|(name, value)| (*name, value.as_str()));
        apply_statement(settings, SettingScope::Transaction)
    }
}

impl Database {
    /// Returns whether a pooler can move this session to another backend between transactions.
    pub(crate) fn has_shared_backend(&self) -> bool {
        self.shared.is_some()
    }

    /// Applies the settings to all later statements. Those that the server lacks are ignored.
    pub(in crate::source::postgres) async fn set(
        &self,
        settings: &[Setting<'_>],
    ) -> Result<(), SourceError> {
        let Some(shared) = &self.shared else {
            let sql = apply_statement(settings.iter().copied(), SettingScope::Session);
            return self.execute_verbatim("setting up the session", &sql).await;
        };
        let settings = settings.iter().map(|(name, it)| (*name, (*it).to_owned()));
        shared.settings.lock().extend(settings);
        Ok(())
    }

    /// Leaves a setting to each transaction, whose `SET LOCAL` the next request would otherwise undo.
    pub(in crate::source::postgres) fn stop_repeating(&self, setting: &str) {
        if let Some(shared) = &self.shared {
            shared.settings.lock().remove(setting);
        }
    }

    pub(in crate::source::postgres) fn pinger(&self) -> Pinger {
        let shared = self.shared.as_ref();
        Pinger {
            client: Arc::clone(&self.client),
            turns: shared.map(|shared| Arc::clone(&shared.transaction)),
        }
    }

    /// Opens a transaction that lasts until [`commit`](Self::commit). `mode` follows `BEGIN`, and
    /// can be followed by further statements.
    pub(in crate::source::postgres) async fn begin(
        &self,
        operation: &'static str,
        mode: Option<&str>,
    ) -> Result<(), SourceError> {
        let mut turn = self.take_turn(operation).await?;
        if let Some(turn) = &mut turn {
            **turn = BackendTransaction::Explicit;
        }
        let sql = format!("BEGIN {}", mode.unwrap_or(DEFAULT_MODE));
        self.execute_verbatim(operation, &sql).await
    }

    pub(in crate::source::postgres) async fn commit(
        &self,
        operation: &'static str,
    ) -> Result<(), SourceError> {
        let mut turn = self.take_turn(operation).await?;
        if let Some(turn) = &mut turn {
            **turn = BackendTransaction::None;
        }
        self.execute_verbatim(operation, "COMMIT").await
    }

    /// Returns the request that runs `sql` with the session's settings and guard, and the turn to
    /// hold until it has completed.
    pub(super) async fn frame<'s>(
        &self,
        operation: &'static str,
        sql: &'s str,
    ) -> Result<(Cow<'s, str>, Option<Turn>), SourceError> {
        let turn = self.take_turn(operation).await?;
        let mut prefix = String::new();
        if let Some((shared, turn)) = self.shared.as_ref().zip(turn.as_ref()) {
            // The statements of one request form a transaction.
            if **turn == BackendTransaction::None {
                prefix = format!("SET TRANSACTION {DEFAULT_MODE};");
            }
            prefix += &shared.settings_statement();
        }
        prefix += &self.guard.lock();
        Ok(match prefix.is_empty() {
            true => (sql.into(), turn),
            false => ((prefix + sql).into(), turn),
        })
    }

    /// Runs a query of the extended protocol, whose request cannot include the settings.
    pub(super) async fn in_transaction<T>(
        &self,
        shared: &SharedBackend,
        operation: &'static str,
        query: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, SourceError> {
        let mut turn = self.wait_for_turn(shared, operation).await?;
        let is_single = *turn == BackendTransaction::None;
        let mut sql = shared.settings_statement();
        if is_single {
            *turn = BackendTransaction::Abandoned;
            sql = format!("BEGIN {DEFAULT_MODE}; {sql}");
        }
        self.execute_verbatim(operation, &sql).await?;
        let result = self.response(operation, query).await;
        if is_single {
            let end = self.execute_verbatim(operation, "COMMIT").await;
            *turn = BackendTransaction::None;
            return result.and_then(|value| end.map(|()| value));
        }
        result
    }

    async fn take_turn(&self, operation: &'static str) -> Result<Option<Turn>, SourceError> {
        match &self.shared {
            Some(shared) => self
                .wait_for_turn(shared, operation)
                .boxed()
                .await
                .map(Some),
            None => Ok(None),
        }
    }

    async fn wait_for_turn(
        &self,
        shared: &SharedBackend,
        operation: &'static str,
    ) -> Result<Turn, SourceError> {
        let mut turn = Arc::clone(&shared.transaction).lock_owned().await;
        if *turn == BackendTransaction::Abandoned {
            self.execute_verbatim(operation, "ROLLBACK").await?;
            *turn = BackendTransaction::None;
        }
        Ok(turn)
    }
}

/// Pairs each parameter with the type that its value has. The server infers types only for a
/// statement that is prepared in a separate request.
pub(super) fn with_types<'p>(
    parameters: &[&'p (dyn ToSql + Sync)],
) -> Vec<(&'p (dyn ToSql + Sync), Type)> {
    const TYPES: [Type; 13] = [
        Type::TEXT,
        Type::OID,
        Type::BOOL,
        Type::INT2,
        Type::INT4,
        Type::INT8,
        Type::FLOAT8,
        Type::TEXT_ARRAY,
        Type::BOOL_ARRAY,
        Type::OID_ARRAY,
        Type::INT2_ARRAY,
        Type::INT4_ARRAY,
        Type::INT8_ARRAY,
    ];
    let with_type = |value: &&'p (dyn ToSql + Sync)| {
        let fits = |candidate: &Type| {
            let encoded = value.to_sql_checked(candidate, &mut BytesMut::new());
            encoded.is_ok()
        };
        // The client then reports that the value cannot be encoded.
        let fallback = Type::UNKNOWN;
        (*value, TYPES.into_iter().find(fits).unwrap_or(fallback))
    };
    parameters.iter().map(with_type).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_get_the_type_of_their_value() {
        let oids = vec![7_u32];
        let parameters: [&(dyn ToSql + Sync); 5] = [&"a", &7_u32, &7_i64, &None::<&str>, &oids];
        let typed = with_types(&parameters);
        let types: Vec<Type> = typed.into_iter().map(|(_, it)| it).collect();
        let expected = [
            Type::TEXT,
            Type::OID,
            Type::INT8,
            Type::TEXT,
            Type::OID_ARRAY,
        ];
        assert_eq!(types, expected);
    }
}
