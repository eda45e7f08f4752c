//! The key and value of heartbeat records (`io.debezium.schema.SchemaFactory`).

use super::{Data, Field, Kind, Schema};

/// Returns the schema of the key.
pub fn key() -> Schema {
    single_field_schema("ServerNameKey", "serverName", Kind::String)
}

/// Returns the key, which identifies the connector by its `topic.prefix`.
pub fn key_of(topic_prefix: &str) -> Data {
    Data::Struct(vec![topic_prefix.into()])
}

/// Returns the schema of the value.
pub fn value() -> Schema {
    single_field_schema("Heartbeat", "ts_ms", Kind::Int64)
}

/// Returns the value for a heartbeat at `millis` milliseconds since the Unix epoch.
pub fn value_at(millis: i64) -> Data {
    Data::Struct(vec![Data::Integer(millis)])
}

fn single_field_schema(name: &str, field: &str, kind: Kind) -> Schema {
    let field = Field {
        name: field.into(),
        schema: Schema::required(kind),
    };
    Schema::required(Kind::Struct([field].into()))
        .named(&format!("io.debezium.connector.common.{name}"), 1)
}
