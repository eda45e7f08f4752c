//! Compares the records in Kafka with the rows that the application committed.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::support::topic::Record;

/// What the application wants to happen to a row. Its name is the event type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// To be sent in the order of its key.
    Immediate,
    /// To be sent once it is due, during the run. It has no place in the order of its key.
    Scheduled,
    /// Not due until after the run.
    Postponed,
    /// Given up by the application's former worker.
    Abandoned,
}

impl Kind {
    pub fn name(self) -> String {
        format!("{self:?}")
    }

    pub fn from_name(name: &str) -> Self {
        match name {
            "Immediate" => Self::Immediate,
            "Scheduled" => Self::Scheduled,
            "Postponed" => Self::Postponed,
            "Abandoned" => Self::Abandoned,
            _ => panic!("unknown event type {name}"),
        }
    }

    fn is_deliverable(self) -> bool {
        matches!(self, Self::Immediate | Self::Scheduled)
    }

    fn final_status(self) -> &'static str {
        match self {
            Self::Immediate | Self::Scheduled => "SENT",
            Self::Postponed => "NEW",
            Self::Abandoned => "FAILED",
        }
    }
}

/// A committed row at the end of the run.
pub struct Row {
    pub id: String,
    pub key: String,
    pub kind: Kind,
    pub payload: String,
    pub created_micros: i64,
    pub due_millis: Option<i64>,
    pub status: String,
    pub has_sent_at: bool,
}

impl Row {
    fn matches(&self, record: &Record) -> bool {
        record.key.as_deref() == Some(self.key.as_bytes())
            && record.value.as_deref() == Some(self.payload.as_bytes())
            && record.header("eventType") == Some(self.kind.name())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Anomaly {
    Missing,
    /// The event was rolled back, abandoned or postponed, but was sent.
    Unexpected,
    /// The broker received the event before it was due.
    Early,
    /// A copy has the wrong key, value or type.
    Altered,
    /// The first copy follows a later event of its key, or is in another partition.
    OutOfOrder,
    /// The row's state columns do not have their expected final values.
    WrongMark,
}

const ANOMALIES: [(Anomaly, &str); 6] = [
    (Anomaly::Missing, "missing"),
    (Anomaly::Unexpected, "unexpected"),
    (Anomaly::Early, "early"),
    (Anomaly::Altered, "altered"),
    (Anomaly::OutOfOrder, "out of order"),
    (Anomaly::WrongMark, "wrongly marked"),
];

#[derive(Default)]
pub struct Verdict {
    deliverable: usize,
    pub duplicates: usize,
    /// The ids of the events that have each anomaly.
    anomalies: BTreeMap<Anomaly, Vec<String>>,
}

impl Verdict {
    /// Judges the records, which must be in order within each partition and have the broker's
    /// timestamps.
    pub fn new(rows: &[Row], records: &[Record]) -> Self {
        let mut verdict = Self::default();
        let by_id: HashMap<&str, &Row> = rows.iter().map(|row| (&*row.id, row)).collect();
        let mut received = HashSet::new();
        // The partition and the latest creation time of each key.
        let mut latest: HashMap<&str, (i32, i64)> = HashMap::new();
        for record in records {
            let id = record.id();
            let Some(row) = by_id.get(&*id).filter(|row| row.kind.is_deliverable()) else {
                verdict.add_if(true, Anomaly::Unexpected, &id);
                continue;
            };
            verdict.add_if(!row.matches(record), Anomaly::Altered, &id);
            verdict.add_if(record.timestamp < row.due_millis, Anomaly::Early, &id);
            if !received.insert(&row.id) {
                verdict.duplicates += 1;
            } else if row.kind == Kind::Immediate {
                let (partition, created) = latest.entry(&row.key).or_insert((record.partition, 0));
                let is_misplaced = *partition != record.partition || row.created_micros <= *created;
                verdict.add_if(is_misplaced, Anomaly::OutOfOrder, &id);
                *created = row.created_micros.max(*created);
            }
        }
        for row in rows {
            let is_deliverable = row.kind.is_deliverable();
            verdict.deliverable += usize::from(is_deliverable);
            let is_missing = is_deliverable && !received.contains(&row.id);
            verdict.add_if(is_missing, Anomaly::Missing, &row.id);
            let is_wrong =
                row.status != row.kind.final_status() || row.has_sent_at != is_deliverable;
            verdict.add_if(is_wrong, Anomaly::WrongMark, &row.id);
        }
        verdict
    }

    fn add_if(&mut self, is_found: bool, anomaly: Anomaly, id: &str) {
        if is_found {
            let ids = self.anomalies.entry(anomaly).or_default();
            ids.push(id.to_owned());
        }
    }

    fn count(&self, anomaly: Anomaly) -> usize {
        self.anomalies.get(&anomaly).map_or(0, Vec::len)
    }

    /// Returns the violations found. Duplicates are allowed.
    pub fn violations(&self, requires_order: bool) -> Vec<String> {
        let is_violation = |(anomaly, _): &(Anomaly, &str)| {
            self.count(*anomaly) > 0 && (requires_order || *anomaly != Anomaly::OutOfOrder)
        };
        let found = ANOMALIES.into_iter().filter(is_violation);
        found
            .map(|(anomaly, label)| format!("{} {label}", self.count(anomaly)))
            .collect()
    }

    /// Returns the first ids of each anomaly.
    pub fn examples(&self) -> String {
        let describe = |(anomaly, ids): (&Anomaly, &Vec<String>)| {
            format!("{anomaly:?}: {}\n", ids[..ids.len().min(5)].join(", "))
        };
        self.anomalies.iter().map(describe).collect()
    }
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} events", self.deliverable)?;
        for (anomaly, label) in ANOMALIES {
            write!(f, ", {label} {}", self.count(anomaly))?;
        }
        write!(f, ", duplicates {}", self.duplicates)
    }
}

#[test]
fn each_kind_of_violation_is_detected() {
    use Kind::{Abandoned, Immediate, Postponed, Scheduled};

    fn record(row: &Row) -> Record {
        let header = |name: &str, value: String| (name.to_owned(), Some(value.into_bytes()));
        Record {
            topic: "events".to_owned(),
            partition: 0,
            offset: 0,
            key: Some(row.key.clone().into_bytes()),
            value: Some(row.payload.clone().into_bytes()),
            headers: vec![
                header("id", row.id.clone()),
                header("eventType", row.kind.name()),
            ],
            timestamp: Some(100),
        }
    }
    /// Replaces the value with what a `bytea` looks like if it is taken for text.
    fn encode_as_hex(record: &mut Record) {
        let bytes = record.value.iter().flatten();
        let digits: Vec<String> = bytes.map(|byte| format!("{byte:02x}")).collect();
        record.value = Some(format!("\\x{}", digits.concat()).into_bytes());
    }
    let row = |(number, kind): (i64, Kind)| Row {
        id: number.to_string(),
        key: "k".to_owned(),
        kind,
        payload: format!("payload {number}"),
        created_micros: number,
        due_millis: (kind == Scheduled).then_some(100),
        status: kind.final_status().to_owned(),
        has_sent_at: kind.is_deliverable(),
    };
    type Change = fn(&mut Vec<Row>, &mut Vec<Record>);
    let cases: [(Change, &str); 15] = [
        (|_, _| {}, ""),
        (|rows, sent| sent.push(record(&rows[1])), ""),
        (|_, sent| drop(sent.remove(1)), "1 missing"),
        (|rows, _| drop(rows.remove(1)), "1 unexpected"),
        (|rows, sent| sent.push(record(&rows[3])), "1 unexpected"),
        (|rows, sent| sent.push(record(&rows[4])), "1 unexpected"),
        (|_, sent| sent[2].timestamp = Some(99), "1 early"),
        (|_, sent| sent[0].value = None, "1 altered"),
        (|_, sent| encode_as_hex(&mut sent[0]), "1 altered"),
        // A correct first copy does not excuse a wrong duplicate.
        (
            |rows, sent| {
                sent.push(record(&rows[1]));
                encode_as_hex(&mut sent[3]);
            },
            "1 altered",
        ),
        (|_, sent| sent[0].key = None, "1 altered"),
        (|_, sent| sent.swap(0, 1), "1 out of order"),
        (|_, sent| sent[1].partition = 1, "1 out of order"),
        (|rows, _| rows[1].status = "NEW".into(), "1 wrongly marked"),
        (|rows, _| rows[3].has_sent_at = true, "1 wrongly marked"),
    ];
    for (index, (change, expected)) in cases.into_iter().enumerate() {
        let kinds = [Scheduled, Immediate, Immediate, Postponed, Abandoned];
        let mut rows: Vec<Row> = (1..).zip(kinds).map(row).collect();
        let mut sent = [1, 2, 0].map(|index| record(&rows[index])).to_vec();
        change(&mut rows, &mut sent);
        let violations = Verdict::new(&rows, &sent).violations(true);
        assert_eq!(violations.join(", "), expected, "case {index}");
    }
}
