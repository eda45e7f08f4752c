//! Quoting for POSIX shells.

use std::borrow::Cow;

/// Returns `text` as a single POSIX shell word, quoted if it contains special characters.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-./:@%+,=".contains(c);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => Cow::Borrowed(text),
        false => Cow::Owned(format!("'{}'", text.replace('\'', r"'\''"))),
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn quoted_text_round_trips_through_shell() {
        for text in [
            "claims-outbox",
            "a b",
            "it's",
            "$(date) `date` $HOME \\ \"x\"",
            "~",
            "",
            "é\nü",
        ] {
            let command = format!("printf %s {}", shell_word(text));
            let output = Command::new("sh").args(["-c", &command]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), text, "{command}");
        }
        assert_eq!(shell_word("claims-outbox"), "claims-outbox");
    }
}
