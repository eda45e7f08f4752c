//! Findings about a virtual host and its exchanges.

use std::collections::BTreeSet;

use futures_util::future::{BoxFuture, join};

use super::RabbitMqOptions;
use super::client::{Client, ExchangeState, inspect_exchange};
use super::connection::Connection;
use super::error::{exchange_name, short_string};
use crate::model::advice;
use crate::model::finding::{Finding, FindingSubject};
use crate::sink::CheckScope;
use crate::sink::driver::CHECK_TIMEOUT;
use crate::sink::queued::{ErrorKind, TransportError};

/// Logs in and looks for the exchanges. Sends and creates nothing.
pub(super) fn check<'a>(
    options: &'a RabbitMqOptions,
    scope: BoxFuture<'a, CheckScope>,
) -> BoxFuture<'a, Vec<Finding>> {
    // The compiler needs seconds to prove `Send` for lapin's types within an `#[async_trait]` method.
    Box::pin(log_in_and_check(options, scope))
}

async fn log_in_and_check(
    options: &RabbitMqOptions,
    scope: BoxFuture<'_, CheckScope>,
) -> Vec<Finding> {
    let client = Client::new(RabbitMqOptions {
        timeout: options.timeout.min(CHECK_TIMEOUT),
        ..options.clone()
    });
    let (connection, scope) = join(client.connect(), scope).await;
    let findings = match connection {
        Ok(connection) => check_exchanges(&connection, options, scope).await,
        Err(error) => vec![not_connected(&error)],
    };
    client.disconnect().await;
    findings
}

fn not_connected(error: &TransportError) -> Finding {
    match error.kind {
        ErrorKind::Configuration => Finding::wait(
            format!("{}.", error.message),
            advice(
                "check the user's name and password, that the virtual host exists, and that the user has permissions in it",
            ),
        ),
        _ => Finding::wait(
            format!("RabbitMQ is unreachable: {}.", error.message),
            advice("check the hosts, ports and TLS settings; `run` will keep retrying"),
        )
        .about(FindingSubject::UnreachableBroker),
    }
}

async fn check_exchanges(
    connection: &Connection,
    options: &RabbitMqOptions,
    scope: CheckScope,
) -> Vec<Finding> {
    let mut findings = vec![Finding::ok(format!(
        "RabbitMQ is reachable: {}, virtual host {}.",
        connection.address, options.virtual_host
    ))];
    let mut exchanges: BTreeSet<&str> = scope.topics.iter().map(|it| it.as_str()).collect();
    exchanges.extend(options.exchange.as_deref());
    if exchanges.is_empty() && !options.declares_exchanges {
        findings.push(Finding::warning(
            "The exchanges are unknown until the outbox has rows; RabbitMQ does not create them automatically.",
            advice("create each exchange in advance, or set outboxd.rabbitmq.exchange to send all events to a single one"),
        ).omit_after_failure());
    }
    exchanges.extend(scope.dead_letter_topic.as_ref().map(|it| it.as_str()));
    for exchange in exchanges {
        let state = match short_string("its name", exchange) {
            Ok(name) => inspect_exchange(connection, &name).await,
            Err(reason) => Ok(ExchangeState::Hidden(reason)),
        };
        match state {
            Ok(state) => findings.push(check_exchange(exchange, state, options.declares_exchanges)),
            Err(error) => {
                findings.push(not_connected(&error));
                return findings;
            }
        }
    }
    findings.push(Finding::unknown(
        "Could not check the write permission, the bindings or whether the queues are durable: AMQP has no request for these.",
        advice("run `rabbitmqctl -p VHOST` with `list_permissions`, `list_bindings` and `list_queues name durable`"),
    ));
    findings
}

fn check_exchange(exchange: &str, state: ExchangeState, is_declared: bool) -> Finding {
    let name = exchange_name(exchange);
    match state {
        ExchangeState::Exists => Finding::ok(format!("RabbitMQ has {name}.")),
        ExchangeState::Missing if is_declared => Finding::unknown(
            format!("Exchange {exchange} does not exist, and `run` will try to declare it."),
            advice("make sure that the user has the configure permission for it"),
        ),
        ExchangeState::Missing => Finding::wait(
            format!("Exchange {exchange} does not exist."),
            advice(
                "create it with the type that its subscribers declare, and bind a queue; `run` will wait until it exists",
            ),
        ),
        ExchangeState::Hidden(reason) => Finding::unknown(
            format!("Could not check whether {name} exists: {reason}."),
            advice("check the user's permissions, and run `rabbitmqctl -p VHOST list_exchanges`"),
        ),
    }
}
