//! Collects the definitions of each service from a Compose file and the files that it refers to.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use super::interpolation::Interpolation;
use crate::config::forms::document::{CandidateFile, Diagnostic};
use crate::config::forms::text;
use crate::config::forms::yaml::{self, YamlNode};

/// The limits on a chain of `extends` and on the files of a project, well above any real one.
const MAX_EXTENDS: usize = 16;
const MAX_FILES: usize = 100;

/// The names that make Compose look for an override file.
const DEFAULT_STEMS: [&str; 2] = ["compose", "docker-compose"];

/// One file of a project.
pub(super) struct ComposeFile {
    /// The path, or `None` for the file being read.
    pub(super) name: Option<Arc<str>>,
    /// The directory to which the file's paths are relative.
    pub(super) directory: PathBuf,
    root: YamlNode,
    /// The index of each service in `services`.
    index: HashMap<String, usize>,
    /// Whether a `!reset` or `!override` tag may remove settings. The parser drops such tags.
    has_merge_tags: bool,
}

/// A service's entry in one file.
#[derive(Clone)]
pub(super) struct Definition {
    pub(super) file: Rc<ComposeFile>,
    index: usize,
}

/// A service, with its definitions in increasing order of precedence.
pub(super) struct Service {
    pub(super) name: String,
    /// The line in the file being read, or 0.
    pub(super) line: usize,
    pub(super) definitions: Vec<Definition>,
    /// The reason that a definition is missing.
    pub(super) unread: Option<Diagnostic>,
    /// Whether a definition may remove settings of an earlier one.
    pub(super) has_merge_tags: bool,
}

/// A Compose project.
pub(super) struct Project<'a> {
    interpolation: &'a Interpolation<'a>,
    files: RefCell<BTreeMap<PathBuf, Result<Rc<ComposeFile>, String>>>,
}

impl ComposeFile {
    fn new(root: YamlNode, text: &str, path: &Path, name: Option<Arc<str>>) -> Rc<Self> {
        let services = root
            .get("services")
            .map(YamlNode::pairs)
            .unwrap_or_default();
        let names = services.iter().map(|pair| pair.key.text().to_owned());
        let has_merge_tag = |line: &str| {
            let is_unrelated = ["#", "ports", "depends_on", "networks", "healthcheck"]
                .iter()
                .any(|prefix| line.trim_start().starts_with(prefix));
            (line.contains("!reset") || line.contains("!override")) && !is_unrelated
        };
        Rc::new(Self {
            name,
            directory: path.parent().unwrap_or(Path::new("")).to_owned(),
            index: names.zip(0..).collect(),
            has_merge_tags: text.lines().any(has_merge_tag),
            root,
        })
    }

    fn services(&self) -> &[yaml::Pair] {
        let services = self.root.get("services");
        services.map(YamlNode::pairs).unwrap_or_default()
    }

    /// Returns an entry of the top-level `configs`.
    pub(super) fn config(&self, name: &str) -> Option<&YamlNode> {
        self.root.at(&["configs", name])
    }
}

impl Definition {
    pub(super) fn get(&self, key: &str) -> Option<&YamlNode> {
        self.file.services().get(self.index)?.node.get(key)
    }
}

impl Service {
    /// Returns the value of a key that later definitions replace, and the file that sets it.
    pub(super) fn last(&self, key: &str) -> Option<(&YamlNode, &ComposeFile)> {
        let mut definitions = self.definitions.iter().rev();
        definitions.find_map(|definition| Some((definition.get(key)?, &*definition.file)))
    }

    /// Iterates over the items of a key that accumulates. A single value counts as one item.
    pub(super) fn all(&self, key: &str) -> impl Iterator<Item = (&YamlNode, &ComposeFile)> {
        self.definitions.iter().flat_map(move |definition| {
            let items = definition.get(key).map(as_list).unwrap_or_default();
            items.iter().map(|item| (item, &*definition.file))
        })
    }
}

fn as_list(node: &YamlNode) -> &[YamlNode] {
    match node.items() {
        [] => std::slice::from_ref(node),
        items => items,
    }
}

impl<'a> Project<'a> {
    pub(super) fn new(interpolation: &'a Interpolation<'a>) -> Self {
        Self {
            interpolation,
            files: RefCell::default(),
        }
    }

    /// Returns the services of the file, of the files that it includes, and of its override file.
    /// Adds a warning for each of these files that cannot be read.
    pub(super) fn services(
        &self,
        root: &YamlNode,
        input: &CandidateFile<'_>,
        warnings: &mut Vec<Diagnostic>,
    ) -> Vec<Service> {
        let mut files = Vec::new();
        let main = ComposeFile::new(root.clone(), input.text, input.path, None);
        self.add_with_includes(main, &mut files, warnings);
        let mut unread = None;
        match find_override(input.path).map(|path| self.load(&path)) {
            Some(Ok(file)) => self.add_with_includes(file, &mut files, warnings),
            Some(Err(message)) => unread = Some(Diagnostic::new(0, message, "correct that file")),
            None => {}
        }
        let mut services: Vec<Service> = Vec::new();
        let mut positions = HashMap::new();
        for file in &files {
            for (index, pair) in file.services().iter().enumerate() {
                let position = *positions.entry(pair.key.text()).or_insert(services.len());
                if position == services.len() {
                    services.push(Service {
                        name: pair.key.text().to_owned(),
                        line: 0,
                        definitions: Vec::new(),
                        unread: unread.clone(),
                        has_merge_tags: false,
                    });
                }
                if let Some(service) = services.get_mut(position) {
                    if file.name.is_none() {
                        service.line = pair.line;
                    }
                    let file = Rc::clone(file);
                    self.add_definition(service, Definition { file, index }, 0);
                }
            }
        }
        services
    }

    fn add_with_includes(
        &self,
        file: Rc<ComposeFile>,
        files: &mut Vec<Rc<ComposeFile>>,
        warnings: &mut Vec<Diagnostic>,
    ) {
        let includes = file.root.get("include").map(YamlNode::items);
        let includes = includes.unwrap_or_default().iter();
        for node in includes.flat_map(|item| as_list(item.get("path").unwrap_or(item))) {
            let Some(path) = self.resolve(node, &file) else {
                continue;
            };
            if self.files.borrow().contains_key(&path) {
                continue;
            }
            match self.load(&path) {
                Ok(included) => self.add_with_includes(included, files, warnings),
                Err(message) => warnings.push(Diagnostic::new(0, message, AVAILABLE_FIX)),
            }
        }
        files.push(file);
    }

    /// Adds a definition after those that it extends.
    fn add_definition(&self, service: &mut Service, definition: Definition, depth: usize) {
        if let Some(extends) = definition.get("extends") {
            match self.find_base(extends, &definition.file, depth) {
                Ok(base) => self.add_definition(service, base, depth + 1),
                Err(message) => {
                    service.unread = Some(Diagnostic::new(service.line, message, AVAILABLE_FIX));
                }
            }
        }
        service.has_merge_tags |= definition.file.has_merge_tags && !service.definitions.is_empty();
        service.definitions.push(definition);
    }

    fn find_base(
        &self,
        extends: &YamlNode,
        file: &Rc<ComposeFile>,
        depth: usize,
    ) -> Result<Definition, String> {
        if depth == MAX_EXTENDS {
            return Err(format!(
                "extends is circular or more than {MAX_EXTENDS} levels deep"
            ));
        }
        let file = match extends.get("file").and_then(|it| self.resolve(it, file)) {
            Some(path) => self.load(&path)?,
            None => Rc::clone(file),
        };
        let name = extends.get("service").unwrap_or(extends).text();
        let name = name.unwrap_or_default();
        match file.index.get(name) {
            Some(&index) => Ok(Definition { file, index }),
            None => Err(format!("the extended service {name} does not exist")),
        }
    }

    fn resolve(&self, path: &YamlNode, file: &ComposeFile) -> Option<PathBuf> {
        let raw = path.text()?;
        let text = self.interpolation.text(raw, path.line);
        Some(file.directory.join(text.as_deref().unwrap_or(raw)))
    }

    fn load(&self, path: &Path) -> Result<Rc<ComposeFile>, String> {
        let mut files = self.files.borrow_mut();
        if files.len() >= MAX_FILES && !files.contains_key(path) {
            return Err(format!("the project has more than {MAX_FILES} files"));
        }
        let load = || {
            let text = read_text(path)?;
            let name = path.to_string_lossy();
            let documents = yaml::documents(&text);
            let documents = documents.map_err(|it| format!("{name}, {it}"))?;
            let root = documents.into_iter().next().unwrap_or_default();
            Ok(ComposeFile::new(root, &text, path, Some(name.into())))
        };
        files.entry(path.to_owned()).or_insert_with(load).clone()
    }
}

/// The fix for a file that a Compose file refers to, but that cannot be read.
pub(super) const AVAILABLE_FIX: &str = "make the file available at that path";

/// Reads a regular file that a Compose file refers to. The error names the file.
pub(super) fn read_text(path: &Path) -> Result<String, String> {
    let name = path.display();
    if !path.is_file() {
        return Err(format!("the file {name} does not exist"));
    }
    text::read_file(path).map_err(|error| format!("{name}: {}", error.message))
}

/// Returns the override file that Compose merges into a file with a default name.
fn find_override(path: &Path) -> Option<PathBuf> {
    let stem = path.file_stem()?.to_str()?;
    let mut paths = ["yml", "yaml"]
        .into_iter()
        .map(|extension| path.with_file_name(format!("{stem}.override.{extension}")));
    paths.find(|path| DEFAULT_STEMS.contains(&stem) && path.is_file())
}
