//! Connects to the database of `--database` and surveys a table.

use std::collections::HashSet;

use super::database_url::DatabaseUrl;
use crate::config::Connector;
use crate::infer::CandidateTable;
use crate::infer::dialect::SqlFlavour;
use crate::model::finding::Finding;
use crate::model::{ErrorClass, Relation};
use crate::relay::findings::LargeObjectColumn;
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::survey::MySqlSurveyor;
use crate::source::poll::interface::PollSource;
use crate::source::postgres::findings::diagnose_login;
use crate::source::table::survey::{SAMPLE_ROWS, Surveyor, TableSurvey};
use crate::source::{DatabaseError, postgres, sqlserver};
use crate::tls::TlsMode;

/// The maximum number of searches for rows that the ends of the table do not have.
const MAX_SEARCHES: usize = 3;

/// Why an attempt to connect failed.
enum ConnectFailure {
    /// A weaker TLS mode may work.
    Tls(Finding),
    Login(Finding),
    Unsupported(String),
}

/// Connects with the first of `tls_modes` that works, and returns that mode too. Without any, uses the
/// configured one. An error explains the failure.
pub(super) async fn connect(
    config: &Connector,
    url: &DatabaseUrl,
    tls_modes: &[TlsMode],
) -> Result<(Box<dyn Surveyor>, Option<TlsMode>), String> {
    let mut remaining = tls_modes.iter().copied().peekable();
    let finding = loop {
        let tls_mode = remaining.next();
        match Box::pin(attempt(config, tls_mode)).await {
            Ok(surveyor) => return Ok((surveyor, tls_mode)),
            Err(ConnectFailure::Tls(_)) if remaining.peek().is_some() => {}
            Err(ConnectFailure::Tls(finding) | ConnectFailure::Login(finding)) => break finding,
            Err(ConnectFailure::Unsupported(message)) => return Err(message),
        }
    };

    Err(match url.password {
        Some(_) => finding.to_string(),
        None => format!(
            "{finding}\noutboxd: no password was provided: set {}",
            url.password_variable()
        ),
    })
}

/// Connects once. `tls_mode` can raise the configured mode, which reloading the options would restore.
async fn attempt(
    config: &Connector,
    tls_mode: Option<TlsMode>,
) -> Result<Box<dyn Surveyor>, ConnectFailure> {
    let (finding, is_about_tls) = match config {
        Connector::Postgres(config) => {
            let mut options = config.source.options.clone();
            if let Some(mode) = tls_mode {
                options.tls.mode = options.tls.mode.max(postgres::SslMode::from_mode(mode));
                options.renewal = None;
            }

            let backend = postgres::Backend::for_polling(&config.source.mapping);
            match postgres::Database::connect_with(&options, backend).await {
                Ok(database) => return Ok(Box::new(database)),
                Err(error) if error.is_unsupported_version() => {
                    return Err(ConnectFailure::Unsupported(error.to_string()));
                }
                Err(error) => (
                    diagnose_login(&error, &options),
                    error.is_encryption_mismatch(),
                ),
            }
        }
        Connector::SqlServer(config) => match sqlserver::Database::connect(&config.source).await {
            Ok(database) => return Ok(Box::new(database)),
            Err(error) => (config.source.diagnose(&error, error.class()), false),
        },
        Connector::MySql(config) => {
            let mut options = config.source.options.clone();
            if let Some(mode) = tls_mode {
                options.tls.mode = options.tls.mode.max(mode);
                options.renewal = None;
            }

            match MySqlSurveyor::connect(&options).await {
                Ok(surveyor) => return Ok(Box::new(surveyor)),
                Err(error) => (
                    config.source.diagnose(&error, error.class()),
                    matches!(error, MySqlError::Tls { .. }),
                ),
            }
        }
        _ => {
            let message = "--database does not name a SQL database";
            return Err(ConnectFailure::Unsupported(message.to_owned()));
        }
    };

    if is_about_tls {
        Err(ConnectFailure::Tls(finding))
    } else {
        Err(ConnectFailure::Login(finding))
    }
}

/// Describes and samples a table. Also returns a note if the sample is incomplete.
pub(super) async fn survey(
    surveyor: &dyn Surveyor,
    relation: &Relation,
    dialect: SqlFlavour,
) -> Result<(TableSurvey, Option<String>), DatabaseError> {
    let mut survey = surveyor.describe(relation).await?;
    let columns = CandidateTable::new(&survey, dialect).columns_to_sample();
    let rows = match surveyor.sample(&survey, &columns).await {
        // The role may not have its privileges yet; `check` then prints the SQL that grants them.
        Err(error) if error.class() == ErrorClass::Fatal => {
            let note = format!(
                "No rows could be read, so the mapping is based on the table's definition alone: {error}"
            );
            return Ok((survey, Some(note)));
        }
        result => result?,
    };
    let is_partial = rows.len() >= SAMPLE_ROWS;
    let mut has_more = is_partial;
    let mut seen = HashSet::new();
    survey
        .rows
        .extend(rows.into_iter().filter(|row| seen.insert(row.clone())));
    for _ in 0..MAX_SEARCHES {
        let predicate = CandidateTable::new(&survey, dialect).unsampled_sql();
        let Some(predicate) = predicate.filter(|_| has_more) else {
            break;
        };
        let Some(rows) = surveyor
            .sample_matching(&survey, &columns, &predicate)
            .await?
        else {
            let note = "The table is too large to search for rare states, so the mapping is based on its first and last rows.";
            return Ok((survey, Some(note.to_owned())));
        };
        has_more = rows.len() >= SAMPLE_ROWS;
        survey
            .rows
            .extend(rows.into_iter().filter(|row| seen.insert(row.clone())));
    }
    if !is_partial {
        return Ok((survey, None));
    }

    for predicate in CandidateTable::new(&survey, dialect).postponed_sql() {
        let Some(rows) = surveyor
            .sample_matching(&survey, &columns, &predicate)
            .await?
        else {
            let note = "The table is too large to search for postponed rows, so check whether your worker waits for a time that outboxd.poll.due does not test.";
            return Ok((survey, Some(note.to_owned())));
        };
        survey
            .rows
            .extend(rows.into_iter().filter(|row| seen.insert(row.clone())));
    }
    Ok((survey, None))
}

/// Returns the finding for a payload column that refers to large objects. If the rows cannot be
/// searched, the check of the written file reports that.
pub(super) async fn find_large_objects(
    surveyor: &dyn Surveyor,
    survey: &TableSurvey,
    table: &CandidateTable<'_>,
) -> Option<Finding> {
    for payload in table.possible_payloads() {
        let Some(column) =
            LargeObjectColumn::new(&survey.table, &payload.name, &payload.column_type)
        else {
            continue;
        };
        if column.is_certain()
            || matches!(
                surveyor.holds_large_objects(survey, &column.name).await,
                Ok(Some(true))
            )
        {
            return Some(column.finding());
        }
    }
    None
}
