//! Compares the expansion with the reference, on seeded payloads that include every irregularity.

use fastrand::Rng;

use crate::convert::avro::{AvroEncodingOptions, AvroPayloadEncoder, DataEncoder, Flavour};
use crate::convert::{
    Column, ConvertError, Converter, DecimalFormat, EmptyArrays, Expansion, ExpansionFailure,
    ExpansionLimit, FieldNames, JsonWriter, NullMembers, java_float,
};
use crate::model::{Row, Value};

const NAMES: [&str; 12] = [
    "a", "a", "b", "b", "c", "d", r"\u0061", "a.b", "a_b", "1", "é😀", r#"q\"\n"#,
];
const SCALARS: [&[&str]; 5] = [
    &["true", "false"],
    &["0", "-0", "7", "-2147483648"],
    &["2147483648", "-9223372036854775808"],
    &[
        "1.50",
        "-0.0",
        "1E2",
        "1e400",
        "0.00099",
        "10000000.0",
        "0.1234567890123456789",
    ],
    &[
        r#""""#,
        r#""x""#,
        r#""\/\u00e9\u001f\t""#,
        r#""\ud83d\ude00😀""#,
        r#""{[\\""#,
    ],
];
const FAULTS: [&str; 9] = [
    "9223372036854775808",
    r#""\ud83d""#,
    r#""\é""#,
    "\"\n\"",
    "01",
    "1.",
    "nul",
    r#"{"":1}"#,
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

fn random_case(seed: u64) -> (Expansion, String) {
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
    let mut text = random_object(rng, depth);
    if rng.u8(..10) == 0 {
        let (offset, _) = rng.choice(Vec::from_iter(text.char_indices())).unwrap();
        text.remove(offset);
    }
    (expansion, text)
}

pub(super) fn write_json(
    expansion: Expansion,
    text: &str,
    schemas: bool,
    limit: ExpansionLimit,
) -> Result<Result<Vec<u8>, ConvertError>, ExpansionFailure> {
    let writer = JsonWriter::new(&converter(schemas)).unwrap();
    let expanded = expansion.read(text, limit)?;
    let schema = writer.schema(&expanded, "payload")?;

    let mut out = Vec::new();
    Ok(writer
        .write(&expanded, &schema, None, &mut out)?
        .map(|()| out))
}

fn converter(schemas: bool) -> Converter {
    Converter::Json {
        schemas,
        decimal: DecimalFormat::Base64,
        replace_nulls: true,
    }
}

#[test]
fn trees_and_json_equal_the_reference() {
    let mut expanded_count = 0;
    let mut merged_count = 0;
    for seed in 0..20_000 {
        let (expansion, text) = random_case(seed);
        let expected = expansion.expand_by_tree(Some("payload"), &text);
        assert_eq!(expansion.expand(&text), expected, "{seed}: {text}");
        let unnamed = expansion.expand_by_tree(None, &text);
        assert_eq!(expansion.decode(text.as_bytes()), unnamed, "{seed}: {text}");

        for schemas in [false, true] {
            let expected = expected.as_ref().map_err(|reason| (*reason).into());
            let expected = expected
                .map(|(schema, data)| converter(schemas).bytes(schema, data).map(Option::unwrap));
            let actual = write_json(expansion, &text, schemas, ExpansionLimit::default());
            assert_eq!(actual, expected, "{seed}: {text}");

            if let (Ok(Ok(json)), true) = (actual, schemas) {
                expanded_count += 1;
                merged_count += usize::from(
                    String::from_utf8(json)
                        .unwrap()
                        .contains(r#""optional":false"#),
                );
            }
        }
    }

    println!("{expanded_count} expanded, {merged_count} with merged objects");
    assert!(expanded_count > 8000 && merged_count > 500);
}

#[test]
fn avro_equals_the_reference() {
    let scrub = |name: &str| (name == "scrub.invalid.names").then(|| "true".to_owned());
    for seed in 0..5000 {
        let (expansion, text) = random_case(seed);
        let flavour = [Flavour::Confluent, Flavour::Apicurio3][usize::from(seed % 4 == 0)];
        let options = AvroEncodingOptions::from_properties(flavour, &scrub).unwrap();

        let column = Column::text();
        let tree = expansion.expand_by_tree(Some("payload"), &text);
        let (schema, data) = tree.unwrap_or((column.schema().clone(), text.as_str().into()));
        let mut body = Vec::new();
        let expected = DataEncoder::new(&options).encode(&schema, &data, &mut body);
        let expected = expected.map(|schema| (schema, body));

        let encoder =
            AvroPayloadEncoder::new((&column, "payload"), Some(expansion), None, &options);
        let payload = Value::Text(text.as_bytes());
        let mut body = Vec::new();
        let actual =
            encoder
                .unwrap()
                .encode(payload, &Row::new([]), None, &mut |_| "".into(), &mut body);
        assert_eq!(
            actual.map(|encoded| (encoded.schema, body)),
            expected,
            "{seed}: {text}"
        );
    }
}

#[test]
fn decimals_are_written_as_java_prints_them() {
    let rng = &mut Rng::with_seed(1);
    let mut digits = |lengths| {
        let length = rng.usize(lengths);
        String::from_iter((0..length).map(|_| {
            rng.choice(['0', '0', '9', '9', '1', '2', '3', '4', '5', '6', '7', '8'])
                .unwrap()
        }))
    };

    for number in 0..40_000 {
        let whole: u64 = digits(1..9).parse().unwrap();
        let whole = if number % 5 == 0 { 0 } else { whole };
        let sign = if number % 7 == 0 { "-" } else { "" };
        let written = format!("{sign}{whole}.{}", digits(1..13));

        let text = format!(r#"{{"a":{written}}}"#);
        let expected = format!(
            r#"{{"a":{}}}"#,
            java_float::format_double(written.parse().unwrap())
        );
        let actual = write_json(
            Expansion::default(),
            &text,
            false,
            ExpansionLimit::default(),
        );
        assert_eq!(actual, Ok(Ok(expected.into_bytes())), "{written}");
    }
}
