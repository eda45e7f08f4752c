//! Finds what configures a service apart from its variables: its build, command and mounted files.
//!
//! Commands and Dockerfiles are never interpreted. If one sets the converters, they are unknown.

use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use fancy_regex::Regex;

use super::interpolation::Interpolation;
use super::service::{AVAILABLE_FIX, ComposeFile, Service, read_text};
use crate::config::forms::container::{ContainerDefinition, UnreadEffect};
use crate::config::forms::document::{Diagnostic, RawProperty};
use crate::config::forms::properties;
use crate::config::forms::variables::image::{self, Family};
use crate::config::forms::yaml::YamlNode;

/// The file to which the entry point of Debezium's Connect image adds the variables.
const DEBEZIUM_WORKER_FILE: &str = "/kafka/config/connect-distributed.properties";
/// The file that Confluent's images generate from the variables.
const CONFLUENT_WORKER_FILE: &str = "/etc/kafka-connect/kafka-connect.properties";
/// The configuration file in the image of Debezium Server 3, and in earlier ones.
const SERVER_FILES: [&str; 2] = [
    "/debezium/config/application.properties",
    "/debezium/conf/application.properties",
];
const WORKER_FILE_FIX: &str = "pass the worker's properties file with --worker";

/// Matches a variable or property that is set to configure a converter. Connector JSON has no `=`.
static CONVERTER_ASSIGNMENT: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?:KEY|VALUE|HEADER)_CONVERTER\w*[= ]|(?:key|value|header)\.converter[\w.]*=";
    Regex::new(pattern).expect("the pattern is valid")
});

/// The files and commands of one service.
pub(super) struct Launch<'a> {
    pub(super) service: &'a Service,
    pub(super) interpolation: &'a Interpolation<'a>,
}

/// The origin of a file in a container.
enum Mount {
    File(PathBuf),
    /// A file in a mounted directory.
    InDirectory(PathBuf),
    /// The `content` of an entry in `configs`, and its line.
    Inline(String, usize),
}

impl Mount {
    fn is_absent_from_directory(&self) -> bool {
        matches!(self, Self::InDirectory(path) if !path.exists() && path.parent().is_some_and(Path::is_dir))
    }
}

impl Launch<'_> {
    /// Adds the image, and the settings that do not come from variables.
    pub(super) fn apply(&self, container: &mut ContainerDefinition) {
        let image = self.service.last("image");
        container.image = image.and_then(|(image, _)| self.text(image));
        let dockerfile = self.read_dockerfile().unwrap_or_default();
        if let Some(base) = base_image(&dockerfile) {
            container.image = Some(base.to_owned());
        }
        let image = container.image.as_deref().map(image::repository);
        if image.is_some_and(|image| image.ends_with("debezium/server")) {
            let mount = SERVER_FILES.iter().find_map(|path| self.find_mount(path));
            return self.read_properties(mount, container);
        }
        let command = self.read_command();
        let is_custom = Family::of_container(container).is_empty();
        let built_in_file = find_worker_file(&dockerfile).filter(|_| is_custom);
        if let Some(path) = find_worker_file(&command).or(built_in_file) {
            self.apply_worker_file(path, &command, container);
        } else if Family::of_container(container).contains(&Family::Debezium) {
            // The entry point copies the image's own file into a directory that has none.
            let mount = self.find_mount(DEBEZIUM_WORKER_FILE);
            self.read_properties(mount.filter(|it| !it.is_absent_from_directory()), container);
        }
        if sets_converters(&command) {
            container.discard_settings(self.cause("its command sets converter options"));
        } else if sets_converters(&dockerfile) {
            let cause = self.cause("its Dockerfile configures the worker");
            container.set_unread(cause, UnreadEffect::SetsConverters);
        } else if dockerfile.contains("connect-distributed.prop") {
            let cause = self.cause("its Dockerfile may configure the worker");
            container.unread.get_or_insert(cause);
        }
    }

    /// Applies the file with which a command starts Kafka Connect, which reads no variables.
    fn apply_worker_file(&self, path: &str, command: &str, container: &mut ContainerDefinition) {
        container.runs_connect = true;
        let mount = self.find_mount(path);
        if mount.is_none() && path == CONFLUENT_WORKER_FILE {
            return;
        }
        if mount.is_none() {
            let reason = format!("it starts Kafka Connect with {path}, which is not mounted");
            match container.has_custom_variables() {
                true => container.set_unread(self.cause(&reason), UnreadEffect::MayReplace),
                false => container.discard_settings(self.cause(&reason)),
            }
        } else if command.matches(path).count() > 1 {
            container.discard_settings(self.cause(&format!("its command may change {path}")));
        } else {
            container.variables.clear();
            container.is_file_only = true;
            self.read_properties(mount, container);
        }
    }

    fn cause(&self, reason: &str) -> Diagnostic {
        let Service { name, line, .. } = self.service;
        let message = format!("the settings of service {name} cannot be read: {reason}");
        Diagnostic::new(*line, message, WORKER_FILE_FIX)
    }

    fn read_properties(&self, mount: Option<Mount>, container: &mut ContainerDefinition) {
        let (text, file, offset) = match mount {
            Some(Mount::File(path) | Mount::InDirectory(path)) => {
                let name: Arc<str> = path.to_string_lossy().into();
                (read_text(&path), Some(name), 0)
            }
            Some(Mount::Inline(text, line)) => (Ok(text), None, line),
            None => return,
        };
        match text.and_then(|text| properties::parse(&text).map_err(|error| error.to_string())) {
            Ok(properties) => {
                let properties = properties.into_iter().map(|it| RawProperty {
                    file: file.clone(),
                    ..RawProperty::text(it.key, it.value, offset + it.line)
                });
                container.mounted = properties.collect();
            }
            Err(message) => {
                let effect = match container.is_file_only {
                    true => UnreadEffect::SetsConverters,
                    false => UnreadEffect::MayAdd,
                };
                let cause = Diagnostic::new(self.service.line, message, AVAILABLE_FIX);
                container.set_unread(cause, effect);
            }
        }
    }

    /// Returns the entry point and the command, followed by the mounted scripts that they run.
    fn read_command(&self) -> String {
        let keys = ["entrypoint", "command"].into_iter();
        let nodes = keys.filter_map(|key| Some(self.service.last(key)?.0));
        let nodes = nodes.flat_map(|node| std::iter::once(node).chain(node.items()));
        let parts: Vec<String> = nodes.filter_map(|node| self.text(node)).collect();
        let command = parts.join(" ");
        let scripts = split_words(&command).filter(|word| word.ends_with(".sh"));
        let scripts = scripts
            .take(10)
            .filter_map(|path| match self.find_mount(path)? {
                Mount::File(path) | Mount::InDirectory(path) => read_text(&path).ok(),
                Mount::Inline(text, _) => Some(text),
            });
        let scripts: Vec<String> = scripts.collect();
        strip_comments(&format!("{command}\n{}", scripts.join("\n")))
    }

    fn read_dockerfile(&self) -> Option<String> {
        let (build, file) = self.service.last("build")?;
        let field = |key| self.text(build.get(key)?);
        let text = field("dockerfile_inline").or_else(|| {
            let context = field("context").or_else(|| self.text(build));
            let name = field("dockerfile").unwrap_or_else(|| "Dockerfile".to_owned());
            read_text(&file.directory.join(context.unwrap_or_default()).join(name)).ok()
        });
        Some(strip_comments(&text?))
    }

    /// Returns the origin of a path in the container. The most specific mount wins, and a relative
    /// path matches any directory.
    fn find_mount(&self, path: &str) -> Option<Mount> {
        let path = Path::new(path.trim_start_matches("./"));
        let is_same =
            |target: &Path| target == path || path.is_relative() && target.ends_with(path);
        let config = self.service.all("configs").find_map(|(config, file)| {
            let name = config.get("source").unwrap_or(config).text()?;
            let target = config.get("target").and_then(|it| self.text(it));
            let target = target.unwrap_or_else(|| format!("/{name}"));
            is_same(Path::new(&target)).then(|| self.find_config(name, file))?
        });
        let volumes = self.service.all("volumes").filter_map(|(volume, file)| {
            let (source, target) = self.split_volume(volume)?;
            let source = file.directory.join(source.trim_start_matches("./"));
            let source = match is_same(Path::new(&target)) {
                true => Mount::File(source),
                false => Mount::InDirectory(source.join(path.strip_prefix(&target).ok()?)),
            };
            Some((target.len(), source))
        });
        let volume = volumes.max_by_key(|(length, _)| *length);
        config.or(volume.map(|(_, mount)| mount))
    }

    fn find_config(&self, name: &str, file: &ComposeFile) -> Option<Mount> {
        let config = file.config(name)?;
        match config.get("content") {
            Some(content) => Some(Mount::Inline(self.text(content)?, config.line)),
            None => Some(Mount::File(
                file.directory.join(self.text(config.get("file")?)?),
            )),
        }
    }

    /// Returns the source and target of a bind mount, or `None` for a named volume.
    fn split_volume(&self, volume: &YamlNode) -> Option<(String, String)> {
        if let Some(target) = volume.get("target") {
            let is_bind = volume.get("type").and_then(YamlNode::text) == Some("bind");
            let source = self.text(volume.get("source")?).filter(|_| is_bind)?;
            return Some((source, self.text(target)?));
        }
        // Outside a shell, `PWD` is not set, or is not the directory of the project.
        let raw = volume.text()?.replace("${PWD}", ".").replace("$PWD", ".");
        let text = self.interpolation.text(&raw, volume.line).ok()?;
        let mut parts = text.split(':').map(str::to_owned);
        let source = parts.next().filter(|it| it.starts_with(['.', '/', '~']))?;
        Some((source, parts.next()?))
    }

    fn text(&self, node: &YamlNode) -> Option<String> {
        let raw = node.text()?;
        let text = self.interpolation.text(raw, node.line);
        Some(text.unwrap_or_else(|_| raw.to_owned()))
    }
}

fn strip_comments(text: &str) -> String {
    let lines = text.lines();
    let lines = lines.filter(|line| !line.trim_start().starts_with('#'));
    lines.collect::<Vec<_>>().join("\n")
}

fn split_words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| c.is_whitespace() || "\"',;&|[]\\".contains(c));
    words.filter(|word| !word.is_empty())
}

fn sets_converters(text: &str) -> bool {
    CONVERTER_ASSIGNMENT.is_match(text).unwrap_or(true)
}

/// Returns the worker file in a command that starts Kafka Connect.
fn find_worker_file(command: &str) -> Option<&str> {
    let is_launcher = |word: &str| {
        let name = word.rsplit('/').next().unwrap_or(word);
        ["connect-distributed", "connect-standalone"].contains(&name.trim_end_matches(".sh"))
    };
    let mut words = split_words(command).skip_while(|word| !is_launcher(word));
    words.find(|word| !is_launcher(word) && !word.starts_with('-'))
}

/// Returns the image of a Dockerfile's last stage, unless an argument or another stage names it.
fn base_image(dockerfile: &str) -> Option<&str> {
    let image = dockerfile.lines().rev().find_map(|line| {
        let mut words = line.split_whitespace();
        words.next().filter(|it| it.eq_ignore_ascii_case("from"))?;
        words.find(|word| !word.starts_with("--"))
    });
    image.filter(|image| image.contains('/'))
}
