//! Remembers what a transform has derived from a schema or a topic.

use std::sync::Arc;

use crate::convert::Schema;

/// A table's records have few schemas. Expanded payloads can have many, each as large as the payload.
pub(super) type SchemaCache<V> = DerivedCache<Schema, V, 4>;

/// The results for the last `CAPACITY` different inputs.
#[derive(Debug)]
pub(super) struct DerivedCache<K: ?Sized, V, const CAPACITY: usize> {
    entries: Vec<(Arc<K>, V)>,
}

impl<K: ?Sized + PartialEq, V, const CAPACITY: usize> DerivedCache<K, V, CAPACITY> {
    /// Returns the result for `input`, and calls `derive` only if it is not known.
    pub(super) fn get_or_derive<E>(
        &mut self,
        input: &Arc<K>,
        derive: impl FnOnce() -> Result<V, E>,
    ) -> Result<&mut V, E> {
        let inputs = || self.entries.iter().map(|(known, _)| known);
        let position = inputs()
            .position(|known| Arc::ptr_eq(known, input))
            .or_else(|| inputs().position(|known| known == input));

        if position.is_none() {
            self.entries.insert(0, (Arc::clone(input), derive()?));
            self.entries.truncate(CAPACITY);
        }

        let entry = self.entries.get_mut(position.unwrap_or(0));
        Ok(&mut entry.expect("the entry was found or inserted").1)
    }
}

impl<K: ?Sized, V, const CAPACITY: usize> Default for DerivedCache<K, V, CAPACITY> {
    fn default() -> Self {
        Self {
            entries: Vec::new(),
        }
    }
}

/// A copy starts empty, because it serves another table.
impl<K: ?Sized, V, const CAPACITY: usize> Clone for DerivedCache<K, V, CAPACITY> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_inputs_are_remembered() {
        let mut cache = DerivedCache::<str, usize, 2>::default();
        let inputs = ["a", "b", "a", "c", "b", "a"].into_iter().enumerate();
        let results = inputs.map(|(turn, input)| {
            let derive = || Ok::<_, ()>(turn);
            *cache.get_or_derive(&Arc::from(input), derive).unwrap()
        });
        assert_eq!(Vec::from_iter(results), [0, 1, 0, 3, 1, 5]);
    }
}
