//! How closely an expression reproduces a part of the records.

use crate::convert::Role;
use crate::convert::comparison::Likeness;
use crate::model::quantity;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Fit {
    /// The number of records with equal bytes.
    pub(super) equal: usize,
    /// The number of further records that are equal as JSON.
    pub(super) equivalent: usize,
    pub(super) different: usize,
    /// The sum of the differences in length.
    pub(super) distance: usize,
}

impl Fit {
    /// Compares the result for one record.
    pub(super) fn add(&mut self, role: Role, result: Option<&[u8]>, expected: Option<&[u8]>) {
        match Likeness::of(role, expected, result) {
            Likeness::Equal => self.equal += 1,
            Likeness::EqualAsJson => self.equivalent += 1,
            Likeness::Different => self.different += 1,
        }

        let both = result.zip(expected);
        self.distance += both.map_or(0, |(one, other)| one.len().abs_diff(other.len()));
    }

    pub(super) fn describe(self) -> String {
        let matched = self.equal + self.equivalent;
        let records = quantity(matched + self.different, "record", "records");
        match self.equivalent {
            0 => format!("Equal in {matched} of {records} of your worker."),
            count => format!(
                "Equal as JSON in {matched} of {records} of your worker; in {count}, spaces, escapes, digits or the order of members differ."
            ),
        }
    }
}
