//! Extracts the crate-internal paths that a source file references.

use std::iter::Peekable;
use std::vec::IntoIter;

type Tokens<'t> = Peekable<IntoIter<&'t str>>;

/// Returns the module path of a file under `src`, such as `["relay", "poll"]`.
pub(super) fn module_path(file: &str) -> Vec<&str> {
    let parts = file.trim_end_matches(".rs").split('/');
    parts
        .filter(|part| !["mod", "lib", "main"].contains(part))
        .collect()
}

/// Returns every path that starts with `crate` or `super`, resolved relative to the crate root,
/// such as `relay::wal::Peeked`.
pub(super) fn referenced_paths(file: &str, text: &str) -> Vec<String> {
    let code = text
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    let code = code.collect::<Vec<_>>().join("\n");
    let mut tokens = tokenize(&code).into_iter().peekable();
    // The enclosing module, and the brace depth at which each inline module starts.
    let (mut module, mut inline_depths, mut depth) = (module_path(file), Vec::new(), 0);
    let (mut found, mut previous) = (Vec::new(), ["", ""]);
    while let Some(&token) = tokens.peek() {
        if ["crate", "super"].contains(&token)
            && previous != ["pub", "("]
            && previous != ["(", "in"]
        {
            parse_use_tree(&mut tokens, module.clone(), &mut found);
            continue;
        }
        if token == "{" {
            if previous[0] == "mod" {
                module.push(previous[1]);
                inline_depths.push(depth);
            }
            depth += 1;
        } else if token == "}" {
            depth -= 1;
            if inline_depths
                .pop_if(|start_depth| *start_depth == depth)
                .is_some()
            {
                module.pop();
            }
        }
        previous = [previous[1], token];
        tokens.next();
    }
    found
}

/// Parses a use tree: `a::b`, `a::*` or `a::{b, c::{d as e}}`.
pub(super) fn parse_use_tree<'t>(
    tokens: &mut Tokens<'t>,
    mut path: Vec<&'t str>,
    found: &mut Vec<String>,
) {
    while let Some(token) = tokens.next() {
        match token {
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            "self" | "<" => {}
            "{" => {
                while tokens.next_if_eq(&"}").is_none() && tokens.peek().is_some() {
                    parse_use_tree(tokens, path.clone(), found);
                    while tokens.next_if(|next| ![",", "}"].contains(next)).is_some() {}
                    tokens.next_if_eq(&",");
                }
                return;
            }
            name => path.push(name),
        }
        if tokens.next_if_eq(&"::").is_none() {
            break;
        }
    }
    found.push(path.join("::"));
}

/// Splits code into words, `::` and single characters.
pub(super) fn tokenize(code: &str) -> Vec<&str> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let (mut tokens, mut rest) = (Vec::new(), code.trim_start());
    while let Some(first) = rest.chars().next() {
        let length = match rest.find(|c| !is_word(c)).unwrap_or(rest.len()) {
            0 if rest.starts_with("::") => 2,
            0 => first.len_utf8(),
            word => word,
        };
        tokens.push(&rest[..length]);
        rest = rest[length..].trim_start();
    }
    tokens
}

#[test]
fn all_import_forms_are_recognised() {
    let text = "
        // crate::in_a_comment
        use std::io;
        use crate::{ops, sink::{
            Sink as Other,
            kafka::*,
        }};
        use super::super::wal::Peeked;
        pub(crate) fn f() { crate::config::load(); }
        pub(in crate::relay) struct S;
        mod tests { use super::f; }
        use super::table;";
    let expected = [
        "ops",
        "sink::Sink",
        "sink::kafka::*",
        "relay::wal::Peeked",
        "config::load",
        "relay::poll::held::f",
        "relay::poll::table",
    ];
    assert_eq!(referenced_paths("relay/poll/held.rs", text), expected);
}
