//! Tests for SQL Server connectors.

use super::*;
use crate::source::sqlserver::{
    ApplicationIntent, Encryption, ServerTrust, SqlServerLogin, SqlServerOptions,
};

const CONNECTION: &str = "outboxd.database.connection.string";

/// Returns a minimal SQL Server connector with changes. An empty value removes a key.
fn sql_server_fixture(changes: &[(&str, &str)]) -> ConfigFixture {
    let class = "io.debezium.connector.sqlserver.SqlServerConnector";
    let base_settings = [
        ("connector.class", class),
        ("database.dbname", ""),
        ("database.names", "ShopDb"),
        ("database.password", "secret"),
        ("table.include.list", "dbo.OutboxMessages"),
    ];
    ConfigFixture::minimal(&[&base_settings, changes].concat())
}

fn source(changes: &[(&str, &str)]) -> SqlServerOptions {
    let loaded = sql_server_fixture(changes).load().unwrap();
    assert_eq!(loaded.warnings, [], "{changes:?}");
    match loaded.config {
        Connector::SqlServer(config) => config.source.options,
        _ => panic!("expected a SQL Server configuration"),
    }
}

fn login(source: &SqlServerOptions) -> (&str, &str) {
    match &source.login {
        SqlServerLogin::Password { user, password } => (user, password.expose_secret()),
        SqlServerLogin::Tokens(_) => panic!("expected password authentication"),
    }
}

#[test]
fn driver_options_override_database_options() {
    let defaults = source(&[]);
    assert_eq!((defaults.host.as_str(), defaults.port), ("db", None));
    assert_eq!(defaults.database, "ShopDb");
    assert_eq!(login(&defaults), ("relay", "secret"));
    assert_eq!(defaults.encryption, Encryption::Mandatory);
    assert_eq!(defaults.trust, ServerTrust::System);
    let custom_options = source(&[
        ("database.hostname", "db\\shop"),
        ("database.port", "1444"),
        ("database.query.timeout.ms", "0"),
        ("database.encrypt", "true"),
        ("driver.encrypt", "strict"),
        ("driver.trustServerCertificate", "true"),
        ("driver.loginTimeout", "7"),
    ]);
    assert_eq!(
        (custom_options.host.as_str(), custom_options.port),
        ("db", Some(1444))
    );
    assert_eq!(custom_options.instance.as_deref(), Some("shop"));
    assert!(custom_options.command_timeout.is_zero());
    assert_eq!(custom_options.encryption, Encryption::Strict);
    assert_eq!(custom_options.trust, ServerTrust::Any);
    assert_eq!(custom_options.connect_timeout.as_secs(), 7);
}

#[test]
fn connection_string_replaces_individual_options() {
    let removed_keys = [
        ("database.hostname", ""),
        ("database.names", ""),
        ("database.user", ""),
        ("database.password", ""),
    ];
    for text in [
        "Server=tcp:shop.example.net,1433;Initial Catalog=ShopDb;User ID=relay;Password=a=b;Encrypt=True;Connection Timeout=30;",
        "jdbc:sqlserver://shop.example.net:1433;database=ShopDb;user=relay;password={a=b};encrypt=true;loginTimeout=30",
    ] {
        let source = source(&[&removed_keys, &[(CONNECTION, text)][..]].concat());
        assert_eq!(
            (source.host.as_str(), source.port),
            ("shop.example.net", Some(1433))
        );
        assert_eq!(
            (source.database.as_str(), login(&source)),
            ("ShopDb", ("relay", "a=b"))
        );
    }
    let misspelt_fixture = sql_server_fixture(&[(CONNECTION, "Servr=db;Password=hunter2")]);
    let findings = misspelt_fixture.warnings().join("\n");
    assert!(
        findings.contains("\"Servr\"") && !findings.contains("hunter2"),
        "{findings}"
    );
}

#[test]
fn managed_identity_uses_tokens_and_windows_authentication_is_rejected() {
    for setting in [
        ("driver.authentication", "ActiveDirectoryManagedIdentity"),
        ("outboxd.database.login", "azure"),
        (
            CONNECTION,
            "Authentication=Active Directory Managed Identity",
        ),
    ] {
        let source = source(&[setting, ("database.user", ""), ("database.password", "")]);
        assert!(
            matches!(source.login, SqlServerLogin::Tokens(_)),
            "{setting:?}"
        );
    }
    for setting in [
        ("driver.integratedSecurity", "true"),
        (CONNECTION, "Server=db;Trusted_Connection=yes"),
    ] {
        let findings = sql_server_fixture(&[setting]).problems().join("\n");
        assert!(
            findings.contains("Kerberos") && findings.contains("login with a password"),
            "{findings}"
        );
    }
}

#[test]
fn option_for_another_database_causes_a_warning() {
    let findings =
        sql_server_fixture(&[("slot.name", "claims"), ("publication.name", "x")]).warnings();
    assert_eq!(findings.len(), 2, "{findings:?}");
    assert!(
        findings[0].contains("applies only to the PostgreSQL connector"),
        "{findings:?}"
    );
    let findings = ConfigFixture::minimal(&[("database.names", "claims")]).warnings();
    assert!(
        findings[0].contains("applies only to the SQL Server connector"),
        "{findings:?}"
    );
}

#[test]
fn example_configuration_is_valid() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("connectors/sqlserver-outbox.json");
    let environment = [("MSSQL_PASSWORD", "secret".to_owned())]
        .into_iter()
        .collect();
    let loaded = load_connector(&file, None, &[], &environment).unwrap();
    assert_eq!(loaded.warnings, []);
    assert!(matches!(loaded.config, Connector::SqlServer(_)));
}

#[test]
fn multiple_databases_and_read_only_intent_are_reported() {
    let findings = sql_server_fixture(&[("database.names", "A, B")])
        .problems()
        .join("\n");
    assert!(
        findings.contains("one connector per database"),
        "{findings}"
    );
    let replica = sql_server_fixture(&[
        ("driver.applicationIntent", "ReadOnly"),
        ("poll.interval.ms", "100"),
    ]);
    assert!(replica.warnings()[0].contains("secondary replica"));
    let Connector::SqlServer(config) = replica.load().unwrap().config else {
        panic!("expected a SQL Server configuration");
    };
    assert_eq!(config.source.intent, ApplicationIntent::ReadOnly);
    assert_eq!(config.capture.pause.as_millis(), 100);
}
