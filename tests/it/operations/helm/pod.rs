//! Runs a release's container as a local process, with its volumes in a temporary directory.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use super::{Release, items, text};
use crate::support::outboxd::{CommandOutput, Outboxd};
use crate::support::services::scratch_dir;

pub struct Pod {
    container: Value,
    volumes: Value,
    root: PathBuf,
    environment: Vec<(String, String)>,
}

impl Pod {
    /// Writes the volumes and resolves the environment. `existing` has the data of the Secrets and
    /// ConfigMaps that the user creates, by name.
    pub fn create(release: &Release, existing: &Value) -> Self {
        let mut pod = Self {
            container: release.container().clone(),
            volumes: release.pod()["spec"]["volumes"].clone(),
            root: scratch_dir("pod"),
            environment: Vec::new(),
        };
        for mount in items(&pod.container["volumeMounts"]) {
            let volume = pod.volume_of(mount);
            let data = match volume["configMap"]["name"].as_str() {
                Some(name) => match release.find("ConfigMap", name) {
                    Some(config_map) => &config_map["data"],
                    None => &existing[name],
                },
                None => &existing[text(&volume["secret"]["secretName"])],
            };
            pod.write_volume(mount, data);
        }

        // The default directory of Strimzi's provider is in no file that could be relocated.
        let secrets = format!("{}/run/outboxd/secrets", pod.root.display());
        pod.environment
            .push(("OUTBOXD_SECRETS_DIR".to_owned(), secrets));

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

    /// Gives every volume of a Secret new data.
    pub(super) fn update_secret(&self, name: &str, data: &Value) {
        for mount in items(&self.container["volumeMounts"]) {
            if self.volume_of(mount)["secret"]["secretName"] == name {
                self.write_volume(mount, data);
            }
        }
    }

    fn volume_of(&self, mount: &Value) -> &Value {
        let mut volumes = items(&self.volumes).iter();
        let volume = volumes.find(|volume| volume["name"] == mount["name"]);
        volume.expect("every mount should have a volume")
    }

    /// Writes a volume like the kubelet: each key is a link into `..data`, which is replaced at once.
    fn write_volume(&self, mount: &Value, data: &Value) {
        assert!(mount["subPath"].is_null(), "a subPath is never updated");
        let files = data.as_object().expect("the volume's source should exist");
        let version = scratch_dir("volume");
        for (file, content) in files {
            std::fs::write(version.join(file), self.relocate(text(content))).expect("write a file");
        }

        let dir = PathBuf::from(self.relocate(text(&mount["mountPath"])));
        std::fs::create_dir_all(&dir).expect("create the mount point");
        symlink(version, dir.join("..data_tmp")).expect("link the new data");
        std::fs::rename(dir.join("..data_tmp"), dir.join("..data")).expect("replace the data");

        for file in files.keys().filter(|file| !dir.join(file).exists()) {
            symlink(Path::new("..data").join(file), dir.join(file)).expect("link a key");
        }
        for entry in std::fs::read_dir(&dir).expect("list the volume").flatten() {
            if !entry.path().exists() {
                std::fs::remove_file(entry.path()).expect("remove an old key");
            }
        }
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

    /// Returns whether the container runs something other than outboxd.
    pub fn is_idle(&self) -> bool {
        !self.container["command"].is_null()
    }

    pub fn start(&self) -> Outboxd {
        let arguments = items(&self.container["args"]).iter().map(text);
        Outboxd::spawn(&mut self.command(arguments), &self.root)
    }

    /// Runs outboxd like `kubectl exec`. No argument may contain a space.
    pub fn exec(&self, arguments: &str) -> CommandOutput {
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
