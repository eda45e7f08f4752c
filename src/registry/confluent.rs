//! The REST API of Confluent Schema Registry, which other registries also offer.

use serde_json::{Value, json};

use super::http::{HttpClient, escape, expect};
use super::{Api, RequestFailure};
use crate::model::{AvroConverter, SchemaRequest, Subject};

const HEADERS: [(&str, &str); 1] = [("Content-Type", "application/vnd.schemaregistry.v1+json")];

pub(super) struct Confluent {
    http: HttpClient,
    normalizes: bool,
}

impl Confluent {
    pub(super) fn new(http: HttpClient, converter: &AvroConverter) -> Self {
        let normalizes = converter.normalizes;
        Self { http, normalizes }
    }

    fn post_schema(&self, path: &str, schema: &str) -> Result<i64, RequestFailure> {
        let path = format!("{path}?normalize={}", self.normalizes);
        let body = json!({ "schema": schema }).to_string();
        read_id(&self.http.post(&path, (&HEADERS, &body))?)
    }
}

impl Api for Confluent {
    fn register(&self, request: &SchemaRequest) -> Result<i64, RequestFailure> {
        let path = format!("{}/versions", path_of(&request.subject));
        self.post_schema(&path, &request.standalone_schema)
    }

    fn look_up(&self, subject: &Subject, schema: &str) -> Result<i64, RequestFailure> {
        self.post_schema(&path_of(subject), schema)
    }

    fn find_version(
        &self,
        subject: &Subject,
        version: Option<&str>,
    ) -> Result<i64, RequestFailure> {
        let version = escape(version.unwrap_or("latest"));
        let path = format!("{}/versions/{version}", path_of(subject));
        read_id(&self.http.get(&path)?)
    }

    fn fetch(&self, id: i64) -> Result<(String, Vec<(Subject, String)>), RequestFailure> {
        let response = self.http.get(&format!("/schemas/ids/{id}"))?;
        require_no_rules(&response)?;
        let text = expect(response.get("schema").and_then(Value::as_str))?;
        let references = response.get("references").and_then(Value::as_array);
        let references = references.into_iter().flatten().map(|reference| {
            let name = reference.get("subject")?.as_str()?.to_owned();
            let version = reference.get("version")?.as_i64()?;
            Some((Subject { group: None, name }, version.to_string()))
        });
        Ok((text.to_owned(), expect(references.collect())?))
    }

    fn probe(&self) -> Result<(), RequestFailure> {
        match self.http.get("/subjects?limit=1") {
            Err(RequestFailure::NotFound) => Err(RequestFailure::NotARegistry(404)),
            response => expect(response?.is_array().then_some(())),
        }
    }
}

fn path_of(subject: &Subject) -> String {
    format!("/subjects/{}", escape(&subject.name))
}

fn read_id(response: &Value) -> Result<i64, RequestFailure> {
    require_no_rules(response)?;
    expect(response.get("id").and_then(Value::as_i64))
}

fn require_no_rules(response: &Value) -> Result<(), RequestFailure> {
    let has_rules = |kind| response.pointer(&format!("/ruleSet/{kind}/0")).is_some();
    match ["domainRules", "encodingRules"].into_iter().any(has_rules) {
        true => Err(RequestFailure::HasRules),
        false => Ok(()),
    }
}
