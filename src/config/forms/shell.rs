//! Splits a shell script into words, removing quotes and expanding variables.
//!
//! A here-document counts as one word. Nothing is executed.
//!
//! Existing shell parsers are unsuitable: they do not track line numbers inside quotes, and they
//! reject text that is only partly a script, such as a guide.

mod command;
mod expansion;
mod flow;
mod name;

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use super::document::Diagnostic;
use super::excerpt::Excerpt;
use crate::config::environment::Environment;
use command::Command;
use flow::{BlockKind, Flow};
use name::{is_name, is_name_char};

/// One word of a command.
pub(super) struct Word {
    pub(super) text: Excerpt,
    /// The index of the command. A pipeline counts as one command.
    pub(super) command: usize,
}

/// Returns all words of a script.
pub(super) fn words(script: &Excerpt, environment: &Environment) -> Vec<Word> {
    read(script, environment, false).words
}

/// Returns the final values of the variables that a script sets.
pub(super) fn variables(script: &Excerpt, environment: &Environment) -> BTreeMap<String, Excerpt> {
    let flow = read(script, environment, true).flow;
    let variable = |name: &str| Some((name.to_owned(), flow.get(name, flow.line_of(name))?));
    flow.names().filter_map(variable).collect()
}

/// Reads a script in two passes; see [`flow::ScriptOutline`].
fn read(script: &Excerpt, environment: &Environment, keeps_prefixes: bool) -> ParseState {
    let read_pass = |flow| {
        let mut shell = Shell {
            rest: script.text().chars().peekable(),
            line: script.line_at(0),
            environment,
            state: ParseState {
                flow,
                current: Command::new(keeps_prefixes),
                ..ParseState::default()
            },
            pending_heredocs: Vec::new(),
            depth: 0,
            is_outermost: true,
        };
        shell.read_commands(None);
        shell.state
    };
    let first_pass = read_pass(Flow::default()).flow;
    read_pass(first_pass.restart())
}

/// The state accumulated while parsing.
#[derive(Default)]
struct ParseState {
    flow: Flow,
    current: Command,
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
    /// Whether this reads the script itself, and not a here-document or a default value in it.
    is_outermost: bool,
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

impl Iterator for Shell<'_> {
    type Item = char;

    fn next(&mut self) -> Option<char> {
        let c = self.rest.next()?;
        self.line += usize::from(c == '\n');
        self.state.flow.position += usize::from(self.is_outermost);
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

    /// Reads commands until the end of input. In a substitution, `blocks` is the number of open
    /// blocks at its start, and reading stops at its closing parenthesis.
    fn read_commands(&mut self, blocks: Option<usize>) {
        while let Some(c) = self.peek() {
            if c == ')' {
                command::close_list(&mut self.state.flow);
                if blocks.is_some_and(|blocks| self.state.flow.depth() <= blocks) {
                    return;
                }
            }
            match c {
                ' ' | '\t' => {
                    self.next();
                }
                '#' => {
                    self.take_while(|c| c != '\n');
                }
                '\n' | ';' | '&' | '|' | '(' | ')' => self.read_operator(c),
                '<' | '>' => self.read_redirection(),
                _ => self.read_word(),
            }
        }
    }

    /// Reads a line break, a parenthesis or a control operator that starts with `c`.
    fn read_operator(&mut self, c: char) {
        self.next();
        let is_doubled = ";&|(".contains(c) && self.rest.next_if_eq(&c).is_some();
        match c {
            '\n' => self.read_heredocs(),
            '(' if is_doubled => return self.read_arithmetic(),
            '(' => drop(self.take_while(|c| c == ' ')),
            '&' if self.peek() == Some('>') => return,
            _ => {}
        }
        let is_definition = c == '(' && self.rest.next_if_eq(&')').is_some();
        let ParseState { flow, current, .. } = &mut self.state;
        match (c, is_doubled) {
            ('|', false) => return current.add_pipe(),
            ('|', true) => current.add_condition(BlockKind::Or, flow),
            ('&', true) => current.add_condition(BlockKind::And, flow),
            (';', true) => current.end_case_branch(flow),
            ('(', _) if is_definition => current.define_function(),
            ('(', _) => current.open_subshell(flow),
            (')', _) => current.close_subshell(flow),
            _ => {
                if !current.end(flow) {
                    return;
                }
            }
        }
        self.state.command += 1;
    }

    /// Reads the rest of `((…))`, which can change every variable that it names.
    fn read_arithmetic(&mut self) {
        let line = self.line;
        let mut open = 2;
        let mut expression = String::new();
        while open > 0
            && let Some(c) = self.peek().filter(|&c| c != '\n')
        {
            self.next();
            open += i64::from(c == '(') - i64::from(c == ')');
            expression.push(c);
        }
        for name in expression.split(|c| !is_name_char(c) && c != '$') {
            if is_name(name) {
                self.state.flow.invalidate(name, line);
            }
        }
        self.state.current.add_test();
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

    fn read_word(&mut self) {
        let line = self.line;
        let mut word = Excerpt::default();
        self.read_unquoted(&mut word);
        if word.text().ends_with('=') && self.peek() == Some('(') {
            let message = "the value comes from an array";
            word.mark_missing(Diagnostic::new(line, message, flow::UNKNOWN_VALUE_FIX));
        }
        let ParseState { flow, current, .. } = &mut self.state;
        let text = current.add_word(word, line, flow);
        self.push_word(text);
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

#[cfg(test)]
mod tests;
