//! Remembers what the transforms do to the topic and the headers of a table's events.

use std::collections::HashMap;
use std::sync::Arc;

use crate::convert::{ConvertError, Converter, Data};
use crate::model::{Header, TopicName};
use crate::router::{
    ChainError, Outline, Part, RecordHeader, RouteError, TransformChain, ValueKind,
};
use crate::translate::headers::{HeaderList, OLD_KEY_HEADER};
use crate::translate::pipeline::undecided_router;
use crate::translate::problem::TranslationFailure;
use crate::translate::selected::SelectedHeaders;

/// The maximum number of remembered effects. All are forgotten when it is reached.
const MAX_EFFECTS: usize = 10_000;

/// The chain's predictions for one table, which are exact because no transform needs a row's content.
pub(in crate::translate) struct Effects {
    pub(in crate::translate) chain: Arc<TransformChain>,
    pub(in crate::translate) source_topic: String,
    pub(in crate::translate) context_headers: Vec<Arc<str>>,
    /// The names of the headers that the router adds to every event.
    pub(in crate::translate) router_headers: Vec<Arc<str>>,
    pub(in crate::translate) known: HashMap<RoutedEvent, Arc<Effect>>,
}

/// What the transforms can know about an event, apart from its selected headers.
#[derive(PartialEq, Eq, Hash)]
pub(in crate::translate) struct RoutedEvent {
    pub(super) topic: Arc<TopicName>,
    pub(super) is_null: bool,
    pub(super) has_old_key: bool,
}

/// The effect of the transforms on such an event.
pub(in crate::translate) struct Effect {
    /// `None` if the event is dropped.
    pub(super) topic: Option<Arc<TopicName>>,
    /// The topic before the topic map, if that applies.
    pub(in crate::translate) unmapped_topic: Option<Arc<str>>,
    headers: Vec<(Arc<str>, HeaderValue)>,
    /// The names of the selected headers for which the effect holds.
    selected: Vec<Arc<str>>,
}

enum HeaderValue {
    /// An index into the event's headers: the old key, the context, the router's and the selected ones.
    Input(usize),
    Inserted(Option<Vec<u8>>),
}

impl Effects {
    pub(super) fn get(
        &mut self,
        event: RoutedEvent,
        selected: &SelectedHeaders,
        converter: &Converter,
    ) -> Result<Arc<Effect>, TranslationFailure> {
        if let Some(effect) = self.known.get(&event)
            && selected.names().eq(effect.selected.iter().map(|it| &**it))
        {
            return Ok(Arc::clone(effect));
        }

        let names = selected.names().map(Arc::from).collect();
        let effect = Arc::new(self.predict(&event, names, converter)?);

        // The names of selected headers come from the rows, so fewer of them are kept.
        let limit = MAX_EFFECTS / (1 + selected.names().map(str::len).sum::<usize>());
        if self.known.len() >= limit {
            self.known.clear();
        }
        self.known.insert(event, Arc::clone(&effect));
        Ok(effect)
    }

    fn predict(
        &self,
        event: &RoutedEvent,
        selected: Vec<Arc<str>>,
        converter: &Converter,
    ) -> Result<Effect, TranslationFailure> {
        // Each input header carries its index in place of a value.
        let old_key = event.has_old_key.then(|| Arc::from(OLD_KEY_HEADER));
        let names = old_key.iter().chain(&self.context_headers);
        let names = names.chain(&self.router_headers).chain(&selected);
        let mut inputs = names.zip(0..).map(|(name, index)| {
            let data = Data::Integer(index);
            RecordHeader::new(Arc::clone(name), Part { schema: None, data })
        });

        let mut change = Outline::new(&self.source_topic, ValueKind::Change);
        let initial_count = self.context_headers.len() + usize::from(event.has_old_key);
        change.headers.extend(inputs.by_ref().take(initial_count));
        let prediction = self.chain.predict(change, |outline| {
            outline.topic = Some(event.topic.as_str().into());
            outline.headers.extend(&mut inputs);
            if event.is_null {
                outline.value = ValueKind::Null;
            }
        });

        let prediction = prediction.map_err(|error| RouteError::Transforms(error.into()))?;
        if let Some(alias) = prediction.unsupported {
            return Err(RouteError::Transforms(ChainError::Unknown(alias)).into());
        }
        let topic = match prediction.topic() {
            _ if prediction.is_dropped => None,
            Some(topic) if prediction.is_routed && !prediction.outline.needs_content => {
                Some(Arc::new(self.chain.destination(topic.to_owned())?))
            }
            _ => return Err(undecided_router()),
        };

        let mut headers = Vec::new();
        for RecordHeader { name, value } in prediction.outline.headers {
            headers.push((name, HeaderValue::new(&value, converter)?));
        }
        Ok(Effect {
            topic,
            unmapped_topic: prediction.unmapped_topic,
            headers,
            selected,
        })
    }
}

impl HeaderValue {
    fn new(value: &Part, converter: &Converter) -> Result<Self, ConvertError> {
        Ok(match (&value.schema, &value.data) {
            (Some(schema), data) => Self::Inserted(converter.bytes(schema, data)?),
            (None, &Data::Integer(index)) => Self::Input(index.try_into().unwrap_or(usize::MAX)),
            (None, _) => Self::Inserted(None),
        })
    }
}

impl Effect {
    /// Returns the headers that remain of `input`, with those that the transforms add.
    pub(in crate::translate) fn headers<'a>(&'a self, input: &[Header<'a>]) -> HeaderList<'a> {
        let headers = self.headers.iter().map(|(name, value)| Header {
            name,
            value: match value {
                HeaderValue::Input(index) => input.get(*index).and_then(|input| input.value),
                HeaderValue::Inserted(bytes) => bytes.as_deref(),
            },
        });
        headers.collect()
    }
}
