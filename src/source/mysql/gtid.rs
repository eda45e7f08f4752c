//! Global transaction identifiers (GTIDs) and sets of them.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use uuid::Uuid;

const MAX_TAG_LENGTH: usize = 32;
/// The highest number that a server gives a transaction.
const MAX_NUMBER: u64 = i64::MAX as u64 - 1;

/// The server on which a transaction was first committed, and the transaction's tag.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GtidOrigin {
    pub(crate) server: Uuid,
    /// In lower case and padded with zeros, so that tags sort as the server sorts them.
    tag: [u8; MAX_TAG_LENGTH],
}

/// The identifier of one transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Gtid {
    pub(crate) origin: GtidOrigin,
    pub(crate) number: u64,
}

/// The consecutive transactions `first..=last` of one origin.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Run {
    pub(crate) origin: GtidOrigin,
    pub(crate) first: u64,
    pub(crate) last: u64,
}

/// A set of GTIDs, which may have holes. Neither cloning it nor adding the next transaction of the
/// same origin allocates memory. With rangemap, each clone of a position would copy a tree, and
/// avoiding that takes more code than the crate saves.
#[derive(Clone, Default)]
pub(crate) struct GtidSet {
    /// Sorted, and neither overlapping nor adjacent.
    runs: Arc<[Run]>,
    /// The index of the run that was extended last, and its actual end.
    growing: Option<(usize, u64)>,
}

/// The error for text that is not a GTID or a set of them.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected GTIDs such as 3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5")]
pub(crate) struct InvalidGtid;

impl GtidOrigin {
    /// Returns `None` for an invalid tag. An empty one means that there is none.
    pub(crate) fn new(server: Uuid, text: &[u8]) -> Option<Self> {
        let mut tag = [0; MAX_TAG_LENGTH];
        tag.get_mut(..text.len())?.copy_from_slice(text);
        tag.make_ascii_lowercase();
        let is_valid = text
            .iter()
            .all(|it| it.is_ascii_alphanumeric() || *it == b'_')
            && !text.first().is_some_and(u8::is_ascii_digit);
        is_valid.then_some(Self { server, tag })
    }

    pub(crate) fn tag(&self) -> &str {
        let text = self.tag.split(|it| *it == 0).next().unwrap_or_default();
        str::from_utf8(text).unwrap_or_default()
    }
}

impl Gtid {
    /// Returns `None` for a number that no transaction can have.
    pub(crate) fn new(origin: GtidOrigin, number: u64) -> Option<Self> {
        Run::new(origin, number, number).map(|_| Self { origin, number })
    }
}

impl Run {
    /// Returns `None` for an empty range, or numbers that no transaction can have.
    pub(crate) fn new(origin: GtidOrigin, first: u64, last: u64) -> Option<Self> {
        (0 < first && first <= last && last <= MAX_NUMBER).then_some(Self {
            origin,
            first,
            last,
        })
    }
}

impl GtidSet {
    /// Returns the runs in the server's order.
    pub(crate) fn runs(&self) -> impl Iterator<Item = Run> + '_ {
        let runs = self.runs.iter().enumerate();
        runs.map(|(index, run)| match self.growing {
            Some((growing, last)) if growing == index => Run { last, ..*run },
            _ => *run,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub(crate) fn contains(&self, gtid: &Gtid) -> bool {
        (self.runs())
            .any(|it| it.origin == gtid.origin && (it.first..=it.last).contains(&gtid.number))
    }

    pub(crate) fn add(&mut self, gtid: Gtid) {
        let Gtid { origin, number } = gtid;
        if let Some((index, last)) = &mut self.growing
            && *last + 1 == number
            && self.runs.get(*index).is_some_and(|it| it.origin == origin)
            && (self.runs.get(*index + 1))
                .is_none_or(|it| it.origin != origin || it.first > number + 1)
        {
            *last = number;
            return;
        }
        *self = self
            .runs()
            .chain(Run::new(origin, number, number))
            .collect();
        let is_extended = |run: &Run| run.origin == origin && run.last == number;
        self.growing = self
            .runs
            .iter()
            .position(is_extended)
            .map(|it| (it, number));
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        self.runs().chain(other.runs()).collect()
    }

    /// Returns the transactions that are in this set but not in `other`.
    pub(crate) fn difference(&self, other: &Self) -> Self {
        let mut rest = Vec::new();
        let mut cuts = other.runs().peekable();
        for mut run in self.runs() {
            while let Some(cut) = cuts.peek().copied()
                && (cut.origin, cut.first) <= (run.origin, run.last)
            {
                if cut.origin == run.origin && cut.last >= run.first {
                    rest.extend(Run::new(run.origin, run.first, cut.first - 1));
                    run.first = cut.last + 1;
                    // The same cut may reach into the next run.
                    if cut.last >= run.last {
                        break;
                    }
                }
                cuts.next();
            }
            rest.extend(Run::new(run.origin, run.first, run.last));
        }
        rest.into_iter().collect()
    }

    pub(crate) fn is_subset(&self, other: &Self) -> bool {
        self.difference(other).is_empty()
    }
}

impl FromIterator<Run> for GtidSet {
    fn from_iter<T: IntoIterator<Item = Run>>(runs: T) -> Self {
        let mut runs = Vec::from_iter(runs);
        runs.sort_unstable();
        runs.dedup_by(|next, kept| {
            let is_joined = next.origin == kept.origin && next.first <= kept.last + 1;
            if is_joined {
                kept.last = kept.last.max(next.last);
            }
            is_joined
        });
        Self {
            runs: runs.into(),
            growing: None,
        }
    }
}

impl PartialEq for GtidSet {
    fn eq(&self, other: &Self) -> bool {
        self.runs().eq(other.runs())
    }
}

impl Eq for GtidSet {}

impl FromStr for GtidSet {
    type Err = InvalidGtid;

    fn from_str(text: &str) -> Result<Self, InvalidGtid> {
        let mut runs = Vec::new();
        for entry in text.split(',').filter(|it| !it.trim().is_empty()) {
            parse_entry(entry, &mut runs).ok_or(InvalidGtid)?;
        }
        Ok(runs.into_iter().collect())
    }
}

/// Parses `SERVER:1-5:7:TAG:1-3`. A tag applies to the ranges after it.
fn parse_entry(entry: &str, runs: &mut Vec<Run>) -> Option<()> {
    let mut parts = entry.split(':').map(str::trim);
    let server = Uuid::try_parse(parts.next()?).ok()?;
    let mut origin = GtidOrigin::new(server, b"")?;
    let mut ends_with_range = false;
    for part in parts {
        ends_with_range = part.as_bytes().first()?.is_ascii_digit();
        if ends_with_range {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            runs.push(Run::new(origin, first.parse().ok()?, last.parse().ok()?)?);
        } else {
            origin = GtidOrigin::new(server, part.as_bytes())?;
        }
    }
    ends_with_range.then_some(())
}

impl FromStr for Gtid {
    type Err = InvalidGtid;

    fn from_str(text: &str) -> Result<Self, InvalidGtid> {
        match *text.parse::<GtidSet>()?.runs {
            [run] if run.first == run.last => Self::new(run.origin, run.first).ok_or(InvalidGtid),
            _ => Err(InvalidGtid),
        }
    }
}

/// The server's form, without its line breaks.
impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut previous: Option<GtidOrigin> = None;
        for run in self.runs() {
            match previous {
                Some(origin) if origin == run.origin => {}
                Some(origin) if origin.server == run.origin.server => {
                    write!(f, ":{}", run.origin.tag())?;
                }
                Some(_) => write!(f, ",{}", run.origin)?,
                None => write!(f, "{}", run.origin)?,
            }
            previous = Some(run.origin);
            match run.first == run.last {
                true => write!(f, ":{}", run.first)?,
                false => write!(f, ":{}-{}", run.first, run.last)?,
            }
        }
        Ok(())
    }
}

impl fmt::Display for GtidOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.tag() {
            "" => write!(f, "{}", self.server),
            tag => write!(f, "{}:{tag}", self.server),
        }
    }
}

impl fmt::Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.origin, self.number)
    }
}

impl fmt::Debug for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{self}}}")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const A: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
    const B: &str = "aaaaaaaa-71ca-11e1-9e33-c80aa9429562";

    #[test]
    fn text_is_normalised_as_the_server_does() {
        let text = format!("{B}:Zed:2:_a:1,\n{}:9-10:1-3:4-7, {B}:5", A.to_uppercase());
        let set: GtidSet = text.parse().unwrap();
        assert_eq!(set.to_string(), format!("{A}:1-7:9-10,{B}:5:_a:1:zed:2"));
        assert!(!set.contains(&format!("{A}:8").parse().unwrap()));
        assert!(set.contains(&format!("{B}:zed:2").parse().unwrap()));
        assert!(!set.contains(&format!("{B}:2").parse().unwrap()));
        assert!("".parse::<GtidSet>().unwrap().is_empty());
    }

    #[test]
    fn invalid_text_is_rejected() {
        let long_tag = format!(":{}:1", "t".repeat(33));
        let too_high = format!(":{}", u64::MAX);
        for rest in [
            "", ":", ":0", ":5-4", ":1-", ":tag", ":a-b:1", &long_tag, &too_high,
        ] {
            assert_eq!(format!("{A}{rest}").parse::<GtidSet>(), Err(InvalidGtid));
        }
        assert_eq!(format!("{A}:1-2").parse::<Gtid>(), Err(InvalidGtid));
    }

    #[test]
    fn consecutive_transactions_share_the_runs() {
        let mut set: GtidSet = format!("{A}:1-5,{B}:1-9").parse().unwrap();
        set.add(format!("{A}:6").parse().unwrap());
        let earlier = set.clone();
        set.add(format!("{A}:7").parse().unwrap());
        assert!(Arc::ptr_eq(&set.runs, &earlier.runs));
        assert_eq!(set.difference(&earlier).to_string(), format!("{A}:7"));
    }

    type Member = (usize, u64);

    fn build<'a>(members: impl IntoIterator<Item = &'a Member>) -> GtidSet {
        let origins = [A.to_owned(), format!("{A}:tag"), B.to_owned()];
        let mut set = GtidSet::default();
        for (origin, number) in members {
            set.add(format!("{}:{number}", origins[*origin]).parse().unwrap());
        }
        set
    }

    proptest! {
        #[test]
        fn operations_agree_with_a_plain_set(
            left in prop::collection::vec((0..3usize, 1..12u64), 0..40),
            right in prop::collection::vec((0..3usize, 1..12u64), 0..40),
        ) {
            let (first, second) = (build(&left), build(&right));
            let (left, right) = (BTreeSet::from_iter(left), BTreeSet::from_iter(right));
            let count: u64 = first.runs().map(|it| it.last - it.first + 1).sum();
            prop_assert_eq!(count, left.len() as u64);
            prop_assert_eq!(&first, &first.to_string().parse::<GtidSet>().unwrap());
            prop_assert_eq!(first.difference(&second), build(left.difference(&right)));
            prop_assert_eq!(first.union(&second), build(left.union(&right)));
            prop_assert_eq!(first.is_subset(&second), left.is_subset(&right));
        }
    }
}
