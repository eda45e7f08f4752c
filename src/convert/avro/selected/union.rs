//! Chooses the branch of a union.

use std::cmp::Reverse;
use std::mem::{replace, take};

use smallvec::SmallVec;

use super::Deviations;
use super::datum::{Datum, Object, ObjectKind};
use super::record::match_by_name;
use super::writer::DatumWriter;
use crate::convert::avro::AvroError;
use crate::convert::avro::binary::push_length;
use crate::convert::avro::parsed::{ParsedRecord, ParsedType, TypeId};

/// The index and type of some of a union's branches.
type Branches = SmallVec<[(usize, TypeId); 4]>;

/// The distance between a datum's own type and a branch, in order of preference.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    Same,
    /// A type to which Avro promotes the datum's, or a record in another namespace.
    Near,
    /// A `float` for an integer, or a record with another name.
    Far,
    Other,
}

/// An object that was written with one branch.
struct Trial {
    /// The number of deviations, the distance and the number of defaults. The lowest is best.
    rank: (u64, Distance, usize),
    body: Vec<u8>,
    deviations: Deviations,
}

impl<'w> DatumWriter<'w> {
    pub(super) fn write_union(
        &mut self,
        branches: &[TypeId],
        datum: &Datum<'_>,
    ) -> Result<(), AvroError> {
        let schema = self.schema;
        let select = |test: &dyn Fn(&ParsedType) -> bool| -> Branches {
            let branches = branches.iter().copied().enumerate();
            branches.filter(|(_, id)| test(schema.get(*id))).collect()
        };
        if let Datum::Object(object) = datum {
            let candidates = select(&|it| matches!(it, ParsedType::Record(_) | ParsedType::Map(_)));
            match candidates.as_slice() {
                [] => {}
                [only] => return self.write_branch(*only, datum),
                _ => return self.write_best_fit(&candidates, datum, object),
            }
        }
        let is_null = matches!(datum, Datum::Null);
        let mut candidates = select(&|it| matches!(it, ParsedType::Null) == is_null);
        candidates.sort_by_key(|(_, id)| self.distance(datum, *id));
        let (start, mut error) = (self.out.len(), None);
        for &branch in &candidates {
            let Err(cause) = self.write_branch(branch, datum) else {
                return Ok(());
            };
            self.out.truncate(start);
            if candidates.len() == 1 || self.distance(datum, branch.1) < Distance::Other {
                error.get_or_insert(cause);
            }
        }
        Err(error.unwrap_or_else(|| self.no_branch(datum)))
    }

    fn write_branch(
        &mut self,
        (index, id): (usize, TypeId),
        datum: &Datum<'_>,
    ) -> Result<(), AvroError> {
        push_length(self.out, index);
        self.write(id, datum)
    }

    /// Writes an object with the record or map that fits it best. A tie is an error, because the
    /// branch tells consumers what kind of event it is.
    fn write_best_fit(
        &mut self,
        candidates: &Branches,
        datum: &Datum<'_>,
        object: &Object<'_>,
    ) -> Result<(), AvroError> {
        let schema = self.schema;
        let record_of = |id: TypeId| match schema.get(id) {
            ParsedType::Record(record) => Some(record),
            _ => None,
        };
        let record_count = (candidates.iter().filter_map(|(_, id)| record_of(*id))).count();
        let (mut trials, mut failures) = (Vec::new(), Vec::new());
        for &(index, id) in candidates {
            let distance = self.distance(datum, id);
            let result = self.try_branch(distance, |it| match record_of(id) {
                Some(record) => {
                    push_length(it.out, index);
                    it.write_record(
                        record,
                        object,
                        record_count == 1 || distance < Distance::Far,
                    )
                }
                None => it.write_branch((index, id), datum),
            });
            self.check_trial_budget()?;
            match result {
                Ok(trial) => trials.push(trial),
                Err(error) => failures.extend(record_of(id).map(|record| (record, error))),
            }
        }
        trials.sort_by_key(|trial| trial.rank);
        let mut trials = trials.into_iter();
        let Some(best) = trials.next() else {
            // The record that shares the most names is probably the intended one.
            let shared = |record| match_by_name(record, object).iter().flatten().count();
            let failures = failures.into_iter().map(|(it, error)| (shared(it), error));
            let closest = failures.min_by_key(|(count, _)| Reverse(*count));
            let closest = closest.filter(|(count, _)| *count > 0);
            return Err(closest.map_or_else(|| self.no_branch(datum), |(_, error)| error));
        };
        if trials.next().is_some_and(|second| second.rank == best.rank) {
            return Err(self.mismatch("several records of its union fit the object equally well"));
        }
        self.out.extend(best.body);
        self.deviations.add(best.deviations);
        self.default_count += best.rank.2;
        Ok(())
    }

    /// Runs `write`, and returns its effects instead of keeping them.
    fn try_branch(
        &mut self,
        distance: Distance,
        write: impl FnOnce(&mut Self) -> Result<(), AvroError>,
    ) -> Result<Trial, AvroError> {
        let start = self.out.len();
        let (deviations, default_count) =
            (take(&mut self.deviations), take(&mut self.default_count));
        self.trial_depth += 1;
        let result = write(self);
        self.trial_depth -= 1;
        let deviations = replace(&mut self.deviations, deviations);
        let default_count = replace(&mut self.default_count, default_count);
        let body = self.out.drain(start..).collect();
        result.map(|()| Trial {
            rank: (deviations.count(), distance, default_count),
            body,
            deviations,
        })
    }

    /// Ranks a branch as Avro's schema resolution would for the datum's own schema.
    fn distance(&self, datum: &Datum<'_>, id: TypeId) -> Distance {
        match (datum, self.schema.get(id)) {
            (Datum::Integer { is_long, .. } | Datum::Temporal { is_long, .. }, target) => {
                match (is_long, target) {
                    (false, ParsedType::Int) | (true, ParsedType::Long) => Distance::Same,
                    (_, ParsedType::Long | ParsedType::Double) => Distance::Near,
                    (_, ParsedType::Float) => Distance::Far,
                    _ => Distance::Other,
                }
            }
            (Datum::Float(_), ParsedType::Float)
            | (Datum::Double(_) | Datum::Number(_), ParsedType::Double)
            | (Datum::Text(_), ParsedType::String)
            | (Datum::Bytes(_) | Datum::Decimal(_), ParsedType::Bytes)
            | (Datum::Array(_), ParsedType::Array(_)) => Distance::Same,
            (Datum::Float(_), ParsedType::Double) | (Datum::Text(_), ParsedType::Bytes) => {
                Distance::Near
            }
            (Datum::Object(object), ParsedType::Map(_)) if object.kind == ObjectKind::Map => {
                Distance::Same
            }
            (Datum::Object(object), ParsedType::Record(record)) => {
                name_distance(&object.name, record)
            }
            _ => Distance::Other,
        }
    }

    fn no_branch(&self, datum: &Datum<'_>) -> AvroError {
        let kind = datum.kind_name();
        self.mismatch(format!(
            "no branch of its union fits the value, which is {kind}"
        ))
    }
}

fn name_distance(name: &str, record: &ParsedRecord) -> Distance {
    let mut names = std::iter::once(&record.full_name).chain(&record.aliases);
    if record.full_name == name {
        Distance::Same
    } else if names.any(|it| it.rsplit('.').next() == name.rsplit('.').next()) {
        Distance::Near
    } else {
        Distance::Far
    }
}
