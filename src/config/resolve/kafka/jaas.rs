//! Parses `sasl.jaas.config`.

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
        let mut tokens = tokens(text)?.into_iter();
        let class = tokens.next().ok_or(MalformedJaasConfig)?;
        let flag = tokens.next().ok_or(MalformedJaasConfig)?;
        let flags = ["required", "requisite", "sufficient", "optional"];
        if !flags.contains(&flag.to_ascii_lowercase().as_str()) {
            return Err(MalformedJaasConfig);
        }
        let mut options = Vec::new();
        loop {
            let name = tokens.next().ok_or(MalformedJaasConfig)?;
            if name == ";" {
                break;
            }
            let (equals, value) = (tokens.next(), tokens.next());
            match (equals.as_deref(), value) {
                (Some("="), Some(value)) if value != ";" => options.push((name, value)),
                _ => return Err(MalformedJaasConfig),
            }
        }
        let module = class.rsplit('.').next().unwrap_or_default().to_owned();
        match tokens.next() {
            None => Ok(Self { module, options }),
            Some(_) => Err(MalformedJaasConfig),
        }
    }

    pub(super) fn option(&self, name: &str) -> Option<&str> {
        let entry = self
            .options
            .iter()
            .find(|(option_name, _)| option_name == name);
        entry.map(|(_, value)| value.as_str())
    }
}

/// Splits the text into words, quoted strings, `=` and `;`.
fn tokens(text: &str) -> Result<Vec<String>, MalformedJaasConfig> {
    let mut tokens = Vec::new();
    let mut chars = text.chars().peekable();
    while let Some(&c) = chars.peek() {
        if c.is_whitespace() {
            chars.next();
        } else if c == '=' || c == ';' {
            chars.next();
            tokens.push(c.to_string());
        } else if c == '"' || c == '\'' {
            chars.next();
            let mut quoted = String::new();
            loop {
                match chars.next().ok_or(MalformedJaasConfig)? {
                    end if end == c => break,
                    '\\' => quoted.push(match chars.next().ok_or(MalformedJaasConfig)? {
                        'n' => '\n',
                        't' => '\t',
                        'r' => '\r',
                        other => other,
                    }),
                    other => quoted.push(other),
                }
            }
            tokens.push(quoted);
        } else {
            let mut word = String::new();
            while let Some(c) = chars.next_if(|c| !c.is_whitespace() && !"=;\"'".contains(*c)) {
                word.push(c);
            }
            tokens.push(word);
        }
    }
    Ok(tokens)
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
