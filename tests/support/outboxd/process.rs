//! A running outboxd process: its output, its HTTP server and its exit.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;

use super::exit_watch::WatchedChild;
use super::warnings_and_errors;
use crate::support::services::send_signal;
use crate::support::{eventually, http, memory};

/// A running outboxd process, which is killed when dropped. If it exits with an error, every wait of
/// the test fails at once, unless the test expects that.
pub struct Outboxd {
    child: Arc<WatchedChild>,
    dir: PathBuf,
    log_offset: u64,
}

impl Outboxd {
    /// Spawns `command`, and appends its output to files in `dir`.
    pub fn spawn(command: &mut Command, dir: &Path) -> Self {
        let file = |name: &str| {
            File::options()
                .create(true)
                .append(true)
                .open(dir.join(name))
                .unwrap()
        };
        let (output, log) = (file("stdout"), file("stderr"));
        let log_offset = log.metadata().unwrap().len();
        let child = command.stdout(output).stderr(log).spawn();
        Self {
            child: WatchedChild::new(child.expect("start outboxd")),
            dir: dir.to_owned(),
            log_offset,
        }
    }

    /// Waits until exactly `events` events are in flight.
    pub async fn wait_for_in_flight(&self, events: f64) {
        eventually(&format!("{events} events are in flight"), async || {
            (self.metric("outboxd_in_flight_events").await? == events).then_some(())
        })
        .await;
    }

    /// Returns the log of this process.
    pub fn log(&self) -> String {
        let bytes = std::fs::read(self.dir.join("stderr")).expect("read the log");
        let from = usize::try_from(self.log_offset).unwrap();
        String::from_utf8_lossy(&bytes[from.min(bytes.len())..]).into_owned()
    }

    /// Returns the standard output written so far.
    pub fn stdout(&self) -> String {
        std::fs::read_to_string(self.dir.join("stdout")).expect("read the output")
    }

    /// Waits until the log contains `text`. Use it only if the log is what the test is about, and
    /// otherwise wait for a state or a cause.
    pub async fn wait_for_log(&self, text: &str) {
        eventually(&format!("outboxd logs '{text}'"), async || {
            let status = self.exit_status();
            let is_logged = self.log().contains(text);
            assert!(
                is_logged || status.is_none(),
                "outboxd exited without logging '{text}': {status:?}"
            );
            is_logged.then_some(())
        })
        .await;
    }

    /// Returns the address of the metrics and health endpoints, if it has been logged.
    pub fn http_address(&self) -> Option<String> {
        let log = self.log();
        let (_, rest) = log.split_once("Metrics and health at http://")?;
        Some(rest.split_once(' ')?.0.to_owned())
    }

    /// Waits until [`Self::http_address`] is available and returns it.
    pub async fn wait_for_http_address(&self) -> String {
        eventually("outboxd logs its HTTP address", async || {
            self.http_address()
        })
        .await
    }

    /// Sends a GET request and returns the status code and body.
    pub async fn get(&self, path: &str) -> (u16, String) {
        let address = self.wait_for_http_address().await;
        http::request(&address, "GET", path, "").await
    }

    /// Waits until `/health/ready` returns the `expected` status code, and returns the body. Panics
    /// if the liveness check fails while waiting.
    pub async fn wait_for_ready_status(&self, expected: u16) -> String {
        eventually(&format!("/health/ready returns {expected}"), async || {
            let (live, body) = self.get("/health/live").await;
            assert_eq!(live, 200, "{body}");
            let (code, body) = self.get("/health/ready").await;
            (code == expected).then_some(body)
        })
        .await
    }

    /// Returns the warnings and errors logged so far.
    pub fn warnings_and_errors(&self) -> Vec<String> {
        warnings_and_errors(&self.log())
    }

    /// Like [`Self::warnings_and_errors`], but ignores broker timeouts, which occur on a busy machine.
    pub fn warnings_except_timeouts(&self) -> Vec<String> {
        let mut lines = self.warnings_and_errors();
        lines.retain(|line| !line.contains("OperationTimedOut"));
        lines
    }

    /// Returns the value of a series for the `test` connector. `series` is the metric name followed
    /// by any additional labels, such as `outboxd_errors_total,class="retry"`.
    pub async fn metric(&self, series: &str) -> Option<f64> {
        self.connector_metric("test", series).await
    }

    /// Like [`Self::metric`], but for the named connector.
    pub async fn connector_metric(&self, connector: &str, series: &str) -> Option<f64> {
        let (metric, labels) = series.split_at(series.find(',').unwrap_or(series.len()));
        let prefix = format!("{metric}{{connector=\"{connector}\"{labels}}}");
        let (_, text) = self.get("/metrics").await;
        let line = text.lines().find_map(|line| line.strip_prefix(&prefix))?;
        Some(
            line.trim()
                .parse()
                .expect("metric value should be a number"),
        )
    }

    /// Returns the number of events that were not sent for this reason.
    pub async fn unsent_events(&self, reason: &str) -> f64 {
        let series = format!("outboxd_unsent_events_total,reason=\"{reason}\"");
        self.metric(&series).await.expect("a known reason")
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, name: &str) {
        send_signal(&self.pid().to_string(), name);
    }

    /// Sends SIGSTOP, and waits until every thread has stopped, which can take a while on a busy machine.
    pub async fn freeze(&self) {
        self.signal("STOP");
        let directory = format!("/proc/{}/task", self.pid());
        eventually("every thread has stopped", async || {
            let mut threads = std::fs::read_dir(&directory).ok()?.flatten();
            let is_stopped = threads.all(|thread| {
                let status = std::fs::read_to_string(thread.path().join("status"));
                status.is_ok_and(|status| status.contains("State:\tT"))
            });
            is_stopped.then_some(())
        })
        .await;
    }

    /// Sends `PUT /connectors/test/ACTION` and asserts that the request is accepted.
    pub async fn send_control(&self, action: &str) {
        let path = format!("/connectors/test/{action}");
        let (code, body) =
            http::request(&self.wait_for_http_address().await, "PUT", &path, "").await;
        assert_eq!(code, 202, "{body}");
    }

    /// Restarts the connector within its process, and asserts that the request is accepted.
    pub async fn restart_connector(&self) {
        let address = self.wait_for_http_address().await;
        let (code, body) = http::request(&address, "POST", "/connectors/test/restart", "").await;
        assert_eq!(code, 204, "{body}");
    }

    /// Sends SIGTERM and returns the exit code.
    pub async fn stop(&mut self) -> i32 {
        self.signal("TERM");
        self.wait_for_exit().await
    }

    /// Announces that the process may exit with an error, so that other waits do not fail then.
    pub fn expect_exit(&self) {
        self.child.expect_exit();
    }

    /// Waits until the process exits and returns its exit code.
    pub async fn wait_for_exit(&mut self) -> i32 {
        self.expect_exit();
        eventually("outboxd exits", async || self.exit_status())
            .await
            .code()
            .expect("outboxd should not be killed by a signal")
    }

    /// Waits until the process is killed by a signal, for example at a failpoint.
    pub async fn wait_for_crash(&mut self) {
        let status = eventually("outboxd crashes", async || self.exit_status()).await;
        assert_eq!(
            status.code(),
            None,
            "outboxd exited instead of crashing: {}",
            self.log()
        );
    }

    /// Returns the exit status if the process has exited.
    pub fn exit_status(&self) -> Option<ExitStatus> {
        self.child.exit_status()
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        self.child.kill();
    }

    /// Returns the current number of threads and open file descriptors.
    pub fn thread_and_fd_counts(&self) -> (usize, usize) {
        let count = |kind: &str| {
            let entries = std::fs::read_dir(format!("/proc/{}/{kind}", self.child.id()));
            entries.expect("outboxd should be running").count()
        };
        (count("task"), count("fd"))
    }

    /// Returns the peak resident memory in KiB (`VmHWM`).
    pub fn peak_memory_kib(&self) -> u64 {
        self.try_peak_memory_kib()
            .expect("outboxd should be running")
    }

    /// Like [`Self::peak_memory_kib`], but returns `None` once the process has exited.
    pub fn try_peak_memory_kib(&self) -> Option<u64> {
        memory::peak_kib(self.pid())
    }
}

impl Drop for Outboxd {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- outboxd log\n{}", self.log());
        }
        self.child.kill();
    }
}
