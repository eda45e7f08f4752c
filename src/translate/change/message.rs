//! Makes Debezium's record of a logical decoding message (`LogicalDecodingMessageMonitor`).

use std::sync::Arc;

use super::format::{SourceFormat, field, transaction_schema};
use crate::clock;
use crate::convert::{self, BinaryMode, Data, Field, Kind, Schema};
use crate::model::{ChangeOptions, DebeziumVersion, TableName};
use crate::router::{ConnectRecord, Part, TransformChain};
use crate::translate::event_row::ReplicationOrigin;
use crate::translate::position::Position;

/// The topic and schemas of a connector's messages.
pub(in crate::translate) struct MessageFormat {
    topic: Arc<str>,
    key_schema: Arc<Schema>,
    value_schema: Arc<Schema>,
    source: SourceFormat,
    has_transaction: bool,
    binary_mode: BinaryMode,
}

impl MessageFormat {
    pub(in crate::translate) fn new(
        topic_prefix: &str,
        options: &ChangeOptions,
        converters: &convert::Options,
    ) -> Self {
        let version = options.version;
        let no_table = TableName {
            schema: String::new(),
            name: String::new(),
        };
        let source = SourceFormat::new(topic_prefix, no_table, options);

        let binary_mode = choose_binary_mode(converters);
        let content = match binary_mode {
            BinaryMode::Bytes => Kind::Bytes,
            BinaryMode::Base64 | BinaryMode::Base64UrlSafe | BinaryMode::Hex => Kind::String,
        };
        let prefix = field("prefix", Schema::optional(Kind::String));
        let message = vec![prefix.clone(), field("content", Schema::optional(content))];

        let has_transaction = version.major >= 3;
        let mut value = vec![
            field("op", Schema::text()),
            field("ts_ms", Schema::optional(Kind::Int64)),
            field("source", source.schema(version)),
        ];
        if has_transaction {
            value.push(field("transaction", transaction_schema(version)));
        }
        value.push(field("message", structure("Message", message, version)));

        Self {
            topic: TransformChain::message_topic(topic_prefix).into(),
            key_schema: Arc::new(structure("MessageKey", vec![prefix], version)),
            value_schema: Arc::new(structure("MessageValue", value, version)),
            source,
            has_transaction,
            binary_mode,
        }
    }

    /// Returns a message's record, as of now. Unlike a change's, it has no context headers.
    pub(in crate::translate) fn record(
        &self,
        prefix: &str,
        content: &[u8],
        mut position: Position,
        origin: Option<&ReplicationOrigin>,
    ) -> ConnectRecord {
        let xid = if position.is_in_transaction() {
            Data::Integer(position.begin.xid.0.into())
        } else {
            // Debezium counts such a message as its own commit.
            position.previous_end = Some(position.lsn);
            Data::Null
        };

        let millis = i64::try_from(clock::unix_time().as_millis()).unwrap_or(i64::MAX);
        let mut value = vec![
            "m".into(),
            Data::Integer(millis),
            self.source.fill(&position, xid, origin),
        ];
        if self.has_transaction {
            value.push(Data::Null);
        }
        let content = self.binary_mode.represent(content.to_vec());
        value.push(Data::Struct(vec![prefix.into(), content]));

        let key = Data::Struct(vec![prefix.into()]);
        ConnectRecord::new(
            Arc::clone(&self.topic),
            Part::new(Arc::clone(&self.key_schema), key),
            Part::new(Arc::clone(&self.value_schema), Data::Struct(value)),
        )
    }
}

/// Returns the configured mode, unless the converter would write a placeholder for the content
/// (rule R20). It does that to the bytes in any structure that it writes as Java's text.
fn choose_binary_mode(converters: &convert::Options) -> BinaryMode {
    let any_structure = Schema::required(Kind::Struct([].into()));
    let is_java_text = converters.value.placeholder(&any_structure).is_some();

    match converters.modes.binary {
        BinaryMode::Bytes if is_java_text => BinaryMode::Base64,
        mode => mode,
    }
}

fn structure(name: &str, fields: Vec<Field>, version: DebeziumVersion) -> Schema {
    Schema {
        name: Some(format!("io.debezium.connector.postgresql.{name}").into()),
        version: (version.major >= 2).then_some(1),
        ..Schema::required(Kind::Struct(fields.into()))
    }
}
