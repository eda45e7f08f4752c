//! Quoting for POSIX shells.

use std::borrow::Cow;

/// Returns `text` as a single POSIX shell word, quoted if it contains special characters. `printf`
/// supplies any control character other than a newline or a tab, so that the word is safe to display.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-./:@%+,=".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return Cow::Borrowed(text);
    }

    let mut word = "'".to_owned();
    for character in text.chars() {
        if character == '\'' {
            word += r"'\''";
        } else if is_terminal_control(character) {
            let bytes = character.to_string().into_bytes();
            let octal = String::from_iter(bytes.iter().map(|byte| format!("\\{byte:03o}")));
            word += &format!("'\"$(printf '{octal}')\"'");
        } else {
            word.push(character);
        }
    }
    Cow::Owned(word + "'")
}

/// Returns whether a terminal would obey this character instead of showing it, apart from a newline or a tab.
pub(crate) fn is_terminal_control(character: char) -> bool {
    let reorders_text = matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    reorders_text || (character.is_control() && !matches!(character, '\n' | '\t'))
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
            "a\u{1b}[2J\r\u{9b}",
        ] {
            let command = format!("printf %s {}", shell_word(text));
            assert!(!command.contains(['\u{1b}', '\r', '\u{9b}']));
            let output = Command::new("sh").args(["-c", &command]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), text, "{command}");
        }
        assert_eq!(shell_word("claims-outbox"), "claims-outbox");
    }
}
