//! Tests for the exchange and the routing key.

use super::*;
use crate::router::{ComputedColumn, Expression, RoutingKey, TopicMap};

/// Returns a configuration with these templates, as the resolver builds it.
fn addressed(exchange: &str, routing_key: &str) -> TranslatorConfig<'static> {
    let mut config = config(["unused", "id", "id", ""]);
    let topic = TopicTemplate::parse_option(MessageOptions::EXCHANGE, exchange, Naming::RabbitMq);
    let topic = topic.unwrap();
    let routing_key = Expression::parse(MessageOptions::ROUTING_KEY, routing_key).unwrap();
    let expressions = topic.computed().cloned().into_iter().chain([routing_key]);
    let computed = expressions.map(|expression| ComputedColumn {
        name: expression.option.to_owned(),
        expression,
    });
    let message = MessageOptions {
        computed: computed.collect(),
        topic: Some(topic),
        routing_key: Some(RoutingKey::Computed),
        naming: Naming::RabbitMq,
        ..config.router.message().clone()
    };
    config.router.set_message(message);
    Arc::make_mut(&mut config.chain).set_naming(Naming::RabbitMq);
    // The converters do not apply to a routing key.
    (config.converters.key, config.converters.header) = (JSON, JSON);
    config
}

/// Returns `exchange|routing key`, or `None` for a poison event.
fn address(translator: &mut EventTranslator, event: &Event<'_>) -> Option<String> {
    let record = translator.translate(event, Position::outside_wal()).ok()?;
    let record = record.unwrap();
    let key = String::from_utf8_lossy(record.properties.routing_key());
    Some(format!("{}|{key}", record.topic))
}

#[test]
fn null_is_the_empty_name_unless_it_is_only_a_part() {
    for (exchange, routing_key, expected) in [
        ("Shop:{kind}", "{kind|upper}.{id}", Some("Shop:paid|PAID.7")),
        ("", "{kind}", Some("|paid")),
        ("''", "", Some("|")),
        ("{content}", "{content}", Some("|")),
        ("{content|lower}", "{content->a}", Some("|")),
        ("a.{content}", "", None),
        ("{kind}.{content}", "", None),
        ("a", "a.{content}", None),
    ] {
        let mut translator = translator(addressed(exchange, routing_key));
        let address = address(&mut translator, &row(None));
        assert_eq!(address.as_deref(), expected, "{exchange} {routing_key}");
    }
}

#[test]
fn logical_message_has_the_same_address_as_a_row() {
    let config = addressed("{content|lower}", "{kind}.{id}");
    let message = Event::Message(EventMessage {
        prefix: "outbox",
        content: br#"{"id":7,"kind":"paid"}"#,
        origin: None,
    });
    let mut translator = translator(config);
    assert_eq!(address(&mut translator, &message).unwrap(), "|paid.7");
    assert_eq!(translator.raw_routing_key(&message).unwrap(), b"paid.7");
}

#[test]
fn event_without_a_record_keeps_its_routing_key() {
    let mut translator = translator(addressed("a.{content}", "{kind}"));
    assert_eq!(address(&mut translator, &row(None)), None);
    assert_eq!(translator.raw_routing_key(&row(None)).unwrap(), b"paid");
}

#[test]
fn debezium_routing_keys_survive_a_fixed_exchange_and_a_redirect() {
    let name = |name: &str| TopicName::new(name).unwrap();
    for (source, expected) in [
        (RoutingKey::Constant("a".to_owned()), "a"),
        (RoutingKey::Topic, "shop.paid"),
        (RoutingKey::RecordKey, "7"),
    ] {
        let fixed = TransformChain::default().with_topic_map(TopicMap::to_one(name("fixed")));
        for (chain, exchange) in [(TransformChain::default(), "shop.paid"), (fixed, "fixed")] {
            let mut config = config(["shop.{kind}", "id", "id", ""]);
            let mut message = config.router.message().clone();
            message.routing_key = Some(source.clone());
            config.router.set_message(message);
            config.chain = Arc::new(chain);
            let mut translator = translator(config);
            let sent = address(&mut translator, &row(None));
            assert_eq!(sent, Some(format!("{exchange}|{expected}")));
            translator.redirect(Some(name("other")));
            let sent = address(&mut translator, &row(None));
            assert_eq!(sent, Some(format!("other|{expected}")));
        }
    }
}
