//! Infers the exchange and the routing key of a row's message, for RabbitMQ.
//!
//! | Columns | Exchange | Routing key |
//! |---|---|---|
//! | Exchange and routing key | The column | The column |
//! | Exchange only | The column | Empty |
//! | Destination | The column, as a question | Empty |
//! | Routing key or topic | A made-up name | The column |
//! | Queue | The default exchange | The column |
//! | None of these | A made-up name | The event type, or empty |
//!
//! A part that no column names is offered with alternatives, and is therefore asked for.

use std::collections::BTreeSet;

use super::dialect::SqlFlavour;
use super::field::SurveyedField;
use super::role::InferredRole;
use super::setting::{Basis, Setting};
use super::syntax::QuerySyntax;
use super::table::CandidateTable;
use super::words::WordList;
use crate::router::MessageOptions;
use crate::source::table::survey::ColumnKind;

const EXCHANGE: &str = MessageOptions::EXCHANGE;
const ROUTING_KEY: &str = MessageOptions::ROUTING_KEY;
/// The empty name, in a form that can be seen and typed.
const EMPTY: &str = "''";

const EXCHANGE_QUESTION: &str = "To which exchange are the events published? In its name, {COLUMN} stands for a column's value. The empty name, '', is the default exchange, which delivers to the queue that the routing key names.";
const ROUTING_KEY_QUESTION: &str = "Which routing key do the events have? {COLUMN} stands for a column's value, and '' is the empty key. A fanout exchange ignores the key, and for the default exchange it is the queue's name.";

// The ends of joined names, without a final `name`.
const EXCHANGE_NAMES: WordList = "exchange";
const ROUTING_KEY_NAMES: WordList = "routingkey routekey bindingkey";
const QUEUE_NAMES: WordList = "queue";
/// A name that workers use for either part, but mostly for the exchange.
const DESTINATION_NAMES: WordList = "destination";
/// Names that workers use for either part, but mostly for the routing key.
const VAGUE_NAMES: WordList = "topic subject channel pattern routing route eventkey";
/// Words for a route other than that of the message itself.
const OTHER_ROUTES: WordList = "reply response source dead dlq dlx alternate retry original";
/// The number of sampled addresses whose exchanges are offered.
const MAX_ADDRESSES: usize = 6;

/// The columns that may say where a message goes.
struct Columns<'t> {
    table: &'t CandidateTable<'t>,
    exchange: Option<&'t SurveyedField<'t>>,
    routing_key: Option<&'t SurveyedField<'t>>,
    queue: Option<&'t SurveyedField<'t>>,
    destination: Option<&'t SurveyedField<'t>>,
    vague: Option<&'t SurveyedField<'t>>,
    /// A column of addresses such as `rabbitmq://host/exchange`.
    address: Option<&'t SurveyedField<'t>>,
    event_type: Option<&'t SurveyedField<'t>>,
    aggregate_type: Option<&'t SurveyedField<'t>>,
}

/// Returns the options for the exchange and the routing key. A made-up name starts with `database`.
pub(super) fn settings<'t>(
    table: &'t CandidateTable<'t>,
    event_type: Option<&'t SurveyedField<'t>>,
    aggregate_type: Option<&'t SurveyedField<'t>>,
    database: &str,
) -> Vec<Setting> {
    let columns = Columns::find(table, event_type, aggregate_type);
    vec![columns.exchange(database), columns.routing_key()]
}

fn template(field: &SurveyedField<'_>) -> String {
    format!("{{{}}}", field.name)
}

/// Returns a guess with its alternatives, or an open question if there is no `value`.
fn propose(
    option: &str,
    value: Option<String>,
    alternatives: impl IntoIterator<Item = String>,
) -> Setting {
    let (mut choices, mut seen) = (Vec::from_iter(alternatives), BTreeSet::new());
    choices.retain(|it| seen.insert(it.clone()));
    // The guess is listed only if nothing else is, because a choice makes it a question.
    if choices.len() > 1 {
        choices.retain(|it| Some(it) != value.as_ref());
    }
    let question = match option {
        EXCHANGE => EXCHANGE_QUESTION,
        _ => ROUTING_KEY_QUESTION,
    };
    let setting = Setting {
        value,
        ..Setting::question(option, choices)
    };
    setting.explain(question)
}

/// Returns the option for an exchange that the user has named.
pub(crate) fn choose_exchange(name: &str) -> Setting {
    let name = if name.is_empty() { EMPTY } else { name };
    propose(EXCHANGE, Some(name.to_owned()), []).based_on(Basis::Chosen)
}

impl<'t> Columns<'t> {
    fn find(
        table: &'t CandidateTable<'t>,
        event_type: Option<&'t SurveyedField<'t>>,
        aggregate_type: Option<&'t SurveyedField<'t>>,
    ) -> Self {
        // A column that is always NULL is not what the worker reads.
        let is_usable = |field: &&SurveyedField<'_>| {
            field.kind == ColumnKind::Text && (!table.has_rows() || field.values().next().is_some())
        };
        let named = |names: WordList| {
            let fields = table.all(InferredRole::Unknown).filter(is_usable);
            let fields = fields.filter(|field| !field.words.has(OTHER_ROUTES));
            names.split_whitespace().find_map(|end| {
                let mut fields = fields.clone();
                fields.find(|field| field.words.joined().trim_end_matches("name").ends_with(end))
            })
        };
        let listed = table.framework.and_then(|it| table.named(it.topic?));
        // A path is the route of the request that caused the event.
        let is_path =
            |field: &&SurveyedField<'_>| field.values().any(|value| value.starts_with('/'));
        let vague = listed.or_else(|| named(VAGUE_NAMES).filter(|field| !is_path(field)));
        let destination = named(DESTINATION_NAMES);
        let is_address = |field: &&SurveyedField<'_>| {
            field.words.has("address") || field.values().any(|value| value.contains("://"))
        };
        let event_type = event_type.filter(is_usable);
        Self {
            table,
            exchange: named(EXCHANGE_NAMES),
            routing_key: named(ROUTING_KEY_NAMES),
            queue: named(QUEUE_NAMES),
            vague: vague.filter(|field| !is_address(field)),
            destination: destination.filter(|field| !is_address(field)),
            address: vague.into_iter().chain(destination).find(is_address),
            event_type: event_type.filter(|field| !field.words.has(EXCHANGE_NAMES)),
            aggregate_type: aggregate_type.filter(is_usable),
        }
    }

    fn exchange(&self, database: &str) -> Setting {
        let (made_up, default) = (format!("{database}.events"), EMPTY.to_owned());
        if let Some(field) = self.exchange {
            let name = &field.name;
            return match field.has_nulls() {
                false => propose(EXCHANGE, Some(template(field)), [])
                    .explain(format!("{name} names the exchange.")),
                true => {
                    let sql = self.coalesce(field, &self.table.dialect.literal(&made_up));
                    let alternatives = sql.into_iter().chain([made_up]);
                    propose(EXCHANGE, Some(template(field)), alternatives).explain(format!(
                        "{name} is NULL in some rows, which go to the default exchange."
                    ))
                }
            };
        }
        if let Some(field) = self.address {
            return propose(EXCHANGE, None, self.exchanges_of_addresses(field)).explain(format!(
                "{} holds addresses, whose last part is the exchange.",
                field.name
            ));
        }
        let columns = [
            self.destination,
            self.vague,
            self.aggregate_type,
            self.event_type,
        ];
        let columns = columns.into_iter().flatten().map(template);
        let alternatives = [default.clone()].into_iter().chain(columns);
        let framework = self.table.framework;
        let usual = framework.and_then(|it| Some((it.name, it.exchange?)));
        let queue = self.queue.filter(|_| self.routing_key.is_none());
        let (value, reason) = match (usual, queue, self.destination) {
            (Some((owner, name)), _, _) => (name.to_owned(), format!("This is {owner}'s default.")),
            (_, Some(queue), _) => (default, format!("{} names a queue.", queue.name)),
            (_, _, Some(field)) => (
                template(field),
                format!("{} names where the event goes.", field.name),
            ),
            (None, None, None) => (
                made_up,
                "No column names it, so the proposed name is made up.".to_owned(),
            ),
        };
        propose(EXCHANGE, Some(value), alternatives).explain(reason)
    }

    fn routing_key(&self) -> Setting {
        // Without an exchange column, a destination is proposed as the exchange instead.
        let destination = self.exchange.and(self.destination);
        let named = [self.routing_key, self.queue, self.vague, destination];
        let named = Vec::from_iter(named.into_iter().flatten());
        let others = [self.event_type, self.destination, self.aggregate_type]
            .into_iter()
            .flatten();
        let mut alternatives = Vec::from_iter(named.iter().copied().chain(others).map(template));
        let both = self.aggregate_type.zip(self.event_type);
        alternatives.extend(both.map(|(a, b)| format!("{}.{}", template(a), template(b))));
        alternatives.push(EMPTY.to_owned());
        // A worker that chooses an exchange for each event rarely routes within it.
        let has_exchange = self
            .exchange
            .or(self.address)
            .or(self.destination)
            .is_some();
        let (value, reason) = match (named.first(), self.event_type.filter(|_| !has_exchange)) {
            (Some(field), _) if field.has_nulls() => {
                let fallback = self.event_type.and_then(|it| self.coalesce(field, &it.sql));
                alternatives.splice(..0, fallback);
                let name = &field.name;
                let reason = format!("{name} is NULL in some rows, whose routing key is empty.");
                (template(field), reason)
            }
            (Some(field), _) => {
                if self.routing_key.is_some() && self.queue.is_none() {
                    alternatives.clear();
                }
                let reason = format!("{} names where the event goes.", field.name);
                (template(field), reason)
            }
            (None, Some(field)) => (
                template(field),
                "No column names it, so the event type is proposed.".to_owned(),
            ),
            (None, None) => (EMPTY.to_owned(), "No column names it.".to_owned()),
        };
        propose(ROUTING_KEY, Some(value), alternatives).explain(reason)
    }

    /// Returns SQL for a column's value or else another, if the source evaluates SQL.
    fn coalesce(&self, field: &SurveyedField<'_>, other: &str) -> Option<String> {
        (self.table.dialect != QuerySyntax::Document)
            .then(|| format!("COALESCE({}, {other})", field.sql))
    }

    /// Returns SQL that takes the exchange from an address, and the exchanges that were sampled.
    fn exchanges_of_addresses(&self, field: &SurveyedField<'_>) -> Vec<String> {
        let sql = (self.table.dialect == QuerySyntax::Sql(SqlFlavour::Postgres))
            .then(|| format!("substring(split_part({}, '?', 1) from '[^/]*$')", field.sql));
        let paths = field.values().filter_map(|it| it.split('?').next());
        let names = BTreeSet::from_iter(paths.filter_map(|it| it.rsplit('/').next()));
        let names = names.into_iter().take(MAX_ADDRESSES).map(str::to_owned);
        sql.into_iter().chain(names).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::infer::dialect::SqlFlavour;
    use crate::infer::setting::Setting;
    use crate::infer::tests::survey;
    use crate::infer::{Addressing, CandidateTable};

    /// Returns the value or `?`, followed by `or` and the choices if it is asked for.
    fn describe(setting: &Setting) -> String {
        let values = [setting.value.as_deref().unwrap_or("?")].into_iter();
        let values = values.chain((!setting.choices.is_empty()).then_some("or"));
        let values = values.chain(setting.choices.iter().map(String::as_str));
        Vec::from_iter(values.map(|it| if it == "''" { "-" } else { it })).join(" ")
    }

    fn infer(table: &str, columns: &str, rows: &str) -> Vec<Setting> {
        let mut survey = survey(columns, rows);
        table.clone_into(&mut survey.table.name);
        let table = CandidateTable::new(&survey, SqlFlavour::Postgres);
        let settings = table.message_settings("shop", Addressing::Exchange);
        settings.unwrap()
    }

    /// Checks lines of the form `COLUMNS | ROWS | EXCHANGE | ROUTING KEY`.
    #[track_caller]
    fn assert_routes(table: &str, cases: &str) {
        for case in cases.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let parts = Vec::from_iter(case.split('|').map(str::trim));
            let settings = infer(table, parts[0], parts[1]);
            let route = Vec::from_iter(settings[..2].iter().map(describe));
            assert_eq!(route, parts[2..], "{case}");
        }
    }

    #[test]
    fn columns_that_name_both_parts_need_no_question() {
        assert_routes("outbox", "
            exchange text, routing_key text, type text | | {exchange} | {routing_key}
            ExchangeName text, RoutingKey text | a b | {ExchangeName} | {RoutingKey}
            exchangename text, event_routing_key text | | {exchangename} | {event_routing_key}
            dead_letter_exchange text, target_exchange text, route_key text | | {target_exchange} | {route_key}
        ");
    }

    #[test]
    fn part_without_a_column_is_guessed_and_asked() {
        assert_routes("outbox", "
            routing_key text | | shop.events or - | {routing_key}
            topic text, type text | | shop.events or - {topic} {type} | {topic} or {type} -
            type text, aggregate_type text | | shop.events or - {aggregate_type} {type} | {type} or {aggregate_type} {aggregate_type}.{type} -
            queue_name text | | - or - | {queue_name} or -
            queue text, routing_key text | | shop.events or - | {routing_key} or {queue} -
            exchange text, type text | | {exchange} | - or {type}
            exchange text, exchange_type text | | {exchange} | - or -
            exchange text, topic text | | {exchange} | {topic} or -
            destination text, type text | | {destination} or - {type} | - or {type} {destination}
            exchange text, destination text | | {exchange} | {destination} or -
            event_key text | | shop.events or - {event_key} | {event_key} or -
            route text | a.b | shop.events or - {route} | {route} or -
            route text, type text | /orders Paid | shop.events or - {type} | {type} or -
            exchange_rate numeric | | shop.events or - | - or -
        ");
    }

    #[test]
    fn null_routes_are_not_taken_for_names() {
        assert_routes("outbox", "
            exchange text?, routing_key text | a b; - b | {exchange} or COALESCE(exchange, 'shop.events') shop.events | {routing_key}
            exchange text?, routing_key text | - b | shop.events or - | {routing_key}
            exchange text, routing_key text?, kind text | a b c; a - c | {exchange} | {routing_key} or COALESCE(routing_key, kind) {kind} -
        ");
    }

    #[test]
    fn key_is_constant_unless_a_column_orders_every_event() {
        for (columns, rows, expected) in [
            ("type text", "", "'all' or 'all' none"),
            (
                "order_id int, buyer_id int",
                "",
                "'all' or 'all' order_id buyer_id none",
            ),
            (
                "partition_key text?",
                "a; -",
                "'all' or 'all' partition_key none",
            ),
            ("partition_key text?", "a; b", "partition_key"),
            ("aggregate_id bytea", "-", "aggregate_id"),
        ] {
            assert_eq!(describe(&infer("outbox", columns, rows)[2]), expected);
        }
    }

    #[test]
    fn address_is_not_an_exchange() {
        assert_routes("outbox", "
            destination text | rabbitmq://mq/vhost/Shop:Paid?bind=true | ? or substring(split_part(destination, '?', 1) from '[^/]*$') Shop:Paid | - or -
        ");
    }

    #[test]
    fn framework_supplies_its_exchange() {
        assert_routes("published", "
            id int, content text: name text, retries int, added ts, expiresat ts?, statusname text | | cap.default.router or - {name} | {name} or -
        ");
    }

    #[test]
    fn route_columns_count_as_sent_only_for_an_exchange() {
        let survey = survey("exchange text, routing_key text", "");
        let table = CandidateTable::new(&survey, SqlFlavour::Postgres);
        let settings = |addressing| table.message_settings("shop", addressing).unwrap();
        assert_eq!(table.describe_unsent(&settings(Addressing::Exchange)), None);
        let kafka = settings(Addressing::Topic);
        assert_eq!(kafka[0].value.as_deref(), Some("shop.events"));
        let note = table.describe_unsent(&kafka).unwrap();
        assert!(note.contains("exchange, routing_key"), "{note}");
    }
}
