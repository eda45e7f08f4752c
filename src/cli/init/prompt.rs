//! Asks on a terminal for the values that could not be inferred.

use std::io::{self, BufRead, Write};

use super::draft::wrap;
use crate::infer::setting::Setting;

/// Asks each open question. An empty answer, or the end of the input, leaves it open.
pub(super) fn ask(
    settings: &mut [Setting],
    input: &mut impl BufRead,
    output: &mut impl Write,
) -> io::Result<()> {
    for setting in settings
        .iter_mut()
        .filter(|setting| setting.value.is_none())
    {
        writeln!(output, "\n{}", wrap(&setting.comment).join("\n"))?;
        for (number, choice) in (1..).zip(&setting.choices) {
            writeln!(output, "  {number}) {choice}")?;
        }
        let offer = if setting.choices.is_empty() {
            ""
        } else {
            "a number or "
        };
        writeln!(
            output,
            "Enter {offer}a value, or nothing to set it in the file later."
        )?;
        setting.value = loop {
            write!(output, "{}=", setting.key)?;
            output.flush()?;
            let mut line = String::new();
            input.read_line(&mut line)?;
            let answer = line.trim();
            let Ok(number) = answer.parse::<usize>() else {
                break Some(answer.to_owned()).filter(|answer| !answer.is_empty());
            };
            match number
                .checked_sub(1)
                .and_then(|index| setting.choices.get(index))
            {
                Some(choice) => break Some(choice.clone()),
                None => writeln!(output, "There is no choice {number}.")?,
            }
        };
    }
    Ok(())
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
}
