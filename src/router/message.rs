//! The `outboxd.message.*` options, which override parts of the event router's options.

use super::{Expression, ID_HEADER, Selector, TopicTemplate, TraceOptions};
use crate::model::name_adjustment::NameAdjustments;
use crate::model::{KeySource, MessageProperty, Naming};

/// The message options. `None` leaves that part of the record to the event router.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MessageOptions {
    pub(crate) topic: Option<TopicTemplate>,
    /// The source of routing keys, if the sink has them.
    pub(crate) routing_key: Option<RoutingKey>,
    pub(crate) key: Option<MessageKey>,
    pub(crate) value: Option<Selector>,
    pub(crate) headers: Option<Selector>,
    /// The column that identifies an event.
    pub(crate) id_column: Option<String>,
    /// The headers that have their own option, each with its computed column, or `None` to remove it.
    pub(crate) named_headers: Vec<(String, Option<String>)>,
    /// The columns that are added to each row, and that the other fields refer to by name.
    pub(crate) computed: Vec<ComputedColumn>,
    pub(crate) adjustments: NameAdjustments,
    /// Whether a transaction's updates are applied to the events that it has inserted.
    pub(crate) applies_updates: bool,
    /// The rules for routed topic names.
    pub(crate) naming: Naming,
    /// The source of message IDs, if the sink has them.
    pub(crate) id: Option<MessageId>,
    /// The source of the trace context, if the connector is configured for tracing.
    pub(crate) trace: Option<TraceOptions>,
    /// Whether Debezium's trace column causes a warning if it is not read.
    pub(crate) reports_trace_column: bool,
    /// Whether columns have their true values: NULL instead of a default, and times in UTC.
    pub(crate) is_own_mapping: bool,
}

/// The result of an expression, as a column of text that has its option's name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ComputedColumn {
    pub(crate) name: String,
    pub(crate) expression: Expression,
}

/// The value of `outboxd.servicebus.message.id`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageId {
    /// The event ID if it is random, and otherwise the digest. The option is not set.
    Default,
    /// The event ID, which the user has declared to be unique.
    Event,
    /// A digest of the event's origin and content.
    Digest,
}

impl MessageId {
    pub(crate) const OPTION: &str = "outboxd.servicebus.message.id";
}

/// The source of a message's routing key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RoutingKey {
    Constant(String),
    /// The computed column [`MessageOptions::ROUTING_KEY`].
    Computed,
    /// The topic after the transforms, before a fixed exchange or the topic map replaces it.
    Topic,
    /// The record key, as its converter writes it.
    RecordKey,
}

/// The value of `outboxd.message.key`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MessageKey {
    None,
    Selected(Selector),
}

impl MessageOptions {
    pub(crate) const TOPIC: &str = "outboxd.message.topic";
    /// Replaces [`Self::TOPIC`], and can be empty.
    pub(crate) const EXCHANGE: &str = "outboxd.rabbitmq.exchange";
    pub(crate) const ROUTING_KEY: &str = "outboxd.rabbitmq.routing.key";
    pub(crate) const KEY: &str = "outboxd.message.key";
    pub(crate) const VALUE: &str = "outboxd.message.value";
    pub(crate) const HEADERS: &str = "outboxd.message.headers";
    pub(crate) const ID: &str = "outboxd.message.id";
    pub(crate) const CORRELATION_ID: &str = "outboxd.message.correlation.id";
    pub(crate) const HEADER: &str = "outboxd.message.header.*";
    pub(crate) const PREFIX: &str = "outboxd.message.";
    /// The header that sinks with a correlation id take it from.
    pub(crate) const CORRELATION_HEADER: &str = "correlation-id";
    /// The options that fill a property, each of which is also the name of its computed column.
    pub(crate) const PROPERTIES: [(&str, MessageProperty); 5] = [
        (Self::ROUTING_KEY, MessageProperty::RoutingKey),
        ("outboxd.rabbitmq.expiration", MessageProperty::Expiration),
        ("outboxd.rabbitmq.priority", MessageProperty::Priority),
        ("outboxd.rabbitmq.reply.to", MessageProperty::ReplyTo),
        (
            "outboxd.rabbitmq.content.encoding",
            MessageProperty::ContentEncoding,
        ),
    ];

    /// The suggested key for keeping all events in order.
    pub(crate) const CONSTANT_KEY: &str = "'all'";

    /// Returns the property that an option fills.
    pub(crate) fn property(key: &str) -> Option<MessageProperty> {
        let mut properties = Self::PROPERTIES.into_iter();
        properties.find_map(|(option, property)| (option == key).then_some(property))
    }

    /// Returns whether the key is one of the options.
    pub(crate) fn is_option(key: &str) -> bool {
        key.starts_with(Self::PREFIX) || key == Self::EXCHANGE || Self::property(key).is_some()
    }

    /// Returns whether an option can name this header.
    pub(crate) fn is_header_name(name: &str) -> bool {
        !name.is_empty() && !name.starts_with("__outboxd.")
    }

    /// Returns the option that states the topic, which is also the name of its computed column.
    pub(crate) fn topic_option(&self) -> &'static str {
        let topic = self.topic.as_ref();
        topic.map_or(Self::TOPIC, TopicTemplate::option)
    }

    /// Returns whether a NULL route value stands for the empty name.
    pub(crate) fn accepts_null_route(&self) -> bool {
        self.topic.as_ref().is_some_and(TopicTemplate::accepts_null)
    }

    /// Returns whether none of the options is set.
    pub(crate) fn is_empty(&self) -> bool {
        let has_part = self.topic.is_some() || self.key.is_some() || self.value.is_some();
        let has_headers = self.headers.is_some() || !self.named_headers.is_empty();
        !has_part && !has_headers && self.id_column.is_none() && self.computed.is_empty()
    }

    /// Returns the expression of a computed column.
    pub(crate) fn expression(&self, column: &str) -> Option<&Expression> {
        let column = self.computed.iter().find(|it| it.name == column);
        column.map(|it| &it.expression)
    }

    /// Returns whether a record can do without a computed column, because that fills only a header
    /// or a property which neither identifies nor routes the event.
    pub(crate) fn is_dispensable(&self, column: &str) -> bool {
        let mut headers = self.named_headers.iter();
        column == Self::HEADERS
            || Self::property(column)
                .is_some_and(|property| property != MessageProperty::RoutingKey)
            || headers.any(|(name, source)| name != ID_HEADER && source.as_deref() == Some(column))
    }

    /// Returns whether an option sets or removes this header.
    pub(crate) fn names_header(&self, name: &str) -> bool {
        self.named_headers.iter().any(|(it, _)| it == name)
    }

    /// Returns whether the `id` header has the text of the id column, in any case. Only then can a
    /// record be traced to its row by that header.
    pub(crate) fn sends_id_column(&self) -> bool {
        let Some((_, column)) = self.named_headers.iter().find(|(it, _)| it == ID_HEADER) else {
            return true;
        };
        let source = column
            .as_ref()
            .and_then(|it| self.expression(it)?.as_column());
        source.is_some() && source == self.id_column.as_deref()
    }

    /// Returns the key's expression, unless the key is a whole column or there is none.
    pub(crate) fn key_expression(&self) -> Option<Expression> {
        let field = || Expression::parse(Self::KEY, &self.key_field()?.to_string()).ok();
        self.expression(Self::KEY).cloned().or_else(field)
    }

    /// Returns the key's selector if the key is a JSON field.
    pub(crate) fn key_field(&self) -> Option<&Selector> {
        match &self.key {
            Some(MessageKey::Selected(selector)) if selector.is_field() => Some(selector),
            _ => None,
        }
    }

    /// Returns the value's selector if the value is a JSON field.
    pub(crate) fn value_field(&self) -> Option<&Selector> {
        self.value.as_ref().filter(|selector| selector.is_field())
    }

    /// Returns the selectors of the trace context and state. Their columns are optional.
    pub(crate) fn trace_selectors(&self) -> impl Iterator<Item = &Selector> {
        self.trace.iter().flat_map(TraceOptions::selectors)
    }

    pub(crate) fn key_source(&self) -> KeySource {
        match (&self.key, self.key_field()) {
            (Some(MessageKey::None), _) => KeySource::None,
            (_, Some(selector)) => KeySource::Field(selector.path.clone()),
            (_, None) => KeySource::Column,
        }
    }
}
