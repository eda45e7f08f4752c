//! Splits names and status values into words, and lists the words that have a meaning.

use std::collections::HashSet;
use std::sync::LazyLock;

/// Lowercase words, separated by spaces.
pub(crate) type WordList = &'static str;

pub(super) const DELIVERED: WordList = "processed published sent dispatched delivered completed \
    completion handled relayed forwarded emitted produced transmitted exported synced pushed \
    streamed propagated executed notified done finished success successful succeeded \
    enviado enviada processado procesado publicado verarbeitet gesendet";
/// Words for a step that may follow delivery, and that a consumer may record.
pub(super) const ACKNOWLEDGED: WordList = "acked acknowledged consumed confirmed committed";
/// Words that name delivery without saying whether it is planned or has happened.
pub(super) const DELIVERY: WordList =
    "send publish process dispatch deliver delivery publication processing relay complete";
pub(super) const PENDING: WordList = "pending new waiting wait awaiting ready todo needs need \
    should pendente pendiente";
/// Words that mean "pending" only as the value of a status.
pub(super) const INITIAL: WordList = "created initial init initialized initiated open queued \
    enqueued scheduled prepared staged stored saved received idle to";
pub(super) const IN_PROGRESS: WordList = "processing progress sending publishing dispatching \
    delivering running flight locked claimed leased reserved picked";
pub(super) const NEGATION: WordList = "un not non";
pub(super) const RETRY: WordList = "retry retrying retryable retriable transient temporary";
pub(super) const FAILED: WordList = "failed fail failure error errored erro falha";
/// Words for a row that has failed for the last time.
pub(super) const EXHAUSTED: WordList = "dead dlq dlt deadletter deadlettered abandoned exceeded \
    exhausted poison poisoned permanent permanently parked quarantined fatal terminal gave given";
/// Words for a row that the application has decided not to send.
pub(super) const WITHDRAWN: WordList = "cancelled canceled discarded skipped ignored expired \
    rejected aborted superseded suppressed";
pub(super) const UPDATED: WordList = "updated update modified changed";
pub(super) const DELETED: WordList = "deleted archived removed";
pub(super) const STATUS: WordList = "status state stage phase estado situacao";
pub(super) const LOCK: WordList = "lock locked lease leased reserved reservation claim claimed \
    acquired invisible visibility";
pub(super) const UNTIL: WordList =
    "until till to expires expire expiry expiration deadline timeout end";
pub(super) const DUE: WordList = "next available scheduled schedule due visible delay delayed \
    after before eligible earliest backoff retry run execute";
pub(super) const CREATED: WordList =
    "created creation create inserted insert added stored saved enqueued queued written criado";
pub(super) const OCCURRED: WordList =
    "occurred occured ocurred occurrence happened raised recorded timestamp";
pub(super) const CHANGED: WordList = "last updated update modified changed received attempt \
    attempted retried started expires expire expiry expiration valid ttl deadline by";
pub(super) const ATTEMPTS: WordList = "attempts attempt retries retry tries try failures";
pub(super) const TIME: WordList =
    "at on time timestamp ts date utc ms millis epoch unix until after";
/// Words that say what a column belongs to or how it is stored, but not what it means.
pub(super) const FILLER: WordList = "outbox event message msg is has was flag flg fl dat dt col \
    st ind yn str txt json kafka integration domain";
/// The remaining words that are recognised in a name without separators.
const OTHER: WordList = "id uuid guid key type name code count times max left remaining in up \
    aggregate entity partition stream topic destination queue routing payload body content data \
    metadata meta header headers bag properties trace parent span context correlation causation \
    conversation idempotency tenant owner inbox consumer sequence number version serialized \
    exception reason text letter letters log value";

static VOCABULARY: LazyLock<HashSet<&str>> = LazyLock::new(|| {
    let states = [
        DELIVERED,
        ACKNOWLEDGED,
        DELIVERY,
        PENDING,
        INITIAL,
        IN_PROGRESS,
        NEGATION,
    ];
    let failures = [RETRY, FAILED, EXHAUSTED, WITHDRAWN, DELETED, ATTEMPTS];
    let times = [LOCK, UNTIL, DUE, CREATED, OCCURRED, CHANGED, TIME];
    let lists = [&states[..], &failures, &times, &[STATUS, FILLER, OTHER]].concat();
    lists.into_iter().flat_map(str::split_whitespace).collect()
});

fn contains(list: WordList, word: &str) -> bool {
    list.split_whitespace().any(|entry| entry == word)
}

/// The lowercase words of a name.
#[derive(Debug, Clone)]
pub(crate) struct Words(Vec<String>);

impl Words {
    /// Splits `ProcessedOnUtc`, `processed_on_utc` and `processedonutc` into the same words.
    pub(crate) fn of(name: &str) -> Self {
        let characters: Vec<char> = name.chars().collect();
        let mut spaced = String::new();
        for (index, &character) in characters.iter().enumerate() {
            let previous = index
                .checked_sub(1)
                .and_then(|index| characters.get(index).copied());
            let is_next_lowercase = characters.get(index + 1).is_some_and(|c| c.is_lowercase());
            if character.is_uppercase()
                && (is_next_lowercase || !previous.is_some_and(char::is_uppercase))
            {
                spaced.push(' ');
            }
            match character.is_alphanumeric() {
                true => spaced.extend(character.to_lowercase()),
                false => spaced.push(' '),
            }
        }
        let words = spaced.split_whitespace().flat_map(split_compound);
        Self(words.map(str::to_owned).collect())
    }

    pub(crate) fn has(&self, list: WordList) -> bool {
        self.0.iter().any(|word| contains(list, word))
    }

    /// Returns the first word that is in the list.
    pub(super) fn find(&self, list: WordList) -> Option<&str> {
        let mut words = self.0.iter().map(String::as_str);
        words.find(|word| contains(list, word))
    }

    pub(super) fn starts_with(&self, list: WordList) -> bool {
        self.0.first().is_some_and(|word| contains(list, word))
    }

    pub(super) fn ends_with(&self, list: WordList) -> bool {
        self.0.last().is_some_and(|word| contains(list, word))
    }

    /// Returns the words that are not in the list.
    pub(super) fn without(&self, list: WordList) -> Self {
        let words = self.0.iter().filter(|word| !contains(list, word));
        Self(words.cloned().collect())
    }

    /// Returns the number of these words that the other name also has.
    pub(super) fn count_shared(&self, other: &Self) -> usize {
        self.0.iter().filter(|word| other.0.contains(word)).count()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the words without separators, such as `messageid`.
    pub(crate) fn joined(&self) -> String {
        self.0.concat()
    }

    /// Returns the position of the whole name in a list of joined names.
    pub(super) fn rank(&self, names: WordList) -> Option<usize> {
        let joined = self.joined();
        names.split_whitespace().position(|name| name == joined)
    }
}

impl IntoIterator for Words {
    type Item = String;
    type IntoIter = std::vec::IntoIter<String>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

/// Splits a compound into known words, or else separates a final `id`.
fn split_compound(compound: &str) -> Vec<&str> {
    // For each end position, the shortest list of known words that spells the text before it.
    let mut splits: Vec<Option<Vec<&str>>> = vec![Some(Vec::new())];
    for end in 1..=compound.len() {
        let candidates = (0..end).filter_map(|start| {
            let before = splits.get(start)?.as_ref()?;
            let word = compound
                .get(start..end)
                .filter(|word| VOCABULARY.contains(word))?;
            Some([before.as_slice(), &[word]].concat())
        });
        let shortest = candidates.min_by_key(Vec::len);
        splits.push(shortest);
    }
    let fallback = || match compound.strip_suffix("id") {
        Some(entity) if entity.len() > 3 && entity != "inval" => vec![entity, "id"],
        _ => vec![compound],
    };
    splits.pop().flatten().unwrap_or_else(fallback)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_split_in_every_style() {
        for (name, expected) in [
            ("ProcessedOnUtc", "processed on utc"),
            ("processedonutc", "processed on utc"),
            ("PROCESSED_ON_UTC", "processed on utc"),
            ("messageID", "message id"),
            ("HTTPStatus", "http status"),
            ("unsent", "un sent"),
            ("parcelid", "parcel id"),
            ("paid", "paid"),
            ("consent", "consent"),
            ("größe", "größe"),
        ] {
            assert_eq!(Words::of(name).0.join(" "), expected);
        }
    }
}
