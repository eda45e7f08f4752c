//! Respells advice for the user's configuration file.
//!
//! Messages name an option by its Kafka Connect key, or without its prefix if it belongs to the
//! event router or the Kafka client, and write a command as `outboxd COMMAND FILE`. Text that
//! leaves the program passes through [`spell`], which may happen more than once.
//!
//! Quoted text, paths and `--set` arguments are the user's own, and never change. A message keeps
//! the name of another program's setting by naming its owner, as in "the broker's batch.size".

use std::cell::RefCell;
use std::sync::Arc;

use parking_lot::RwLock;

/// The words after which an option is to be written into the file.
const VERBS: [&str; 7] = ["set ", "Set ", "add ", "Add ", "use ", "Use ", "specify "];
/// The words that join the assignments of one piece of advice.
const CONJUNCTIONS: [&str; 3] = [", ", " and ", " or "];
/// The words that can follow a complete value. After any other, the value may be SQL.
const CONTINUATIONS: [&str; 14] = [
    "and", "as", "because", "for", "if", "in", "instead", "once", "or", "so", "to", "unless",
    "when", "with",
];
/// The text after which a name is not an option in the user's file.
const FOREIGN_CONTEXTS: [&str; 4] = ["--set ", "broker's ", "brokers' ", "topic's "];
/// The length up to which a closing single quote is looked for, which keeps the time linear.
const MAX_SINGLE_QUOTED_CHARS: usize = 1_000;

/// The way in which a file assigns a value to an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    Properties,
    Json,
    Yaml,
    /// YAML with a nested key for each segment of a name.
    NestedYaml,
}

impl Syntax {
    pub(crate) fn assign(self, name: &str, value: &str) -> String {
        match self {
            Self::Properties => format!("{name}={value}"),
            Self::Json => format!("{}: {}", quote(name), quote(value)),
            Self::Yaml => format!("{}: {}", yaml_key(name), quote(value)),
            Self::NestedYaml => match name.split_once('.') {
                Some((outer, inner)) => {
                    format!("{}: {{{}}}", yaml_key(outer), self.assign(inner, value))
                }
                None => Self::Yaml.assign(name, value),
            },
        }
    }
}

/// Writes a string of JSON, which is also one of YAML.
fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Quotes a name if YAML could misread it, as it could that of a header.
fn yaml_key(name: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
    if !name.is_empty() && name.chars().all(is_plain) {
        return name.to_owned();
    }
    quote(name)
}

/// An option as the user must write it.
#[derive(Debug, Clone)]
pub(crate) struct SpeltOption {
    pub(crate) name: String,
    pub(crate) syntax: Syntax,
    /// Where to write it, such as "in worker.properties:3", if that is not obvious.
    pub(crate) place: Option<String>,
}

type Lookup = dyn Fn(&str) -> Option<SpeltOption> + Send + Sync;

/// One connector's names for options, and its arguments for commands. The default changes nothing.
#[derive(Clone, Default)]
pub(crate) struct Spelling {
    lookup: Option<Arc<Lookup>>,
    /// The text that replaces ` FILE` in a command.
    arguments: Option<Arc<str>>,
}

static PROCESS_SPELLING: RwLock<Option<Spelling>> = RwLock::new(None);

thread_local! {
    static THREAD_SPELLING: RefCell<Option<Spelling>> = const { RefCell::new(None) };
}

/// A guard that restores the calling thread's earlier spelling.
pub(crate) struct SpellingScope(Option<Spelling>);

impl Drop for SpellingScope {
    fn drop(&mut self) {
        THREAD_SPELLING.set(self.0.take());
    }
}

/// Respells text for the connector that the calling thread works for.
pub(crate) fn spell(text: String) -> String {
    let spelling = THREAD_SPELLING.try_with(|it| it.borrow().clone());
    let spelling = spelling.ok().flatten();
    match spelling.or_else(|| PROCESS_SPELLING.read().clone()) {
        Some(spelling) => spelling.apply(&text),
        None => text,
    }
}

impl Spelling {
    pub(crate) fn new(
        lookup: impl Fn(&str) -> Option<SpeltOption> + Send + Sync + 'static,
    ) -> Self {
        Self {
            lookup: Some(Arc::new(lookup)),
            arguments: None,
        }
    }

    /// Sets the arguments that select the connector in a command, each preceded by a space.
    pub(crate) fn with_arguments(mut self, arguments: &str) -> Self {
        self.arguments = Some(arguments.into());
        self
    }

    /// Makes [`spell`] use this spelling on the threads that have none of their own.
    pub(crate) fn select_for_process(self) {
        *PROCESS_SPELLING.write() = Some(self);
    }

    /// Makes [`spell`] use this spelling on the calling thread.
    pub(crate) fn select_for_thread(self) {
        THREAD_SPELLING.set(Some(self));
    }

    /// Like [`Self::select_for_thread`], until the result is dropped. It must not span an `await`.
    pub(crate) fn enter(&self) -> SpellingScope {
        SpellingScope(THREAD_SPELLING.replace(Some(self.clone())))
    }

    /// Returns an option as the user must write it.
    pub(crate) fn option(&self, key: &str) -> SpeltOption {
        let spelt = self.lookup.as_ref().and_then(|lookup| lookup(key));
        spelt.unwrap_or_else(|| SpeltOption {
            name: key.to_owned(),
            syntax: Syntax::Properties,
            place: None,
        })
    }

    /// Respells the options and completes the commands in `text`.
    pub(crate) fn apply(&self, text: &str) -> String {
        let mut output = String::with_capacity(text.len());
        let mut rest = text;
        // The length of the output after the last advised option.
        let mut advice_end = None;
        while !rest.is_empty() {
            let (word, tail) = rest.split_at(token_length(&output, rest));
            rest = tail;
            if let (Some(arguments), "FILE") = (&self.arguments, word)
                && ends_with_command(&output)
            {
                output.pop();
                output.push_str(arguments);
            } else if let Some(option) = self.find_option(&output, word, tail) {
                let before = output.trim_end_matches('`');
                let gap = advice_end.and_then(|end| before.get(end..));
                let is_advised = VERBS.iter().any(|verb| ends_with_word(before, verb))
                    || gap.is_some_and(|gap| continues_advice(gap, tail));
                rest = write_option(&mut output, &option, tail, is_advised);
                advice_end = is_advised.then_some(output.len());
            } else {
                output.push_str(word);
            }
        }
        output
    }

    fn find_option(&self, before: &str, word: &str, after: &str) -> Option<SpeltOption> {
        // Some keys are also ordinary words.
        let may_be_key = word.starts_with(|c: char| c.is_ascii_lowercase())
            && (word.contains('.') || after.starts_with('='));
        let is_foreign = || {
            // A finding about a line quotes the key as it is written there.
            let origin = before
                .strip_suffix(": ")
                .filter(|_| after.starts_with(": "));
            origin.is_some_and(|it| it.ends_with(char::is_numeric) || it.ends_with("--set"))
                || FOREIGN_CONTEXTS.iter().any(|it| before.ends_with(it))
        };
        let is_spelt = after.starts_with(": \"");
        let lookup = self.lookup.as_ref();
        lookup.filter(|_| may_be_key && !is_spelt && !is_foreign())?(word)
    }
}

impl std::fmt::Debug for Spelling {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Spelling")
    }
}

/// Writes an option, and its value if `after` starts with one. Returns the remaining text.
fn write_option<'t>(
    output: &mut String,
    option: &SpeltOption,
    after: &'t str,
    is_advised: bool,
) -> &'t str {
    let is_code = output.ends_with('`');
    let assignment = after.strip_prefix('=').filter(|_| is_advised || is_code);
    let mut rest = match assignment.and_then(|text| split_value(text, is_code)) {
        Some((value, rest)) => {
            output.push_str(&option.syntax.assign(&option.name, value));
            rest
        }
        None => {
            output.push_str(&option.name);
            after
        }
    };
    if let Some(place) = &option.place
        && is_advised
        && !rest.starts_with('=')
    {
        if is_code && let Some(tail) = rest.strip_prefix('`') {
            output.push('`');
            rest = tail;
        }
        let note = format!(" ({place})");
        output.push_str(&note);
        rest = rest.strip_prefix(&note).unwrap_or(rest);
    }
    rest
}

/// Splits off the value of an assignment, if its end is certain.
fn split_value(text: &str, is_code: bool) -> Option<(&str, &str)> {
    if is_code {
        return Some(text.split_at(text.find('`')?));
    }
    let word = text.split(char::is_whitespace).next()?;
    let value = word.trim_end_matches(['.', ',', ';', ':', ')']);
    let (value, rest) = text.split_at(value.len());
    let is_complete = rest.strip_prefix(' ').is_none_or(|rest| {
        let next = rest.split([' ', ',', '.', ';']).next().unwrap_or_default();
        next.starts_with('(') || CONTINUATIONS.contains(&next)
    });
    (is_complete && !value.is_empty() && !value.contains(['\'', '"', '('])).then_some((value, rest))
}

/// Returns the length of the quotation, name or single character at the start of `text`.
fn token_length(before: &str, text: &str) -> usize {
    let is_name_char = |c: char| c.is_alphanumeric() || "._-/\\$@%{}".contains(c);
    let name = text.split(|c| !is_name_char(c)).next().unwrap_or_default();
    let length = match name.trim_end_matches('.').len() {
        0 if name.is_empty() && !before.ends_with(is_name_char) => quotation_length(text),
        0 => Some(name.len()).filter(|length| *length > 0),
        length => Some(length),
    };
    length.unwrap_or_else(|| text.chars().next().map_or(0, char::len_utf8))
}

/// Returns the length of the quotation that starts `text` and ends on the same line, if any.
fn quotation_length(text: &str) -> Option<usize> {
    let mut chars = text.char_indices().take_while(|(_, c)| *c != '\n');
    let end = match chars.next()?.1 {
        '\'' => chars.take(MAX_SINGLE_QUOTED_CHARS).find(|it| it.1 == '\''),
        '"' => {
            let mut is_escaped = false;
            chars.find(|(_, c)| {
                let is_end = *c == '"' && !is_escaped;
                is_escaped = *c == '\\' && !is_escaped;
                is_end
            })
        }
        _ => None,
    };
    end.map(|(index, _)| index + 1)
}

/// Returns whether an option belongs to the same advice as the last, given the text between them.
fn continues_advice(gap: &str, after: &str) -> bool {
    let gap = gap.trim_start_matches('`');
    CONJUNCTIONS.contains(&gap) || gap.ends_with(", or ") && after.starts_with('=')
}

fn ends_with_word(text: &str, word: &str) -> bool {
    let before = text.strip_suffix(word);
    before.is_some_and(|before| !before.ends_with(char::is_alphanumeric))
}

/// Returns whether the text ends with `outboxd COMMAND ` or `outboxd dead COMMAND `.
fn ends_with_command(text: &str) -> bool {
    let words = text.strip_suffix(' ').and_then(|it| it.rsplit_once(' '));
    words.is_some_and(|(before, command)| {
        command.chars().all(|c| c.is_ascii_lowercase())
            && (before.ends_with("outboxd") || before.ends_with("outboxd dead"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spelling(syntax: Syntax, place: Option<&'static str>) -> Spelling {
        let spelling = Spelling::new(move |word| {
            ["a.b", "p.a.b"].contains(&word).then(|| SpeltOption {
                name: "p.a.b".to_owned(),
                syntax,
                place: place.map(str::to_owned),
            })
        });
        spelling.with_arguments(" /etc/a.b --set a.b=1")
    }

    #[test]
    fn advice_is_respelt_only_once() {
        use Syntax::{Json, NestedYaml, Properties, Yaml};
        for (syntax, text, expected) in [
            (
                Properties,
                "it's a.b. Or (a.b=1)",
                "it's p.a.b. Or (p.a.b=1)",
            ),
            (Json, "set a.b=x,y.", r#"set "p.a.b": "x,y"."#),
            (Json, "set a.b=x IS NULL", "set p.a.b=x IS NULL"),
            (Json, "with `a.b=x y`", r#"with `"p.a.b": "x y"`"#),
            (
                Yaml,
                "set a.b=1 and a.b=2 to go",
                r#"set p.a.b: "1" and p.a.b: "2" to go"#,
            ),
            (NestedYaml, "set a.b=1", r#"set p: {a: {b: "1"}}"#),
            (
                Json,
                "run `outboxd dead list FILE`",
                "run `outboxd dead list /etc/a.b --set a.b=1`",
            ),
        ] {
            let spelling = spelling(syntax, None);
            assert_eq!(spelling.apply(text), expected);
            assert_eq!(spelling.apply(expected), expected);
        }
    }

    #[test]
    fn advice_says_where_to_write_the_option() {
        let spelling = spelling(Syntax::Properties, Some("in w:3"));
        let expected = "p.a.b is low; set `p.a.b=2` (in w:3), or set p.a.b (in w:3) to 3";
        for text in ["a.b is low; set `a.b=2`, or set a.b to 3", expected] {
            assert_eq!(spelling.apply(text), expected);
        }
    }

    #[test]
    fn text_of_the_user_or_about_the_broker_is_kept() {
        for text in [
            r#""x \" a.b" is invalid"#,
            "column 'a.b' of x.a.b, a.b.c or ä.a.b",
            "/etc/a.b ${a.b} a.b@host",
            "app.properties:3: a.b: unknown",
            "the broker's a.b",
            "outboxd: no FILE",
        ] {
            assert_eq!(spelling(Syntax::Json, None).apply(text), text);
        }
    }
}
