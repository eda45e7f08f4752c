//! `outboxd run`: starts the HTTP server and the relays, and handles signals.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use clap::Args;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::config_args::{ConfigArgs, LoadError, LoadedConnectors};
use super::files::FilesError;
use super::{Exit, connector_info, events, new_monitor, print_error, traces, version};
use crate::config::{ConfigErrors, Http, WorkerConfig};
use crate::convert::STACK_BYTES;
use crate::driver::{self, ThreadFailure};
use crate::model::{Cause, Problem};
use crate::ops::{
    self, AccessSettings, ConnectorInfo, ListenError, LogFormat, Monitor, Registrar, Registration,
    Server, SpanExporter, open_files,
};
use crate::panics::{self, Panic, PanicWatch};
use crate::relay::{self, RunFailure};
use crate::worker::{StatusFactory, Worker};

/// `outboxd run`
#[derive(Debug, Args)]
pub(super) struct RunArgs {
    /// Configuration files, one per connector: Kafka Connect JSON or .properties, Debezium Server's
    /// application.properties, or YAML. Defaults to the colon-separated paths in OUTBOXD_CONFIG, or
    /// to all connector configurations in /etc/outboxd. Without any, a distributed Kafka Connect worker's
    /// settings make outboxd run the connectors in that worker's config topic.
    #[arg(value_name = "FILE")]
    connectors: Vec<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
}

impl RunArgs {
    pub(super) fn execute(self, format: LogFormat) -> Exit {
        let mut access = match self.sources.http_access() {
            Ok(access) => access,
            Err(error) => return print_error(&error, Exit::Usage),
        };
        let (loaded, worker) = match load(&self.sources, self.connectors, &access) {
            Ok(loaded) => loaded,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        let configs = &loaded.configs;
        let log = configs.first().map(|config| config.log);
        let log = log.or(worker.as_ref().map(|worker| worker.settings.log));
        let (level, json) = log.map_or(("info", None), |log| (log.level, log.json));
        if let Err(reason) = ops::init(format, level, json) {
            return print_error(&reason, Exit::Usage);
        }
        panics::install_hook();
        let alone = match (configs.as_slice(), loaded.invalid_files.as_slice(), &worker) {
            ([config], [], None) => Some(config),
            _ => None,
        };
        if let Some(config) = alone {
            ops::set_default_connector(&config.name);
        }
        for warning in loaded
            .warnings
            .iter()
            .chain(worker.iter().flat_map(|it| &it.warnings))
        {
            tracing::warn!("{warning}");
        }
        if let Some(config) = alone {
            relay::recovery_command::spelling(config).select_for_process();
        }
        tracing::info!("Starting outboxd {}.", version());
        open_files::raise_limit();
        announce_registration(worker.as_ref(), &access);
        access.allows_registration &= worker.is_some();
        let environment = self.sources.environment().unwrap_or_default();
        let exporter = traces::start_exporter(configs, worker.is_some(), &environment);
        let process = Process {
            loaded,
            worker,
            access,
            exporter: exporter.map(Arc::new),
        };
        let exporter = process.exporter.clone();
        let result = run(process);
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
        if error.is::<Panic>() {
            // This gives the exit code of any Rust program that panics, 101.
            std::panic::resume_unwind(Box::new(()));
        }
        exit
    }
}

/// Loads the connectors' files. Also loads a distributed worker's settings if there is no such file,
/// or if registration is allowed.
fn load(
    sources: &ConfigArgs,
    files: Vec<PathBuf>,
    access: &AccessSettings,
) -> anyhow::Result<(LoadedConnectors, Option<WorkerConfig>)> {
    let (loaded, worker) = match sources.load_all(files) {
        Err(LoadError::Files(missing @ FilesError::NotFound(_))) => {
            let worker = sources.load_worker()?;
            let worker = worker.ok_or_else(|| missing.suggest_local_file())?;
            (LoadedConnectors::default(), Some(worker))
        }
        loaded if access.allows_registration => (loaded?, sources.load_worker()?),
        loaded => (loaded?, None),
    };
    let has_authentication = worker
        .as_ref()
        .is_some_and(|it| it.settings.has_authentication);
    anyhow::ensure!(
        !has_authentication || !access.allows_registration || access.has_token(),
        "the worker's rest.extension.classes makes clients log in, but outboxd would let anyone register \
         connectors; set OUTBOXD_HTTP_TOKEN, which clients can send as their password"
    );
    Ok((loaded, worker))
}

fn announce_registration(worker: Option<&WorkerConfig>, access: &AccessSettings) {
    let Some(topic) = worker.map(|worker| &worker.settings.topic) else {
        if access.allows_registration {
            tracing::warn!(
                "OUTBOXD_HTTP_REGISTRATION has no effect without a topic for the connectors; set the \
                 worker's config.storage.topic and group.id."
            );
        }
        return;
    };
    let registration = match (access.allows_registration, access.has_token()) {
        (false, _) => "Registration is off; set OUTBOXD_HTTP_REGISTRATION=true to allow it",
        (true, false) => "Any client that can reach the HTTP port can register connectors",
        (true, true) => "Clients with the token can register connectors",
    };
    tracing::info!(
        "Running the connectors in config topic {} of group {}. {registration}.",
        topic.name(),
        topic.group()
    );
}

/// Everything that has been loaded for `run`.
struct Process {
    loaded: LoadedConnectors,
    worker: Option<WorkerConfig>,
    access: AccessSettings,
    exporter: Option<Arc<SpanExporter>>,
}

/// Runs the connectors. No thread is started until the configuration has been validated.
fn run(process: Process) -> anyhow::Result<()> {
    let _failpoints = relay::failpoint::arm();
    // Each relay has its own thread, so this one is always free for probes and signals.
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
        let hangups =
            signal(SignalKind::hangup()).context("could not install the SIGHUP handler")?;
        tokio::spawn(ignore_sighup(hangups));

        // This thread's tasks serve all connectors, and only a new process can replace them.
        let panics = PanicWatch::default();
        panics.watch_thread();
        tokio::select! {
            biased;
            panic = panics.wait() => Err(panic.into()),
            result = process.run(shutdown) => result,
        }
    })
}

impl Process {
    async fn run(self, shutdown: CancellationToken) -> anyhow::Result<()> {
        let monitor = new_monitor();
        let LoadedConnectors {
            configs,
            invalid_files,
            ..
        } = self.loaded;
        let is_alone = invalid_files.is_empty() && configs.len() == 1;
        let mut names = configs.iter().map(|config| config.name.clone()).collect();
        for (file, errors) in invalid_files {
            report_invalid_connector(&monitor, &file, &errors, &mut names);
        }
        let http = match (configs.first(), &self.worker) {
            (Some(first), None) => first.http.clone(),
            (Some(first), _) if first.is_set("outboxd.http.port") => first.http.clone(),
            (_, worker) => worker.as_ref().and_then(|it| it.settings.http.clone()),
        };
        let new_status = status_factory(&monitor, self.exporter);
        if let Some(worker) = self.worker {
            let worker = Worker::new(Arc::new(worker), configs, &monitor, new_status, shutdown);
            serve(http, self.access, Some(worker.registrar()), monitor).await?;
            return Ok(worker.run().await?);
        }
        let connectors = configs.into_iter().map(|config| {
            let status = new_status(&config);
            status.set_registration(Registration::File(config.written.clone()));
            (config, status)
        });
        let mut connectors: Vec<_> = connectors.collect();
        serve(http, self.access, None, monitor).await?;
        if is_alone && let Some((config, status)) = connectors.pop() {
            let result = driver::run_alone(config, status, shutdown).await;
            return result.map_err(|failure| match failure {
                ThreadFailure::Failed(error) => error.into(),
                ThreadFailure::Panicked(panic) => panic.into(),
            });
        }
        Ok(driver::run_all(connectors, shutdown).await?)
    }
}

fn status_factory(monitor: &Monitor, exporter: Option<Arc<SpanExporter>>) -> StatusFactory {
    let monitor = monitor.clone();
    Box::new(move |config| {
        let database = config.source().kind().database();
        let status = monitor.add_connector_with_database(connector_info(config), database);
        status.announce_first_delivery();
        status.set_event_finder(events::finder::event_finder(config));
        status.set_pause_writer(super::replicas::pause_writer(config));
        if let Some((exporter, source)) = exporter.as_ref().zip(traces::span_source(config)) {
            exporter.attach(&status, source);
        }
        status
    })
}

/// Starts the HTTP server. It binds first, so that a failure occurs before anything is modified.
async fn serve(
    http: Option<Http>,
    access: AccessSettings,
    registrar: Option<Arc<dyn Registrar>>,
    monitor: Monitor,
) -> anyhow::Result<()> {
    if let Some(http) = http {
        let server = Server::listen(&http.host, http.port, http.verbs).await?;
        let address = server
            .address()
            .context("could not determine the HTTP listen address")?;
        tracing::info!(
            "Metrics and health at http://{address} (status page, /metrics, /health/ready)."
        );
        super::replicas::set_own_address(address).await;
        let server = server.with_access(access).with_registrar(registrar);
        tokio::spawn(server.serve(monitor.clone()));
        // The server sets its descriptors aside before the connectors can take them.
        tokio::task::yield_now().await;
    }
    tokio::spawn(open_files::watch(monitor.clone()));
    tokio::spawn(monitor.upkeep());
    Ok(())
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
