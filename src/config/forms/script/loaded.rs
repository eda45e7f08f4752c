//! Finds the assignments in the files that a script loads.
//!
//! They never supply a value, because it is unknown which file the script finds when it runs. They
//! only rule out assuming a different one.
//!
//! Every `NAME=value` word counts, so the shell parser is not used. It would miss what the file
//! prints for `eval`, and everything after an unpaired quote, which is valid in an env file.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use crate::config::forms::document::CandidateFile;
use crate::config::forms::excerpt::Assumption;
use crate::config::forms::text;

/// The commands that can load variables from a file.
const LOADERS: [&str; 4] = ["source", ".", "eval", "export"];
const MAX_FILES: usize = 10;

/// The value of each variable, or `None` if it has several.
pub(super) struct LoadedVariables(HashMap<String, Option<String>>);

impl LoadedVariables {
    /// Reads the files that a loading command names, by their path or beside the script.
    pub(super) fn read(input: &CandidateFile<'_>) -> Self {
        let directory = input.path.parent().unwrap_or(Path::new(""));
        let commands = input.text.lines().flat_map(|line| {
            let words = line.split(|c: char| c.is_whitespace() || "\"'();<`".contains(c));
            words.skip_while(|word| !LOADERS.contains(word))
        });
        let names = commands.flat_map(|word| [word, word.rsplit('/').next().unwrap_or(word)]);
        let names: BTreeSet<&str> = names.collect();
        let paths = names.into_iter().map(|name| directory.join(name));
        let files = paths.filter(|path| path.is_file()).take(MAX_FILES);
        let mut variables = HashMap::new();
        for file in files.filter_map(|path| text::read_file(&path).ok()) {
            let lines = file.lines().map(str::trim_start);
            let lines = lines.filter(|line| !line.starts_with('#'));
            let words = lines.flat_map(str::split_whitespace);
            for (name, value) in words.filter_map(|word| word.split_once('=')) {
                let value = Some(value.trim_matches(['"', '\'', ';']).to_owned());
                let known = variables.entry(name.to_owned()).or_insert(value.clone());
                if *known != value {
                    *known = None;
                }
            }
        }
        Self(variables)
    }

    pub(super) fn contradicts(&self, assumption: &Assumption) -> bool {
        let value = self.0.get(&assumption.variable);
        value.is_some_and(|value| value.as_ref() != Some(&assumption.text))
    }
}
