//! Tests of the inference on tables that are described in one line.

mod claims;
mod frameworks;
mod marks;
mod order;
mod questions;
mod schedules;
mod shapes;
mod workers;

use super::dialect::SqlFlavour;
use super::setting::Setting;
use super::{Addressing, CandidateTable, Disposal, HEADER_PREFIX};
use crate::model::{ColumnType, TableName, TypeOid};
use crate::source::table::survey::{ColumnKind, ServerClock, SurveyColumn, TableSurvey};

/// 2026-01-01 12:00:00 UTC.
const NOW: i64 = 1_767_268_800;

/// Builds a survey of a table with an id, a payload and these columns.
///
/// A column is `NAME TYPE[?] [DEFAULT]`, where `?` allows NULL and a type can be a list of labels.
/// Another id and payload can precede the columns, followed by a colon.
/// Rows are separated by `;` and values by spaces. `-` is NULL, and `@HH` is that hour of today.
pub(super) fn survey(columns: &str, rows: &str) -> TableSurvey {
    let column = |text: &str| {
        let parts: Vec<&str> = text.split(' ').collect();
        let kind = parts[1].trim_end_matches('?');
        SurveyColumn {
            name: parts[0].to_owned(),
            kind: match kind {
                "bool" => ColumnKind::Boolean,
                "int" | "serial" => ColumnKind::Integer,
                "tz" => ColumnKind::Instant,
                "ts" | "seconds" => ColumnKind::LocalTime,
                "date" => ColumnKind::Date,
                "json" => ColumnKind::Json,
                "uuid" => ColumnKind::Uuid,
                "bytea" => ColumnKind::Binary,
                "numeric" => ColumnKind::Integer,
                "varbit" | "point" => ColumnKind::Other,
                _ => ColumnKind::Text,
            },
            column_type: ColumnType::from_oid(
                match kind {
                    "bytea" => TypeOid::BYTEA,
                    "numeric" => TypeOid::NUMERIC,
                    "varbit" => TypeOid::VARBIT,
                    "point" => TypeOid::POINT,
                    _ => TypeOid::TEXT,
                },
                if kind == "seconds" { 0 } else { -1 },
            ),
            is_nullable: parts[1].ends_with('?'),
            is_auto_increment: kind == "serial",
            is_computed: false,
            default: parts.get(2).map(|default| (*default).to_owned()),
            labels: kind
                .split('|')
                .filter(|_| kind.contains('|'))
                .map(str::to_owned)
                .collect(),
            checks: Vec::new(),
        }
    };
    let value = |text: &str| match text.strip_prefix('@') {
        Some(hour) => Some(format!("2026-01-01 {hour}:00:00")),
        None => (text != "-").then(|| text.to_owned()),
    };
    let row = |(index, text): (usize, &str)| {
        let values = text.split_whitespace().map(value);
        [Some(index.to_string()), None]
            .into_iter()
            .chain(values)
            .collect()
    };
    let (first, others) = columns
        .split_once(": ")
        .unwrap_or(("id serial, payload json", columns));
    let columns: Vec<SurveyColumn> = first
        .split(", ")
        .chain(others.split(", "))
        .map(column)
        .collect();
    TableSurvey {
        table: TableName {
            schema: "public".to_owned(),
            name: "outbox".to_owned(),
        },
        is_partitioned: false,
        unique_keys: vec![vec![columns[0].name.clone()]],
        columns,
        index_predicates: Vec::new(),
        clock: ServerClock {
            now: NOW,
            zone: "UTC".to_owned(),
            utc_offset: 0,
            is_utc: true,
        },
        rows: rows.split_terminator(';').enumerate().map(row).collect(),
    }
}

/// Returns an option's value, `?` if it is a question, or an empty string if it is not written.
/// `header.*` lists all headers.
fn option(survey: &TableSurvey, dialect: SqlFlavour, name: &str) -> String {
    let table = CandidateTable::new(survey, dialect);
    let mut settings = table.poll_settings(Disposal::Mark);
    settings.extend(table.message_settings("db", Addressing::Topic).unwrap());
    if name == "header.*" {
        let headers = settings.iter().filter_map(|it| {
            let name = it.key.strip_prefix(HEADER_PREFIX)?;
            Some(format!("{name}={}", it.value.as_ref()?))
        });
        return Vec::from_iter(headers).join(",");
    }
    let is_named = |setting: &Setting| {
        ["", "outboxd.poll.", "outboxd.message.", "outboxd.tracing."]
            .iter()
            .any(|prefix| setting.key == format!("{prefix}{name}"))
    };
    let setting = settings.into_iter().find(is_named);
    setting.map_or(String::new(), |setting| {
        setting.value.unwrap_or("?".to_owned())
    })
}

/// Checks lines of the form `COLUMNS / ROWS / VALUE / VALUE ...`, with a value for each option.
#[track_caller]
pub(super) fn assert_options(names: &[&str], cases: &str) {
    let mut failures = Vec::new();
    for case in cases.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let parts: Vec<&str> = case.split('/').map(str::trim).collect();
        let survey = survey(parts[0], parts[1]);
        let values: Vec<String> = names
            .iter()
            .map(|name| option(&survey, SqlFlavour::Postgres, name))
            .collect();
        if values != parts[2..] {
            failures.push(format!("{case}\n    inferred: {}", values.join(" / ")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

const STATE: &[&str] = &["pending", "on.delivered"];

#[test]
fn flags_and_times_are_recognised_in_any_form() {
    assert_options(STATE, "
        is_published bool false / / is_published = false / is_published = true
        sent_to_kafka bool / / sent_to_kafka = false / sent_to_kafka = true
        pending bool true / / pending = true / pending = false
        unsent bool / / unsent = true / unsent = false
        status bool false / / status = false / status = true
        processed bool? / / (processed IS NULL OR processed = false) / processed = true
        fl_enviado text 'N' / S; N / fl_enviado = 'N' / fl_enviado = 'S'
        st_published text 'N' / / st_published = 'N' / st_published = 'Y'
        sent_to_broker int 0, published_by int 1 / / sent_to_broker = 0 / sent_to_broker = 1
        sent_at tz?, status_code int? / @10 200; - - / sent_at IS NULL / sent_at = now()
        isdispatched int 0 / / isdispatched = 0 / isdispatched = 1
        date_relayed tz? / / date_relayed IS NULL / date_relayed = now()
        sent_at tz / -infinity / sent_at <= '19700103' / sent_at = now()
        acked_at_msc int? / 1767268000000; - / acked_at_msc IS NULL / acked_at_msc = floor(extract(epoch FROM now()) * 1000)::bigint
        sent_at int 0 / 1767268000; 0 / sent_at <= 0 / sent_at = floor(extract(epoch FROM now()))::bigint
        publish_date tz? / @10; - / publish_date IS NULL / publish_date = now()
        acked_at tz?, sent_at tz? / @10 @10; - - / sent_at IS NULL / sent_at = now()
        sent_at tz?, success bool false / @10 t; - f / sent_at IS NULL AND success = false / sent_at = now(), success = true
        sent bool, sent_at tz? / t -; f - / sent = false / sent = true
        sent bool, sent_at tz? / t @10; t @10; f @10; f - / sent = false / sent = true, sent_at = now()
        sent_at tz?, deleted_at tz?, is_dead bool / / sent_at IS NULL AND is_dead = false AND deleted_at IS NULL / sent_at = now()
        sent_at tz?, failed_at tz? / / sent_at IS NULL AND failed_at IS NULL / sent_at = now()
        sent_at tz?, failed_at tz? / @11 @10 / sent_at IS NULL / sent_at = now()
        sent_at tz?, attempts int, max_attempts int / / sent_at IS NULL AND attempts < max_attempts / sent_at = now()
    ");
}

#[test]
fn doubtful_flags_and_times_are_questions() {
    assert_options(
        STATE,
        "
        sent_at tz? now() / / ? / sent_at = now()
        processed bool true / t / ? / processed = true
        processed bool? / -; f; t / ? / processed = true
        sent bool, sent_at tz? / f @10; f @10; f - / ? / sent = true, sent_at = now()
        sent_at tz?, attempts int / @10 0; - 5; - 0 / ? / sent_at = now()
        sent_at int? / / sent_at IS NULL / ?
        publish_at tz? / / ? / ?
        verzonden bool / t; f / ? / ?
        sent_at tz?, error text? / - timeout; - - / ? / sent_at = now()
    ",
    );
}

#[test]
fn status_values_are_read_from_names_definitions_and_rows() {
    assert_options(STATE, "
        status text / SENT; sent; SENT; new; NEW / status IN ('NEW', 'new') / status = 'SENT'
        state NotPublished|Published|PublishedFailed / / state = 'NotPublished' / state = 'Published'
        status text 'READY' / DONE; RETRY; DEAD / status IN ('READY', 'RETRY') / status = 'DONE'
        status text? / SENT; - / status IS NULL / status = 'SENT'
        status text, done_at tz? / PUBLISHED -; COMPLETED @10 / status = 'PUBLISHED' / status = 'COMPLETED', done_at = now()
        status text 'PUBLISHED' / PUBLISHED; COMPLETED / status = 'PUBLISHED' / status = 'COMPLETED'
        status text 'P', sent_at tz? / E @10; P - / status = 'P' / status = 'E', sent_at = now()
        status int, sent_at tz?, error text? / 1 @10 -; 2 @10 x; 0 - - / status = 0 / status = 1, sent_at = now(), error = NULL
        mail_status text, mail_sent_at tz? / SENT @10; PENDING - / mail_status = 'PENDING' / mail_status = 'SENT', mail_sent_at = now()
        status int 1 / 2; 2; 1 / status = 1 / status = 2
        saga_status text, outbox_status text / STARTED COMPLETED; FAILED STARTED / outbox_status = 'STARTED' / outbox_status = 'COMPLETED'
        status text, retries int / sent 0; failed 2; dead 5; new 0 / status IN ('new', 'failed') / status = 'sent'
        status text, retries int / sent 0; failed 5; new 0 / status = 'new' / status = 'sent'
        status text, sent bool / PAID t; PAID f; CREATED t; CREATED f / sent = false / sent = true
    ");
}

#[test]
fn missing_or_conflicting_status_values_are_questions() {
    assert_options(
        STATE,
        "
        status text / / ? / ?
        status text? / - / ? / ?
        status text / SENT / ? / status = 'SENT'
        status text / NEW; FAILED / status = 'NEW' / ?
        status text / PUBLISHED; COMPLETED / ? / ?
        status text, done_at tz? / PUBLISHED - / ? / ?
        status text / NEW; QUEUED; SENT / ? / status = 'SENT'
        status text / NEW; LATER; SENT / ? / status = 'SENT'
        status NEW|SENT|FAILED|DEAD / / ? / status = 'SENT'
        status text, retries int / sent 0; failed 1; failed 5; new 0 / ? / status = 'sent'
        status text, retry_at tz? / sent -; failed @20; new - / ? / status = 'sent'
        status text, sent_at tz? / NEW @10; NEW - / ? / ?
        status int / 0; 1; 2 / ? / ?
        hook_status text / DONE; NEW / ? / hook_status = 'DONE'
        status int, sent_at tz? / 1 @10; 2 - / ? / status = 1, sent_at = now()
    ",
    );
}

#[test]
fn partial_index_reveals_retries_and_pending_codes() {
    for (columns, rows, index, expected) in [
        (
            "status NEW|SENT|FAILED|DEAD",
            "",
            "(status = ANY (ARRAY['NEW'::s, 'FAILED'::s]))",
            "status IN ('NEW', 'FAILED')",
        ),
        (
            "status NEW|SENT|FAILED",
            "",
            "(status = 'FAILED'::s)",
            "status = 'NEW'",
        ),
        (
            "status int, sent_at tz?",
            "3 @10",
            "(status = 1)",
            "status = 1",
        ),
        ("sent bool?", "", "(NOT sent)", "sent = false"),
    ] {
        let mut survey = survey(columns, rows);
        survey.index_predicates.push(index.to_owned());
        assert_eq!(
            option(&survey, SqlFlavour::Postgres, "pending"),
            expected,
            "{index}"
        );
    }
}

#[test]
fn due_times_and_leases_delay_rows() {
    assert_options(&["due"], "
        sent bool, process_after tz / / process_after <= now()
        sent bool, send_at tz? / f @20 / (send_at IS NULL OR send_at <= now())
        sent bool, lease_expires_at tz, locked_by text? / / lease_expires_at <= now()
        sent bool, claimed_at tz? / / (claimed_at IS NULL OR claimed_at <= now() - interval '5 minutes')
        sent bool, last_retry_at tz?, expires_at tz?, updated_at tz / /
        sent bool, retry_at int? / / ?
    ");
}

#[test]
fn zone_of_local_times_follows_the_evidence() {
    let (utc, local) = (
        "due_at <= now() AT TIME ZONE 'UTC'",
        "due_at <= now() AT TIME ZONE 'Europe/Kyiv'",
    );
    for (created, rows, expected) in [
        ("created_utc ts", "", utc),
        ("created ts now()", "", local),
        ("created ts now()", "f @12 @12", utc),
        ("created ts", "f @13 @13", local),
        ("created ts", "f @03 @03", "?"),
        ("created ts now()", "f @20 @20", "?"),
        (
            "created ts timezone('Asia/Tokyo',now())",
            "",
            "due_at <= now() AT TIME ZONE 'Asia/Tokyo'",
        ),
        ("created ts now(), seen_utc ts", "", "?"),
    ] {
        let mut survey = survey(&format!("sent bool, due_at ts, {created}"), rows);
        survey.clock = ServerClock {
            now: NOW,
            zone: "Europe/Kyiv".to_owned(),
            utc_offset: 7200,
            is_utc: false,
        };
        assert_eq!(
            option(&survey, SqlFlavour::Postgres, "due"),
            expected,
            "{created} {rows}"
        );
        // The zone is written down unless it is open, or a definition names it.
        let setting = match expected {
            _ if created.contains("utc") => "",
            _ if expected == utc => "UTC",
            _ if expected == local => "database",
            _ => "",
        };
        assert_eq!(
            option(&survey, SqlFlavour::Postgres, "time.zone"),
            setting,
            "{created} {rows}"
        );
    }
}

#[test]
fn rows_are_given_up_only_with_an_error_column() {
    assert_options(&["on.failure", "on.dead", "dead", "on.retry"], "
        status NEW|SENT|FAILED, tries int? / / tries = COALESCE(tries, 0) + 1 / / /
        sent bool, tries int? / / / / /
        sent bool, tries int, max_tries int / / / / /
        sent bool, error text / / error = :error / error = :error / sent = false AND error LIKE 'outboxd gave up:%' / error = ''
        status NEW|SENT|FAILED, tries int, error text? / / tries = tries + 1, error = :error / status = 'FAILED', error = :error / status = 'FAILED' AND error LIKE 'outboxd gave up:%' / status = 'NEW', tries = 0, error = NULL
    ");
}

#[test]
fn key_is_a_column_that_names_an_entity() {
    assert_options(
        &["key"],
        "
        order_id int, correlation_id text, tenant_id int / 1 a 1; 2 b 2; 3 c 3 / order_id
        shop_id int / 1; 1; 1 / id
        order_id int? / -; -; - / id
        order_id int, customer_id int / / id
        idempotency_key text, InboxMessageId text, routing_key text / / id
        order_id int, partitionkey text? / / partitionkey
        aggregate_id text, partition_key text? / a p; b - / partition_key
        aggregate_id text, partition_key text? / a -; b - / aggregate_id
    ",
    );
}

#[test]
fn only_types_other_than_text_and_bytes_need_options() {
    assert_options(
        &["key.converter", "decimal.handling.mode"],
        "
        key text, amount numeric / / /
        key bytea / / /
        event_id bytea / / /
        partition_key varbit / / /
        aggregate_id numeric / / / string
        key text, tenant_id numeric / / / string
        key point / / ? /
    ",
    );
}

#[test]
fn text_or_binary_payloads_need_no_converter() {
    let mut survey = survey("art text, inhalt bytea, anhang bytea", "");
    survey.columns[1].name = "headers".to_owned();
    let options =
        ["value", "value.converter"].map(|name| option(&survey, SqlFlavour::Postgres, name));
    assert_eq!(options, ["?", ""]);
}

#[test]
fn topic_and_headers_follow_names_and_values() {
    assert_options(
        &["topic", "headers", "header.*"],
        "
        kafka_topic text, headers text / orders {} / {kafka_topic} / headers /
        destination text, headers text / a:b a=b / ? / /
        topic text? / a; - / ? / /
        aggregate_type text, TraceParent text? / / db.{aggregate_type}.events / /
        aggregate_type text, event_type text / App\\Order x / db.events / / eventType=event_type
    ",
    );
}

#[test]
fn repeated_or_missing_ids_are_not_the_event_id() {
    assert_options(
        &["id"],
        "
        event_id text / a; b / event_id
        event_id text / a; a / id
        message_id text? / a; - / id
    ",
    );
}

#[test]
fn unsent_columns_and_partial_ids_are_reported() {
    let mut survey = survey("version int, reason text, sent bool", "");
    survey.unique_keys[0].push("version".to_owned());
    let table = CandidateTable::new(&survey, SqlFlavour::Postgres);
    assert!(table.id_warning().unwrap().contains("(id) is not unique"));
    let mut settings = table.message_settings("db", Addressing::Topic).unwrap();
    let note = table.describe_unsent(&settings).unwrap();
    assert!(note.starts_with("Not sent: reason."), "{note}");
    settings.push(Setting::new("outboxd.message.topic", "a.{reason|lower}"));
    assert_eq!(table.describe_unsent(&settings), None);
}

#[test]
fn event_id_as_the_key_is_said_to_keep_no_order() {
    let survey = survey("order_id int, buyer_id int", "");
    let table = CandidateTable::new(&survey, SqlFlavour::Postgres);
    let warning = table.key_warning(Addressing::Topic).unwrap();
    assert!(
        warning.contains("the event id, id. That keeps no order"),
        "{warning}"
    );

    let settings = table.message_settings("db", Addressing::Topic).unwrap();
    assert_eq!(settings[1].value.as_deref(), Some("id"));
    assert!(settings[1].comment.ends_with(&warning));
}

#[test]
fn guids_are_lowered_in_ids_keys_and_headers() {
    let columns = "Id uuid, Payload text: OrderId uuid, CorrelationId uuid, Type text";
    let survey = survey(columns, "");
    let table = CandidateTable::new(&survey, SqlFlavour::SqlServer);
    let mut settings = table.message_settings("db", Addressing::Topic).unwrap();
    settings[1].choices = table.key_choices(Addressing::Topic);
    table.spell_uuids(&mut settings);
    let values = Vec::from_iter(settings.iter().filter_map(|it| it.value.as_deref()));
    assert_eq!(
        values.join(" "),
        "db.events OrderId|lower Payload Id|lower CorrelationId|lower Type"
    );
    assert_eq!(settings[1].choices, ["OrderId|lower", "Id|lower", "none"]);
}

#[test]
fn unnamed_payload_is_found_by_its_values_or_asked_for() {
    for (rows, expected) in [("a {}", "inhalt"), ("a b", "?")] {
        let mut survey = survey("art text, inhalt text", rows);
        survey.columns[1].name = "headers".to_owned();
        assert_eq!(option(&survey, SqlFlavour::Postgres, "value"), expected);
    }
}

#[test]
fn sql_server_gets_its_own_dialect() {
    let survey = survey(
        "Status text ('New'), IsSent bool ((0)), SentOnUtc ts?, LockedAt tz?",
        "Envoyé t @10 -; New f - -",
    );
    let options =
        ["pending", "on.delivered", "due"].map(|name| option(&survey, SqlFlavour::SqlServer, name));
    assert_eq!(
        options,
        [
            "([Status] = 'New' OR NOT ([Status] = N'Envoyé') AND [LockedAt] IS NOT NULL) AND [IsSent] = 0",
            "[Status] = N'Envoyé', [IsSent] = 1, [SentOnUtc] = SYSUTCDATETIME(), [LockedAt] = NULL",
            "([LockedAt] IS NULL OR [LockedAt] <= DATEADD(minute, -5, SYSDATETIMEOFFSET()))",
        ]
    );
    assert_eq!(
        SqlFlavour::SqlServer.literal("a'$b"),
        "'a''' + NCHAR(36) + N'b'"
    );
}

#[test]
fn mysql_gets_its_own_dialect() {
    let survey = survey(
        "status text 'New', sent_on_utc ts?, locked_at tz?",
        "Sent @10 -; New - -",
    );
    let options = ["on.delivered", "due"].map(|name| option(&survey, SqlFlavour::MySql, name));
    assert_eq!(
        options,
        [
            "`status` = 'Sent', `sent_on_utc` = UTC_TIMESTAMP(6), `locked_at` = NULL",
            "(`locked_at` IS NULL OR `locked_at` <= NOW(6) - INTERVAL 5 MINUTE)",
        ]
    );
    assert_eq!(
        SqlFlavour::MySql.literal("'a$b"),
        "CONCAT('''a', _ascii X'24', 'b')"
    );
}

#[test]
fn times_that_fit_a_western_zone_make_the_due_time_a_question() {
    assert_options(&["due"], "
        sent_at ts?, due_at ts, created ts / - @09 @07 / ?
        sent_at ts?, due_at ts, created ts now() / @07 @07 @12 / ?
        sent_at ts?, due_at ts, created ts / @12 @12 @12; @07 @07 @07 / due_at <= now() AT TIME ZONE 'UTC'
        sent_at ts?, due_at tz, created ts / - @09 @07 / due_at <= now()
    ");
}

#[test]
fn rows_that_the_worker_gave_up_are_listed_as_ignored() {
    assert_options(&["ignored"], "
        status text / NEW; SENT; FAILED / status = 'FAILED'
        sent_at tz?, failed_at tz? / - @10 / NOT (failed_at IS NULL)
        sent_at tz?, tries int / @10 0; - 5 / sent_at IS NULL AND NOT (sent_at IS NULL AND tries < 5)
        sent_at tz?, tries int / @10 0; - 0 / 1 = 0
    ");
}
