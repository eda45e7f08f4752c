//! `outboxd gaps`: lists and closes the gaps in a connector's log.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use super::config_args::ConnectorArgs;
use super::events::records::escape_line;
use super::terminal::{Diagnostic, Screen, TerminalReport, Tone};
use super::{Exit, print_error, print_line, run_command};
use crate::config::Settings;
use crate::driver::{self, CommandError};
use crate::model::{format_millis, quantity};
use crate::relay::{ExpectedGap, GapList, StoredGaps};
use crate::spelling::spell;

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
    /// Beyond eight, open gaps are merged where possible. Five closed ones are kept. While nobody
    /// reads PostgreSQL's slot, the gaps that the next start will open are listed too.
    ///
    /// Exit codes: 0 no gap is open; 1 a gap is open or expected, or that is unknown; 2 invalid
    /// configuration.
    List(ConnectorArgs),
    /// Close a gap without proof, and record the reason.
    ///
    /// Its missing events are not sent. A running outboxd picks up the change within a minute.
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
    /// Reason for closing the gap, which is stored with the connector's gaps.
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
        let driver = driver::select(&config);
        run_command(async {
            match &self.command {
                GapsCommand::List(_) => list(&config, driver.gaps()?).await,
                GapsCommand::Close(arguments) => close(driver.gaps()?, arguments).await,
            }
        })
    }
}

async fn list(config: &Settings, stored: StoredGaps<'_>) -> Result<Exit, CommandError> {
    let gaps = stored.list().await?;
    if !gaps.is_stored {
        print_stored(config, &gaps);
        let message = "gaps are not stored, so only the status page of a running outboxd shows all of them; \
                       `outboxd check` prints the SQL that allows storing them";
        return Ok(print_error(&message, Exit::Failed));
    }

    let forecast = stored.forecast().await;
    let expected = forecast
        .inspect_err(|_| print_stored(config, &gaps))?
        .expected;
    let is_clean = gaps.open.is_empty() && expected.iter().all(ExpectedGap::is_routine);

    if let Some(screen) = Screen::stdout() {
        report_gaps(config, &gaps, &expected, is_clean).print(screen);
    } else {
        print_stored(config, &gaps);
        for gap in &expected {
            print_line(&format_args!("{}.", gap.finding()));
        }
        if is_clean {
            print_line(&"No gap is open.");
        }
    }
    Ok(if is_clean { Exit::Clean } else { Exit::Failed })
}

fn print_stored(config: &Settings, gaps: &GapList) {
    for line in describe_closed(gaps) {
        print_line(&line);
    }
    for gap in gaps.all() {
        print_line(&gaps.view(config, gap).description);
    }
}

fn describe_closed(gaps: &GapList) -> impl Iterator<Item = String> {
    gaps.dismissed.iter().map(|dismissal| {
        let seconds = i64::try_from(dismissal.time).ok();
        let time = seconds.and_then(|seconds| format_millis(seconds * 1000));
        format!(
            "Gap {} was closed at {}: {}",
            dismissal.id,
            time.unwrap_or_default(),
            escape_line(&dismissal.reason)
        )
    })
}

/// Builds the report for a terminal.
fn report_gaps(
    config: &Settings,
    gaps: &GapList,
    expected: &[ExpectedGap],
    is_clean: bool,
) -> TerminalReport {
    let (tone, verdict) = match gaps.open.len() {
        _ if is_clean => (Tone::Good, "No gap is open".to_owned()),
        0 => (Tone::Bad, "The next start may open a gap".to_owned()),
        count => (Tone::Bad, quantity(count, "gap is open", "gaps are open")),
    };
    let mut report = TerminalReport::new(tone, verdict);

    let mut add = |tone, label, text| {
        report
            .problems
            .push(Diagnostic::new(tone, label, spell(text)));
    };
    for gap in &gaps.open {
        add(Tone::Bad, "error", gaps.view(config, gap).description);
    }
    for gap in gaps.all().skip(gaps.open.len()) {
        add(Tone::Warning, "warning", gaps.view(config, gap).description);
    }
    for gap in expected {
        let text = format!("{}.", gap.finding());
        if gap.is_routine() {
            add(Tone::Neutral, "note", text);
        } else {
            add(Tone::Bad, "error", text);
        }
    }

    report.details = describe_closed(gaps).collect();
    report
}

async fn close(
    stored: StoredGaps<'_>,
    CloseArgs { gap, reason, .. }: &CloseArgs,
) -> Result<Exit, CommandError> {
    stored.dismiss(*gap, reason).await?;
    print_line(&format_args!(
        "Gap {gap} closed without proof. Nothing was sent."
    ));
    Ok(Exit::Clean)
}
