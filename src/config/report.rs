//! Problems and warnings found while loading a configuration.

use std::collections::BTreeMap;
use std::fmt;

use super::origin::Origin;
use crate::model::advice;
use crate::model::finding::Finding;
use crate::spelling::Spelling;

/// A problem or warning about one key. Never contains a secret: values are included only if the key
/// is not secret and the value did not come from a config provider.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigFinding {
    /// The location of the key, or the file that it is missing from.
    pub origin: Origin,
    /// The key; empty when the finding is about a whole file or argument.
    pub key: String,
    /// The description of the problem.
    pub what: String,
    /// The suggested fix.
    pub remedy: String,
}

impl ConfigFinding {
    /// Converts a finding about an ineffective option into a warning of `check`.
    pub(crate) fn to_warning(&self) -> Finding {
        let key = match self.key.as_str() {
            "" => String::new(),
            key => format!("{key}: "),
        };
        Finding::warning(
            format!("{}: {key}{}.", self.origin, self.what),
            advice(self.remedy.clone()),
        )
    }

    fn respell(&mut self, spelling: &Spelling) {
        self.what = spelling.apply(&self.what);
        self.remedy = spelling.apply(&self.remedy);
        // A key on a line is quoted as it is written there.
        if self.origin.is_whole_connector() {
            self.key = spelling.apply(&self.key);
        }
    }
}

impl fmt::Display for ConfigFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.origin)?;
        if !self.key.is_empty() {
            write!(f, "{}: ", self.key)?;
        }
        write!(f, "{}; {}", self.what, self.remedy)
    }
}

/// All problems that make a configuration invalid, in input order. Displayed as a list with one
/// problem per line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct ConfigErrors {
    problems: Vec<ConfigFinding>,
}

impl ConfigErrors {
    /// Returns the problems, sorted by origin. The list is never empty.
    pub fn problems(&self) -> &[ConfigFinding] {
        &self.problems
    }
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.problems.as_slice() {
            [_] => write!(f, "1 problem in the configuration:")?,
            problems => write!(f, "{} problems in the configuration:", problems.len())?,
        }
        self.problems
            .iter()
            .try_for_each(|problem| write!(f, "\n  {problem}"))
    }
}

/// A collector of findings, so that all of them can be reported together.
#[derive(Debug, Default)]
pub(super) struct ConfigReport {
    problems: Vec<ConfigFinding>,
    /// The index of the first problem for each origin and key.
    first_problems: BTreeMap<(Origin, String), usize>,
    warnings: Vec<ConfigFinding>,
    /// The indexes of the warnings about what the replaced Debezium is only guessed to have sent.
    guesses: Vec<usize>,
    /// Whether an assumed value is a problem instead of a warning.
    refuses_assumptions: bool,
    /// The spelling of the connector being loaded, once that is known.
    spelling: Spelling,
    /// The numbers of problems and of warnings that [`Self::set_spelling`] must leave alone.
    spelt: (usize, usize),
}

impl ConfigReport {
    pub(super) fn refusing_assumptions() -> Self {
        Self {
            refuses_assumptions: true,
            ..Self::default()
        }
    }

    /// Separates the findings about the next connector from those so far.
    pub(super) fn start_connector(&mut self) {
        self.spelling = Spelling::default();
        self.spelt = (self.problems.len(), self.warnings.len());
    }

    /// Applies a spelling to the findings since [`Self::start_connector`], and to later ones.
    pub(super) fn set_spelling(&mut self, spelling: &Spelling) {
        let problems = self.problems.iter_mut().skip(self.spelt.0);
        let warnings = self.warnings.iter_mut().skip(self.spelt.1);
        problems.chain(warnings).for_each(|it| it.respell(spelling));
        self.spelling = spelling.clone();
    }

    pub(super) fn spelling(&self) -> &Spelling {
        &self.spelling
    }

    /// Reports that `value` is used although it cannot be verified.
    pub(super) fn assumption(
        &mut self,
        origin: &Origin,
        key: &str,
        cause: &str,
        value: &str,
        remedy: &str,
    ) {
        match self.refuses_assumptions {
            true => self.problem(origin, key, cause, remedy),
            false => self.warning(
                origin,
                key,
                format!("{cause}; outboxd assumes {value}"),
                remedy,
            ),
        }
    }

    pub(super) fn problem(
        &mut self,
        origin: &Origin,
        key: &str,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        let place = (origin.clone(), key.to_owned());
        let index = self.problems.len();
        self.first_problems.entry(place).or_insert(index);
        let finding = self.new_finding(origin, key, message.into(), remedy.into());
        self.problems.push(finding);
    }

    pub(super) fn warning(
        &mut self,
        origin: &Origin,
        key: &str,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        let finding = self.new_finding(origin, key, message.into(), remedy.into());
        self.warnings.push(finding);
    }

    /// Marks the last warning as a guess at the replaced Debezium's records, which a first start refuses.
    pub(super) fn mark_guess(&mut self) {
        self.guesses.extend(self.warnings.len().checked_sub(1));
    }

    /// Returns the warnings that have been marked as guesses since the last call.
    pub(super) fn take_guesses(&mut self) -> Vec<ConfigFinding> {
        let indexes = std::mem::take(&mut self.guesses).into_iter();
        Vec::from_iter(indexes.filter_map(|index| self.warnings.get(index).cloned()))
    }

    fn new_finding(
        &self,
        origin: &Origin,
        key: &str,
        what: String,
        remedy: String,
    ) -> ConfigFinding {
        let mut finding = ConfigFinding {
            origin: origin.clone(),
            key: key.to_owned(),
            what,
            remedy,
        };
        finding.respell(&self.spelling);
        finding
    }

    /// Returns the problems found so far.
    pub(super) fn problems(&self) -> &[ConfigFinding] {
        &self.problems
    }

    /// Returns the first problem for this key and origin.
    pub(super) fn find_problem(&self, origin: &Origin, key: &str) -> Option<&ConfigFinding> {
        let index = self.first_problems.get(&(origin.clone(), key.to_owned()))?;
        self.problems.get(*index)
    }

    /// Returns the warnings found so far.
    pub(super) fn warnings(&self) -> &[ConfigFinding] {
        &self.warnings
    }

    /// Returns the result with its warnings, or all problems if there are any.
    pub(super) fn finish<T>(
        mut self,
        result: Option<T>,
    ) -> Result<(T, Vec<ConfigFinding>), ConfigErrors> {
        // Connectors that share a file produce duplicate findings.
        self.warnings.sort();
        self.warnings.dedup();
        self.problems.sort();
        self.problems.dedup();
        match result {
            Some(result) if self.problems.is_empty() => Ok((result, self.warnings)),
            _ => Err(ConfigErrors {
                problems: self.problems,
            }),
        }
    }
}
