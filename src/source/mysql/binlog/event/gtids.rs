//! The binary forms of GTIDs, in events and in the request for a stream.

use uuid::Uuid;

use super::Body;
use crate::source::mysql::binlog::fields::Fields;
use crate::source::mysql::gtid::{Gtid, GtidOrigin, GtidSet, Run};

/// The first and the last byte of the number of origins, if a set has tags.
const TAGGED_FORMAT: u64 = 1 << 56 | 1;

pub(super) fn parse_untagged(mut fields: Fields<'_>, has_gtid: bool) -> Option<Body<'_>> {
    const HAS_ORIGINAL_TIME: u64 = 1 << 55;
    let _flags = fields.u8()?;
    let (server, number) = (Uuid::from_bytes(fields.array()?), fields.uint(8)?);
    let gtid = match has_gtid {
        true => Some(Gtid::new(GtidOrigin::new(server, b"")?, number)?),
        false => None,
    };
    // The logical clock precedes the times, which servers before 8.0 do not write.
    let commit_micros = match fields.take(17).and_then(|_| fields.uint(7)) {
        Some(time) if time & HAS_ORIGINAL_TIME != 0 => fields.uint(7),
        time => time,
    };
    Some(Body::Gtid {
        gtid,
        commit_micros: commit_micros.filter(|it| *it != 0),
    })
}

/// Parses the format of MySQL's serialisation library: numbered fields, in ascending order.
pub(super) fn parse_tagged(mut fields: Fields<'_>) -> Option<Body<'_>> {
    const ORIGINAL_TIME: u64 = 7;
    // The format's version, the size, and the last field that a reader must know.
    for _ in 0..3 {
        take_varint(&mut fields)?;
    }
    let (mut server, mut tag, mut number, mut commit_micros) = (None, &[][..], None, None);
    while let Some(field) = take_varint(&mut fields).filter(|it| *it <= ORIGINAL_TIME) {
        match field {
            1 => {
                let mut bytes = [0; 16];
                for byte in &mut bytes {
                    *byte = take_varint(&mut fields)?.try_into().ok()?;
                }
                server = Some(Uuid::from_bytes(bytes));
            }
            // The lowest bit is the sign.
            2 => number = Some(take_varint(&mut fields).filter(|it| it & 1 == 0)? >> 1),
            3 => tag = take_tag(&mut fields)?,
            6 | ORIGINAL_TIME => commit_micros = Some(take_varint(&mut fields)?),
            _ => drop(take_varint(&mut fields)?),
        }
    }
    Some(Body::Gtid {
        gtid: Some(Gtid::new(GtidOrigin::new(server?, tag)?, number?)?),
        commit_micros: commit_micros.filter(|it| *it != 0),
    })
}

/// Takes an integer whose first byte ends with as many one bits as further bytes follow.
fn take_varint(fields: &mut Fields<'_>) -> Option<u64> {
    match fields.0.first()?.trailing_ones() as usize + 1 {
        9 => fields.take(1).and_then(|_| fields.uint(8)),
        length => Some(fields.uint(length)? >> length),
    }
}

fn take_tag<'a>(fields: &mut Fields<'a>) -> Option<&'a [u8]> {
    let length = take_varint(fields)?.try_into().ok()?;
    fields.take(length)
}

pub(super) fn parse_set(mut fields: Fields<'_>) -> Option<GtidSet> {
    let header = fields.uint(8)?;
    let (has_tags, origins) = match header >> 56 {
        0 => (false, header),
        1 => (true, (header & !TAGGED_FORMAT) >> 8),
        _ => return None,
    };
    let mut runs = Vec::new();
    for _ in 0..origins {
        let server = Uuid::from_bytes(fields.array()?);
        let tag = if has_tags {
            take_tag(&mut fields)?
        } else {
            &[]
        };
        let origin = GtidOrigin::new(server, tag)?;
        for _ in 0..fields.uint(8)? {
            let (first, end) = (fields.uint(8)?, fields.uint(8)?);
            runs.push(Run::new(origin, first, end.checked_sub(1)?)?);
        }
    }
    Some(runs.into_iter().collect())
}

/// Encodes a set. Only a set with tags gets the format that servers before 8.3 do not know.
pub(in crate::source::mysql::binlog) fn encode_set(set: &GtidSet) -> Vec<u8> {
    let runs = Vec::from_iter(set.runs());
    let has_tags = runs.iter().any(|it| !it.origin.tag().is_empty());
    let origins = Vec::from_iter(runs.chunk_by(|a, b| a.origin == b.origin));
    let count = origins.len() as u64;
    let header = if has_tags {
        count << 8 | TAGGED_FORMAT
    } else {
        count
    };
    let mut bytes = header.to_le_bytes().to_vec();
    for runs in origins {
        for Run { origin, .. } in runs.iter().take(1) {
            bytes.extend(origin.server.as_bytes());
            if has_tags {
                bytes.push((origin.tag().len() as u8) << 1);
                bytes.extend(origin.tag().as_bytes());
            }
        }
        bytes.extend((runs.len() as u64).to_le_bytes());
        for run in runs {
            bytes.extend(run.first.to_le_bytes());
            bytes.extend((run.last + 1).to_le_bytes());
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requested_set_has_the_form_of_a_logged_one() {
        for ranges in ["1-5:7", "1-5:tag:2-3"] {
            let set: GtidSet = format!("{}:{ranges}", Uuid::max()).parse().unwrap();
            assert_eq!(parse_set(Fields(&encode_set(&set))), Some(set));
        }
    }
}
