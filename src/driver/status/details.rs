//! What `status` says about a source. The piped text and the report for a terminal both come from it.

use std::fmt;

use serde::{Serialize, Serializer};

use crate::model::finding::{Finding, Severity};
use crate::model::{GapState, GapView};

/// A source's fields, and what there is to say about them. `Display` gives the piped text.
#[derive(Debug, Default)]
pub(crate) struct Details {
    pub(crate) tables: Vec<TableFields>,
    pub(crate) fields: Vec<Field>,
    pub(crate) remarks: Vec<Remark>,
}

/// A line with a name and a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) value: String,
}

/// The fields of one polled table.
#[derive(Debug)]
pub(crate) struct TableFields {
    pub(crate) name: String,
    pub(crate) counts: Vec<Field>,
    pub(crate) instances: Vec<Field>,
}

/// A paragraph that follows the fields. In JSON, it is its text.
#[derive(Debug, Clone)]
pub(crate) enum Remark {
    Finding(Finding),
    /// Text that includes its own next step.
    Prose(Severity, String),
}

impl Field {
    pub(crate) fn new(name: &'static str, value: impl Into<String>) -> Self {
        Self {
            name,
            value: value.into(),
        }
    }
}

impl TableFields {
    /// Returns all fields, starting with the table's name.
    pub(crate) fn to_fields(&self) -> Vec<Field> {
        let mut fields = vec![Field::new("table", &self.name)];
        fields.extend(self.counts.iter().chain(&self.instances).cloned());
        fields
    }
}

impl From<&Finding> for Remark {
    fn from(finding: &Finding) -> Self {
        Self::Finding(finding.clone())
    }
}

impl From<&GapView> for Remark {
    fn from(gap: &GapView) -> Self {
        let severity = match gap.state {
            GapState::Missing | GapState::Unknown => Severity::Error,
            GapState::Checking | GapState::Unverified => Severity::Warning,
        };
        Self::Prose(severity, gap.description.clone())
    }
}

impl fmt::Display for Details {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tables = self.tables.iter().flat_map(TableFields::to_fields);
        let mut lines = Vec::from_iter(tables.map(|field| field.to_string()));
        lines.extend(self.fields.iter().map(Field::to_string));
        lines.extend(self.remarks.iter().map(|remark| format!("\n{remark}")));
        f.write_str(&lines.join("\n"))
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:16}{}", self.name, self.value)
    }
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Finding(finding) => finding.fmt(f),
            Self::Prose(_, text) => f.write_str(text),
        }
    }
}

impl Serialize for Remark {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
