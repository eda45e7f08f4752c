//! Remembers what a transform has derived from a schema or a topic.

use std::sync::Arc;

use crate::convert::Schema;

/// A table's records have few schemas. Expanded payloads can have many, each as large as the payload.
pub(super) type SchemaCache<V> = DerivedCache<Schema, V, 4>;

/// The results for the last `CAPACITY` different inputs.
#[derive(Debug)]
pub(super) struct DerivedCache<K: ?Sized, V, const CAPACITY: usize> {
    entries: Vec<(Arc<K>, V)>,
    /// Whether the first entry is kept only until the next call.
    is_first_large: bool,
}

/// The input from which a result is derived.
pub(super) trait CacheKey: PartialEq {
    fn is_too_large_to_keep(&self) -> bool {
        false
    }
}

impl CacheKey for str {}

impl CacheKey for Schema {
    fn is_too_large_to_keep(&self) -> bool {
        self.is_large()
    }
}

impl<K: ?Sized + CacheKey, V, const CAPACITY: usize> DerivedCache<K, V, CAPACITY> {
    /// Returns the result for `input`, and calls `derive` only if it is not known.
    pub(super) fn get_or_derive<E>(
        &mut self,
        input: &Arc<K>,
        derive: impl FnOnce() -> Result<V, E>,
    ) -> Result<&mut V, E> {
        if std::mem::take(&mut self.is_first_large) {
            self.entries.remove(0);
        }

        let inputs = || self.entries.iter().map(|(known, _)| known);
        let position = inputs()
            .position(|known| Arc::ptr_eq(known, input))
            .or_else(|| inputs().position(|known| known == input));

        if position.is_none() {
            self.entries.insert(0, (Arc::clone(input), derive()?));
            self.entries.truncate(CAPACITY);
            self.is_first_large = input.is_too_large_to_keep();
        }

        let entry = self.entries.get_mut(position.unwrap_or(0));
        Ok(&mut entry.expect("the entry was found or inserted").1)
    }
}

impl<K: ?Sized, V, const CAPACITY: usize> Default for DerivedCache<K, V, CAPACITY> {
    fn default() -> Self {
        Self {
            entries: Vec::new(),
            is_first_large: false,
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

    #[test]
    fn large_schema_is_forgotten_at_the_next_record() {
        let mut cache = SchemaCache::<()>::default();
        let small = Arc::new(Schema::text());
        let large = Arc::new(Schema::text().named(&"n".repeat(2_000_000), 1));

        for schema in [&small, &large, &small] {
            cache.get_or_derive(schema, || Ok::<_, ()>(())).unwrap();
        }
        assert_eq!([&small, &large].map(Arc::strong_count), [2, 1]);
    }
}
