//! Compares messages with those that Debezium Server sent to RabbitMQ; see
//! tests/data/golden/README.md.

use crate::support::database::TestDatabase;
use crate::support::rabbitmq::VirtualHost;
use crate::support::services::{Services, run_dev_script};

const RECORDER: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/data/golden/record_rabbitmq.py"
);

#[tokio::test(flavor = "multi_thread")]
async fn debezium_server_files_give_the_recorded_messages() {
    let database = TestDatabase::empty(Services::shared()).await;
    let host = VirtualHost::new();
    let (database_port, address) = (database.services.pg_port.to_string(), host.node.address());
    let (_, broker_port) = address.split_once(':').expect("a host and a port");
    let servers: [&str; 4] = [&database_port, &database.name, broker_port, &host.name];
    let compare = ["--compare", env!("CARGO_BIN_EXE_outboxd")];
    run_dev_script(
        "rabbitmq",
        &[&["python", RECORDER][..], &servers, &compare].concat(),
    );
}
