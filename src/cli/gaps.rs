//! `outboxd gaps`: lists and closes the gaps in a WAL stream.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use super::config_args::ConnectorArgs;
use super::events::records::escape_line;
use super::events::timestamp::format_millis;
use super::{Exit, print_error, print_line, try_block_on};
use crate::config::{Connector, PostgresSettings, RelayMode};
use crate::relay::{Failure, GapList, dismiss_gap};

/// `outboxd gaps`
#[derive(Debug, Args)]
pub(super) struct GapsArgs {
    #[command(subcommand)]
    command: GapsCommand,
}

#[derive(Debug, Subcommand)]
enum GapsCommand {
    /// List the open gaps, and the latest ones that were closed without proof.
    ///
    /// Exit codes: 0 no gap is open; 1 a gap is open, or gaps are not stored; 2 invalid
    /// configuration.
    List(ConnectorArgs),
    /// Close a gap without proof, and record the reason.
    ///
    /// Its missing events are not sent. A running outboxd picks up the change within 10 s.
    ///
    /// Exit codes: 0 closed; 1 the gap is not open; 2 invalid configuration.
    Close(CloseArgs),
}

#[derive(Debug, Args)]
struct CloseArgs {
    #[command(flatten)]
    connector: ConnectorArgs,
    /// Id of the gap.
    #[arg(long, value_name = "ID")]
    gap: u64,
    /// Reason for closing the gap, recorded in the publication's comment.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    reason: String,
}

impl GapsArgs {
    pub(super) fn execute(self) -> Exit {
        let (GapsCommand::List(arguments)
        | GapsCommand::Close(CloseArgs {
            connector: arguments,
            ..
        })) = &self.command;
        let config = match arguments.sources.load(arguments.connector.clone()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        let result = wal_config(&config).and_then(|config| match &self.command {
            GapsCommand::List(_) => try_block_on(list(config)),
            GapsCommand::Close(arguments) => try_block_on(close(config, arguments)),
        });
        result.unwrap_or_else(|exit| exit)
    }
}

/// Returns the configuration if the connector reads PostgreSQL's WAL, and reports an error if not.
pub(super) fn wal_config(config: &Connector) -> Result<&PostgresSettings, Exit> {
    match config.mode() {
        RelayMode::Log(config) => Ok(config),
        RelayMode::Cdc(_) | RelayMode::Poll(_) => {
            let message = "gaps are recorded only for PostgreSQL's WAL; use `outboxd audit --all` for this connector";
            Err(print_error(&message, Exit::Usage))
        }
    }
}

async fn list(config: &PostgresSettings) -> Result<Exit, Failure> {
    let gaps = GapList::read(config).await?;
    for (id, time, reason) in &gaps.dismissed {
        let time = i64::try_from(*time)
            .ok()
            .and_then(|time| format_millis(time * 1000));
        let (time, reason) = (time.unwrap_or_default(), escape_line(reason));
        print_line(&format_args!("Gap {id} was closed at {time}: {reason}"));
    }
    for gap in gaps
        .views(config)
        .into_iter()
        .chain(gaps.unverified_view(config))
    {
        print_line(&gap.description);
    }
    if !gaps.is_stored {
        let message = "gaps are not stored, so only the status page of a running outboxd shows all of them; \
                       `outboxd check` prints the SQL that allows storing them";
        return Ok(print_error(&message, Exit::Failed));
    }
    if !gaps.open.is_empty() {
        return Ok(Exit::Failed);
    }
    print_line(&"No gap is open.");
    Ok(Exit::Clean)
}

async fn close(
    config: &PostgresSettings,
    CloseArgs { gap, reason, .. }: &CloseArgs,
) -> Result<Exit, Failure> {
    dismiss_gap(config, *gap, reason).await?;
    print_line(&format_args!(
        "Gap {gap} closed without proof. Nothing was sent."
    ));
    Ok(Exit::Clean)
}
