//! Suggests the intended key for a misspelt one.

use strsim::osa_distance;

/// Keys shorter than this must match within one edit, because two edits can yield a different word.
const SHORT_KEY_LEN: usize = 6;

/// Returns the candidate closest to `key`, within two edits (insertion, deletion, substitution or
/// transposition), or one edit for short keys.
pub(super) fn find_nearest(key: &str, candidates: impl Iterator<Item = String>) -> Option<String> {
    let lowercase_key = key.to_lowercase();
    let max_distance = if lowercase_key.len() < SHORT_KEY_LEN {
        1
    } else {
        2
    };
    candidates
        // The length check is much cheaper and rules out most candidates.
        .filter(|candidate| candidate.len().abs_diff(lowercase_key.len()) <= max_distance)
        .map(|candidate| {
            (
                osa_distance(&lowercase_key, &candidate.to_lowercase()),
                candidate,
            )
        })
        .filter(|(distance, _)| *distance <= max_distance)
        .min()
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_keys_within_two_edits() {
        let known_keys = [
            "name",
            "slot.name",
            "transforms.outbox.route.topic.replacement",
            "converters",
        ];
        for (input, expected) in [
            ("slot.nmae", Some("slot.name")),
            ("slto.nmae", Some("slot.name")),
            ("Slot.Name", Some("slot.name")),
            (
                "transforms.outbox.route.topic.replacment",
                Some("transforms.outbox.route.topic.replacement"),
            ),
            ("names", Some("name")),
            ("mode", None),
            ("slot.label", None),
            ("", None),
        ] {
            let suggestion = find_nearest(input, known_keys.iter().map(|&key| key.to_owned()));
            assert_eq!(suggestion.as_deref(), expected, "{input}");
        }
    }
}
