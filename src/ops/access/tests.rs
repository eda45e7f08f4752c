//! Tests of the access policy, without a server.

use axum::http::HeaderName;

use super::Denial::{ControlFromPage, CrossSite, RemoteClient, Unauthenticated, UnknownHost};
use super::*;

const LOCAL: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
const REMOTE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(198, 51, 100, 1));

fn settings(token: &str, hosts: &str) -> Result<AccessSettings, AccessSettingsError> {
    AccessSettings::from_variables(|name| match name {
        "OUTBOXD_HTTP_TOKEN" => Some(token),
        "OUTBOXD_HTTP_ALLOWED_HOSTS" => Some(hosts),
        _ => None,
    })
}

fn loopback(token: &str, hosts: &str) -> HttpAccess {
    HttpAccess {
        settings: settings(token, hosts).unwrap(),
        listen_host: "relay-1".to_owned(),
        is_loopback: true,
        allow_remote_control: false,
    }
}

fn public(token: &str, hosts: &str) -> HttpAccess {
    HttpAccess {
        is_loopback: false,
        ..loopback(token, hosts)
    }
}

/// Parses one `Name: value` pair per line.
fn headers(lines: &str) -> HeaderMap {
    let parse = |line: &str| {
        let (name, value) = line.split_once(": ").unwrap();
        let value = HeaderValue::from_bytes(value.as_bytes()).unwrap();
        (name.parse::<HeaderName>().unwrap(), value)
    };
    lines.lines().map(parse).collect()
}

fn check_host(access: &HttpAccess, host: &str) -> Result<(), Denial> {
    access.check_request(&headers(&format!("Host: {host}")))
}

#[test]
fn loopback_listener_accepts_only_its_own_names() {
    let access = loopback("", "Outboxd.example:443, proxy");
    for host in [
        "127.0.0.1:8080",
        "localhost",
        "LOCALHOST.:18080",
        "outboxd.localhost",
        "[::1]:8080",
        "[::1]",
        "192.0.2.7:9000",
        "host.docker.internal:8080",
        "relay-1:8080",
        "outboxd.example",
        "proxy:81",
    ] {
        assert_eq!(check_host(&access, host), Ok(()), "{host}");
    }
    for host in [
        "other.example:8080",
        "localhost.other.example",
        "127.0.0.1.other.example",
        "notlocalhost",
        "sub.outboxd.example",
        "other.example@localhost",
        "localhost:80@other.example",
        "0.0.0.0:8080",
        "[::]:8080",
        "[::ffff:0.0.0.0]",
        "[::1",
        "lócalhost",
        "",
    ] {
        assert_eq!(check_host(&access, host), Err(UnknownHost), "{host}");
    }
    assert_eq!(access.check_request(&headers("")), Ok(()));
    assert_eq!(check_host(&loopback("", "*"), "other.example"), Ok(()));
}

#[test]
fn public_listener_checks_names_only_if_they_are_listed() {
    assert_eq!(check_host(&public("", ""), "outboxd.prod.svc"), Ok(()));
    let listed = public("", "outboxd");
    assert_eq!(check_host(&listed, "outboxd:8080"), Ok(()));
    assert_eq!(check_host(&listed, "192.0.2.7:8080"), Ok(()));
    assert_eq!(check_host(&listed, "other.example"), Err(UnknownHost));
}

#[test]
fn token_replaces_a_known_host_name() {
    let access = loopback("s3cret", "");
    let request = |token| headers(&format!("Host: proxy\nAuthorization: Bearer {token}"));
    assert_eq!(access.check_request(&request("s3cret")), Ok(()));
    assert_eq!(access.check_request(&request("wrong")), Err(UnknownHost));
}

#[test]
fn other_sites_can_link_to_pages_but_cannot_search() {
    let access = loopback("", "proxy.example, *");
    let (allowed, denied) = (Ok(()), Err(CrossSite));
    for (lines, read, search) in [
        ("Sec-Fetch-Site: same-origin", allowed, allowed),
        ("Sec-Fetch-Site: none", allowed, allowed),
        ("Origin: http://localhost:8080", allowed, allowed),
        ("Origin: https://proxy.example", allowed, allowed),
        ("Origin: http://localhost:3000", denied, denied),
        ("Origin: http://other.example", denied, denied),
        ("Origin: null", denied, denied),
        ("Origin: null\nSec-Fetch-Dest: document", denied, denied),
        ("Sec-Fetch-Site: same-site", denied, denied),
        (
            "Sec-Fetch-Site: cross-site\nSec-Fetch-Dest: image",
            denied,
            denied,
        ),
        (
            "Sec-Fetch-Site: cross-site\nSec-Fetch-Dest: iframe",
            denied,
            denied,
        ),
        (
            "Sec-Fetch-Site: cross-site\nSec-Fetch-Dest: document",
            allowed,
            denied,
        ),
    ] {
        let request = headers(&format!("Host: localhost:8080\n{lines}"));
        assert_eq!(access.check_request(&request), read, "{lines}");
        assert_eq!(access.check_search(LOCAL, &request), search, "{lines}");
    }
}

#[test]
fn rebound_page_cannot_search_on_a_public_listener() {
    let request = headers("Host: other.example:8080");
    let result = public("", "").check_search(LOCAL, &request);
    assert_eq!(result, Err(UnknownHost));
}

#[test]
fn only_the_two_usual_loopback_addresses_are_local() {
    for (peer, expected) in [
        ("127.0.0.1", Ok(())),
        ("::1", Ok(())),
        ("::ffff:127.0.0.1", Ok(())),
        ("127.0.0.6", Err(RemoteClient)),
        ("::ffff:127.0.0.6", Err(RemoteClient)),
    ] {
        let result = public("", "").check_control(peer.parse().unwrap(), &headers(""));
        assert_eq!(result, expected, "{peer}");
    }
}

#[test]
fn token_takes_precedence_over_address_and_verbs() {
    for (token, verbs, peer, request, expected) in [
        ("", false, LOCAL, "", Ok(())),
        ("", false, LOCAL, "Authorization: Bearer ", Ok(())),
        ("", false, REMOTE, "", Err(RemoteClient)),
        (
            "",
            false,
            REMOTE,
            "Authorization: Bearer ",
            Err(RemoteClient),
        ),
        ("", true, REMOTE, "", Ok(())),
        ("t", false, REMOTE, "Authorization: Bearer t", Ok(())),
        ("t", false, LOCAL, "", Err(Unauthenticated)),
        ("t", true, REMOTE, "", Err(Unauthenticated)),
    ] {
        let mut access = public(token, "");
        access.allow_remote_control = verbs;
        let request = headers(request);
        let case = format!("{token:?} {verbs} {peer} {request:?}");
        assert_eq!(access.check_search(peer, &request), expected, "{case}");
        assert_eq!(access.check_control(peer, &request), expected, "{case}");
    }
}

#[test]
fn only_the_exact_token_is_accepted() {
    let access = public("a:bc\n", "");
    for (authorization, expected) in [
        ("Bearer a:bc", Ok(())),
        ("bearer  a:bc", Ok(())),
        // user:a:bc
        ("Basic dXNlcjphOmJj", Ok(())),
        // The user a with the password bc.
        ("Basic YTpiYw==", Err(Unauthenticated)),
        ("Basic a:bc", Err(Unauthenticated)),
        ("Bearer a:b", Err(Unauthenticated)),
        ("Bearer a:bcd", Err(Unauthenticated)),
        ("Bearer A:BC", Err(Unauthenticated)),
        ("Bearer ", Err(Unauthenticated)),
        ("a:bc", Err(Unauthenticated)),
    ] {
        let request = headers(&format!("Authorization: {authorization}"));
        let result = access.check_control(REMOTE, &request);
        assert_eq!(result, expected, "{authorization}");
    }
}

#[test]
fn web_page_cannot_control_even_with_the_token() {
    let request = headers("Host: localhost\nOrigin: http://localhost\nAuthorization: Bearer t");
    let result = loopback("t", "").check_control(LOCAL, &request);
    assert_eq!(result, Err(ControlFromPage));
}

#[test]
fn malformed_settings_are_rejected_without_being_quoted() {
    for (token, hosts, expected) in [
        ("two hunter2", "", "OUTBOXD_HTTP_TOKEN"),
        ("hunter2é", "", "OUTBOXD_HTTP_TOKEN"),
        ("", "a,https://u:hunter2@b", "entry 2 of"),
        ("", "*.example.com", "entry 1 of"),
    ] {
        let message = settings(token, hosts).err().unwrap().to_string();
        assert!(
            message.contains(expected) && !message.contains("hunter2"),
            "{message}"
        );
    }
}
