//! Plans the conversion between two schemas.

use super::default::encode_default;
use crate::convert::avro::parsed::{Field, Record, Type, TypeId};
use crate::convert::avro::{AvroError, ParsedSchema};

/// The conversion of one value.
#[derive(Debug)]
pub(super) enum Step {
    /// Copies a value of this source type.
    Copy(TypeId),
    Cast {
        from: Numeric,
        to: Numeric,
        /// The error for a number that the target cannot hold.
        lossy: Box<AvroError>,
    },
    /// Reads a union's index and continues with that step.
    FromUnion(Vec<Step>),
    /// Writes a union's index.
    IntoUnion(usize, Box<Step>),
    /// Converts an array, or a map if it has keys.
    Blocks { has_keys: bool, item: Box<Step> },
    Record {
        /// The types of the source's fields.
        source: Vec<TypeId>,
        fields: Vec<FieldStep>,
    },
    /// Fails when a value gets here. Other values, such as those that are not null, may still fit.
    Fail(Box<AvroError>),
}

/// The origin of a field of the target.
#[derive(Debug)]
pub(super) enum FieldStep {
    /// The source's field at this position.
    Value(usize, Step),
    /// The encoded default.
    Default(Vec<u8>),
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Numeric {
    Int,
    Long,
    Float,
    Double,
}

impl Numeric {
    fn from_type(avro_type: &Type) -> Option<Self> {
        match avro_type {
            Type::Int => Some(Self::Int),
            Type::Long => Some(Self::Long),
            Type::Float => Some(Self::Float),
            Type::Double => Some(Self::Double),
            _ => None,
        }
    }
}

/// The schemas of a conversion. The source is derived, so it is not recursive.
#[derive(Clone, Copy)]
pub(super) struct Planner<'s> {
    pub(super) source: &'s ParsedSchema,
    pub(super) target: &'s ParsedSchema,
}

impl Planner<'_> {
    pub(super) fn plan(self, source: TypeId, target: TypeId, path: &str) -> Step {
        let (from, to) = (self.source.get(source), self.target.get(target));
        let blocks = |has_keys, source, target| Step::Blocks {
            has_keys,
            item: self.plan(source, target, path).into(),
        };
        match (from, to) {
            (Type::Union(branches), _) => {
                let steps = branches.iter().map(|it| self.plan(*it, target, path));
                Step::FromUnion(steps.collect())
            }
            (_, Type::Union(branches)) => match self.choose_branch(from, branches) {
                Some((index, branch)) => {
                    Step::IntoUnion(index, self.plan(source, branch, path).into())
                }
                None => {
                    let reason = format!("its union has no branch for {}", from.name());
                    Step::Fail(mismatch(path, reason))
                }
            },
            (Type::Array(source), Type::Array(target)) => blocks(false, *source, *target),
            (Type::Map(source), Type::Map(target)) => blocks(true, *source, *target),
            (Type::Record(source), Type::Record(target)) => self.plan_record(source, target, path),
            (Type::String, Type::Bytes) => Step::Copy(source),
            _ if from.name() == to.name() => Step::Copy(source),
            _ => {
                let reason = format!("it expects {}, not {}", to.name(), from.name());
                let error = mismatch(path, reason);
                match (Numeric::from_type(from), Numeric::from_type(to)) {
                    (Some(from), Some(to)) => Step::Cast {
                        from,
                        to,
                        lossy: error,
                    },
                    _ => Step::Fail(error),
                }
            }
        }
    }

    /// Returns the index and type of the branch that matches most closely.
    fn choose_branch(self, from: &Type, branches: &[TypeId]) -> Option<(usize, TypeId)> {
        let is_record = |id: &&TypeId| matches!(self.target.get(**id), Type::Record(_));
        let has_one_record = branches.iter().filter(is_record).count() == 1;
        let distance = |to: &Type| match (from, to) {
            (Type::Record(from), Type::Record(to)) if from.full_name == to.full_name => Some(0),
            (Type::Record(from), Type::Record(to)) => {
                (has_one_record || to.accepts_name_of(from)).then_some(1)
            }
            _ if from.name() == to.name() => Some(0),
            (_, Type::Float) => from.is_promotable_to(to).then_some(2),
            _ => from.is_promotable_to(to).then_some(1),
        };
        let candidates = branches.iter().copied().enumerate();
        let candidates = candidates.filter_map(|it| Some((distance(self.target.get(it.1))?, it)));
        candidates.min().map(|(_, branch)| branch)
    }

    fn plan_record(self, source: &Record, target: &Record, path: &str) -> Step {
        let by_name: Vec<_> = (target.fields.iter().map(|it| source.position_for(it))).collect();
        // The converters accept a renamed field if the event has enough fields for every position.
        let has_all_positions = source.fields.len() >= target.fields.len();
        let plan_field = |(index, (field, position)): (usize, (&Field, &Option<usize>))| {
            let path = format!("{path}.{}", field.name);
            let step = |position: usize| {
                let step = self.plan(source.fields.get(position)?.type_id, field.type_id, &path);
                Some(FieldStep::Value(position, step))
            };
            let is_renamed = has_all_positions && !by_name.contains(&Some(index));
            let value = position.or(is_renamed.then_some(index)).and_then(step);
            let default = || encode_default(self.target, field).map(FieldStep::Default);
            let reason = "the event lacks this field, which has no valid default";
            (value.or_else(default)).ok_or_else(|| mismatch(&path, reason.to_owned()))
        };
        let fields = target.fields.iter().zip(&by_name).enumerate();
        match fields.map(plan_field).collect() {
            Ok(fields) => Step::Record {
                source: source.fields.iter().map(|field| field.type_id).collect(),
                fields,
            },
            Err(error) => Step::Fail(error),
        }
    }
}

fn mismatch(path: &str, reason: String) -> Box<AvroError> {
    Box::new(AvroError::Mismatch {
        path: path.to_owned(),
        reason,
    })
}
