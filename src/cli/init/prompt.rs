//! Asks on a terminal for the values that could not be inferred, or were only guessed.

use std::io::{self, BufRead, Write};

use super::draft::DraftSection;
use crate::cli::terminal::{Screen, render_text};
use crate::infer::setting::{Basis, Setting};
use crate::router::MessageOptions;

/// Returns whether a setting is open, has alternatives, or is a guessed topic.
fn is_question(setting: &Setting) -> bool {
    let is_guessed_topic = setting.key == MessageOptions::TOPIC && setting.basis == Basis::Guess;
    let has_alternatives = setting.basis != Basis::Chosen && !setting.choices.is_empty();
    setting.value.is_none() || is_guessed_topic || has_alternatives
}

/// Asks each question. An empty answer, or the end of the input, leaves the setting as it is.
pub(super) fn ask<'s>(
    settings: impl IntoIterator<Item = &'s mut Setting>,
    input: &mut impl BufRead,
    output: &mut impl Write,
) -> io::Result<()> {
    for setting in settings.into_iter().filter(|it| is_question(it)) {
        let (question, reasons) = match setting.comment.split_once("? ") {
            Some((question, reasons)) => (format!("{question}?"), reasons),
            None => (setting.comment.clone(), ""),
        };
        let text = format!("{question}\n{reasons}");
        writeln!(output, "\n{}", wrap(text.trim_end()))?;
        let Some(answer) = read_answer(setting, input, output)? else {
            continue;
        };
        // The reasons for a guess do not apply to the answer.
        if setting.value.replace(answer).is_some() && DraftSection::of(&setting.key).is_message() {
            setting.comment = question;
        }
        setting.basis = Basis::Chosen;
    }
    Ok(())
}

fn wrap(text: &str) -> String {
    Screen::stderr().map_or_else(|| text.to_owned(), |screen| render_text(screen, text))
}

fn read_answer(
    setting: &Setting,
    input: &mut impl BufRead,
    output: &mut impl Write,
) -> io::Result<Option<String>> {
    for (number, choice) in (1..).zip(&setting.choices) {
        writeln!(output, "  {number}) {choice}")?;
    }
    let offer = match setting.choices.is_empty() {
        true => "",
        false => "a number or ",
    };
    let default = match &setting.value {
        Some(value) => format!("keep: {value}"),
        None => "set it in the file later.".to_owned(),
    };
    writeln!(output, "Enter {offer}a value, or nothing to {default}")?;
    loop {
        write!(output, "{}=", setting.key)?;
        output.flush()?;
        let mut line = String::new();
        input.read_line(&mut line)?;
        let answer = line.trim();
        let Ok(number) = answer.parse::<usize>() else {
            return Ok(Some(answer.to_owned()).filter(|answer| !answer.is_empty()));
        };
        let index = number.checked_sub(1);
        match index.and_then(|index| setting.choices.get(index)) {
            Some(choice) => return Ok(Some(choice.clone())),
            None => writeln!(output, "There is no choice {number}.")?,
        }
    }
}

/// Asks for yes or no. An empty line gives the default, and the end of the input means no.
pub(super) fn confirm(
    question: &str,
    default: bool,
    input: &mut impl BufRead,
    output: &mut impl Write,
) -> io::Result<bool> {
    let choices = if default { "Y/n" } else { "y/N" };
    write!(output, "\n{} [{choices}] ", wrap(question))?;
    output.flush()?;
    let mut line = String::new();
    let has_line = input.read_line(&mut line)? > 0;
    Ok(match line.trim().to_ascii_lowercase().as_str() {
        "" => has_line && default,
        answer => ["y", "yes"].contains(&answer),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_is_a_choice_or_a_value_or_nothing() {
        for (input, expected) in [
            ("2\n", Some("b = 1")),
            ("0\n3\n1\n", Some("a = 1")),
            (" c = 1 \n", Some("c = 1")),
            ("\n", None),
            ("", None),
        ] {
            let question = Setting::question("open", vec!["a = 1".to_owned(), "b = 1".to_owned()]);
            let mut settings = [Setting::new("known", "x"), question.explain("Because.")];
            let mut output = Vec::new();
            ask(&mut settings, &mut input.as_bytes(), &mut output).unwrap();
            assert_eq!(
                settings.each_ref().map(|setting| setting.value.as_deref()),
                [Some("x"), expected]
            );
            let output = String::from_utf8(output).unwrap();
            assert!(
                output.starts_with("\nBecause.\n  1) a = 1\n  2) b = 1\n"),
                "{output}"
            );
        }
    }

    #[test]
    fn guessed_topic_is_asked_and_kept_without_an_answer() {
        for (basis, input, expected) in [
            (Basis::Guess, "{type}\n", ("{type}", Basis::Chosen)),
            (Basis::Guess, "\n", ("db.events", Basis::Guess)),
            (Basis::Evidence, "{type}\n", ("db.events", Basis::Evidence)),
        ] {
            let mut topic = Setting::new(MessageOptions::TOPIC, "db.events").based_on(basis);
            ask([&mut topic], &mut input.as_bytes(), &mut Vec::new()).unwrap();
            assert_eq!((topic.value.as_deref().unwrap(), topic.basis), expected);
        }
    }

    #[test]
    fn consent_needs_a_line() {
        for (input, expected) in [("\n", true), ("Y\n", true), ("n\n", false), ("", false)] {
            let answer = confirm("Read?", true, &mut input.as_bytes(), &mut Vec::new());
            assert_eq!(answer.unwrap(), expected, "{input:?}");
        }
    }
}
