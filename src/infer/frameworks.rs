//! The outbox tables of frameworks, and what their definitions and rows do not show.

use super::Meaning::{self, Delivered, Failed, InProgress, Pending};
use super::words::{WordList, Words};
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
    pub(crate) statuses: &'static [(&'static str, Meaning)],
    pub(crate) pending: Option<&'static str>,
    pub(crate) due: Option<&'static str>,
    /// The rows that it never sends, apart from those with a final status.
    pub(crate) ignored: Option<&'static str>,
    pub(crate) order: Option<&'static str>,
    pub(crate) topic: Option<&'static str>,
    /// The exchange to which it publishes by default.
    pub(crate) exchange: Option<&'static str>,
    /// The members of the JSON payload that hold the value and the headers.
    pub(crate) envelope: Option<(&'static str, &'static str)>,
    /// A difference from the framework's own delivery that the user must know.
    pub(crate) caveat: Option<&'static str>,
}

const fn framework(name: &'static str, table: &'static str, signature: WordList) -> Framework {
    Framework {
        name,
        table,
        signature,
        refusal: None,
        statuses: &[],
        pending: None,
        due: None,
        ignored: None,
        order: None,
        topic: None,
        exchange: None,
        envelope: None,
        caveat: None,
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
        envelope: Some(("Value", "Headers")),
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
        caveat: Some(
            "The table has a row for each listener of an event. To leave the rows of other listeners to the application, add a condition on listener_id to outboxd.poll.pending.",
        ),
        ..framework(
            "Spring Modulith",
            "eventpublication",
            "listenerid serializedevent publicationdate completiondate",
        )
    },
    Framework {
        order: Some("id"),
        caveat: Some(
            "The payload is sent as the value and the headers as record headers. Eventuate's own consumers expect both in the value.",
        ),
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
        ..framework(
            "django-outbox-pattern",
            "published",
            "body destination added expiresat retry status",
        )
    },
    refused("Watermill", "watermill", "offset uuid payload", CURSOR),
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
