//! Collects statement parameters and generates their placeholders.

use tiberius::ToSql;

/// The parameters of a statement, named `@P1`, `@P2` and so on.
#[derive(Default)]
pub(super) struct Parameters(Vec<Box<dyn ToSql>>);

impl Parameters {
    /// Adds a parameter and returns its placeholder.
    pub(super) fn add(&mut self, value: impl ToSql + 'static) -> String {
        self.0.push(Box::new(value));
        format!("@P{}", self.0.len())
    }

    /// Adds parameters and returns their comma-separated placeholders.
    pub(super) fn add_list<V: ToSql + 'static>(
        &mut self,
        values: impl IntoIterator<Item = V>,
    ) -> String {
        let names: Vec<String> = values.into_iter().map(|value| self.add(value)).collect();
        names.join(", ")
    }

    /// Adds a list of any length. Long lists are inlined as literals, because a statement can have
    /// at most 2,100 parameters.
    pub(super) fn add_or_inline_list<V: ToSql + 'static>(
        &mut self,
        values: impl ExactSizeIterator<Item = V>,
        literal: impl Fn(V) -> String,
    ) -> String {
        const MAX_LIST_PARAMETERS: usize = 500;
        match values.len() <= MAX_LIST_PARAMETERS {
            true => self.add_list(values),
            false => values.map(literal).collect::<Vec<_>>().join(", "),
        }
    }

    pub(super) fn values(&self) -> Vec<&dyn ToSql> {
        self.0.iter().map(AsRef::as_ref).collect()
    }
}
