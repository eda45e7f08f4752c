//! Compares the order in which the connector would have sent the delivered rows with the offsets of
//! the worker's records.
//!
//! A worker's retries and threads also reorder some records. A difference therefore counts if another
//! column explains it, if the table does not record the order, or if it is frequent.

use std::cmp::Reverse;
use std::collections::HashSet;

use super::evidence::{WorkerEvidence, WrittenAt};
use super::verdict::{Reason, WorkerVerdict};
use crate::model::{MappingOptions, quantity};
use crate::relay::sampler::SampledRow;
use crate::router::MessageOptions;
use crate::source::poll::{ColumnRole, ColumnUse};
use crate::source::table::survey::ColumnKind;

/// Two rows, by their indexes, in the order of their records within one partition.
type Pair = (usize, usize);

/// The rows whose records are known, and the connector's order of them.
struct Orders<'o> {
    evidence: &'o WorkerEvidence<'o>,
    /// The order columns before the first that is neither a number nor a time.
    leading: Vec<usize>,
    /// In the connector's order.
    rows: Vec<&'o SampledRow>,
    pairs: Vec<Pair>,
    same_key_pairs: Vec<Pair>,
}

fn is_sequential(column: &ColumnUse) -> bool {
    column.is_time() || column.kind == ColumnKind::Integer
}

fn position(row: &SampledRow, columns: &[usize]) -> Vec<Option<i128>> {
    columns.iter().map(|column| row.number(*column)).collect()
}

fn count_reversed(pairs: &[Pair]) -> usize {
    pairs
        .iter()
        .filter(|(first, second)| first > second)
        .count()
}

impl<'o> Orders<'o> {
    fn new(evidence: &'o WorkerEvidence<'o>) -> Self {
        let order = &evidence.rehearsal.order;
        let is_leading = |index: &usize| {
            evidence
                .rehearsal
                .columns
                .get(*index)
                .is_some_and(is_sequential)
        };
        let leading = Vec::from_iter(order.iter().copied().take_while(is_leading));

        // With a leading column, the server has sorted the sample, so its collation breaks the ties.
        let unsorted = if leading.is_empty() { &order[..] } else { &[] };
        let mut placed = Vec::from_iter(evidence.placed().enumerate());
        placed.sort_by_cached_key(|&(age, (row, written))| {
            // The marks have erased the order of writing, which the worker is taken to have kept.
            let is_kept = evidence.rehearsal.has_write_order && !leading.is_empty();
            let others = unsorted
                .iter()
                .map(|column| (row.number(*column), row.text(*column)));
            (
                position(row, &leading),
                Vec::from_iter(others),
                is_kept.then_some(written.offset),
                Reverse(age),
            )
        });
        let (rows, places): (Vec<&SampledRow>, Vec<&WrittenAt>) =
            placed.into_iter().map(|(_, entry)| entry).unzip();

        let mut pairs = Vec::new();
        let mut same_key_pairs = Vec::new();
        for (first, earlier) in places.iter().enumerate() {
            for (second, later) in places.iter().enumerate() {
                if earlier.offset < later.offset
                    && earlier.partition == later.partition
                    && earlier.topic == later.topic
                {
                    pairs.push((first, second));
                    if earlier.key.is_some() && earlier.key == later.key {
                        same_key_pairs.push((first, second));
                    }
                }
            }
        }
        Self {
            evidence,
            leading,
            rows,
            pairs,
            same_key_pairs,
        }
    }

    fn positions(&self, columns: &[usize]) -> Vec<Vec<Option<i128>>> {
        self.rows.iter().map(|row| position(row, columns)).collect()
    }

    /// Returns whether a value such as a UUID decides between rows that tie in the leading columns.
    fn has_arbitrary_ties(&self) -> bool {
        let rehearsal = self.evidence.rehearsal;
        let is_decided = rehearsal.has_write_order && !self.leading.is_empty();
        !is_decided && self.leading.len() < rehearsal.order.len()
    }

    /// Returns the pairs of one key whose order only such a value decides.
    fn tied_pairs(&self) -> Vec<Pair> {
        let positions = self.positions(&self.leading);
        let is_tied = |(first, second): &Pair| {
            self.has_arbitrary_ties() && positions.get(*first) == positions.get(*second)
        };
        self.same_key_pairs
            .iter()
            .copied()
            .filter(is_tied)
            .collect()
    }

    fn has_tied_pending_rows(&self) -> bool {
        let mut seen = HashSet::new();
        let mut places = self
            .evidence
            .pending()
            .filter_map(|row| Some((row.record()?.key.as_ref()?, position(row, &self.leading))));
        self.has_arbitrary_ties() && places.any(|place| !seen.insert(place))
    }

    /// Returns the order columns that reverse the fewest pairs, unless they reverse more than `limit`.
    fn find_better(&self, pairs: &[Pair], limit: usize, kept: &[usize]) -> Option<String> {
        let usable = self.evidence.columns().filter(|(index, column)| {
            is_sequential(column)
                && (column.is_application_data() || column.role == ColumnRole::DueTime)
                && self
                    .rows
                    .iter()
                    .copied()
                    .chain(self.evidence.pending())
                    .all(|row| row.text(*index).is_some())
        });
        let candidates = usable.flat_map(|(index, _)| {
            let others = Vec::from_iter(kept.iter().copied().filter(|other| *other != index));
            [
                vec![index],
                [&others[..], &[index]].concat(),
                [vec![index], others].concat(),
            ]
        });

        let scored = candidates.map(|columns| {
            let positions = self.positions(&columns);
            let count_wrong = |pairs: &[Pair]| {
                pairs
                    .iter()
                    .filter(|(first, second)| positions.get(*first) >= positions.get(*second))
                    .count()
            };
            (
                count_wrong(pairs),
                count_wrong(&self.pairs),
                columns.len(),
                columns,
            )
        });
        let (_, _, _, best) = scored.min().filter(|(wrong, ..)| *wrong <= limit)?;

        let columns = best
            .iter()
            .filter_map(|index| self.evidence.rehearsal.columns.get(*index));
        Some(Vec::from_iter(columns.map(|column| column.name.as_str())).join(","))
    }
}

fn with_fix(text: String, better: Option<String>) -> Reason {
    let option = MappingOptions::ORDER_BY;
    match better {
        Some(columns) => Reason {
            text,
            lines: vec![(option, columns)],
        },
        None => Reason::from(format!(
            "{text} No line can be derived, because no column is known to give the worker's order. Name a column \
             that the database numbers in {option}, after adding one if necessary."
        )),
    }
}

/// Returns the first order column if it is the key, a type, a document, always NULL or set on delivery.
/// A topic's records can be in perfect order of such a column, which says nothing about later rows.
fn find_meaningless_order<'e>(
    evidence: &WorkerEvidence<'e>,
    key: Option<&str>,
) -> Option<&'e ColumnUse> {
    let order = &evidence.rehearsal.order;
    let index = *order.first()?;
    let column = evidence.rehearsal.columns.get(index)?;

    let is_key = key == Some(column.name.as_str()) && order.len() > 1;
    let is_marked = match column.role {
        ColumnRole::Delivered => true,
        ColumnRole::Claim | ColumnRole::Bookkeeping => column.is_time() || column.mark.is_some(),
        _ => false,
    };

    let delivered = evidence.recent().map(|sent| &sent.row);
    let rows = Vec::from_iter(delivered.chain(evidence.pending()));
    let values: HashSet<&str> = rows.iter().filter_map(|row| row.text(index)).collect();
    let is_unset = values.is_empty() && !rows.is_empty();
    let is_document = values.iter().any(|value| value.starts_with('{'));
    let is_type = column.role == ColumnRole::Event
        && evidence.created != Some(index)
        && !is_sequential(column)
        && values.len() * 2 < rows.len();

    (is_key || is_marked || is_unset || is_document || is_type).then_some(column)
}

/// `key` is the name of the key's column, if several rows can have the same key.
pub(super) fn judge(evidence: &WorkerEvidence<'_>, key: Option<&str>, verdict: &mut WorkerVerdict) {
    let name = evidence.name;
    let orders = Orders::new(evidence);

    if let Some(column) = find_meaningless_order(evidence, key) {
        let text = format!(
            "outboxd would send the rows of {name} in order of {}, which does not say when they were written.",
            column.name
        );
        let better = orders.find_better(&orders.pairs, orders.pairs.len() / 10, &[]);
        return verdict
            .blockers
            .push(with_fix(text, better.filter(|_| !orders.pairs.is_empty())));
    }

    let is_unordered = orders.leading.is_empty() && orders.has_arbitrary_ties() && key.is_some();
    if orders.tied_pairs().is_empty() && (is_unordered || orders.has_tied_pending_rows()) {
        let text = format!(
            "The order columns of {name} do not tell which of some rows with one key comes first, \
             and no records show what the worker does."
        );
        verdict.doubts.push(with_fix(text, None));
    }

    if orders.pairs.is_empty() {
        return verdict.not_compared.push(format!(
            "the order of {name}, because no two of its records were found in one partition"
        ));
    }
    verdict.compared.push(format!(
        "the order of {name} with the offsets of {}, which include {} with the same key",
        quantity(orders.rows.len(), "record", "records"),
        quantity(orders.same_key_pairs.len(), "pair", "pairs")
    ));
    judge_offsets(&orders, verdict);
}

/// Reports a key that keeps no two events in order. `key` is as for [`judge`].
pub(super) fn judge_key(
    evidence: &WorkerEvidence<'_>,
    key: Option<&str>,
    can_be_constant: bool,
    verdict: &mut WorkerVerdict,
) {
    let rows = evidence
        .recent()
        .map(|sent| &sent.row)
        .chain(evidence.pending());
    let records = Vec::from_iter(rows.filter_map(SampledRow::record));
    let mut keys = records.iter().filter_map(|record| record.key.as_ref());
    let mut seen = HashSet::new();
    if key.is_some() && (records.len() < 2 || keys.any(|key| !seen.insert(key))) {
        return;
    }

    let option = MessageOptions::KEY;
    let fact = format!(
        "No two {}rows of {} share a key, and outboxd guarantees order only within a key.",
        if key.is_some() { "sampled " } else { "" },
        evidence.name
    );
    if evidence.placed().next().is_some() {
        // The keys and partitions have been compared with the worker's.
        verdict.notes.push(format!(
            "{fact} Make sure that no consumer relies on the order of the table: later rows overtake a rejected one."
        ));
    } else if can_be_constant {
        verdict.doubts.push(Reason {
            text: format!(
                "{fact} If consumers rely on the worker's order, set {option} to an entity's id, or use this \
                 constant. It changes no message, but events are then sent one at a time, and a rejected one holds \
                 back all later ones."
            ),
            lines: vec![(option, MessageOptions::CONSTANT_KEY.to_owned())],
        });
    } else {
        verdict.doubt(format!(
            "{fact} Compare {option} with the key or session id that the worker sends, and make sure that no \
             consumer relies on the order of the table."
        ));
    }
}

fn judge_offsets(orders: &Orders<'_>, verdict: &mut WorkerVerdict) {
    let describe = |pairs: &[Pair], scope: &str| {
        format!(
            "outboxd would reverse the worker's order for {} of {} of rows of {} {scope}.",
            count_reversed(pairs),
            quantity(pairs.len(), "pair", "pairs"),
            orders.evidence.name
        )
    };
    let find_better =
        |pairs: &[Pair]| orders.find_better(pairs, count_reversed(pairs) / 4, &orders.leading);
    let is_frequent = |pairs: &[Pair]| count_reversed(pairs) * 5 > pairs.len();

    let pairs = &orders.same_key_pairs;
    if count_reversed(pairs) > 0 {
        let text = describe(pairs, "with the same key");
        let better = find_better(pairs);
        if better.is_some() || is_frequent(&orders.tied_pairs()) {
            return verdict.blockers.push(with_fix(text, better));
        }
        if is_frequent(pairs) {
            return verdict.doubts.push(with_fix(text, None));
        }
        verdict
            .notes
            .push(text + " No column explains that, so the worker has probably retried them.");
    }

    if is_frequent(&orders.pairs) {
        let text = describe(&orders.pairs, "in one partition");
        match find_better(&orders.pairs) {
            Some(better) => verdict.blockers.push(with_fix(text, Some(better))),
            None => verdict
                .notes
                .push(text + " outboxd guarantees only the order within a key."),
        }
    }
}
