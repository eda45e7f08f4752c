//! What follows from Debezium's router options together with outboxd's message options.

use super::{ComputedColumn, MessageKey, MessageOptions, RouteError, RouterSettings};
use crate::model::{SentTimes, TopicName, ZoneSetting};

impl RouterSettings {
    /// Returns the topic for a route value. If `route.topic.regex` does not match the entire value,
    /// the value itself is the topic, without any prefix.
    ///
    /// # Errors
    /// Returns an error if matching fails or the topic name is invalid.
    pub(crate) fn topic_for(&self, route_value: &str) -> Result<TopicName, RouteError> {
        self.route.topic_for(&self.message, route_value)
    }

    /// Returns the template or replacement that forms topic names, as configured.
    pub(crate) fn topic_pattern(&self) -> String {
        self.route.topic_pattern(&self.message)
    }

    /// Returns the message options.
    pub(crate) fn message(&self) -> &MessageOptions {
        &self.message
    }

    /// Applies the message options. The name of a column that is no longer needed becomes empty.
    pub(crate) fn set_message(&mut self, message: MessageOptions) {
        if let Some(topic) = &message.topic {
            self.route_column = topic.column().unwrap_or_default().to_owned();
            self.unnamed.route = false;
        }
        if let Some(key) = &message.key {
            self.key_column = match key {
                MessageKey::None => String::new(),
                MessageKey::Selected(selector) => selector.column.clone(),
            };
            self.unnamed.key = false;
        }
        if let Some(value) = &message.value {
            self.payload_column.clone_from(&value.column);
            self.unnamed.payload = false;
        }
        if let Some(id) = &message.id_column {
            self.id_column.clone_from(id);
            self.unnamed.id = false;
        }
        self.message = message.into();
    }

    /// Returns whether every event has the same topic, so that there is no route column.
    pub(crate) fn has_fixed_topic(&self) -> bool {
        self.part_columns().route.is_none()
    }

    /// Returns the columns that are converted to UTC if they hold local times: those of any
    /// expression, and with outboxd's own mapping also those that are sent whole.
    pub(crate) fn sent_times(&self, setting: ZoneSetting) -> SentTimes {
        let mut times = SentTimes::new(setting);
        for ComputedColumn { expression, .. } in &self.message.computed {
            times.has_whole_row |= expression.is_whole_row();
            let columns = expression.selectors().map(|selector| &selector.column);
            times.columns.extend(columns.cloned());
        }

        if self.message.is_own_mapping {
            let parts = [&self.id_column, &self.key_column, &self.payload_column];
            let placed = self.placements.iter().map(|placement| &placement.column);
            let columns = placed.chain(parts).chain(&self.timestamp_column);
            times.columns.extend(columns.cloned());
        }
        times
    }

    /// Returns the columns for the topic, key, value and selected headers.
    pub(crate) fn part_columns(&self) -> PartColumns<'_> {
        let message = self.message();
        let headers = message.headers.as_ref();
        PartColumns {
            route: match &message.topic {
                None => Some((&self.route_column, "route.by.field")),
                Some(topic) => topic.column().map(|name| (name, topic.option())),
            },
            key: match &message.key {
                None => Some((&self.key_column, "table.field.event.key")),
                Some(MessageKey::Selected(key)) => Some((&key.column, key.option)),
                Some(MessageKey::None) => None,
            },
            payload: match &message.value {
                None => (&self.payload_column, "table.field.event.payload"),
                Some(value) => (&value.column, value.option),
            },
            headers: headers.map(|headers| (headers.column.as_str(), headers.option)),
            computed: &message.computed,
        }
    }
}

/// A column's name and the option that specifies it.
type ConfiguredColumn<'o> = (&'o str, &'static str);

/// The column for each part of a record. `None` means that the part needs no column.
pub(crate) struct PartColumns<'o> {
    pub(crate) route: Option<ConfiguredColumn<'o>>,
    pub(crate) key: Option<ConfiguredColumn<'o>>,
    pub(crate) payload: ConfiguredColumn<'o>,
    pub(crate) headers: Option<ConfiguredColumn<'o>>,
    computed: &'o [ComputedColumn],
}

impl<'o> PartColumns<'o> {
    /// Returns the table's columns that are needed. A column can occur more than once.
    pub(crate) fn iter(&self) -> impl Iterator<Item = ConfiguredColumn<'o>> + use<'o> {
        let columns = [self.key, Some(self.payload), self.route, self.headers];
        let computed = self.computed;
        let columns = columns.into_iter().flatten();
        let inputs = computed.iter().flat_map(|it| it.expression.selectors());
        columns
            .filter(move |(name, _)| computed.iter().all(|it| it.name != *name))
            .chain(inputs.map(|it| (it.column.as_str(), it.option)))
    }
}
