//! The chart's defaults, and how it handles valid and invalid values.

use serde_json::{Map, Value, json};

use super::{Release, items, parse_yaml, read_project_file, text};
use crate::support::memory::{CONNECTOR_MIB, PROCESS_MIB, default_budget_mib};

fn memory_limit(budget_mib: u64, connectors: u64) -> String {
    format!(
        "{}Mi",
        PROCESS_MIB + budget_mib + connectors * CONNECTOR_MIB
    )
}

#[test]
fn defaults_spread_two_replicas_and_match_the_other_manifests() {
    let release = Release::render(&["claims"], &json!({}));
    let mut kinds: Vec<&str> = release
        .resources
        .iter()
        .map(|it| text(&it["kind"]))
        .collect();
    kinds.sort_unstable();
    assert_eq!(
        kinds.join(" "),
        "ConfigMap Deployment PodDisruptionBudget Service Service ServiceAccount"
    );
    let deployment = &release.resource("Deployment")["spec"];
    assert_eq!(deployment["replicas"], 2);
    assert_eq!(deployment["strategy"]["rollingUpdate"]["maxUnavailable"], 0);
    let anti_affinity = &release.pod()["spec"]["affinity"]["podAntiAffinity"];
    let term = &anti_affinity["preferredDuringSchedulingIgnoredDuringExecution"][0];
    assert_eq!(
        term["podAffinityTerm"]["labelSelector"],
        deployment["selector"]
    );
    let budget = &release.resource("PodDisruptionBudget")["spec"];
    assert_eq!(budget["selector"], deployment["selector"]);

    let api = release.find("Service", "relay-outboxd-api");
    let port = json!({"name": "api", "port": 8080, "targetPort": "http", "appProtocol": "http"});
    assert_eq!(
        api.expect("a Service for the API")["spec"],
        json!({
            "type": "ClusterIP",
            "selector": deployment["selector"]["matchLabels"],
            "ports": [port],
        })
    );

    let (container, version) = (release.container(), env!("CARGO_PKG_VERSION"));
    assert_eq!(
        container["image"],
        format!("registry.example/outboxd:{version}")
    );
    assert_eq!(
        release.pod()["metadata"]["labels"]["helm.sh/chart"],
        format!("outboxd-{version}")
    );
    assert_eq!(
        container["resources"]["limits"]["memory"],
        memory_limit(default_budget_mib(), 10)
    );

    let kustomize = parse_yaml(&read_project_file("docker/kubernetes/deployment.yaml"));
    let kustomize = &kustomize[0]["spec"]["template"]["spec"];
    assert_eq!(
        kustomize["securityContext"],
        release.pod()["spec"]["securityContext"]
    );
    for field in [
        "startupProbe",
        "livenessProbe",
        "readinessProbe",
        "securityContext",
    ] {
        assert_eq!(
            kustomize["containers"][0][field], container[field],
            "{field}"
        );
    }
    let azure = read_project_file("docker/azure/containerapp.json");
    let azure: Value = serde_json::from_str(&azure).expect("JSON");
    for probe in items(&azure["resources"][0]["properties"]["template"]["containers"][0]["probes"])
    {
        // Container Apps also restarts a replica that is not ready.
        assert_eq!(probe["httpGet"]["path"], "/health/live");
    }
}

#[test]
fn only_a_configuration_change_replaces_the_pods() {
    let render = |values| Release::render(&["claims"], &values);
    let original = render(json!({}));
    let single = render(json!({"replicaCount": 1}));
    assert_eq!(single.pod(), original.pod());
    assert_eq!(single.find("PodDisruptionBudget", "relay-outboxd"), None);
    for change in [
        json!({"connectors": {"claims": {"slot.name": "other"}}}),
        json!({"worker": {"producer.linger.ms": 5}}),
    ] {
        assert_ne!(render(change).pod(), original.pod());
    }
}

#[test]
fn idle_pod_has_the_files_but_neither_relay_nor_probes() {
    let running = Release::render(&["claims"], &json!({}));
    let idle = Release::render(&["claims"], &json!({"idle": true}));

    for field in ["env", "volumeMounts", "securityContext"] {
        assert_eq!(idle.container()[field], running.container()[field]);
    }
    for field in ["args", "startupProbe", "livenessProbe", "readinessProbe"] {
        assert_eq!(idle.container()[field], Value::Null, "{field}");
    }
    assert!(idle.notes.contains("idle=false"), "{}", idle.notes);
}

#[test]
fn memory_limit_grows_with_connectors_and_budget_unless_set() {
    let connectors: Map<String, Value> = (0..30).map(|n| (format!("c{n}"), json!("a=b"))).collect();
    let mut values = json!({"connectors": connectors, "memoryBudgetMiB": 2048});
    let limit = |values: &Value| {
        Release::render(&["claims"], values).container()["resources"]["limits"]["memory"].clone()
    };
    assert_eq!(limit(&values), memory_limit(2048, 31));
    values["resources"] = json!({"limits": {"memory": "3Gi"}});
    assert_eq!(limit(&values), "3Gi");
}

#[test]
fn request_never_exceeds_its_limit() {
    for (resources, expected) in [
        (
            json!({"requests": {"memory": "0.25G"}, "limits": {"cpu": 0.05}}),
            json!({"requests": {"memory": "0.25G", "cpu": 0.05}, "limits": {"memory": "0.25G", "cpu": 0.05}}),
        ),
        (
            json!({"limits": {"memory": null}}),
            json!({"requests": {"memory": "64Mi", "cpu": "100m"}}),
        ),
    ] {
        let release = Release::render(&["claims"], &json!({"resources": resources}));
        assert_eq!(release.container()["resources"], expected);
    }
}

#[test]
fn special_characters_survive_and_literal_password_is_reported() {
    let awkward = "a\\b \"c\" <d> & {{e}}\nf: #g";
    let values = json!({
        "connectors": {"claims": {"in.connector": awkward, "database.password": "hunter2"}},
        "worker": {"in.worker": awkward},
    });
    let release = Release::render(&["claims"], &values);
    let files = &release.config_map()["data"];
    let connector: Value = serde_json::from_str(text(&files["claims.json"])).expect("JSON");
    assert_eq!(connector["config"]["in.connector"], awkward);
    let worker = java_properties::read(text(&files["worker.properties"]).as_bytes());
    assert_eq!(worker.expect("valid properties")["in.worker"], awkward);
    let unchanged = Release::render(&["claims"], &json!({}));
    let name = |release: &Release| release.config_map()["metadata"]["name"].clone();
    assert_ne!(
        name(&release),
        name(&unchanged),
        "old pods keep their files"
    );
    let notes = release.notes;
    assert!(
        notes.contains("WARNING: claims.json") && !notes.contains("hunter2"),
        "{notes}"
    );
}

#[test]
fn invalid_values_are_refused_by_name() {
    for (values, expected) in [
        (
            json!({"image": {"repository": ""}}),
            &["image.repository is not set"][..],
        ),
        (
            json!({"connectors": {"claims": null}}),
            &["connectors is empty"],
        ),
        (
            json!({"prometheusRule": {"enabled": true, "disabled": ["OutboxdDwon"]}}),
            &["unknown alert OutboxdDwon"],
        ),
        (
            json!({"prometheusRule": {"enabled": true, "rules": "alerts.yml"}}),
            &["must be the output of `outboxd alerts`"],
        ),
        // The schema reports all its errors together.
        (
            json!({
                "replicas": 2,
                "podAntiAffinity": "hard",
                "secrets": {"claims": {"password": "x"}},
                // This is what `--set connectors.claims.database.port=1` does.
                "connectors": {"claims": {"database": {"port": 1}}, "a:b": "a=b"},
            }),
            &[
                "'replicas'",
                "/podAntiAffinity",
                "/secrets/claims",
                "/connectors/claims/database",
                "a:b",
            ],
        ),
    ] {
        let error = Release::try_render(&["claims"], &values).err();
        let error = error.unwrap_or_else(|| panic!("{values} was accepted"));
        for part in expected {
            assert!(error.contains(part), "{part}: {error}");
        }
    }
}

#[test]
fn resources_of_strimzi_references_are_mounted() {
    let values = json!({
        "connectors": {"claims": {
            "database.user": "${secrets:kafka/claims.db:user}",
            "database.hostname": "${configmaps:hosts:claims}",
            "database.dbname": "${secrets:a/ambiguous:x}${secrets:b/ambiguous:x}${secrets:..:x}",
        }},
        "providers": {"secrets": ["listed", "claims.db"]},
    });
    let release = Release::render(&["claims"], &values);
    let volumes = items(&release.pod()["spec"]["volumes"]);
    let describe = |mount: &Value| {
        let path = text(&mount["mountPath"]).strip_prefix("/run/outboxd/")?;
        let volume = volumes.iter().find(|it| it["name"] == mount["name"])?;
        let secret = volume["secret"]["secretName"].as_str();
        let name = secret.or(volume["configMap"]["name"].as_str())?;
        Some(format!("{path}={name}"))
    };
    let mounts = items(&release.container()["volumeMounts"]).iter();
    let mut mounts: Vec<String> = mounts.filter_map(describe).collect();
    mounts.sort();
    assert_eq!(
        mounts.join(" "),
        "configmaps/hosts=hosts secrets/claims.db=claims.db secrets/listed=listed"
    );
}
