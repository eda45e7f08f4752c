//! Takes JSON objects and arrays apart, and derives each of their members.

use std::borrow::Cow;

use super::{Json, member};
use crate::convert::comparison::json;
use crate::infer::dialect::SqlFlavour;
use crate::infer::records::reference::Reference;
use crate::infer::records::remarks::Remarks;
use crate::infer::records::sample::RecordSample;
use crate::infer::records::sql;
use crate::infer::records::target::{ExpressionUse, Target};
use crate::model::JsonPath;

/// The most members that `jsonb_build_object` takes. An envelope has far fewer.
const MAX_MEMBERS: usize = 50;

/// An object or an array, whose elements are named by their indexes.
struct Container<'j> {
    text: &'j str,
    members: Vec<(Cow<'j, str>, &'j str)>,
}

/// A member and its source.
struct Derived<'n> {
    name: &'n str,
    json: Json,
    /// Whether some records omit it.
    is_optional: bool,
}

impl<'j> Container<'j> {
    fn parse(json: &'j [u8]) -> Option<Self> {
        let value = JsonPath::default().find(json).ok()??;
        let mut members = Vec::new();
        if value.is_array() {
            let elements = value.elements().ok()?.enumerate();
            members
                .extend(elements.map(|(index, it)| (Cow::from(index.to_string()), it.as_json())));
        } else {
            value
                .for_each_member(|name, it| members.push((name, it.as_json())))
                .ok()?;
        }
        let text = value.as_json();
        Some(Self { text, members })
    }

    fn is_array(&self) -> bool {
        self.text.starts_with('[')
    }

    fn get(&self, name: &str) -> Option<&'j str> {
        let member = self.members.iter().find(|(it, _)| it == name);
        member.map(|(_, value)| *value)
    }

    fn has(&self, name: &str, value: &str) -> bool {
        let is_same = |it: &str| it == value || json::is_equal(it.as_bytes(), value.as_bytes());
        self.get(name).is_some_and(is_same)
    }

    /// Replaces the values, and keeps the text between them.
    fn template(&self, members: &[Derived<'_>]) -> Option<String> {
        let (mut template, mut end) = (String::new(), 0);
        for ((_, value), member) in self.members.iter().zip(members) {
            let start = value.as_ptr().addr() - self.text.as_ptr().addr();
            template += self.text.get(end..start)?;
            template += member.json.template.as_deref()?;
            end = start + value.len();
        }
        Some(template + self.text.get(end..)?)
    }
}

/// Derives a target whose values are objects, or arrays of one length.
pub(super) fn derive(
    sample: &RecordSample<'_>,
    target: &Target<'_>,
    depth: usize,
    remarks: &mut Remarks,
) -> Option<Json> {
    let containers = target.values.iter().map(|&it| Container::parse(it?));
    let containers: Vec<Container<'_>> = containers.collect::<Option<_>>()?;
    let model = containers
        .iter()
        .min_by_key(|it| std::cmp::Reverse(it.members.len()))?;
    let has_sql = sample.dialect == SqlFlavour::Postgres;
    let base = (has_sql && !model.is_array()).then(|| find_base(sample, &containers));
    let (base, names) = match base.flatten() {
        Some((base, names)) => (Some(base), names),
        None => (None, common_names(model, &containers)?),
    };
    if names.len() > MAX_MEMBERS {
        return None;
    }
    let (mut members, mut unknown) = (Vec::new(), 0);
    for name in names {
        let values = containers
            .iter()
            .map(|it| Some(it.get(name).unwrap_or("null").as_bytes()));
        let subject = if model.is_array() {
            target.name.as_str()
        } else {
            name
        };
        let json = member(
            sample,
            &Target::new(ExpressionUse::Member, subject, values),
            depth + 1,
            remarks,
        );
        if json.is_none() {
            unknown += 1;
            remarks.ask(format!(
                "{subject} is not in the row, so the possible value has null instead."
            ));
        }
        let is_optional = containers.iter().any(|it| it.get(name).is_none());
        if is_optional && !has_sql {
            remarks.doubt(format!("Your worker omits {name} where this sends null."));
        }
        members.push(Derived {
            name,
            json: json.unwrap_or_else(|| Json::constant("null")),
            is_optional,
        });
    }
    if unknown > 0 && model.is_array() || base.is_none() && 2 * unknown > members.len() {
        return None;
    }
    let templates = members.iter().filter_map(|it| it.json.template.as_deref());
    if templates.filter(|it| it.contains("->")).count() > 1 {
        remarks.add("Only the fields that these records have are copied.".to_owned());
    }
    let needs_sql = base.is_some() || has_sql && members.iter().any(|it| it.is_optional);
    Some(Json {
        template: model.template(&members).filter(|_| !needs_sql),
        sql: match model.is_array() {
            true => array_sql(&members),
            false => object_sql(base, &members),
        },
        is_constant: base.is_none() && members.iter().all(|it| it.json.is_constant),
    })
}

/// Returns the names of the largest container, unless the others have another shape.
fn common_names<'c>(model: &'c Container<'_>, all: &[Container<'_>]) -> Option<Vec<&'c str>> {
    let is_alike = |it: &Container<'_>| {
        let missing = model.members.len() - it.members.len();
        it.is_array() == model.is_array()
            && it.members.iter().all(|(name, _)| model.get(name).is_some())
            && (missing == 0 || !it.is_array() && 2 * missing <= model.members.len())
    };
    let names = model.members.iter().map(|(name, _)| &**name);
    all.iter().all(is_alike).then(|| names.collect())
}

/// Finds a document to whose members the worker adds its own, and the names of those. Copying the
/// sampled members instead would lose those of other events.
fn find_base<'s, 'c>(
    sample: &'s RecordSample<'_>,
    containers: &'c [Container<'_>],
) -> Option<(&'s Reference, Vec<&'c str>)> {
    let mut documents = sample.references.iter().filter(|it| it.is_document);
    documents.find_map(|reference| {
        let candidate = sample.candidate(ExpressionUse::Text, reference.with(""))?;
        let (mut added, mut is_used) = (Vec::new(), false);
        for (index, container) in containers.iter().enumerate() {
            let document = candidate.evaluate(index)??;
            let base = Container::parse(&document).filter(|it| !it.is_array())?;
            let is_copied = base
                .members
                .iter()
                .all(|(name, it)| container.has(name, it));
            let mut names = container.members.iter().map(|(name, _)| &**name);
            let is_nested =
                !base.members.is_empty() && names.clone().any(|it| container.has(it, base.text));
            if !is_copied || is_nested {
                return None;
            }
            is_used |= !base.members.is_empty();
            while let Some(name) = names.find(|it| base.get(it).is_none() && !added.contains(it)) {
                added.push(name);
            }
        }
        is_used.then_some((reference, added))
    })
}

fn array_sql(members: &[Derived<'_>]) -> String {
    let elements = Vec::from_iter(members.iter().map(|it| it.json.sql.as_str()));
    format!("jsonb_build_array({})", elements.join(", "))
}

fn object_sql(base: Option<&Reference>, members: &[Derived<'_>]) -> String {
    let build = |is_optional: bool| {
        let members = members.iter().filter(|it| it.is_optional == is_optional);
        let pairs =
            members.map(|it| format!("{}, {}", SqlFlavour::Postgres.literal(it.name), it.json.sql));
        format!("jsonb_build_object({})", Vec::from_iter(pairs).join(", "))
    };
    let mut parts = Vec::from_iter(base.map(|it| sql::json(it.with("json"))));
    parts.push(build(false));
    if members.iter().any(|it| it.is_optional) {
        parts.push(format!("jsonb_strip_nulls({})", build(true)));
    }
    parts.join(" || ")
}
