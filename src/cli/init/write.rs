//! Completes a generated configuration and writes it to a new file.

use std::io::{self, IsTerminal, Stderr, StdinLock, Write};

use super::draft::{ConfigDraft, DraftSection};
use super::own_role::OwnRole;
use super::{InitArgs, prompt};
use crate::cli::{Exit, print_error};
use crate::config::is_secret_override;
use crate::infer::choose_exchange;
use crate::infer::setting::{Basis, Setting};
use crate::router::MessageOptions;

/// Talks to the user. Returns `None` without a terminal.
fn on_terminal<T>(
    talk: impl FnOnce(&mut StdinLock<'static>, &mut Stderr) -> io::Result<T>,
) -> Result<Option<T>, Exit> {
    let (stdin, mut stderr) = (io::stdin(), io::stderr());
    let has_terminal = stdin.is_terminal() && stderr.is_terminal();
    let answer = has_terminal.then(|| talk(&mut stdin.lock(), &mut stderr));
    answer.transpose().map_err(|error| {
        let message = format!("cannot read the answer: {error}");
        print_error(&message, Exit::Failed)
    })
}

/// Asks the questions of some sections, on a terminal.
pub(super) fn ask(
    draft: &mut ConfigDraft,
    is_asked: impl Fn(DraftSection) -> bool,
) -> Result<(), Exit> {
    let settings = draft.0.iter_mut();
    let settings = settings.filter(|setting| is_asked(DraftSection::of(&setting.key)));
    on_terminal(|input, output| prompt::ask(settings, input, output)).map(drop)
}

/// Returns whether the user agrees, on a terminal.
pub(super) fn confirm(question: &str, default: bool) -> Result<bool, Exit> {
    let answer = on_terminal(|input, output| prompt::confirm(question, default, input, output))?;
    Ok(answer == Some(true))
}

impl InitArgs {
    pub(super) fn already_exists_message(&self) -> String {
        let file = self.file.display();
        format!("{file} already exists and will not be overwritten; specify another FILE")
    }

    /// Returns why an argument of `--set` cannot be written to the file, without quoting its value.
    pub(super) fn find_invalid_override(&self) -> Option<String> {
        self.overrides.iter().find_map(|text| match text.split_once('=') {
            Some((key, value)) if is_secret_override(key, value) => Some(format!(
                "--set would write a secret to the file; export it as a variable, and use --set '{key}=${{env:NAME}}'"
            )),
            Some((key, _)) if !key.trim().is_empty() => None,
            _ => Some("--set requires KEY=VALUE".to_owned()),
        })
    }

    /// Sets the topic or exchange, and the other options, that the command line names.
    pub(super) fn apply_flags(&self, draft: &mut ConfigDraft) {
        let entity = self.destination().entity();
        let chosen = self.topic.as_deref().or(entity);
        if let Some((name, topic)) = chosen.zip(draft.find_mut(MessageOptions::TOPIC)) {
            *topic = Setting::new(MessageOptions::TOPIC, name)
                .based_on(Basis::Chosen)
                .explain("The topic. In its name, {COLUMN} stands for a column's value.");
        }
        if let Some((name, exchange)) = chosen.zip(draft.find_mut(MessageOptions::EXCHANGE)) {
            *exchange = choose_exchange(name);
        }

        for (key, value) in self
            .overrides
            .iter()
            .filter_map(|text| text.split_once('='))
        {
            let chosen = Setting::new(key.trim(), value).based_on(Basis::Chosen);
            match draft.find_mut(key.trim()) {
                Some(setting) => *setting = chosen,
                None => draft.0.push(chosen),
            }
        }
    }

    /// Applies the flags, asks all questions on a terminal, and writes the draft.
    pub(super) fn complete_and_write(
        &self,
        draft: &mut ConfigDraft,
    ) -> Result<Vec<(usize, Setting)>, Exit> {
        self.apply_flags(draft);
        ask(draft, |_| true)?;
        self.write_draft(draft)
    }

    /// Like [`Self::write_draft`], with any role of outboxd's own in place of the draft's login.
    pub(super) fn write_with_role(
        &self,
        draft: &ConfigDraft,
        role: Option<&OwnRole>,
    ) -> Result<Vec<(usize, Setting)>, Exit> {
        match role {
            Some(role) => self.write_draft(&role.replace_login(draft)),
            None => self.write_draft(draft),
        }
    }

    /// Writes the draft. Returns each open question with its line number.
    pub(super) fn write_draft(&self, draft: &ConfigDraft) -> Result<Vec<(usize, Setting)>, Exit> {
        let (text, questions) = draft.render();
        self.write(&text)?;
        let questions = questions.into_iter();
        Ok(questions.map(|(line, it)| (line, it.clone())).collect())
    }

    /// Writes the file. Fails if it already exists.
    fn write(&self, text: &str) -> Result<(), Exit> {
        let file = std::fs::File::create_new(&self.file);
        let result = file.and_then(|mut file| file.write_all(text.as_bytes()));
        result.map_err(|error| {
            let message = match error.kind() {
                io::ErrorKind::AlreadyExists => self.already_exists_message(),
                _ => format!("cannot write {}: {error}", self.file.display()),
            };
            print_error(&message, Exit::Failed)
        })
    }
}
