use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::sources::{LoadedAll, Sources};
use super::{Exit, about, complain, events, monitor, version};
use crate::config::ConfigErrors;
use crate::convert::STACK_BYTES;
use crate::ops::{self, About, ListenError, LogFormat, Monitor, Server};
use crate::relay::{self, Company, RunError, Stop};

/// `outboxd run`
#[derive(Debug, Args)]
pub(super) struct Run {
    /// The connectors' configurations, one a file: Kafka Connect JSON, the same as .properties,
    /// or Debezium Server's application.properties. Without any, what OUTBOXD_CONFIG names (with
    /// a : between two), or every *.json and *.properties file in /etc/outboxd.
    #[arg(value_name = "FILE")]
    connectors: Vec<PathBuf>,
    #[command(flatten)]
    sources: Sources,
}

impl Run {
    pub(super) fn execute(self, format: LogFormat) -> Exit {
        let loaded = match self.sources.load_all(self.connectors) {
            Ok(loaded) => loaded,
            Err(errors) => return complain(&errors, Exit::Usage),
        };
        let configs = &loaded.configs;
        let log = configs.first().map(|config| config.log);
        let (level, json) = log.map_or(("info", None), |log| (log.level, log.json));
        if let Err(why) = ops::init(format, level, json) {
            return complain(&why, Exit::Usage);
        }
        if let ([only], []) = (configs.as_slice(), loaded.unusable.as_slice()) {
            ops::log_for(&only.name);
        }
        for warning in &loaded.warnings {
            tracing::warn!("{warning}");
        }
        tracing::info!("outboxd {} starts.", version());
        let Err(error) = run(loaded) else {
            return Exit::Clean;
        };
        let (said, exit) = match error.downcast_ref::<RunError>() {
            Some(why @ RunError::Preflight(_)) => (why.with_runbook(), Exit::Preflight),
            Some(why) => (why.with_runbook(), Exit::Failed),
            None if error.is::<ListenError>() => (format!("{error:#}"), Exit::Usage),
            None => (format!("{error:#}"), Exit::Failed),
        };
        tracing::error!("outboxd ends: {said}");
        exit
    }
}

/// Nothing starts a thread before the configuration is known to be good.
fn run(loaded: LoadedAll) -> anyhow::Result<()> {
    let _armed = relay::failpoint::arm();
    // A relay has its thread for itself (see `relay::run_all`); with one connector everything
    // else there is to do is little enough to share it.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_stack_size(STACK_BYTES)
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(async {
        let requested = CancellationToken::new();
        tokio::spawn(listen_for_signals(
            signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?,
            signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?,
            requested.clone(),
        ));
        let hangups = signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?;
        tokio::spawn(answer_hangups(hangups));
        let monitor = monitor();
        let LoadedAll {
            configs, unusable, ..
        } = loaded;
        let company = match unusable.is_empty() && configs.len() == 1 {
            true => Company::Alone,
            false => Company::Others,
        };
        for (file, errors) in unusable {
            let is_taken = |name: &str| configs.iter().any(|config| config.name == name);
            show_unusable(&monitor, &file, &errors, is_taken);
        }
        let connectors = configs.into_iter().map(|config| {
            let connector = monitor.connector(about(&config));
            if let Some(finder) = events::finder::finder(&config) {
                connector.finds_events(finder);
            }
            (config, connector)
        });
        let mut connectors: Vec<_> = connectors.collect();
        let http = connectors
            .first()
            .and_then(|(config, _)| config.http.as_ref());
        if let Some(http) = http {
            // Before anything is touched.
            let server = Server::listen(&http.host, http.port, http.verbs).await?;
            let address = server.address().context("cannot listen")?;
            tracing::info!(
                "Metrics and health at http://{address} (/metrics, /health/live, /health/ready); a browser shows the status page at http://{address}/."
            );
            tokio::spawn(server.serve(monitor.clone()));
        }
        tokio::spawn(monitor.upkeep());
        if company == Company::Alone
            && let Some((config, connector)) = connectors.pop()
        {
            let stop = Stop::new(requested, config.delivery.shutdown_timeout);
            return Ok(relay::run(&config, &stop, &connector, company).await?);
        }
        Ok(relay::run_all(connectors, requested).await?)
    })
}

/// Whoever sends SIGHUP wants new settings, or has closed a terminal; neither is a reason to end.
async fn answer_hangups(mut hangup: Signal) {
    while hangup.recv().await.is_some() {
        tracing::info!(
            "SIGHUP changes nothing: passwords, tokens and certificates in files are read again at every login, and a changed configuration needs a restart."
        );
    }
}

/// A connector that cannot be read is seen as one that failed: in the log, in metrics and in readiness.
fn show_unusable(
    monitor: &Monitor,
    file: &Path,
    errors: &ConfigErrors,
    is_taken: impl Fn(&str) -> bool,
) {
    let stem = file.file_stem().unwrap_or(file.as_os_str());
    let name = match stem.to_string_lossy() {
        name if is_taken(&name) => file.to_string_lossy().into_owned(),
        name => name.into_owned(),
    };
    let why =
        format!("{errors}\nThe other connectors run. Correct the file, and restart the process.");
    tracing::error!(
        connector = name,
        "The connector of {} does not start: {why}",
        file.display()
    );
    let status = monitor.connector(About::named(&name));
    status.failed(&why);
    // It stands still by right, and a restart by a probe would stop the others.
    tokio::spawn(async move { status.alive_during(std::future::pending::<()>()).await });
}

/// The first signal asks for a clean end, the second ends at once: whoever sends it twice
/// does not want to wait, and nothing is lost by it.
async fn listen_for_signals(
    mut terminate: Signal,
    mut interrupt: Signal,
    requested: CancellationToken,
) {
    loop {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        if requested.is_cancelled() {
            tracing::warn!("Asked to stop a second time; leaving at once.");
            std::process::exit(Exit::Failed as i32);
        }
        tracing::info!("Asked to stop; letting what is in flight arrive.");
        requested.cancel();
    }
}
