//! The change envelope and its source block, as each version of Debezium lays them out.

use std::sync::Arc;

use crate::clock;
use crate::convert::{Data, Field, Kind, Schema, push_integer};
use crate::model::{ChangeOptions, DebeziumVersion, Lsn, TableName};
use crate::router::Part;
use crate::translate::event_row::ReplicationOrigin;
use crate::translate::position::{Position, SnapshotMarker};

/// The envelope of one table.
pub(super) struct EnvelopeFormat {
    pub(super) schema: Arc<Schema>,
    source: SourceFormat,
}

/// The source block of one table, or of logical decoding messages.
pub(super) struct SourceFormat {
    layout: Layout,
    version: String,
    topic_prefix: String,
    database: String,
    table: TableName,
}

/// The differences between versions that affect the values, and not only the schemas.
#[derive(Clone, Copy)]
struct Layout {
    /// Whether snapshot markers other than `true` and `last` exist.
    has_table_markers: bool,
    /// Whether `ts_us` and `ts_ns` exist.
    has_fine_times: bool,
    is_transaction_last: bool,
    has_origin: bool,
}

impl EnvelopeFormat {
    pub(super) fn new(
        name: Arc<str>,
        row: Schema,
        (topic_prefix, table): (&str, &TableName),
        options: &ChangeOptions,
    ) -> Self {
        let source = SourceFormat::new(topic_prefix, table.clone(), options);
        Self {
            schema: Arc::new(envelope_schema(name, row, options.version, source.layout)),
            source,
        }
    }

    /// Returns the envelope of an old and a new row, as of now.
    pub(super) fn wrap(
        &self,
        operation: &str,
        [before, after]: [Data; 2],
        position: &Position,
        origin: Option<&ReplicationOrigin>,
    ) -> Part {
        let nanos = i64::try_from(clock::unix_time().as_nanos()).unwrap_or(i64::MAX);
        let xid = Data::Integer(position.begin.xid.0.into());
        let mut values = vec![
            before,
            after,
            self.source.fill(position, xid, origin),
            Data::Null,
            operation.into(),
            Data::Integer(nanos / 1_000_000),
            Data::Integer(nanos / 1000),
            Data::Integer(nanos),
        ];

        self.source.layout.arrange_envelope(&mut values);
        Part::new(Arc::clone(&self.schema), Data::Struct(values))
    }
}

impl SourceFormat {
    pub(super) fn new(topic_prefix: &str, table: TableName, options: &ChangeOptions) -> Self {
        let version = options.version;
        Self {
            layout: Layout {
                has_table_markers: version.major >= 2,
                has_fine_times: version >= DebeziumVersion::new(2, 6),
                is_transaction_last: version < DebeziumVersion::new(2, 7),
                has_origin: version >= DebeziumVersion::new(3, 5),
            },
            version: format!("{version}.0.Final"),
            topic_prefix: topic_prefix.to_owned(),
            database: options.database.clone(),
            table,
        }
    }

    pub(super) fn schema(&self, version: DebeziumVersion) -> Schema {
        source_schema(version, self.layout)
    }

    /// Returns the block of the event at this position.
    pub(super) fn fill(
        &self,
        position: &Position,
        xid: Data,
        origin: Option<&ReplicationOrigin>,
    ) -> Data {
        let micros = position.begin.commit_time.unix_micros();
        let snapshot = match position.snapshot {
            None => Data::Null,
            Some(marker) if self.layout.has_table_markers || marker == SnapshotMarker::Last => {
                marker.as_str().into()
            }
            Some(_) => SnapshotMarker::Within.as_str().into(),
        };
        let (origin_name, origin_lsn) = match origin {
            Some(ReplicationOrigin { name, lsn }) => {
                (name.as_str().into(), Data::Integer(number(*lsn)))
            }
            None => (Data::Null, Data::Null),
        };

        let mut values = vec![
            self.version.as_str().into(),
            "postgresql".into(),
            self.topic_prefix.as_str().into(),
            Data::Integer(micros.div_euclid(1000)),
            snapshot,
            self.database.as_str().into(),
            sequence(position),
            Data::Integer(micros),
            Data::Integer(micros.saturating_mul(1000)),
            self.table.schema.as_str().into(),
            self.table.name.as_str().into(),
            xid,
            Data::Integer(number(position.lsn)),
            Data::Null,
            origin_name,
            origin_lsn,
        ];

        self.layout.arrange_source(&mut values);
        Data::Struct(values)
    }
}

impl Layout {
    /// Turns the fields or values of the latest version's envelope into this version's.
    fn arrange_envelope<T>(self, items: &mut Vec<T>) {
        const TRANSACTION: usize = 3;
        const TS_US: usize = 6;
        if !self.has_fine_times {
            items.truncate(TS_US);
        }
        if self.is_transaction_last {
            let transaction = items.remove(TRANSACTION);
            items.push(transaction);
        }
    }

    /// Turns the fields or values of the latest version's source block into this version's.
    fn arrange_source<T>(self, items: &mut Vec<T>) {
        const TS_US: usize = 7;
        const TS_NS: usize = 8;
        const ORIGIN: usize = 14;
        if !self.has_origin {
            items.truncate(ORIGIN);
        }
        if !self.has_fine_times {
            items.drain(TS_US..=TS_NS);
        }
    }
}

/// Returns the text of a JSON array with the previous transaction's end and the row's position.
fn sequence(position: &Position) -> Data {
    let mut text = Vec::with_capacity(48);
    match position.previous_end {
        Some(end) => {
            text.extend_from_slice(b"[\"");
            push_integer(&mut text, number(end));
            text.extend_from_slice(b"\",\"");
        }
        None => text.extend_from_slice(b"[null,\""),
    }
    push_integer(&mut text, number(position.lsn));
    text.extend_from_slice(b"\"]");
    Data::Text(String::from_utf8(text).unwrap_or_default())
}

const fn number(lsn: Lsn) -> i64 {
    lsn.offset().cast_signed()
}

fn envelope_schema(
    name: Arc<str>,
    mut row: Schema,
    version: DebeziumVersion,
    layout: Layout,
) -> Schema {
    row.optional = true;
    let mut fields = vec![
        field("before", row.clone()),
        field("after", row),
        field("source", source_schema(version, layout)),
        field("transaction", transaction_schema(version)),
        field("op", Schema::text()),
        field("ts_ms", Schema::optional(Kind::Int64)),
        field("ts_us", Schema::optional(Kind::Int64)),
        field("ts_ns", Schema::optional(Kind::Int64)),
    ];
    layout.arrange_envelope(&mut fields);

    Schema {
        name: Some(name),
        version: (version.major >= 2).then_some(if layout.has_fine_times { 2 } else { 1 }),
        ..Schema::required(Kind::Struct(fields.into()))
    }
}

fn source_schema(version: DebeziumVersion, layout: Layout) -> Schema {
    let markers = if version.major >= 3 {
        "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental"
    } else {
        "true,last,false,incremental"
    };
    let snapshot = Schema {
        parameters: vec![("allowed".into(), markers.to_owned())],
        default: Some("false".into()),
        ..Schema::optional(Kind::String).named("io.debezium.data.Enum", 1)
    };

    let mut fields = vec![
        field("version", Schema::text()),
        field("connector", Schema::text()),
        field("name", Schema::text()),
        field("ts_ms", Schema::required(Kind::Int64)),
        field("snapshot", snapshot),
        field("db", Schema::text()),
        field("sequence", Schema::optional(Kind::String)),
        field("ts_us", Schema::optional(Kind::Int64)),
        field("ts_ns", Schema::optional(Kind::Int64)),
        field("schema", Schema::text()),
        field("table", Schema::text()),
        field("txId", Schema::optional(Kind::Int64)),
        field("lsn", Schema::optional(Kind::Int64)),
        field("xmin", Schema::optional(Kind::Int64)),
        field("origin", Schema::optional(Kind::String)),
        field("origin_lsn", Schema::optional(Kind::Int64)),
    ];
    layout.arrange_source(&mut fields);

    Schema {
        name: Some("io.debezium.connector.postgresql.Source".into()),
        version: (version >= DebeziumVersion::new(3, 1)).then_some(1),
        ..Schema::required(Kind::Struct(fields.into()))
    }
}

pub(super) fn transaction_schema(version: DebeziumVersion) -> Schema {
    let fields = [
        field("id", Schema::text()),
        field("total_order", Schema::required(Kind::Int64)),
        field("data_collection_order", Schema::required(Kind::Int64)),
    ];
    let schema = Schema::optional(Kind::Struct(fields.into()));
    if version.major >= 2 {
        schema.named("event.block", 1)
    } else {
        schema
    }
}

pub(super) fn field(name: &str, schema: Schema) -> Field {
    Field {
        name: name.into(),
        schema,
    }
}
