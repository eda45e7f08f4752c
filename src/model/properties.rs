//! The parts of a message that Kafka's records do not have.

/// The most bytes in a property of RabbitMQ.
const MAX_BYTES: usize = 255;
/// Ten years, which is the longest expiry that RabbitMQ accepts.
const MAX_EXPIRATION_MILLIS: u64 = 315_360_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageProperty {
    /// Takes the place of the `id` header as the broker's message ID.
    MessageId,
    RoutingKey,
    Expiration,
    Priority,
    ReplyTo,
    ContentEncoding,
}

impl MessageProperty {
    /// Returns a value as text, or why a message cannot have it. The reason never quotes the value.
    pub(crate) fn validate(self, value: &[u8]) -> Result<&str, String> {
        let name = self.name();
        let text = std::str::from_utf8(value)
            .ok()
            .filter(|text| !text.contains('\0'));
        let text = text.ok_or_else(|| format!("the {name} is not text"))?;

        let is_at_most = |limit| text.parse().is_ok_and(|number: u64| number <= limit);
        let requirement = match self {
            _ if text.len() > MAX_BYTES => "at most 255 bytes long",
            Self::Expiration if !is_at_most(MAX_EXPIRATION_MILLIS) => {
                "a whole number of milliseconds, up to ten years"
            }
            Self::Priority if !is_at_most(u8::MAX.into()) => "a whole number from 0 to 255",
            _ => return Ok(text),
        };
        Err(format!("the {name} must be {requirement}"))
    }

    const fn name(self) -> &'static str {
        match self {
            Self::MessageId => "message id",
            Self::RoutingKey => "routing key",
            Self::Expiration => "expiration",
            Self::Priority => "priority",
            Self::ReplyTo => "reply-to address",
            Self::ContentEncoding => "content encoding",
        }
    }
}

/// The properties that a record has. Neither converters nor transforms apply to them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Properties(Vec<(MessageProperty, Box<[u8]>)>);

impl Properties {
    pub(crate) const NONE: &Self = &Self(Vec::new());

    /// Returns a set with at most this property.
    pub(crate) fn only(property: MessageProperty, value: Option<&[u8]>) -> Self {
        let mut properties = Self::default();
        properties.set(property, value);
        properties
    }

    pub(crate) fn get(&self, property: MessageProperty) -> Option<&[u8]> {
        self.iter()
            .find_map(|(other, value)| (other == property).then_some(value))
    }

    /// Replaces a property. An empty value removes it, like a missing one.
    pub(crate) fn set(&mut self, property: MessageProperty, value: Option<&[u8]>) {
        self.0.retain(|(other, _)| *other != property);
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            self.0.push((property, value.into()));
        }
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (MessageProperty, &[u8])> {
        self.0.iter().map(|(property, value)| (*property, &**value))
    }

    pub(crate) fn routing_key(&self) -> &[u8] {
        self.get(MessageProperty::RoutingKey).unwrap_or_default()
    }

    pub(super) fn size(&self) -> usize {
        self.iter().map(|(_, value)| value.len()).sum()
    }
}
