//! Checks that the configurations of the last release still load.
//!
//! `tests/data/config/released/` contains the files that it shipped. They are never edited.

use super::*;

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    entries
        .flat_map(|path| {
            if path.is_dir() {
                files(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

#[test]
fn configs_of_the_last_release_still_load() {
    let files = files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/config/released"));
    let service_bus_connection =
        "Endpoint=sb://shop.servicebus.windows.net/;SharedAccessKeyName=send;SharedAccessKey=a2V5";
    let environment = Environment::from([
        ("DATABASE_PASSWORD", "x"),
        ("MSSQL_PASSWORD", "x"),
        ("MYSQL_PWD", "x"),
        ("RABBITMQ_PASSWORD", "x"),
        ("COSMOS_ENDPOINT", "https://shop.documents.azure.com:443/"),
        ("COSMOS_KEY", "a2V5"),
        ("SERVICEBUS_CONNECTION", service_bus_connection),
    ]);
    let (workers, connectors): (Vec<_>, Vec<_>) = files
        .iter()
        .partition(|file| file.ends_with("worker.properties"));
    assert!(connectors.len() >= 13, "{connectors:?}");
    for connector in connectors {
        let text = std::fs::read_to_string(connector).unwrap();
        let is_json = connector.extension().is_some_and(|value| value == "json");
        let worker = workers
            .iter()
            .find(|worker| is_json && worker.parent() == connector.parent());
        // Secret files exist only where the connector is deployed.
        let has_secret_file = text.contains("${file:") || text.contains("${dir:");
        let overrides = Vec::from_iter(has_secret_file.then(|| "database.password=x".to_owned()));
        if let Err(errors) = load_connector(
            connector,
            worker.map(|value| value.as_path()),
            &overrides,
            &environment,
        ) {
            panic!("{}: {errors}", connector.display());
        }
    }
}

#[test]
fn unprefixed_router_key_warns_with_the_full_key() {
    let keys = OPTIONS
        .iter()
        .filter(|option| option.section == Section::Router);
    let keys: Vec<&str> = keys
        .map(|option| option.key)
        .filter(|key| key.contains('.') && options::find(key, Layer::Connector, None).is_none())
        .collect();
    assert!(keys.contains(&"route.by.field"), "{keys:?}");
    for key in keys {
        let warnings = ConfigFixture::minimal(&[(key, "aggregatetype")]).warnings();
        let remedy = format!("use transforms.outbox.{key}");
        assert!(
            warnings.iter().any(|warning| warning.contains(&remedy)),
            "{key}: {warnings:?}"
        );
    }
}
