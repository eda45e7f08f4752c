//! Retrieval of queue and topic settings from the Service Bus management API.

use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::temporal::SpanParser;
use roxmltree::{Document, Node};

use super::auth::EntityToken;
use super::options::ServiceBusOptions;
use crate::panics::describe_task_error;
use crate::token::build_agent;

/// Queue or topic settings that are available from the management API but not over AMQP.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EntitySettings {
    /// The duplicate detection window, or `None` if duplicate detection is disabled.
    pub duplicate_window: Option<Duration>,
    pub requires_sessions: bool,
    /// The first 100 subscriptions of a topic, each with a flag indicating whether it requires
    /// sessions. `None` for a queue.
    pub subscriptions: Option<Vec<(String, bool)>>,
}

/// Whether a topic passes messages to its subscriptions in the order in which it received them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicOrder {
    Kept,
    /// `SupportOrdering` is off.
    Disabled,
    /// The topic is partitioned, so `SupportOrdering` does not apply.
    Unsupported,
}

impl TopicOrder {
    /// Returns `None` unless the entry describes a topic.
    fn parse(entry: &str) -> Option<Self> {
        let entry = Document::parse(entry).ok()?;
        let topic = find_element(entry.root(), "TopicDescription")?;
        let is_on = |name| text(topic, name) == Some("true");
        Some(
            match (is_on("EnablePartitioning"), is_on("SupportOrdering")) {
                (true, _) => Self::Unsupported,
                (false, true) => Self::Kept,
                (false, false) => Self::Disabled,
            },
        )
    }
}

const PARSE_ERROR: &str = "could not parse the management API response";

impl EntitySettings {
    /// Returns the settings, and the order if the entity is a topic.
    pub(super) async fn read(
        options: &ServiceBusOptions,
        entity: &str,
    ) -> Result<(Self, Option<TopicOrder>), String> {
        let entry = fetch_resource(options, entity).await?;
        let mut settings = Self::parse(&entry).ok_or(PARSE_ERROR)?;
        if let Some(subscriptions) = &mut settings.subscriptions {
            let feed = fetch_resource(options, &format!("{entity}/subscriptions")).await?;
            *subscriptions = parse_subscriptions(&feed).ok_or(PARSE_ERROR)?;
        }
        Ok((settings, TopicOrder::parse(&entry)))
    }

    fn parse(entry: &str) -> Option<Self> {
        let entry = Document::parse(entry).ok()?;
        let entry = entry.root();
        Some(Self {
            duplicate_window: match text(entry, "RequiresDuplicateDetection")? {
                "true" => Some(parse_duration(text(
                    entry,
                    "DuplicateDetectionHistoryTimeWindow",
                )?)?),
                _ => None,
            },
            requires_sessions: requires_sessions(entry),
            subscriptions: find_element(entry, "TopicDescription").map(|_| Vec::new()),
        })
    }
}

async fn fetch_resource(options: &ServiceBusOptions, path: &str) -> Result<String, String> {
    let (host, port) = (&options.host, options.management_port);
    let port = port.ok_or("outboxd.servicebus.management.port is not set")?;
    let address = match (options.tls, port) {
        (true, 443) => format!("https://{host}/{path}"),
        (true, _) => format!("https://{host}:{port}/{path}"),
        (false, _) => format!("http://{host}:{port}/{path}"),
    };
    let token = EntityToken::acquire(&options.credential, &address).await;
    let token = token.map_err(|error| error.to_string())?;
    let request = build_agent(&address, options.timeout, 1)
        .get(&address)
        .query("api-version", "2021-05")
        .header("Authorization", token.authorization());
    let task = tokio::task::spawn_blocking(move || {
        let request_failed = |error| format!("{address} did not respond ({error})");
        let mut response = request.call().map_err(request_failed)?;
        match response.status().as_u16() {
            200 => response.body_mut().read_to_string().map_err(request_failed),
            401 | 403 => Err(
                "access to the management API was denied; use a policy with the Manage permission"
                    .to_owned(),
            ),
            status => Err(format!("{address} responded with status {status}")),
        }
    });
    task.await.map_err(describe_task_error)?
}

fn parse_subscriptions(feed: &str) -> Option<Vec<(String, bool)>> {
    let feed = Document::parse(feed).ok()?;
    let entries = find_element(feed.root(), "feed")?.children();
    let entries = entries.filter(|node| node.has_tag_name("entry"));
    let subscription = |entry| Some((text(entry, "title")?.to_owned(), requires_sessions(entry)));
    entries.map(subscription).collect()
}

fn find_element<'n, 'i>(parent: Node<'n, 'i>, name: &str) -> Option<Node<'n, 'i>> {
    parent.descendants().find(|node| node.has_tag_name(name))
}

fn text<'n>(parent: Node<'n, '_>, name: &str) -> Option<&'n str> {
    find_element(parent, name)?.text().map(str::trim)
}

fn requires_sessions(entry: Node<'_, '_>) -> bool {
    text(entry, "RequiresSession") == Some("true")
}

/// Parses a .NET duration such as `PT10M` or `P1DT2H`. The format never includes months.
fn parse_duration(text: &str) -> Option<Duration> {
    let span = SpanParser::new().parse_span(text).ok()?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours());
    duration.ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_in_all_units() {
        for (text, seconds) in [
            ("PT20S", 20),
            ("PT10M", 600),
            ("P7D", 604_800),
            ("P1DT2H3M4.0S", 93_784),
        ] {
            assert_eq!(
                parse_duration(text),
                Some(Duration::from_secs(seconds)),
                "{text}"
            );
        }
        assert_eq!((parse_duration("10M"), parse_duration("P1Y")), (None, None));
    }

    #[test]
    fn only_an_unpartitioned_topic_with_ordering_keeps_the_order() {
        for (kind, is_partitioned, has_ordering, expected) in [
            ("Topic", false, true, Some(TopicOrder::Kept)),
            ("Topic", false, false, Some(TopicOrder::Disabled)),
            ("Topic", true, true, Some(TopicOrder::Unsupported)),
            ("Queue", false, false, None),
        ] {
            let entry = format!(
                "<entry><{kind}Description><SupportOrdering>{has_ordering}</SupportOrdering>\
                 <EnablePartitioning>{is_partitioned}</EnablePartitioning></{kind}Description></entry>"
            );
            assert_eq!(TopicOrder::parse(&entry), expected, "{entry}");
        }
    }
}
