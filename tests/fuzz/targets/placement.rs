//! Fuzzes the parser of `table.fields.additional.placement`.

use outboxd::internals::router::{Place, PlacementError, parse_placements};

/// Checks that an accepted list has a column and a name for each item and survives a round trip,
/// and that an error names one of the list's items.
pub fn target(input: &[u8]) {
    let text = &*String::from_utf8_lossy(input);
    match parse_placements(text) {
        Ok(placements) => {
            let items = text.trim_end_matches(',').split(',');
            assert_eq!(placements.len(), items.count());
            for placement in &placements {
                for part in [&placement.column, &placement.name] {
                    assert!(!part.is_empty() && part.trim() == part);
                    assert!(!part.contains([',', ':']) && text.contains(part));
                }
            }
            for (separator, keywords) in [
                (":", ["header", "envelope", "partition"]),
                (" :\t", ["hEADER", "Envelope", "PARTITION"]),
            ] {
                let formatted: Vec<String> = placements
                    .iter()
                    .map(|p| {
                        let place = match p.place {
                            Place::Header => keywords[0],
                            Place::Envelope => keywords[1],
                            Place::Partition => keywords[2],
                        };
                        [&p.column, place, &p.name].join(separator)
                    })
                    .collect();
                assert_eq!(
                    parse_placements(&formatted.join(",")).as_ref(),
                    Ok(&placements)
                );
            }
        }
        Err(error) => {
            let item = match &error {
                PlacementError::Malformed { item } | PlacementError::FieldTaken { item, .. } => {
                    item
                }
                PlacementError::UnknownPlace { item, word } => {
                    assert!(item.contains(word.as_str()));
                    item
                }
            };
            assert!(text.split(',').any(|part| part.trim() == item), "{error}");
        }
    }
}
