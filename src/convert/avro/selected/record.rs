//! Matches an object's members with a record's fields.

use smallvec::{SmallVec, smallvec};

use super::datum::{Datum, Member, Object, ObjectKind};
use super::writer::{DatumWriter, PathStep};
use crate::convert::avro::AvroError;
use crate::convert::avro::default::encode_default;
use crate::convert::avro::parsed::{ParsedField, ParsedRecord, ParsedType};

/// For each field of a record, the position of its member.
type Positions = SmallVec<[Option<usize>; 16]>;

/// Matches members by name or alias. Of several members with one name, the last counts.
pub(super) fn match_by_name(record: &ParsedRecord, object: &Object<'_>) -> Positions {
    let members = || object.members.iter();
    let find = |name: &String| {
        let exact = members().rposition(|it| it.name == **name);
        exact.or_else(|| {
            members().rposition(|it| it.adjusted_name.as_deref() == Some(name.as_str()))
        })
    };
    let fields = record.fields.iter();
    fields.map(|field| field.names().find_map(find)).collect()
}

impl<'w> DatumWriter<'w> {
    pub(super) fn write_record(
        &mut self,
        record: &'w ParsedRecord,
        object: &Object<'_>,
        allows_renaming: bool,
    ) -> Result<(), AvroError> {
        let by_name = match_by_name(record, object);
        let mut positions = by_name.clone();
        if allows_renaming {
            self.match_by_position(record, object, &mut positions);
        }
        self.check_unmatched(object, &positions)?;
        for ((field, position), named) in record.fields.iter().zip(positions).zip(by_name) {
            let member = position.and_then(|position| object.members.get(position));
            self.at(PathStep::Field(&field.name), |it| {
                if position != named {
                    it.note_renamed();
                }
                match member {
                    Some(member) => it.write(field.type_id, &member.value),
                    None => it.write_default(field),
                }
            })?;
        }
        Ok(())
    }

    /// Matches renamed fields as the converters do, but only if there are as many members as
    /// fields, and neither name exists on the other side.
    fn match_by_position(
        &self,
        record: &ParsedRecord,
        object: &Object<'_>,
        positions: &mut Positions,
    ) {
        if object.kind == ObjectKind::Map || object.members.len() != record.fields.len() {
            return;
        }
        let is_known = |member: &Member<'_>| {
            let mut names = record.fields.iter().flat_map(ParsedField::names);
            names.any(|it| {
                member.name == **it || member.adjusted_name.as_deref() == Some(it.as_str())
            })
        };
        let pairs = record.fields.iter().zip(&object.members).zip(positions);
        for (index, ((field, member), position)) in pairs.enumerate() {
            if position.is_none() && !is_known(member) && !self.is_blank_surplus(field, member) {
                *position = Some(index);
            }
        }
    }

    /// Returns whether a member is a null or an empty array that the field cannot hold. Expansion
    /// omits those, so the converters never take one for a renamed field.
    fn is_blank_surplus(&self, field: &ParsedField, member: &Member<'_>) -> bool {
        match &member.value {
            Datum::Null => !self.schema.is_nullable(field.type_id),
            Datum::Array(items) if items.is_empty() => {
                !(self.schema).allows(field.type_id, |it| matches!(it, ParsedType::Array(_)))
            }
            _ => false,
        }
    }

    /// Notes the members that have no field. Fails if the record would not represent the object.
    fn check_unmatched(
        &mut self,
        object: &Object<'_>,
        positions: &Positions,
    ) -> Result<(), AvroError> {
        let mut is_matched: SmallVec<[bool; 32]> = smallvec![false; object.members.len()];
        for position in positions.iter().flatten() {
            if let Some(flag) = is_matched.get_mut(*position) {
                *flag = true;
            }
        }
        if !is_matched.is_empty() && !is_matched.contains(&true) {
            return Err(self.mismatch("no member of the object has the name of a field"));
        }
        if object.kind == ObjectKind::Envelope && is_matched.first() == Some(&false) {
            return Err(self.mismatch("it has no field for the envelope's payload"));
        }
        for (member, _) in (object.members.iter().zip(is_matched)).filter(|(_, it)| !it) {
            self.note_dropped(1);
            self.deviations.has_lost_values |= !matches!(member.value, Datum::Null);
        }
        Ok(())
    }

    fn write_default(&mut self, field: &ParsedField) -> Result<(), AvroError> {
        let Some(default) = encode_default(self.schema, field) else {
            return Err(self.mismatch("the event lacks this field, which has no valid default"));
        };
        self.out.extend(default);
        self.default_count += 1;
        Ok(())
    }
}
