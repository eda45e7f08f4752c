//! The explanations and questions that accompany a derived expression.

/// What the user must know about an expression.
#[derive(Default, Clone)]
pub(super) struct Remarks {
    pub(super) sentences: Vec<String>,
    pub(super) is_guess: bool,
    pub(super) is_question: bool,
}

impl Remarks {
    pub(super) fn add(&mut self, sentence: String) {
        if !self.sentences.contains(&sentence) {
            self.sentences.push(sentence);
        }
    }

    /// Adds the reason why only the user can tell whether the expression is right.
    pub(super) fn ask(&mut self, sentence: String) {
        self.is_question = true;
        self.add(sentence);
    }

    /// Adds the reason why the expression is only a guess.
    pub(super) fn doubt(&mut self, sentence: String) {
        self.is_guess = true;
        self.add(sentence);
    }
}
