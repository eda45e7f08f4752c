//! Resolves the Azure Cosmos DB source, using the keys of Microsoft's source connector.

use secrecy::SecretString;

use super::ConfigReader;
use super::tokens;
use crate::config::reload::ReloadableConfig;
use crate::config::{OnRefusal, Polling};
use crate::model::{
    MappingOptions, Renewal, TableFilter, TableSelection, TopicName, parse_endpoint, split_scheme,
};
use crate::source::cosmos::{CosmosCredentials, CosmosOptions, EventTracker, OutboxOptions};
use crate::source::poll::{Keep, Mapped};
use crate::token::{Azure, AzureIdentity, Provider, Tokens};

const ENDPOINT: &str = "azure.cosmos.account.endpoint";
const KEY: &str = "azure.cosmos.account.key";
const AUTH: &str = "azure.cosmos.auth.type";
const CONTAINERS: &str = "azure.cosmos.source.containers.includedList";
const TOPICS: &str = "azure.cosmos.source.containers.topicMap";
const LOGIN: &str = "outboxd.cosmos.login";
/// The Microsoft Entra token scope, which is the same for every account.
const SCOPE: &str = "https://cosmos.azure.com/.default";

/// Resolves the source options and the topic for its events.
pub(super) fn options(
    reader: &mut ConfigReader<'_>,
    polling: Option<&Polling>,
) -> Option<(Mapped<CosmosOptions>, TopicName)> {
    let endpoint = endpoint(reader);
    let login = login(reader);
    let database = reader.required(
        "azure.cosmos.source.database.name",
        "specify the database that contains the event container",
    );
    let container = container(reader);
    let documents = super::documents::options(reader);
    let (endpoint, login, (container, topic)) = (endpoint?, login?, container?);
    let client = super::cosmos_client::options(reader, &endpoint, &container);
    let polling = polling?;
    const DAY: u32 = 24 * 60 * 60;
    let snapshot = ReloadableConfig::new(reader.raw(), |key| {
        key.starts_with("azure.cosmos.") || key.starts_with("outboxd.")
    });
    let login = match login {
        CosmosAuth::Key(key) => CosmosCredentials::Key(key),
        CosmosAuth::Tokens(provider) => {
            let snapshot = snapshot.clone();
            let renewal = Renewal::new(move |_| match snapshot.read(self::login)? {
                CosmosAuth::Tokens(provider) => Ok(provider),
                CosmosAuth::Key(_) => Err("a token source is no longer configured".to_owned()),
            });
            CosmosCredentials::Tokens(Tokens::new(provider, Some(renewal)))
        }
    };
    let renewal = Renewal::new(move |previous| match snapshot.read(self::login)? {
        CosmosAuth::Key(key) => Ok(CosmosCredentials::Key(key)),
        CosmosAuth::Tokens(_) => Ok(CosmosCredentials::clone(previous)),
    });
    let (names, documents) = documents?;
    let tables = TableSelection::new(TableFilter::new(None, None).ok()?);
    let mapping = MappingOptions {
        documents,
        ..MappingOptions::default()
    };
    let options = CosmosOptions {
        endpoint,
        login,
        renewal: Some(renewal),
        database: database?.to_owned(),
        container,
        columns: Vec::new(),
        tables,
        outbox: OutboxOptions {
            names,
            keep: match polling.queue.keep {
                Keep::Forever => None,
                // The shortest possible TTL.
                Keep::NotAtAll => Some(1),
                Keep::Days(days) => Some(days.saturating_mul(DAY).min(i32::MAX.cast_unsigned())),
            },
            max_attempts: polling.queue.max_attempts,
            holds: polling.on_refusal == OnRefusal::Hold,
        },
        memory: EventTracker::default(),
        client,
    };
    Some((Mapped { options, mapping }, topic))
}

fn endpoint(reader: &mut ConfigReader<'_>) -> Option<String> {
    let fix = "specify the account endpoint, such as https://shop.documents.azure.com:443/";
    let text = reader.required(ENDPOINT, fix)?;
    let text = part(text, "AccountEndpoint").unwrap_or(text);
    let is_http = matches!(split_scheme(text).0, Some("http" | "https"));
    if !is_http || parse_endpoint(text).is_err() {
        reader.problem(ENDPOINT, "the value is not a valid URL", fix);
        return None;
    }
    Some(text.to_owned())
}

/// Returns one field of a connection string, which contains both the endpoint and the key.
fn part<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    let parts = text.split(';').filter_map(|part| part.split_once('='));
    let mut matching_parts = parts.filter(|(key, _)| key.trim().eq_ignore_ascii_case(name));
    matching_parts.next().map(|(_, value)| value.trim())
}

enum CosmosAuth {
    Key(SecretString),
    Tokens(Provider),
}

fn login(reader: &mut ConfigReader<'_>) -> Option<CosmosAuth> {
    let auth_types = [("MasterKey", Ok(false)), ("ServicePrincipal", Ok(true))];
    if reader.choice(AUTH, &auth_types)? {
        let required = |reader: &mut ConfigReader<'_>, key| {
            let fix = format!("specify a value when {AUTH} is ServicePrincipal");
            reader.required(key, &fix).map(str::to_owned)
        };
        let tenant = required(reader, "azure.cosmos.account.tenantId");
        let client_id = required(reader, "azure.cosmos.auth.aad.clientId");
        let secret = required(reader, "azure.cosmos.auth.aad.clientSecret");
        return Some(CosmosAuth::Tokens(Provider::Azure(Azure {
            scope: SCOPE.to_owned(),
            identity: AzureIdentity::Secret {
                authority: tokens::authority(reader),
                tenant: tenant?,
                client_id: client_id?,
                secret: secret?.into(),
            },
        })));
    }
    let login = tokens::TokenTarget {
        key: LOGIN,
        azure_scope: Some(SCOPE.to_owned()),
        aws: None,
        aws_region: None,
    };
    if let Some(provider) = tokens::provider(reader, &login)? {
        return Some(CosmosAuth::Tokens(provider));
    }
    let embedded_key = reader
        .text(ENDPOINT)
        .and_then(|text| part(text, "AccountKey"));
    if let (None, Some(key)) = (reader.configured_value(KEY), embedded_key) {
        return Some(CosmosAuth::Key(key.into()));
    }
    let fix = format!(
        "specify one of the account keys, or set {LOGIN}=azure to authenticate with outboxd's Azure \
         identity"
    );
    let key = reader.required(KEY, &fix)?;
    Some(CosmosAuth::Key(
        part(key, "AccountKey").unwrap_or(key).into(),
    ))
}

/// Resolves the container and the topic for its events.
fn container(reader: &mut ConfigReader<'_>) -> Option<(String, TopicName)> {
    let list = |key| {
        let text = reader.configured_value(key).unwrap_or_default();
        let unbracketed = text.trim_start_matches('[').trim_end_matches(']');
        let entries = unbracketed
            .split(',')
            .map(|entry| entry.trim().trim_matches('"'));
        entries
            .filter(|entry| !entry.is_empty())
            .collect::<Vec<_>>()
    };
    let topics: Vec<(&str, &str)> = list(TOPICS)
        .iter()
        .filter_map(|entry| entry.split_once('#'))
        .collect();
    let mut containers = list(CONTAINERS);
    if containers.is_empty() {
        containers = topics.iter().map(|(_, container)| *container).collect();
    }
    let fix = "specify the container that stores the events; each additional container needs its \
        own connector";
    let [container] = containers.as_slice() else {
        let message = match containers.len() {
            0 => "this option is required".to_owned(),
            count => format!("{count} containers are listed, but a connector can read only one"),
        };
        reader.problem(CONTAINERS, message, fix);
        return None;
    };
    let topic = topics
        .iter()
        .find(|(_, mapped_container)| mapped_container == container)
        .map(|(topic, _)| *topic);
    match TopicName::new(topic.unwrap_or(container).to_owned()) {
        Ok(topic) => Some(((*container).to_owned(), topic)),
        Err(error) => {
            reader.report_invalid(
                TOPICS,
                &error,
                "use TOPIC#CONTAINER with a different topic name",
            );
            None
        }
    }
}
