//! Tests of error classification, and of Apicurio's version 3 API against a mock that follows its
//! Java client's requests. The other APIs are tested against a real registry.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::thread::JoinHandle;

use super::*;
use crate::model::{Framing, RegistryApi, RegistryOptions, SubjectNaming, SubjectStrategy};

/// Starts a mock that gives these responses in order. It returns the requests' lines and bodies.
fn start_mock(responses: &'static [(u16, &str)]) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let respond = move |(status, body): &(u16, &str)| {
        let mut socket = BufReader::new(listener.accept().unwrap().0);
        let lines = socket.by_ref().lines().map(Result::unwrap);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head
            .iter()
            .find_map(|it| it.strip_prefix("content-length: "));
        let mut request = head[0].replace("HTTP/1.1", "");
        let mut content = socket
            .by_ref()
            .take(length.map_or(0, |it| it.parse().unwrap()));
        content.read_to_string(&mut request).unwrap();
        let head = format!("Connection: close\r\nContent-Length: {}", body.len());
        write!(
            socket.get_mut(),
            "HTTP/1.1 {status} X\r\n{head}\r\n\r\n{body}"
        )
        .unwrap();
        request.trim_end().to_owned()
    };
    let server = std::thread::spawn(move || responses.iter().map(respond).collect());
    (url, server)
}

fn request((api, urls): (RegistryApi, &[&str]), selection: SchemaSelection) -> SchemaRequest {
    let converter = Arc::new(AvroConverter {
        is_key: false,
        is_delegate: false,
        registry: RegistryOptions {
            api,
            urls: urls.iter().map(|url| (*url).to_owned()).collect(),
            current: Arc::default(),
            headers: Vec::new(),
            trusted: None,
            identity: None,
            proxy: None,
            renewal: None,
        },
        subjects: SubjectNaming {
            strategy: SubjectStrategy::TopicAndPart,
            group: None,
            artifact: None,
        },
        selection,
        framing: Framing::FourBytes,
        uses_content_id: true,
        normalizes: false,
        is_strict: false,
        is_apicurio_3: true,
        schema_properties: Default::default(),
    });
    SchemaRequest {
        subject: converter.subject("a/b c", None).unwrap(),
        schema: r#""int""#.to_owned(),
        standalone_schema: r#""int""#.to_owned(),
        references: Vec::new(),
        converter,
    }
}

fn send(request: &SchemaRequest, access: Access) -> Result<RegisteredSchema, RequestFailure> {
    let result = RegistryClient::new(&request.converter).resolve(request, access);
    result.map_err(|error| error.failure)
}

fn resolve(
    registry: (RegistryApi, &[&str]),
    selection: SchemaSelection,
    access: Access,
) -> Result<RegisteredSchema, RequestFailure> {
    send(&request(registry, selection), access)
}

#[test]
fn version_3_api_registers_searches_and_fetches() {
    let (url, mock) = start_mock(&[
        (
            200,
            r#"{"artifact":{},"version":{"globalId":9,"contentId":4,"version":"1"}}"#,
        ),
        (
            200,
            r#"{"versions":[{"contentId":6,"state":"DISABLED"},{"contentId":5,"state":"ENABLED"}]}"#,
        ),
        (200, r#"{"globalId":11,"contentId":7}"#),
        (200, r#""long""#),
        (200, "[]"),
    ]);
    let resolve =
        |selection, access| resolve((RegistryApi::ApicurioV3, &[&url]), selection, access).unwrap();
    assert_eq!(resolve(SchemaSelection::Register, Access::ReadWrite).id, 4);
    assert_eq!(resolve(SchemaSelection::Register, Access::ReadOnly).id, 5);
    let latest = resolve(SchemaSelection::Latest(None), Access::ReadWrite);
    assert_eq!(
        (latest.id, &*latest.definition.unwrap().text),
        (7, r#""long""#)
    );
    assert_eq!(
        mock.join().unwrap(),
        [
            r#"POST /groups/default/artifacts?canonical=false&ifExists=FIND_OR_CREATE_VERSION {"artifactId":"a/b c-value","artifactType":"AVRO","firstVersion":{"content":{"content":"\"int\"","contentType":"application/json","references":[]}}}"#,
            r#"POST /search/versions?groupId=default&artifactId=a%2Fb%20c-value&canonical=false&artifactType=AVRO&orderby=globalId&order=desc&limit=100 "int""#,
            "GET /groups/default/artifacts/a%2Fb%20c-value/versions/branch=latest",
            "GET /ids/contentIds/7",
            "GET /ids/contentIds/7/references",
        ]
    );
}

#[test]
fn next_url_is_tried_and_odd_responses_give_no_verdict() {
    let (failing, _) = start_mock(&[(503, "")]);
    let (url, _) = start_mock(&[
        (200, r#"{"id":3}"#),
        (200, "<html>Sign in</html>"),
        (404, "Not Found"),
        (
            200,
            r#"{"id":3,"ruleSet":{"domainRules":[{"type":"ENCRYPT"}]}}"#,
        ),
    ]);
    let register = |urls: &[&str]| {
        let registry = (RegistryApi::Confluent, urls);
        resolve(registry, SchemaSelection::Register, Access::ReadWrite).map(|schema| schema.id)
    };
    assert_eq!(register(&[&failing, &url]), Ok(3));
    assert_eq!(register(&[&url]), Err(RequestFailure::NotARegistry(200)));
    assert_eq!(register(&[&url]), Err(RequestFailure::NotARegistry(404)));
    assert_eq!(register(&[&url]), Err(RequestFailure::HasRules));
}

#[test]
fn only_the_registrys_verdict_on_a_schema_is_a_rejection() {
    for (status, body, expected) in [
        (409, r#"{"error_code":409,"message":"m"}"#, "Rejected"),
        (409, r#"{"error_code":40901,"message":"m"}"#, "Rejected"),
        (422, r#"{"error_code":42201,"message":"m"}"#, "Rejected"),
        (
            409,
            r#"{"title":"m","name":"RuleViolationException"}"#,
            "Rejected",
        ),
        (
            422,
            r#"{"error_code":42205,"message":"read-only"}"#,
            "Refused",
        ),
        (
            409,
            r#"{"error_code":409,"message":"m","name":"LimitExceededException"}"#,
            "Refused",
        ),
        (409, "Conflict", "NotARegistry"),
        (302, "", "NotARegistry"),
        (401, r#"{"error_code":401,"message":"m"}"#, "Denied"),
        (403, "", "Denied"),
        (429, "", "Unavailable"),
        (500, r#"{"error_code":50001,"message":"m"}"#, "Unavailable"),
    ] {
        let failure = format!("{:?}", RequestFailure::from_response(status, body));
        assert!(failure.starts_with(expected), "{status} {body}: {failure}");
    }
}

#[test]
fn reset_during_tls_is_an_outage() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.accept().unwrap().0.read_exact(&mut [0]));

    let result = resolve(
        (RegistryApi::Confluent, &[&url]),
        SchemaSelection::Register,
        Access::ReadWrite,
    );
    assert!(matches!(result, Err(RequestFailure::Unavailable(_))));
}

#[test]
fn later_clients_start_with_the_url_that_responded() {
    let (first, _) = start_mock(&[(503, ""), (200, r#"{"id":1}"#)]);
    let (second, _) = start_mock(&[(200, r#"{"id":2}"#), (200, r#"{"id":2}"#), (503, "")]);
    let registry = (RegistryApi::Confluent, &[&*first, &*second][..]);
    let request = request(registry, SchemaSelection::Register);
    let ids = [(); 3].map(|()| send(&request, Access::ReadWrite).unwrap().id);
    assert_eq!(ids, [2, 2, 1]);
}

#[test]
fn existing_artifact_gets_no_version_if_only_the_first_is_registered() {
    const VERSION: (u16, &str) = (200, r#"{"contentId":4}"#);
    let (url, mock) = start_mock(&[
        (404, ""),
        VERSION,
        VERSION,
        VERSION,
        VERSION,
        (404, ""),
        VERSION,
    ]);
    let registry = (RegistryApi::ApicurioV2, &[&*url][..]);
    let request = request(registry, SchemaSelection::RegisterFirst);
    let ids = [(); 3].map(|()| send(&request, Access::ReadWrite).map(|it| it.id));
    assert_eq!(ids, [Ok(4), Ok(4), Err(RequestFailure::UnknownSchema)]);
    let requests = mock.join().unwrap();
    let registrations = requests.iter().filter(|it| it.contains("ifExists"));
    assert_eq!(registrations.count(), 1);
}

#[test]
fn schema_is_registered_whole_if_its_id_has_other_references() {
    const STORED: &str =
        r#"{"name":"n.a","type":"record","doc":"d","fields":[{"name":"x","type":{"type":"int"}}]}"#;
    for (kind, expected) in [("int", 4), ("string", 5)] {
        let (url, _) = start_mock(&[
            (200, r#"{"contentId":3,"version":"2"}"#),
            (200, r#"{"contentId":4}"#),
            (200, "{}"),
            (200, r#"[{"artifactId":"n.a","version":"1"}]"#),
            (200, r#"{"contentId":2}"#),
            (200, STORED),
            (200, "[]"),
            (200, r#"{"contentId":5}"#),
        ]);
        let mut request = request(
            (RegistryApi::ApicurioV2, &[&url]),
            SchemaSelection::Register,
        );
        let schema =
            format!(r#"{{"type":"record","name":"a","fields":[{{"name":"x","type":"{kind}"}}]}}"#);
        request.references = vec![SchemaRequest {
            schema,
            ..request.clone()
        }];
        assert_eq!(send(&request, Access::ReadWrite).unwrap().id, expected);
    }
}
