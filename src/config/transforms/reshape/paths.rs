//! Parses the paths that lead to a nested field.

/// Parses Kafka's field syntax V2: names separated by dots, in backticks if they contain one.
pub(super) fn parse_dotted_path(text: &str) -> Option<Vec<String>> {
    let mut names = Vec::new();
    let mut pieces = text.split('.');
    while let Some(first) = pieces.next() {
        let Some(mut piece) = first.strip_prefix('`') else {
            names.push(first.to_owned());
            continue;
        };

        let mut name = String::new();
        loop {
            if let Some(start) = piece.strip_suffix("\\`") {
                name.extend([start, "`."]);
            } else if let Some(end) = piece.strip_suffix('`') {
                names.push(name + end);
                break;
            } else {
                name.extend([piece, "."]);
            }
            piece = pieces.next()?;
        }
    }
    Some(names)
}

/// Parses a JSONPath that consists only of members, such as `$.after["topic"]`.
pub(super) fn parse_json_path(text: &str) -> Option<Vec<String>> {
    let mut names = Vec::new();
    let mut rest = text.strip_prefix('$')?;
    while !rest.is_empty() {
        let (name, after) = if let Some(quoted) = rest.strip_prefix("['") {
            quoted.split_once("']")?
        } else if let Some(quoted) = rest.strip_prefix("[\"") {
            quoted.split_once("\"]")?
        } else {
            let plain = rest.strip_prefix('.')?;
            plain.split_at(plain.find(['.', '[', '*', '(']).unwrap_or(plain.len()))
        };
        if name.is_empty() || name.contains(['\'', '"', '\\']) {
            return None;
        }

        names.push(name.to_owned());
        rest = after;
    }
    Some(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backticks_keep_dots_in_a_name() {
        for (text, expected) in [
            ("a.b", Some("a|b")),
            ("a.`b.c`.d", Some("a|b.c|d")),
            ("a`b.`c`d`", Some("a`b|c`d")),
            (r"`a\`.b`", Some("a`.b")),
            ("a.`b.c", None),
            ("`", None),
        ] {
            let names = parse_dotted_path(text).map(|names| names.join("|"));
            assert_eq!(names.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn json_path_may_only_name_members() {
        assert_eq!(
            parse_json_path(r#"$.a['b.c']["d"].e"#).unwrap(),
            ["a", "b.c", "d", "e"]
        );
        for text in ["a", "$..a", "$.*", "$.a[0]", "$['a','b']", "$.a.length()"] {
            assert_eq!(parse_json_path(text), None, "{text}");
        }
    }
}
