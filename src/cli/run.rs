//! `outboxd run`: starts the HTTP server and the relays, and handles signals.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::config_args::{ConfigArgs, LoadedConnectors};
use super::{Exit, connector_info, events, new_monitor, print_error, traces, version};
use crate::config::ConfigErrors;
use crate::convert::STACK_BYTES;
use crate::driver;
use crate::model::{Cause, Problem};
use crate::ops::{
    self, AccessSettings, ConnectorInfo, ListenError, LogFormat, Monitor, Server, SpanExporter,
};
use crate::relay::{self, ProcessMode, RunFailure, Stop};

/// `outboxd run`
#[derive(Debug, Args)]
pub(super) struct RunArgs {
    /// Configuration files, one per connector: Kafka Connect JSON or .properties, Debezium Server's
    /// application.properties, or YAML. Defaults to the colon-separated paths in OUTBOXD_CONFIG, or
    /// to all connector configurations in /etc/outboxd.
    #[arg(value_name = "FILE")]
    connectors: Vec<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
}

impl RunArgs {
    pub(super) fn execute(self, format: LogFormat) -> Exit {
        let loaded = match self.sources.load_all(self.connectors) {
            Ok(loaded) => loaded,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        let access = match self.sources.http_access() {
            Ok(access) => access,
            Err(error) => return print_error(&error, Exit::Usage),
        };
        let configs = &loaded.configs;
        let log = configs.first().map(|config| config.log);
        let (level, json) = log.map_or(("info", None), |log| (log.level, log.json));
        if let Err(reason) = ops::init(format, level, json) {
            return print_error(&reason, Exit::Usage);
        }
        if let ([config], []) = (configs.as_slice(), loaded.invalid_files.as_slice()) {
            ops::set_default_connector(&config.name);
        }
        for warning in &loaded.warnings {
            tracing::warn!("{warning}");
        }
        if let ([config], []) = (configs.as_slice(), loaded.invalid_files.as_slice()) {
            relay::recovery_command::spelling(config).select_for_process();
        }
        tracing::info!("Starting outboxd {}.", version());
        let environment = self.sources.environment().ok();
        let exporter = environment.and_then(|it| traces::start_exporter(configs, &it));
        let result = run(loaded, access, exporter.as_ref());
        if let Some(exporter) = exporter {
            exporter.shut_down();
        }
        let Err(error) = result else {
            return Exit::Clean;
        };
        let (message, exit) = match error.downcast_ref::<RunFailure>() {
            Some(reason @ RunFailure::Preflight(_)) => (reason.with_runbook(), Exit::Preflight),
            Some(reason) => (reason.with_runbook(), Exit::Failed),
            None if error.is::<ListenError>() => (format!("{error:#}"), Exit::Usage),
            None => (format!("{error:#}"), Exit::Failed),
        };
        tracing::error!("outboxd is exiting: {message}");
        exit
    }
}

/// Runs the connectors. No thread is started until the configuration has been validated.
fn run(
    loaded: LoadedConnectors,
    access: AccessSettings,
    exporter: Option<&SpanExporter>,
) -> anyhow::Result<()> {
    let _failpoints = relay::failpoint::arm();
    // Each relay has its own thread (see `driver::run_all`). A lone relay runs on this thread
    // instead, because the other tasks on this thread do very little work.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_stack_size(STACK_BYTES)
        .build()
        .context("could not start the async runtime")?;
    runtime.block_on(async {
        let shutdown = CancellationToken::new();
        tokio::spawn(listen_for_signals(
            signal(SignalKind::terminate()).context("could not install the SIGTERM handler")?,
            signal(SignalKind::interrupt()).context("could not install the SIGINT handler")?,
            shutdown.clone(),
        ));
        let hangups = signal(SignalKind::hangup()).context("could not install the SIGHUP handler")?;
        tokio::spawn(ignore_sighup(hangups));
        let monitor = new_monitor();
        let LoadedConnectors {
            configs, invalid_files, ..
        } = loaded;
        let process_mode = match invalid_files.is_empty() && configs.len() == 1 {
            true => ProcessMode::Alone,
            false => ProcessMode::Others,
        };
        let mut names = configs.iter().map(|config| config.name.clone()).collect();
        for (file, errors) in invalid_files {
            report_invalid_connector(&monitor, &file, &errors, &mut names);
        }
        let connectors = configs.into_iter().map(|config| {
            let database = config.source().kind().database();
            let connector = monitor.add_connector_with_database(connector_info(&config), database);
            if let Some(finder) = events::finder::event_finder(&config) {
                connector.set_event_finder(finder);
            }
            if let Some((exporter, source)) = exporter.zip(traces::span_source(&config)) {
                exporter.attach(&connector, source);
            }
            (config, connector)
        });
        let mut connectors: Vec<_> = connectors.collect();
        let http = connectors
            .first()
            .and_then(|(config, _)| config.http.as_ref());
        if let Some(http) = http {
            // Bind first, so that a failure occurs before anything has been modified.
            let server = Server::listen(&http.host, http.port, http.verbs).await?;
            let address = server.address().context("could not determine the HTTP listen address")?;
            tracing::info!(
                "Metrics and health at http://{address} (/metrics, /health/live, /health/ready); status page at http://{address}/."
            );
            tokio::spawn(server.with_access(access).serve(monitor.clone()));
        }
        tokio::spawn(monitor.upkeep());
        if process_mode == ProcessMode::Alone
            && let Some((config, connector)) = connectors.pop()
        {
            let stop = Stop::new(shutdown, config.delivery.shutdown_timeout);
            return Ok(driver::run(&config, &stop, &connector, process_mode).await?);
        }
        Ok(driver::run_all(connectors, shutdown).await?)
    })
}

/// Logs and ignores SIGHUP. Neither a reload request nor a closed terminal should stop the process.
async fn ignore_sighup(mut hangup: Signal) {
    while hangup.recv().await.is_some() {
        tracing::info!(
            "Ignoring SIGHUP: password, token and certificate files are reloaded on every login, and \
             configuration changes require a restart."
        );
    }
}

/// Reports a misconfigured connector as failed in the log, the metrics and the readiness check.
fn report_invalid_connector(
    monitor: &Monitor,
    file: &Path,
    errors: &ConfigErrors,
    taken_names: &mut HashSet<String>,
) {
    let stem = file.file_stem().unwrap_or(file.as_os_str());
    let mut name = stem.to_string_lossy().into_owned();
    if !taken_names.insert(name.clone()) {
        name = file.to_string_lossy().into_owned();
    }
    let reason = format!(
        "{errors}\nThe other connectors are not affected. Fix the file and restart the process."
    );
    tracing::error!(
        connector = name,
        cause = %Cause::InvalidConfiguration,
        "Cannot start the connector in {}: {reason}",
        file.display()
    );
    let status = monitor.connector(ConnectorInfo::named(&name));
    status.report_failed(Problem::new(Cause::InvalidConfiguration, reason));
    // Keep the connector live: a restart by the liveness probe would stop the other connectors.
    tokio::spawn(async move { status.alive_during(std::future::pending::<()>()).await });
}

/// Starts a graceful shutdown on the first signal and exits immediately on the second. An immediate
/// exit does not lose events.
async fn listen_for_signals(
    mut terminate: Signal,
    mut interrupt: Signal,
    shutdown: CancellationToken,
) {
    loop {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        if shutdown.is_cancelled() {
            tracing::warn!("Received a second shutdown signal; exiting immediately.");
            std::process::exit(Exit::Failed as i32);
        }
        tracing::info!("Shutting down; waiting for in-flight events.");
        shutdown.cancel();
    }
}
