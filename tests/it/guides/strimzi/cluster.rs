//! A mock of Kubernetes and Strimzi's operator, behind the commands `kubectl` and `helm`.
//!
//! It knows only the guide's commands. Helm renders the chart, the pod is a local process, and the
//! connector is reconciled in a real Connect worker as in Strimzi's `AbstractConnectOperator`.

use std::collections::HashMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use crate::operations::helm::Release;
use crate::operations::helm::pod::Pod;
use crate::support::connect::ConnectWorker;
use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::scratch_dir;
use crate::support::{eventually, free_port};

const CHART: &str = "docker/helm/outboxd";
const OFFSETS_ANNOTATION: &str = "strimzi.io/connector-offsets";

/// Sends the number of words, the directory and the command, and receives an exit code and output.
const FORWARDING_SCRIPT: &str = r#"#!/bin/bash
exec 3<>/dev/tcp/127.0.0.1/PORT
printf '%s\0' "$(($# + 2))" "$PWD" "${0##*/}" "$@" >&3
read -r code <&3
cat <&3
exit "$code"
"#;

/// Receives the `kubectl` and `helm` commands of a shell.
pub(super) struct CommandListener {
    socket: TcpListener,
    scripts: PathBuf,
}

impl CommandListener {
    pub(super) async fn open() -> Self {
        let socket = TcpListener::bind("127.0.0.1:0").await.expect("listen");
        let port = socket.local_addr().expect("an address").port();

        let scripts = scratch_dir("commands");
        for name in ["kubectl", "helm"] {
            let file = scripts.join(name);
            let script = FORWARDING_SCRIPT.replace("PORT", &port.to_string());
            std::fs::write(&file, script).expect("write a script");
            std::fs::set_permissions(file, PermissionsExt::from_mode(0o755)).expect("set its mode");
        }
        Self { socket, scripts }
    }

    /// Returns the `PATH` for the shell.
    pub(super) fn search_path(&self) -> String {
        let path = std::env::var("PATH").expect("PATH should be set");
        format!("{}:{path}", self.scripts.display())
    }
}

pub(super) struct Cluster<'c> {
    connect: &'c ConnectWorker,
    worker: Value,
    connector: Value,
    /// The text of `offsets.json` in each ConfigMap.
    config_maps: HashMap<String, String>,
    has_set_offsets: bool,
    /// Helm's flags so far, as `--reuse-values` keeps them.
    flags: Vec<String>,
    pod: Option<Pod>,
    relay: Option<Outboxd>,
}

impl<'c> Cluster<'c> {
    /// Starts Debezium, and describes it and its worker as resources.
    pub(super) async fn start(connect: &'c ConnectWorker, database: &TestDatabase) -> Self {
        let mut config = Setup::new(database).connector;
        config.insert("snapshot.mode".into(), "initial".into());
        config.remove("outboxd.http.port");
        connect.start_connector(&config).await;

        let class = config.remove("connector.class");
        config.insert("database.password".into(), "${secrets:db:password}".into());
        let resource = |kind: &str, name: &str, spec: Value| {
            let metadata = json!({"name": name, "annotations": {}});
            json!({"apiVersion": "kafka.strimzi.io/v1", "kind": kind, "metadata": metadata, "spec": spec})
        };
        let worker = json!({
            "bootstrapServers": database.services.kafka,
            "groupId": "connect",
            "configStorageTopic": "connect-configs",
            "offsetStorageTopic": "connect-offsets",
            "statusStorageTopic": "connect-status",
        });
        let connector = json!({"class": class, "config": config});

        Self {
            connect,
            worker: resource("KafkaConnect", "claims-connect", worker),
            connector: resource("KafkaConnector", "test", connector),
            config_maps: HashMap::new(),
            has_set_offsets: false,
            flags: vec![format!(
                "--set=http.host=127.0.0.1,http.port={}",
                free_port()
            )],
            pod: None,
            relay: None,
        }
    }

    pub(super) fn has_set_offsets(&self) -> bool {
        self.has_set_offsets
    }

    /// Answers commands for ever.
    pub(super) async fn serve(&mut self, listener: &CommandListener) {
        loop {
            let (stream, _) = listener.socket.accept().await.expect("accept a command");
            let mut stream = BufReader::new(stream);
            let mut segments = (&mut stream).split(0);
            let mut read_word = async || {
                let word = segments.next_segment().await.expect("read a word");
                String::from_utf8(word.expect("another word")).expect("UTF-8")
            };

            let mut words = Vec::new();
            for _ in 0..read_word().await.parse::<usize>().expect("a count") {
                words.push(read_word().await);
            }
            let words: Vec<&str> = words.iter().map(String::as_str).collect();

            let (code, output) = self.run(Path::new(words[0]), &words[1..]).await;
            let response = format!("{code}\n{output}");
            stream.write_all(response.as_bytes()).await.expect("reply");
        }
    }

    /// Returns the exit code and the output of a command.
    async fn run(&mut self, dir: &Path, command: &[&str]) -> (i32, String) {
        match command {
            [
                "kubectl",
                "exec",
                "deployment/outboxd",
                "--",
                "outboxd",
                arguments @ ..,
            ] => {
                let output = self.pod.as_ref().expect("a pod").exec(&arguments.join(" "));
                eprint!("{}", output.stderr);
                return (output.code, output.stdout);
            }
            ["kubectl", "get", arguments @ ..] => return (0, self.get(arguments).await),
            ["kubectl", arguments @ ..] => self.change(dir, arguments).await,
            ["helm", "install", "outboxd", CHART, "--wait", flags @ ..]
            | [
                "helm",
                "upgrade",
                "outboxd",
                CHART,
                "--wait",
                "--reuse-values",
                flags @ ..,
            ] => {
                self.deploy(dir, flags).await;
            }
            ["helm", "uninstall", "outboxd"] => self.pod = None,
            _ => panic!("unknown command: {command:?}"),
        }
        (0, String::new())
    }

    async fn get(&mut self, arguments: &[&str]) -> String {
        match arguments {
            ["kafkaconnect", "claims-connect", "-o", "yaml"] => format!("{:#}", self.worker),
            ["kafkaconnector", "test", "-o", "yaml"] => format!("{:#}", self.connector),
            [
                "kafkaconnector",
                "test",
                "-o",
                r"jsonpath={.metadata.annotations.strimzi\.io/connector-offsets}",
            ] => {
                // The operator acts only after the reader has looked, so the guide must wait for it.
                let annotation =
                    self.connector["metadata"]["annotations"][OFFSETS_ANNOTATION].clone();
                self.reconcile().await;
                annotation.as_str().unwrap_or_default().to_owned()
            }
            _ => panic!("unknown arguments: {arguments:?}"),
        }
    }

    /// Runs a `kubectl` command whose output the guide does not use.
    async fn change(&mut self, dir: &Path, arguments: &[&str]) {
        match arguments {
            [
                "patch",
                "kafkaconnector",
                "test",
                "--type",
                "merge",
                "-p",
                patch,
            ] => {
                let patch: Value = serde_json::from_str(patch).expect("the patch should be JSON");
                for (field, value) in patch["spec"].as_object().expect("a spec") {
                    self.connector["spec"][field] = value.clone();
                }
            }
            ["annotate", "kafkaconnector", "test", annotation] => {
                let (name, value) = annotation.split_once('=').expect("a value");
                self.connector["metadata"]["annotations"][name] = value.into();
            }
            [
                "wait",
                "kafkaconnector",
                "test",
                "--for",
                condition,
                "--timeout",
                _,
            ] => {
                self.reconcile().await;
                self.wait_for_status(condition).await;
            }
            [
                "create",
                "configmap",
                name,
                "--from-file",
                file @ "offsets.json",
            ] => {
                let offsets = std::fs::read_to_string(dir.join(file)).expect(file);
                self.config_maps.insert((*name).to_owned(), offsets);
            }
            ["delete", "configmap", name] => assert!(self.config_maps.remove(*name).is_some()),
            ["rollout", "status", "deployment/outboxd"] => {}
            _ => panic!("unknown arguments: {arguments:?}"),
        }
    }

    /// Applies the state and then the offsets, which Connect accepts only for a stopped connector.
    async fn reconcile(&mut self) {
        let spec = &self.connector["spec"];
        if spec["state"] == "stopped" {
            self.connect.stop_connector().await;
        } else {
            self.connect.connector_request("PUT", "resume", "").await;
        }

        if self.connector["metadata"]["annotations"][OFFSETS_ANNOTATION] == "alter" {
            let name = spec["alterOffsets"]["fromConfigMap"]["name"].as_str();
            let offsets = &self.config_maps[name.expect("the name of a ConfigMap")];
            self.connect
                .connector_request("PATCH", "offsets", offsets)
                .await;
            self.connector["metadata"]["annotations"][OFFSETS_ANNOTATION].take();
            self.has_set_offsets = true;
        }
    }

    /// Waits for a condition on `status.connectorStatus`, which is a copy of Connect's status.
    async fn wait_for_status(&self, condition: &str) {
        let (path, expected) = condition
            .strip_prefix("jsonpath={.status.connectorStatus")
            .and_then(|rest| rest.split_once("}="))
            .expect("a condition on the connector's status");
        let pointer = path.replace(['.', '['], "/").replace(']', "");

        eventually(condition, async || {
            let status = self.connect.connector_request("GET", "status", "").await;
            let status: Value = serde_json::from_str(&status).expect("JSON");
            (status.pointer(&pointer)? == expected).then_some(())
        })
        .await;
    }

    /// Replaces the pod with the one that Helm renders.
    async fn deploy(&mut self, dir: &Path, flags: &[&str]) {
        self.flags.extend(flags.iter().copied().map(str::to_owned));
        let release = Release::render_with_flags(dir, &self.flags).expect("render the chart");
        let pod = Pod::create(&release, &json!({"db": {"password": "postgres"}}));

        if let Some(mut relay) = self.relay.take() {
            assert_eq!(relay.stop().await, 0);
        }
        if !pod.is_idle() {
            self.relay.insert(pod.start()).wait_until_reading().await;
        }
        self.pod = Some(pod);
    }
}
