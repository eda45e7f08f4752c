//! Selects the unlisted tables that a user may have expected to be sent.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;

use crate::driver::similar_names::{is_misspelling, is_similar};
use crate::model::{MatchError, TableKind, TableName, TableSelection};
use crate::source::table::directory::DirectoryEntry;

/// The reason why an unlisted table may be an outbox.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Resemblance {
    /// It inherits from this outbox, so the application sees its rows there.
    ChildOf(TableName),
    /// It inherits from this outbox, but the publication that stands for the list lacks it.
    UnpublishedChildOf(TableName),
    /// Its name is nearly this entry of `table.include.list`, which matches no table.
    NearUnmatchedEntry(String),
    /// Its name is nearly that of this outbox in the same schema.
    NearOutbox(TableName),
}

impl fmt::Display for Resemblance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ChildOf(outbox) | Self::UnpublishedChildOf(outbox) => {
                write!(f, "inherits from table {outbox}")
            }
            Self::NearUnmatchedEntry(entry) => {
                write!(f, "has nearly the name '{entry}', which matches no table")
            }
            Self::NearOutbox(outbox) => write!(f, "has nearly the name of table {outbox}"),
        }
    }
}

/// Returns the tables that are neither listed nor ignored, and resemble an outbox.
///
/// # Errors
/// Fails if a pattern exceeds the backtracking limit.
pub(super) fn find_resembling_tables(
    selection: &TableSelection,
    entries: &[DirectoryEntry],
) -> Result<BTreeMap<TableName, Resemblance>, MatchError> {
    let mut outboxes = HashSet::new();
    let mut unlisted = Vec::new();
    for entry in entries {
        match selection.kind_by_name(&entry.name)? {
            TableKind::Outbox => {
                outboxes.insert(&entry.name);
            }
            // A partition's rows count as those of its root.
            TableKind::Foreign if !entry.is_partition && !selection.is_ignored(&entry.name) => {
                unlisted.push(&entry.name);
            }
            _ => {}
        }
    }

    let family = Family::new(entries);
    let ancestors: HashSet<&TableName> = outboxes
        .iter()
        .flat_map(|outbox| family.ancestors(outbox))
        .collect();
    let names = ListedNames::new(selection, entries)?;

    let mut found = BTreeMap::new();
    for table in unlisted {
        let mut own_ancestors = family.ancestors(table).into_iter();
        let resemblance = match own_ancestors.find(|ancestor| outboxes.contains(ancestor)) {
            Some(outbox) => Some(Resemblance::ChildOf(outbox.clone())),
            // Whoever lists one partition, or one child, has left out the others on purpose.
            None if ancestors.contains(table) => None,
            None => names.find_near(table),
        };
        found.extend(resemblance.map(|resemblance| (table.clone(), resemblance)));
    }
    Ok(found)
}

/// Returns the tables that inherit from one of a publication's outboxes, and are neither in it nor ignored.
///
/// # Errors
/// Fails if a pattern exceeds the backtracking limit.
pub(super) fn find_unpublished_children(
    selection: &TableSelection,
    entries: &[DirectoryEntry],
    outboxes: &[TableName],
) -> Result<BTreeMap<TableName, Resemblance>, MatchError> {
    let outboxes: HashSet<&TableName> = outboxes.iter().collect();
    let family = Family::new(entries);

    let mut found = BTreeMap::new();
    for entry in entries {
        let table = &entry.name;
        if entry.is_partition || outboxes.contains(table) {
            continue;
        }

        // A child has all of its parent's columns.
        let mut ancestors = family.ancestors(table).into_iter();
        if let Some(outbox) = ancestors.find(|ancestor| outboxes.contains(ancestor))
            && !matches!(
                selection.kind(table, |_| true)?,
                TableKind::Foreign | TableKind::PassedOver(_)
            )
        {
            let resemblance = Resemblance::UnpublishedChildOf(outbox.clone());
            found.insert(table.clone(), resemblance);
        }
    }
    Ok(found)
}

/// The parents of each table that has any.
struct Family<'e>(HashMap<&'e TableName, Vec<&'e TableName>>);

impl<'e> Family<'e> {
    fn new(entries: &'e [DirectoryEntry]) -> Self {
        let mut parents = HashMap::<_, Vec<_>>::new();
        for entry in entries {
            if let Some(parent) = &entry.parent {
                parents.entry(&entry.name).or_default().push(parent);
            }
        }
        Self(parents)
    }

    /// Returns a table's ancestors, each before its own.
    fn ancestors(&self, table: &TableName) -> Vec<&'e TableName> {
        let mut ancestors = Vec::new();
        for parent in self.0.get(table).into_iter().flatten() {
            ancestors.push(*parent);
            ancestors.extend(self.ancestors(parent));
        }
        ancestors
    }
}

/// The names in `table.include.list` that may be misspelt.
struct ListedNames {
    unmatched_entries: Vec<String>,
    outboxes: Vec<TableName>,
}

impl ListedNames {
    fn new(selection: &TableSelection, entries: &[DirectoryEntry]) -> Result<Self, MatchError> {
        let tables = Vec::from_iter(entries.iter().map(|entry| &entry.name));
        let mut unmatched = selection.unmatched(&tables)?;
        unmatched.retain(|unmatched| unmatched.list == "table.include.list");

        // Without the router, a list can name business tables, such as `cart` beside an unlisted `card`.
        let mut outboxes = selection.named_outboxes()?;
        outboxes
            .retain(|table| selection.has_router() || table.name.to_lowercase().contains("outbox"));

        Ok(Self {
            unmatched_entries: Vec::from_iter(
                unmatched.into_iter().map(|unmatched| unmatched.entry),
            ),
            outboxes,
        })
    }

    fn find_near(&self, table: &TableName) -> Option<Resemblance> {
        let mut entries = self.unmatched_entries.iter();
        if let Some(entry) = entries.find(|entry| may_mean(entry, table)) {
            return Some(Resemblance::NearUnmatchedEntry(entry.clone()));
        }

        // A listed table that exists is less likely to be a mistake. Other services have outboxes too,
        // in their own schemas or under names such as `outbox_messages`.
        let is_near_outbox = |outbox: &&TableName| {
            outbox.schema.eq_ignore_ascii_case(&table.schema)
                && is_misspelling(&outbox.name, &table.name)
        };
        let outbox = self.outboxes.iter().find(is_near_outbox)?;
        Some(Resemblance::NearOutbox(outbox.clone()))
    }
}

/// Returns whether an entry is a misspelling of this table's name. It may also lack the schema, or have
/// a database's name or SQL's quotes.
fn may_mean(entry: &str, table: &TableName) -> bool {
    let text = entry.replace(['\\', '"', '`', '[', ']'], "");
    if text.contains(['*', '+', '?', '|', '(', '{']) {
        return false;
    }

    let mut parts = text.rsplit('.');
    let name = parts.next().unwrap_or_default().to_owned();
    let schema = parts.next().unwrap_or(&table.schema).to_owned();
    is_similar(&TableName { schema, name }, table)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{PatternList, TableFilter};

    fn table(text: &str) -> TableName {
        let (schema, name) = text.split_once('.').unwrap_or(("public", text));
        TableName {
            schema: schema.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Parses `name`, `child<parent` or `partition/root`.
    fn entry(text: &str) -> DirectoryEntry {
        match text.split_once(['<', '/']) {
            None => table(text).into(),
            Some((name, parent)) => DirectoryEntry {
                name: table(name),
                parent: Some(table(parent)),
                is_partition: text.contains('/'),
            },
        }
    }

    #[test]
    fn children_and_near_names_are_found_unless_listed_or_ignored() {
        for (list, tables, expected) in [
            (
                "public.outbox",
                "outbox a<outbox b<a orders c<orders",
                "a b",
            ),
            ("public.outbox,public.a", "outbox a<outbox b<a", "b"),
            ("public.outbox", "outbox ignored<outbox b<ignored", "b"),
            ("public.outbox", "outbox outbox_1/outbox", ""),
            (
                "public.outbox_1",
                "outbox outbox_1/outbox outbox_2/outbox",
                "",
            ),
            (
                "public.outbox",
                "outbox outboxes inbox outbox_messages billing.outbox",
                "outboxes",
            ),
            ("public.outbox_1", "outbox_1 outbox_2", ""),
            (
                "public.outbox,public.invoces",
                "outbox invoices orders",
                "invoices",
            ),
            (
                r"public\.outbox,public[.]invoces",
                "outbox invoices",
                "invoices",
            ),
            ("public.outbox,invoices", "outbox app.invoices", "invoices"),
            ("public.outbox", "app.outbox", "outbox"),
            ("shop.dbo.outbox", "dbo.outbox", "outbox"),
            ("public.outbox", "outbox_events", "outbox_events"),
            ("public.ignord", "ignored", ""),
            (r"tenant_.*\.outbox", "outbox", ""),
        ] {
            let selection = TableSelection::new(TableFilter::new(Some(list), None).unwrap())
                .without(PatternList::new("public.ignored").unwrap());
            let entries = Vec::from_iter(tables.split(' ').map(entry));

            let found = find_resembling_tables(&selection, &entries).unwrap();
            let names = Vec::from_iter(found.keys().map(|table| table.name.as_str()));
            assert_eq!(names.join(" "), expected, "{list}: {tables}");
        }
    }
}
