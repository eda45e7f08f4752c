//! Tests for configuration problems and warnings.

use super::*;

#[test]
fn all_problems_are_reported_together_with_origin_and_fix() {
    let text = "{\n\"connector.class\": \"org.example.Connector\",\n\"database.port\": \"54x2\",\n\
                \"table.include.list\": [\"public.outbox\"],\n\"outboxd.sink.tpye\": \"s\"}";
    let fixture = ConfigFixture::new_key("c.json", text)
        .worker("producer.acks=1\nproducer.linger.ms=soon\n")
        .set("=x");
    assert_eq!(
        fixture.problems(),
        [
            "worker.properties:2: producer.linger.ms: the Kafka client does not accept \"soon\"; correct the value, or remove this option",
            "c.json: database.dbname: this option is required; specify the database that contains the outbox",
            "c.json: database.hostname: this option is required; specify the database server's host name",
            "c.json: database.user: this option is required; specify a role with REPLICATION",
            "c.json: topic.prefix: this option is required; specify the source's logical name, such as claims-db",
            "c.json:2: connector.class: the connector \"org.example.Connector\" is not supported; set \"connector.class\": \"io.debezium.connector.postgresql.PostgresConnector\", io.debezium.connector.sqlserver.SqlServerConnector, io.debezium.connector.mysql.MySqlConnector or com.azure.cosmos.kafka.connect.CosmosSourceConnector",
            "c.json:3: database.port: '54x2' is not a valid port; specify an integer from 1 to 65535",
            "c.json:4: table.include.list: the value is an object or a list; use a string, a number, true or false",
            "c.json:5: outboxd.sink.tpye: unknown option; did you mean outboxd.sink.type?",
            "--set: argument 1 is missing a key before =; use --set key=value",
        ]
    );
    let message = fixture.load().unwrap_err().to_string();
    assert!(
        message.starts_with("10 problems in the configuration:\n  "),
        "{message}"
    );
}

#[test]
fn invalid_values_are_rejected() {
    for (key, value, expected) in [
        (
            "transforms.outbox.type",
            "org.apache.kafka.connect.transforms.ExtractField",
            "end the class with $Key or $Value",
        ),
        (
            "transforms.outbox.type",
            "org.apache.kafka.connect.transforms.Flatten",
            "is not supported",
        ),
        (
            "transforms.outbox.predicate",
            "isOutbox",
            "is not listed in predicates",
        ),
        ("transforms.outbox.negate", "true", "no predicate to negate"),
        ("predicates", "isOutbox", "predicates.isOutbox.type"),
        (
            "transforms.outbox.table.expand.json.payload",
            "yes",
            "use one of: true, false",
        ),
        ("time.precision.mode", "seconds", "use one of: adaptive"),
        (
            "column.exclude.list",
            "a.(",
            "expected a comma-separated list of Java regular expressions",
        ),
        (
            "transforms.outbox.table.field.event.key",
            " ",
            "the value is empty",
        ),
        (
            "transforms.outbox.table.fields.additional.placement",
            "type:body",
            "'body'",
        ),
        (
            "transforms.outbox.table.op.invalid.behavior",
            "panic",
            "use one of: warn, error, fatal",
        ),
        (
            "transforms.outbox.table.field.additional.missing",
            "no",
            "use one of: error, ignore",
        ),
        (
            "transforms.outbox.route.topic.regex",
            "(",
            "expected a Java regular expression",
        ),
        (
            "transforms.outbox.route.topic.replacement",
            "${nothing}",
            "refer to groups of transforms.outbox.route.topic.regex",
        ),
        (
            "table.include.list",
            "public.(",
            "expected a comma-separated list of Java regular expressions",
        ),
        ("table.exclude.list", "x", "remove one of them"),
        ("schema.include.list", "public.(", "schema.include.list"),
        ("column.mask.with.3.chars", "x", "cannot be set"),
        ("plugin.name", "pgouput", "use one of: pgoutput"),
        ("slot.name", "My-Slot", "rename the slot"),
        (
            "publication.name",
            "x".repeat(64).as_str(),
            "rename the publication",
        ),
        (
            "publication.autocreate.mode",
            "some",
            "use one of: disabled, filtered, all_tables, no_tables",
        ),
        ("snapshot.mode", "initial_only", "use no_data or initial"),
        (
            "snapshot.mode",
            "nodata",
            "use one of: no_data, initial, when_needed",
        ),
        (
            "database.sslmode",
            "verify-ca",
            r#"set "database.sslmode": "verify-full""#,
        ),
        (
            "database.sslcert",
            "c.pem",
            "specify the certificate's private key file",
        ),
        ("database.sslkey", "c.key", "specify the certificate file"),
        (
            "database.hostname",
            "a,,b",
            "use a comma-separated list of host names",
        ),
        (
            "database.hostname",
            "a:b",
            "use host:port with a numeric port",
        ),
        ("database.port", "1,2", "specify one port for all hosts"),
        ("driver.connectTimeout", "0", "from 1 to"),
        (
            "database.sslmode",
            "on",
            "use one of: disable, allow, prefer, require, verify-ca, verify-full",
        ),
        ("database.port", "65536", "from 1 to 65535"),
        ("status.update.interval.ms", "0", "from 1 to"),
        ("skipped.operations", "c", "remove c"),
        ("skipped.operations", "x", "use u, d, t or none"),
        ("extended.headers.enabled", "yes", "use one of: true, false"),
        ("max.queue.size", "-1", "from 1 to"),
        (
            "outboxd.resume.transactions",
            "1000001",
            "from 0 to 1000000",
        ),
        (
            "key.converter",
            "io.confluent.connect.protobuf.ProtobufConverter",
            "io.confluent.connect.protobuf.ProtobufConverter",
        ),
        (
            "producer.override.sasl.jaas.config",
            "x",
            "invalid JAAS configuration (expected format",
        ),
        (
            "producer.override.ssl.truststore.location",
            "/nowhere/x.jks",
            "could not read the file",
        ),
        ("slot.nmae", "s", "did you mean slot.name?"),
        (
            "bootstrap.servers",
            "a:9092,b",
            "use a comma-separated list of host:port",
        ),
        (
            "outboxd.sink.type",
            "file",
            "use one of: kafka, eventhubs, rabbitmq, servicebus, stdout, null",
        ),
        (
            "outboxd.sink.typ",
            "null",
            "did you mean outboxd.sink.type?",
        ),
        ("debezium.source.slot.name", "s", "did you mean slot.name?"),
        (
            "database.user",
            "${vault:db:user}",
            "config provider \"vault\" (HashiCorp Vault) is not supported",
        ),
    ] {
        let fixture = ConfigFixture::minimal(&[(key, value)]);
        let problems = fixture.problems();
        assert_eq!(problems.len(), 1, "{key}={value}: {problems:?}");
        assert!(
            problems[0].contains(expected),
            "{key}={value}: {problems:?}"
        );
        assert!(
            problems[0].starts_with("c.json:") && problems[0].contains(key),
            "{key}={value}: {problems:?}"
        );
    }
}

/// Asserts that the fixture has exactly one problem, which starts and continues as given.
#[track_caller]
fn assert_single_problem(fixture: &ConfigFixture, start: &str, fragment: &str) {
    let problems = fixture.problems();
    let is_expected = |problem: &String| problem.starts_with(start) && problem.contains(fragment);
    assert!(
        matches!(&problems[..], [only] if is_expected(only)),
        "{problems:?}"
    );
    let message = fixture.load().unwrap_err().to_string();
    assert!(
        message.starts_with("1 problem in the configuration"),
        "{message}"
    );
}

#[test]
fn malformed_json_is_rejected_with_location() {
    for (text, start, fragment) in [
        (
            "{\n\"name\": \"x\",\n\"config\": {",
            "c.json:3: ",
            "EOF while parsing an object",
        ),
        (
            "{\n\"name\": \"x\"\n\"config\": {}}",
            "c.json:3: ",
            "expected `,` or `}`",
        ),
        ("[]", "c.json", ""),
    ] {
        assert_single_problem(&ConfigFixture::new_key("c.json", text), start, fragment);
    }
}

#[test]
fn unresolvable_placeholder_is_rejected() {
    for (placeholder, fragment) in [
        ("${env:NOTHING}", "NOTHING is not set"),
        ("${file:/no/such/file:password}", "/no/such/file"),
        ("${dir:/no/such:password}", "/no/such/password"),
        (
            "${vault:password}",
            r#""vault" (HashiCorp Vault) is not supported"#,
        ),
    ] {
        let fixture = ConfigFixture::minimal(&[("database.password", placeholder)]);
        assert_single_problem(&fixture, "c.json:5: database.password: ", fragment);
    }
}

#[test]
fn transforms_must_include_exactly_one_event_router() {
    for (changes, expected) in [
        (
            &[("transforms.outbox.type", "")][..],
            r#"set "transforms.outbox.type": "#,
        ),
        (
            &[
                ("transforms", "hdr, outbox"),
                ("transforms.hdr.type", "x.HeaderFrom"),
                ("transforms.hdr.fields", "a"),
            ],
            "remove hdr from transforms",
        ),
        (
            &[
                ("transforms", "outbox,other"),
                (
                    "transforms.other.type",
                    "io.debezium.transforms.outbox.EventRouter",
                ),
            ],
            "keep only one of them",
        ),
    ] {
        let problems = ConfigFixture::minimal(changes).problems();
        assert_eq!(problems.len(), 1, "{changes:?}: {problems:?}");
        assert!(problems[0].contains(expected), "{changes:?}: {problems:?}");
    }
}

#[test]
fn ineffective_key_causes_at_most_one_warning() {
    for (key, value, expected) in [
        ("snapshot.mode", "never", Some("use no_data")),
        ("no.such.option", "1", Some("this option is unknown")),
        (
            "transforms.outbox.no.such.option",
            "1",
            Some("this option is unknown"),
        ),
        (
            "producer.override.acks",
            "1",
            Some("because changing it would risk lost or reordered events"),
        ),
        ("producer.override.acks", "all", None),
        (
            "producer.override.no.such.option",
            "1",
            Some("this option is unknown"),
        ),
        (
            "producer.linger.ms",
            "1",
            Some("use producer.override.linger.ms"),
        ),
        (
            "security.protocol",
            "plaintext",
            Some("use producer.override.security.protocol"),
        ),
        ("task.max", "1", Some("did you mean tasks.max?")),
        ("database.server.name", "s", Some("remove this option")),
        ("table.whitelist", "a.b", Some("remove this option")),
        ("errors.tolerance", "all", Some("outboxd.poison.policy")),
        ("errors.tolerance", "none", None),
        ("exactly.once.support", "requested", None),
        ("slot.drop.on.stop", "true", Some("drops the slot")),
        ("slot.failover", "true", None),
        ("snapshot.mode", "always", Some("outboxd replay")),
        (
            "producer.override.interceptor.classes",
            "x.Y",
            Some("do not run"),
        ),
        (
            "provide.transaction.metadata",
            "true",
            Some("begin and end"),
        ),
        ("//slot", "the claims team's", None),
        ("_comment", "the claims team's", None),
        ("heartbeat.interval.ms", "1000", None),
        (
            "heartbeat.action.query",
            "SELECT 1",
            Some("heartbeat.interval.ms is 0"),
        ),
        (
            "key.converter.schemas.enable",
            "false",
            Some("set key.converter as well"),
        ),
        ("tombstones.on.delete", "true", None),
        ("tasks.max", "1", None),
        ("poll.interval.ms", "10", None),
        ("slot.failover", "false", None),
        ("transforms.outbox.table.field.event.type", "kind", None),
        ("group.id", "connect", None),
    ] {
        let warnings = ConfigFixture::minimal(&[(key, value)]).warnings();
        assert_eq!(
            warnings.len(),
            usize::from(expected.is_some()),
            "{key}={value}: {warnings:?}"
        );
        for (warning, expected) in warnings.iter().zip(expected) {
            assert!(
                warning.contains(expected) && warning.contains(key),
                "{key}={value}: {warning}"
            );
        }
    }
    let worker = "slot.name=s\ngroup.id=g\noffset.flush.interval.ms=1\nconfig.storage.topic=t\nplugin.path=/p\n\
                  listeners=http://:8083\nrest.port=1\nheartbeat.interval.ms=3000\nclient.id=c\nadmin.acks=1\n";
    assert_eq!(
        ConfigFixture::minimal(&[]).worker(worker).warnings(),
        [
            "worker.properties:1: slot.name: this option has no effect in a worker file; move it to the connector file"
        ]
    );
    let config = ConfigFixture::minimal(&[])
        .worker(worker)
        .config_ignoring_warnings();
    assert_eq!(config.source.slot.as_str(), "debezium");
    assert!(config.heartbeat.is_none());
}

#[test]
fn duplicate_keys_are_reported() {
    let port_setting = "\"database.port\": 1";
    let json_fixture = ConfigFixture::minimal(&[]);
    let text = std::fs::read_to_string(&json_fixture.connector).unwrap();
    let text = text.replacen('{', &format!("{{{port_setting},\n{port_setting},"), 1);
    std::fs::write(&json_fixture.connector, text).unwrap();
    assert_eq!(
        json_fixture.warnings(),
        [
            "c.json:2: database.port: duplicate key, first set at c.json:1; the last value is used; remove one of them"
        ]
    );
    let fixture = ConfigFixture::new_key(
        "c.properties",
        &format!("{CLAIMS_PROPERTIES}database.password=x\nslot.name=a"),
    );
    assert_eq!(
        fixture.warnings(),
        [
            "c.properties:25: database.password: duplicate key, first set at c.properties:6; the last value is used; remove one of them",
            "c.properties:26: slot.name: duplicate key, first set at c.properties:11; the last value is used; remove one of them",
        ]
    );
    assert_eq!(fixture.config_ignoring_warnings().source.slot.as_str(), "a");
}

#[test]
fn unreadable_file_is_reported_once() {
    let mut fixture = ConfigFixture::minimal(&[]).worker("a=\\u12");
    assert_eq!(fixture.problems().len(), 1, "{:?}", fixture.problems());
    fixture.connector = fixture.dir.path().join("missing.json");
    fixture.worker = None;
    assert_eq!(
        fixture.problems(),
        [
            "missing.json: could not read the file: entity not found; check the path and the file permissions"
        ]
    );
    for text in ["{", "[]", "{\"a\": 1,}"] {
        let problems = ConfigFixture::new_key("c.json", text).problems();
        assert!(
            problems.len() == 1 && problems[0].starts_with("c.json:1: "),
            "{problems:?}"
        );
    }
}

#[test]
fn old_names_apply_only_without_topic_prefix() {
    let fixture = ConfigFixture::minimal(&[("topic.prefix", ""), ("database.server.name", "old")]);
    let loaded = fixture.load().unwrap();
    assert_eq!(loaded.config.topic_prefix, "old");
    assert!(fixture.warnings()[0].contains("use topic.prefix"));
    let whitelist_fixture = ConfigFixture::minimal(&[
        ("topic.prefix", ""),
        ("database.server.name", "old"),
        ("table.include.list", ""),
        ("table.whitelist", "public.outbox"),
    ]);
    assert_eq!(whitelist_fixture.warnings().len(), 2);
    let both_names_fixture = ConfigFixture::minimal(&[("database.server.name", "old")]);
    assert_eq!(
        both_names_fixture.load().unwrap().config.topic_prefix,
        "claims-db"
    );
}

#[test]
fn unresolved_placeholders_are_never_used_as_values() {
    for (key, value, expected) in [
        (
            "database.password",
            "${DB_PASSWORD}",
            "use ${env:DB_PASSWORD}",
        ),
        ("database.password", "{{ .Values.db.password }}", "Helm"),
        ("database.password", "<password>", "example"),
        (
            "database.password",
            "%DB_PASSWORD%",
            "variable DB_PASSWORD is not set",
        ),
        (
            "database.hostname",
            "$(DB_HOST)",
            "variable DB_HOST is not set",
        ),
        (
            "database.password",
            "${secretsmanager:prod/db:password}",
            "AWS",
        ),
        (
            "database.password",
            "${secrets:ns/db:password}",
            "mount the Secret",
        ),
        (
            "database.password",
            "${configmap:ns/db:password}",
            "mount the Secret",
        ),
    ] {
        let problems = ConfigFixture::minimal(&[(key, value)]).problems();
        assert_eq!(problems.len(), 1, "{value}: {problems:?}");
        assert!(
            problems[0].starts_with("c.json:") && problems[0].contains(expected),
            "{problems:?}"
        );
    }
    let unused_options = [
        ("ours.api.key", "${vault:a:b}"),
        ("topic.transaction", "${vault:a:b}"),
    ];
    assert!(ConfigFixture::minimal(&unused_options).load().is_ok());
    let password_fixture = ConfigFixture::minimal(&[("database.password", "${SECRET}")]);
    assert_eq!(
        password(&password_fixture.config_ignoring_warnings().source.password),
        "hunter2"
    );
    assert!(password_fixture.warnings()[0].contains("use ${env:SECRET}"));
    let replacement = "transforms.outbox.route.topic.replacement";
    let topic_fixture = ConfigFixture::minimal(&[(replacement, "${SECRET}.${routedByValue}")]);
    let route = topic_fixture.config_ignoring_warnings().common.router;
    assert_eq!(route.topic_for("claim").unwrap().as_str(), "hunter2.claim");
    for text in ["p$a${b}c{d}", "$$x", "{a}", "${", "100%"] {
        let config = ConfigFixture::minimal(&[("database.password", text)]).config();
        assert_eq!(password(&config.source.password), text);
    }
}
