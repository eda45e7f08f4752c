//! Restricts an automatic audit to the rows that fit its limits.
//!
//! The last rows before the stream resumed are preferred, because an advanced slot has skipped
//! those. Such a sample can show a loss, but never that nothing is missing. Of a table that is too
//! large to scan, only the end is read, or the recent partitions if its time column partitions it.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

use crate::model::{RelationId, TypeOid, Xid};
use crate::relay::audit::{AuditLimits, CLOCK_SKEW_MS, Omission, TIME_ZONE_MS};
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::Gap;
use crate::relay::replay::{Replay, SelectedRows};
use crate::source::postgres::{
    Database, PageSummary, RowReader, TableSize, dated_since, from_page, in_pages,
};
use crate::source::table::RowCondition;

/// Returns a condition for each table that is too large to be scanned, which selects its end.
pub(super) async fn find_tails(
    database: &Database,
    tables: &[&SelectedRows],
    gap: &Gap,
    limits: AuditLimits,
) -> Result<HashMap<RelationId, RowCondition>, Failure> {
    let ids: Vec<_> = tables.iter().map(|it| it.table.relation.id).collect();
    let sizes = TableSize::measure(database, &ids).await?;
    let first_pages = divide_scan(&sizes, limits.table_bytes);
    let tails = tables.iter().filter_map(|table| {
        let id = table.table.relation.id;
        let first_page = *first_pages.get(&id).filter(|page| **page > 0)?;
        // The newest partition can end before that page. The server skips the old ones instead.
        let is_pruned = sizes.get(&id)?.range_column == table.time_column;
        let recent = recent_rows(table, gap).filter(|_| is_pruned);
        Some((id, recent.unwrap_or_else(|| from_page(first_page))))
    });
    Ok(tails.collect())
}

/// Returns the first page to scan in each table. Large tables share what the small ones leave.
fn divide_scan(sizes: &HashMap<RelationId, TableSize>, mut bytes: u64) -> HashMap<RelationId, u64> {
    let bytes_from = |size: &TableSize, first: u64| {
        let pages = size.pages.iter().map(|count| count.saturating_sub(first));
        pages.sum::<u64>() * size.page_bytes
    };
    let mut tables: Vec<_> = sizes.iter().collect();
    tables.sort_by_key(|(_, size)| Reverse(bytes_from(size, 0)));
    let mut first_pages = HashMap::new();
    while let Some((id, size)) = tables.pop() {
        let share = bytes / (tables.len() as u64 + 1);
        let (mut first, mut end) = (0, u64::from(u32::MAX));
        while first < end {
            match first.midpoint(end) {
                middle if bytes_from(size, middle) <= share => end = middle,
                middle => first = middle + 1,
            }
        }
        bytes = bytes.saturating_sub(bytes_from(size, first));
        first_pages.insert(*id, first);
    }
    first_pages
}

/// Returns the condition for the rows that are not clearly older than the gap.
fn recent_rows(table: &SelectedRows, gap: &Gap) -> Option<RowCondition> {
    let name = table.time_column.as_ref()?;
    let mut columns = table.table.relation.columns.iter();
    let margin = match columns.find(|column| column.name == *name)?.type_oid {
        TypeOid::TIMESTAMPTZ => CLOCK_SKEW_MS,
        // Neither the column's time zone nor the session's is known.
        TypeOid::TIMESTAMP => 2 * TIME_ZONE_MS,
        _ => return None,
    };
    Some(dated_since(name, gap.since.time? - margin))
}

/// Restricts the selected rows to the limits, and returns the reason if any may be left out. The
/// rows are then read through `database`, from the snapshot in which they were measured.
/// Those just before transaction `end` are preferred.
pub(super) async fn restrict_to_limits(
    database: Database,
    rows: &mut Replay,
    gap: &Gap,
    end: Xid,
    may_be_older: bool,
    limits: AuditLimits,
) -> Result<Option<Omission>, Failure> {
    // The second session must not queue behind DDL that waits for the first.
    rows.reader.release_locks().await?;
    let mut tails = find_tails(&database, &Vec::from_iter(&rows.tables), gap, limits).await?;
    let mut omission = (!tails.is_empty()).then_some(Omission::TableBytes);
    for SelectedRows {
        table, selection, ..
    } in &mut rows.tables
    {
        selection
            .conditions
            .extend(tails.remove(&table.relation.id));
    }
    let reader = RowReader::begin_current(database).await?;
    // An older row cannot be judged missing, so it is read only if that can prove a definite gap.
    let mut skips_older = may_be_older && gap.is_tentative;
    let wanted =
        |table: &SelectedRows, skips_older| recent_rows(table, gap).filter(|_| skips_older);
    let sample = loop {
        let mut sample = Sample::default();
        for table in &rows.tables {
            let wanted = wanted(table, skips_older);
            let add = |page| sample.add(table.table.relation.id, page, limits);
            reader
                .for_each_page((&table.table, &table.selection), wanted.as_ref(), end, add)
                .await?;
        }
        omission = omission.or(sample.overflow);
        if sample.overflow.is_none() || !may_be_older {
            break sample;
        }
        // Proof is out of reach, and only a time column can show that a row is missing.
        rows.tables
            .retain(|table| recent_rows(table, gap).is_some());
        if skips_older {
            break sample;
        }
        skips_older = true;
    };
    let mut pages = HashMap::<u32, Vec<u32>>::new();
    for (_, Reverse(page), table) in sample.pages {
        pages.entry(table).or_default().push(page.number);
    }
    rows.tables.retain_mut(|table| {
        let Some(pages) = pages.get(&table.table.relation.id.0) else {
            return false;
        };
        let conditions = [
            pages.iter().min().map(|first| from_page((*first).into())),
            wanted(table, skips_older),
            sample.overflow.map(|_| in_pages(pages)),
        ];
        table
            .selection
            .conditions
            .extend(conditions.into_iter().flatten());
        true
    });
    rows.reader = Box::new(reader);
    Ok(omission.or(sample.has_older_rows.then_some(Omission::OlderRows)))
}

/// The pages with the lowest [`PageSummary::age`].
#[derive(Default)]
struct Sample {
    /// The age, summary and table of each page. The oldest is removed first.
    pages: BinaryHeap<(u32, Reverse<PageSummary>, u32)>,
    rows: usize,
    bytes: u64,
    has_older_rows: bool,
    /// The limit for which a page was removed.
    overflow: Option<Omission>,
}

impl Sample {
    fn add(&mut self, table: RelationId, page: PageSummary, limits: AuditLimits) {
        self.has_older_rows |= page.other_rows > 0;
        if page.rows == 0 {
            return;
        }
        self.rows += page.rows as usize;
        self.bytes += page.bytes;
        self.pages.push((page.age, Reverse(page), table.0));
        while (self.rows > limits.rows || self.bytes > limits.table_bytes)
            && let Some((_, Reverse(oldest), _)) = self.pages.pop()
        {
            self.overflow = Some(match self.rows > limits.rows {
                true => Omission::Memory,
                false => Omission::TableBytes,
            });
            self.rows -= oldest.rows as usize;
            self.bytes -= oldest.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sink::ReadLimits;

    #[test]
    fn large_tables_share_what_small_ones_leave() {
        let tables = [(0, vec![10]), (1, vec![500]), (2, vec![0, 300, 290])];
        let sizes = HashMap::from(tables.map(|(id, pages)| {
            (
                RelationId(id),
                TableSize {
                    pages,
                    page_bytes: 10,
                    range_column: None,
                },
            )
        }));
        for (bytes, expected) in [
            (11_000, [0, 0, 0]),
            (2100, [0, 400, 245]),
            (0, [10, 500, 300]),
        ] {
            let first_pages = divide_scan(&sizes, bytes);
            assert_eq!([0, 1, 2].map(|id| first_pages[&RelationId(id)]), expected);
        }
    }

    #[test]
    fn sample_keeps_the_newest_pages_that_fit() {
        for (rows, table_bytes, expected, overflow) in [
            (40, 400, &[0, 2, 1, 3][..], None),
            (29, 400, &[0, 2], Some(Omission::Memory)),
            (40, 100, &[0], Some(Omission::TableBytes)),
        ] {
            let topics = ReadLimits { max_bytes: 0 };
            let limits = AuditLimits {
                rows,
                row_bytes: 0,
                table_bytes,
                topics,
            };
            let mut sample = Sample::default();
            for (number, age) in (0..).zip([1, 5, 5, 9]) {
                let page = PageSummary {
                    number,
                    age,
                    rows: 10,
                    other_rows: 0,
                    bytes: 100,
                };
                sample.add(RelationId(number), page, limits);
            }
            let pages = sample.pages.into_sorted_vec();
            let numbers: Vec<_> = pages.iter().map(|(_, page, _)| page.0.number).collect();
            assert_eq!((&numbers[..], sample.overflow), (expected, overflow));
        }
    }
}
