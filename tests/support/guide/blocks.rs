//! Extracts the commands of a Markdown page, with the output that it shows for them.

use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag};

use super::project_dir;

/// The start of the visible paragraph that exempts the next block.
const NOT_TESTED: &str = "*Not tested: ";
/// The start of the comment that names the scripts that run the next block's commands.
const RUN_BY: &str = "<!-- Run by ";
/// The text that stands for any text in expected output.
const WILDCARD: char = '…';

/// A `sh` block.
#[derive(Debug, PartialEq, Eq)]
pub struct Step {
    pub line: usize,
    pub commands: String,
    /// The `text` block that directly follows, if any.
    pub expected_output: String,
}

/// Returns the steps to run, or the first code block that is neither run, marked nor a diagram.
pub fn parse_steps(page: &str) -> Result<Vec<Step>, String> {
    let mut steps: Vec<Step> = Vec::new();
    let mut events = Parser::new(page).into_offset_iter();
    let (mut preceding, mut follows_step) = ("", false);
    while let Some((event, range)) = events.next() {
        let kind = match event {
            Event::Start(Tag::CodeBlock(kind)) => kind,
            Event::Start(Tag::Paragraph | Tag::HtmlBlock | Tag::Heading { .. } | Tag::Item) => {
                (preceding, follows_step) = (page[range].trim(), false);
                continue;
            }
            _ => continue,
        };
        let line = page[..range.start].matches('\n').count() + 1;
        let mut text = String::new();
        while let Some((Event::Text(part), _)) = events.next() {
            text += &part;
        }
        let language = match &kind {
            CodeBlockKind::Fenced(language) => language,
            CodeBlockKind::Indented => "",
        };
        let preceding = std::mem::take(&mut preceding);
        let last_step = steps.last_mut().filter(|_| follows_step);
        follows_step = false;
        if let Some(scripts) = preceding.strip_prefix(RUN_BY) {
            require_in_scripts(scripts.trim_end_matches(" -->"), &text)
                .map_err(|error| format!("line {line}: {error}"))?;
            continue;
        }
        match (language, last_step) {
            _ if preceding.starts_with(NOT_TESTED) => {}
            ("mermaid", _) => {}
            ("text", Some(step)) => step.expected_output = text,
            ("sh", _) => {
                steps.push(Step {
                    line,
                    commands: text,
                    expected_output: String::new(),
                });
                follows_step = true;
            }
            _ => {
                return Err(format!(
                    "line {line}: the block is neither run nor marked; make it a sh block, or the text \
                     block after one, or precede it with {NOT_TESTED}REASON*"
                ));
            }
        }
    }
    Ok(steps)
}

fn require_in_scripts(paths: &str, commands: &str) -> Result<(), String> {
    let mut script = String::new();
    for path in paths.split(' ') {
        script += &std::fs::read_to_string(project_dir().join(path))
            .map_err(|error| format!("{path}: {error}"))?;
    }
    let without_comment = |line: &str| line.split('#').next().unwrap_or(line).trim().to_owned();
    let lines: Vec<String> = script.lines().map(without_comment).collect();
    for command in commands.lines().map(without_comment) {
        if !lines.iter().any(|line| line.contains(&command)) {
            return Err(format!("{paths} does not run '{command}'"));
        }
    }
    Ok(())
}

/// Returns the first expected line that the output lacks. Other lines may come between them.
pub fn find_missing_line<'e>(expected: &'e str, output: &str) -> Option<&'e str> {
    let mut lines = output.lines();
    expected.lines().find(|expected| {
        let parts: Vec<_> = expected.split(WILDCARD).map(fancy_regex::escape).collect();
        let pattern = fancy_regex::Regex::new(&format!("^{}$", parts.join(".*")));
        let pattern = pattern.expect("escaped text is a valid pattern");
        !lines.any(|line| {
            pattern
                .is_match(line)
                .expect("the pattern does not backtrack")
        })
    })
}
