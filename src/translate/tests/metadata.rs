//! Tests for the schemas of records after `SetSchemaMetadata`.

use super::*;
use crate::model::{
    AvroConverter, Framing, RegistryApi, RegistryOptions, SchemaMetadata, SchemaSelection,
    SubjectNaming, SubjectStrategy,
};
use crate::router::SetSchemaMetadata;

const WITH_SCHEMAS: Converter = Converter::Json {
    schemas: true,
    decimal: DecimalFormat::Base64,
    replace_nulls: true,
};
const MESSAGE: &str = r#"{"id":7,"kind":"paid","content":"{\"a\":1}"}"#;

/// Returns a configuration that names the key's schema `Id` and the value's `shop.Order`.
fn renamed(is_expanded: bool, placement: &str) -> TranslatorConfig<'static> {
    let mut config = config(["orders", "id", "content", ""]);
    config.router.placements = parse_placements(placement).unwrap();
    (config.converters.key, config.converters.value) = (WITH_SCHEMAS, WITH_SCHEMAS);
    config.expansion = is_expanded.then(Expansion::default);
    for (is_key, name) in [(true, "Id"), (false, "shop.Order")] {
        let metadata = SchemaMetadata {
            name: Some(name.into()),
            version: Some(2),
        };
        let transform = Transform::SetMetadata(SetSchemaMetadata::new(is_key, metadata));
        Arc::make_mut(&mut config.chain)
            .steps
            .push(transform.into());
    }
    config
}

fn events() -> [Event<'static>; 2] {
    let message = EventMessage {
        prefix: "outbox",
        content: MESSAGE.as_bytes(),
        origin: None,
    };
    [row(Some(r#"{"a":1}"#)), Event::Message(message)]
}

#[test]
fn outermost_json_schemas_are_renamed() {
    for (is_expanded, placement) in [
        (false, "kind:header"),
        (true, "kind:header"),
        (true, "kind:envelope"),
    ] {
        let translator = &mut translator(renamed(is_expanded, placement));
        for event in events() {
            let record = describe(translator, &event);
            assert!(
                record.contains(r#""name":"Id","version":2},"payload":7}|"#),
                "{record}"
            );
            assert!(
                record.contains(r#""name":"shop.Order","version":2},"payload":"#),
                "{record}"
            );
            assert_eq!(record.matches("shop.Order").count(), 1);
        }
    }
}

#[test]
fn avro_record_and_its_subject_take_the_new_name() {
    for selection in [SchemaSelection::Register, SchemaSelection::Latest(None)] {
        let mut config = renamed(true, "kind:envelope");
        config.avro.value = Some(Arc::new(AvroConverter {
            is_key: false,
            is_delegate: false,
            registry: RegistryOptions {
                api: RegistryApi::Confluent,
                urls: Vec::new(),
                current: Arc::default(),
                headers: Vec::new(),
                trusted: None,
                identity: None,
                proxy: None,
                renewal: None,
            },
            subjects: SubjectNaming {
                strategy: SubjectStrategy::Record,
                group: None,
                artifact: None,
            },
            selection,
            framing: Framing::FourBytes,
            uses_content_id: false,
            normalizes: false,
            is_strict: false,
            is_apicurio_3: false,
            schema_properties: Default::default(),
        }));
        let translator = &mut translator(config);
        for event in events() {
            let result = translator.translate(&event, Position::outside_wal());
            let Err(TranslationFailure::Unresolved(schema)) = result else {
                panic!("the schema should be requested");
            };
            assert_eq!(schema.request.subject.name, "shop.Order");
            assert!(schema.request.schema.contains(r#""connect.version":2"#));
        }
    }
}
