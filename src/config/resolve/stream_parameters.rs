//! Checks the parameters that Debezium passes to the decoding plug-in, and outboxd does not.

use super::ConfigReader;

const KEY: &str = "slot.stream.params";

/// The parameters for which Debezium uses its own values.
const OVERWRITTEN: [&str; 3] = ["proto_version", "publication_names", "messages"];

/// Refuses the parameters that can change which events Debezium receives.
pub(super) fn check(reader: &mut ConfigReader<'_>) {
    let mut parameters = reader.text(KEY).unwrap_or_default().split(';');
    if reader.is_applicable(KEY) && parameters.any(has_effect) {
        let message = "Debezium passes these parameters to the decoding plug-in, where they can change the \
                       records, and outboxd does not";
        let fix =
            "remove this option if no consumer depends on it, or keep this connector on Debezium";
        reader.problem(KEY, message, fix);
    }
}

fn has_effect(parameter: &str) -> bool {
    // Debezium skips anything but one name and one value.
    match Vec::from_iter(parameter.split('=').map(str::trim))[..] {
        [_, ""] | ["origin", "any"] => false,
        [name, _] => !OVERWRITTEN.contains(&name),
        _ => false,
    }
}
