//! Parses `sasl.jaas.config` and JAAS files.

use JaasToken::{Symbol, Text};

/// A JAAS login module and its options.
#[derive(PartialEq, Eq)]
pub(super) struct JaasConfig {
    /// The module's class, without its package.
    pub(super) module: String,
    /// The options, in source order.
    pub(super) options: Vec<(String, String)>,
}

/// Omits the options, because they contain secrets.
impl std::fmt::Debug for JaasConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.module)
    }
}

/// The error for an invalid JAAS configuration. It never quotes the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid JAAS configuration (expected format: Module required name=\"value\" ...;)")]
pub(super) struct MalformedJaasConfig;

impl JaasConfig {
    /// Parses a `sasl.jaas.config` value: a class, a control flag and options, terminated by a
    /// semicolon (Kafka's `JaasConfig`, which uses a `StreamTokenizer`).
    pub(super) fn parse(text: &str) -> Result<Self, MalformedJaasConfig> {
        let tokens = tokenise(text, "=;")?;
        match Self::split_first(&tokens)? {
            (login, []) => Ok(login),
            _ => Err(MalformedJaasConfig),
        }
    }

    /// Returns the modules in one section of a JAAS file, or none if it has no such section.
    pub(super) fn parse_section(
        text: &str,
        section: &str,
    ) -> Result<Vec<Self>, MalformedJaasConfig> {
        let tokens = tokenise(text, "=;{}/")?;
        let mut rest = tokens.as_slice();
        let mut logins = Vec::new();

        while let [Text(name), Symbol('{'), body @ ..] = rest {
            rest = body;
            while let [Text(_), ..] = rest {
                let (login, after) = Self::split_first(rest)?;
                if name == section {
                    logins.push(login);
                }
                rest = after;
            }
            let [Symbol('}'), Symbol(';'), after @ ..] = rest else {
                return Err(MalformedJaasConfig);
            };
            rest = after;
        }

        rest.is_empty().then_some(logins).ok_or(MalformedJaasConfig)
    }

    /// Parses one module, and returns it with the tokens that follow it.
    fn split_first(tokens: &[JaasToken]) -> Result<(Self, &[JaasToken]), MalformedJaasConfig> {
        let [Text(class), Text(flag), rest @ ..] = tokens else {
            return Err(MalformedJaasConfig);
        };
        let flags = ["required", "requisite", "sufficient", "optional"];
        if !flags.contains(&flag.to_ascii_lowercase().as_str()) {
            return Err(MalformedJaasConfig);
        }

        let mut rest = rest;
        let mut options = Vec::new();
        while let [Text(name), Symbol('='), Text(value), after @ ..] = rest {
            options.push((name.clone(), value.clone()));
            rest = after;
        }

        let module = class.rsplit('.').next().unwrap_or_default().to_owned();
        match rest {
            [Symbol(';'), after @ ..] => Ok((Self { module, options }, after)),
            _ => Err(MalformedJaasConfig),
        }
    }

    /// Returns an option's value. As in Java, the last of several applies.
    pub(super) fn option(&self, name: &str) -> Option<&str> {
        let entry = self.options.iter().rfind(|(option, _)| option == name);
        entry.map(|(_, value)| value.as_str())
    }
}

enum JaasToken {
    /// A word or a quoted string.
    Text(String),
    Symbol(char),
}

/// Splits the text into words, quoted strings and the given symbols, and drops comments.
fn tokenise(text: &str, symbols: &str) -> Result<Vec<JaasToken>, MalformedJaasConfig> {
    let is_quote = |character: char| matches!(character, '"' | '\'');
    let ends_word = |next: char| next.is_whitespace() || is_quote(next) || symbols.contains(next);
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();

    while let Some(first) = rest.chars().next() {
        let after_first = rest.strip_prefix(first).unwrap_or_default();
        let after = if rest.starts_with("//") {
            rest.split_once('\n').map_or("", |(_, after)| after)
        } else if let Some(comment) = rest.strip_prefix("/*") {
            comment.split_once("*/").map_or("", |(_, after)| after)
        } else if symbols.contains(first) {
            tokens.push(Symbol(first));
            after_first
        } else if is_quote(first) {
            let (quoted, after) = split_quoted(after_first, first).ok_or(MalformedJaasConfig)?;
            tokens.push(Text(quoted));
            after
        } else {
            let (word, after) = rest.split_at(rest.find(ends_word).unwrap_or(rest.len()));
            tokens.push(Text(word.to_owned()));
            after
        };
        rest = after.trim_start();
    }
    Ok(tokens)
}

/// Returns the unescaped text before the closing quote, and the text after it.
fn split_quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let mut chars = text.chars();
    let mut quoted = String::new();
    loop {
        match chars.next()? {
            end if end == quote => return Some((quoted, chars.as_str())),
            '\\' => quoted.push(match chars.next()? {
                'n' => '\n',
                't' => '\t',
                'r' => '\r',
                other => other,
            }),
            other => quoted.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsing_matches_java() {
        let login = JaasConfig::parse(
            r#"org.apache.kafka.common.security.plain.PlainLoginModule required
               username="$ConnectionString" password='Endpoint=sb://x/;Key=a"b\\c=' ;"#,
        )
        .unwrap();
        assert_eq!(login.module, "PlainLoginModule");
        assert_eq!(login.option("username"), Some("$ConnectionString"));
        assert_eq!(
            login.option("password"),
            Some(r#"Endpoint=sb://x/;Key=a"b\c="#)
        );
        assert_eq!(format!("{login:?}"), "PlainLoginModule");
    }

    #[test]
    fn malformed_config_is_rejected() {
        for text in [
            "",
            "PlainLoginModule",
            "PlainLoginModule needed username=a;",
            "PlainLoginModule required username=a",
            "PlainLoginModule required username;",
            "PlainLoginModule required username=\"a;",
            "PlainLoginModule required username=a; More required;",
        ] {
            assert_eq!(JaasConfig::parse(text), Err(MalformedJaasConfig), "{text}");
        }
    }
}
