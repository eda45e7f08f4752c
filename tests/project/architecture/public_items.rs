//! Rejects a `pub` item that is not listed, because a release must keep it for ever.
//!
//! Items are identified without their modules, so that they can move. The sources must be formatted.

use std::collections::BTreeMap;

use fancy_regex::Regex;

use super::read_sources;

const LIST: &str = include_str!("../../compatibility/public_items.txt");

/// The names of items, by their type or, if they are not members, by their kind.
type Items = BTreeMap<String, Vec<String>>;

fn words(text: &str) -> impl DoubleEndedIterator<Item = &str> {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.filter(|word| !word.is_empty())
}

/// Returns the kind and name of the item whose declaration starts with this text.
fn parse_declaration(text: &str) -> Option<(&str, &str)> {
    match words(text).collect::<Vec<_>>()[..] {
        ["const" | "async", "fn", name, ..] => Some(("fn", name)),
        ["struct" | "enum" | "trait" | "type", name, ..] => Some(("type", name)),
        [kind @ ("fn" | "const" | "static" | "mod"), name, ..] => Some((kind, name)),
        // A field or a variant
        [name, ..] => Some(("", name)),
        [] => None,
    }
}

fn find_items<'s>(sources: impl IntoIterator<Item = &'s str>) -> Items {
    let block =
        Regex::new(r"^(?:impl(?:<.*?>)?|(?:pub\S* )?(?:struct|enum|trait|mod)) (?:\w+::)*(\w+)")
            .unwrap();
    let mut items = Items::new();
    let mut add = |owner: &str, name: &str| {
        items
            .entry(owner.to_owned())
            .or_default()
            .push(name.to_owned())
    };
    for source in sources {
        for rest in source.split("\npub use ").skip(1) {
            let paths = rest.split(';').next().unwrap().split(',');
            paths
                .filter_map(|path| words(path).next_back())
                .for_each(|name| add("use", name));
        }
        // The members of a public enum or trait are public without saying so.
        let (mut owner, mut has_public_members) = ("", false);
        for line in source.lines().filter(|line| !line.starts_with("pub use ")) {
            let member = line.strip_prefix("    ");
            if let Some(block) = block.captures(line).unwrap() {
                owner = block.get(1).unwrap().as_str();
                has_public_members =
                    line.starts_with("pub enum ") || line.starts_with("pub trait ");
            }
            has_public_members &= line != "}";
            let implied =
                member.filter(|it| has_public_members && it.starts_with(char::is_alphabetic));
            let declaration = member.unwrap_or(line).strip_prefix("pub ").or(implied);
            if let Some((kind, name)) = declaration.and_then(parse_declaration) {
                add(if member.is_some() { owner } else { kind }, name);
            }
        }
    }
    items
}

/// Returns the lines that the list lacks. Each entry covers one item.
fn find_unlisted(mut items: Items, list: &str) -> Vec<String> {
    for (owner, listed) in list.lines().filter_map(|line| line.split_once(": ")) {
        let names = items.entry(owner.to_owned()).or_default();
        for name in listed.split(' ') {
            if let Some(index) = names.iter().position(|it| it == name) {
                names.remove(index);
            }
        }
    }
    items.retain(|_, names| !names.is_empty());
    let lines = items
        .iter()
        .map(|(owner, names)| format!("{owner}: {}", names.join(" ")));
    lines.collect()
}

#[test]
fn every_public_item_is_listed() {
    let sources = read_sources();
    let unlisted = find_unlisted(
        find_items(sources.iter().map(|(_, text)| text.as_str())),
        LIST,
    );
    assert!(
        unlisted.is_empty(),
        "make these items pub(crate), or add them to tests/compatibility/public_items.txt with a reason:\n{}",
        unlisted.join("\n")
    );
}

#[test]
fn each_kind_of_public_item_is_found() {
    let source = "
pub mod a;
pub use b::{
    C, d as e,
};
pub(crate) use b::Hidden;
pub async fn listed() {}
pub struct S<T> {
    pub field: T,
    pub(crate) hidden: T,
}
impl<T: Into<u8>> S<T> {
    pub const N: u8 = 0;
    pub const fn listed() {}
    fn hidden() {}
}
pub enum E {
    /// Text
    Variant(u8),
}
pub trait T {
    async fn method();
}";
    assert_eq!(
        find_unlisted(find_items([source]), "fn: listed\ntype: S"),
        [
            "E: Variant",
            "S: field N listed",
            "T: method",
            "mod: a",
            "type: E T",
            "use: C e"
        ]
    );
}
