//! Tests that the records beside a position are found where earlier releases have stored them.

use super::TestConnector;
use crate::model::stored_formats::{assert_preserved, read_sample};
use crate::relay::changes::predecessor::record_name;
use crate::relay::gaps::changes::LedgerStore;
use crate::source::changes::{ChangeSource, SideRecord};

fn create_connector() -> TestConnector {
    let mut connector = TestConnector::new(&[]);
    connector.settings.name = "claims".to_owned();
    connector
}

#[tokio::test]
async fn offsets_topic_keeps_the_keys_of_format_5() {
    let connector = create_connector();
    let store = LedgerStore::new(&connector.settings, &connector.log, false);

    for (record, key) in [
        (
            SideRecord::Ledger,
            r#"["outboxd gaps of claims",{"server":"test"}]"#,
        ),
        (
            SideRecord::Closures,
            r#"["outboxd closed of claims",{"server":"test"}]"#,
        ),
        (
            SideRecord::Name(0xab),
            r#"["outboxd name of 00000000000000ab",{}]"#,
        ),
    ] {
        assert_eq!(store.key(record).to_string(), key);
    }
}

#[tokio::test]
async fn name_keeps_the_digest_and_fields_of_format_5() {
    let connector = create_connector();
    let mut session = connector.log.connect().await.unwrap();

    record_name(&connector.settings, &connector.log, &mut *session)
        .await
        .unwrap();

    let records = connector.log.state.borrow().records.clone();
    let name = records.get(&SideRecord::Name(0x9e4d_9a60_6480_d777));
    let name = name.unwrap_or_else(|| panic!("the digest has changed: {records:x?}"));
    assert_preserved(&read_sample("120707b8-name.json"), name);
}
