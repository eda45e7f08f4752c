//! Finds the files that define the items that a file uses, through any re-exports.
//!
//! Declaring or re-exporting a module is not a use. Unit tests and method calls are not examined.

use std::collections::{BTreeMap, BTreeSet};

use super::imports::{module_path, parse_use_tree, tokenize};

/// The modules that each module uses, by path.
pub(super) type Graph = BTreeMap<String, BTreeSet<String>>;

/// The paths in a file. A relative one is prefixed with the file's module.
#[derive(Default)]
struct Paths {
    imported: Vec<String>,
    used: Vec<String>,
}

fn find_paths(module: &[&str], text: &str) -> Paths {
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().filter(|it| !it.trim_start().starts_with("//"));
    let code = Vec::from_iter(lines).join("\n");
    let mut tokens = tokenize(&code).into_iter().peekable();
    let (mut paths, mut previous) = (Paths::default(), "");
    while let Some(&token) = tokens.peek() {
        let mut found = Vec::new();
        if token == "use" {
            tokens.next();
            // The word also occurs in messages.
            if ["", ";", "{", "}", "]", ")", "pub"].contains(&previous) {
                parse_use_tree(&mut tokens, module.to_vec(), &mut found);
                paths.imported.extend(found.clone());
            }
            if ["pub", ")"].contains(&previous) {
                found.clear();
            }
        } else if token.starts_with(char::is_alphabetic) && previous != "." {
            parse_use_tree(&mut tokens, module.to_vec(), &mut found);
        } else {
            tokens.next();
        }
        paths.used.extend(found);
        previous = token;
    }
    paths
}

/// Returns the module that defines an item, or `None` if the path names a module or a test.
fn find_definition(files: &BTreeMap<String, Paths>, path: &str) -> Option<String> {
    let parts = Vec::from_iter(path.split("::"));
    let is_file = |length: &usize| files.contains_key(&parts[..*length].join("::"));
    let length = (1..=parts.len()).rfind(is_file)?;
    let (module, (name, rest)) = (parts[..length].join("::"), parts[length..].split_first()?);
    // An item of another crate may have the name of that crate.
    let own = format!("{module}::{name}::");
    let is_source = |it: &&String| it.rsplit("::").next() == Some(name) && !it.starts_with(&own);
    match files[&module].imported.iter().find(is_source) {
        Some(source) if *source != format!("{module}::{name}") => {
            find_definition(files, &[&[source.as_str()], rest].concat().join("::"))
        }
        _ => (*name != "tests").then_some(module),
    }
}

/// Builds the graph of these files, given their paths and contents.
pub(super) fn build_graph(sources: &[(String, String)]) -> Graph {
    let modules = sources.iter().map(|(file, text)| (module_path(file), text));
    let modules = modules.filter(|(module, _)| !module.contains(&"tests"));
    let files = modules.map(|(module, text)| (module.join("::"), find_paths(&module, text)));
    let files = BTreeMap::from_iter(files);
    let find_used = |(module, paths): (&String, &Paths)| {
        let used = paths
            .used
            .iter()
            .filter_map(|it| find_definition(&files, it));
        (module.clone(), used.filter(|it| it != module).collect())
    };
    files.iter().map(find_used).collect()
}

/// Describes each use that is part of a cycle.
pub(super) fn find_cycles(graph: &Graph) -> Vec<String> {
    let reaches = |start: &String, goal: &String| {
        let (mut seen, mut pending) = (BTreeSet::new(), vec![start]);
        while let Some(module) = pending.pop() {
            pending.extend(graph[module].iter().filter(|next| seen.insert(*next)));
        }
        seen.contains(goal)
    };
    let edges = graph
        .iter()
        .flat_map(|(from, used)| used.iter().map(move |to| (from, to)));
    let cyclic = edges.filter(|(from, to)| reaches(to, from));
    cyclic
        .map(|(from, to)| format!("{from} uses {to}"))
        .collect()
}

#[test]
fn cycles_are_found_through_re_exports() {
    let cycles = |parent: &str, child: &str| {
        let files = [
            ("m/mod.rs", parent),
            ("m/a.rs", "use super::b::B;"),
            ("m/b.rs", child),
        ];
        let sources = files.map(|(file, text)| (file.to_owned(), text.to_owned()));
        find_cycles(&build_graph(&sources))
    };
    let parent = "mod a; mod b; pub(crate) use a::A; struct P;";
    let siblings = ["m::a uses m::b", "m::b uses m::a"];
    assert_eq!(cycles(parent, "use super::P;"), [""; 0]);
    assert_eq!(cycles(parent, "use crate::m::{A, P};"), siblings);
    assert_eq!(cycles(parent, "use super::a; fn f() { a::g() }"), siblings);
    assert_eq!(
        cycles(parent, "#[cfg(test)]\nmod tests { use crate::m::A; }"),
        [""; 0]
    );
    assert_eq!(
        cycles("mod b; struct P; fn f() { b::g() }", "fn g(_: super::P) {}"),
        ["m uses m::b", "m::b uses m"]
    );
}
