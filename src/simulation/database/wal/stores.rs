//! The places in which the connector of the simulated PostgreSQL stores its state.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Postgres;
use super::state::State;
use crate::model::short_digest;
use crate::simulation::broker::OffsetRecord;
use crate::simulation::fault::Fault;
use crate::simulation::milestone::Milestone;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Store {
    #[default]
    Publication,
    EmptyPublication,
    Topic,
}

impl Store {
    pub(super) const ALL: [Self; 3] = [Self::Publication, Self::EmptyPublication, Self::Topic];
}

/// What there is besides the publication's comment, which is in the catalog.
#[derive(Default)]
pub(super) struct Stores {
    pub(super) empty_publication: String,
    /// The last value of each key in the offsets topic.
    topic: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) last_written: Store,
}

impl State {
    /// Returns what a new process would read in a store.
    pub(super) fn text_in(&self, store: Store) -> String {
        match store {
            Store::Publication => self.catalog.comment.clone(),
            Store::EmptyPublication => self.stores.empty_publication.clone(),
            Store::Topic => self.text_in_topic(),
        }
    }

    pub(super) fn stored_text(&self) -> String {
        self.text_in(self.stores.last_written)
    }

    fn text_in_topic(&self) -> String {
        let [state, amendment] = ["state", "amendment"].map(|kind| {
            let prefix = format!("[\"outboxd {kind} of {}\"", self.slot_name);
            let mut records = self.stores.topic.iter();
            let record = records.find(|(key, _)| key.starts_with(prefix.as_bytes()));
            record.map_or(Value::Null, |(_, value)| {
                serde_json::from_slice(value).unwrap()
            })
        });
        let text = |entry: &Value| entry["state"].as_str().unwrap_or_default().to_owned();

        let revision = state["revision"].as_u64().unwrap_or(0);
        let digest = u32::from_be_bytes(short_digest(&format!("{revision} {}", text(&state))));
        text(if amendment["amends"] == digest {
            &amendment
        } else {
            &state
        })
    }

    pub(super) fn set_comment(&mut self, comment: String) {
        self.catalog.comment = comment;
        self.on_written(Store::Publication);
    }

    /// Returns `false` if the comment has changed.
    pub(super) fn replace_empty_publication(&mut self, old: Option<&str>, new: &str) -> bool {
        if old != Some(self.stores.empty_publication.as_str()) {
            return false;
        }

        new.clone_into(&mut self.stores.empty_publication);
        self.on_written(Store::EmptyPublication);
        true
    }

    fn on_written(&mut self, store: Store) {
        let former = std::mem::replace(&mut self.stores.last_written, store);
        if self.world.options.has_second_store() {
            let text = self.stored_text();
            self.world.record(format_args!("{store:?}"), text);

            let has_gap = |store| !self.open_gaps_in(store).is_empty();
            if store == Store::Topic && has_gap(store) {
                self.world.on_reached("broker", Milestone::GapInTopic);
            }
            if former != store && has_gap(former) && has_gap(store) {
                self.world.on_reached("database", Milestone::MovedGap);
            }
        }
        self.on_state_stored();
    }

    /// Gives the publication to the connector's role, or takes it away. This is like a change of the role:
    /// `ALTER PUBLICATION` would also start an audit, which would excuse most losses.
    pub(super) fn change_owner(&mut self) {
        self.catalog.is_owned = !self.catalog.is_owned;

        let actor = format_args!("publication owned={}", self.catalog.is_owned);
        self.world.on_effect(actor, Fault::NewOwner);
    }
}

impl OffsetRecord for Postgres {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.state.lock().stores.topic.get(key).cloned()
    }

    fn set(&self, key: &[u8], value: &[u8]) {
        let mut state = self.state.lock();
        state.stores.topic.insert(key.to_vec(), value.to_vec());
        state.on_written(Store::Topic);
    }

    fn searchable(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.state.lock().stores.topic.clone()
    }
}
