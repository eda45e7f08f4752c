//! Splits a shell script into words, removing quotes and expanding variables.
//!
//! A here-document counts as one word. Nothing is executed.
//!
//! Existing shell parsers are unsuitable: they do not track line numbers inside quotes, and they
//! reject text that is only partly a script, such as a guide.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use super::document::Diagnostic;
use super::excerpt::Excerpt;
use crate::config::environment::Environment;

/// One word of a command.
pub(super) struct Word {
    pub(super) text: Excerpt,
    /// The index of the command. A pipeline counts as one command.
    pub(super) command: usize,
}

/// Returns all words of a script.
pub(super) fn words(script: &Excerpt, environment: &Environment) -> Vec<Word> {
    read(script, environment).words
}

/// Returns the final values of the variables that a script sets.
pub(super) fn variables(script: &Excerpt, environment: &Environment) -> BTreeMap<String, Excerpt> {
    read(script, environment).variables
}

fn read(script: &Excerpt, environment: &Environment) -> ParseState {
    let mut shell = Shell {
        rest: script.text().chars().peekable(),
        line: script.line_at(0),
        environment,
        state: ParseState::default(),
        pending_heredocs: Vec::new(),
        depth: 0,
    };
    shell.read_commands(None);
    shell.state
}

/// The state accumulated while parsing.
#[derive(Default)]
struct ParseState {
    /// The variables set by the script itself.
    variables: BTreeMap<String, Excerpt>,
    words: Vec<Word>,
    command: usize,
    /// The number of bytes produced by variable expansion, which can grow exponentially.
    expanded_bytes: usize,
}

struct Shell<'a> {
    rest: Peekable<Chars<'a>>,
    line: usize,
    environment: &'a Environment,
    state: ParseState,
    /// The delimiters of the here-documents that start on the next line.
    pending_heredocs: Vec<Delimiter>,
    depth: usize,
}

struct Delimiter {
    word: String,
    /// Whether the delimiter is quoted, which disables variable expansion.
    is_quoted: bool,
    /// Whether leading tabs are stripped from each line.
    is_indented: bool,
}

/// The nesting limit for substitutions, well above that of any handwritten script.
const MAX_DEPTH: usize = 30;
const MAX_EXPANDED_BYTES: usize = 1_000_000;

impl Iterator for Shell<'_> {
    type Item = char;

    fn next(&mut self) -> Option<char> {
        let c = self.rest.next()?;
        self.line += usize::from(c == '\n');
        Some(c)
    }
}

impl Shell<'_> {
    fn peek(&mut self) -> Option<char> {
        self.rest.peek().copied()
    }

    fn take_while(&mut self, predicate: impl Fn(char) -> bool) -> String {
        let mut consumed = String::new();
        while let Some(c) = self.peek().filter(|&c| predicate(c)) {
            consumed.push(c);
            self.next();
        }
        consumed
    }

    /// Reads commands until the end of input or the closing parenthesis of a substitution.
    fn read_commands(&mut self, closing: Option<char>) {
        let mut is_first = true;
        while let Some(c) = self.peek().filter(|&c| Some(c) != closing) {
            match c {
                '\n' => {
                    self.next();
                    self.read_heredocs();
                    self.state.command += 1;
                    is_first = true;
                }
                ' ' | '\t' => {
                    self.next();
                }
                '#' => {
                    self.take_while(|c| c != '\n');
                }
                ';' | '&' | '|' | '(' | ')' => {
                    self.next();
                    self.state.command += usize::from(c != '|');
                    is_first = true;
                }
                '<' | '>' => self.read_redirection(),
                _ => is_first = self.read_word(is_first),
            }
        }
    }

    /// Reads a redirection such as `>` or `<<EOF`.
    fn read_redirection(&mut self) {
        let operator = self.take_while(|c| matches!(c, '<' | '>' | '&'));
        if operator != "<<" {
            return;
        }
        let is_indented = self.rest.next_if_eq(&'-').is_some();
        self.take_while(|c| c == ' ');
        let raw = self.take_while(|c| !c.is_whitespace() && !";&|()<>".contains(c));
        let word = raw.replace(['\'', '"', '\\'], "");
        self.pending_heredocs.push(Delimiter {
            is_quoted: word != raw,
            word,
            is_indented,
        });
    }

    fn read_heredocs(&mut self) {
        for delimiter in std::mem::take(&mut self.pending_heredocs) {
            let first_line = self.line;
            let mut text = String::new();
            while self.peek().is_some() {
                let mut line = self.take_while(|c| c != '\n');
                self.next();
                if delimiter.is_indented {
                    line = line.trim_start_matches('\t').to_owned();
                }
                if line == delimiter.word {
                    break;
                }
                text.push_str(&line);
                text.push('\n');
            }
            let document = match delimiter.is_quoted {
                true => Excerpt::new(&text, first_line),
                false => {
                    let mut document = Excerpt::default();
                    self.push_expanded(&text, first_line, &mut document);
                    document
                }
            };
            self.push_word(document);
        }
    }

    fn push_word(&mut self, text: Excerpt) {
        let command = self.state.command;
        if !text.text().is_empty() {
            self.state.words.push(Word { text, command });
        }
    }

    /// Reads a word and returns whether an assignment can follow it.
    fn read_word(&mut self, is_first: bool) -> bool {
        let mut text = Excerpt::default();
        self.read_unquoted(&mut text);
        let assigned_name = text.text().split_once('=').map(|(name, _)| name.to_owned());
        let assigned_name = assigned_name.filter(|name| is_first && is_name(name));
        let allows_assignment = match assigned_name {
            Some(name) => {
                text = text.skip(name.len() + 1);
                self.state.variables.insert(name, text.clone());
                true
            }
            // A line continuation leaves an empty word.
            None => ["", "export", "local", "declare", "readonly"].contains(&text.text()),
        };
        self.push_word(text);
        allows_assignment
    }

    fn read_unquoted(&mut self, out: &mut Excerpt) {
        while let Some(c) = self.peek() {
            let line = self.line;
            match c {
                ' ' | '\t' | '\n' | ';' | '&' | '|' | '(' | ')' | '<' | '>' => return,
                '$' | '`' => self.read_expansion(out, true),
                _ => {
                    self.next();
                    match c {
                        '\'' => self.read_literal('\'', out),
                        '"' => self.read_quoted(Some('"'), out),
                        '\\' => match self.next() {
                            // Line continuation.
                            Some('\n') | None => {}
                            Some(c) => out.push(c, line),
                        },
                        _ => out.push(c, line),
                    }
                }
            }
        }
    }

    /// Reads literal text up to the closing quote.
    fn read_literal(&mut self, closing: char, out: &mut Excerpt) {
        let mut line = self.line;
        while let Some(c) = self.next().filter(|&c| c != closing) {
            out.push(c, line);
            line = self.line;
        }
    }

    /// Reads a double-quoted string or, if `closing` is `None`, an entire here-document.
    fn read_quoted(&mut self, closing: Option<char>, out: &mut Excerpt) {
        while let Some(c) = self.peek() {
            let line = self.line;
            if c == '$' || c == '`' {
                self.read_expansion(out, false);
                continue;
            }
            self.next();
            match c {
                _ if Some(c) == closing => return,
                '\\' => match self.peek() {
                    Some('\n') => {
                        self.next();
                    }
                    Some(c) if "$`\\".contains(c) || Some(c) == closing => {
                        self.next();
                        out.push(c, line);
                    }
                    _ => out.push('\\', line),
                },
                _ => out.push(c, line),
            }
        }
    }

    /// Reads an expansion that starts with `$` or a backquote.
    fn read_expansion(&mut self, out: &mut Excerpt, is_unquoted: bool) {
        let line = self.line;
        if self.next() == Some('`') {
            self.read_literal('`', &mut Excerpt::default());
            return out.mark_missing(command_substitution_error(line));
        }
        match self.peek() {
            Some('\'') if is_unquoted => {
                self.next();
                self.read_ansi_c_quoted(out);
            }
            Some('(') => {
                self.next();
                if self.depth < MAX_DEPTH {
                    self.depth += 1;
                    self.read_commands(Some(')'));
                    self.depth -= 1;
                }
                self.next();
                out.mark_missing(command_substitution_error(line));
            }
            Some('{') => {
                self.next();
                self.read_braced(out, line);
            }
            Some(c) if c.is_ascii_alphabetic() || c == '_' => {
                let name = self.take_while(is_name_char);
                self.push_variable(&name, &name, out, line);
            }
            // A positional parameter, but most likely intended as a regex group reference.
            Some(c) if c.is_ascii_digit() => {
                self.next();
                push_verbatim(&format!("${c}"), out, line);
            }
            _ => out.push('$', line),
        }
    }

    /// Reads `${…}`, starting after the opening brace.
    fn read_braced(&mut self, out: &mut Excerpt, line: usize) {
        let mut expression = String::new();
        let mut brace_depth = 0;
        for c in self.by_ref() {
            match c {
                '}' if brace_depth == 0 => break,
                '}' => brace_depth -= 1,
                '{' => brace_depth += 1,
                _ => {}
            }
            expression.push(c);
        }
        let end = expression
            .find(|c| !is_name_char(c))
            .unwrap_or(expression.len());
        let (name, modifier) = expression.split_at(end);
        // With a colon, an empty variable is treated as unset.
        let (operator, requires_non_empty) = match modifier.strip_prefix(':') {
            Some(operator) => (operator, true),
            None => (modifier, false),
        };
        let value = self.state.variables.get(name).map(Excerpt::text);
        let value = value.or_else(|| self.environment.get(name));
        let is_set = value.is_some_and(|text| !requires_non_empty || !text.is_empty());
        match operator.chars().next() {
            None | Some('?') => self.push_variable(name, &expression, out, line),
            Some('-' | '=') if is_set => self.push_variable(name, &expression, out, line),
            Some('-' | '=') => {
                self.push_expanded(operator.get(1..).unwrap_or_default(), line, out);
            }
            _ if requires_non_empty => push_verbatim(&format!("${{{expression}}}"), out, line),
            _ => {
                let message =
                    format!("this form of shell parameter expansion is not supported for {name}");
                out.mark_missing(Diagnostic::new(
                    line,
                    message,
                    "replace the expression with its result",
                ));
            }
        }
    }

    /// Appends a variable's value. An unset variable is resolved later, and only if its key is
    /// used.
    fn push_variable(&mut self, name: &str, raw: &str, out: &mut Excerpt, line: usize) {
        if self.state.expanded_bytes > MAX_EXPANDED_BYTES {
            return out.mark_missing(Diagnostic::new(
                line,
                "variable expansion exceeds the size limit",
                "use literal values",
            ));
        }
        if let Some(value) = self.state.variables.get(name) {
            self.state.expanded_bytes += value.text().len();
            out.append(value);
        } else if let Some(value) = self.environment.get(name) {
            self.state.expanded_bytes += value.len();
            out.push_external(value, line);
        } else if name == "routedByValue" {
            push_verbatim(&format!("${{{raw}}}"), out, line);
        } else {
            out.push_str(&format!("${{env:{name}}}"), line);
        }
    }

    /// Appends text in which only variables and backslashes are special.
    fn push_expanded(&mut self, text: &str, line: usize, out: &mut Excerpt) {
        if self.depth >= MAX_DEPTH {
            return;
        }
        let mut inner = Shell {
            rest: text.chars().peekable(),
            line,
            environment: self.environment,
            state: std::mem::take(&mut self.state),
            pending_heredocs: Vec::new(),
            depth: self.depth + 1,
        };
        inner.read_quoted(None, out);
        self.state = inner.state;
    }

    /// Reads a `$'…'` string, which browsers use when copying a request as a command.
    fn read_ansi_c_quoted(&mut self, out: &mut Excerpt) {
        let mut line = self.line;
        while let Some(c) = self.next().filter(|&c| c != '\'') {
            let c = match c {
                '\\' => match self.next() {
                    Some('n') => '\n',
                    Some('t') => '\t',
                    Some('r') => '\r',
                    Some('u') => {
                        let digits: String = self.by_ref().take(4).collect();
                        let code = u32::from_str_radix(&digits, 16).ok();
                        code.and_then(char::from_u32).unwrap_or('\u{fffd}')
                    }
                    Some(c) => c,
                    None => return,
                },
                c => c,
            };
            out.push(c, line);
            line = self.line;
        }
    }
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text.chars().all(is_name_char)
        && !text.starts_with(|c: char| c.is_ascii_digit())
}

fn command_substitution_error(line: usize) -> Diagnostic {
    let message = "the value contains a command substitution, which outboxd does not execute";
    Diagnostic::new(line, message, "replace the command with its output")
}

/// Keeps text that the shell would expand but that is intended for another program.
fn push_verbatim(text: &str, out: &mut Excerpt, line: usize) {
    let message = format!("a shell would expand {text} here; outboxd reads it literally");
    out.add_warning(Diagnostic::new(
        line,
        message,
        "escape the $ with a backslash",
    ));
    out.push_str(text, line);
}

#[cfg(test)]
mod tests;
