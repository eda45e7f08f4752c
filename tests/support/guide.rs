//! Follows a Markdown page as a reader would: every block, in order, in one shell.
//!
//! A `sh` block is run, and a `text` block after it is its expected output. Any other block, apart
//! from a diagram, fails the test unless it follows a paragraph `*Not tested: REASON*`, or a
//! comment `<!-- Run by SCRIPT -->` that names a script with its commands.

mod blocks;
mod shell;

use std::collections::VecDeque;
use std::path::Path;

pub use self::blocks::{Step, find_missing_line, parse_steps};
pub use self::shell::Shell;

/// Returns the root of the source checkout.
pub fn project_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The steps of a page that have not been run yet. Dropping it early fails the test.
pub struct Guide<'s> {
    path: &'static str,
    steps: VecDeque<Step>,
    shell: &'s mut Shell,
}

impl<'s> Guide<'s> {
    /// Reads a page, and replaces the texts that differ in the test environment, such as ports.
    pub fn open(path: &'static str, replacements: &[(&str, String)], shell: &'s mut Shell) -> Self {
        Self::open_at(path, "", replacements, shell)
    }

    /// Like [`Self::open`], but ignores what precedes the first occurrence of `start`.
    pub fn open_at(
        path: &'static str,
        start: &str,
        replacements: &[(&str, String)],
        shell: &'s mut Shell,
    ) -> Self {
        let page = std::fs::read_to_string(project_dir().join(path)).expect(path);
        let (ignored, rest) = page.split_at(page.find(start).expect(start));
        // Empty lines preserve the line numbers.
        let page = "\n".repeat(ignored.matches('\n').count()) + rest;
        let mut steps = parse_steps(&page).unwrap_or_else(|error| panic!("{path}: {error}"));
        assert!(!steps.is_empty(), "{path} has no commands");
        for step in &mut steps {
            for (old, new) in replacements {
                step.commands = step.commands.replace(old, new);
                step.expected_output = step.expected_output.replace(old, new);
            }
        }
        Self {
            path,
            steps: steps.into(),
            shell,
        }
    }

    /// Runs the blocks up to and including the next one that contains `fragment`, and returns the
    /// output of that one.
    pub async fn run_through(&mut self, fragment: &str) -> String {
        while let Some(step) = self.steps.pop_front() {
            let output = self.run(&step).await;
            if step.commands.contains(fragment) {
                return output;
            }
        }
        panic!("{}: no remaining block contains '{fragment}'", self.path);
    }

    /// Like [`Self::run_through`], but drops the remaining blocks, for a reader who continues on
    /// another page.
    pub async fn leave_after(mut self, fragment: &str) {
        self.run_through(fragment).await;
        self.steps.clear();
    }

    /// Runs the remaining blocks.
    pub async fn finish(mut self) {
        while let Some(step) = self.steps.pop_front() {
            self.run(&step).await;
        }
    }

    async fn run(&mut self, step: &Step) -> String {
        let location = format!("{}:{}", self.path, step.line);
        let output = self.shell.run(&location, &step.commands).await;
        if let Some(line) = find_missing_line(&step.expected_output, &output) {
            panic!("{location}: the output lacks the line '{line}'");
        }
        output
    }
}

impl Drop for Guide<'_> {
    fn drop(&mut self) {
        let is_complete = self.steps.is_empty() || std::thread::panicking();
        assert!(is_complete, "{}: not run: {:?}", self.path, self.steps);
    }
}
