//! Builds the commands that messages suggest for recovering missed events.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::config::{Settings, is_secret_override};
use crate::model::{registered_name, shell_word};
use crate::spelling::Spelling;

/// The `--env-file` and `--set` flags of this process, each preceded by a space.
static PROCESS_FLAGS: OnceLock<String> = OnceLock::new();

/// Records the configuration flags of this process, so that suggested commands repeat them.
pub(crate) fn remember_flags(env_files: &[PathBuf], overrides: &[String]) {
    PROCESS_FLAGS.get_or_init(|| format_flags(env_files, overrides));
}

/// Returns `outboxd NAME FILE FLAGS ARGUMENTS` on one line, with the files and flags of this
/// process. Paths are absolute, and a shell variable replaces each secret. The caller quotes
/// `arguments`.
pub(crate) fn command(config: &Settings, name: &str, arguments: &str) -> String {
    let separator = if arguments.is_empty() { "" } else { " " };
    let connector = connector_args(config);
    format!("outboxd {name}{connector}{separator}{arguments}")
}

/// Returns the connector's spelling, which also completes each `outboxd NAME FILE` like [`command`].
pub(crate) fn spelling(config: &Settings) -> Spelling {
    let spelling = config.spelling.clone();
    spelling.with_arguments(&connector_args(config))
}

/// Returns the command that finds and sends undelivered events written by transaction `since` or
/// later. If `since` is `None`, the command covers all events and only lists them.
pub(crate) fn missing_events_command(config: &Settings, since: Option<u32>) -> String {
    // Records that can be read back are compared with the table. Otherwise, everything is resent.
    let (name, range_args) = match (config.sink.records(), since) {
        (Ok(_), Some(xid)) => ("audit", format!("--since-xid {xid} --send")),
        (Ok(_), None) => ("audit", "--all".to_owned()),
        (_, Some(xid)) => ("replay", format!("--since-xid {xid} --apply")),
        (_, None) => ("replay", "--all".to_owned()),
    };
    command(config, name, &range_args)
}

/// Returns the connector's files and this process's flags, each preceded by a space. A connector
/// that is configured only by environment variables has no file.
fn connector_args(config: &Settings) -> String {
    let worker = config.worker.as_deref();
    let worker = worker.map(|worker| format!(" --worker{}", path_arg(worker)));
    let flags = PROCESS_FLAGS.get().map_or("", String::as_str);
    path_arg(&config.file) + &worker.unwrap_or_default() + flags
}

/// Returns a `FILE` argument that works in any directory. Symbolic links are kept, because
/// Kubernetes replaces their targets on each update.
pub(crate) fn absolute_argument(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).ok();
    let absolute = absolute.filter(|_| path.exists() || registered_name(path).is_none());
    absolute.unwrap_or_else(|| path.to_owned())
}

/// Returns the absolute path preceded by a space, or nothing for an empty path.
fn path_arg(path: &Path) -> String {
    match absolute_argument(path).to_string_lossy() {
        path if path.is_empty() => String::new(),
        // The command may appear in a single-line SQL comment.
        path if path.contains(char::is_control) => " FILE".to_owned(),
        path => format!(" {}", shell_word(&path)),
    }
}

fn format_flags(env_files: &[PathBuf], overrides: &[String]) -> String {
    let env_files = env_files.iter();
    let env_files = env_files.map(|path| format!(" --env-file{}", path_arg(path)));
    let overrides = overrides.iter().filter_map(|text| override_arg(text));
    env_files.chain(overrides).collect()
}

/// Returns the `--set` flag for `KEY=VALUE`, or `None` if the text cannot set an option.
fn override_arg(text: &str) -> Option<String> {
    let (key, value) = text.split_once('=')?;
    let key = key.trim();
    if key.is_empty() || key.contains(char::is_control) {
        return None;
    }
    if !is_secret_override(key, value) && !value.contains(char::is_control) {
        return Some(format!(" --set {}", shell_word(&format!("{key}={value}"))));
    }
    let variable = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let variable = variable.to_ascii_uppercase();
    Some(format!(" --set {}=\"${variable}\"", shell_word(key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flag(text: &str) -> String {
        format_flags(&[], &[text.to_owned()])
    }

    #[test]
    fn flags_are_quoted_and_paths_are_absolute() {
        let directory = std::env::current_dir().unwrap();
        let file = directory.join("a.env");
        assert_eq!(
            format_flags(&["a.env".into()], &["a=b".into(), "c=d e".into()]),
            format!(
                " --env-file {} --set a=b --set 'c=d e'",
                shell_word(file.to_str().unwrap())
            )
        );
        assert_eq!(path_arg(Path::new("")), "");
    }

    #[test]
    fn secrets_and_line_breaks_are_replaced_by_shell_variables() {
        assert_eq!(
            flag("database.password=hush"),
            r#" --set database.password="$DATABASE_PASSWORD""#
        );
        for text in [
            "producer.override.sasl.jaas.config=Module required user=\"hush\";",
            "outboxd.servicebus.connection.string=Endpoint=sb://hush",
            "database.url=postgres://me:hush@db/claims",
            "unknown.secret=hush",
            "database.password=${PASSWORD:-hush}",
            "database.password=${PASSWORD:hush}",
            "database.password=${env:A}hush${env:B}",
            "heartbeat.action.query=SELECT\nhush",
        ] {
            let flag = flag(text);
            assert!(flag.contains("=\"$") && !flag.contains("hush"), "{flag}");
        }
        assert_eq!(flag("hush"), "");
    }

    #[test]
    fn placeholders_for_secrets_are_printed() {
        for value in ["${env:PASSWORD}", "${PASSWORD}", "${file:/run/db:key}"] {
            let text = format!("database.password={value}");
            assert_eq!(flag(&text), format!(" --set '{text}'"));
        }
    }
}
