//! Valid fixtures that tests modify to trigger findings.

use std::path::Path;

use crate::config::{self, PostgresSettings};
use crate::model::finding::{Finding, Severity};
use crate::model::{Column, Lsn, RelationId, SlotName, TableFacts, TableName, TypeOid};
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{
    Facts, PublicationFacts, PublishedTable, RoleFacts, ServerFacts, SlotFacts, StreamFacts,
    slot_mark,
};
use crate::source::table::{CapturedTable, OutboxColumn, OutboxFacts, RowSecurity};

/// Returns the example connector's configuration, with a dedicated role, slot and publication.
pub(crate) fn config() -> PostgresSettings {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("connectors/claims-outbox.json");
    let overrides = [
        "bootstrap.servers=localhost:9092",
        "key.converter=",
        "value.converter=",
        "database.user=relay",
        "database.password=secret",
        "slot.name=claims",
        "publication.name=claims_pub",
    ]
    .map(str::to_owned);
    config::load_connector(&file, None, &overrides, &config::Environment::default())
        .expect("a valid configuration")
        .config
        .into_postgres()
        .expect("a connector for PostgreSQL")
}

/// Returns facts with a least-privileged role, an existing publication and an idle slot.
pub(crate) fn facts() -> Facts {
    let settings = [
        ("wal_level", "logical"),
        ("max_replication_slots", "10"),
        ("max_wal_senders", "10"),
        ("wal_sender_timeout", "60000"),
        ("max_slot_wal_keep_size", "51200"),
        ("idle_replication_slot_timeout", "0"),
        ("synchronous_standby_names", ""),
    ];
    let to_setting =
        |(name, value): (&str, &str)| (name.to_owned(), (value.to_owned(), value.to_owned()));
    Facts {
        server: ServerFacts {
            version: 180_006,
            database: "claims".to_owned(),
            in_recovery: false,
            on_rds: false,
            slots: 1,
            physical_slots: 0,
            walsenders: 0,
            settings: settings.into_iter().map(to_setting).collect(),
        },
        role: Some(RoleFacts {
            name: "relay".to_owned(),
            superuser: false,
            login: true,
            replication: true,
            may_connect: true,
            may_create: false,
        }),
        stream: StreamFacts {
            slot: Some(SlotFacts {
                slot_type: "logical".to_owned(),
                plugin: Some("pgoutput".to_owned()),
                database: Some("claims".to_owned()),
                here: "claims".to_owned(),
                restart_lsn: Some(Lsn::new(0x800)),
                confirmed_flush_lsn: Some(Lsn::new(0x1000)),
                server_lsn: Some(Lsn::new(0x2000)),
                wal_status: Some("reserved".to_owned()),
                ..SlotFacts::default()
            }),
            publication: Some(PublicationFacts {
                inserts: true,
                updates: true,
                older_than_slot: Some(true),
                comment: SlotName::new("claims").ok().map(|slot| slot_mark(&slot)),
                tables: vec![PublishedTable {
                    name: outbox().table.name,
                    columns: Some(
                        outbox()
                            .columns
                            .into_iter()
                            .map(|c| c.column.name)
                            .collect(),
                    ),
                    has_column_list: false,
                    row_filter: None,
                    filter_columns: Vec::new(),
                }],
                ..PublicationFacts::default()
            }),
            tables: vec![outbox()],
            others: Vec::new(),
            unmatched: Vec::new(),
        },
    }
}

/// Returns the state that the publication's comment has.
pub(crate) fn stored(stream: &StreamFacts) -> Stored {
    let comment = stream
        .publication
        .as_ref()
        .and_then(|it| it.comment.as_deref());
    Stored::parse(comment, &SlotName::new("claims").unwrap())
}

fn outbox() -> OutboxFacts {
    let columns = [
        ("id", TypeOid::UUID),
        ("aggregate_type", TypeOid::TEXT),
        ("aggregate_id", TypeOid::TEXT),
        ("type", TypeOid::TEXT),
        ("payload", TypeOid::JSONB),
    ];
    let column = |(name, type_oid): (&str, TypeOid)| OutboxColumn {
        column: Column {
            name: name.to_owned(),
            type_oid,
            type_modifier: -1,
            is_key: false,
        },
        generated: None,
        published: true,
    };
    OutboxFacts {
        table: CapturedTable {
            id: RelationId(16_400),
            name: TableName {
                schema: "public".to_owned(),
                name: "outbox".to_owned(),
            },
            usable_identity: true,
            partitioned: false,
            logged: true,
        },
        primary_key: true,
        partitions: Vec::new(),
        roots: Vec::new(),
        children: Vec::new(),
        identity: Some(vec!["id".to_owned()]),
        columns: columns.into_iter().map(column).collect(),
        facts: TableFacts::default(),
        may_use_schema: true,
        may_select: true,
        row_security: RowSecurity::Off,
        owned: false,
    }
}

/// Asserts that there is exactly one finding, with this severity and these substrings.
#[track_caller]
pub(super) fn assert_single_finding(findings: &[Finding], severity: Severity, fragments: &[&str]) {
    let [finding] = findings else {
        panic!("{findings:#?}");
    };
    assert_eq!(finding.severity, severity, "{finding}");
    for fragment in fragments {
        assert!(
            finding.to_string().contains(fragment),
            "{fragment}: {finding}"
        );
    }
}
