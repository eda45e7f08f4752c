use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use reqsign_core::HttpSend;
use ureq::http::{Request, Response};

use super::*;
use crate::model::ErrorClass;

const STS_RESPONSE: &str = "<AssumeRoleWithWebIdentityResponse \
    xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\"><AssumeRoleWithWebIdentityResult><Credentials>\
    <AccessKeyId>A</AccessKeyId><SecretAccessKey>S</SecretAccessKey><SessionToken>T</SessionToken>\
    <Expiration>2026-12-10T06:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
const METADATA_RESPONSE: &str = r#"{"Code": "Success", "AccessKeyId": "A", "SecretAccessKey": "S",
    "Token": "T", "Expiration": "2026-12-10T06:00:00Z"}"#;

/// A mock that gives its responses in order, and records each request's line, headers and body.
#[derive(Debug, Clone, Default)]
struct MockService {
    responses: Arc<Mutex<Vec<(u16, String)>>>,
    requests: Arc<Mutex<Vec<String>>>,
}

impl HttpSend for MockService {
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Error> {
        let (head, body) = request.into_parts();
        let text = format!("{} {} {:?} {body:?}", head.method, head.uri, head.headers);
        self.requests.lock().push(text);
        let (status, body) = self.responses.lock().remove(0);
        Ok(Response::builder().status(status).body(body.into())?)
    }
}

fn fetch(
    source: &AwsCredentials,
    responses: &[(u16, &str)],
) -> (Result<Credential, TokenError>, Vec<String>) {
    let service = MockService::default();
    let responses = responses.iter().map(|it| (it.0, it.1.to_owned()));
    service.responses.lock().extend(responses);
    let context = context::create(true).with_http_send(service.clone());

    let result = source.fetch_in(&context, "eu-central-1");
    (result, service.requests.lock().clone())
}

/// Returns a token file as a Windows editor saves it.
fn token_file() -> (tempfile::NamedTempFile, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}of-the-cluster\r\n").unwrap();
    let path = file.path().display().to_string();
    (file, path)
}

fn web_identity(file: &str) -> AwsCredentials {
    AwsCredentials::WebIdentity {
        file: file.to_owned(),
        role: "arn:aws:iam::1:role/relay".to_owned(),
        endpoint: None,
    }
}

fn container(authorization: Option<Authorization>) -> AwsCredentials {
    let url = "http://container.example/v1".to_owned();
    AwsCredentials::Container { url, authorization }
}

fn machine() -> AwsCredentials {
    let endpoint = "http://machine.example/".to_owned();
    AwsCredentials::Machine { endpoint }
}

#[test]
fn each_role_is_requested_from_its_service() {
    let (_file, path) = token_file();
    let cases = [
        (
            web_identity(&path),
            &[STS_RESPONSE][..],
            [
                "POST https://sts.eu-central-1.amazonaws.com/ ",
                "WebIdentityToken=of-the-cluster&",
            ],
        ),
        (
            container(Some(Authorization::File(path))),
            &[METADATA_RESPONSE],
            [
                "GET http://container.example/v1 ",
                r#""authorization": "of-the-cluster""#,
            ],
        ),
        (
            machine(),
            &["session", "relay", METADATA_RESPONSE],
            [
                "GET http://machine.example/latest/meta-data/iam/security-credentials/relay ",
                r#""x-aws-ec2-metadata-token": "session""#,
            ],
        ),
    ];

    for (source, bodies, parts) in cases {
        let responses: Vec<_> = bodies.iter().map(|body| (200, *body)).collect();
        let (credentials, requests) = fetch(&source, &responses);

        let request = requests.last().unwrap();
        assert!(parts.iter().all(|it| request.contains(it)), "{request}");
        let credentials = credentials.unwrap();
        assert_eq!(credentials.access_key_id, "A");
        assert_eq!(credentials.secret_access_key, "S");
        assert_eq!(credentials.session_token.as_deref(), Some("T"));
        assert_eq!(credentials.expires_in.unwrap().as_second(), 1_796_882_400);
    }
}

#[test]
fn only_a_denied_role_is_not_retried() {
    let (_file, path) = token_file();
    for (code, expected) in [
        ("Throttling", ErrorClass::Retry),
        ("ThrottlingException", ErrorClass::Retry),
        ("RequestLimitExceeded", ErrorClass::Retry),
        ("IDPCommunicationError", ErrorClass::Retry),
        ("InvalidIdentityToken", ErrorClass::Retry),
        ("ExpiredTokenException", ErrorClass::Retry),
        ("AccessDenied", ErrorClass::Fatal),
    ] {
        let body = format!(
            "<ErrorResponse><Error><Code>{code}</Code><Message>of-the-cluster</Message></Error></ErrorResponse>"
        );
        let error = fetch(&web_identity(&path), &[(400, &body)]).0.unwrap_err();

        assert_eq!(error.class(), expected, "{error}");
        assert!(error.to_string().contains(code), "{error}");
        assert!(!error.to_string().contains("of-the-cluster"), "{error}");
    }

    for status in [401, 403, 404, 410, 429, 500] {
        for source in [container(None), machine()] {
            let error = fetch(&source, &[(status, "<html>")]).0.unwrap_err();
            assert_eq!(error.class(), ErrorClass::Retry, "{status}");
        }
    }
}

#[test]
fn error_names_an_unreadable_file_and_quotes_no_credentials() {
    let error = fetch(&web_identity("missing/token"), &[]).0.unwrap_err();
    assert!(error.to_string().contains("missing/token"), "{error}");

    let error = fetch(&container(None), &[(200, r#""the-secret""#)]).0;
    let message = error.unwrap_err().to_string();
    assert!(!message.contains("the-secret"), "{message}");
}

/// Starts a mock server that gives these responses in order, and returns its URL.
fn serve(responses: &'static [(u16, &'static str)]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for (status, body) in responses {
            let mut stream = BufReader::new(listener.accept().unwrap().0);
            let lines = stream.by_ref().lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let length = head
                .iter()
                .find_map(|it| it.strip_prefix("content-length: "));
            let mut request = vec![0; length.map_or(0, |it| it.parse().unwrap())];
            stream.read_exact(&mut request).unwrap();

            let head = format!("Connection: close\r\nContent-Length: {}", body.len());
            write!(
                stream.get_mut(),
                "HTTP/1.1 {status} \r\n{head}\r\n\r\n{body}"
            )
            .unwrap();
        }
    });
    url
}

#[test]
fn credentials_are_fetched_over_http() {
    let (_file, file) = token_file();
    let web_identity = AwsCredentials::WebIdentity {
        file,
        role: "arn:aws:iam::1:role/relay".to_owned(),
        endpoint: Some(serve(&[(200, STS_RESPONSE)])),
    };
    let endpoint = serve(&[(200, "session"), (200, "relay"), (200, METADATA_RESPONSE)]);

    for source in [web_identity, AwsCredentials::Machine { endpoint }] {
        assert_eq!(source.fetch("eu-central-1").unwrap().access_key_id, "A");
    }
}

#[test]
fn error_does_not_quote_a_response() {
    let source = AwsCredentials::Container {
        url: serve(&[(403, "invalid token the-secret")]),
        authorization: Some(Authorization::Text("the-secret".into())),
    };

    let message = source.fetch("eu-central-1").unwrap_err().to_string();
    assert!(message.contains("HTTP status 403"), "{message}");
    assert!(!message.contains("the-secret"), "{message}");
}
