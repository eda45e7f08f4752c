//! Logging setup for text and JSON output.

use std::fmt;
use std::io::IsTerminal;
use std::sync::OnceLock;

use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::field::{RecordFields, VisitOutput};
use tracing_subscriber::fmt::format::{DefaultVisitor, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::log_levels;

use crate::model::Cause;
use crate::spelling::spell;

/// The log output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum LogFormat {
    /// Text on a terminal, JSON otherwise.
    #[default]
    Auto,
    /// One human-readable line per log event.
    Text,
    /// One JSON object per log event.
    Json,
}

/// Initialises logging to standard error.
///
/// `OUTBOXD_LOG` sets the filter in `RUST_LOG` syntax and defaults to `level`. If `json` is set, it
/// determines the format for [`LogFormat::Auto`].
///
/// # Errors
/// Fails if `OUTBOXD_LOG` is invalid.
pub fn init(format: LogFormat, level: &str, json: Option<bool>) -> Result<(), String> {
    let directives = std::env::var("OUTBOXD_LOG").unwrap_or_else(|_| level.to_owned());
    let filter = log_levels::parse_filter(&directives).map_err(|error| {
        format!("OUTBOXD_LOG: {error}; specify a level such as info, or module=level pairs")
    })?;
    let is_text = match format {
        LogFormat::Text => true,
        LogFormat::Json => false,
        LogFormat::Auto => json.map_or_else(|| std::io::stderr().is_terminal(), |json| !json),
    };
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(is_text && console::Term::stderr().features().colors_supported());
    if is_text {
        let builder = builder
            .with_target(false)
            .fmt_fields(TextFields)
            .with_filter_reloading();
        log_levels::register(directives, builder.reload_handle());
        builder.init();
    } else {
        let builder = builder
            .json()
            .flatten_event(true)
            // The current span is enough to identify the connector.
            .with_span_list(false)
            .map_event_format(|format| ConnectorFormatter { format })
            .with_filter_reloading();
        log_levels::register(directives, builder.reload_handle());
        builder.init();
    }
    Ok(())
}

/// The field that names a problem's cause.
const CAUSE_FIELD: &str = "cause";

/// The fields that can contain advice.
const ADVICE_FIELDS: [&str; 2] = ["message", "error"];

/// Formats the fields of a text line, except the cause. Fields follow the message, which often ends
/// with a command to paste.
struct TextFields;

impl<'w> FormatFields<'w> for TextFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut visitor = WithoutCause(DefaultVisitor::new(writer, true));
        fields.record(&mut visitor);
        visitor.0.finish()
    }
}

struct WithoutCause<'w>(DefaultVisitor<'w>);

impl Visit for WithoutCause<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if ADVICE_FIELDS.contains(&field.name()) {
            let text = spell(format!("{value:?}"));
            self.0.record_debug(field, &format_args!("{text}"));
        } else if field.name() != CAUSE_FIELD {
            self.0.record_debug(field, value);
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() != "error" {
            return self.0.record_str(field, value);
        }
        // Escaped quotes and backslashes would spoil the lines and commands to paste.
        let mut text = String::new();
        for character in spell(value.to_owned()).chars() {
            match character.is_control() {
                true => text.extend(character.escape_debug()),
                false => text.push(character),
            }
        }
        self.0.record_debug(field, &format_args!("\"{text}\""));
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.0.record_error(field, value);
    }
}

/// The JSON field that identifies the connector.
const CONNECTOR_FIELD: &str = "connector";

/// The connector name in a single-connector process, whose log events have no span.
static DEFAULT_CONNECTOR: OnceLock<String> = OnceLock::new();

/// Attributes all log events to `connector`, the only connector in the process.
pub fn set_default_connector(connector: &str) {
    // The first call wins.
    let _ = DEFAULT_CONNECTOR.set(connector.to_owned());
}

/// A JSON formatter that adds the fields that a line implies.
struct ConnectorFormatter<F> {
    format: F,
}

impl<S, N, F> FormatEvent<S, N> for ConnectorFormatter<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut line = String::new();
        self.format
            .format_event(context, Writer::new(&mut line), event)?;
        let default_connector = DEFAULT_CONNECTOR.get().map(String::as_str);
        writeln!(
            writer,
            "{}",
            add_implied_fields(line.trim_end(), default_connector)
        )
    }
}

/// Adds the top-level connector field to a JSON line unless it has one, and the severity of its cause.
fn add_implied_fields(line: &str, default_connector: Option<&str>) -> String {
    let Ok(mut fields) = serde_json::from_str::<Map<String, Value>>(line) else {
        return line.to_owned();
    };
    for name in ADVICE_FIELDS {
        if let Some(Value::String(text)) = fields.get_mut(name) {
            *text = spell(std::mem::take(text));
        }
    }
    let span_connector = fields
        .get("span")
        .and_then(|span| span.get(CONNECTOR_FIELD));
    let connector = span_connector
        .cloned()
        .or_else(|| default_connector.map(Value::from));
    if let Some(connector) = connector {
        fields.entry(CONNECTOR_FIELD).or_insert(connector);
    }
    let cause = fields.get(CAUSE_FIELD).and_then(Value::as_str);
    if let Some(cause) = cause.and_then(Cause::find) {
        fields.insert("severity".to_owned(), cause.severity().name().into());
    }
    Value::Object(fields).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_line_omits_only_the_cause() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let builder = tracing_subscriber::fmt().with_writer(file.reopen().unwrap());
        let subscriber = builder.with_ansi(false).fmt_fields(TextFields).finish();
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(error = "failed", cause = %"other", "Retrying.");
        });
        let line = std::fs::read_to_string(file.path()).unwrap();
        assert!(line.ends_with(" Retrying. error=\"failed\"\n"), "{line}");
    }

    #[test]
    fn severity_follows_from_the_cause() {
        for cause in Cause::ALL {
            let line = add_implied_fields(&format!(r#"{{"cause":"{cause}"}}"#), None);
            let line: Value = serde_json::from_str(&line).unwrap();
            assert_eq!(line["severity"], cause.severity().name());
        }
    }

    #[test]
    fn advice_is_spelt_for_the_connector() {
        use crate::spelling::{Spelling, SpeltOption, Syntax};
        let spelling = Spelling::new(|name| {
            Some(SpeltOption {
                name: format!("p.{name}"),
                syntax: Syntax::Json,
                place: None,
            })
        });
        let _spelling = spelling.enter();
        let file = tempfile::NamedTempFile::new().unwrap();
        let builder = tracing_subscriber::fmt().with_writer(file.reopen().unwrap());
        let subscriber = builder.with_ansi(false).fmt_fields(TextFields).finish();
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(error = "set a.b=1\n", "Check c.d");
        });
        let line = std::fs::read_to_string(file.path()).unwrap();
        assert!(
            line.contains(r#"Check p.c.d error="set "p.a.b": "1"\n""#),
            "{line}"
        );
        let line = add_implied_fields(r#"{"message":"a.b","topic":"a.b"}"#, None);
        assert_eq!(line, r#"{"message":"p.a.b","topic":"a.b"}"#);
    }

    #[test]
    fn connector_is_a_top_level_field() {
        let line_with_span = r#"{"message":"m","span":{"connector":"claims","name":"relay"}}"#;
        for (line, default_connector, expected) in [
            (line_with_span, None, Some("claims")),
            (r#"{"message":"m"}"#, Some("orders"), Some("orders")),
            (r#"{"connector":"own"}"#, Some("orders"), Some("own")),
            (r#"{"message":"m"}"#, None, None),
        ] {
            let line: Value =
                serde_json::from_str(&add_implied_fields(line, default_connector)).unwrap();
            assert_eq!(line.get("connector").and_then(Value::as_str), expected);
        }
    }
}
