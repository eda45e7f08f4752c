//! Parses YAML into a tree that records line numbers.
//!
//! serde-saphyr converts a scalar before its caller sees the text and the quoting, which
//! [`YamlSchema`] needs to read `0123` or `on` as each tool does.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use granit_parser::{Event, Parser, ScalarStyle, Span, Tag};

use crate::config::limits::{Limit, MAX_BYTES, MAX_DEPTH, MAX_PARTS};
use crate::config::text::{ENCODING_FIX, INVALID_UTF8, has_invalid_byte, is_invisible};

mod scalar;

pub(super) use scalar::{YamlScalar, YamlSchema};

/// A YAML value and the 1-based line on which it starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct YamlNode {
    pub(super) line: usize,
    pub(super) content: Content,
}

/// The content of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Scalar(YamlScalar),
    List(Vec<YamlNode>),
    Map(Vec<Pair>),
}

impl Default for YamlNode {
    fn default() -> Self {
        Self {
            line: 0,
            content: Content::List(Vec::new()),
        }
    }
}

/// A map entry and the line of its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pair {
    pub(super) line: usize,
    pub(super) key: YamlScalar,
    pub(super) node: YamlNode,
}

/// An error for invalid or unsupported YAML. It never quotes the input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum YamlError {
    Syntax { line: usize, message: String },
    Limit { line: usize, limit: Limit },
    InvalidByte { line: usize },
}

impl std::fmt::Display for YamlError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Syntax { line, message } => write!(f, "line {line}: {message}"),
            Self::Limit { line, limit } => write!(f, "line {line}: {limit}"),
            Self::InvalidByte { line } => write!(f, "line {line}: {INVALID_UTF8}; {ENCODING_FIX}"),
        }
    }
}

/// Parses all non-empty documents in the text.
pub(super) fn documents(text: &str) -> Result<Vec<YamlNode>, YamlError> {
    let mut builder = Builder::default();
    for event in Parser::new_from_str(text) {
        // Stop at the first error, because the parser would repeat it indefinitely.
        let (event, span) = event.map_err(|error| YamlError::Syntax {
            line: error.marker().line(),
            message: format!("the text is not valid YAML ({})", error.info()),
        })?;
        builder.handle_event(event, span)?;
    }
    Ok(builder.documents)
}

impl YamlNode {
    /// Returns the value of `key`. The last duplicate wins.
    pub(super) fn get(&self, key: &str) -> Option<&YamlNode> {
        let pair = self.pairs().iter().rfind(|pair| pair.key.text() == key);
        pair.map(|pair| &pair.node)
    }

    /// Returns the value at a path of nested keys.
    pub(super) fn at(&self, path: &[&str]) -> Option<&YamlNode> {
        path.iter().try_fold(self, |node, key| node.get(key))
    }

    /// Returns the entries of a map, or an empty slice for any other node.
    pub(super) fn pairs(&self) -> &[Pair] {
        match &self.content {
            Content::Map(pairs) => pairs,
            _ => &[],
        }
    }

    /// Returns the items of a list, or an empty slice for any other node.
    pub(super) fn items(&self) -> &[YamlNode] {
        match &self.content {
            Content::List(items) => items,
            _ => &[],
        }
    }

    pub(super) fn scalar(&self) -> Option<&YamlScalar> {
        match &self.content {
            Content::Scalar(scalar) => Some(scalar),
            _ => None,
        }
    }

    /// Returns the literal text of a non-empty scalar.
    pub(super) fn text(&self) -> Option<&str> {
        let text = self.scalar()?.text();
        (!text.is_empty()).then_some(text)
    }

    /// Returns whether the node is a map or a list.
    pub(super) fn is_nested(&self) -> bool {
        self.scalar().is_none()
    }

    fn size(&self) -> Size {
        let mut size = Size::of(self.scalar().map_or("", YamlScalar::text));
        let keys = self.pairs().iter().map(|pair| Size::of(pair.key.text()));
        let values = self
            .pairs()
            .iter()
            .map(|pair| &pair.node)
            .chain(self.items());
        for child in keys.chain(values.map(Self::size)) {
            size.values += child.values;
            size.bytes += child.bytes;
            size.depth = size.depth.max(child.depth + 1);
        }
        size
    }
}

/// The size of a tree.
#[derive(Default, Clone, Copy)]
struct Size {
    values: usize,
    bytes: usize,
    depth: usize,
}

impl Size {
    /// Returns the size of a single value.
    const fn of(text: &str) -> Self {
        Self {
            values: 1,
            bytes: text.len(),
            depth: 0,
        }
    }
}

/// Builds documents from parser events.
#[derive(Default)]
struct Builder {
    documents: Vec<YamlNode>,
    /// The stack of unfinished maps and lists.
    open: Vec<OpenCollection>,
    /// The anchored nodes, by anchor ID.
    anchors: HashMap<usize, YamlNode>,
    /// The total size, including each copy that an anchor or an alias makes.
    size: Size,
}

/// An unfinished map or list.
struct OpenCollection {
    node: YamlNode,
    anchor: usize,
    /// A map key whose value has not been read yet.
    key: Option<(usize, YamlScalar)>,
}

impl Builder {
    fn handle_event(&mut self, event: Event<'_>, span: Span) -> Result<(), YamlError> {
        let line = span.start.line();
        match event {
            Event::Scalar {
                value,
                style,
                anchor_id,
                tag,
                ..
            } => {
                self.count(Size::of(&value), line)?;
                let scalar = scalar(value, style, tag.as_deref());
                // An invalid byte can move a key to a level that nothing reads. A block may be a
                // file with comments of its own, so its properties are checked once they are read.
                if !scalar.is_block() && has_invalid_byte(scalar.text()) {
                    return Err(YamlError::InvalidByte { line });
                }
                let content = Content::Scalar(scalar);
                self.complete(YamlNode { line, content }, anchor_id)
            }
            Event::Alias { anchor_id, .. } => {
                let node = self.anchors.get(&anchor_id).cloned();
                // An anchor is not defined until its node is complete.
                let node = node.ok_or_else(|| YamlError::Syntax {
                    line,
                    message: "an alias refers to a value that contains it".to_owned(),
                })?;
                self.count(node.size(), line)?;
                self.complete(node, 0)
            }
            Event::SequenceStart { anchor_id, .. } => {
                self.open(line, Content::List(Vec::new()), anchor_id)
            }
            Event::MappingStart { anchor_id, .. } => {
                self.open(line, Content::Map(Vec::new()), anchor_id)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => match self.open.pop() {
                Some(OpenCollection {
                    mut node, anchor, ..
                }) => {
                    merge(&mut node);
                    self.complete(node, anchor)
                }
                None => Ok(()),
            },
            Event::DocumentStart { .. } => {
                self.anchors.clear();
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn open(&mut self, line: usize, content: Content, anchor: usize) -> Result<(), YamlError> {
        self.count(Size::of(""), line)?;
        self.open.push(OpenCollection {
            node: YamlNode { line, content },
            anchor,
            key: None,
        });
        Ok(())
    }

    /// Adds a tree inside the open collections to the total size.
    fn count(&mut self, size: Size, line: usize) -> Result<(), YamlError> {
        self.size.values += size.values;
        self.size.bytes += size.bytes;
        let limit = if self.open.len() + size.depth > MAX_DEPTH {
            Limit::Depth
        } else if self.size.values > MAX_PARTS {
            Limit::Values
        } else if self.size.bytes > MAX_BYTES {
            Limit::Expansion
        } else {
            return Ok(());
        };
        Err(YamlError::Limit { line, limit })
    }

    fn complete(&mut self, node: YamlNode, anchor: usize) -> Result<(), YamlError> {
        let line = node.line;
        if anchor != 0 {
            self.count(node.size(), line)?;
            self.anchors.insert(anchor, node.clone());
        }
        let Some(parent) = self.open.last_mut() else {
            let is_null = |scalar: &YamlScalar| scalar.read(YamlSchema::Quarkus).is_none();
            if !node.scalar().is_some_and(is_null) {
                self.documents.push(node);
            }
            return Ok(());
        };
        match &mut parent.node.content {
            Content::Map(pairs) => match (parent.key.take(), node.content) {
                (Some((line, key)), content) => pairs.push(Pair {
                    line,
                    key,
                    node: YamlNode {
                        line: node.line,
                        content,
                    },
                }),
                // As indentation, such a character silently moves the key to another level.
                (None, Content::Scalar(key))
                    if key.text().starts_with(is_invisible)
                        || key.text().ends_with(is_invisible) =>
                {
                    let message = "a key starts or ends with an invisible character".to_owned();
                    return Err(YamlError::Syntax { line, message });
                }
                (None, Content::Scalar(key)) => parent.key = Some((line, key)),
                // For example {{ .Values.name }}, which is reported as a template instead.
                (None, _) => {
                    let message = "found a map or a list where a key is expected".to_owned();
                    return Err(YamlError::Syntax { line, message });
                }
            },
            Content::List(items) => items.push(node),
            Content::Scalar(_) => {}
        }
        Ok(())
    }
}

fn scalar(text: Cow<'_, str>, style: ScalarStyle, tag: Option<&Tag>) -> YamlScalar {
    let is_text = tag.is_some_and(|tag| tag.is_yaml_core_schema_tag("str"));
    match style {
        ScalarStyle::Plain { .. } if !is_text => YamlScalar::plain(text),
        ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. } => YamlScalar::block(text),
        _ => YamlScalar::quoted(text),
    }
}

/// Resolves `<<` merge keys by appending the referenced maps' entries after the map's own.
fn merge(node: &mut YamlNode) {
    let Content::Map(pairs) = &mut node.content else {
        return;
    };
    let is_merge = |pair: &Pair| pair.key.is_merge() && pair.node.is_nested();
    let merges: Vec<Pair> = pairs.extract_if(.., |pair| is_merge(pair)).collect();
    if merges.is_empty() {
        return;
    }
    let mut keys: HashSet<String> = pairs.iter().map(|it| it.key.text().to_owned()).collect();
    for Pair { node, .. } in merges {
        let maps = match node.content {
            Content::List(maps) => maps,
            content => vec![YamlNode { content, ..node }],
        };
        for map in maps {
            for pair in map.pairs() {
                if keys.insert(pair.key.text().to_owned()) {
                    pairs.push(pair.clone());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
