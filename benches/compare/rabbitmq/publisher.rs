//! The baseline that publishes the relays' messages from memory.

use std::time::Instant;

use futures_util::{StreamExt as _, stream};
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Confirmation};

use super::broker::open_channel;
use crate::baseline::{Timing, own_cpu};
use crate::testbed::open_session;

const PERSISTENT: u8 = 2;

/// Publishes every row of the outbox as a persistent, mandatory message, with at most `window` of
/// them unconfirmed.
pub async fn publish(connection: &str, url: &str, exchange: &str, window: usize) -> Timing {
    let sql = open_session(connection).await;
    let query = "SELECT payload::text, to_json(id)::text, to_json(type)::text FROM outbox";
    let rows = sql.query(query, &[]).await.expect("the rows");
    let (_connection, channel) = open_channel(url).await;
    let confirms = channel.confirm_select(ConfirmSelectOptions::default());
    confirms.await.expect("publisher confirms");
    let options = BasicPublishOptions {
        mandatory: true,
        ..BasicPublishOptions::default()
    };
    let (start, cpu_before) = (Instant::now(), own_cpu());
    let channel = &channel;
    let published = stream::iter(&rows).for_each_concurrent(window, |row| async move {
        let text = |index: usize| row.get::<_, &str>(index);
        let mut headers = FieldTable::default();
        headers.insert("id".into(), AMQPValue::LongString(text(1).into()));
        headers.insert("eventType".into(), AMQPValue::LongString(text(2).into()));
        let properties = BasicProperties::default()
            .with_delivery_mode(PERSISTENT)
            .with_headers(headers);
        let body = text(0).as_bytes();
        let sent = channel.basic_publish(exchange.into(), "".into(), options, body, properties);
        let confirmation = sent.await.expect("a sent message").await;
        assert_eq!(confirmation.expect("a confirm"), Confirmation::Ack(None));
    });
    published.await;
    Timing {
        seconds: start.elapsed().as_secs_f64(),
        cpu_seconds: own_cpu() - cpu_before,
        backend: None,
    }
}
