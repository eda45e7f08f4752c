//! Tracks which variables have a known value at each point of a script.
//!
//! Conditions are never evaluated. An assignment is certain only for the rest of the branch, loop
//! or function that contains it, and until the script runs code from elsewhere.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::config::forms::document::Diagnostic;
use crate::config::forms::excerpt::Excerpt;

/// The limits on nested blocks and on variable updates, well above those of any real script.
const MAX_BLOCKS: usize = 200;
const MAX_UPDATES: usize = 200_000;

/// The fix for a value that only running the script would reveal.
pub(super) const UNKNOWN_VALUE_FIX: &str = "write the value here, or set the option with --set";

/// A part of a script that may not run exactly once, or that delimits such a part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum BlockKind {
    /// `{ … }`, which always runs.
    Group,
    If,
    Case,
    /// The commands after `&&`.
    And,
    /// The commands after `||`.
    Or,
    Loop,
    Subshell,
    Function(String),
}

impl BlockKind {
    fn describe(&self) -> &'static str {
        match self {
            Self::Group | Self::If | Self::Case | Self::And | Self::Or => "under a condition",
            Self::Loop => "in a loop",
            Self::Subshell => "in a subshell",
            Self::Function(_) => "in a function",
        }
    }
}

#[derive(Clone)]
struct Variable {
    value: Excerpt,
    /// The position of the assignment in the script.
    position: usize,
    line: usize,
    /// The reason that the variable may have another value, as the end of a sentence.
    doubt: Option<String>,
    /// Whether the only doubt is that of a default, as in `[ -z "$A" ] && A=b`.
    is_default: bool,
}

struct Block {
    kind: BlockKind,
    start: usize,
    /// The previous state of each variable that the current branch has assigned.
    previous: BTreeMap<String, Option<Variable>>,
    /// The values assigned by branches that have ended.
    assigned: BTreeMap<String, Variable>,
    /// A function's local variables.
    locals: Vec<String>,
    /// The position of a function's first `return`.
    first_return: Option<usize>,
}

/// An assignment, or a command that runs code from elsewhere.
#[derive(Clone, Copy)]
struct Event {
    /// The position at which it takes effect, which may be that of a function call.
    position: usize,
    /// The position at which it is written.
    origin: usize,
    line: usize,
}

/// The effect of calling a function.
#[derive(Clone, Default)]
struct Function {
    assigned: BTreeMap<String, Variable>,
    /// The line on which it runs code from elsewhere.
    foreign_line: Option<usize>,
}

/// Facts about a whole script. A loop or function can run after the lines that follow it, so a
/// first pass collects these for the second.
#[derive(Clone, Default)]
pub(super) struct ScriptOutline {
    /// The assignments of each variable, in order.
    assignments: HashMap<String, Vec<Event>>,
    /// The commands that run code from elsewhere, in order.
    foreign_code: Vec<Event>,
    /// The end position of each loop and function, by start position.
    ends: HashMap<usize, usize>,
    functions: HashMap<String, Function>,
}

/// The variables and the open blocks at the current position.
#[derive(Default)]
pub(super) struct Flow {
    /// The number of characters read.
    pub(super) position: usize,
    variables: BTreeMap<String, Variable>,
    /// The variables that the script has read while they were not set.
    unset: HashSet<String>,
    blocks: Vec<Block>,
    /// The result of the first pass.
    ahead: ScriptOutline,
    seen: ScriptOutline,
    updates: usize,
}

impl Flow {
    /// Returns the initial state for a second pass over the same script.
    pub(super) fn restart(self) -> Self {
        Self {
            ahead: self.seen,
            ..Self::default()
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.variables.keys().map(String::as_str)
    }

    /// Returns the line of a variable's last assignment.
    pub(super) fn line_of(&self, name: &str) -> usize {
        self.variables.get(name).map_or(0, |variable| variable.line)
    }

    /// Returns the value that the script assigned to a variable, marked as missing if it is
    /// uncertain. Returns `None` if the variable comes from the environment.
    pub(super) fn get(&self, name: &str, line: usize) -> Option<Excerpt> {
        let variable = self.variables.get(name);
        let Some(doubt) = self.find_doubt(name, variable) else {
            return variable.map(|variable| variable.value.clone());
        };
        let mut value = Excerpt::default();
        let message = format!("the value depends on ${name}, which {doubt}");
        let cause = Diagnostic::new(line, message, UNKNOWN_VALUE_FIX);
        if let Some(variable) = variable.filter(|variable| self.can_assume(name, variable)) {
            value.append_assumed(name, &variable.value, cause);
            return Some(value);
        }
        value.mark_missing(cause);
        // A plain word keeps JSON such as `"port": $PORT` valid, so that --set can override it.
        let is_word = |text: &&str| text.len() < 32 && text.chars().all(char::is_alphanumeric);
        let word = variable.map(|it| it.value.text()).filter(is_word);
        value.push_str(word.unwrap_or_default(), line);
        Some(value)
    }

    /// Returns whether the script offers no other value for an uncertain variable.
    fn can_assume(&self, name: &str, variable: &Variable) -> bool {
        let assignments = self.ahead.assignments.get(name);
        let later = assignments.and_then(|lines| self.find_later(lines, Some(variable.position)));
        // An empty value may stand for a default, and one with quotes may hold whole options.
        let text = variable.value.text();
        let is_plain = !text.is_empty() && !text.contains('"');
        is_plain
            && (variable.doubt.is_none() || variable.is_default)
            && later.is_none()
            && !self.is_too_complex()
    }

    /// Records that a variable is read, and is set neither by the script nor in the environment.
    pub(super) fn note_unset(&mut self, name: &str) {
        self.unset.insert(name.to_owned());
    }

    fn find_doubt(&self, name: &str, variable: Option<&Variable>) -> Option<String> {
        if self.is_too_complex() {
            return Some("is used in a script that is too complex to follow".to_owned());
        }
        if let Some(doubt) = variable.and_then(|variable| variable.doubt.clone()) {
            return Some(doubt);
        }
        let position = variable.map(|variable| variable.position);
        let assignments = self.ahead.assignments.get(name);
        if let Some(line) = assignments.and_then(|lines| self.find_later(lines, position)) {
            return Some(format!("line {line} may have changed when this line runs"));
        }
        let line = self.find_foreign_code(position);
        let line = line.filter(|_| variable.is_some())?;
        Some(format!("the code that line {line} loads may change"))
    }

    /// Returns the line of a `source` or `eval` command that may have run after `position`.
    pub(super) fn find_foreign_code(&self, position: Option<usize>) -> Option<usize> {
        let last = self.seen.foreign_code.last();
        let last = last.filter(|event| Some(event.position) > position);
        let line = last.map(|event| event.line);
        line.or_else(|| self.find_later(&self.ahead.foreign_code, position))
    }

    /// Returns the line of an event that follows the current position in the text, but can run
    /// between the assignment at `assigned_at` and the current position.
    fn find_later(&self, events: &[Event], assigned_at: Option<usize>) -> Option<usize> {
        let after = |position: usize| {
            let index = events.partition_point(|event| event.position <= position);
            events.get(index..).unwrap_or_default()
        };
        let blocks = self.blocks.iter();
        let mut blocks = blocks.filter(|block| assigned_at <= Some(block.start));
        let event = blocks.find_map(|block| {
            let end = *self.ahead.ends.get(&block.start)?;
            match (&block.kind, after(end)) {
                (BlockKind::Loop, _) => {
                    after(self.position).first().filter(|it| it.position <= end)
                }
                // A function that is called once does not see its own later assignments.
                (_, [only]) if (block.start..=end).contains(&only.origin) => None,
                (_, events) => events.first(),
            }
        });
        event.map(|event| event.line)
    }

    pub(super) fn assign(&mut self, name: &str, value: Excerpt, line: usize) {
        let variable = Variable {
            value,
            position: self.position,
            line,
            doubt: None,
            is_default: false,
        };
        self.record_assignment(name, variable);
    }

    /// Records that a command gives the variable a value that cannot be determined.
    pub(super) fn invalidate(&mut self, name: &str, line: usize) {
        let variable = Variable {
            value: Excerpt::default(),
            position: self.position,
            line,
            doubt: Some(format!("line {line} sets when the script runs")),
            is_default: false,
        };
        self.record_assignment(name, variable);
    }

    fn record_assignment(&mut self, name: &str, mut variable: Variable) {
        let origin = std::mem::replace(&mut variable.position, self.position);
        let assignments = self.seen.assignments.entry(name.to_owned()).or_default();
        assignments.push(Event {
            position: self.position,
            origin,
            line: variable.line,
        });
        self.update(name, variable);
    }

    fn update(&mut self, name: &str, variable: Variable) {
        self.updates += 1 + variable.value.size() / 64;
        let previous = self.variables.insert(name.to_owned(), variable);
        let mut blocks = self.blocks.iter_mut();
        if let Some(block) = blocks.rfind(|block| block.kind != BlockKind::Group) {
            block.previous.entry(name.to_owned()).or_insert(previous);
        }
    }

    /// Records a command that runs code from elsewhere, which can change any variable.
    pub(super) fn load_foreign_code(&mut self, line: usize) {
        self.seen.foreign_code.push(Event {
            position: self.position,
            origin: self.position,
            line,
        });
    }

    /// Applies the assignments of a function, if the script defines one of this name.
    pub(super) fn call(&mut self, name: &str) {
        let defined = self.seen.functions.get(name);
        // Only a function can call one that is defined after it.
        let upcoming = self.ahead.functions.get(name);
        let upcoming = upcoming.filter(|_| defined.is_none() && self.is_in_function());
        let is_upcoming = upcoming.is_some();
        let function = defined.or(upcoming);
        let Some(function) = function.filter(|_| !self.is_too_complex()).cloned() else {
            return;
        };
        if let Some(line) = function.foreign_line {
            self.load_foreign_code(line);
        }
        for (name, mut variable) in function.assigned {
            if is_upcoming {
                variable.add_doubt("in a function");
            }
            self.record_assignment(&name, variable);
        }
    }

    /// Records a `return`, after which the rest of the function may not run.
    pub(super) fn leave_function(&mut self) {
        let position = self.position;
        if let Some(block) = self.function_block() {
            block.first_return.get_or_insert(position);
        }
    }

    /// Records that a variable belongs to the current function.
    pub(super) fn declare_local(&mut self, name: &str) {
        if let Some(block) = self.function_block() {
            block.locals.push(name.to_owned());
        }
    }

    fn function_block(&mut self) -> Option<&mut Block> {
        let mut blocks = self.blocks.iter_mut();
        blocks.rfind(|block| matches!(block.kind, BlockKind::Function(_)))
    }

    pub(super) fn is_in_function(&self) -> bool {
        let mut blocks = self.blocks.iter();
        blocks.any(|block| matches!(block.kind, BlockKind::Function(_)))
    }

    fn is_too_complex(&self) -> bool {
        self.updates > MAX_UPDATES
    }

    pub(super) fn depth(&self) -> usize {
        self.blocks.len()
    }

    pub(super) fn innermost(&self) -> Option<&BlockKind> {
        self.blocks.last().map(|block| &block.kind)
    }

    pub(super) fn open(&mut self, kind: BlockKind) {
        if self.blocks.len() == MAX_BLOCKS {
            self.updates += MAX_UPDATES + 1;
            return;
        }
        self.blocks.push(Block {
            kind,
            start: self.position,
            previous: BTreeMap::new(),
            assigned: BTreeMap::new(),
            locals: Vec::new(),
            first_return: None,
        });
    }

    /// Ends a branch of the innermost block. The next branch does not see its assignments.
    pub(super) fn end_branch(&mut self) {
        let Some(block) = self.blocks.last_mut() else {
            return;
        };
        for (name, previous) in std::mem::take(&mut block.previous) {
            let current = match previous {
                Some(previous) => self.variables.insert(name.clone(), previous),
                None => self.variables.remove(&name),
            };
            let Some(mut current) = current else { continue };
            if let Some(other) = block.assigned.get(&name)
                && !other.has_same_value(&current)
            {
                current.add_doubt(block.kind.describe());
            }
            block.assigned.insert(name, current);
        }
    }

    /// Closes the innermost block. The variables that it may have changed become uncertain.
    pub(super) fn close(&mut self) {
        self.end_branch();
        let Some(block) = self.blocks.pop() else {
            return;
        };
        if matches!(block.kind, BlockKind::Loop | BlockKind::Function(_)) {
            self.seen.ends.insert(block.start, self.position);
        }
        if self.is_too_complex() {
            return;
        }
        if let BlockKind::Function(name) = &block.kind {
            let function = self.summarise(&block);
            self.seen.functions.insert(name.clone(), function);
        }
        for (name, mut variable) in block.assigned {
            let previous = self.variables.get(&name);
            if !previous.is_some_and(|previous| previous.has_same_value(&variable)) {
                let is_default = previous.is_none()
                    && matches!(block.kind, BlockKind::If | BlockKind::And | BlockKind::Or)
                    && self.unset.contains(&name)
                    && (variable.doubt.is_none() || variable.is_default);
                variable.add_doubt(block.kind.describe());
                variable.is_default = is_default;
                self.update(&name, variable);
            }
        }
    }

    fn summarise(&self, block: &Block) -> Function {
        let foreign_code = self.seen.foreign_code.last();
        let foreign_code = foreign_code.filter(|event| event.position > block.start);
        let mut assigned = block.assigned.clone();
        for name in &block.locals {
            assigned.remove(name);
        }
        for variable in assigned.values_mut() {
            if block.first_return.is_some_and(|at| at < variable.position) {
                variable.add_doubt("under a condition");
            } else if foreign_code.is_some_and(|event| event.position > variable.position) {
                variable.add_doubt("before other code is loaded");
            }
        }
        Function {
            assigned,
            foreign_line: foreign_code.map(|event| event.line),
        }
    }
}

impl Variable {
    fn has_same_value(&self, other: &Self) -> bool {
        let is_known = |variable: &Self| variable.doubt.is_none() && variable.value.is_complete();
        is_known(self) && is_known(other) && self.value.text() == other.value.text()
    }

    fn add_doubt(&mut self, circumstance: &str) {
        let line = self.line;
        self.is_default = false;
        self.doubt
            .get_or_insert_with(|| format!("line {line} sets {circumstance}"));
    }
}
