//! Tests for the RabbitMQ settings.

use super::sources::{connector, explain_fixture};
use super::*;
use crate::model::SourceKind;
use crate::router::{MessageOptions, RoutingKey};
use crate::sink::rabbitmq::{Format, Login, RabbitMq, RabbitMqOptions, Unroutable};

const SINK: (&str, &str) = ("outboxd.sink.type", "rabbitmq");
const URL: &str = "outboxd.rabbitmq.url";
const WAIT: (&str, &str) = ("outboxd.rabbitmq.unroutable", "wait");
const SERVER: &str = "debezium.sink.type=rabbitmq
debezium.source.connector.class=PostgresConnector
debezium.source.database.hostname=db
debezium.source.database.dbname=claims
debezium.source.database.user=relay
debezium.source.topic.prefix=shop
debezium.source.table.include.list=public.outbox
debezium.transforms=outbox
debezium.transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
outboxd.rabbitmq.unroutable=wait
";

fn own(changes: &[(&str, &str)]) -> ConfigFixture {
    ConfigFixture::minimal(&[&[SINK, WAIT, (URL, "amqp://mq")], changes].concat())
}

/// Returns a Debezium Server file with these sink options, which are separated by spaces.
fn server(options: &str) -> ConfigFixture {
    let lines = options.split_whitespace();
    let lines = Vec::from_iter(lines.map(|it| format!("debezium.sink.rabbitmq.{it}")));
    let text = format!("{SERVER}{}", lines.join("\n"));
    ConfigFixture::new_key("application.properties", &text)
}

fn options(fixture: &ConfigFixture) -> RabbitMqOptions {
    let config = fixture.config_ignoring_warnings();
    sink_options::<RabbitMq>(&config).0.clone()
}

fn describe_login(login: &Login) -> String {
    match login {
        Login::Password { username, password } => {
            format!("{username} {}", password.expose_secret())
        }
        Login::Certificate => "certificate".to_owned(),
    }
}

/// Returns the login, hosts and virtual host, and whether TLS is used.
fn describe(fixture: &ConfigFixture) -> String {
    let options = options(fixture);
    let hosts = options.hosts.iter();
    let hosts = Vec::from_iter(hosts.map(|(host, port)| format!("{host}@{port}"))).join(",");
    let tls = if options.tls.is_some() { " tls" } else { "" };
    let login = describe_login(&options.login);
    format!("{login} {hosts} {}{tls}", options.virtual_host)
}

#[track_caller]
fn assert_only(findings: &[String], fragment: &str) {
    assert!(
        matches!(findings, [finding] if finding.contains(fragment)),
        "{fragment}: {findings:?}"
    );
}

#[test]
fn url_gives_login_hosts_and_virtual_host() {
    for (url, expected) in [
        ("amqp://mq", "guest guest mq@5672 /"),
        ("amqp://guest@mq/", "guest guest mq@5672 /"),
        ("AMQPS://u:@mq/%2F", "u  mq@5671 / tls"),
        ("amqp://u:p@ss@a:1,b_2/v", "u p@ss a@1,b_2@5672 v"),
        ("amqp://a%3A:%2F+:@mq/a%2Fb", "a: /+: mq@5672 a/b"),
        ("amqp://u:p@[::1],[::2]:7", "u p ::1@5672,::2@7 /"),
    ] {
        let fixture = own(&[(URL, url)]);
        assert_eq!(describe(&fixture), expected);
        assert_eq!(fixture.warnings(), [""; 0]);
    }
    assert_only(&own(&[(URL, "amqp://mq?a=1")]).warnings(), "parameters");
}

#[test]
fn invalid_url_is_refused_and_never_shown() {
    for url in [
        "u:hunter2@mq",
        "http://u:hunter2@mq",
        "amqp://u:hunter2",
        "amqp://u:a/hunter2@mq",
        "amqp://u:hunter2@",
        "amqp://u:hunter2@a,,b",
        "amqp://u:hunter2@::1",
        "amqp://u:hunter2@mq:65536",
        "amqp://u:hunter2%ff@mq",
        "amqp://u:hunter2@a,amqp://u:hunter2@b",
    ] {
        for fixture in [own(&[(URL, url)]), server(&format!("connection.uri={url}"))] {
            assert_only(&fixture.problems(), "%2F");
            let explanation = explain_fixture(&fixture);
            let values = explanation.properties.iter().map(|it| &it.value);
            let output = format!("{:?} {:?}", explanation.problems, Vec::from_iter(values));
            assert!(!output.contains("hunter2"), "{output}");
        }
    }
    let config = own(&[(URL, "amqp://u:hunter2@mq")]).config();
    let (settings, sink) = (&config.settings, &config.sink);
    let output = format!("{settings:?} {sink:?} {}", config.destination());
    assert!(!output.contains("hunter2"), "{output}");
}

#[test]
fn options_override_the_login_and_must_be_complete() {
    let user = ("outboxd.rabbitmq.username", "v");
    let password = ("outboxd.rabbitmq.password", " q");
    let certificate = ("outboxd.rabbitmq.ssl.certificate.location", "c.pem");
    let key = ("outboxd.rabbitmq.ssl.key.location", "k.pem");
    let (tls, full) = ((URL, "amqps://mq"), (URL, "amqp://u:p@mq"));
    let login = |changes: &[(&str, &str)]| describe_login(&options(&own(changes)).login);
    assert_eq!(login(&[full, user]), "v p");
    assert_eq!(login(&[full, password]), "u  q");
    assert_eq!(login(&[tls, certificate]), "certificate");
    assert_eq!(login(&[tls, certificate, user, password]), "v  q");
    assert_only(&own(&[user]).problems(), password.0);
    assert_only(&own(&[password]).problems(), user.0);
    assert_only(&own(&[tls, key]).problems(), certificate.0);
    assert_only(&own(&[certificate]).problems(), "requires TLS");
    assert_only(&own(&[(URL, "")]).problems(), "required");
}

#[test]
fn rotated_login_is_reread() {
    let dir = tempfile::tempdir().unwrap();
    let write = |text: &str| std::fs::write(dir.path().join("secret"), text).unwrap();
    let reference = format!("${{dir:{}:secret}}", dir.path().display());
    for (fixture, user) in [
        (own(&[(URL, &format!("amqp://u:{reference}@mq"))]), "u"),
        (server(&format!("connection.password={reference}")), "guest"),
    ] {
        write("old");
        let options = options(&fixture);
        write("new");
        let login = options.renewal.unwrap().read(&options.login).unwrap();
        assert_eq!(describe_login(&login), format!("{user} new"));
    }
}

#[test]
fn replaced_store_is_reread_and_a_missing_one_is_kept() {
    let authorities = &std::fs::read_to_string("tests/data/config/stores/authorities.pem").unwrap();
    let first = authorities
        .split_inclusive("-----END CERTIFICATE-----")
        .next();
    let store = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&store, first.unwrap()).unwrap();
    let mut options = options(&server(&format!(
        "connection.ssl.enabled=true connection.ssl.trust.store={}",
        store.path().display()
    )));
    let mut count_roots = || {
        options.reload_certificates();
        options.tls.as_ref().unwrap().read_roots().unwrap().len()
    };

    assert_eq!(count_roots(), 1);
    std::fs::write(&store, authorities).unwrap();
    assert_eq!(count_roots(), 2);
    store.close().unwrap();
    assert_eq!(count_roots(), 2);
}

#[test]
fn waiting_is_announced_until_it_is_chosen() {
    assert_only(&own(&[(WAIT.0, "")]).warnings(), "retains WAL");
    let policy = |value| options(&own(&[(WAIT.0, value)])).unroutable;
    assert!(matches!(policy(""), Unroutable::Wait));
    assert!(matches!(policy("drop"), Unroutable::Drop));
    assert!(matches!(
        policy("dead-letter"),
        Unroutable::DeadLetter(exchange) if exchange.as_str() == "claims-db.dead-letter"
    ));
}

#[test]
fn every_source_takes_templates_and_empty_names() {
    let base = [SINK, WAIT, (URL, "amqp://mq")];
    for source in SourceKind::ALL {
        let fixture = connector(source, &base).set("outboxd.rabbitmq.exchange=");
        let loaded = fixture.set("outboxd.rabbitmq.routing.key={type}").load();
        let config = loaded.unwrap().config;
        assert!(config.destination().ends_with("the default exchange"));
        let parts = config.router.part_columns();
        assert!(parts.route.is_none() && parts.iter().any(|(column, _)| column == "type"));
        let routing_key = &config.router.message().routing_key;
        assert_eq!(routing_key, &Some(RoutingKey::Computed), "{source:?}");

        let sql = [MessageOptions::EXCHANGE, MessageOptions::ROUTING_KEY].map(|it| (it, "(a)"));
        let is_polled_sql = matches!(
            source,
            SourceKind::PostgresPoll | SourceKind::SqlServerPoll | SourceKind::MySqlPoll
        );
        let loaded = connector(source, &[&base[..], &sql].concat()).load();
        assert_eq!(loaded.is_ok(), is_polled_sql, "{source:?}");
    }
}

#[test]
fn invalid_or_overridden_names_are_reported() {
    let long = "x".repeat(256);
    for option in [MessageOptions::EXCHANGE, MessageOptions::ROUTING_KEY] {
        for value in [&long, "{a", "{a|base64}", "{uuid()}"] {
            assert_only(&own(&[(option, value)]).problems(), option);
        }
        let other_sink = ConfigFixture::minimal(&[(option, "a")]);
        assert_only(&other_sink.warnings(), "is not rabbitmq");
    }
    for overridden in [MessageOptions::TOPIC, "transforms.outbox.route.by.field"] {
        let fixture = own(&[(MessageOptions::EXCHANGE, "a"), (overridden, "b")]);
        assert_only(&fixture.warnings(), overridden);
    }
}

#[test]
fn debezium_connection_options_override_their_uri() {
    for (lines, expected) in [
        ("", "guest guest localhost@5672 /"),
        ("connection.uri=amqps://u:p@a/v", "u p a@5671 v tls"),
        (
            "connection.ssl.enabled=true",
            "guest guest localhost@5671 / tls",
        ),
        (
            "connection.uri=amqp://u:p@a:1/v connection.host=b connection.password=q",
            "u q b@1 v",
        ),
        (
            "connection.port=2 connection.username=w connection.virtual.host=x connection.use.nio=true",
            "w guest localhost@2 x",
        ),
    ] {
        assert_eq!(describe(&server(lines)), expected);
    }
}

#[test]
fn debezium_tls_verifies_what_the_java_client_would_and_warns_of_the_rest() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    let tls = |lines: &str| {
        let lines = lines.replace("FILE", &store.to_string_lossy());
        server(&format!(
            "connection.ssl.enabled=true {}",
            lines.replace('~', "connection.ssl.")
        ))
    };
    let pem = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n";
    std::fs::write(&store, pem).unwrap();
    for (lines, expected) in [
        ("", (false, false, false)),
        ("~validate-server-certificate=true", (true, false, false)),
        ("~verify.hostname=true", (true, true, false)),
        ("connection.uri=amqps://mq", (true, true, false)),
        (
            "connection.uri=amqps://mq ~verify.hostname=false",
            (true, false, false),
        ),
        (
            "connection.uri=amqps://mq ~validate.server.certificate=false",
            (false, false, false),
        ),
        (
            "~trust-store=FILE ~verify.hostname=true",
            (true, true, true),
        ),
    ] {
        let fixture = tls(lines);
        let tls = options(&fixture).tls.unwrap();
        let actual = (
            tls.verifies_certificate,
            tls.verifies_host_name,
            tls.ca.is_some(),
        );
        assert_eq!(actual, expected, "{lines}");
        assert_eq!(fixture.warnings().len(), usize::from(!expected.1));
    }
    std::fs::write(&store, b"\xfe\xed\xfe\xed").unwrap();
    assert_only(&tls("~trust.store=FILE").problems(), "damaged");
}

#[test]
fn debezium_options_select_the_routing_key_and_the_format() {
    let routing_key = |fixture: ConfigFixture| {
        let config = fixture.config_ignoring_warnings();
        config.router.message().routing_key.clone().unwrap()
    };
    let constant = |text: &str| RoutingKey::Constant(text.to_owned());
    for (lines, expected) in [
        ("", constant("")),
        ("routingKey={a}", constant("{a}")),
        ("routingKey=a routingKey.source=topic", RoutingKey::Topic),
        ("routingKey.source=key", RoutingKey::RecordKey),
        ("routingKey=a routingKey.source=Key", constant("")),
    ] {
        assert_eq!(routing_key(server(lines)), expected, "{lines}");
    }
    let from_variable = server("").variable("DEBEZIUM_SINK_RABBITMQ_ROUTINGKEY", "b");
    assert_eq!(routing_key(from_variable), constant("b"));

    let fixture =
        server("exchange=A:b routingKey=q autoCreateRoutingKey=true ackTimeout=5 null.value=");
    assert!(fixture.config().destination().ends_with("exchange A:b"));
    let options = options(&fixture);
    assert_eq!(options.timeout, Duration::from_millis(5));
    let Format::Debezium(format) = options.format else {
        panic!("the format is not Debezium's");
    };
    assert!(format.null_value.is_empty() && format.declared_queue.is_some_and(|it| it.is_durable));
}

#[test]
fn debezium_options_that_are_risky_or_without_effect_cause_a_warning() {
    for (lines, fragment) in [
        ("deliveryMode=1", "can lose them"),
        ("routingKeyFromTopicName=true", "routingKey.source=topic"),
        ("routingKey.source=other", "empty routing key"),
        ("autoCreateRoutingKey=true", "the routing key is empty"),
        (
            "autoCreateRoutingKey=true routingKey.source=key",
            "record key",
        ),
        ("queue=a", "no such option"),
    ] {
        assert_only(&server(lines).warnings(), fragment);
    }
    let own_url = server("connection.host=a").set("outboxd.rabbitmq.url=amqp://b");
    assert!(
        own_url
            .warnings()
            .iter()
            .any(|it| it.contains("connection.host"))
    );
    let stream = server("").set("outboxd.sink.type=rabbitmqstream");
    assert!(
        stream
            .problems()
            .iter()
            .any(|it| it.contains("not supported"))
    );
}
