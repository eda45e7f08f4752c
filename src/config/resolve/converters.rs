//! Resolves the key, value and header converters and the type handling modes.

use super::{ConfigReader, avro};
use crate::config::raw::effect::avro_vendor;
use crate::convert::{
    BinaryMode, Converter, ConverterError, DecimalFormat, DecimalMode, HstoreMode, IntervalMode,
    Modes, Options, Role, TimeMode,
};
use crate::model::DatabaseKind;

const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
const SIMPLE_HEADER_CONVERTER: &str = "org.apache.kafka.connect.storage.SimpleHeaderConverter";

/// The [`Converter`] beside an Avro converter. It serialises nothing, but asks for the same column
/// metadata and schema options. A variant of its own would repeat JSON's arm in every match.
const AVRO_STAND_IN: Converter = Converter::Json {
    schemas: true,
    decimal: DecimalFormat::Base64,
    replace_nulls: true,
};

/// Resolves the converters. A role without a converter sends text unchanged. If a worker or a
/// Connect converter is configured, headers use Connect's default converter
/// (`WorkerConfig.HEADER_CONVERTER_CLASS_DEFAULT`).
pub(super) fn options(
    reader: &mut ConfigReader<'_>,
    has_messages: bool,
    sends_changes: bool,
) -> Option<Options> {
    let is_set = |key: &str| reader.text(key).is_some();
    let uses_connect_defaults =
        reader.raw().has_worker() || is_set("key.converter") || is_set("value.converter");
    let header_default = uses_connect_defaults.then_some(SIMPLE_HEADER_CONVERTER);
    let has_heartbeats = reader
        .text("heartbeat.interval.ms")
        .is_some_and(|it| it != "0");
    let non_bytes = (has_heartbeats.then_some("heartbeats"))
        .or(has_messages.then_some("logical decoding messages"))
        .or(sends_changes.then_some("change events"));

    // A change event is a structure, which cannot be sent unchanged.
    let default = sends_changes.then_some(JSON_CONVERTER);
    let key = converter(reader, (Role::Key, "key.converter"), default, non_bytes);
    let value = converter(reader, (Role::Value, "value.converter"), default, non_bytes);
    let header = (Role::Header, "header.converter");
    let header = converter(reader, header, header_default, Some("headers"));
    let modes = modes(reader);
    Some(Options {
        key: key?,
        value: value?,
        header: header?,
        modes: modes?,
    })
}

/// Resolves the modes that control how certain types are represented before conversion.
fn modes(reader: &mut ConfigReader<'_>) -> Option<Modes> {
    // Debezium's MySQL connector has no mode that sends a TIME in milliseconds by default.
    let adaptive = match reader.raw().source().database() {
        DatabaseKind::MySql => TimeMode::AdaptiveTimeMicroseconds,
        _ => TimeMode::Adaptive,
    };
    let time = reader.choice(
        "time.precision.mode",
        &[
            ("adaptive", Ok(adaptive)),
            (
                "adaptive_time_microseconds",
                Ok(TimeMode::AdaptiveTimeMicroseconds),
            ),
            ("connect", Ok(TimeMode::Connect)),
            ("isostring", Ok(TimeMode::IsoString)),
            ("microseconds", Ok(TimeMode::Microseconds)),
            ("nanoseconds", Ok(TimeMode::Nanoseconds)),
            (
                "structured",
                Err("use another mode, and adapt consumers that read dates or times"),
            ),
        ],
    );
    let decimal = reader.choice(
        "decimal.handling.mode",
        &[
            ("precise", Ok(DecimalMode::Precise)),
            ("double", Ok(DecimalMode::Double)),
            ("string", Ok(DecimalMode::String)),
        ],
    );
    let binary = reader.choice(
        "binary.handling.mode",
        &[
            ("bytes", Ok(BinaryMode::Bytes)),
            ("base64", Ok(BinaryMode::Base64)),
            ("base64-url-safe", Ok(BinaryMode::Base64UrlSafe)),
            ("hex", Ok(BinaryMode::Hex)),
        ],
    );
    let hstore = reader.choice(
        "hstore.handling.mode",
        &[("json", Ok(HstoreMode::Json)), ("map", Ok(HstoreMode::Map))],
    );
    let interval = reader.choice(
        "interval.handling.mode",
        &[
            ("numeric", Ok(IntervalMode::Numeric)),
            ("string", Ok(IntervalMode::String)),
        ],
    );
    Some(Modes {
        time: time?,
        decimal: decimal?,
        binary: binary?,
        hstore: hstore?,
        interval: interval?,
    })
}

/// Resolves one converter. `non_bytes` names data that would reach a delegate with any table.
fn converter(
    reader: &mut ConfigReader<'_>,
    (role, key): (Role, &str),
    default: Option<&str>,
    non_bytes: Option<&str>,
) -> Option<Converter> {
    let Some(class) = reader.text(key).or(default) else {
        return Some(Converter::plain(role));
    };
    // The name of the binary converter in Debezium 1.x.
    let class = match class {
        "io.debezium.converters.ByteBufferConverter" => {
            "io.debezium.converters.BinaryDataConverter"
        }
        class => class,
    };
    let class_key = avro::effective_key(reader, key);
    if avro_vendor(reader.raw(), &class_key).is_some() {
        return Some(match class_key == key {
            true => AVRO_STAND_IN,
            false => Converter::BinaryData {
                delegate: Some(Box::new(AVRO_STAND_IN)),
            },
        });
    }
    let property = |name: &str| {
        let value = reader.configured_value(&format!("{key}.{name}"));
        value.map(str::to_owned)
    };
    let error = match Converter::from_class(role, class, &property) {
        Ok(converter) => return Some(converter),
        Err(error) => error,
    };
    match &error {
        ConverterError::Property { property, .. } => {
            let key = format!("{class_key}.{property}");
            reader.report_invalid(&key, &error, "or remove this option");
        }
        ConverterError::UnknownClass { .. } if class_key != key => {
            let message = format!(
                "the converter {} is not supported",
                reader.display_value(&class_key)
            );
            let Some(data) = non_bytes else {
                let message =
                    format!("{message}, so only binary columns can be sent, which bypass it");
                reader.warning(&class_key, message, "remove this option");
                return Some(Converter::BinaryData { delegate: None });
            };
            let remedy = "use JsonConverter as the delegate if their consumers can read JSON, or do without them";
            reader.problem(&class_key, format!("{message}, and {data} need it"), remedy);
        }
        ConverterError::UnknownClass { class } => {
            let message = format!(
                "the converter '{class}' is not supported: {}",
                consequence(role, class)
            );
            let remedy = "another converter writes different bytes, which today's consumers cannot read: \
                 change them first, or keep this connector on Debezium";
            reader.report_invalid(&class_key, &message, remedy);
        }
        ConverterError::HeadersOnly => {
            reader.report_invalid(&class_key, &error, "or remove this option");
        }
    }
    None
}

/// Describes what would happen to consumers if a supported converter replaced this one.
fn consequence(role: Role, class: &str) -> &'static str {
    let name = class.to_ascii_lowercase();
    if role == Role::Header && name.contains("avro") {
        "headers cannot be Avro; use SimpleHeaderConverter, StringConverter or JsonConverter for them"
    } else if name.contains("protobuf") {
        "without it, consumers that expect a Protobuf message with a schema ID would fail to \
         deserialise every record; if the payload column already holds those bytes, BinaryDataConverter sends them \
         unchanged"
    } else if name.contains("cloudevents") {
        "without it, consumers would receive the bare payload, without the CloudEvents envelope and its \
         id, source and type attributes"
    } else if name.contains("jsonschema") || name.contains("extjson") {
        "without it, consumers that expect JSON with the ID of a registered JSON Schema would fail to \
         deserialise every record"
    } else {
        "outboxd has StringConverter, JsonConverter, ByteArrayConverter, BinaryDataConverter and AvroConverter"
    }
}
