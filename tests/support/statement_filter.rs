//! Records the statements that outboxd sends to a proxy or a mock, and decides which are refused,
//! and at which a proxy goes silent. On MySQL, that can only be the request that prepares a statement.

use std::sync::{Arc, Mutex, MutexGuard};

/// A part of the text of the error for a refused statement.
pub const REFUSAL: &str = "refused_by_the_test";

type Rule = Box<dyn Fn(&str) -> bool + Send>;
type SilenceRule = Box<dyn FnMut(&str) -> bool + Send>;

#[derive(Clone, Default)]
pub struct StatementFilter(Arc<Mutex<FilterState>>);

/// The first message that a silent proxy does not forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    Request,
    Response,
}

#[derive(Default)]
struct FilterState {
    silence: Option<(SilenceRule, Loss)>,
    rule: Option<Rule>,
    statements: Vec<String>,
    refused_count: usize,
}

impl StatementFilter {
    /// Records a statement, with its whitespace collapsed, and returns whether it must be refused.
    pub fn refuses(&self, statement: &str) -> bool {
        let statement = Vec::from_iter(statement.split_whitespace()).join(" ");
        let mut state = self.state();
        let is_refused = state.rule.as_ref().is_some_and(|rule| rule(&statement));

        state.refused_count += usize::from(is_refused);
        state.statements.push(statement);
        is_refused
    }

    /// Refuses the statements that meet this rule, and starts a new recording.
    pub fn refuse(&self, rule: impl Fn(&str) -> bool + Send + 'static) {
        *self.state() = FilterState {
            rule: Some(Box::new(rule)),
            ..FilterState::default()
        };
    }

    /// Silences the connection of the first statement that meets this rule.
    pub fn silence_once(&self, loss: Loss, rule: impl FnMut(&str) -> bool + Send + 'static) {
        self.state().silence = Some((Box::new(rule), loss));
    }

    /// Returns what is lost if the statement silences its connection.
    pub fn silences(&self, statement: &str) -> Option<Loss> {
        let mut state = self.state();
        let silence = state.silence.take_if(|(rule, _)| rule(statement));
        silence.map(|(_, loss)| loss)
    }

    /// Ends the refusals and the recording, and returns the recorded statements.
    pub fn reset(&self) -> Vec<String> {
        std::mem::take(&mut *self.state()).statements
    }

    pub fn statements(&self) -> Vec<String> {
        self.state().statements.clone()
    }

    pub fn statement_count(&self) -> usize {
        self.state().statements.len()
    }

    pub fn refused_count(&self) -> usize {
        self.state().refused_count
    }

    fn state(&self) -> MutexGuard<'_, FilterState> {
        self.0.lock().expect("the mutex should not be poisoned")
    }
}
