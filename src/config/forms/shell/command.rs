//! Interprets keywords, operators and assignments, and reports their effects to [`Flow`].

use super::flow::{BlockKind, Flow};
use super::name::is_name;
use crate::config::forms::excerpt::Excerpt;

/// Commands whose arguments can be assignments.
const DECLARATIONS: [&str; 5] = ["declare", "export", "local", "readonly", "typeset"];
/// Commands that set or unset the variables named by their arguments.
const VARIABLE_WRITERS: [&str; 6] = ["getopts", "let", "mapfile", "read", "readarray", "unset"];

/// The state of the simple command that is being read.
#[derive(Default)]
pub(super) struct Command {
    /// The first word that is neither a keyword nor an assignment.
    name: Option<String>,
    /// The previous argument.
    previous: String,
    /// The variables assigned before the command's name, which apply to this command only.
    prefixes: Vec<String>,
    /// Whether anything but constant assignments has been read, so that the command can fail.
    can_fail: bool,
    /// A function whose body starts at the next `{` or `(`.
    function: Option<String>,
    /// Whether the last token was `&&`, `||` or `|`, so that a line break does not end the list.
    is_continued: bool,
    /// Whether prefix assignments are kept, because they form the environment of a program.
    keeps_prefixes: bool,
}

impl Command {
    pub(super) fn new(keeps_prefixes: bool) -> Self {
        Self {
            keeps_prefixes,
            ..Self::default()
        }
    }

    /// Handles a word. Returns its value if it is an assignment, or else the word itself.
    pub(super) fn add_word(&mut self, word: Excerpt, line: usize, flow: &mut Flow) -> Excerpt {
        let text = word.text();
        // A line continuation leaves an empty word.
        if text.is_empty() && word.is_complete() {
            return word;
        }
        self.is_continued = false;
        self.can_fail |= !word.is_complete();
        let is_declaration = self.name.as_deref().map(|it| DECLARATIONS.contains(&it));
        if is_declaration != Some(false)
            && let Some(value) = self.assign(&word, line, flow)
        {
            return value;
        }
        match self.name {
            None => self.start(text, line, flow),
            // For example, `export $(cat .env)`.
            Some(_) if is_declaration == Some(true) && !word.is_complete() => {
                flow.load_foreign_code(line);
            }
            Some(_) => self.add_argument(text, line, flow),
        }
        word
    }

    /// Handles `NAME=value` or `NAME+=value`, and returns the value.
    fn assign(&mut self, word: &Excerpt, line: usize, flow: &mut Flow) -> Option<Excerpt> {
        let (target, _) = word.text().split_once('=')?;
        let name = target.strip_suffix('+').unwrap_or(target);
        if !is_name(name) {
            return None;
        }
        let value = word.skip(target.len() + 1);
        match name == target {
            true => flow.assign(name, value.clone(), line),
            false => flow.invalidate(name, line),
        }
        if self.name.is_none() {
            self.prefixes.push(name.to_owned());
        } else if self.name.as_deref() == Some("local") {
            flow.declare_local(name);
        }
        Some(value)
    }

    /// Handles a word in the position of a command's name.
    fn start(&mut self, word: &str, line: usize, flow: &mut Flow) {
        use BlockKind::{Case, Function, Group, If, Loop};
        match word {
            "then" | "do" | "!" | "time" => return,
            "if" => return flow.open(If),
            "elif" | "else" => return end_branch(flow, &If),
            "while" | "until" => return flow.open(Loop),
            "{" => return flow.open(self.function.take().map_or(Group, Function)),
            "for" | "select" => flow.open(Loop),
            "case" => flow.open(Case),
            "fi" => close(flow, |kind| *kind == If),
            "esac" => close(flow, |kind| *kind == Case),
            "done" => close(flow, |kind| *kind == Loop),
            "}" => close(flow, |kind| matches!(kind, Group | Function(_))),
            "source" | "." | "eval" => flow.load_foreign_code(line),
            "return" => flow.leave_function(),
            _ => flow.call(word),
        }
        for name in std::mem::take(&mut self.prefixes) {
            if !self.keeps_prefixes {
                flow.invalidate(&name, line);
            }
        }
        self.can_fail |= !DECLARATIONS.contains(&word);
        self.name = Some(word.to_owned());
    }

    fn add_argument(&mut self, word: &str, line: usize, flow: &mut Flow) {
        let name = self.name.as_deref().unwrap_or_default();
        if name == "function" {
            self.function = Some(word.to_owned());
            self.name = None;
            return;
        }
        let is_written = match name {
            "for" | "select" => self.previous.is_empty(),
            "printf" => self.previous == "-v",
            _ => VARIABLE_WRITERS.contains(&name),
        };
        let variable = word.split(['=', '+', '-']).next().unwrap_or_default();
        if is_written && is_name(variable) {
            flow.invalidate(variable, line);
        }
        word.clone_into(&mut self.previous);
    }

    /// Handles the `()` of a function definition.
    pub(super) fn define_function(&mut self) {
        self.function = self.name.take().or(self.function.take());
    }

    /// Handles an opening parenthesis.
    pub(super) fn open_subshell(&mut self, flow: &mut Flow) {
        let function = self.function.take();
        flow.open(function.map_or(BlockKind::Subshell, BlockKind::Function));
        self.reset();
    }

    /// Handles a closing parenthesis, which ends a subshell or a pattern in `case`.
    pub(super) fn close_subshell(&mut self, flow: &mut Flow) {
        close(flow, |kind| {
            matches!(kind, BlockKind::Subshell | BlockKind::Function(_))
        });
        self.reset();
        self.can_fail = true;
    }

    /// Handles `&&` or `||`.
    pub(super) fn add_condition(&mut self, kind: BlockKind, flow: &mut Flow) {
        let is_in_and_list = flow.innermost() == Some(&BlockKind::And);
        let is_certain = !self.can_fail && flow.innermost() != Some(&BlockKind::Or);
        // A command after `&&` runs only if the one before it ran.
        if kind == BlockKind::Or || !(is_in_and_list || is_certain) {
            close_list(flow);
            flow.open(kind);
        }
        self.reset();
        self.is_continued = true;
    }

    /// Handles an arithmetic command.
    pub(super) fn add_test(&mut self) {
        self.can_fail = true;
        self.is_continued = false;
    }

    /// Handles `|`.
    pub(super) fn add_pipe(&mut self) {
        self.reset();
        self.can_fail = true;
        self.is_continued = true;
    }

    /// Handles `;;`.
    pub(super) fn end_case_branch(&mut self, flow: &mut Flow) {
        end_branch(flow, &BlockKind::Case);
        self.reset();
    }

    /// Handles `;`, `&` or a line break. Returns `false` if the list continues on the next line.
    pub(super) fn end(&mut self, flow: &mut Flow) -> bool {
        if self.is_continued {
            return false;
        }
        close_list(flow);
        self.reset();
        true
    }

    fn reset(&mut self) {
        *self = Self {
            function: self.function.take(),
            ..Self::new(self.keeps_prefixes)
        };
    }
}

/// Closes the block that `&&` or `||` opened, if any.
pub(super) fn close_list(flow: &mut Flow) {
    if matches!(flow.innermost(), Some(BlockKind::And | BlockKind::Or)) {
        flow.close();
    }
}

/// Closes the innermost block if it has the expected kind. A guide's prose can be unbalanced.
fn close(flow: &mut Flow, is_expected: impl Fn(&BlockKind) -> bool) {
    close_list(flow);
    if flow.innermost().is_some_and(is_expected) {
        flow.close();
    }
}

fn end_branch(flow: &mut Flow, kind: &BlockKind) {
    close_list(flow);
    if flow.innermost() == Some(kind) {
        flow.end_branch();
    }
}
