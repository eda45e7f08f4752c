//! The iteration order of strings in Java's `HashMap` and `HashSet`.
//!
//! This order is visible in some of Debezium's output.

/// Sorts `items` into the order in which a default-capacity `HashMap` would iterate over them if
/// they were inserted one by one. Keys must be distinct.
///
/// In a table of 64 or more buckets, Java converts a bucket with eight or more entries to a tree.
/// That order is not reproduced; it only arises when keys collide.
pub(super) fn sort_like_hash_map<T>(items: Vec<T>, key: impl Fn(&T) -> &str) -> Vec<T> {
    sort_like_sized_hash_map(items, 16, key)
}

/// Like [`sort_like_hash_map`], for a map that was created with this capacity.
pub(crate) fn sort_like_sized_hash_map<T>(
    items: Vec<T>,
    capacity: usize,
    key: impl Fn(&T) -> &str,
) -> Vec<T> {
    let mut capacity = capacity.next_power_of_two();
    while items.len() > capacity * 3 / 4 {
        capacity *= 2;
    }
    let bucket = |item: &T| {
        let hash = hash_code(key(item));
        (hash ^ hash >> 16) as usize & (capacity - 1)
    };
    let mut items = items;
    items.sort_by_key(bucket);
    items
}

/// Computes Java's `String.hashCode`.
fn hash_code(text: &str) -> u32 {
    text.encode_utf16().fold(0, |hash: u32, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_codes_match_java() {
        assert_eq!(hash_code(""), 0);
        assert_eq!(hash_code("a"), 97);
        assert_eq!(hash_code("hello"), 99_162_322);
        assert_eq!(hash_code("😀"), 1_772_899);
    }

    #[test]
    fn keys_are_ordered_by_bucket() {
        let order = |keys: &[&str]| sort_like_hash_map(keys.to_vec(), |key| key).join(" ");
        assert_eq!(order(&["b", "a"]), "a b");
        // 'q' (113) and 'a' (97) both hash to bucket 1 of 16, so they keep their insertion order.
        assert_eq!(order(&["q", "b", "a"]), "q a b");
    }
}
