//! Completes a generated configuration and writes it to a new file.

use std::io::{IsTerminal, Write};

use super::draft::ConfigDraft;
use super::{InitArgs, prompt};
use crate::cli::{Exit, print_error};
use crate::infer::setting::Setting;

impl InitArgs {
    pub(super) fn already_exists_message(&self) -> String {
        let file = self.file.display();
        format!("{file} already exists and will not be overwritten; specify another FILE")
    }

    /// Asks the open questions on a terminal, and writes the file. Returns each question that
    /// remains, with its line number.
    pub(super) fn complete_and_write(
        &self,
        draft: &mut ConfigDraft,
    ) -> Result<Vec<(usize, Setting)>, Exit> {
        let (stdin, mut stderr) = (std::io::stdin(), std::io::stderr());
        if stdin.is_terminal() && stderr.is_terminal() {
            let answers = prompt::ask(&mut draft.0, &mut stdin.lock(), &mut stderr);
            answers.map_err(|error| {
                print_error(
                    &format_args!("cannot read the answer: {error}"),
                    Exit::Failed,
                )
            })?;
        }
        let (text, questions) = draft.render();
        self.write(&text)?;
        let questions = questions.into_iter();
        Ok(questions.map(|(line, it)| (line, it.clone())).collect())
    }

    /// Writes the file. Fails if it already exists.
    pub(super) fn write(&self, text: &str) -> Result<(), Exit> {
        let file = std::fs::File::create_new(&self.file);
        let result = file.and_then(|mut file| file.write_all(text.as_bytes()));
        result.map_err(|error| {
            let message = match error.kind() {
                std::io::ErrorKind::AlreadyExists => self.already_exists_message(),
                _ => format!("cannot write {}: {error}", self.file.display()),
            };
            print_error(&message, Exit::Failed)
        })
    }
}
