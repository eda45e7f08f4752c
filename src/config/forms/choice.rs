//! Selects one connector from a document and checks that outboxd supports it.

use std::collections::BTreeMap;

use super::container::FACT_PREFIX;
use super::document::{Diagnostic, DocumentValue, RawProperty};
use crate::config::text::is_invisible;
use crate::model::{ConnectorClass, DatabaseKind};

const CLASS_KEYS: [&str; 2] = ["connector.class", "debezium.source.connector.class"];
const ROUTER: &str = "io.debezium.transforms.outbox.EventRouter";

/// Unsupported databases, as pairs of connector class substring and display name.
const DATABASES: [(&str, &str); 8] = [
    ("mongodb", "MongoDB"),
    ("oracle", "Oracle"),
    ("db2", "Db2"),
    ("vitess", "Vitess"),
    ("spanner", "Spanner"),
    ("cassandra", "Cassandra"),
    ("informix", "Informix"),
    ("cockroach", "CockroachDB"),
];

/// Selects the requested connector or, if none is requested, the only one that outboxd can replace.
///
/// # Errors
/// Fails if no connector or more than one connector matches.
pub(super) fn select_connector(
    mut connectors: Vec<Vec<RawProperty>>,
    container_names: &BTreeMap<usize, String>,
    mut selector: Option<&str>,
) -> Result<Vec<RawProperty>, Diagnostic> {
    let matches_selector = |connector: &Vec<RawProperty>, selector: &str| {
        name(connector) == Some(selector) || line(connector).to_string() == selector
    };
    let descriptions = connectors.iter().enumerate();
    let descriptions: Vec<String> = descriptions
        .map(|(index, connector)| describe(connector, container_names.get(&index)))
        .collect();
    let mut containers = container_names.iter();
    if let Some((&index, _)) = containers.find(|(_, name)| Some(name.as_str()) == selector) {
        connectors = connectors.into_iter().skip(index).take(1).collect();
        selector = None;
    }
    let mut candidates = connectors;
    if let Some(selector) = selector {
        candidates.retain(|connector| matches_selector(connector, selector));
    }
    // A rule is applied only if at least one candidate remains.
    let rules: [fn(&Vec<RawProperty>) -> bool; 2] = [
        |connector| check_unsupported(connector).is_none(),
        |connector| is_outbox_connector(connector),
    ];
    for rule in rules {
        if candidates.len() > 1 && candidates.iter().any(rule) {
            candidates.retain(rule);
        }
    }
    match <[Vec<RawProperty>; 1]>::try_from(candidates) {
        Ok([connector]) => match check_unsupported(&connector) {
            Some(error) => Err(error),
            None => Ok(connector),
        },
        Err(candidates) => {
            if descriptions.is_empty() {
                let fix = "specify a connector file; pass a worker file with --worker";
                return Err(Diagnostic::new(0, "the file contains no connector", fix));
            }
            let message = match (candidates.is_empty(), selector) {
                (true, Some(selector)) => format!(
                    "the file contains no connector {selector} (available connectors: {})",
                    descriptions.join(", ")
                ),
                _ => format!(
                    "the file contains multiple connectors: {}",
                    descriptions.join(", ")
                ),
            };
            let fix = "select one by appending # and its name or line number to the file name";
            Err(Diagnostic::new(0, message, fix))
        }
    }
}

/// Returns whether the connector has the event router or outboxd's own options, or reads Cosmos DB,
/// which needs neither.
fn is_outbox_connector(connector: &[RawProperty]) -> bool {
    let is_own_option = |key: &str| key.contains("outboxd.") && !key.starts_with(FACT_PREFIX);
    let is_sign =
        |property: &RawProperty| text(property) == Some(ROUTER) || is_own_option(&property.key);
    let class = find_class(connector).and_then(text);
    let class = class.and_then(ConnectorClass::find);
    let is_cosmos = class.is_some_and(|class| matches!(class.database, DatabaseKind::Cosmos));
    is_cosmos || connector.iter().any(is_sign)
}

fn find_class(connector: &[RawProperty]) -> Option<&RawProperty> {
    let mut properties = connector.iter().rev();
    properties.find(|property| CLASS_KEYS.contains(&property.key.as_str()))
}

/// Returns an error if the connector's class shows that outboxd does not support it.
fn check_unsupported(connector: &[RawProperty]) -> Option<Diagnostic> {
    let class = find_class(connector)?;
    let name = text(class)?.to_ascii_lowercase();
    let database = DATABASES.iter().find(|(word, _)| name.contains(word));
    let message = match database {
        _ if name.contains("sink") => {
            "this is a sink connector, which consumes events from Kafka".to_owned()
        }
        Some((_, database)) => format!("this is a connector for {database}"),
        None => return None,
    };
    Some(Diagnostic {
        line: class.line,
        key: class.key.clone(),
        message,
        fix: "specify a PostgreSQL, MySQL or SQL Server outbox connector".to_owned(),
    })
}

/// Returns an error if the properties configure a Kafka Connect worker rather than a connector.
pub(super) fn check_worker_file(properties: &[RawProperty]) -> Option<Diagnostic> {
    const CONNECTOR_KEYS: [&str; 3] = ["connector.class", "topic.prefix", "transforms"];
    const WORKER_KEYS: [&str; 4] = [
        "bootstrap.servers",
        "config.storage.topic",
        "offset.storage.file.filename",
        "plugin.path",
    ];
    let has_any_key = |keys: &[&str]| {
        properties
            .iter()
            .any(|property| keys.contains(&property.key.as_str()))
    };
    (has_any_key(&WORKER_KEYS) && !has_any_key(&CONNECTOR_KEYS)).then(|| {
        let fix = "pass this file with --worker, and pass the connector file as FILE";
        Diagnostic::new(0, "this is a Kafka Connect worker file", fix)
    })
}

/// Returns an error if no key could be an option. Almost any text is a valid properties file, and
/// a list of missing options would hide that this is the wrong file.
pub(super) fn check_unrelated_file(properties: &[RawProperty]) -> Option<Diagnostic> {
    let is_key_char = |c: char| c.is_ascii_alphanumeric() || "._-%,$".contains(c);
    let is_dotted = |key: &str| key.contains('.') && key.chars().all(is_key_char);
    let is_undotted_option = |key: &str| ["name", "transforms", "predicates"].contains(&key);

    // An invisible character has a message of its own.
    let mut keys = properties
        .iter()
        .map(|property| property.key.trim_matches(is_invisible));
    if keys.clone().any(is_dotted) || keys.all(is_undotted_option) {
        return None;
    }
    let message = "the file contains no connector settings in a supported format";
    let fix = "specify the connector's properties file, JSON file or Kubernetes resource";
    Some(Diagnostic::new(0, message, fix))
}

fn text(property: &RawProperty) -> Option<&str> {
    match &property.value {
        DocumentValue::Text(text) => Some(text.trim()),
        _ => None,
    }
}

fn name(connector: &[RawProperty]) -> Option<&str> {
    connector
        .iter()
        .rfind(|property| property.key == "name")
        .and_then(text)
}

fn line(connector: &[RawProperty]) -> usize {
    connector
        .iter()
        .map(|property| property.line)
        .min()
        .unwrap_or(0)
}

fn describe(connector: &[RawProperty], container: Option<&String>) -> String {
    let name = name(connector).or(container.map(String::as_str));
    let name = name.unwrap_or("unnamed connector");
    format!("{name} (line {})", line(connector))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connector(name: &str, class: &str, transform: &str, line: usize) -> Vec<RawProperty> {
        vec![
            RawProperty::text("name", name, line),
            RawProperty::text("connector.class", class, line + 1),
            RawProperty::text("transforms.a.type", transform, line + 2),
        ]
    }

    #[test]
    fn selects_outbox_connector_by_default_and_others_by_name_or_line() {
        let postgres = "io.debezium.connector.postgresql.PostgresConnector";
        let all = vec![
            connector("plain", postgres, "x.ExtractNewRecordState", 1),
            connector("orders", postgres, ROUTER, 11),
            connector("search", "x.ElasticsearchSinkConnector", "", 21),
            connector(
                "shop",
                "io.debezium.connector.mysql.MySqlConnector",
                ROUTER,
                31,
            ),
            connector("stock", "x.MongoDbConnector", ROUTER, 36),
        ];
        let select = |all: &Vec<Vec<RawProperty>>, selector| {
            select_connector(all.clone(), &BTreeMap::new(), selector)
                .map(|properties| name(&properties).unwrap().to_owned())
        };
        let error = select(&all, None).unwrap_err();
        assert!(error.message.contains("multiple connectors"), "{error:?}");
        let mut without_shop = all.clone();
        without_shop.remove(3);
        assert_eq!(select(&without_shop, None).as_deref(), Ok("orders"));
        assert_eq!(select(&all, Some("plain")).as_deref(), Ok("plain"));
        assert_eq!(select(&all, Some("shop")).as_deref(), Ok("shop"));
        let mut without_orders = all.clone();
        without_orders.remove(1);
        assert_eq!(select(&without_orders, None).as_deref(), Ok("shop"));
        let mut extended = all.clone();
        extended.push(connector("claims", postgres, ROUTER, 41));
        assert_eq!(select(&extended, Some("41")).as_deref(), Ok("claims"));
        for (selector, message) in [
            (
                None,
                "multiple connectors: plain (line 1), orders (line 11)",
            ),
            (Some("nobody"), "contains no connector nobody"),
            (Some("stock"), "for MongoDB"),
            (Some("search"), "a sink connector"),
        ] {
            let error = select(&extended, selector).unwrap_err();
            assert!(error.message.contains(message), "{error:?}");
        }
    }

    #[test]
    fn worker_file_is_not_accepted_as_connector() {
        let worker = vec![RawProperty::text("bootstrap.servers", "b:9092", 1)];
        assert!(check_worker_file(&worker).is_some());
        let mut combined = connector("a", "P", ROUTER, 2);
        assert!(check_worker_file(&combined).is_none());
        combined.extend(worker);
        assert!(check_worker_file(&combined).is_none());
    }
}
