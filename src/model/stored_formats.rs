//! Samples of what releases store, for the tests which show that they still open whole.
//!
//! A test's name includes its data format, so `make unit T=format_7` checks that format.

use std::path::Path;

use serde_json::Value;

const DIRECTORY: &str = "tests/it/compatibility/stored_formats";

/// The fields of the samples that nothing reads, and that are dropped when the state is written. The last two
/// served only to merge stores.
const UNUSED_FIELDS: [&str; 3] = ["$.checkpoint.final_position", "$.taken", "$.seen"];

/// Returns the text of a sample. A sample has every field of its format, and is never edited.
pub(crate) fn read_sample(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join(DIRECTORY);
    let text = std::fs::read_to_string(directory.join(name)).expect(name);
    text.trim_end().to_owned()
}

/// Asserts that a JSON text has lost nothing by being read and written. It may have gained fields.
pub(crate) fn assert_preserved(stored: &str, rewritten: &str) {
    let stored: Value = serde_json::from_str(stored).expect(stored);
    let rewritten: Value = serde_json::from_str(rewritten).expect(rewritten);
    assert_contained(&stored, &rewritten, "$");
}

fn assert_contained(stored: &Value, rewritten: &Value, path: &str) {
    if UNUSED_FIELDS.contains(&path) {
        return;
    }

    match (stored, rewritten) {
        (Value::Object(fields), Value::Object(new_fields)) => {
            for (name, field) in fields {
                let new_field = new_fields.get(name).unwrap_or(&Value::Null);
                assert_contained(field, new_field, &format!("{path}.{name}"));
            }
        }
        (Value::Array(items), Value::Array(new_items)) if items.len() == new_items.len() => {
            for (index, (item, new_item)) in items.iter().zip(new_items).enumerate() {
                assert_contained(item, new_item, &format!("{path}[{index}]"));
            }
        }
        _ => assert_eq!(rewritten, stored, "{path} has changed"),
    }
}
