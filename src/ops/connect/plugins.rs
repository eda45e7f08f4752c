//! The endpoints of the Connect API that list plugins and validate a configuration.

use std::collections::{BTreeMap, BTreeSet};

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Query, State as Shared};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{get, put};
use serde_json::{Value, json};

use super::body::{self, bad_request, to_config};
use super::registration::Requester;
use super::{ApiError, ApiResult, VERSION, not_found, with_trailing_slashes};
use crate::model::{AvroConverter, ConnectorClass};
use crate::ops::http::{AppState, json};
use crate::ops::{OptionDefinition, OptionError, Refusal};

/// The classes of the plugins that are not connectors, by type.
const OTHER_PLUGINS: [(&str, &[&str]); 4] = [
    (
        "transformation",
        &[
            "io.aiven.kafka.connect.transforms.ExtractTopic$Key",
            "io.aiven.kafka.connect.transforms.ExtractTopic$Value",
            "io.confluent.connect.transforms.ExtractTopic$Header",
            "io.confluent.connect.transforms.ExtractTopic$Key",
            "io.confluent.connect.transforms.ExtractTopic$Value",
            "io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent",
            "io.debezium.transforms.ByLogicalTableRouter",
            "io.debezium.transforms.ExtractNewRecordState",
            "io.debezium.transforms.ToLogicalTopicRouter",
            "io.debezium.transforms.outbox.EventRouter",
            "io.debezium.transforms.partitions.PartitionRouting",
            "io.debezium.transforms.tracing.ActivateTracingSpan",
            "org.apache.kafka.connect.transforms.DropHeaders",
            "org.apache.kafka.connect.transforms.ExtractField$Key",
            "org.apache.kafka.connect.transforms.ExtractField$Value",
            "org.apache.kafka.connect.transforms.Filter",
            "org.apache.kafka.connect.transforms.HeaderFrom$Key",
            "org.apache.kafka.connect.transforms.HeaderFrom$Value",
            "org.apache.kafka.connect.transforms.HoistField$Key",
            "org.apache.kafka.connect.transforms.HoistField$Value",
            "org.apache.kafka.connect.transforms.InsertField$Key",
            "org.apache.kafka.connect.transforms.InsertField$Value",
            "org.apache.kafka.connect.transforms.InsertHeader",
            "org.apache.kafka.connect.transforms.RegexRouter",
            "org.apache.kafka.connect.transforms.ReplaceField$Key",
            "org.apache.kafka.connect.transforms.ReplaceField$Value",
            "org.apache.kafka.connect.transforms.SetSchemaMetadata$Key",
            "org.apache.kafka.connect.transforms.SetSchemaMetadata$Value",
            "org.apache.kafka.connect.transforms.ValueToKey",
        ],
    ),
    (
        "converter",
        &[
            AvroConverter::APICURIO_CLASS,
            AvroConverter::CONFLUENT_CLASS,
            "io.debezium.converters.BinaryDataConverter",
            "org.apache.kafka.connect.converters.ByteArrayConverter",
            "org.apache.kafka.connect.json.JsonConverter",
            "org.apache.kafka.connect.storage.StringConverter",
        ],
    ),
    (
        "header_converter",
        &["org.apache.kafka.connect.storage.SimpleHeaderConverter"],
    ),
    (
        "predicate",
        &[
            "org.apache.kafka.connect.transforms.predicates.HasHeaderKey",
            "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone",
            "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
        ],
    ),
];

const SOURCE: &str = "source";
/// The only group of options.
const GROUP: &str = "Common";

/// A plugin's class and type.
type Plugin = (&'static str, &'static str);

pub(super) fn routes() -> Router<AppState> {
    with_trailing_slashes([
        ("/connector-plugins", get(list)),
        ("/connector-plugins/{plugin}/config", get(options)),
        ("/connector-plugins/{plugin}/config/validate", put(validate)),
    ])
}

/// Returns the plugins. Without a worker, the only connector classes are those in use.
fn plugins(state: &AppState) -> impl Iterator<Item = Plugin> {
    let (connectors, is_worker) = (state.monitor.connectors(), state.registrar.is_some());
    let classes = ConnectorClass::ALL.into_iter();
    let classes =
        classes.filter(move |class| is_worker || connectors.iter().any(|it| it.class() == *class));
    let others = OTHER_PLUGINS.into_iter();
    let others = others.flat_map(|(kind, classes)| classes.iter().map(move |class| (*class, kind)));
    classes.map(|class| (class.name, SOURCE)).chain(others)
}

async fn list(
    Shared(state): Shared<AppState>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Response {
    let connectors_only = query.get("connectorsOnly");
    let connectors_only = connectors_only.is_none_or(|it| it.eq_ignore_ascii_case("true"));
    let plugins = plugins(&state).filter(|(_, kind)| !connectors_only || *kind == SOURCE);
    let plugins =
        plugins.map(|(class, kind)| json!({"class": class, "type": kind, "version": VERSION}));
    json(StatusCode::OK, &Vec::from_iter(plugins))
}

/// Finds a plugin by its full or simple class name, as Connect does.
fn find_plugin(state: &AppState, plugin: &str) -> Result<Plugin, ApiError> {
    let found = plugins(state).find(|(class, _)| ConnectorClass::has_name(class, plugin));
    found.ok_or_else(|| not_found(format!("Unknown plugin {plugin}.")))
}

async fn options(Shared(state): Shared<AppState>, Path(plugin): Path<String>) -> ApiResult {
    let (_, kind) = find_plugin(&state, &plugin)?;
    let Some(registrar) = state.registrar.as_ref().filter(|_| kind == SOURCE) else {
        return Err(not_found(
            "run `outboxd explain --all` to list the options".to_owned(),
        ));
    };
    let options = registrar.options();
    let definitions = options
        .iter()
        .map(|option| define(option.name, Some(option)));
    Ok(json(StatusCode::OK, &Vec::from_iter(definitions)))
}

/// Describes an option in the format of Connect's `ConfigKeyInfo`.
fn define(name: &str, option: Option<&OptionDefinition>) -> Value {
    json!({
        "name": name,
        "type": if option.is_some_and(|it| it.is_secret) { "PASSWORD" } else { "STRING" },
        "required": false,
        "default_value": option.map(|it| it.default).filter(|it| !it.is_empty()),
        "importance": "MEDIUM",
        "documentation": option.map_or("", |it| it.meaning),
        "group": GROUP,
        "order_in_group": -1,
        "width": "MEDIUM",
        "display_name": name,
        "dependents": [],
    })
}

async fn validate(client: Requester, Path(plugin): Path<String>, body: Body) -> ApiResult {
    if client.state.registrar.is_none() {
        find_plugin(&client.state, &plugin)?;
        let message =
            "run `outboxd explain FILE` and `outboxd check FILE` to validate a configuration";
        return Err(ApiError(StatusCode::METHOD_NOT_ALLOWED, message.to_owned()));
    }
    let registrar = client.authorise()?;
    let config = to_config(body::to_options(
        body::read_object(&client.headers, body).await?,
    )?)?;
    let find_class =
        |name: &str| find_plugin(&client.state, name.trim()).map_err(|it| bad_request(it.1));
    let (class, _) = find_class(&plugin)?;
    let included = config.get(ConnectorClass::KEY).map_or("", String::as_str);
    if find_class(included)
        .ok()
        .is_none_or(|(other, _)| other != class)
    {
        return Err(bad_request(format!(
            "Included connector type {included} does not match request type {plugin}"
        )));
    }
    let name = config.get("name").cloned().unwrap_or_default();
    let shown = registrar.mask(&config);
    let mut errors = match registrar.validate(&name, config).await {
        Err(Refusal::Invalid(errors)) => errors,
        Err(Refusal::Unavailable(message)) => {
            return Err(ApiError(StatusCode::SERVICE_UNAVAILABLE, message));
        }
        _ => Vec::new(),
    };
    if name.is_empty() {
        errors.push(OptionError {
            key: "name".to_owned(),
            message: "this option is required; specify the connector's name".to_owned(),
        });
    }
    for error in errors.iter_mut().filter(|it| it.key.is_empty()) {
        "name".clone_into(&mut error.key);
    }
    let options = registrar.options();
    let keys = options
        .iter()
        .map(|it| it.name)
        .chain(shown.keys().map(String::as_str));
    let keys: BTreeSet<&str> = keys
        .chain(errors.iter().map(|it| it.key.as_str()))
        .collect();
    let describe = |key: &str| {
        let errors = errors
            .iter()
            .filter(|it| it.key == key)
            .map(|it| &it.message);
        json!({
            "definition": define(key, options.iter().find(|it| it.name == key)),
            "value": {
                "name": key,
                "value": shown.get(key),
                "recommended_values": [],
                "errors": Vec::from_iter(errors),
                "visible": true,
            },
        })
    };
    let configs = Vec::from_iter(keys.into_iter().map(describe));
    let body =
        json!({"name": class, "error_count": errors.len(), "groups": [GROUP], "configs": configs});
    Ok(json(StatusCode::OK, &body))
}
