//! YAML scalars and how each tool interprets them.

use std::borrow::Cow;

/// A scalar's text and style. The style determines whether the text is subject to type conversion.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::config::forms) struct YamlScalar {
    text: String,
    style: QuoteStyle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum QuoteStyle {
    /// Unquoted text, which may be a number, a boolean or null.
    Plain,
    Quoted,
    /// A block scalar introduced by `|` or `>`.
    Block,
}

/// The rules by which a tool converts unquoted scalars for Kafka Connect or Debezium Server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::config::forms) enum YamlSchema {
    /// The rules of `kubectl` and Helm, which convert YAML to JSON (YAML 1.1; `on` is `true`).
    Kubernetes,
    /// The rules of `docker compose` (YAML 1.2 with YAML 1.1 numbers).
    Compose,
    /// The rules of Quarkus: numbers are left unchanged, and `on` is `true`.
    Quarkus,
}

impl YamlScalar {
    pub(super) fn plain(text: Cow<'_, str>) -> Self {
        Self::new(text, QuoteStyle::Plain)
    }

    pub(super) fn quoted(text: Cow<'_, str>) -> Self {
        Self::new(text, QuoteStyle::Quoted)
    }

    pub(super) fn block(text: Cow<'_, str>) -> Self {
        Self::new(text, QuoteStyle::Block)
    }

    fn new(text: Cow<'_, str>, style: QuoteStyle) -> Self {
        Self {
            text: text.into_owned(),
            style,
        }
    }

    /// Returns the literal text, without quotes.
    pub(in crate::config::forms) fn text(&self) -> &str {
        &self.text
    }

    /// Returns whether this is a block scalar, whose content starts on the line after its
    /// indicator.
    pub(in crate::config::forms) fn is_block(&self) -> bool {
        self.style == QuoteStyle::Block
    }

    pub(super) fn is_merge(&self) -> bool {
        self.style == QuoteStyle::Plain && self.text == "<<"
    }

    /// Returns the text after conversion according to `schema`, or `None` for null.
    pub(in crate::config::forms) fn read(&self, schema: YamlSchema) -> Option<Cow<'_, str>> {
        let text = self.text.as_str();
        if self.style != QuoteStyle::Plain {
            return Some(Cow::Borrowed(text));
        }
        if matches!(text, "" | "~" | "null" | "Null" | "NULL") {
            return None;
        }
        if let Some(boolean) = boolean(text, schema) {
            return Some(Cow::Borrowed(boolean));
        }
        let number = match schema {
            YamlSchema::Kubernetes | YamlSchema::Compose => number(text),
            YamlSchema::Quarkus => None,
        };
        Some(number.map_or(Cow::Borrowed(text), Cow::Owned))
    }
}

/// Omits the text, because it may be a secret.
impl std::fmt::Debug for YamlScalar {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.style.fmt(f)
    }
}

fn boolean(text: &str, schema: YamlSchema) -> Option<&'static str> {
    let lower = text.to_ascii_lowercase();
    let is_capitalised = text.len() > 1
        && text.starts_with(|c: char| c.is_ascii_uppercase())
        && text.get(1..) == lower.get(1..);
    if text != lower && text != text.to_ascii_uppercase() && !is_capitalised {
        return None;
    }
    match (lower.as_str(), schema) {
        ("true", _) => Some("true"),
        ("false", _) => Some("false"),
        (_, YamlSchema::Compose) => None,
        ("yes" | "on", _) | ("y", YamlSchema::Kubernetes) => Some("true"),
        ("no" | "off", _) | ("n", YamlSchema::Kubernetes) => Some("false"),
        _ => None,
    }
}

/// Parses a number as go-yaml does and formats it as JSON: `0123` is octal, `_` is ignored, and
/// `1.0` becomes `1`.
fn number(text: &str) -> Option<String> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | '.')) {
        return None;
    }
    let text = text.replace('_', "");
    let unsigned = text.trim_start_matches(['+', '-']);
    if text.len() - unsigned.len() > 1 {
        return None;
    }
    let sign = match text.starts_with('-') {
        true => "-",
        false => "",
    };
    if let Some(integer_part) = integer(unsigned) {
        return Some(match integer_part {
            0 => "0".to_owned(),
            integer_part => format!("{sign}{integer_part}"),
        });
    }
    let is_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.trim_start_matches(['+', '-'])),
        None => (unsigned, "0"),
    };
    let (integer_part, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let is_number = is_digits(integer_part)
        && is_digits(fraction)
        && !(integer_part.is_empty() && fraction.is_empty())
        && is_digits(exponent)
        && !exponent.is_empty();
    let value: f64 = is_number.then(|| text.parse().ok())??;
    value.is_finite().then(|| value.to_string())
}

fn integer(text: &str) -> Option<u64> {
    let (digits, radix) = match text.get(..2) {
        Some("0x" | "0X") => (text.get(2..)?, 16),
        Some("0b" | "0B") => (text.get(2..)?, 2),
        Some("0o" | "0O") => (text.get(2..)?, 8),
        Some(_) if text.starts_with('0') => (text, 8),
        _ => (text, 10),
    };
    // `from_str_radix` would also accept a sign.
    let is_digits = digits.chars().all(|c| c.is_digit(radix));
    is_digits.then(|| u64::from_str_radix(digits, radix).ok())?
}
