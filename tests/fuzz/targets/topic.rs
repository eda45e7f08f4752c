//! Fuzzes topic routing.
//!
//! The first line of the input is `route.topic.regex`, the second is `route.topic.replacement`, and
//! the rest is the routed value.

use outboxd::internals::model::{Case, JavaPattern, JavaReplacement, MAX_TOPIC_BYTES};
use outboxd::internals::route_topic;
use outboxd::internals::router::{RouteError, TopicRoute, TopicRouteError};

/// The maximum length of a routing error, which is written to the log.
const MAX_MESSAGE_BYTES: usize = 2000;
/// Longer inputs are truncated: long patterns compile slowly, and topics have at most 249 bytes.
const MAX_INPUT_BYTES: usize = 600;

pub fn target(input: &[u8]) {
    let input = input.get(..MAX_INPUT_BYTES).unwrap_or(input);
    let text = &*String::from_utf8_lossy(input);
    let mut lines = text.splitn(3, '\n');
    let mut next = || lines.next().unwrap_or_default();
    let (regex, replacement, value) = (next(), next(), next());
    check_quoting(replacement, value);
    for case in [Case::Insensitive, Case::Sensitive] {
        let pattern = JavaPattern::new(regex, case);
        match &pattern {
            Ok(pattern) => check_replacement(pattern, replacement, value),
            Err(error) => assert_error_has_position(&error.to_string(), regex),
        }
        if case == Case::Sensitive {
            check_route(pattern.ok().as_ref(), regex, replacement, value);
        }
    }
}

/// Checks that a pattern and a replacement are literal when quoted as by `Pattern.quote` and
/// `Matcher.quoteReplacement`.
fn check_quoting(replacement: &str, value: &str) {
    let quoted = format!(r"\Q{}\E", value.replace(r"\E", r"\E\\E\Q"));
    let Ok(pattern) = JavaPattern::new(&quoted, Case::Sensitive) else {
        panic!("the quoted pattern {quoted:?} was rejected");
    };
    let template = replacement.replace('\\', r"\\").replace('$', r"\$");
    let template = JavaReplacement::parse(&template, &pattern).unwrap();
    let replaced = pattern.replace_whole(value, &template).unwrap();
    assert_eq!(replaced.as_deref(), Some(replacement));
    assert_eq!(pattern.matches(&format!("{value}.")), Ok(false));
}

fn check_replacement(pattern: &JavaPattern, replacement: &str, value: &str) {
    let whole = JavaReplacement::parse("$0", pattern).unwrap();
    if let (Ok(matches), Ok(unchanged)) =
        (pattern.matches(value), pattern.replace_whole(value, &whole))
    {
        // Replacing a match with `$0` leaves the value unchanged.
        assert_eq!(unchanged.as_deref(), matches.then_some(value));
    }
    let template = JavaReplacement::parse(replacement, pattern);
    if replacement.contains(['$', '\\']) {
        return;
    }
    let template = template.expect("a replacement without special characters");
    if let Ok(Some(replaced)) = pattern.replace_whole(value, &template) {
        // The replacement must replace one contiguous part of the value.
        let fits = |before: &str| {
            let rest = replaced.strip_prefix(before)?;
            let rest = rest.strip_prefix(replacement)?;
            (value.len() >= before.len() + rest.len() && value.ends_with(rest)).then_some(())
        };
        let mut starts = value.char_indices().map(|(at, _)| at).chain([value.len()]);
        assert!(
            starts.any(|at| fits(&value[..at]).is_some()),
            "{replaced:?}"
        );
    }
}

fn assert_error_has_position(error: &str, regex: &str) {
    let position = error
        .rsplit_once("(at character ")
        .and_then(|(_, position)| position.strip_suffix(" of the pattern)")?.parse().ok());
    let characters = regex.chars().count().max(1);
    assert!(
        position.is_some_and(|position| (1..=characters).contains(&position)),
        "{error}"
    );
}

/// Checks that the route agrees with its pattern and replacement, and yields either a valid Kafka
/// topic or an error that is safe to log.
fn check_route(pattern: Option<&JavaPattern>, regex: &str, replacement: &str, value: &str) {
    let template = pattern.map(|pattern| JavaReplacement::parse(replacement, pattern));
    let topic_route = match TopicRoute::new(regex, replacement) {
        Ok(topic_route) => topic_route,
        Err(TopicRouteError::Regex(_)) => return assert!(template.is_none()),
        Err(TopicRouteError::Replacement(_)) => return assert!(matches!(template, Some(Err(_)))),
    };
    let (Some(pattern), Some(Ok(template))) = (pattern, template) else {
        panic!("the route was accepted although its pattern or replacement is invalid");
    };
    let replaced = pattern.replace_whole(value, &template);
    let expected = replaced.map(|replaced| replaced.unwrap_or_else(|| value.to_owned()));
    match (route_topic(&topic_route, value), expected) {
        (Ok(topic), Ok(expected)) => {
            let topic = topic.as_str();
            assert_eq!(topic, expected);
            assert!((1..=MAX_TOPIC_BYTES).contains(&topic.len()));
            let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
            assert!(topic.chars().all(allowed) && !matches!(topic, "." | ".."));
        }
        (Err(error @ RouteError::InvalidTopic { .. }), Ok(_)) => {
            let error = error.to_string();
            assert!(error.len() <= MAX_MESSAGE_BYTES && !error.contains(char::is_control));
        }
        (Err(RouteError::Regex(_)), Err(_)) => {}
        (found, expected) => panic!("{found:?} differs from the expected {expected:?}"),
    }
}
