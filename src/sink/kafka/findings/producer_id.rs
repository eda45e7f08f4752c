//! Tests whether the brokers give the client a producer ID, without which it can send nothing.
//!
//! They do so if it may write to some topic, so this test needs no topic. The producer has no
//! transactional ID, and therefore fences no running instance.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseProducer, Producer, ProducerContext};
use rdkafka::{ClientContext, Statistics};

use crate::sink::driver::CHECK_TIMEOUT;
use crate::sink::kafka::access::{KafkaClientSettings, QuietContext};
use crate::sink::kafka::blocking::run_blocking;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A client context that watches the statistics, because nothing else shows the ID.
struct IdWatch {
    quiet: QuietContext,
    has_id: AtomicBool,
}

/// Returns whether the brokers are known to refuse an ID for lack of a permission.
pub(super) async fn is_denied(settings: &KafkaClientSettings) -> bool {
    let mut config = settings.config.clone();
    config.set(
        "statistics.interval.ms",
        POLL_INTERVAL.as_millis().to_string(),
    );
    let watch = IdWatch {
        quiet: settings.quiet_context(),
        has_id: AtomicBool::new(false),
    };

    let refusal = run_blocking(move |is_cancelled| {
        let producer: BaseProducer<IdWatch> = config.create_with_context(watch).ok()?;
        let deadline = Instant::now() + CHECK_TIMEOUT;

        while !producer.context().has_id.load(Ordering::Relaxed)
            && !is_cancelled.load(Ordering::Relaxed)
            && Instant::now() < deadline
        {
            producer.poll(POLL_INTERVAL);
            if let Some((code, _)) = producer.client().fatal_error() {
                return Some(code);
            }
        }
        None
    });
    matches!(
        refusal.await,
        Ok(Some(RDKafkaErrorCode::ClusterAuthorizationFailed))
    )
}

impl ClientContext for IdWatch {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn stats(&self, statistics: Statistics) {
        let has_id = statistics.eos.is_some_and(|state| state.producer_id >= 0);
        self.has_id.store(has_id, Ordering::Relaxed);
    }

    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        self.quiet.log(level, facility, message);
    }

    fn error(&self, error: KafkaError, reason: &str) {
        self.quiet.error(error, reason);
    }

    fn generate_oauth_token(
        &self,
        config: Option<&str>,
    ) -> Result<OAuthToken, Box<dyn std::error::Error>> {
        self.quiet.generate_oauth_token(config)
    }
}

impl ProducerContext for IdWatch {
    type DeliveryOpaque = ();

    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {}
}
