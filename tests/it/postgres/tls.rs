//! Encryption and server certificate verification for each `database.sslmode`.

use std::path::Path;
use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedPostgres, Services, scratch_dir};

/// Returns the distinct `pg_stat_ssl.ssl` values of outboxd's sessions, separated by commas.
async fn query_ssl_status(database: &TestDatabase) -> Option<String> {
    database
        .query_text(&format!(
            "SELECT string_agg(DISTINCT ssl::text, ',') FROM pg_stat_activity JOIN pg_stat_ssl USING (pid)
             WHERE application_name = 'outboxd' AND datname = '{}'",
            database.name
        ))
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn replication_session_encryption_follows_sslmode() {
    for (mode, expected) in [
        ("require", "true"),
        ("prefer", "true"),
        ("allow", "false"),
        ("disable", "false"),
    ] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let mut setup = Setup::new(&database);
        setup.set("database.sslmode", mode);
        let _outboxd = setup.start().await;
        assert_eq!(
            query_ssl_status(&database).await.as_deref(),
            Some(expected),
            "{mode}"
        );
    }
}

/// When pg_hba.conf allows only TLS or only plaintext, both sessions must use that transport.
#[tokio::test(flavor = "multi_thread")]
async fn allow_and_prefer_use_transport_required_by_server() {
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    database
        .execute("CREATE ROLE relay SUPERUSER LOGIN PASSWORD 'relay'")
        .await;
    let mut setup = Setup::new(&database);
    setup.set("database.user", "relay");
    setup.set("database.password", "relay");
    for (rejected, mode, expected) in [
        ("hostnossl", "allow", Some("true")),
        ("hostnossl", "require", Some("true")),
        ("hostnossl", "disable", None),
        ("hostssl", "prefer", Some("false")),
        ("hostssl", "require", None),
    ] {
        postgres
            .set_hba_rules(&[&format!("{rejected} all relay all reject")])
            .await;
        setup.set("database.sslmode", mode);
        if expected.is_some() {
            let mut outboxd = setup.start().await;
            assert_eq!(
                query_ssl_status(&database).await.as_deref(),
                expected,
                "{mode}"
            );
            assert_eq!(outboxd.stop().await, 0);
        } else {
            let (code, output) = setup.run_until_exit();
            assert_eq!(code, 3, "{output}");
            assert!(output.contains("28000"), "{output}");
        }
    }
}

/// The server's certificate is for localhost and 127.0.0.1.
#[tokio::test(flavor = "multi_thread")]
async fn every_mode_checks_the_ca_and_only_verify_full_the_hostname() {
    let postgres = DedicatedPostgres::start_with(&["listen_addresses=*"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let certificates = postgres.certificates_dir();
    let ca_path = |name: &str| certificates.join(name).to_str().unwrap().to_owned();
    let mut setup = Setup::new(&database);
    for (mode, host) in [
        ("verify-full", "localhost"),
        ("verify-ca", "127.0.0.2"),
        ("require", "127.0.0.2"),
    ] {
        setup.set("database.hostname", host);
        setup.set("database.sslmode", mode);
        setup.set("database.sslrootcert", &ca_path("ca.pem"));
        let mut outboxd = setup.start().await;
        assert_eq!(outboxd.stop().await, 0);
        setup.set("database.sslrootcert", &ca_path("other-ca.pem"));
        let (code, output) = setup.run_until_exit();
        assert_eq!(code, 3, "{output}");
        assert!(
            output.contains("Add the certificate of 'CN=outboxd test authority'")
                && output.contains("database.sslrootcert"),
            "{output}"
        );
    }
    setup.set("database.sslmode", "verify-full");
    setup.set("database.sslrootcert", &ca_path("ca.pem"));
    let (code, output) = setup.run_until_exit();
    assert_eq!(code, 3, "{output}");
    assert!(
        output.contains("for localhost, 127.0.0.1, ::1, so it does not match '127.0.0.2'"),
        "{output}"
    );

    // As in the PostgreSQL documentation, this certificate is self-signed and marked as a CA.
    let certificate = certificates.join("server.pem");
    let openssl_output = Command::new("openssl")
        .args(["req", "-x509", "-days", "30", "-subj", "/CN=localhost"])
        .args(["-addext", "subjectAltName=DNS:localhost", "-key"])
        .arg(certificate.with_file_name("server.key"))
        .arg("-out")
        .arg(&certificate)
        .output()
        .expect("openssl runs");
    assert!(openssl_output.status.success(), "{openssl_output:?}");
    // Reloading the configuration also reloads the certificate.
    postgres.set_hba_rules(&[]).await;
    setup.set("database.hostname", "localhost");
    setup.set("database.sslrootcert", certificate.to_str().unwrap());
    let mut outboxd = setup.start().await;
    assert_eq!(outboxd.stop().await, 0);
    setup.set("database.hostname", "127.0.0.2");
    let (code, output) = setup.run_until_exit();
    assert_eq!(code, 3, "{output}");
    assert!(
        output.contains("so it does not match '127.0.0.2'"),
        "{output}"
    );
}

/// Serves a range of certificates from one server, with psql (libpq) as the reference.
#[tokio::test(flavor = "multi_thread")]
async fn certificate_verification_matches_psql() {
    let postgres = DedicatedPostgres::start_with(&["listen_addresses=*"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let folder = postgres.certificates_dir();
    let ca_path = folder.join("new-ca.pem");
    openssl(
        &folder,
        "req -x509 -newkey rsa:2048 -nodes -subj /CN=new -days 9 -keyout new-ca.key -out new-ca.pem",
    );
    let mut setup = Setup::new(&database);
    setup.set("database.sslmode", "verify-full");
    setup.set("database.sslrootcert", ca_path.to_str().unwrap());
    let (p256, p521) = (
        "-newkey ec -pkeyopt ec_paramgen_curve:P-256",
        "-newkey ec -pkeyopt ec_paramgen_curve:P-521",
    );
    let (mut accepted, mut rejected) = (0, 0);
    for (key, common_name, extension, hosts) in [
        // A certificate without extensions is X.509 version 1.
        (p256, "localhost", "", &["localhost", "127.0.0.1"][..]),
        (
            p521,
            "LOCALHOST",
            "basicConstraints=CA:FALSE",
            &["localhost"],
        ),
        (
            p256,
            "localhost",
            "subjectAltName=DNS:db.example.com",
            &["localhost"],
        ),
        (
            p256,
            "localhost",
            "subjectAltName=email:dba@example.com",
            &["localhost"],
        ),
        (
            p256,
            "localhost",
            "subjectAltName=IP:127.0.0.1",
            &["localhost", "127.0.0.1", "127.0.0.2"],
        ),
        (
            p256,
            "127.0.0.2",
            "subjectAltName=DNS:localhost",
            &["localhost", "127.0.0.1", "127.0.0.2"],
        ),
        (
            p256,
            "127.0.0.2",
            "subjectAltName=IP:127.0.0.1",
            &["127.0.0.2"],
        ),
        (
            p256,
            "localhost",
            "extendedKeyUsage=clientAuth",
            &["localhost"],
        ),
        (p256, "localhost", "keyUsage=keyCertSign", &["localhost"]),
    ] {
        std::fs::write(folder.join("extension"), extension).unwrap();
        openssl(
            &folder,
            &format!(
                "req -new {key} -nodes -subj /CN={common_name} -keyout server.key -out server.csr"
            ),
        );
        let extensions = if extension.is_empty() {
            ""
        } else {
            "-extfile extension"
        };
        openssl(
            &folder,
            &format!(
                "x509 -req -in server.csr -CA new-ca.pem -CAkey new-ca.key -CAcreateserial -days 9 {extensions} -out server.pem"
            ),
        );
        // Reloading the configuration also reloads the certificate.
        postgres.set_hba_rules(&[]).await;
        for host in hosts {
            let psql = Command::new("psql")
                .arg(format!(
                    "host={host} port={} user=postgres dbname={} sslmode=verify-full sslrootcert={}",
                    postgres.port(),
                    database.name,
                    ca_path.display()
                ))
                .args(["-X", "-c", "SELECT 1"])
                .env("PGPASSWORD", "postgres")
                .output()
                .expect("psql runs");
            setup.set("database.hostname", host);
            let output = setup.run_command("check", &[]);
            let case = format!("{common_name} {extension} at {host}: {psql:?} {output}");
            if psql.status.success() {
                accepted += 1;
                assert_eq!(output.code, 0, "{case}");
            } else {
                rejected += 1;
                assert_eq!(output.code, 3, "{case}");
                assert!(case.contains("The certificate presented by"), "{case}");
            }
        }
    }
    assert_eq!((accepted, rejected), (7, 7));
}

/// 127.0.0.2 stands for another host. The server's first certificate does not name it.
#[tokio::test(flavor = "multi_thread")]
async fn token_or_cleartext_password_needs_a_mode_or_a_verified_or_local_server() {
    let postgres = DedicatedPostgres::start_with(&["listen_addresses=127.0.0.1,127.0.0.2"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    database
        .execute("CREATE ROLE clear SUPERUSER LOGIN PASSWORD 'clear'")
        .await;
    let rules = ["host all clear all password"];
    postgres.set_hba_rules(&rules).await;
    let folder = postgres.certificates_dir();
    let check = |arguments: &str, system_roots: &str| {
        let mut setup = Setup::new(&database);
        setup.connector.remove("database.sslmode");
        setup.set("database.hostname", "127.0.0.2");
        setup.set("outboxd.sink.type", "null");
        for (key, value) in arguments.split(',').filter_map(|text| text.split_once('=')) {
            setup.set(key, value);
        }
        let roots = folder.join(system_roots).display().to_string();
        setup.environment.push(("SSL_CERT_FILE".to_owned(), roots));
        setup.run_command("check", &[])
    };

    let cleartext = "database.user=clear,database.password=clear";
    let command = "outboxd.database.login=command,outboxd.database.login.command=echo";
    let token = format!("database.user=clear,{command} clear");
    let token = token.as_str();
    // SCRAM reveals neither.
    check("", "other-ca.pem").assert_exit(0, &[]);
    check(&format!("{command} postgres"), "other-ca.pem").assert_exit(0, &[]);
    for login in [cleartext, token] {
        check(login, "other-ca.pem").assert_exit(3, &["was not sent", "database.sslrootcert"]);
        check(login, "ca.pem").assert_exit(3, &["was not sent", "does not match"]);
        for fix in [
            "database.hostname=127.0.0.1",
            "database.sslmode=require",
            &format!("database.sslrootcert={}", folder.join("ca.pem").display()),
        ] {
            check(&format!("{login},{fix}"), "other-ca.pem").assert_exit(0, &[]);
        }
    }

    // A certificate that the system trusts needs no option.
    openssl(
        &folder,
        "req -x509 -days 9 -subj /CN=db -addext subjectAltName=IP:127.0.0.2 -key server.key -out server.pem",
    );
    postgres.set_hba_rules(&rules).await;
    for login in [cleartext, token] {
        check(login, "server.pem").assert_exit(0, &[]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn init_writes_the_strongest_mode_that_works() {
    let postgres = DedicatedPostgres::start_with(&["listen_addresses=127.0.0.1,127.0.0.2"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let authority = postgres.certificates_dir().join("ca.pem");
    let init = |host: &str, query: &str, variable: &str| {
        let file = scratch_dir("init").join("connector.properties");
        let port = postgres.port();
        let name = &database.name;
        let output = Command::new(env!("CARGO_BIN_EXE_outboxd"))
            .args(["init", "--brokers", &database.services.kafka, "--database"])
            .arg(format!(
                "postgres://postgres:postgres@{host}:{port}/{name}{query}"
            ))
            .arg(&file)
            .env(variable, &authority)
            .output()
            .expect("outboxd runs");
        let text = std::fs::read_to_string(file).unwrap_or_else(|_| panic!("{output:?}"));
        let mut lines = text.lines();
        let mode = lines.find_map(|line| line.strip_prefix("database.sslmode="));
        mode.map(str::to_owned)
    };

    for (host, query, variable, expected) in [
        ("127.0.0.1", "", "SSL_CERT_FILE", "verify-full"),
        ("127.0.0.1", "", "PGSSLROOTCERT", "verify-full"),
        ("127.0.0.2", "", "PGSSLROOTCERT", "verify-ca"),
        ("127.0.0.2", "", "SSL_CERT_FILE", "require"),
        ("127.0.0.1", "?sslmode=disable", "SSL_CERT_FILE", "disable"),
    ] {
        let mode = init(host, query, variable);
        assert_eq!(mode.as_deref(), Some(expected), "{host}{query} {variable}");
    }

    postgres.stop("fast");
    postgres.restart(&["ssl=off"]);
    assert_eq!(init("127.0.0.1", "", "SSL_CERT_FILE"), None);
}

/// Runs `openssl` with the given arguments in the given directory.
fn openssl(folder: &Path, arguments: &str) {
    let output = Command::new("openssl")
        .args(arguments.split(' ').filter(|argument| !argument.is_empty()))
        .current_dir(folder)
        .output()
        .expect("openssl runs");
    assert!(output.status.success(), "{arguments}: {output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sslrootcert_system_verifies_against_system_trust_store() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.connector.remove("database.sslmode");
    setup.set("database.sslrootcert", "system");
    let (code, output) = setup.run_until_exit();
    assert_eq!(code, 3, "{output}");
    assert!(
        output.contains("is not in the system trust store"),
        "{output}"
    );

    // `SSL_CERT_FILE` overrides the system trust store, as it does for OpenSSL.
    let ca_path = database.services.pg_ca.to_str().unwrap().to_owned();
    setup
        .environment
        .push(("SSL_CERT_FILE".to_owned(), ca_path));
    let _outboxd = setup.start().await;
    assert_eq!(query_ssl_status(&database).await.as_deref(), Some("true"));
}
