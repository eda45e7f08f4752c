//! Tests of what the transport makes of a node's confirms and returns.

mod mock;

use std::time::Duration;

use parking_lot::Mutex;

use super::*;
use crate::model::{Header, Record, Renewal, TopicName, UnsentReason};
use crate::sink::queued::{EncodedMessage, ErrorKind, Transport};

type Outcome = Result<(), ErrorKind>;

const DROPPED: Outcome = Err(ErrorKind::Omitted(UnsentReason::Unroutable));
const DIVERTED: Outcome = Err(ErrorKind::Omitted(UnsentReason::DeadLetter));
const UNROUTABLE: Outcome = Err(ErrorKind::Unroutable);
const MISSING: Outcome = Err(ErrorKind::Configuration);

const EVENT: Record<'static> = Record {
    topic: "unbound",
    key: Some(b"key"),
    value: Some(b"body"),
    ..Record::EMPTY
};

fn dead_letters_in(exchange: &str) -> Unroutable {
    Unroutable::DeadLetter(TopicName::new(exchange).unwrap())
}

async fn connect(unroutable: Unroutable) -> Client {
    let port = mock::start().await;
    Client::new(RabbitMqOptions {
        hosts: vec![("127.0.0.1".to_owned(), port)],
        virtual_host: "/".to_owned(),
        tls: None,
        login: Login::Password {
            username: "relay".to_owned(),
            password: "unchecked".into(),
        },
        renewal: None,
        tls_renewal: None,
        timeout: Duration::from_secs(60),
        unroutable,
        declares_exchanges: false,
        exchange: None,
        format: Format::Plain,
    })
}

/// Sends records to one exchange in one round, and returns their outcomes.
async fn send(client: &Client, records: &[Record<'_>]) -> Vec<Outcome> {
    let (mut link, limits) = client.attach(records[0].topic).await.unwrap();
    assert_eq!(limits.max_batch_messages, 1);

    let mut receipts = Vec::new();
    for record in records {
        let message = client.encode(record).unwrap();
        assert_eq!(message.ordering_key(), record.key);
        receipts.push(client.send(&mut link, &[&message]).await.unwrap());
    }
    client.settle(&mut link).await.unwrap();

    let mut outcomes = Vec::new();
    for receipt in receipts {
        let outcome = client.confirm(&mut link, receipt).await;
        outcomes.push(outcome.map_err(|error| error.kind));
    }
    outcomes
}

#[tokio::test]
async fn event_passes_only_if_it_is_stored_or_the_policy_omits_it() {
    for (policy, if_unbound, if_missing) in [
        (Unroutable::Wait, UNROUTABLE, MISSING),
        (Unroutable::Drop, DROPPED, MISSING),
        (Unroutable::Ignore, DROPPED, DROPPED),
        (dead_letters_in("stored"), DIVERTED, MISSING),
        (dead_letters_in("unbound"), UNROUTABLE, MISSING),
        (dead_letters_in("full"), UNROUTABLE, MISSING),
        (dead_letters_in("missing"), UNROUTABLE, MISSING),
    ] {
        let client = connect(policy.clone()).await;
        for (topic, expected) in [
            ("stored", Ok(())),
            ("full", Err(ErrorKind::Full)),
            ("unbound", if_unbound),
            ("missing", if_missing),
        ] {
            let outcomes = send(&client, &[Record { topic, ..EVENT }]).await;
            assert_eq!(outcomes, [expected], "{topic} with {policy:?}");
        }
    }
}

#[tokio::test]
async fn unroutable_dead_letter_is_neither_dropped_nor_diverted() {
    let letter = Record {
        headers: &[Header {
            name: "__outboxd.error.reason",
            value: Some(b"too large"),
        }],
        ..EVENT
    };

    for policy in [Unroutable::Drop, dead_letters_in("stored")] {
        let client = connect(policy).await;
        assert_eq!(send(&client, &[letter]).await, [UNROUTABLE]);
    }
}

#[tokio::test]
async fn each_message_of_a_round_has_its_own_outcome() {
    let routed = Record {
        value: Some(b"routed"),
        ..EVENT
    };

    for (policy, if_unbound) in [
        (Unroutable::Wait, UNROUTABLE),
        (dead_letters_in("stored"), DIVERTED),
    ] {
        let client = connect(policy).await;
        let outcomes = send(&client, &[routed, EVENT, routed]).await;
        assert_eq!(outcomes, [Ok(()), if_unbound, Ok(())]);
    }
}

#[tokio::test]
async fn only_a_successor_has_the_new_login() {
    let password = Arc::new(Mutex::new("first"));
    let stored_password = Arc::clone(&password);
    let renewal = Renewal::new(move |_: &Login| {
        Ok(Login::Password {
            username: "relay".to_owned(),
            password: (*stored_password.lock()).into(),
        })
    });
    let client = Client::new(RabbitMqOptions {
        renewal: Some(renewal),
        ..connect(Unroutable::Wait).await.options
    });

    client.connect().await.unwrap();
    assert!(client.successor().is_none());

    *password.lock() = "second";
    assert!(client.successor().is_some());

    client.close_connection().await;
    assert!(client.successor().unwrap().successor().is_none());
}
