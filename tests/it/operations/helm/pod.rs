//! Runs a release's container as a local process, with its volumes in a temporary directory.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::{Release, items, text};
use crate::support::outboxd::{CommandOutput, Outboxd};
use crate::support::services::scratch_dir;

pub(super) struct Pod {
    container: Value,
    root: PathBuf,
    environment: Vec<(String, String)>,
}

impl Pod {
    /// Writes the volumes and resolves the environment. `existing` has the data of the Secrets and
    /// ConfigMaps that the user creates, by name.
    pub(super) fn create(release: &Release, existing: &Value) -> Self {
        let mut pod = Self {
            container: release.container().clone(),
            root: scratch_dir("pod"),
            environment: Vec::new(),
        };
        for mount in items(&pod.container["volumeMounts"]) {
            let mut volumes = items(&release.pod()["spec"]["volumes"]).iter();
            let volume = volumes.find(|volume| volume["name"] == mount["name"]);
            let volume = volume.expect("every mount should have a volume");
            let data = match volume["configMap"]["name"].as_str() {
                Some(name) => match release.find("ConfigMap", name) {
                    Some(config_map) => &config_map["data"],
                    None => &existing[name],
                },
                None => &existing[text(&volume["secret"]["secretName"])],
            };
            let dir = PathBuf::from(pod.relocate(text(&mount["mountPath"])));
            std::fs::create_dir_all(&dir).expect("create the mount point");
            for (file, content) in data.as_object().expect("the volume's source should exist") {
                std::fs::write(dir.join(file), pod.relocate(text(content))).expect("write a file");
            }
        }
        let pod_ip = Value::from("127.0.0.1");
        for variable in items(&pod.container["env"]) {
            let value = match variable["valueFrom"].get("secretKeyRef") {
                Some(secret) => &existing[text(&secret["name"])][text(&secret["key"])],
                None if variable["valueFrom"]["fieldRef"]["fieldPath"] == "status.podIP" => &pod_ip,
                None => &variable["value"],
            };
            let value = pod.relocate(text(value));
            pod.environment
                .push((text(&variable["name"]).to_owned(), value));
        }
        pod
    }

    /// Replaces the container's mount points in `content` with their temporary directories.
    fn relocate(&self, content: &str) -> String {
        let mounts = items(&self.container["volumeMounts"]).iter();
        mounts.fold(content.to_owned(), |content, mount| {
            let path = text(&mount["mountPath"]);
            content.replace(path, &format!("{}{path}", self.root.display()))
        })
    }

    fn command<'a>(&self, arguments: impl Iterator<Item = &'a str>) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
        command.args(arguments.map(|argument| self.relocate(argument)));
        command.env_clear().envs(self.environment.iter().cloned());
        command.current_dir(&self.root).stdin(Stdio::null());
        command
    }

    pub(super) fn start(&self) -> Outboxd {
        let arguments = items(&self.container["args"]).iter().map(text);
        Outboxd::spawn(&mut self.command(arguments), &self.root)
    }

    /// Runs outboxd like `kubectl exec`. No argument may contain a space.
    pub(super) fn exec(&self, arguments: &str) -> CommandOutput {
        let arguments = arguments.split(' ').map(|word| word.trim_matches('\''));
        CommandOutput::from_output(self.command(arguments).output().expect("run outboxd"))
    }

    /// Returns the address and path that a probe, such as `readinessProbe`, requests.
    pub(super) fn probe_target(&self, probe: &str) -> (String, &str) {
        let request = &self.container[probe]["httpGet"];
        let mut ports = items(&self.container["ports"]).iter();
        let port = ports.find(|port| port["name"] == request["port"]);
        let port = &port.expect("the probe's port should exist")["containerPort"];
        (format!("127.0.0.1:{port}"), text(&request["path"]))
    }
}
