//! The outboxes that a connector's position covers.
//!
//! When the settings select other tables, the position may have passed events of any outbox that is
//! not known here. While they stay the same, a new outbox is covered from its creation, unless it had
//! another name at first or the role could not see it.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::gap::{Gap, GapBoundary};
use crate::model::{RelationId, TableName, list_names};

/// The first bytes of a name's SHA-256 hash. After a collision, a new table counts as known, so it is
/// reported instead of being published.
type NameHash = [u8; 4];

/// The number of dropped outboxes whose names are remembered.
const MAX_DROPPED: usize = 1024;

/// What a connector knows about an outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OutboxOrigin {
    /// It is or was streamed.
    Streamed,
    New,
    /// It has the name of a streamed outbox, and a check in between found no table of that name.
    Dropped,
    /// It has taken the place of a streamed outbox.
    Replaced,
}

impl OutboxOrigin {
    /// Returns whether the table may contain the delivered rows of another.
    pub(crate) fn is_recreated(self) -> bool {
        matches!(self, Self::Dropped | Self::Replaced)
    }
}

/// The outboxes that are or were streamed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct KnownTables {
    /// The names that still exist.
    #[serde(serialize_with = "encode", deserialize_with = "decode")]
    names: BTreeSet<NameHash>,
    /// The OIDs of those tables. Earlier releases store none.
    #[serde(serialize_with = "encode", deserialize_with = "decode")]
    ids: BTreeSet<[u8; 4]>,
    /// The names that no longer exist, oldest first.
    #[serde(serialize_with = "encode", deserialize_with = "decode")]
    dropped: Vec<NameHash>,
    /// The names that were listed, but have not been streamed since, oldest first.
    #[serde(serialize_with = "encode", deserialize_with = "decode")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    awaited: Vec<NameHash>,
    /// The names whose tables were last seen in the publication, with all their rows and columns. It
    /// outlasts the table, unlike its row filter. Releases up to 0.1.5 store none.
    #[serde(serialize_with = "encode", deserialize_with = "decode")]
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    whole: BTreeSet<NameHash>,
    /// A time before which no other table was an outbox of this connector.
    pub(crate) since: GapBoundary,
    /// The [`selection_hash`](super::selection_hash) of the settings. Earlier releases store none.
    #[serde(skip_serializing_if = "Option::is_none")]
    selection: Option<u32>,
    /// A time before which the settings had left out none of the `dropped` outboxes.
    #[serde(skip_serializing_if = "Option::is_none")]
    unlisted_since: Option<GapBoundary>,
}

/// The outboxes whose events the position may have passed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Uncovered<'t> {
    /// Those that have never been outboxes under their names.
    pub(crate) new: Vec<&'t TableName>,
    /// Those that were left out for a while.
    pub(crate) relisted: Vec<&'t TableName>,
}

impl Uncovered<'_> {
    /// Returns a gap for all rows of the new outboxes, and one for the time without the others.
    pub(crate) fn into_gaps(self, unlisted_since: GapBoundary) -> Vec<Gap> {
        let to_strings = |tables: &[&TableName]| tables.iter().map(ToString::to_string).collect();
        let new = Gap {
            cause: format!(
                "{} may have had events before it was listed",
                list_names(&self.new)
            ),
            tables: to_strings(&self.new),
            has_only_new_tables: true,
            ..Gap::default()
        };
        let relisted = Gap {
            cause: format!("{} was not listed for a while", list_names(&self.relisted)),
            tables: to_strings(&self.relisted),
            since: unlisted_since,
            ..Gap::default()
        };

        let gaps = [new, relisted].into_iter();
        gaps.filter(|gap| !gap.tables.is_empty()).collect()
    }
}

impl KnownTables {
    /// Returns the outboxes that are not streamed. A position that does not know its settings covers
    /// all of them, so that an upgrade resends nothing.
    pub(crate) fn find_unknown<'t>(
        &self,
        outboxes: impl IntoIterator<Item = &'t TableName>,
    ) -> Uncovered<'t> {
        if self.selection.is_none() {
            return Uncovered::default();
        }

        let unknown = outboxes.into_iter().filter(|name| !self.contains(name));
        let (relisted, new) = unknown.partition(|name| self.dropped.contains(&hash(name)));
        Uncovered { new, relisted }
    }

    /// Returns a time before which no event of a relisted outbox was passed.
    pub(crate) fn unlisted_since(&self) -> GapBoundary {
        self.unlisted_since.clone().unwrap_or_default()
    }

    pub(crate) fn has_selection(&self, selection: u32) -> bool {
        self.selection == Some(selection)
    }

    /// Returns whether the settings are known to have changed.
    pub(crate) fn has_other_selection(&self, selection: u32) -> bool {
        self.selection.is_some_and(|known| known != selection)
    }

    /// Returns whether a known outbox is not among these.
    pub(crate) fn has_other_than(&self, tables: &[(RelationId, TableName)]) -> bool {
        let names: BTreeSet<NameHash> = tables.iter().map(|(_, name)| hash(name)).collect();
        !self.names.is_subset(&names)
    }

    /// Adds an outbox that the unchanged settings match.
    pub(crate) fn insert(&mut self, table: &TableName) {
        let name = hash(table);
        self.names.insert(name);
        self.dropped.retain(|dropped| *dropped != name);

        // A full list stands for every name, so it stays full.
        if self.awaited.len() < MAX_DROPPED {
            self.awaited.retain(|awaited| *awaited != name);
        }
    }

    /// Records that the rows of a listed table are being passed.
    pub(crate) fn set_awaited(&mut self, table: &TableName) {
        self.names.remove(&hash(table));
        if !self.was_awaited(table) {
            self.awaited.push(hash(table));
        }
    }

    /// Takes over the current outboxes, of which those that fail `is_streamed` keep their origin.
    /// Every event before `since` must be accounted for.
    pub(crate) fn update(
        &mut self,
        tables: &[(RelationId, TableName)],
        is_streamed: impl Fn(&TableName) -> bool,
        selection: u32,
        since: GapBoundary,
    ) {
        match self.selection.replace(selection) {
            // The dropped outboxes may have been left out at any time.
            None => self.unlisted_since = Some(GapBoundary::default()),
            Some(earlier) if earlier != selection && self.has_other_than(tables) => {
                self.unlisted_since.get_or_insert_with(|| since.clone());
            }
            Some(_) => {}
        }

        let is_known = |name| is_streamed(name) || self.contains(name);
        let names = tables.iter().map(|(_, name)| name);
        let names: BTreeSet<NameHash> = names.filter(|it| is_known(*it)).map(hash).collect();
        let listed: BTreeSet<NameHash> = tables.iter().map(|(_, name)| hash(name)).collect();

        self.dropped.extend(&self.names);
        self.awaited.retain(|name| !listed.contains(name));
        self.awaited.extend(listed);
        for absent in [&mut self.dropped, &mut self.awaited] {
            absent.retain(|name| !names.contains(name));
            absent.drain(..absent.len().saturating_sub(MAX_DROPPED));
        }
        self.unlisted_since.take_if(|_| self.dropped.is_empty());
        self.whole
            .retain(|name| names.contains(name) || self.dropped.contains(name));

        let streamed = tables.iter();
        let streamed = streamed.filter(|(id, name)| is_streamed(name) || self.contains_id(*id));
        self.ids = streamed.map(|(id, _)| id.0.to_be_bytes()).collect();
        (self.names, self.since) = (names, since);
    }

    /// Records whether the publication has all rows and columns of a streamed outbox.
    pub(crate) fn set_whole(&mut self, table: &TableName, is_whole: bool) {
        if is_whole {
            self.whole.insert(hash(table));
        } else {
            self.whole.remove(&hash(table));
        }
    }

    /// Returns whether the last outbox with this name is known to have been published whole.
    pub(crate) fn was_whole(&self, table: &TableName) -> bool {
        self.whole.contains(&hash(table))
    }

    pub(crate) fn contains(&self, table: &TableName) -> bool {
        self.names.contains(&hash(table))
    }

    /// Returns whether an outbox with this name is or was streamed.
    pub(crate) fn was_streamed(&self, table: &TableName) -> bool {
        self.contains(table) || self.dropped.contains(&hash(table))
    }

    /// Returns whether the table may have been listed before, without being streamed.
    pub(crate) fn was_awaited(&self, table: &TableName) -> bool {
        self.awaited.len() >= MAX_DROPPED || self.awaited.contains(&hash(table))
    }

    /// Returns whether the table with this OID was streamed, under any name.
    pub(crate) fn contains_id(&self, id: RelationId) -> bool {
        self.ids.contains(&id.0.to_be_bytes())
    }

    pub(crate) fn origin(&self, id: RelationId, table: &TableName) -> OutboxOrigin {
        // The list is also empty while every outbox waits to be published.
        let are_ids_unknown = self.ids.is_empty() && self.selection.is_none();
        let is_same = are_ids_unknown || self.contains_id(id);
        match self.contains(table) {
            true if is_same => OutboxOrigin::Streamed,
            true => OutboxOrigin::Replaced,
            false if self.dropped.contains(&hash(table)) => OutboxOrigin::Dropped,
            false => OutboxOrigin::New,
        }
    }

    pub(crate) fn has_same_tables(&self, other: &Self) -> bool {
        self.names == other.names
            && self.ids == other.ids
            && self.awaited == other.awaited
            && self.whole == other.whole
            && self.selection == other.selection
    }
}

fn hash(table: &TableName) -> NameHash {
    let name = format!("{}\0{}", table.schema, table.name);
    let [a, b, c, d, ..] = openssl::sha::sha256(name.as_bytes());
    [a, b, c, d]
}

fn encode<'v, S: Serializer>(
    values: impl IntoIterator<Item = &'v [u8; 4]>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let bytes: Vec<u8> = values.into_iter().flatten().copied().collect();
    serializer.serialize_str(&STANDARD_NO_PAD.encode(bytes))
}

fn decode<'d, D: Deserializer<'d>, T: FromIterator<[u8; 4]>>(
    deserializer: D,
) -> Result<T, D::Error> {
    let bytes = STANDARD_NO_PAD.decode(String::deserialize(deserializer)?);
    let bytes = bytes.map_err(serde::de::Error::custom)?;
    Ok(bytes.as_chunks::<4>().0.iter().copied().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Timestamp;

    fn table(schema: &str) -> TableName {
        TableName {
            schema: schema.to_owned(),
            name: "outbox".to_owned(),
        }
    }

    #[test]
    fn outboxes_are_unknown_only_once_the_settings_are_known() {
        let [kept, relisted, new] = ["kept", "relisted", "new"].map(table);
        let all = [&kept, &relisted, &new];
        let tables = all.map(|name| (RelationId(1), name.clone()));
        let at = |time| GapBoundary::from_time(Some(Timestamp(time)));
        let mut known = KnownTables::default();
        assert_eq!(known.find_unknown(all), Uncovered::default());

        known.update(&tables[..2], |_| true, 1, at(1000));
        assert_eq!(known.find_unknown(all).new, [&new]);

        known.update(&tables[..1], |_| true, 2, at(2000));
        known.update(&[], |_| true, 3, at(3000));
        known.insert(&kept);
        let uncovered = known.find_unknown(all);
        assert_eq!(uncovered.new, [&new]);
        assert_eq!(uncovered.relisted, [&relisted]);
        assert_eq!(known.unlisted_since(), at(2000));
    }

    /// If the hash changed, every unpublished outbox would look new, and its rows would be resent.
    #[test]
    fn stored_names_are_recognised() {
        let stored: KnownTables = serde_json::from_str(r#"{"names":"oSrFburjQ+k"}"#).unwrap();
        assert!(stored.contains(&table("t1")) && stored.contains(&table("t2")));
        assert!(!stored.contains(&table("t3")));
        assert_eq!(
            stored.origin(RelationId(1), &table("t1")),
            OutboxOrigin::Streamed
        );

        let mut known = stored;
        known.update(
            &[(RelationId(1), table("t1"))],
            |_| true,
            1,
            GapBoundary::default(),
        );
        let written = serde_json::to_string(&known).unwrap();
        let known: KnownTables = serde_json::from_str(&written).unwrap();
        for (id, schema, expected) in [
            (1, "t1", OutboxOrigin::Streamed),
            (9, "t1", OutboxOrigin::Replaced),
            (9, "t2", OutboxOrigin::Dropped),
            (9, "t3", OutboxOrigin::New),
        ] {
            assert_eq!(known.origin(RelationId(id), &table(schema)), expected);
        }
    }
}
