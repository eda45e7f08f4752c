//! Migrations never put a value into the wrong column (rule R6).

use rdkafka::producer::BaseRecord;
use serde_json::json;

use super::transactions::stops::{prepare, run_until_stop, skip_stop};
use crate::support::mysql::{Outbox, Server};
use crate::support::topic;

const SETTING: &str = "outboxd.binlog.column.names";

/// Most columns have the same type, so a table map does not show which is which.
const COLUMNS: &str = "id bigint PRIMARY KEY, aggregatetype ENUM('order', 'other'), \
    aggregateid varchar(64), payload varchar(64), note varchar(64)";

async fn create_outbox(server: &Server) -> Outbox {
    let mut outbox = Outbox::with_table(server, &format!("CREATE TABLE outbox ({COLUMNS})")).await;
    prepare(&mut outbox).await;
    outbox
}

fn insert_sql(id: u64) -> String {
    format!(
        "INSERT INTO outbox (id, aggregatetype, aggregateid, payload) \
         VALUES ({id}, 'order', 'key {id}', 'payload {id}')"
    )
}

async fn insert(outbox: &Outbox, id: u64) {
    outbox.execute(&insert_sql(id)).await;
}

/// Inserts an event before each migration and after the last. Returns the last ID.
async fn migrate(outbox: &Outbox, first: u64, migrations: &[&str]) -> u64 {
    insert(outbox, first).await;
    for (id, sql) in (first + 1..).zip(migrations) {
        outbox.execute(sql).await;
        insert(outbox, id).await;
    }
    first + migrations.len() as u64
}

/// Asserts that exactly the events up to `last` have arrived, with each value in its place.
#[track_caller]
fn assert_delivered(outbox: &Outbox, last: u64) {
    let records = outbox.delivered();
    let records = records
        .iter()
        .map(|it| (it.id(), it.key_text(), it.value_text()));
    let expected =
        (1..=last).map(|id| (id.to_string(), format!("key {id}"), format!("payload {id}")));
    assert_eq!(Vec::from_iter(records), Vec::from_iter(expected));
}

/// Runs the connector until it has delivered the events up to `last`.
async fn catch_up(outbox: &Outbox, last: u64) {
    let mut outboxd = outbox.setup.spawn();
    outbox.wait_for(last as usize).await;
    assert_eq!(outboxd.stop().await, 0);
    assert_delivered(outbox, last);
}

/// Stores the offset that Debezium would have at the end of the binlog, which has no column lists.
async fn take_over(outbox: &Outbox) {
    let (file, pos) = outbox.binlog_end().await;
    let records = topic::read_all(&outbox.kafka, &outbox.offsets_topic);
    let mut records = records.iter();
    let last = records
        .rfind(|it| it.value_text().contains("\"file\""))
        .unwrap();
    let offset = json!({"file": file, "pos": pos}).to_string();
    let record = BaseRecord::to(&outbox.offsets_topic).partition(last.partition);
    let key = last.key_text();
    topic::write_record(&outbox.kafka, record.key(&key).payload(&offset));
}

/// Expects a stop after the events up to `last`, and completes the setting that it prints.
#[track_caller]
fn name_columns(outbox: &mut Outbox, last: u64, columns: &str) {
    let log = run_until_stop(outbox);
    assert_delivered(outbox, last);
    let (_, rest) = log.split_once(&format!("{SETTING}=")).expect(&log);
    let (start, _) = rest.split_once("COLUMN, ...").unwrap();
    outbox.setup.set(SETTING, &format!("{start}{columns})"));
}

const SWAP_NAMES: &str =
    "ALTER TABLE outbox RENAME COLUMN payload TO aggregateid, RENAME COLUMN aggregateid TO payload";
const GH_OST: &str = "create /* gh-ost */ table `_outbox_gho` like `outbox`; \
    alter /* gh-ost */ table `_outbox_gho` add column extra varchar(64) after id; \
    insert into _outbox_gho (id, aggregatetype) select id, aggregatetype from outbox; \
    rename /* gh-ost */ table outbox to _outbox_del, _outbox_gho to outbox; \
    drop /* gh-ost */ table if exists _outbox_del";
const PT_OSC_OF_EQUAL_TABLE: &str = "CREATE TABLE _outbox_new LIKE outbox; \
    INSERT INTO _outbox_new SELECT * FROM outbox; \
    RENAME TABLE outbox TO _outbox_old, _outbox_new TO outbox; DROP TABLE _outbox_old";
/// A replacement whose columns have nothing to do with those of the table before.
const PT_OSC: &str = "CREATE TABLE `_outbox_new` (`id` bigint NOT NULL, `payload` varchar(64), \
      `note` varchar(64), `aggregatetype` enum('other','order'), `aggregateid` varchar(64), \
      PRIMARY KEY (`id`)) ENGINE=InnoDB; \
    ALTER TABLE `_outbox_new` MODIFY note varchar(64) FIRST; \
    RENAME TABLE outbox TO _outbox_old, _outbox_new TO outbox; DROP TABLE _outbox_old";

const MIGRATIONS: &[&str] = &[
    "ALTER TABLE outbox ADD COLUMN trace varchar(64) AFTER aggregatetype",
    "ALTER TABLE outbox DROP COLUMN trace, ADD COLUMN tenant varchar(64)",
    SWAP_NAMES,
    "ALTER TABLE outbox MODIFY aggregatetype ENUM('other', 'new', 'order'); \
     CREATE INDEX by_key ON outbox ((LOWER(aggregateid))); ALTER TABLE outbox DROP tenant",
    "/*!80000 ALTER TABLE outbox */ MODIFY payload varchar(64) /*!99999 FIRST */ /*!80000 AFTER note */",
    "SET sql_mode = 'ANSI_QUOTES'; ALTER TABLE \"outbox\" ADD \"a b\" int INVISIBLE FIRST; \
     SET sql_mode = DEFAULT; ALTER TABLE outbox CONVERT TO CHARACTER SET latin1",
    GH_OST,
    PT_OSC,
    "CREATE TABLE old LIKE outbox; DROP TABLE outbox; \
     CREATE TABLE outbox SELECT aggregateid, aggregatetype, payload, id FROM old; DROP TABLE old",
];

#[tokio::test(flavor = "multi_thread")]
async fn backlog_that_spans_many_migrations_has_the_right_columns() {
    let outbox = create_outbox(&Server::shared()).await;
    let last = migrate(&outbox, 1, MIGRATIONS).await;
    catch_up(&outbox, last).await;

    let name = &outbox.name;
    let qualified = format!(
        "USE mysql; ALTER TABLE `{name}` . outbox MODIFY payload varchar(64) FIRST; USE `{name}`"
    );
    let recreated = format!(
        "DROP DATABASE `{name}`; CREATE DATABASE `{name}`; USE `{name}`; \
         CREATE TABLE outbox ({COLUMNS})"
    );
    let last = migrate(&outbox, last + 1, &[&qualified, &recreated]).await;
    catch_up(&outbox, last).await;

    // The same while the connector is running, so that migrations race with its look at the catalog.
    let _outboxd = outbox.start().await;
    let last = migrate(&outbox, last + 1, MIGRATIONS).await;
    outbox.wait_for_id(last).await;
    assert_delivered(&outbox, last);
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_of_many_migrated_tenants_is_read_twice() {
    const TENANTS: u64 = 12;
    const BACKLOG_BYTES: u64 = 5_000_000;

    let mut outbox = Outbox::with_table(
        &Server::dedicated().start(),
        "CREATE TABLE files (data longblob)",
    )
    .await;
    for tenant in 1..=TENANTS {
        outbox
            .execute(&format!("CREATE TABLE outbox{tenant} ({COLUMNS})"))
            .await;
    }
    let tables = format!("{}.outbox[0-9]+", outbox.name);
    outbox.setup.set("table.include.list", &tables);
    prepare(&mut outbox).await;

    let migrations = [MIGRATIONS[0], SWAP_NAMES, GH_OST, PT_OSC];
    for (tenant, migration) in (1..=TENANTS).zip(migrations.iter().cycle()) {
        let sql = format!(
            "{}; {migration}; {}",
            insert_sql(2 * tenant - 1),
            insert_sql(2 * tenant)
        );
        outbox
            .execute(&sql.replace("outbox", &format!("outbox{tenant}")))
            .await;
        if tenant == TENANTS / 2 {
            outbox.rotate_binlog().await;
        }
    }
    let last = 2 * TENANTS + 1;
    outbox
        .execute(&format!(
            "INSERT INTO files VALUES (REPEAT('x', {BACKLOG_BYTES}))"
        ))
        .await;
    outbox
        .execute(&insert_sql(last).replace("outbox", "outbox1"))
        .await;

    let count_sent_bytes = async || {
        let rows = outbox.query("SHOW GLOBAL STATUS LIKE 'Bytes_sent'").await;
        rows[0][1].as_ref().unwrap().parse::<u64>().unwrap()
    };
    let before = count_sent_bytes().await;
    catch_up(&outbox, last).await;

    // The server also counts queries, and what it has sent in vain to the checks of the position.
    let sent = count_sent_bytes().await - before;
    assert!(sent < 5 * BACKLOG_BYTES, "{sent}");
}

/// Returns an ALTER TABLE with up to three clauses, which the server may reject.
fn random_migration(random: &mut fastrand::Rng) -> String {
    let clauses = (0..random.usize(1..=3)).map(|_| {
        let mut names = ["aggregateid", "payload", "note", "a", "b"];
        random.shuffle(&mut names);
        let [first, second, third, ..] = names;
        let spare = ["note", "a", "b"][random.usize(..3)];
        let place = [String::new(), "FIRST".to_owned(), format!("AFTER {third}")];
        let definition = format!("varchar(64) {}", place[random.usize(..3)]);
        match random.u8(..6) {
            0 | 1 => format!("ADD {spare} {definition}"),
            2 => format!("DROP {spare}"),
            3 => format!("MODIFY {first} {definition}"),
            4 => format!("DROP {first}, ADD {first} {definition}"),
            _ => format!("CHANGE {first} {second} {definition}, RENAME COLUMN {second} TO {first}"),
        }
    });
    format!("ALTER TABLE outbox {}", Vec::from_iter(clauses).join(", "))
}

#[tokio::test(flavor = "multi_thread")]
async fn random_migrations_order_columns_as_the_server_does() {
    let outbox = create_outbox(&Server::shared()).await;
    let (mut random, mut last) = (fastrand::Rng::with_seed(1), 0);
    while last < 40 {
        let sql = random_migration(&mut random);
        if outbox.try_execute(&sql).await.is_ok() {
            last += 1;
            println!("{last}: {sql}");
            insert(&outbox, last).await;
        }
    }
    catch_up(&outbox, last).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn takeover_traces_the_catalog_back_or_asks_for_the_names() {
    let mut outbox = create_outbox(&Server::shared()).await;
    outbox
        .execute("ALTER TABLE outbox ADD attempts int AFTER aggregateid")
        .await;
    take_over(&outbox).await;
    let drop_column = "ALTER TABLE outbox DROP attempts";
    let last = migrate(
        &outbox,
        1,
        &[MIGRATIONS[0], SWAP_NAMES, drop_column, GH_OST],
    )
    .await;
    catch_up(&outbox, last).await;

    take_over(&outbox).await;
    let delivered = last;
    let last = migrate(&outbox, last + 1, &["DO 1", PT_OSC]).await;
    let columns = "id, extra, aggregatetype, trace, payload, aggregateid, note";
    name_columns(&mut outbox, delivered, "id, payload");
    name_columns(&mut outbox, delivered, columns);
    let columns = columns.replace("aggregatetype", "aggregatetype ENUM('order','other')");
    name_columns(&mut outbox, delivered, &columns);
    catch_up(&outbox, last).await;

    // The forgotten setting does not label the rows of the next stop.
    take_over(&outbox).await;
    insert(&outbox, 100).await;
    outbox
        .execute(&format!(
            "DROP TABLE outbox; CREATE TABLE outbox ({COLUMNS})"
        ))
        .await;
    insert(&outbox, last + 1).await;
    skip_stop(&outbox, &Vec::from_iter(1..=last));
    catch_up(&outbox, last + 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn migration_outside_the_binlog_is_followed_or_stops_delivery() {
    let mut outbox = create_outbox(&Server::shared()).await;
    let unlogged = |sql| format!("SET sql_log_bin = 0; {sql}; SET sql_log_bin = 1");
    let last = migrate(&outbox, 1, &[&unlogged(MIGRATIONS[0])]).await;
    catch_up(&outbox, last).await;
    outbox.execute(&unlogged(SWAP_NAMES)).await;
    insert(&outbox, last + 1).await;
    name_columns(
        &mut outbox,
        last,
        "id, aggregatetype, trace, payload, aggregateid, note",
    );
    catch_up(&outbox, last + 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_from_before_a_used_column_was_renamed_is_not_lost() {
    deliver_backlog_with_former_name(&Server::shared()).await;
}

async fn deliver_backlog_with_former_name(server: &Server) {
    let mut outbox = create_outbox(server).await;
    migrate(&outbox, 1, &["FLUSH TABLES outbox"]).await;
    let sql = "ALTER TABLE outbox CHANGE payload body varchar(64) FIRST; \
        INSERT INTO outbox VALUES ('payload 3', 3, 'order', 'key 3', NULL)";
    outbox.execute(sql).await;
    (outbox.setup).set("transforms.outbox.table.field.event.payload", "body");
    name_columns(&mut outbox, 0, "id, aggregatetype, aggregateid, body, note");
    catch_up(&outbox, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_from_before_a_used_column_was_added_is_sent_without_it() {
    const HEADERS: &str = "transforms.outbox.table.fields.additional.placement";
    let mut outbox = create_outbox(&Server::shared()).await;
    let last = migrate(&outbox, 1, &["ALTER TABLE outbox ADD tenant char(1)"]).await;
    outbox.setup.set(HEADERS, "tenant:header");
    catch_up(&outbox, last).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn outbox_is_recognised_by_its_columns_without_a_list_of_tables() {
    let mut outbox = create_outbox(&Server::shared()).await;
    outbox.setup.connector.remove("table.include.list");
    let others = "CREATE TABLE orders (id int); INSERT INTO orders VALUES (1); \
        CREATE TABLE IF NOT EXISTS staging (id int); INSERT INTO staging VALUES (1); \
        DROP TABLE staging";
    let recreated = format!("DROP TABLE outbox; CREATE TABLE outbox ({COLUMNS})");
    let migrations = [
        others,
        PT_OSC_OF_EQUAL_TABLE,
        GH_OST,
        SWAP_NAMES,
        &recreated,
    ];
    let last = migrate(&outbox, 1, &migrations).await;
    catch_up(&outbox, last).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_metadata_needs_no_other_evidence() {
    let server = Server::dedicated().option("--binlog-row-metadata=FULL");
    let server = server.start();
    deliver_backlog_with_former_name(&server).await;
    let outbox = create_outbox(&server).await;
    take_over(&outbox).await;
    let unlogged = format!("SET sql_log_bin = 0; {SWAP_NAMES}; SET sql_log_bin = 1");
    let last = migrate(
        &outbox,
        1,
        &[&unlogged, MIGRATIONS[3].split(';').next().unwrap(), PT_OSC],
    )
    .await;
    catch_up(&outbox, last).await;
}
