//! The guards around registration, on real servers. `src/config/tests/registration.rs` has the
//! options one by one.

use rdkafka::producer::BaseRecord;
use serde_json::{Map, Value, json};

use crate::support::database::TestDatabase;
use crate::support::mysql::Outbox;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedKafka, Services, scratch_dir};
use crate::support::worker::{RestApi, WorkerSetup, example_connector, registrable};
use crate::support::{free_port, http, topic};

const PASSWORD: &str = "hush-hush";

fn with(config: &Map<String, Value>, options: &[(&str, &str)]) -> Map<String, Value> {
    let options = options
        .iter()
        .map(|(key, text)| ((*key).to_owned(), Value::from(*text)));
    config.clone().into_iter().chain(options).collect()
}

/// Returns the status code of each request that needs the permission to register.
async fn try_changes(address: &str, headers: &str) -> Vec<u16> {
    let mut codes = Vec::new();
    for (method, path) in [
        ("POST", "/connectors"),
        ("PUT", "/connectors/a/config"),
        ("PATCH", "/connectors/a/config"),
        ("DELETE", "/connectors/a"),
        ("PUT", "/connectors/a/stop"),
        ("PUT", "/connector-plugins/Postgres/config/validate"),
    ] {
        codes.push(
            http::request_with_headers(headers, address, method, path, "{}")
                .await
                .0,
        );
    }
    codes
}

#[tokio::test(flavor = "multi_thread")]
async fn registration_needs_its_variable_and_the_token() {
    let database = TestDatabase::empty(Services::shared()).await;
    let mut setup = WorkerSetup::new(&database);
    setup.set("OUTBOXD_HTTP_TOKEN", PASSWORD);
    let token = format!("Authorization: Bearer {PASSWORD}\r\n");
    let worker = setup.start().await;
    let address = &worker.api.address;
    assert_eq!(try_changes(address, "").await, [401; 6]);
    let from_page = format!("{token}Origin: http://{address}\r\n");
    assert_eq!(try_changes(address, &from_page).await, [403; 6]);
    assert_eq!(
        try_changes(address, &token).await,
        [400, 400, 404, 404, 404, 400]
    );
    let large = json!({"name": "a", "config": {"a": "a".repeat(256 * 1024)}}).to_string();
    let response = http::request_with_headers(&token, address, "POST", "/connectors", &large);
    assert_eq!(response.await.0, 413);

    setup.environment.remove("OUTBOXD_HTTP_REGISTRATION");
    setup.arguments = vec!["--set".into(), "outboxd.http.verbs=true".into()];
    let worker = setup.start().await;
    assert_eq!(try_changes(&worker.api.address, &token).await, [403; 6]);
    let configs = &setup.environment["CONFIG_STORAGE_TOPIC"];
    assert!(!topic::exists(&database.services.kafka, configs));
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_request_nor_the_topic_can_run_a_command() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = WorkerSetup::new(&database);
    let worker = setup.start().await;
    let config = example_connector(&database);
    let witness = scratch_dir("witness").join("ran");
    let command = format!("touch {}", witness.display());
    let options = [
        ("outboxd.database.login", "command"),
        ("outboxd.database.login.command", &command),
        ("slot.name", "hostile"),
    ];
    let hostile = with(&config, &options);
    assert_eq!(worker.api.register("hostile", &hostile).await.0, 400);
    assert_eq!(worker.api.register("test", &config).await.0, 201);

    let foreign = json!({"connector.class": "com.example.SinkConnector", "api.key": PASSWORD});
    for (key, config) in [
        ("connector-hostile", Value::from(hostile)),
        ("connector-foreign", foreign),
    ] {
        let value = json!({"properties": config}).to_string();
        let record = BaseRecord::to(&setup.environment["CONFIG_STORAGE_TOPIC"]);
        topic::write_record(
            &database.services.kafka,
            record.key(key).payload(value.as_str()),
        );
    }
    let stored = setup.config_records().len();
    for name in ["hostile", "foreign"] {
        let status = worker.api.wait_for_state(name, "FAILED").await;
        assert!(status["connector"]["trace"].is_string(), "{status}");
    }
    worker.api.wait_for_state("test", "RUNNING").await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    assert!(!witness.exists());
    assert_eq!(setup.config_records().len(), stored);
    let listing = worker
        .api
        .get("/connectors?expand=info&expand=status")
        .await;
    assert!(!listing.to_string().contains(PASSWORD), "{listing}");
}

#[tokio::test(flavor = "multi_thread")]
async fn password_is_stored_but_never_shown() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut files = Setup::new(&database);
    files.use_role_from_setup(&database, &database.name, PASSWORD);
    let config = with(
        &example_connector(&database),
        &[
            ("database.user", &database.name),
            ("database.password", PASSWORD),
        ],
    );
    let setup = WorkerSetup::new(&database);
    let worker = setup.start().await;
    let api = &worker.api;
    let wrong = with(&config, &[("database.password", &format!("{PASSWORD}?"))]);
    let (code, refusal) = api.register("test", &wrong).await;
    assert_eq!(code, 400, "{refusal}");
    let mut shown = vec![refusal, api.register("test", &config).await.1];
    let validation = "/connector-plugins/Postgres/config/validate";
    shown.push(api.expect("PUT", validation, &config.into()).await);

    let mut masked = api.get("/connectors/test/config").await;
    masked["max.queue.size"] = "100".into();
    shown.push(api.expect("PUT", "/connectors/test/config", &masked).await);
    let last = setup.config_records().pop().unwrap();
    let last: Value = serde_json::from_slice(&last.value.unwrap()).unwrap();
    assert_eq!(last["properties"]["max.queue.size"], "100");
    assert_eq!(last["properties"]["database.password"], PASSWORD);
    (masked["name"], masked["slot.name"]) = ("copy".into(), "copy".into());
    assert_eq!(
        api.request("PUT", "/connectors/copy/config", &masked)
            .await
            .0,
        400
    );

    api.wait_for_state("test", "RUNNING").await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    for path in [
        "/connectors?expand=info",
        "/connectors/test/tasks",
        "/overview",
        "/report",
        "/metrics",
    ] {
        shown.push(api.get(path).await);
    }
    shown.push(worker.process.log().into());
    assert!(!Value::from(shown).to_string().contains(PASSWORD));
}

/// Repeats the registration of a connector from a file, and tries to change it.
async fn assert_file_is_read_only(api: &RestApi, config: &Map<String, Value>) {
    const PATH: &str = "/connectors/test/config";
    assert_eq!(api.register("test", config).await.0, 409);
    for (body, expected) in [
        (config.clone().into(), 200),
        (api.get(PATH).await, 200),
        (with(config, &[("slot.name", "other")]).into(), 405),
        (with(config, &[("database.password", "other")]).into(), 405),
        (with(config, &[("max.queue.size", "1")]).into(), 405),
    ] {
        assert_eq!(api.request("PUT", PATH, &body).await.0, expected, "{body}");
    }
    assert_eq!(
        api.request("DELETE", "/connectors/test", &Value::Null)
            .await
            .0,
        405
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn connector_from_a_file_is_read_only_with_and_without_a_worker() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut files = Setup::new(&database);
    for key in ["key.converter", "value.converter"] {
        files.set(key, "org.apache.kafka.connect.storage.StringConverter");
    }
    let mut outboxd = files.start().await;
    let api = RestApi::at(&outboxd.wait_for_http_address().await);
    assert_file_is_read_only(&api, &files.connector).await;
    assert_eq!(api.register("other", &files.connector).await.0, 405);
    assert_eq!(outboxd.stop().await, 0);

    files.connector = registrable(&files);
    let mut setup = WorkerSetup::new(&database);
    setup.arguments = vec![files.write_connector_file().display().to_string()];
    let worker = setup.start().await;
    assert_file_is_read_only(&worker.api, &files.connector).await;
    let (code, same_slot) = worker.api.register("other", &files.connector).await;
    assert_eq!(code, 400, "{same_slot}");
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn update_with_a_wrong_login_leaves_the_connector_running() {
    let outbox = Outbox::new().await;
    let worker = WorkerSetup::in_group(&outbox.kafka, &outbox.name)
        .start()
        .await;
    let config = registrable(&outbox.setup);
    assert_eq!(worker.api.register("test", &config).await.0, 201);
    worker.api.wait_for_state("test", "RUNNING").await;

    let port = free_port().to_string();
    for typo in [("database.password", "wrong"), ("database.port", &port)] {
        for mode in ["log", "poll"] {
            let update = with(&config, &[typo, ("outboxd.source.mode", mode)]).into();
            let (code, refusal) = worker
                .api
                .request("PUT", "/connectors/test/config", &update)
                .await;
            let is_about_login = refusal.to_string().contains("database.hostname");
            assert!(code == 400 && is_about_login, "{refusal}");
        }
    }
    outbox.wait_for_id(outbox.insert("ORD-1", "{}").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsuitable_config_topic_is_not_written() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (kafka, config) = (&database.services.kafka, example_connector(&database));
    let mut setup = WorkerSetup::new(&database);
    let configs = setup.environment["CONFIG_STORAGE_TOPIC"].clone();
    topic::create(kafka, &configs, 1).await;
    let worker = setup.start().await;
    assert_eq!(worker.api.register("test", &config).await.0, 503);
    assert_eq!(topic::count(kafka, &configs), 0);

    let partitioned = format!("{configs}-2");
    topic::create(kafka, &partitioned, 2).await;
    setup.set("CONFIG_STORAGE_TOPIC", &partitioned);
    setup
        .spawn()
        .await
        .api
        .wait_for_cause("destination_unavailable")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_starts_while_the_group_cannot_be_described() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let setup = WorkerSetup::new(&database);
    let rule = [
        "--add",
        "--allow-principal",
        "User:nobody",
        "--operation",
        "Read",
        "--group",
        &database.name,
    ];
    kafka.run_tool("acls", &rule);
    let configs = &setup.environment["CONFIG_STORAGE_TOPIC"];
    for name in [configs, &format!("{}.claim.events", database.name)] {
        topic::create(&kafka.address(), name, 1).await;
    }
    setup.store("test", &example_connector(&database));

    let worker = setup.spawn().await;
    let detail = worker.api.wait_for_cause("destination_unavailable").await;
    worker.api.wait_for_state("test", "UNASSIGNED").await;
    assert_eq!(database.slot_column("active").await, None);

    let (_, command) = detail
        .split_once("kafka-acls.sh --bootstrap-server ")
        .unwrap();
    let arguments = command
        .split(' ')
        .skip(1)
        .take_while(|word| !word.starts_with('('));
    kafka.run_tool("acls", &Vec::from_iter(arguments));
    worker.api.wait_for_state("test", "RUNNING").await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_password_is_not_sent_to_a_new_address() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = WorkerSetup::new(&database);
    let worker = setup.start().await;
    let api = &worker.api;
    let config = example_connector(&database);
    assert_eq!(api.register("test", &config).await.0, 201);

    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let path = "/connectors/test/config";
    let mut masked = api.get(path).await;
    masked["database.port"] = port.clone().into();
    for (method, path, body) in [
        ("PATCH", path, &json!({"database.port": port})),
        ("PUT", path, &masked),
        (
            "PUT",
            "/connector-plugins/Postgres/config/validate",
            &masked,
        ),
    ] {
        let (_, response) = api.request(method, path, body).await;
        let reason = "cannot be kept, because database.port changes";
        assert!(response.to_string().contains(reason), "{response}");
    }
    assert!(listener.accept().is_err(), "a connection was made");

    let with_password = json!({"database.hostname": "127.0.0.1", "database.password": "postgres"});
    api.expect("PATCH", path, &with_password).await;
}
