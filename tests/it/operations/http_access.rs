//! The HTTP server rejects other sites' requests, and requires its token if one is set.

use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::http::request_with_headers;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

const TOKEN: &str = "S3cr3t-t0ken";
const SEARCH: &str = "/connectors/test/events";
const READ_PATHS: [&str; 13] = [
    "/",
    "/overview",
    "/report",
    "/metrics",
    "/health/live",
    "/health/ready?connectors=any",
    "/q/health/ready",
    "/runbooks/restart",
    "/page/main.mjs",
    "/admin/loggers",
    "/connectors?expand=info",
    "/connectors/test/config",
    "/connectors/test/status",
];
/// The method, path and successful status code of each request that the token protects.
const PROTECTED: [(&str, &str, u16); 8] = [
    ("GET", SEARCH, 200),
    ("GET", "/connectors/test/events/?id=x", 200),
    ("PUT", "/admin/loggers/root", 200),
    ("PUT", "/connectors/test/pause", 202),
    ("PUT", "/connectors/test/resume/", 202),
    ("POST", "/connectors/test/skip", 400),
    ("POST", "/connectors/test/restart", 204),
    ("POST", "/connectors/test/tasks/0/restart", 204),
];

/// Sends a request with one header, and returns the status code.
async fn status(address: &str, method: &str, path: &str, header: &str) -> u16 {
    let (headers, body) = (format!("{header}\r\n"), r#"{"level": "INFO"}"#);
    let (code, response) = request_with_headers(&headers, address, method, path, body).await;
    assert!(!response.contains(TOKEN), "{path}: {response}");
    code
}

fn set_variable(setup: &mut Setup, name: &str, value: &str) {
    setup.environment.push((name.to_owned(), value.to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn loopback_listener_rejects_other_sites_on_every_route() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    set_variable(&mut setup, "OUTBOXD_HTTP_ALLOWED_HOSTS", "proxy.example");
    let outboxd = setup.start().await;
    outboxd.wait_for_ready_status(200).await;
    let address = outboxd.wait_for_http_address().await;
    let reads = READ_PATHS.map(|path| ("GET", path, 200));
    for (method, path, success) in reads.into_iter().chain(PROTECTED) {
        for (header, expected) in [
            ("Host: other.example:8080", 403),
            ("Origin: http://other.example", 403),
            ("Sec-Fetch-Site: cross-site", 403),
            ("Host: localhost:18080", success),
            ("Host: proxy.example", success),
        ] {
            let code = status(&address, method, path, header).await;
            assert_eq!(code, expected, "{method} {path} with {header}");
        }
    }
    let link = "Sec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: document";
    assert_eq!(status(&address, "GET", "/runbooks", link).await, 200);
    assert_eq!(status(&address, "GET", SEARCH, link).await, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn token_protects_search_and_control_but_not_monitoring() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    set_variable(&mut setup, "OUTBOXD_HTTP_TOKEN", &format!("{TOKEN}\n"));
    set_variable(&mut setup, "OUTBOXD_TEST_REMOTE_CLIENTS", "1");
    set_variable(&mut setup, "OUTBOXD_LOG", "trace");
    let outboxd = setup.start().await;
    outboxd.wait_for_ready_status(200).await;
    let address = outboxd.wait_for_http_address().await;
    for path in READ_PATHS {
        let code = status(&address, "GET", path, "Accept: */*").await;
        assert_eq!(code, 200, "{path}");
    }
    let authorization = format!("Authorization: Bearer {TOKEN}");
    for (method, path, success) in PROTECTED {
        for (header, expected) in [
            ("Accept: */*", 401),
            ("Authorization: Bearer wrong", 401),
            (&authorization, success),
        ] {
            let code = status(&address, method, path, header).await;
            assert_eq!(code, expected, "{method} {path} with {header}");
        }
    }
    assert!(!outboxd.log().contains(TOKEN));

    // `health` can query any path, which shows that outboxd's own commands send the token.
    for (token, exit_code) in [(TOKEN, 0), ("", 1)] {
        let output = Command::new(env!("CARGO_BIN_EXE_outboxd"))
            .args(["health", &format!("{address}{SEARCH}")])
            .env("OUTBOXD_HTTP_TOKEN", token)
            .output()
            .expect("run outboxd");
        assert_eq!(output.status.code(), Some(exit_code), "{output:?}");
    }

    set_variable(&mut setup, "OUTBOXD_HTTP_TOKEN", &format!("{TOKEN} x"));
    let (code, log) = setup.run_until_exit();
    assert_eq!(code, 2, "{log}");
    assert!(
        log.contains("openssl rand") && !log.contains(TOKEN),
        "{log}"
    );
}
