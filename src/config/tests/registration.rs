//! Tests of a worker's settings, and of what a registration may and may not do.

use super::sink_options;
use crate::config::{
    ConfigErrors, Connector, Environment, WorkerConfig, find_new_address, mask_secrets,
};
use crate::model::{HIDDEN_VALUE, SubmittedConfig};
use crate::sink::KafkaOptions;

const SECRET: &str = "hush-hush";
const CONNECTOR: &str = "connector.class=PostgresConnector outboxd.source.mode=log database.hostname=db \
                         database.user=relay database.dbname=claims table.include.list=public.outbox";
const SASL_WORKER: &str = "CONNECT_SECURITY_PROTOCOL=SASL_SSL CONNECT_SASL_MECHANISM=PLAIN \
                           CONNECT_SASL_USERNAME=worker CONNECT_SASL_PASSWORD=hush-hush";

/// Parses `key=value` pairs that are separated by spaces. `~` stands for a space in a value.
fn pairs(text: &str) -> impl Iterator<Item = (String, String)> {
    text.split_whitespace().map(|pair| {
        let (key, value) = pair.split_once('=').unwrap();
        (key.to_owned(), value.replace('~', " "))
    })
}

/// Loads a worker from variables and, for those in lower case, `--set` arguments.
fn try_worker(settings: &str) -> Result<Option<WorkerConfig>, ConfigErrors> {
    let is_variable = |(key, _): &(String, String)| key.starts_with(char::is_uppercase);
    let (variables, overrides): (Vec<_>, Vec<_>) = pairs(settings).partition(is_variable);
    let overrides = Vec::from_iter(overrides.iter().map(|(key, text)| format!("{key}={text}")));
    WorkerConfig::load(None, &overrides, &Environment::from_iter(variables))
}

fn worker(settings: &str) -> WorkerConfig {
    let base =
        format!("CONFIG_STORAGE_TOPIC=configs BOOTSTRAP_SERVERS=kafka:9092 PRIVATE={SECRET}");
    try_worker(&format!("{base} {settings}")).unwrap().unwrap()
}

fn register(settings: &str, options: &str) -> Result<Connector, ConfigErrors> {
    let config = pairs(CONNECTOR).chain(pairs(options)).collect();
    Ok(worker(settings).load_connector("claims", &config)?.config)
}

/// Asserts that the first of `options` is the reason for a refusal, which reveals no secret.
#[track_caller]
fn assert_refused(settings: &str, options: &str) {
    let Err(errors) = register(settings, options) else {
        panic!("accepted: {options}");
    };
    let (key, _) = pairs(options).next().unwrap();
    let has_key = errors.problems().iter().any(|it| it.key == key);
    assert!(
        has_key && !errors.to_string().contains(SECRET),
        "{options}: {errors}"
    );
}

#[track_caller]
fn assert_accepted(settings: &str, options: &str) -> Connector {
    register(settings, options).unwrap_or_else(|errors| panic!("{options}: {errors}"))
}

fn provider(name: &str, class: &str) -> String {
    format!(
        "CONNECT_CONFIG_PROVIDERS={name} CONNECT_CONFIG_PROVIDERS_{}_CLASS=\
         org.apache.kafka.common.config.provider.{class}ConfigProvider",
        name.to_uppercase()
    )
}

#[test]
fn rabbitmq_registration_gets_neither_files_nor_the_login_of_the_worker() {
    let own = "outboxd.rabbitmq.url=amqps://u:p@mq outboxd.sink.type=rabbitmq";
    assert_accepted("", &format!("{own} outboxd.rabbitmq.routing.key={{type}}"));
    for option in [
        "outboxd.rabbitmq.ssl.ca.location",
        "outboxd.rabbitmq.ssl.certificate.location",
        "debezium.sink.rabbitmq.connection.ssl.key.store",
        "debezium.sink.rabbitmq.connection.uri",
    ] {
        assert_refused("", &format!("{option}=file.pem {own}"));
    }
    for credential in ["password", "ssl.certificate.location"] {
        assert_refused(&format!("outboxd.rabbitmq.{credential}={SECRET}"), own);
    }
}

#[test]
fn admin_login_has_the_limits_of_the_producer_and_never_prevents_a_start() {
    let admin = SASL_WORKER.replace("CONNECT_", "CONNECT_ADMIN_");
    let strict = format!("{admin} CONNECT_CONNECTOR_CLIENT_CONFIG_OVERRIDE_POLICY=None");
    let own = "admin.override.sasl.username=own admin.override.sasl.password=p";

    for (settings, options, expected) in [
        ("", "", None),
        (admin.as_str(), "", Some("worker")),
        (admin.as_str(), own, Some("own")),
        (strict.as_str(), own, None),
        (
            admin.as_str(),
            "producer.override.bootstrap.servers=other:9092",
            None,
        ),
        (
            admin.as_str(),
            "admin.override.security.protocol=SASL_PLAINTEXT",
            None,
        ),
        ("", "admin.override.ssl.ca.location=Cargo.toml", None),
        (
            "",
            "admin.override.sasl.oauthbearer.token.endpoint.url=file://token",
            None,
        ),
        ("CONNECT_ADMIN_SECURITY_PROTOCOL=nonsense", "", None),
    ] {
        let connector = assert_accepted(settings, options);
        let kafka: &KafkaOptions = sink_options(&connector);
        let user = kafka.admin_login().map(|admin| {
            let mut properties = admin.properties.into_iter();
            properties
                .rfind(|(name, _)| name == "sasl.username")
                .unwrap_or_default()
                .1
        });
        assert_eq!(user.as_deref(), expected, "{settings} {options}");
    }
}

#[test]
fn only_a_config_topic_makes_a_worker() {
    assert!(
        try_worker("BOOTSTRAP_SERVERS=k:1 CONNECT_GROUP_ID=a")
            .unwrap()
            .is_none()
    );
    assert_eq!(worker("").settings.topic.group(), "1");
    let confluent = "CONNECT_BOOTSTRAP_SERVERS=k:1 CONNECT_CONFIG_STORAGE_TOPIC=c";
    assert!(try_worker(confluent).is_err(), "the group is required");
    let worker = try_worker(&format!("{confluent} CONNECT_GROUP_ID=g"))
        .unwrap()
        .unwrap();
    let topic = worker.settings.topic;
    assert_eq!((topic.name(), topic.group()), ("c", "g"));
}

#[test]
fn worker_listens_where_connect_would() {
    for (settings, host, port) in [
        ("", "127.0.0.1", 8083),
        (
            "CONNECT_REST_PORT=1 OUTBOXD_HTTP_HOST=0.0.0.0",
            "0.0.0.0",
            1,
        ),
        ("CONNECT_REST_PORT=1 REST_PORT=2", "127.0.0.1", 2),
        (
            "CONNECT_REST_PORT=1 CONNECT_LISTENERS=https://:9,HTTP://:3",
            "0.0.0.0",
            3,
        ),
        (
            "CONNECT_LISTENERS=http://connect:3 OUTBOXD_HTTP_HOST=::",
            "::",
            3,
        ),
        (
            "CONNECT_LISTENERS=https://:3 OUTBOXD_HTTP_PORT=4",
            "127.0.0.1",
            4,
        ),
    ] {
        let http = worker(settings).settings.http.unwrap();
        assert_eq!((http.host.as_str(), http.port), (host, port), "{settings}");
    }
    assert!(try_worker("CONFIG_STORAGE_TOPIC=c CONNECT_LISTENERS=https://:3").is_err());
}

#[test]
fn options_that_reach_beyond_the_connector_are_refused() {
    for options in [
        "outboxd.database.login=command outboxd.database.login.command=true",
        "outboxd.database.login.command=true",
        "outboxd.kafka.login.file=/etc/hostname",
        "outboxd.kafka.login=azure",
        "outboxd.azure.authority=http://localhost",
        "outboxd.aws.machine.endpoint=http://localhost",
        "outboxd.database.connection.string=Server=db",
        "producer.override.ssl.providers=legacy",
        "producer.override.debug=all",
        "producer.override.sasl.oauthbearer.token.endpoint.url=file:///etc/hostname",
        "producer.override.sasl.jaas.config=OAuthBearerLoginModule~required~oauth.token.endpoint.uri=\"http://localhost\";",
        "outboxd.sink.type=stdout",
        "debezium.sink.eventhubs.hubname=a debezium.sink.type=eventhubs",
        "outboxd.on.fatal=exit",
        "outboxd.http.verbs=true",
        "outboxd.memory.budget.bytes=9000000000",
    ] {
        assert_refused("", options);
    }
}

#[test]
fn workers_keys_and_misspelt_keys_have_no_effect() {
    let config = assert_accepted(
        SASL_WORKER,
        "bootstrap.servers=elsewhere:1 offset.storage.file.filename=/etc/hostname slot.nam=a \
         debezium.source.outboxd.sink.type=stdout",
    );
    assert_eq!(
        config.sink.endpoint().brokers.as_deref(),
        Some("kafka:9092")
    );
    assert!(matches!(
        config.offsets,
        crate::config::OffsetStore::Topic(_)
    ));
}

#[test]
fn variables_need_an_enabled_provider() {
    let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
    for text in [
        "${env:PRIVATE}",
        "${strimzienv:PRIVATE}",
        "${PRIVATE}",
        "$(PRIVATE)",
        "%PRIVATE%",
    ] {
        let own_provider = format!("config.providers=env config.providers.env.class={class}");
        assert_refused("", &format!("database.user={text} {own_provider}"));
    }
    let user = |config: Connector| config.wal().unwrap().source.user.clone();
    assert_eq!(
        user(assert_accepted("", "database.user=$PRIVATE")),
        "$PRIVATE"
    );
    let (env, options) = (provider("env", "EnvVar"), "database.user=${env:PRIVATE}");
    assert_eq!(user(assert_accepted(&env, options)), SECRET);
    let limited =
        |pattern| format!("{env} CONNECT_CONFIG_PROVIDERS_ENV_PARAM_ALLOWLIST_PATTERN={pattern}");
    assert_accepted(&limited("PRI.*"), options);
    assert_refused(&limited("PRI|VATE"), options);
    assert_refused(&provider("env", "Vault"), options);
    assert_refused(&format!("{env} CONNECT_CONFIG_PROVIDERS=other"), options);
}

#[test]
fn files_need_a_provider_that_exposes_them() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().display();
    for name in ["open", "opened"] {
        std::fs::create_dir(dir.path().join(name)).unwrap();
        std::fs::write(dir.path().join(name).join("user"), SECRET).unwrap();
    }
    let limited = format!(
        "{} CONNECT_CONFIG_PROVIDERS_DIR_PARAM_ALLOWED_PATHS={root}/open",
        provider("dir", "Directory")
    );
    let forms = |dir: &str| {
        [
            format!("database.user=${{dir:{root}/{dir}:user}}"),
            format!("database.sslrootcert={root}/{dir}/user database.sslmode=verify-full"),
        ]
    };
    for options in forms("open") {
        assert_accepted(&limited, &options);
        assert_refused("", &options);
        assert_refused(&provider("env", "EnvVar"), &options);
    }
    for options in forms("opened").into_iter().chain(forms("open/../opened")) {
        assert_refused(&limited, &options);
    }
    for key in [
        "database.sslkey",
        "producer.override.ssl.keystore.location",
        "value.converter.schema.registry.ssl.keystore.key",
        "value.converter.delegate.converter.type.apicurio.registry.tls.certificates",
    ] {
        let converter = "value.converter=io.debezium.converters.BinaryDataConverter";
        assert_refused(
            &limited,
            &format!("{key}={root}/open/user,{root}/opened/user {converter}"),
        );
    }
}

#[test]
fn workers_kafka_credentials_go_only_to_its_brokers() {
    for options in [
        "producer.override.bootstrap.servers=elsewhere:1",
        "producer.override.security.protocol=SASL_PLAINTEXT",
        "producer.override.ssl.endpoint.identification.algorithm=none",
    ] {
        assert_refused(SASL_WORKER, options);
        assert_accepted(
            SASL_WORKER,
            &format!("{options} producer.override.sasl.password=own"),
        );
        assert_refused(
            "outboxd.kafka.login=azure outboxd.kafka.login.scope=a",
            options,
        );
    }
    assert_accepted(
        SASL_WORKER,
        "producer.override.bootstrap.servers=kafka:9092",
    );
    assert_refused(
        "AWS_REGION=eu-central-1",
        "producer.override.bootstrap.servers=elsewhere:1 \
         producer.override.sasl.jaas.config=IAMLoginModule~required;",
    );
    assert_refused(
        "CONNECT_SECURITY_PROTOCOL=SASL_SSL CONNECT_SASL_MECHANISM=OAUTHBEARER \
         CONNECT_SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL=file:///token",
        "producer.override.bootstrap.servers=elsewhere:1",
    );
}

#[test]
fn workers_other_credentials_go_only_to_its_servers() {
    for credential in [
        "database.password=hush-hush",
        "outboxd.database.login=azure",
        "outboxd.database.login=aws AWS_REGION=eu-central-1",
        "outboxd.database.login=file outboxd.database.login.file=/token",
    ] {
        assert_refused(credential, "database.hostname=elsewhere");
        assert_accepted(
            &format!("{credential} database.hostname=db"),
            "database.hostname=elsewhere",
        );
    }
    let sql_server =
        "connector.class=SqlServerConnector database.names=claims outboxd.source.mode=poll";
    assert_refused(
        "",
        &format!(
            "database.hostname=elsewhere database.authentication=ActiveDirectoryMSI {sql_server}"
        ),
    );
    assert_refused(
        "value.converter.basic.auth.user.info=a:hush-hush",
        "value.converter.schema.registry.url=http://elsewhere value.converter=io.confluent.connect.avro.AvroConverter",
    );
}

#[test]
fn client_override_policy_applies() {
    let policy = |name| format!("CONNECT_CONNECTOR_CLIENT_CONFIG_OVERRIDE_POLICY={name}");
    let (linger, protocol) = (
        "producer.override.linger.ms=1",
        "producer.override.security.protocol=SSL",
    );
    assert_accepted(&policy("All"), linger);
    assert_accepted(&policy("Principal"), protocol);
    assert_refused(&policy("Principal"), linger);
    assert_refused(&policy("None"), protocol);
    assert_refused(&policy("com.example.Custom"), protocol);
}

#[test]
fn secrets_are_masked_but_references_are_not() {
    let hidden = "database.password=a aws.access.key.id=a url=http://a:b@c x.sasl.jaas.config=a";
    let visible = "ssl.key.password=${env:A} key.converter=a";
    for (more_hidden, more_visible) in [
        ("", "connector.class=PostgresConnector database.user=a"),
        ("keyfile=a headers=a", "connector.class=HttpSink topics=a"),
    ] {
        let hidden = format!("{hidden} {more_hidden}");
        let visible = format!("{visible} {more_visible}");
        let config: SubmittedConfig = pairs(&hidden).chain(pairs(&visible)).collect();
        let masked = pairs(&hidden).map(|(key, _)| (key, HIDDEN_VALUE.to_owned()));
        assert_eq!(
            mask_secrets(&config),
            masked.chain(pairs(&visible)).collect()
        );
    }
}

#[test]
fn registration_for_debezium_1_gets_no_context_headers() {
    let router = "transforms=r transforms.r.type=io.debezium.transforms.outbox.EventRouter";
    for (prefix, expected) in [("database.server.name=a", false), ("topic.prefix=a", true)] {
        let config = assert_accepted("", &format!("{router} {prefix}"));
        assert_eq!(config.context_headers.is_some(), expected, "{prefix}");
    }
}

#[test]
fn mysql_connector_can_be_registered_but_not_take_the_workers_credentials() {
    const MYSQL: &str = "connector.class=MySqlConnector database.include.list=public \
                         database.server.id=5 database.ssl.mode=required connect.timeout.ms=1 \
                         database.query.timeout.ms=1 bigint.unsigned.handling.mode=precise";
    assert!(assert_accepted("", MYSQL).binlog().is_some());
    for key in ["database.ssl.keystore", "database.ssl.truststore"] {
        assert_refused("", &format!("{key}=/etc/hostname {MYSQL}"));
    }
    let worker = "database.ssl.keystore=client.p12 database.ssl.mode=disabled";
    assert_refused(
        worker,
        "database.hostname=db connector.class=MySqlConnector",
    );
}

#[test]
fn jaas_file_is_the_workers_and_only_for_its_brokers() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("jaas.conf");
    let text =
        format!("KafkaClient {{ PlainLoginModule required username=a password={SECRET}; }};");
    std::fs::write(&file, text).unwrap();
    let sasl = "CONNECT_SECURITY_PROTOCOL=SASL_SSL CONNECT_SASL_MECHANISM=PLAIN";
    let variable = format!(
        "KAFKA_OPTS=-Djava.security.auth.login.config={}",
        file.display()
    );
    let has_password = |settings: &str, options: &str| {
        let config = assert_accepted(settings, options).into_postgres().unwrap();
        super::kafka_settings(&config)
            .1
            .contains_key("sasl.password")
    };

    let settings = format!("{sasl} {variable}");
    assert!(has_password(&settings, ""));
    assert_refused(&settings, "producer.override.bootstrap.servers=other:9092");
    assert_refused(
        &settings,
        "producer.override.security.protocol=SASL_PLAINTEXT",
    );
    assert!(!has_password(
        sasl,
        &format!("outboxd.container.{variable}")
    ));
}

#[test]
fn registration_cannot_name_a_trust_store_for_the_token_endpoint() {
    let login = "producer.override.sasl.jaas.config=OAuthBearerLoginModule~required~ssl.truststore.location=absent;";
    let config = pairs(CONNECTOR).chain(pairs(login)).collect();
    let loaded = worker("").load_connector("claims", &config).unwrap();

    let warnings = format!("{:?}", loaded.warnings);
    assert!(
        warnings.contains("trust store") && !warnings.contains("could not read"),
        "{warnings}"
    );
}

#[test]
fn sql_server_trust_store_cannot_be_named_under_another_keyword() {
    let options = "connector.class=SqlServerConnector outboxd.source.mode=poll database.password=p \
                   driver.serverCertificate=absent.jks";
    let errors = register("", options).err().unwrap().to_string();
    assert!(errors.contains("use driver.trustStore"), "{errors}");
}

#[test]
fn stored_secret_follows_no_change_of_its_address() {
    const PASSWORD: &str = "database.password=p";
    const JAAS: &str = r#"producer.override.sasl.jaas.config=M~required~password="p";"#;
    const BROKERS: &str = "producer.override.bootstrap.servers=k";
    let two_hosts = "database.password=p database.hostname=a,b";
    let two_ports = "database.password=p database.hostname=a,b database.port=1,2";
    let partner = "database.password=p driver.failoverPartner=b";
    let registry = "value.converter.basic.auth.user.info=u:p";
    let placeholder = r#"producer.override.sasl.jaas.config=M~required~password="${env:P}";"#;

    // The first stored option is the secret, and the first changed one is the address.
    for (stored, change, is_refused) in [
        (PASSWORD, "database.port=1", true),
        (PASSWORD, "database.hostname=db,other", true),
        (PASSWORD, "database.hostname=", true),
        (PASSWORD, "driver.failoverPartner=other", true),
        (PASSWORD, "database.sslmode=disable", true),
        (PASSWORD, "connector.class=MySqlConnector", true),
        (two_ports, "database.hostname=b,a", true),
        (
            "outboxd.database.connection.string=mysql://a:p@db:${env:PORT}",
            "database.hostname=b",
            true,
        ),
        (
            "outboxd.database.connection.string=db;password=p;trustStorePassword=${env:T}",
            "database.hostname=b",
            true,
        ),
        (
            "database.password=p x.failoverPartner=b",
            "database.hostname=b",
            true,
        ),
        (JAAS, BROKERS, true),
        (JAAS, "admin.override.bootstrap.servers=k", true),
        ("admin.override.sasl.password=p", BROKERS, true),
        (
            registry,
            "value.converter.schema.registry.url=http://r",
            true,
        ),
        (registry, "value.converter.proxy.host=r", true),
        (
            "outboxd.rabbitmq.password=p",
            "outboxd.rabbitmq.url=amqp://r",
            true,
        ),
        (
            "connect.cosmos.master.key=p",
            "azure.cosmos.account.endpoint=e",
            true,
        ),
        (PASSWORD, "database.user=other max.queue.size=1", false),
        (PASSWORD, BROKERS, false),
        (JAAS, "database.port=1", false),
        (placeholder, BROKERS, false),
        (
            "producer.override.sasl.jaas.config=M~required~clientSecret='${env:S}';",
            BROKERS,
            false,
        ),
        (
            "value.converter.basic.auth.user.info=${env:U}:${env:P}",
            "value.converter.proxy.host=r",
            false,
        ),
        (two_hosts, "database.hostname=b,a", false),
        (two_hosts, "database.hostname=b", false),
        (
            partner,
            "database.hostname=b driver.failoverPartner=db",
            false,
        ),
    ] {
        let (secret, _) = pairs(stored).next().unwrap();
        let (address, _) = pairs(change).next().unwrap();
        let before: SubmittedConfig = pairs(CONNECTOR).chain(pairs(stored)).collect();
        let after: SubmittedConfig = before.clone().into_iter().chain(pairs(change)).collect();

        let found = find_new_address(&before, &after, &secret);

        assert_eq!(
            found,
            is_refused.then_some(address.as_str()),
            "{stored} {change}"
        );
    }
}

#[test]
fn other_names_for_tls_files_give_a_registration_no_access() {
    assert_refused("", "driver.sslrootcert=Cargo.toml");
    assert_refused("", "database.ssl-key=Cargo.toml");

    let variables = "PGSSLMODE=require PGSSLCERT=worker.pem PGSSLKEY=worker.key";
    let connector = assert_accepted(variables, "").into_postgres().unwrap();
    let tls = &connector.source.tls;
    assert_eq!(tls.mode, crate::source::postgres::SslMode::Require);
    assert_eq!(tls.client, None);
}
