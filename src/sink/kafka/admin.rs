//! Requests about the cluster and its topics, on a client that callers with equal settings share.
//! The same client reads topics, because each one costs several connections.
//!
//! A function that takes `is_cancelled` blocks, and gives up early once that is set.

mod connection;
mod errors;
mod fetching;
mod native;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::types::RDKafkaResourceType;

pub(super) use connection::AdminConnection;
pub(super) use fetching::FetchMode;
pub(super) use native::reading::AssignedPartition;
pub(super) use native::{AdminError, ResourceSettings, TopicAccess};

use super::access::KafkaClientSettings;
use super::blocking::run_blocking;
use super::creation::TopicSettings;
use super::pool::{IDLE_TIME, Pool};
use crate::sink::driver::CHECK_TIMEOUT;
use crate::sink::{BrokerError, BrokerErrorKind, KafkaOptions};
use connection::POLL_INTERVAL;
use native::Request;

static CONNECTIONS: Pool<AdminConnection, (KafkaClientSettings, FetchMode)> = Pool::new(IDLE_TIME);

/// Runs `request` with the shared client and a timeout. Only a new client's error is returned.
pub(super) fn with_shared<T>(
    settings: &KafkaClientSettings,
    timeout: Duration,
    is_cancelled: &AtomicBool,
    request: impl Fn(&AdminConnection, Duration) -> Result<T, BrokerError>,
) -> Result<T, BrokerError> {
    with_reader(
        settings,
        FetchMode::default(),
        timeout,
        is_cancelled,
        request,
    )
}

/// Like [`with_shared`], for a client that fetches records in this way.
pub(super) fn with_reader<T>(
    settings: &KafkaClientSettings,
    mode: FetchMode,
    timeout: Duration,
    is_cancelled: &AtomicBool,
    mut request: impl FnMut(&AdminConnection, Duration) -> Result<T, BrokerError>,
) -> Result<T, BrokerError> {
    block_for_token(settings, timeout, is_cancelled)?;
    let key = (settings.clone(), mode);
    let open = || AdminConnection::open_for(settings, mode);
    let mut shared = CONNECTIONS.lease(&key, open)?;
    shared.serve_events();

    // An idle connection can be half open, and must then not take all of the caller's time.
    let is_reused = shared.is_reused();
    let mut outcome = request(&shared, if is_reused { timeout / 4 } else { timeout });
    if outcome.is_err() && is_reused && !is_cancelled.load(Ordering::Relaxed) {
        drop(shared);
        shared = CONNECTIONS.lease_new(&key, open)?;
        outcome = request(&shared, timeout);
    }
    if outcome.is_ok() && !shared.is_retired() {
        shared.give_back();
    }

    if let (Err(error), Some(tokens)) = (&outcome, &settings.tokens)
        && error.kind == BrokerErrorKind::Sasl
    {
        // A worker has no producer that would ask for another token.
        tokens.replace_current();
    }
    outcome
}

/// Waits for the access token, if one is used, because the client's callback must not block.
pub(super) async fn wait_for_token(settings: &KafkaClientSettings) -> Result<(), BrokerError> {
    let Some(tokens) = &settings.tokens else {
        return Ok(());
    };
    tokens.get().await.map(drop).map_err(token_error)
}

fn block_for_token(
    settings: &KafkaClientSettings,
    timeout: Duration,
    is_cancelled: &AtomicBool,
) -> Result<(), BrokerError> {
    let deadline = Instant::now() + timeout;
    let mut wait = std::pin::pin!(wait_for_token(settings));
    loop {
        if let Some(outcome) = wait.as_mut().now_or_never() {
            return outcome;
        }
        if Instant::now() >= deadline || is_cancelled.load(Ordering::Relaxed) {
            return Err(token_error("no token has arrived yet"));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn token_error(reason: impl std::fmt::Display) -> BrokerError {
    BrokerError {
        kind: BrokerErrorKind::Sasl,
        reasons: format!("outboxd.kafka.login: {reason}"),
    }
}

/// Creates a topic, or only has the brokers test that. Returns their refusal, if any.
pub(super) fn create_topic(
    settings: &KafkaClientSettings,
    (name, topic): (&str, &TopicSettings),
    is_dry_run: bool,
    timeout: Duration,
    is_cancelled: &AtomicBool,
) -> Result<Option<AdminError>, BrokerError> {
    use RDKafkaErrorCode::{InvalidArgument, UnsupportedFeature};

    with_shared(settings, timeout, is_cancelled, |connection, timeout| {
        connection.request(timeout, is_cancelled, |request| {
            match request.create_topic(name, topic, is_dry_run) {
                // The client itself refuses what the brokers could not take.
                Err(error) if matches!(error.code, InvalidArgument | UnsupportedFeature) => {
                    Ok(Some(error))
                }
                outcome => outcome,
            }
        })
    })
}

/// Returns each topic's settings. It does not ask where that would be denied, which the brokers log.
pub(super) async fn topic_settings(
    settings: &KafkaClientSettings,
    topics: &[String],
    timeout: Duration,
) -> Result<BTreeMap<String, ResourceSettings>, BrokerError> {
    let mut withheld = BTreeMap::new();
    let mut readable = Vec::new();
    for (topic, access) in allowed_operations(settings, topics, timeout).await? {
        match access {
            TopicAccess::Unknown
            | TopicAccess::Allowed {
                describe_configs: true,
                ..
            } => readable.push(topic),
            _ => {
                withheld.insert(topic, ResourceSettings::new());
            }
        }
    }

    let described = describe(settings, &readable, timeout, |request, names| {
        request.describe_configs(RDKafkaResourceType::RD_KAFKA_RESOURCE_TOPIC, names)
    });
    Ok(described.await?.into_iter().chain(withheld).collect())
}

pub(super) async fn broker_settings(
    settings: &KafkaClientSettings,
    broker: i32,
    timeout: Duration,
) -> Result<ResourceSettings, BrokerError> {
    let names = [broker.to_string()];
    let brokers = describe(settings, &names, timeout, |request, names| {
        request.describe_configs(RDKafkaResourceType::RD_KAFKA_RESOURCE_BROKER, names)
    });
    Ok(brokers.await?.into_values().next().unwrap_or_default())
}

/// Returns what the client may do with each topic, without trying it.
pub(super) async fn allowed_operations(
    settings: &KafkaClientSettings,
    topics: &[String],
    timeout: Duration,
) -> Result<BTreeMap<String, TopicAccess>, BrokerError> {
    describe(settings, topics, timeout, |request, names| {
        request.describe_topics(names)
    })
    .await
}

/// Returns whether the client may write to an existing topic, if the brokers tell.
pub(super) async fn can_write(kafka: &KafkaOptions, topic: &str) -> Option<bool> {
    let settings = KafkaClientSettings::load(kafka);
    let topics = allowed_operations(&settings, &[topic.to_owned()], CHECK_TIMEOUT).await;
    topics.ok()?.get(topic)?.can_write()
}

impl TopicAccess {
    pub(super) const fn can_write(self) -> Option<bool> {
        match self {
            Self::Allowed { write, .. } => Some(write),
            Self::Denied => Some(false),
            Self::Missing | Self::Unknown => None,
        }
    }
}

/// A request that has an answer for each name.
type Query<T> = fn(Request<'_>, &[String]) -> Result<BTreeMap<String, T>, AdminError>;

async fn describe<T: Send + 'static>(
    settings: &KafkaClientSettings,
    names: &[String],
    timeout: Duration,
    query: Query<T>,
) -> Result<BTreeMap<String, T>, BrokerError> {
    // The client rejects an empty list, and a repeated name.
    let names = Vec::from_iter(BTreeSet::from_iter(names.to_vec()));
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }

    let settings = settings.clone();
    run_blocking(move |is_cancelled| {
        with_shared(&settings, timeout, is_cancelled, |connection, timeout| {
            connection.request(timeout, is_cancelled, |request| query(request, &names))
        })
    })
    .await?
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use rdkafka::mocking::MockCluster;
    use secrecy::ExposeSecret;

    use super::*;
    use crate::token::{Provider, Tokens};

    const TIMEOUT: Duration = Duration::from_secs(60);

    #[test]
    fn only_a_new_client_fails_a_request_and_its_rejected_token_is_replaced() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "first").unwrap();
        let tokens = Tokens::new(Provider::File(file.path().to_owned()), None);
        let cluster = MockCluster::new(1).unwrap();
        let settings = KafkaClientSettings::load(&KafkaOptions {
            bootstrap_servers: cluster.bootstrap_servers(),
            properties: Vec::new(),
            creation: None,
            tokens: Some(tokens.clone()),
            placement: None,
            renewal: None,
        });
        let count_attempts = |outcome: Result<(), BrokerError>| {
            let attempts = Cell::new(0);
            let result = with_shared(&settings, TIMEOUT, &AtomicBool::new(false), |_, _| {
                attempts.set(attempts.get() + 1);
                outcome.clone()
            });
            assert_eq!(result, outcome);
            attempts.get()
        };

        assert_eq!(count_attempts(Ok(())), 1);
        assert_eq!(count_attempts(Err(BrokerError::unavailable("down"))), 2);

        std::fs::write(file.path(), "second").unwrap();
        assert_eq!(count_attempts(Err(token_error("rejected"))), 1);
        let token = futures_executor::block_on(tokens.get()).unwrap();
        assert_eq!(token.secret.expose_secret(), "second");
    }
}
