//! Versions 2 and 3 of the REST API of Apicurio Registry.

use serde_json::{Value, json};

use super::http::{HttpClient, escape, expect};
use super::{Api, RequestFailure};
use crate::model::{AvroConverter, RegistryApi, SchemaRequest, Subject};

const DEFAULT_GROUP: &str = "default";
const JSON: (&str, &str) = ("Content-Type", "application/json");

pub(super) struct Apicurio {
    http: HttpClient,
    is_v3: bool,
    /// The name of the ID that records carry.
    id_name: &'static str,
    is_canonical: bool,
}

impl Apicurio {
    pub(super) fn new(http: HttpClient, converter: &AvroConverter) -> Self {
        Self {
            http,
            is_v3: converter.registry.api == RegistryApi::ApicurioV3,
            id_name: match converter.uses_content_id {
                true => "contentId",
                false => "globalId",
            },
            is_canonical: converter.normalizes,
        }
    }

    fn read_id(&self, version: &Value) -> Result<i64, RequestFailure> {
        expect(version.get(self.id_name).and_then(Value::as_i64))
    }

    /// Registers a schema after its references, and returns the metadata of its version.
    fn create_version(&self, request: &SchemaRequest) -> Result<Value, RequestFailure> {
        let mut references = Vec::new();
        for reference in &request.references {
            let (version, subject) = (self.create_version(reference)?, &reference.subject);
            references.push(json!({
                "groupId": subject.group,
                "artifactId": subject.name,
                "version": expect(version.get("version"))?,
                "name": subject.name,
            }));
        }
        let (subject, schema) = (&request.subject, &request.schema);
        let path = format!(
            "/groups/{}/artifacts?canonical={}&ifExists=",
            group_of(subject),
            self.is_canonical
        );
        if !self.is_v3 {
            let (content_type, body) = match references.is_empty() {
                true => (JSON.1, schema.clone()),
                false => (
                    "application/create.extended+json",
                    json!({ "content": schema, "references": references }).to_string(),
                ),
            };
            let headers = [
                ("Content-Type", content_type),
                ("X-Registry-ArtifactId", &subject.name),
                ("X-Registry-ArtifactType", "AVRO"),
            ];
            let path = format!("{path}RETURN_OR_UPDATE");
            return self.http.post(&path, (&headers, &body));
        }
        let content = json!({ "content": schema, "contentType": JSON.1, "references": references });
        let body = json!({
            "artifactId": subject.name,
            "artifactType": "AVRO",
            "firstVersion": { "content": content },
        });
        let path = format!("{path}FIND_OR_CREATE_VERSION");
        let response = self.http.post(&path, (&[JSON], &body.to_string()))?;
        expect(response.get("version").cloned())
    }
}

impl Api for Apicurio {
    fn register(&self, request: &SchemaRequest) -> Result<i64, RequestFailure> {
        self.read_id(&self.create_version(request)?)
    }

    fn look_up(&self, subject: &Subject, schema: &str) -> Result<i64, RequestFailure> {
        if !self.is_v3 {
            let path = format!("{}/meta?canonical=true", path_of(subject));
            return self.read_id(&self.http.post(&path, (&[JSON], schema))?);
        }
        let path = format!(
            "/search/versions?groupId={}&artifactId={}&canonical={}&artifactType=AVRO\
             &orderby=globalId&order=desc&limit=100",
            group_of(subject),
            escape(&subject.name),
            self.is_canonical
        );
        let response = self.http.post(&path, (&[JSON], schema))?;
        let versions = expect(response.get("versions").and_then(Value::as_array))?;
        let is_enabled = |version: &&Value| version.get("state").is_none_or(|it| it != "DISABLED");
        self.read_id(
            versions
                .iter()
                .find(is_enabled)
                .ok_or(RequestFailure::NotFound)?,
        )
    }

    fn find_version(
        &self,
        subject: &Subject,
        version: Option<&str>,
    ) -> Result<i64, RequestFailure> {
        let artifact = path_of(subject);
        let path = match (self.is_v3, version.map(escape)) {
            (true, Some(version)) => format!("{artifact}/versions/{version}"),
            (true, None) => format!("{artifact}/versions/branch=latest"),
            (false, Some(version)) => format!("{artifact}/versions/{version}/meta"),
            (false, None) => format!("{artifact}/meta"),
        };
        self.read_id(&self.http.get(&path)?)
    }

    fn fetch(&self, id: i64) -> Result<(String, Vec<(Subject, String)>), RequestFailure> {
        let path = format!("/ids/{}s/{id}", self.id_name);
        let text = self.http.get_text(&path)?;
        let response = match self.http.get(&format!("{path}/references")) {
            // Early releases have no references.
            Err(RequestFailure::NotFound) => Value::Null,
            response => response?,
        };
        let references = response.as_array().into_iter().flatten().map(|reference| {
            let member = |name| Some(reference.get(name)?.as_str()?.to_owned());
            let (group, name) = (member("groupId"), member("artifactId")?);
            Some((Subject { group, name }, member("version")?))
        });
        Ok((text, expect(references.collect())?))
    }

    fn probe(&self) -> Result<(), RequestFailure> {
        match self.http.get("/search/artifacts?limit=1") {
            Err(RequestFailure::NotFound) => Err(RequestFailure::NotARegistry(404)),
            response => expect(response?.get("artifacts").map(drop)),
        }
    }
}

fn group_of(subject: &Subject) -> String {
    escape(subject.group.as_deref().unwrap_or(DEFAULT_GROUP))
}

fn path_of(subject: &Subject) -> String {
    let (group, name) = (group_of(subject), escape(&subject.name));
    format!("/groups/{group}/artifacts/{name}")
}
