//! The outbox tables of frameworks, and what their definitions and rows do not show.

use super::Meaning::{self, Delivered, Failed, InProgress, Pending};
use super::words::{WordList, Words};
use crate::router::MessageOptions;
use crate::source::table::survey::TableSurvey;

/// A framework's table. Columns are named by their joined lowercase words.
///
/// In SQL, `{column}` stands for the column and `{column now}` for the current time in its type.
/// Anything that is not specified here is inferred as for any other table.
#[derive(Debug)]
pub(crate) struct Framework {
    pub(crate) name: &'static str,
    /// A part of the table's name, in the same form as a column's.
    table: &'static str,
    /// Columns that the table must have.
    signature: WordList,
    /// The reason why outboxd cannot deliver the table.
    pub(crate) refusal: Option<&'static str>,
    /// The reason why only the log can deliver the table.
    pub(crate) polling_refusal: Option<&'static str>,
    /// A sentence that says why rows without a mark may have been delivered.
    pub(crate) cursor: Option<&'static str>,
    pub(crate) statuses: &'static [(&'static str, Meaning)],
    pub(crate) pending: Option<&'static str>,
    pub(crate) due: Option<&'static str>,
    /// The rows that it never sends, apart from those with a final status.
    pub(crate) ignored: Option<&'static str>,
    pub(crate) order: Option<&'static str>,
    pub(crate) topic: Option<&'static str>,
    /// The exchange to which it publishes by default.
    pub(crate) exchange: Option<&'static str>,
    /// The message options that replace the inferred ones.
    pub(crate) messages: &'static [MessageLine],
    /// The database and broker with which `dev/check-libraries` runs its consumer.
    pub(crate) tested_with: Option<&'static str>,
    /// A difference from the framework's own delivery that the user must know.
    caveat: Option<&'static str>,
    /// The harm that the drafted file can do.
    warning: Option<&'static str>,
}

/// A message option, its value and its comment. In both, `<column>` stands for the column's name.
pub(crate) type MessageLine = (&'static str, &'static str, &'static str);

const fn framework(name: &'static str, table: &'static str, signature: WordList) -> Framework {
    Framework {
        name,
        table,
        signature,
        refusal: None,
        polling_refusal: None,
        cursor: None,
        statuses: &[],
        pending: None,
        due: None,
        ignored: None,
        order: None,
        topic: None,
        exchange: None,
        messages: &[],
        tested_with: None,
        caveat: None,
        warning: None,
    }
}

const CURSOR: &str = "its rows do not record whether they were delivered; each reader keeps a \
    cursor in another table, which outboxd neither reads nor moves";
const ENVELOPE: &str = "each row holds the framework's private envelope instead of the message, \
    so consumers could not read what outboxd would send";

const fn refused(
    name: &'static str,
    table: &'static str,
    signature: WordList,
    reason: &'static str,
) -> Framework {
    Framework {
        refusal: Some(reason),
        ..framework(name, table, signature)
    }
}

const FRAMEWORKS: &[Framework] = &[
    Framework {
        statuses: &[
            ("0", Pending),
            ("1", InProgress),
            ("2", Delivered),
            ("3", Failed),
        ],
        caveat: Some(
            "Rows that were left in progress (State = 1) are sent, although the broker may already have some of them.",
        ),
        ..framework(
            "eShop",
            "integrationeventlog",
            "eventid content state timessent",
        )
    },
    Framework {
        statuses: &[
            ("Scheduled", Pending),
            ("Delayed", Pending),
            ("Queued", InProgress),
            ("Succeeded", Delivered),
        ],
        pending: Some(
            "{statusname} IN ('Scheduled', 'Delayed', 'Queued') OR ({statusname} = 'Failed' AND {retries} < 50)",
        ),
        due: Some(
            "{statusname} NOT IN ('Delayed', 'Queued') OR {expiresat} IS NULL OR {expiresat} <= {expiresat now}",
        ),
        topic: Some("name"),
        exchange: Some("cap.default.router"),
        messages: &[
            (
                MessageOptions::VALUE,
                "<content>->Value",
                "<content> holds both the value and the headers.",
            ),
            (MessageOptions::HEADERS, "<content>->Headers", ""),
        ],
        caveat: Some(
            "Failed rows are sent if they have fewer than 50 retries, which is CAP's default limit. outboxd does not set ExpiresAt, so CAP does not delete the rows that outboxd delivers.",
        ),
        ..framework(
            "CAP",
            "published",
            "name content retries added expiresat statusname",
        )
    },
    Framework {
        pending: Some("{outboxid} IS NOT NULL"),
        ignored: Some("{outboxid} IS NULL"),
        topic: Some("destinationaddress"),
        caveat: Some(
            "Only rows of the bus outbox are sent; consumers deliver their own. outboxd does not delete rows from OutboxState.",
        ),
        ..framework(
            "MassTransit",
            "outboxmessage",
            "sequencenumber body outboxid inboxmessageid destinationaddress",
        )
    },
    Framework {
        statuses: &[
            ("PUBLISHED", Pending),
            ("RESUBMITTED", Pending),
            ("PROCESSING", Pending),
            ("FAILED", Pending),
            ("COMPLETED", Delivered),
        ],
        pending: Some("{completiondate} IS NULL"),
        warning: Some(
            "outboxd cannot replace Spring Modulith's externalization. If you turn that off, Modulith writes no rows for it, and those events are lost. If you leave it on, they are sent twice. This file also takes the rows of local listeners for events: it sends them, and if it marks or deletes them, Modulith does not retry those listeners. Write the events to an outbox table of your own instead.",
        ),
        ..framework(
            "Spring Modulith",
            "eventpublication",
            "listenerid serializedevent publicationdate completiondate",
        )
    },
    refused(
        "Eventuate Tram",
        "message",
        "dbid destination headers payload published",
        "its CDC service makes each message's ID header from the column dbid, and consumers need that header",
    ),
    Framework {
        order: Some("id"),
        cursor: Some(
            "Eventuate's binlog and WAL readers never set published, so they may have sent rows that look pending.",
        ),
        messages: &[
            (
                MessageOptions::KEY,
                "<headers>->PARTITION_ID",
                "Eventuate keeps the order of messages with the same PARTITION_ID. Other messages have no key.",
            ),
            (
                MessageOptions::VALUE,
                r#"{"payload":{<payload>|string},"headers":{<headers>|json}}"#,
                "Eventuate's consumers expect both the payload and the headers in the value.",
            ),
        ],
        tested_with: Some("PostgreSQL and Kafka"),
        ..framework(
            "Eventuate Tram",
            "message",
            "id destination headers payload published",
        )
    },
    Framework {
        statuses: &[("1", Pending), ("2", Delivered), ("-1", Failed)],
        due: Some("{expiresat} > {expiresat now}"),
        ignored: Some("{expiresat} <= {expiresat now}"),
        messages: &[
            (
                MessageOptions::EXCHANGE,
                "CASE WHEN <destination> LIKE '/topic/%' THEN 'amq.topic' \
                 WHEN <destination> LIKE '/exchange/%' THEN regexp_replace(substr(<destination>, 11), '/.*', '') \
                 ELSE '' END",
                "<destination> is a STOMP destination, which this line and the next resolve as RabbitMQ does. They are SQL, which requires polling.",
            ),
            (
                MessageOptions::ROUTING_KEY,
                "regexp_replace(<destination>, '^/(topic|queue|amq/queue|exchange/[^/]*)/?', '')",
                "The rest of <destination>, which is a routing key or a queue's name.",
            ),
        ],
        tested_with: Some("PostgreSQL and RabbitMQ"),
        caveat: Some("Its publish command also deletes old rows, which stops with the switch."),
        ..framework(
            "django-outbox-pattern",
            "published",
            "body destination added expiresat retry status",
        )
    },
    refused(
        "Watermill",
        "watermill",
        "offset uuid payload acked",
        "it is a queue, whose messages can be delayed by their metadata",
    ),
    Framework {
        polling_refusal: Some(CURSOR),
        cursor: Some(
            "Watermill's forwarder keeps the rows that it has sent, and its position in another table.",
        ),
        messages: &[
            (
                MessageOptions::TOPIC,
                "{<payload>->destination_topic}",
                "The forwarder's envelope names the topic.",
            ),
            (
                MessageOptions::EXCHANGE,
                "{<payload>->destination_topic}",
                "The forwarder's envelope names the topic, which is taken for the exchange.",
            ),
            (
                MessageOptions::KEY,
                "none",
                "Watermill's default marshaler sends no key, which keeps no order. If yours takes one from the metadata, use <payload>->metadata->NAME.",
            ),
            (
                MessageOptions::VALUE,
                "<payload>->payload|base64",
                "The envelope holds the payload as Base64.",
            ),
            (
                MessageOptions::ID,
                "<uuid>",
                "The row's id, for the header id. If your metadata has that name, set outboxd.message.header.id=none.",
            ),
            (
                "outboxd.message.header._watermill_message_uuid",
                "<payload>->uuid",
                "Watermill's subscribers take the message's UUID from this header, and its metadata from the others.",
            ),
            (MessageOptions::HEADERS, "<payload>->metadata", ""),
        ],
        tested_with: Some("PostgreSQL and Kafka"),
        warning: Some(
            "The file replaces its forwarder, and fits only the table that the forwarder reads.",
        ),
        ..framework("Watermill", "watermill", "offset uuid payload")
    },
    refused(
        "Axon",
        "domainevententry",
        "globalindex eventidentifier payload",
        CURSOR,
    ),
    refused("Marten", "mtevents", "seqid streamid data", CURSOR),
    refused(
        "Wolverine",
        "outgoingenvelopes",
        "ownerid destination body",
        ENVELOPE,
    ),
    refused(
        "NServiceBus",
        "outboxdata",
        "messageid dispatched operations",
        ENVELOPE,
    ),
    refused(
        "transaction-outbox",
        "outbox",
        "invocation nextattempttime blocked",
        ENVELOPE,
    ),
];

impl Framework {
    /// Returns what the user must know about the framework, in paragraphs.
    pub(crate) fn notes(&self) -> Vec<String> {
        let name = self.name;
        let extent = match self.tested_with {
            Some(servers) => format!("outboxd is tested with its consumer, on {servers}."),
            None => "outboxd is not tested with its consumers.".to_owned(),
        };
        let mut introduction = format!("This is the outbox of {name}. {extent}");
        introduction.extend(self.caveat.map(|caveat| format!(" {caveat}")));

        let warning = self.warning.map(|warning| format!("warning: {warning}"));
        [introduction].into_iter().chain(warning).collect()
    }

    /// Returns whether the framework determines this message option.
    pub(super) fn sets(&self, option: &str) -> bool {
        self.messages.iter().any(|(key, ..)| *key == option)
    }

    /// Returns whether this is the name that the framework itself gives its table.
    pub(crate) fn is_own_name(&self, table: &Words) -> bool {
        table.joined() == self.table
    }

    pub(crate) fn recognise(survey: &TableSurvey) -> Option<&'static Self> {
        let table = Words::of(&survey.table.name).joined();
        let has_column = |name: &str| {
            let mut columns = survey.columns.iter();
            columns.any(|column| Words::of(&column.name).joined() == name)
        };
        FRAMEWORKS.iter().find(|framework| {
            table.contains(framework.table)
                && framework.signature.split_whitespace().all(has_column)
        })
    }
}
