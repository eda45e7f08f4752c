//! Compares the Avro records for stored pgoutput with those of Apicurio's converter.

use std::collections::HashMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::post;
use tokio::net::TcpListener;

use super::compare::RECORDED_REGISTRY;
use super::*;

/// The ID of each pair of subject and schema.
type SchemaIds = HashMap<(String, String), u64>;

fn recorded_ids(recording: &Value) -> SchemaIds {
    let mut ids = SchemaIds::new();
    for record in recording["records"].as_array().unwrap() {
        for part in ["key", "value"] {
            let schema = &record[format!("{part}_schema")];
            let Some(text) = schema["text"].as_str() else {
                continue;
            };
            let bytes = STANDARD.decode(record[part].as_str().unwrap()).unwrap();
            let id_size = usize::try_from(schema["id_size"].as_u64().unwrap()).unwrap();
            let id_bytes = bytes[1..=id_size].iter();
            let id = id_bytes.fold(0, |id, byte| id << 8 | u64::from(*byte));

            let subject = format!("{}-{part}", record["topic"].as_str().unwrap());
            ids.insert((subject, text.to_owned()), id);
        }
    }
    ids
}

/// Starts a mock registry that knows only these schemas, and returns its URL. A record therefore
/// has its recorded ID only if its subject and schema are the recorded ones.
async fn start_mock_registry(ids: SchemaIds) -> String {
    let ids = Arc::new(ids);
    let look_up = async move |Path(subject): Path<String>, schema: String| {
        let id = ids.get(&(subject, schema)).ok_or(StatusCode::NOT_FOUND)?;
        Ok::<_, StatusCode>(json!({"contentId": id, "globalId": id}).to_string())
    };
    let path = "/apis/registry/v2/groups/default/artifacts/{subject}/meta";
    let router = Router::new().route(path, post(look_up));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    url
}

// The registry's client blocks, so the mock needs another thread.
#[tokio::test(flavor = "multi_thread")]
async fn stored_streams_give_the_records_of_apicurio() {
    let mut diffs = Vec::new();
    for (case, mut recording) in read_stored_cases("pgoutput-avro.jsonl", "avro") {
        compare::apply_avro_differences(&mut recording);
        let url = start_mock_registry(recorded_ids(&recording)).await;
        for value in recording["connector"].as_object_mut().unwrap().values_mut() {
            *value = value
                .as_str()
                .unwrap()
                .replace(RECORDED_REGISTRY, &url)
                .into();
        }
        let expected = Expected::from_recording(&recording);
        diffs.extend(differences_on_both_paths(&case, recording, &expected).await);
    }
    assert!(diffs.is_empty(), "{}", diffs.join("\n"));
}
