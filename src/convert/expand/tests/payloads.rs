//! Generates seeded payloads that include every irregularity.

use fastrand::Rng;

use crate::convert::{EmptyArrays, Expansion, FieldNames, NullMembers};

/// The only generated number in a double's range that a double rounds.
pub(super) const LONG_DECIMAL: &str = "12345678901234567.89";

const NAMES: [&str; 12] = [
    "a", "a", "b", "b", "c", "d", r"\u0061", "a.b", "a_b", "1", "é😀", r#"q\"\n"#,
];
const SCALARS: [&[&str]; 5] = [
    &["true", "false"],
    &["0", "-0", "7", "-2147483648"],
    &["7", "2147483648", "-9223372036854775808"],
    &[
        "10",
        "1.50",
        "-0.0",
        "1E2",
        "0.00099",
        "10000000.0",
        "0.30000000000000004",
        LONG_DECIMAL,
    ],
    &[
        r#""""#,
        r#""x""#,
        r#""\/\u00e9\u001f\t""#,
        r#""\ud83d\ude00😀""#,
        r#""{[\\""#,
    ],
];
/// Values that no schema fits, and invalid ones.
const FAULTS: [&str; 10] = [
    "9223372036854775808",
    "1e400",
    r#"{"":1}"#,
    r#""\é""#,
    "\"\n\"",
    "01",
    "1.",
    "nul",
    "1}",
    "[1,]",
];

/// Returns a value. Values of one `kind` have the same JSON type, except for nulls and rare faults.
fn random_value(rng: &mut Rng, kind: usize, depth: usize) -> String {
    let separator = if rng.bool() { "," } else { " ,\n" };
    match (rng.u8(..200), SCALARS.get(kind)) {
        (0, _) => FAULTS[rng.usize(..FAULTS.len())].to_owned(),
        (1..20, _) => "null".to_owned(),
        (_, Some(scalars)) => scalars[rng.usize(..scalars.len())].to_owned(),
        _ if depth == 0 => "null".to_owned(),
        _ if kind < 8 => {
            let kind = rng.usize(..16);
            let elements = (0..rng.usize(..4)).map(|_| {
                let kind = kind + usize::from(rng.u8(..40) == 0);
                random_value(rng, kind, depth - 1)
            });
            format!("[{}]", Vec::from_iter(elements).join(separator))
        }
        _ => random_object(rng, depth - 1),
    }
}

fn random_object(rng: &mut Rng, depth: usize) -> String {
    let members = (0..rng.usize(..5)).map(|_| {
        let name = rng.usize(..NAMES.len());
        // A name usually keeps its type, so that the objects of most arrays can be merged.
        let kind = if rng.u8(..10) == 0 {
            rng.usize(..10)
        } else {
            [6, 6, 9, 9, 3, 4, 6, 1, 1, 0, 2, 6][name]
        };
        format!(r#""{}": {}"#, NAMES[name], random_value(rng, kind, depth))
    });
    format!("{{{}}}", Vec::from_iter(members).join(","))
}

/// Returns options, and a payload that is usually a valid object.
pub(super) fn random_case(seed: u64) -> (Expansion, String) {
    let rng = &mut Rng::with_seed(seed);
    let expansion = Expansion {
        null_members: [NullMembers::Ignore, NullMembers::OptionalBytes][rng.usize(..2)],
        empty_arrays: [EmptyArrays::Ignore, EmptyArrays::OptionalString][rng.usize(..2)],
        field_names: match rng.u8(..4) {
            0 => FieldNames::Avro,
            1 => FieldNames::AvroUnicode,
            _ => FieldNames::AsTheyAre,
        },
    };

    let depth = rng.usize(2..6);
    let mut text = match rng.usize(..80) {
        kind @ ..8 => random_value(rng, kind, depth),
        _ => random_object(rng, depth),
    };
    if rng.u8(..10) == 0 {
        let (offset, removed) = rng.choice(Vec::from_iter(text.char_indices())).unwrap();
        // Without a digit or its point, a number could become another that a double rounds.
        if !removed.is_ascii_digit() && removed != '.' {
            text.remove(offset);
        }
    }
    (expansion, text)
}
