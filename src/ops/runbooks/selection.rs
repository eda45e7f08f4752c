//! Selects the passages of a runbook that apply to a connector.
//!
//! A passage is marked with a comment such as `<!-- for wal binlog -->`, and is kept if the
//! connector has any of these tags. At the end of a line, the marker covers that line and any
//! further indented ones directly below it, as in a list item. On a line of its own, it covers
//! everything up to the matching `<!-- end -->`.
//!
//! A connector's tags are the values of its [variables](RunbookVariables) with lower-case names.

use super::RunbookVariables;

/// Returns whether a variable holds a tag, rather than a value for commands.
pub(super) fn is_tag(name: &str) -> bool {
    name.starts_with(char::is_lowercase)
}

/// Returns whether the connector has one of the space-separated tags, or is unknown.
pub(super) fn applies(wanted: &str, variables: &RunbookVariables) -> bool {
    let mut tags = variables.iter().filter(|(name, _)| is_tag(name)).peekable();
    tags.peek().is_none() || tags.any(|(_, tag)| wanted.split(' ').any(|word| word == tag))
}

/// Returns the page without its markers, and without the passages for other connectors.
pub(super) fn select(page: &str, variables: &RunbookVariables) -> String {
    let mut selected = String::new();
    // Whether each of the enclosing passages applies.
    let mut passages = Vec::new();
    let mut lines = page.lines().peekable();

    while let Some(line) = lines.next() {
        let (text, is_wanted) = match line.split_once("<!-- for ") {
            Some((text, tags)) => (
                text.trim_end(),
                applies(tags.trim_end_matches(" -->"), variables),
            ),
            None => (line, true),
        };
        let is_extra_blank = line.is_empty() && selected.ends_with("\n\n");

        if line.trim() == "<!-- end -->" {
            passages.pop();
        } else if text.is_empty() && !line.is_empty() {
            passages.push(is_wanted);
        } else if !is_wanted {
            while lines.next_if(|next| indent(next) > indent(line)).is_some() {}
        } else if !is_extra_blank && !passages.contains(&false) {
            selected.push_str(text);
            selected.push('\n');
        }
    }
    selected
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markers_cover_list_items_and_nested_passages() {
        let page = "- 1 <!-- for a -->\n  2\n- 3\n<!-- for a b -->\n<!-- for a c -->\n4\n<!-- end -->\n5\n<!-- end -->\n";
        let select_for = |tag: &str| select(page, &[("sink", tag.to_owned())].into());

        assert_eq!(select_for("a"), "- 1\n  2\n- 3\n4\n5\n");
        assert_eq!(select_for("b"), "- 3\n5\n");
        assert_eq!(select_for("c"), "- 3\n");
        assert_eq!(select(page, &RunbookVariables::new()), select_for("a"));
    }
}
