//! Expands variables, parameters and command substitutions.

use super::command::Command;
use super::flow::{BlockKind, UNKNOWN_VALUE_FIX};
use super::name::is_name_char;
use super::{MAX_DEPTH, Shell};
use crate::config::forms::document::Diagnostic;
use crate::config::forms::excerpt::Excerpt;
use crate::config::limits::{Limit, MAX_VALUE_BYTES};

impl Shell<'_> {
    /// Reads an expansion that starts with `$` or a backquote.
    pub(super) fn read_expansion(&mut self, out: &mut Excerpt, is_unquoted: bool) {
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
                    self.read_substitution();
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
            Some(c) if c.is_ascii_digit() || c == '@' || c == '*' => {
                self.next();
                push_argument(&c.to_string(), out, line);
            }
            _ => out.push('$', line),
        }
    }

    /// Reads the commands in `$(…)`, up to the closing parenthesis.
    fn read_substitution(&mut self) {
        let outer = std::mem::replace(&mut self.state.current, Command::new(false));
        let outer_blocks = self.state.flow.depth();
        self.state.flow.open(BlockKind::Subshell);
        self.depth += 1;
        self.read_commands(Some(self.state.flow.depth()));
        self.depth -= 1;
        while self.state.flow.depth() > outer_blocks {
            self.state.flow.close();
        }
        self.state.current = outer;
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
        match operator.chars().next() {
            None | Some('?') => self.push_variable(name, &expression, out, line),
            Some('-' | '=') if self.may_be_set(name, requires_non_empty, line) => {
                self.push_variable(name, &expression, out, line);
            }
            Some(operator_char @ ('-' | '=')) => {
                let value = self.expand_default(name, operator.get(1..).unwrap_or_default(), line);
                out.append(&value);
                if operator_char == '=' {
                    self.state.flow.assign(name, value, line);
                }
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

    /// Returns `false` if a variable's default value applies.
    fn may_be_set(&mut self, name: &str, requires_non_empty: bool, line: usize) -> bool {
        if is_argument(name) {
            return self.state.flow.is_in_function();
        }
        if self.state.expanded_bytes > MAX_VALUE_BYTES {
            return true;
        }
        let counts = |text: &str| !requires_non_empty || !text.is_empty();
        match self.state.flow.get(name, line) {
            Some(value) => !value.is_complete() || counts(value.text()),
            None => self.environment.get(name).is_some_and(counts),
        }
    }

    /// Expands the default value of a variable that is not set.
    fn expand_default(&mut self, name: &str, default: &str, line: usize) -> Excerpt {
        let mut value = Excerpt::default();
        self.state.flow.note_unset(name);
        if is_argument(name) {
            let message =
                format!("the script is read without arguments, so ${name} has its default value");
            let fix = "if you pass the script another value, set the option with --set";
            value.add_warning(Diagnostic::new(line, message, fix));
        } else if let Some(source) = self.state.flow.find_foreign_code(None) {
            let message = format!(
                "the value depends on ${name}, which the code that line {source} loads may set"
            );
            let fix = format!("set {name} in outboxd's environment, or set the option with --set");
            let mut assumed = Excerpt::default();
            self.push_expanded(default, line, &mut assumed);
            value.append_assumed(name, &assumed, Diagnostic::new(line, message, fix));
            return value;
        }
        self.push_expanded(default, line, &mut value);
        value
    }

    /// Appends a variable's value. An unset variable is resolved later, and only if its key is
    /// used.
    fn push_variable(&mut self, name: &str, raw: &str, out: &mut Excerpt, line: usize) {
        if self.state.expanded_bytes > MAX_VALUE_BYTES {
            return out.mark_missing(Diagnostic::limit(line, Limit::ScriptSize));
        }
        if is_argument(name) {
            push_argument(name, out, line);
        } else if let Some(value) = self.state.flow.get(name, line) {
            self.state.expanded_bytes += value.size();
            out.append(&value);
        } else if let Some(value) = self.environment.get(name) {
            if let Some(source) = self.state.flow.find_foreign_code(None) {
                let message = format!(
                    "${name} is taken from outboxd's environment, but the code that line {source} loads may change it"
                );
                let fix = "make sure that both have the same value";
                out.add_warning(Diagnostic::new(line, message, fix));
            }
            self.state.expanded_bytes += value.len();
            out.push_external(value, line);
        } else if name == "routedByValue" {
            push_verbatim(&format!("${{{raw}}}"), out, line);
        } else {
            self.state.flow.note_unset(name);
            out.push_str(&format!("${{env:{name}}}"), line);
        }
    }

    /// Appends text in which only variables and backslashes are special.
    pub(super) fn push_expanded(&mut self, text: &str, line: usize, out: &mut Excerpt) {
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
            is_outermost: false,
        };
        inner.read_quoted(None, out);
        self.state = inner.state;
    }
}

/// Returns whether the name is that of a positional parameter.
fn is_argument(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_digit())
}

/// Appends a positional parameter, which is unknown.
fn push_argument(name: &str, out: &mut Excerpt, line: usize) {
    let message = format!("the value depends on ${name}, an argument of the script or function");
    let fix = format!("{UNKNOWN_VALUE_FIX}; for a literal $, write \\$");
    out.mark_missing(Diagnostic::new(line, message, fix));
    out.push_str(&format!("${name}"), line);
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
