//! Obtains a token by running an external command.

use std::fmt;
use std::io::Read;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::{Token, TokenError, response};

/// An external command that prints a token.
pub struct TokenCommand {
    /// The executable to run.
    pub program: String,
    /// The arguments, which are not interpreted by a shell.
    pub arguments: Vec<String>,
    /// The lifetime assumed for a token that has no expiry time.
    pub lifetime: Duration,
}

/// Maximum run time of the command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_OUTPUT_BYTES: u64 = 256 * 1024;

impl TokenCommand {
    /// Parses a whitespace-separated command line. Returns `None` if it is empty.
    pub fn parse(text: &str, lifetime: Duration) -> Option<Self> {
        let mut parts = text.split_whitespace().map(str::to_owned);
        Some(Self {
            program: parts.next()?,
            arguments: parts.collect(),
            lifetime,
        })
    }

    pub(super) fn fetch(&self) -> Result<Token, TokenError> {
        self.fetch_with_timeout(COMMAND_TIMEOUT)
    }

    fn fetch_with_timeout(&self, timeout: Duration) -> Result<Token, TokenError> {
        let unreachable = |reason: String| TokenError::Unreachable {
            place: self.to_string(),
            why: reason,
        };
        let mut child = Command::new(&self.program)
            .args(&self.arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            // The token is on stdout. Diagnostics on stderr go to outboxd's log.
            .stderr(Stdio::inherit())
            .spawn()
            .map_err(|error| unreachable(error.to_string()))?;
        let mut output = child.stdout.take();
        // Read concurrently, so that the child does not block on a full pipe.
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            let mut text = String::new();
            let result = output
                .as_mut()
                .map(|output| output.take(MAX_OUTPUT_BYTES).read_to_string(&mut text));
            // The receiver has been dropped if the command timed out.
            let _ = sender.send(result.transpose().map(|_| text));
        });
        let deadline = Instant::now() + timeout;
        let status = loop {
            match child.try_wait() {
                Ok(Some(status)) => break status,
                Ok(None) if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
                Ok(None) => {
                    // Ignore errors, because the child may have just exited.
                    let _ = child.kill();
                    let _ = child.wait();
                    return Err(unreachable(format!("timed out after {timeout:?}")));
                }
                Err(error) => return Err(unreachable(error.to_string())),
            }
        };
        if !status.success() {
            return Err(unreachable(format!("the process failed ({status})")));
        }
        let malformed = |reason: String| TokenError::Malformed {
            place: self.to_string(),
            why: reason,
        };
        // A process spawned by the command can keep stdout open indefinitely.
        let remaining = deadline.saturating_duration_since(Instant::now());
        let text = match receiver.recv_timeout(remaining) {
            Ok(Ok(text)) => text,
            Ok(Err(error)) => return Err(malformed(error.to_string())),
            Err(_) => {
                return Err(unreachable(format!(
                    "stdout was not closed within {timeout:?}; a process started by the command still has it open"
                )));
            }
        };
        response::parse_text(&text, self.lifetime)
            .ok_or_else(|| malformed("the output is empty or contains no token".to_owned()))
    }
}

/// Omits the arguments, which may contain a secret.
impl fmt::Display for TokenCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the command {}", self.program)
    }
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret;

    use super::*;

    fn run(text: &str) -> Result<Token, TokenError> {
        let command = TokenCommand::parse(text, Duration::from_secs(60));
        command.expect("command line is not empty").fetch()
    }

    #[test]
    fn stdout_is_the_token_and_errors_omit_arguments() {
        assert_eq!(run("echo s3cret").unwrap().secret.expose_secret(), "s3cret");
        let error = run("false s3cret").unwrap_err().to_string();
        assert!(
            error.contains("the command false") && !error.contains("s3cret"),
            "{error}"
        );
        assert!(run("true").unwrap_err().to_string().contains("empty"));
        let error = run("/nowhere/program").unwrap_err().to_string();
        assert!(error.contains("No such file"), "{error}");
    }

    #[test]
    fn times_out_when_background_process_keeps_stdout_open() {
        let command = TokenCommand {
            program: "sh".to_owned(),
            arguments: vec!["-c".to_owned(), "sleep 60 & echo token".to_owned()],
            lifetime: Duration::from_secs(60),
        };
        let error = command.fetch_with_timeout(Duration::from_secs(1));
        let error = error.unwrap_err().to_string();
        assert!(error.contains("still has it open"), "{error}");
    }
}
