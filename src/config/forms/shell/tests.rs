//! Tests for shell word splitting and variable expansion.

use super::*;

fn split_words(script: &str) -> Vec<(String, usize)> {
    let environment = Environment::from([("SET", "s"), ("BLANK", "")]);
    let words = words(&Excerpt::new(script, 1), &environment);
    let word = |word: Word| (word.text.text().to_owned(), word.text.line_at(0));
    words.into_iter().map(word).collect()
}

#[test]
fn words_are_unquoted_and_keep_line_numbers() {
    for (script, expected) in [
        ("a 'b c'\\ d # e\n", &[("a", 1), ("b c d", 1)][..]),
        ("a \\\n 'b'\"c\"d", &[("a", 1), ("bcd", 2)]),
        ("a; b | c\n\nd", &[("a", 1), ("b", 1), ("c", 1), ("d", 3)]),
        (r#"'a'"'"'b' "\"\$SET\x""#, &[("a'b", 1), (r#""$SET\x"#, 1)]),
        (r"$'a\'b\u0021'", &[("a'b!", 1)]),
        (
            "x 2>&1 > f\n# it's\ny",
            &[("x", 1), ("2", 1), ("1", 1), ("f", 1), ("y", 3)],
        ),
        (
            "cat <<EOF > f\n\"$SET\" \\$SET \\\"\nEOF\nx",
            &[("cat", 1), ("f", 1), ("\"s\" $SET \\\"\n", 2), ("x", 4)],
        ),
        (
            "cat <<-'EOF'\n\t$SET\n\tEOF\nx",
            &[("cat", 1), ("$SET\n", 2), ("x", 4)],
        ),
        (
            "A=$(cat <<EOF\nb\nEOF\n)\nx",
            &[("cat", 1), ("b\n", 2), ("x", 5)],
        ),
    ] {
        let expected = expected
            .iter()
            .map(|(text, line)| ((*text).to_owned(), *line));
        assert_eq!(split_words(script), Vec::from_iter(expected), "{script}");
    }
}

#[test]
fn variable_expansion_matches_the_shell() {
    for (word, expected) in [
        ("$SET-${SET}", "s-s"),
        ("\"$SET\"'$SET'", "s$SET"),
        ("${NO}$NO", "${env:NO}${env:NO}"),
        ("${NO:-d}${NO-$SET}${BLANK:-${SET}x}${BLANK-d}", "dssx"),
        ("${SET:?no}${SET:=d}", "ss"),
        (
            "${routedByValue}.${file:/a:b}.$1",
            "${routedByValue}.${file:/a:b}.$1",
        ),
        ("a$ $?", "a$"),
    ] {
        assert_eq!(split_words(word)[0].0, expected, "{word}");
    }
    assert_eq!(split_words("A=1 B=\"$A\"2\nexport C=$B\n$C")[4].0, "12");
}

#[test]
fn unsupported_expansions_are_marked_missing() {
    for word in ["a$(date)", "a`date`", "a${SET%x}"] {
        let words = words(&Excerpt::new(word, 1), &Environment::from([("SET", "s")]));
        let text = &words.last().unwrap().text;
        assert!(text.missing_in(&(0..9)).is_some(), "{word}");
    }
}

#[test]
fn exponential_expansion_terminates() {
    let mut script = "A=aaaaaaaaaa\n".to_owned();
    script.push_str(&"A=$A$A\n".repeat(100));
    script.push_str(&"$(".repeat(100_000));
    script.push_str(&"${A:-".repeat(1000));
    assert!(!split_words(&script).is_empty());
}
