//! Detects placeholders that `envsubst`, Helm or a pipeline should have substituted.
//!
//! Kafka Connect treats them literally, so it would send `${DB_PASSWORD}` as the password.

use std::sync::LazyLock;

use fancy_regex::{Captures, Regex};

use crate::config::environment::Environment;

/// The outcome for a value that contains a placeholder.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::config) enum PlaceholderOutcome {
    /// The placeholder was substituted from the environment; `text` is the result.
    Substituted {
        text: String,
        diagnostic: PlaceholderDiagnostic,
    },
    /// The value may be a placeholder or a literal, and is treated as a literal.
    Ambiguous(PlaceholderDiagnostic),
    /// The placeholder cannot be substituted.
    Unresolved(PlaceholderDiagnostic),
}

/// A message about a placeholder, with its fix.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::config) struct PlaceholderDiagnostic {
    pub(in crate::config) message: String,
    pub(in crate::config) remedy: String,
}

/// Matches `${NAME}` with an optional default after `:-` or `:`, `$(NAME)` and `%NAME%`. The `:`
/// form requires an upper-case name, which distinguishes it from a config provider reference.
const VARIABLE_PATTERN: &str = concat!(
    r"(?:\$\{(?<plain>[A-Za-z_][\w.-]*)(?::-(?<default>[^}]*))?\}",
    r"|\$\{(?<spring>[A-Z][A-Z0-9_]*):(?<otherwise>[^}:]*)\}",
    r"|\$\((?<kubernetes>[A-Za-z_]\w*)\)|%(?<windows>[A-Z_][A-Z0-9_]*)%)",
);
/// Matches `{{ … }}`, `<%= … %>` and `#{…}`.
const TEMPLATE_PATTERN: &str = r"(?:\{\{[^{}]+\}\}|<%=?[^%]+%>|#\{[^{}]+\}#?)";
/// A password can contain any of these characters, so in a secret a placeholder is recognised only
/// if it spans the whole value or a whole quoted string.
const LEFT_BOUNDARY: &str = r#"(?<![^"'])"#;
const RIGHT_BOUNDARY: &str = r#"(?![^"'])"#;

static SUBSTRING_PATTERNS: LazyLock<[Regex; 2]> =
    LazyLock::new(|| [VARIABLE_PATTERN, TEMPLATE_PATTERN].map(pattern));
static WHOLE_VALUE_PATTERNS: LazyLock<[Regex; 2]> = LazyLock::new(|| {
    [VARIABLE_PATTERN, TEMPLATE_PATTERN]
        .map(|inner| pattern(&format!("{LEFT_BOUNDARY}{inner}{RIGHT_BOUNDARY}")))
});
/// Matches a shell variable, `$NAME`.
static SHELL_VARIABLE: LazyLock<Regex> = LazyLock::new(|| pattern(r"^\$([A-Z][A-Z0-9_]+)$"));
/// Matches `${name}`, a reference to a capture group in a topic name.
static GROUP_REFERENCE: LazyLock<Regex> = LazyLock::new(|| pattern(r"\$\{([A-Za-z_]\w*)\}"));
/// Matches a placeholder from sample configurations, such as `<your password>`.
static EXAMPLE_PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| pattern(r"^<[A-Za-z][\w .-]*>$"));

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

/// Classifies the placeholder in a value. Returns `None` if the value has no placeholder.
pub(in crate::config) fn find(
    text: &str,
    is_secret: bool,
    environment: &Environment,
) -> Option<PlaceholderOutcome> {
    // Every pattern needs one of these characters, and compiling the patterns slows the start.
    if !text.contains(['$', '%', '{', '<']) {
        return None;
    }
    let is_match = |pattern: &Regex| pattern.is_match(text).unwrap_or_default();
    let [variable, template] = if is_secret {
        &*WHOLE_VALUE_PATTERNS
    } else {
        &*SUBSTRING_PATTERNS
    };
    if is_match(variable) {
        return Some(expand_variables(text, variable, environment));
    }
    if let Ok(Some(captures)) = SHELL_VARIABLE.captures(text) {
        return Some(expand_shell_variable(&captures, environment));
    }
    let message = if is_match(template) {
        "the value is a template placeholder that must first be substituted by a tool such as Helm, Ansible or a CI pipeline"
    } else if is_match(&EXAMPLE_PLACEHOLDER) {
        "the value is a placeholder copied from an example configuration"
    } else {
        return None;
    };
    Some(PlaceholderOutcome::Unresolved(PlaceholderDiagnostic {
        message: message.to_owned(),
        remedy:
            "specify the actual value, or reference it with ${env:NAME} or ${file:/path/to/file.properties:key}"
                .to_owned(),
    }))
}

/// Substitutes environment variables in a topic name, except for the pattern's capture groups.
/// Returns the new name and a warning about the first substitution, or `None` if there was none.
pub(in crate::config) fn expand_topic(
    text: &str,
    pattern: &str,
    environment: &Environment,
) -> Option<(String, PlaceholderDiagnostic)> {
    let value = |captures: &Captures<'_, str>| {
        let name = captures.get(1)?.as_str();
        let is_group = pattern.contains(&format!("(?<{name}>"));
        let value = environment.get(name).filter(|_| !is_group)?;
        Some((name.to_owned(), value.to_owned()))
    };
    let mut matches = GROUP_REFERENCE.captures_iter(text).flatten();
    let (name, _) = matches.find_map(|captures| value(&captures))?;
    let expanded_text =
        GROUP_REFERENCE.replace_all(text, |captures: &Captures<'_, str>| match value(captures) {
            Some((_, value)) => value,
            None => captures
                .get(0)
                .map_or("", |full_match| full_match.as_str())
                .to_owned(),
        });
    Some((
        expanded_text.into_owned(),
        substitution_warning(&format!("${{{name}}}"), &name),
    ))
}

fn substitution_warning(placeholder: &str, name: &str) -> PlaceholderDiagnostic {
    PlaceholderDiagnostic {
        message: format!(
            "{placeholder} was substituted from the environment; Kafka Connect would treat it literally"
        ),
        remedy: format!("use ${{env:{name}}}, which works in both outboxd and Kafka Connect"),
    }
}

/// Returns the variable name in a match, and its default value if any.
fn name_and_default<'t>(captures: &Captures<'t, str>) -> (&'t str, Option<&'t str>) {
    let first_group = |groups: &[&str]| {
        let mut groups = groups.iter();
        groups.find_map(|group| captures.name(group).map(|part| part.as_str()))
    };
    let name = first_group(&["plain", "spring", "kubernetes", "windows"]);
    (
        name.unwrap_or_default(),
        first_group(&["default", "otherwise"]),
    )
}

fn expand_variables(text: &str, pattern: &Regex, environment: &Environment) -> PlaceholderOutcome {
    let matches = || pattern.captures_iter(text).flatten();
    let value = |captures: &Captures<'_, str>| {
        let (name, default) = name_and_default(captures);
        let value = environment.get(name).or(default);
        value.map(str::to_owned)
    };
    let (placeholder, name) = match matches()
        .find(|captures| value(captures).is_none())
        .or(matches().next())
    {
        Some(captures) => {
            let placeholder = captures.get(0).map_or("", |full_match| full_match.as_str());
            (
                placeholder.to_owned(),
                name_and_default(&captures).0.to_owned(),
            )
        }
        None => Default::default(),
    };
    if matches().all(|captures| value(&captures).is_some()) {
        let expanded_text = pattern.replace_all(text, |captures: &Captures<'_, str>| {
            value(captures).unwrap_or_default()
        });
        return PlaceholderOutcome::Substituted {
            text: expanded_text.into_owned(),
            diagnostic: substitution_warning(&placeholder, &name),
        };
    }
    let message = format!(
        "placeholder {placeholder} was not substituted by envsubst or a CI pipeline, and environment variable {name} is not set"
    );
    let variable = name.replace(['.', '-'], "_").to_uppercase();
    let remedy =
        format!("set the variable and use ${{env:{variable}}}, or specify the actual value");
    PlaceholderOutcome::Unresolved(PlaceholderDiagnostic { message, remedy })
}

/// Handles `$NAME`. In rare cases this is a literal password, so it is substituted only if the
/// variable exists.
fn expand_shell_variable(
    captures: &Captures<'_, str>,
    environment: &Environment,
) -> PlaceholderOutcome {
    let name = captures.get(1).map_or("", |name| name.as_str());
    match environment.get(name) {
        Some(value) => PlaceholderOutcome::Substituted {
            text: value.to_owned(),
            diagnostic: substitution_warning(&format!("${name}"), name),
        },
        None => PlaceholderOutcome::Ambiguous(PlaceholderDiagnostic {
            message: "the value looks like a shell variable but is treated literally".to_owned(),
            remedy: format!("to refer to an environment variable, use ${{env:{name}}}"),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find_placeholder(text: &str, is_secret: bool) -> Option<PlaceholderOutcome> {
        find(
            text,
            is_secret,
            &Environment::from([("DB_PASSWORD", "hush"), ("ZONE", "a")]),
        )
    }

    #[test]
    fn placeholders_are_substituted_from_environment_with_warning() {
        for (text, is_secret, expected) in [
            ("${DB_PASSWORD}", true, "hush"),
            ("$(DB_PASSWORD)", true, "hush"),
            ("%DB_PASSWORD%", true, "hush"),
            ("$DB_PASSWORD", true, "hush"),
            (
                "x required password=\"${DB_PASSWORD}\";",
                true,
                "x required password=\"hush\";",
            ),
            ("db-${ZONE}.${DOMAIN:-internal}", false, "db-a.internal"),
            ("${BROKERS:-kafka:9092}", false, "kafka:9092"),
            ("${DB_HOST:db}", false, "db"),
        ] {
            match find_placeholder(text, is_secret) {
                Some(PlaceholderOutcome::Substituted {
                    text: expanded_text,
                    diagnostic,
                }) => {
                    assert_eq!(expanded_text, expected, "{text}");
                    assert!(
                        diagnostic.remedy.contains("${env:")
                            && !diagnostic.message.contains("hush"),
                        "{diagnostic:?}"
                    );
                }
                other => panic!("{text}: {other:?}"),
            }
        }
    }

    #[test]
    fn unresolved_placeholders_are_reported() {
        for (text, expected) in [
            ("${NOTHING}", "variable NOTHING is not set"),
            ("${var.db_password}", "variable var.db_password is not set"),
            ("$(NOTHING)", "variable NOTHING is not set"),
            ("{{ .Values.database.password }}", "Helm"),
            ("{{ db_password }}", "Ansible"),
            ("#{DbPassword}#", "pipeline"),
            ("<your password>", "example"),
        ] {
            match find_placeholder(text, true) {
                Some(PlaceholderOutcome::Unresolved(diagnostic)) => {
                    assert!(diagnostic.message.contains(expected), "{diagnostic:?}")
                }
                other => panic!("{text}: {other:?}"),
            }
        }
        assert!(matches!(
            find_placeholder("$SECRET", true),
            Some(PlaceholderOutcome::Ambiguous(_))
        ));
    }

    #[test]
    fn topic_capture_groups_are_not_substituted() {
        let environment = Environment::from([("ZONE", "a"), ("routedByValue", "x")]);
        let regex = "(?<routedByValue>.*)";
        let expand = |text| expand_topic(text, regex, &environment).map(|(text, _)| text);
        let topic = "${ZONE}.${routedByValue}.${other}";
        assert_eq!(
            expand(topic).as_deref(),
            Some("a.${routedByValue}.${other}")
        );
        assert_eq!(expand("${routedByValue}.events"), None);
    }

    #[test]
    fn special_characters_in_passwords_are_not_placeholders() {
        for text in [
            "pa$$w{o}rd",
            "a${DB_PASSWORD}b",
            "100%SAFE%!",
            "x{{y}}z",
            "$ConnectionString",
            "<a>b",
            "$1",
            "",
        ] {
            assert_eq!(find_placeholder(text, true), None, "{text}");
        }
    }
}
