//! Tests for Java pattern and replacement semantics.

use proptest::prelude::*;

use super::*;

/// Applies the replacement as Kafka's `RegexRouter` does, returning any error as text.
fn replace(regex: &str, replacement: &str, text: &str) -> Result<Option<String>, String> {
    let pattern = JavaPattern::new(regex, Case::Sensitive).map_err(|error| error.to_string())?;
    let parsed =
        JavaReplacement::parse(replacement, &pattern).map_err(|error| error.to_string())?;
    pattern
        .replace_whole(text, &parsed)
        .map_err(|error| error.to_string())
}

fn matches(regex: &str, text: &str) -> bool {
    JavaPattern::new(regex, Case::Sensitive)
        .unwrap()
        .matches(text)
        .unwrap()
}

fn compile_error(regex: &str) -> String {
    JavaPattern::new(regex, Case::Insensitive)
        .unwrap_err()
        .to_string()
}

#[test]
fn match_must_cover_whole_input() {
    for (regex, text, expected) in [
        ("cla", "claim", false),
        ("a|ab", "ab", true),
        ("a++b", "aab", true),
        ("a++ab", "aab", false),
        ("(?>a|ab)c", "abc", false),
        ("(?:a?b?.){2}", "ab", true),
        ("(?:a?b?.){2}+", "ab", false),
        ("a", "a\n", false),
        ("a$", "a", true),
        (r"a\Z", "a", true),
        ("^a", "a", true),
        ("", "", true),
        ("", "a", false),
        ("(?=ab)..", "ab", true),
        ("(?!ab)..", "ab", false),
    ] {
        assert_eq!(matches(regex, text), expected, "{regex} on {text:?}");
    }
}

/// Covers constructs that Rust's engines interpret differently, verified against JDK 17.
#[test]
fn ambiguous_constructs_follow_java_semantics() {
    for (regex, text, expected) in [
        (".", "\n", false),
        (".", "\r", false),
        (".", "\u{85}", false),
        (".", "\u{2028}", false),
        ("(?s).", "\r", true),
        ("(?s:.)", "\n", true),
        (r"\w", "é", false),
        (r"\W", "é", true),
        (r"\d", "\u{660}", false),
        (r"\s", "\u{a0}", false),
        (r"\s", "\u{b}", true),
        (r"\h", "a", false),
        (r"\h", "\u{a0}", true),
        (r"\v", "\u{2029}", true),
        (r"[\h]", "f", false),
        (r"\p{Alpha}", "é", false),
        (r"\P{Alpha}", "é", true),
        (r"\p{Punct}", "$", true),
        (r"\R", "\r\n", true),
        (r"\Qa.b\E", "a.b", true),
        (r"\Qa.b\E", "axb", false),
        (r"\Qa.b", "a.b", true),
        (r"[\Q]-\E]", "-", true),
        (r"\\Q", r"\Q", true),
        (r"\x41\u0042\x{43}\t", "ABC\t", true),
        (r"[\w-.]+", "a-.", true),
        ("[a-]", "-", true),
        ("[a&b^]", "^", true),
        (r"a\.b\-c\_", "a.b-c_", true),
        ("#a b", "#a b", true),
        ("a{2}", "aa", true),
        ("a{2,}+", "aaaa", true),
        ("(a*)?", "", true),
        ("(a{0}b)+", "bb", true),
        ("}]", "}]", true),
    ] {
        assert_eq!(matches(regex, text), expected, "{regex} on {text:?}");
    }
}

#[test]
fn case_folding_is_ascii_only() {
    let insensitive = |regex, text| {
        JavaPattern::new(regex, Case::Insensitive)
            .unwrap()
            .matches(text)
            .unwrap()
    };
    assert!(insensitive("public.Outbox", "PUBLIC.oUTBOX"));
    assert!(insensitive("[a-c]+[X-Z]", "ABCx"));
    assert!(!insensitive("[^a]", "A"));
    assert!(!insensitive("é", "É"));
    // The long s and the Kelvin sign fold to ASCII letters in Unicode.
    assert!(!insensitive("s", "ſ") && !insensitive("[a-z]", "\u{212a}"));
    assert!(!insensitive("(?-i)a", "A"));
    assert!(matches("(?i)a", "A") && matches("(?i:a)b", "Ab") && !matches("(?i:a)b", "AB"));
    assert!(
        matches("a(?i)b|c", "C"),
        "the flag applies to the end of the group"
    );
    assert!(
        !matches("(?:(?i)a)b", "aB"),
        "the flag does not apply after the group"
    );
}

#[test]
fn invalid_and_unsupported_patterns_are_rejected_with_position() {
    for (regex, reason) in [
        (
            "ab(",
            "unclosed group; use \\( for a literal parenthesis (at character 3 of the pattern)",
        ),
        ("ab)", "unmatched )"),
        ("[a", "unclosed character class"),
        ("[]", "empty character class"),
        ("[b-a]", "in ascending order"),
        ("[a[b]]", "nested character classes are not supported"),
        ("[a-z&&[^b]]", "class intersection (&&) is not supported"),
        ("*a", "dangling quantifier *"),
        ("a**", "dangling quantifier *"),
        ("{", "dangling quantifier {"),
        ("a{,2}", "a repetition must have the form"),
        ("^*", "a zero-width expression cannot be repeated"),
        (
            "(a*)+",
            "an expression that can match the empty string cannot be repeated",
        ),
        (
            "(?:a?|b){2}",
            "an expression that can match the empty string cannot be repeated",
        ),
        (
            "(a|(?=b)){0,1}",
            "an expression that can match the empty string cannot be repeated",
        ),
        (
            "(?<1a>b)",
            "a group name must consist of letters and digits",
        ),
        ("(?<a>b)(?<a>c)", "duplicate group name 'a'"),
        ("(?<=a)b", "look-behind is not supported"),
        ("(?U)a", "the flag (?U) is not supported"),
        ("(?x)a", "the flag (?x) is not supported"),
        ("(?m)^a", "the flag (?m) is not supported"),
        (
            r"(a)\1",
            "backreferences and octal escapes are not supported",
        ),
        (r"\bword", r"\b is not supported"),
        (r"\X", r"\X is not supported"),
        (
            r"\p{javaLowerCase}",
            "is not supported; list the characters",
        ),
        (r"\p{Alpha", "is not supported; list the characters"),
        (r"\pL", "is not supported; list the characters"),
        (r"\p{Upper}", "is not supported; list the characters"),
        (r"\uD83D", "must not be a surrogate"),
        (r"\x4", "a character code must have the form"),
        ("a\\", "ends with a backslash"),
        (&"(".repeat(60), "nested more than 50 levels deep"),
    ] {
        let error = compile_error(regex);
        assert!(error.contains(reason), "{regex}: {error}");
    }
}

#[test]
fn replacement_matches_kafka_regex_router() {
    for (regex, replacement, text, expected) in [
        (
            "(?<routedByValue>.*)",
            "outbox.event.${routedByValue}",
            "Order",
            Some("outbox.event.Order"),
        ),
        (
            "(?<routedByValue>.*)",
            "outbox.event.${routedByValue}",
            "a\nb",
            None,
        ),
        ("(?<routedByValue>Ord)", "x.${routedByValue}", "Order", None),
        ("(.*)-(.*)", "$2.$1", "a-b-c", Some("c.a-b")),
        ("(.*)", r"a\.b-$0-$1", "claim", Some("a.b-claim-claim")),
        ("(.*)", r"\$1\\", "claim", Some(r"$1\")),
        // A second digit is part of the number only if that group exists.
        ("(.*)", "$12", "a", Some("a2")),
        ("(a)?(b)", "<$1$2>", "b", Some("<b>")),
        // Text from a group is literal.
        ("(.*)", "x.$1", r"a$1\b", Some(r"x.a$1\b")),
        // replaceFirst searches again and may match only part of the input.
        ("a|ab", "x", "ab", Some("xb")),
        ("(a*?)", "<$1>", "aa", Some("<>aa")),
    ] {
        let result = replace(regex, replacement, text).unwrap();
        assert_eq!(
            result.as_deref(),
            expected,
            "{regex} {replacement} on {text:?}"
        );
    }
}

#[test]
fn malformed_replacement_is_rejected_before_matching() {
    for (replacement, reason) in [
        ("a\\", "the replacement ends with a backslash"),
        ("a$", "neither a digit nor {name}"),
        ("$x", "neither a digit nor {name}"),
        ("${", "${ is not followed by a group name"),
        ("${}", "${ is not followed by a group name"),
        ("${1a}", "${ is not followed by a group name"),
        ("${a_b}", "${ is not followed by a group name"),
        (
            "${nope}",
            "the pattern has no group named 'nope'; add (?<nope>…) to it",
        ),
        (
            "$2",
            "the replacement refers to group $2, but the pattern has 1 capturing group(s)",
        ),
    ] {
        let error = replace("(?<n>.*)", replacement, "").unwrap_err();
        assert!(error.contains(reason), "{replacement}: {error}");
    }
}

#[test]
fn group_that_java_keeps_after_backtracking_matches_but_cannot_be_referenced() {
    let others = r"^(?!outbox\.(order)).*$";
    assert_eq!(replace(others, "x", "outbox.order"), Ok(None));
    assert_eq!(replace(others, "x.$0", "a"), Ok(Some("x.a".to_owned())));
    assert_eq!(
        replace("(a)(?=(b))(.)", "$3$1", "ab"),
        Ok(Some("ba".to_owned()))
    );

    for (regex, replacement) in [
        (others, "$1"),
        ("(?>(a)b|a)", "$1"),
        ("(b)(?<n>a)++", "${n}"),
    ] {
        let error = replace(regex, replacement, "").unwrap_err();
        assert!(error.contains("inside look-ahead"), "{regex}: {error}");
    }
}

#[test]
fn catastrophic_backtracking_is_an_error_not_a_hang() {
    // The look-ahead prevents delegation to the non-backtracking engine.
    let error = replace("(?:(?=a)a|a|aa)+b", "x", &"a".repeat(60)).unwrap_err();
    assert!(
        error.contains("exceeded the backtracking limit on an input of 60 bytes"),
        "{error}"
    );
}

proptest! {
    #[test]
    fn quoted_text_matches_itself_and_nothing_else(text in "[^\\\\]{0,12}", other in ".{0,3}") {
        let quoted = format!(r"\Q{text}\E");
        prop_assert!(matches(&quoted, &text));
        prop_assert_eq!(matches(&quoted, &other), text == other);
    }

    #[test]
    fn arbitrary_pattern_never_panics(regex in r"[ab(\[{^$.*+?|\\)\]}QEdpx&<>:=!0-2,-]{0,16}", text in "[ab-]{0,4}") {
        if let Ok(pattern) = JavaPattern::new(&regex, Case::Insensitive) {
            let _ = pattern.matches(&text);
        }
    }

    #[test]
    fn arbitrary_replacement_is_applied_or_rejected(replacement in r"[a$\\{}0-9n]{0,10}") {
        let result = replace("(?<n>a)(b)?", &replacement, "ab");
        prop_assert!(result.is_err() || result.is_ok_and(|topic| topic.is_some()));
    }
}
