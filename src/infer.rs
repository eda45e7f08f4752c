//! Infers a table's mapping from its survey. Nothing here accesses a database.
//!
//! - `search` finds the outbox among the tables, and `frameworks` recognises known ones.
//! - `words`, `definition`, `field` and `table` read the evidence, and `classify` gives each column
//!   its `role`.
//! - `status`, `mark` and `state` find what records delivery, and `clock` how times are stored.
//! - `leftovers` completes the mark, and `schedule` finds due times by their values.
//! - `lease` finds a worker's claims, and `workers` tells the marks of several workers apart.
//! - `pending`, `due`, `failure`, `order`, `message`, `encoding` and `trace` write the remaining
//!   options.
//! - `topic` compares the columns with the names of the existing topics, and `exchange` finds
//!   RabbitMQ's exchange and routing key.
//! - `document` does the same for a Cosmos DB container.
//! - `setting` is a line of the result, written with `syntax` and `dialect`.
//!
//! | Inference | Evidence |
//! |---|---|
//! | Table | A framework's table or a name with `outbox`, then names such as `domain_events`, then event columns. Dead-letter, inbox and archive tables come last. |
//! | Mode | Polling if a column may record delivery. Otherwise the log, unless the table has attempts, due times or leases; then `--delete-delivered` or `--mode log` is required. |
//! | Pending and delivered rows | The words in column names and status values, enum labels, `CHECK` constraints, defaults, partial indexes, and how sampled values coincide with other marks |
//! | Due time and lease | Names such as `available_at`, `next_retry_at` and `locked_until`. Any other time that the rows appear to wait for is a question. |
//! | Claimed rows | A status such as `PROCESSING`, or an unknown status with a lease. Without a lease time, the claim starts at a time such as `updated_at`. |
//! | Several workers | A status, a flag and a time are one worker's mark if they are named alike, and do not each have a partial index. |
//! | Time zone | `utc` in a name or default, the newest sampled time, the server's zone |
//! | Order | A column that the server numbers, otherwise the creation time and a version. On MySQL and SQL Server, the user is asked if a random key follows at most whole seconds. |
//! | Topic | Existing topics that are named after a column's values. Otherwise a guess: a `topic`, `destination` or `queue` column as it is, `DATABASE.{aggregate_type}.events` or `DATABASE.events` |
//! | Key | A partition key or aggregate id, otherwise the only `<entity>_id` column. Otherwise the user is asked or warned: a constant if the key is not sent, or else the event id |
//! | Converters | None, unless a key or payload is neither text nor bytes. A payload in a large object is refused. |
//! | Headers | The type and correlation columns, the trace context, and the members of a JSON column of headers or metadata |
//!
//! Where the evidence is missing or conflicts, an option is left as a question: for example, if no
//! row shows the status for delivered rows, two values may both mean pending, or a pending row has
//! had so many attempts that its worker may have given up on it.

mod classify;
mod clock;
mod definition;
pub(crate) mod dialect;
pub(crate) mod document;
mod due;
mod encoding;
mod exchange;
mod failure;
mod field;
pub(crate) mod frameworks;
mod ignored;
mod lease;
mod leftovers;
mod mark;
mod message;
mod order;
mod pending;
pub(crate) mod records;
mod role;
mod schedule;
pub(crate) mod search;
pub(crate) mod setting;
mod state;
mod status;
mod syntax;
mod table;
#[cfg(test)]
mod tests;
mod topic;
mod trace;
mod words;
mod workers;

use self::clock::Clocks;
use self::dialect::SqlFlavour;
pub(crate) use self::exchange::choose_exchange;
use self::field::SurveyedField;
use self::message::MessageColumns;
pub(crate) use self::message::{Addressing, HEADER_PREFIX};
use self::role::InferredRole;
use self::setting::Setting;
pub(crate) use self::setting::{
    DELIVERED_OPTION, DUE_OPTION, KEEP_OPTION, ON_DELIVERED_OPTION, PENDING_OPTION,
};
use self::state::StateColumns;
pub(crate) use self::status::Meaning;
use self::syntax::QuerySyntax;
pub(crate) use self::table::CandidateTable;
use crate::model::{ColumnType, TypeOid};
use crate::router::MessageOptions;
use crate::source::table::survey::{ColumnKind, SurveyColumn};

/// What happens to a polled row once it is delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disposal {
    Mark,
    Delete,
}

/// The options that build a container's messages.
pub(crate) struct MessageMapping {
    pub(crate) settings: Vec<Setting>,
    /// What the user must know about the messages, such as the properties that are not sent.
    pub(crate) notes: Vec<String>,
}

/// How much a table's columns resemble those of an outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resemblance {
    None,
    /// It has an id and a payload, as many other tables do.
    Payload,
    /// It also has a type or a destination.
    UnmarkedEvents,
    /// It also has a mark.
    MarkedEvents,
    /// It has an id, a payload, a type and a key under their conventional names.
    Events,
}

impl CandidateTable<'_> {
    pub(crate) fn resemblance(&self) -> Resemblance {
        let Some(message) = MessageColumns::infer(self).filter(|message| message.payload.is_some())
        else {
            return Resemblance::None;
        };
        let has_type = message.event_type().is_some();
        if has_type && message.named_key().is_some() && self.named_payload().is_some() {
            Resemblance::Events
        } else if !has_type && message.destination().is_none() {
            Resemblance::Payload
        } else if self.has_mark() {
            Resemblance::MarkedEvents
        } else {
            Resemblance::UnmarkedEvents
        }
    }

    /// Returns the indexes of the columns whose values are evidence. The payload is not among them
    /// unless its values are needed to find it.
    pub(crate) fn columns_to_sample(&self) -> Vec<usize> {
        let payload = self.named_payload().map(|field| field.index);
        // A binary key's values show whether it starts with a time.
        let identity = self.identity().unwrap_or_default();
        let is_evidence = |field: &&SurveyedField<'_>| {
            // Some languages give the time as a floating-point number.
            let is_float = field.column_type == ColumnType::from_oid(TypeOid::FLOAT8, -1);
            let is_binary_key = field.kind == ColumnKind::Binary && identity.contains(&field.name);
            field.is_sampled() || is_float || is_binary_key
        };
        let fields = self.fields.iter().filter(is_evidence);
        fields
            .map(|field| field.index)
            .filter(|index| Some(*index) != payload)
            .collect()
    }

    /// Returns the payload column, or each column that may be it.
    pub(crate) fn possible_payloads(&self) -> Vec<&SurveyColumn> {
        let fields = MessageColumns::infer(self).map(|message| message.possible_payloads());
        fields.into_iter().flatten().map(|field| &**field).collect()
    }

    /// Returns a predicate for rows that would add evidence, if the sample may have missed any.
    pub(crate) fn unsampled_sql(&self) -> Option<String> {
        StateColumns::infer(self).unsampled_sql()
    }

    /// Returns predicates for postponed rows, which the sample of a backlog may have missed.
    pub(crate) fn postponed_sql(&self) -> Vec<String> {
        StateColumns::infer(self).postponed_sql(&Clocks::infer(self))
    }

    /// Returns whether any row was sampled.
    pub(crate) fn has_rows(&self) -> bool {
        !self.rows().is_empty()
    }

    /// Returns whether any column records delivery, or may do so.
    pub(crate) fn has_mark(&self) -> bool {
        StateColumns::infer(self).has_mark()
    }

    /// Returns the columns that only a table that is polled by a worker would have.
    pub(crate) fn worker_columns(&self) -> Vec<&str> {
        use InferredRole::{
            Attempts, AttemptsLeft, Due, FixedMark, LeaseEnd, LeaseHolder, LeaseStart,
        };
        let roles = [
            Attempts,
            AttemptsLeft,
            Due,
            FixedMark,
            LeaseEnd,
            LeaseHolder,
            LeaseStart,
        ];
        let schedules = StateColumns::infer(self).awaited_schedules();
        let fields = self.fields.iter().filter(|field| {
            let is_schedule = schedules
                .iter()
                .any(|schedule| schedule.index == field.index);
            roles.contains(&field.role) || is_schedule
        });
        fields.map(|field| field.name.as_str()).collect()
    }

    /// Returns the options that select pending rows and mark them.
    fn state_settings(&self) -> Vec<Setting> {
        let (state, clocks) = (StateColumns::infer(self), Clocks::infer(self));
        let selection = [state.pending(&clocks)]
            .into_iter()
            .chain(state.due(&clocks));
        selection.chain(state.mark_settings(&clocks)).collect()
    }

    /// Returns the `outboxd.poll.*` options.
    pub(crate) fn poll_settings(&self, disposal: Disposal) -> Vec<Setting> {
        let (state, clocks) = (StateColumns::infer(self), Clocks::infer(self));
        let pending = state.pending(&clocks);
        let failure = state.failure(&pending);
        let ignored = state.ignored(&pending, &clocks);
        let mut settings = vec![pending];
        settings.extend(state.due(&clocks));
        settings.push(ignored);
        match disposal {
            Disposal::Mark => {
                settings.extend(state.mark_settings(&clocks));
                settings.push(Setting::new(KEEP_OPTION, "forever").explain(
                    "Number of days to keep delivered rows, or 'forever'. Also applies to existing rows.",
                ));
            }
            Disposal::Delete => settings.push(Setting::new(KEEP_OPTION, "0").explain(
                "Each row is deleted once the broker has acknowledged it (--delete-delivered).",
            )),
        }
        settings.extend(failure);
        settings.extend(self.order_settings());
        settings.extend(clocks.setting(self));
        settings
    }

    /// Returns the zone of the table's times, if the evidence decides it. A log needs it only to send
    /// them in UTC, for which a default that the application overrides would be misleading.
    pub(crate) fn zone_setting(&self) -> Option<Setting> {
        let setting = Clocks::infer(self).setting(self);
        setting.filter(|setting| !setting.key.is_empty())
    }

    /// Returns the message options, or `None` if the table has no id, or no column for a payload.
    /// Topics that no column names start with `database`.
    pub(crate) fn message_settings(
        &self,
        database: &str,
        addressing: Addressing,
    ) -> Option<Vec<Setting>> {
        let message = MessageColumns::infer(self)?;
        let mut settings = message.settings(database, addressing);
        let sent = Vec::from_iter(self.fields.iter().filter(|it| is_sent(it, &settings)));
        let payloads = message.possible_payloads();
        settings.extend(encoding::settings(message.key(), &payloads, &sent));
        Some(settings)
    }

    /// Returns the key that [`Self::message_settings`] proposes, and its alternatives.
    pub(crate) fn key_choices(&self, addressing: Addressing) -> Vec<String> {
        MessageColumns::infer(self).map_or(Vec::new(), |message| message.key_choices(addressing))
    }

    /// Returns what that key means for the order, unless a column names the entity.
    pub(crate) fn key_warning(&self, addressing: Addressing) -> Option<String> {
        MessageColumns::infer(self)?.key_warning(addressing)
    }

    /// Has the UUIDs in ids, keys and headers sent as workers usually format them: as text in lower
    /// case. SQL Server prints a GUID in upper case, and MySQL has only `BINARY(16)` for one.
    pub(crate) fn spell_uuids(&self, settings: &mut [Setting]) {
        let is_sql_server = matches!(self.dialect, QuerySyntax::Sql(SqlFlavour::SqlServer));
        let filter_for = |name: &str| {
            let field = self.fields.iter().find(|field| field.name == name)?;
            if field.column_type == ColumnType::from_oid(TypeOid::BYTEA, 16) {
                return Some("|uuid");
            }
            (is_sql_server && field.kind == ColumnKind::Uuid).then_some("|lower")
        };

        for setting in settings {
            let key = setting.key.as_str();
            if [MessageOptions::ID, MessageOptions::KEY].contains(&key)
                || key.starts_with(HEADER_PREFIX)
            {
                for name in setting.value.iter_mut().chain(&mut setting.choices) {
                    let filter = filter_for(name);
                    name.push_str(filter.unwrap_or_default());
                }
            }
        }
    }

    /// Returns a warning if the event id is only a part of the row's key.
    pub(crate) fn id_warning(&self) -> Option<String> {
        MessageColumns::infer(self)?.id_warning()
    }

    /// Returns a note on the columns that these options do not send, if there are any.
    pub(crate) fn describe_unsent(&self, settings: &[Setting]) -> Option<String> {
        // Its consumer is known to need no other column.
        if self
            .framework
            .is_some_and(|framework| framework.tested_with.is_some())
        {
            return None;
        }

        let state = StateColumns::infer(self);
        let status = state.status.as_ref().map(|status| status.field.index);
        let identity = self.identity().unwrap_or_default();
        let fields = self
            .all(InferredRole::Unknown)
            .chain(self.all(InferredRole::ForeignStatus));
        let unsent = fields.filter(|field| {
            let is_state =
                state.is_mark(field.index) || status == Some(field.index) || field.is_time();
            let is_row_key = field.is_auto_increment || identity.contains(&field.name);
            !is_state && !is_row_key && !is_sent(field, settings)
        });
        let unsent: Vec<&str> = unsent.map(|field| field.name.as_str()).collect();

        if unsent.is_empty() {
            return None;
        }

        let columns = unsent.join(", ");
        let mut note = format!(
            "Not sent: {columns}. To send a column as a header, set {HEADER_PREFIX}NAME=COLUMN."
        );
        let is_exchange = |setting: &Setting| setting.key == MessageOptions::EXCHANGE;
        if settings.iter().any(is_exchange) {
            note += " A header sets no expiry or priority: for those, write {COLUMN} in \
                     outboxd.rabbitmq.expiration, .priority, .reply.to or .content.encoding.";
        }
        Some(note)
    }
}

/// Returns whether an option for the message or the trace context refers to the column.
fn is_sent(field: &SurveyedField<'_>, settings: &[Setting]) -> bool {
    let prefixes = [
        "outboxd.message.",
        "outboxd.tracing.",
        MessageOptions::EXCHANGE,
        MessageOptions::ROUTING_KEY,
    ];
    let parts = settings
        .iter()
        .filter(|setting| prefixes.iter().any(|it| setting.key.starts_with(it)));
    let references = parts.filter_map(|setting| setting.value.as_deref());
    let mut references = references.flat_map(|value| value.split(['{', '}', '|']));
    references.any(|reference| reference.split("->").next() == Some(&field.name))
}
