//! Parsing of `table.fields.additional.placement`.

/// An additional column to include in the record (`column:place[:alias]`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    pub column: String,
    /// The part of the record that receives the column.
    pub place: Place,
    /// The header or field name: the alias if specified, otherwise the column name.
    pub name: String,
}

/// The destination of an additional column
/// (`EventRouterConfigDefinition.AdditionalFieldPlacement`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    Header,
    /// A field of the value, which becomes a struct with the payload as its first field.
    Envelope,
    /// The partition number of the record.
    Partition,
}

/// The name of the envelope field that contains the payload.
pub(super) const PAYLOAD_FIELD: &str = "payload";

/// An invalid value for `table.fields.additional.placement`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// An item does not have two or three parts.
    #[error(
        "'{item}' does not match column:placement or column:placement:alias; a comma-separated list of valid String pairs or trios is expected"
    )]
    Malformed { item: String },
    /// An item specifies an unknown placement.
    #[error("'{item}' has an unknown placement '{word}'; use 'header', 'envelope' or 'partition'")]
    UnknownPlace {
        item: String,
        /// The unrecognised placement.
        word: String,
    },
    /// Two envelope fields have the same name.
    #[error("'{item}': the envelope already has a field '{name}'; use a different alias")]
    FieldTaken {
        item: String,
        /// The duplicate field name.
        name: String,
    },
}

/// Parses `table.fields.additional.placement`, a comma-separated list of `column:place` or
/// `column:place:alias` items. Whitespace around each part is ignored
/// (`EventRouterConfigDefinition.parseAdditionalFieldsConfig`).
///
/// # Errors
/// Returns an error if the list is blank, an item is malformed, or two envelope fields have the
/// same name.
pub fn parse_placements(text: &str) -> Result<Vec<Placement>, PlacementError> {
    let mut placements: Vec<Placement> = Vec::new();
    let mut fields = std::collections::HashSet::from([PAYLOAD_FIELD.to_owned()]);
    // Java's `split` drops trailing empty strings.
    for item in text.trim_end_matches(',').split(',').map(str::trim) {
        let placement = placement(item)?;
        if placement.place == Place::Envelope && !fields.insert(placement.name.clone()) {
            return Err(PlacementError::FieldTaken {
                item: item.to_owned(),
                name: placement.name,
            });
        }
        placements.push(placement);
    }
    Ok(placements)
}

fn placement(item: &str) -> Result<Placement, PlacementError> {
    let malformed = || PlacementError::Malformed {
        item: item.to_owned(),
    };
    // A trailing colon means no alias, because Java's `split` drops trailing empty strings.
    let mut parts = item.trim_end_matches(':').split(':').map(str::trim);
    let (Some(column), Some(placement_name), alias, None) =
        (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err(malformed());
    };
    if column.is_empty() || alias == Some("") {
        return Err(malformed());
    }
    let place = match placement_name.to_ascii_lowercase().as_str() {
        "header" => Place::Header,
        "envelope" => Place::Envelope,
        "partition" => Place::Partition,
        _ => {
            return Err(PlacementError::UnknownPlace {
                item: item.to_owned(),
                word: placement_name.to_owned(),
            });
        }
    };
    Ok(Placement {
        column: column.to_owned(),
        place,
        name: alias.unwrap_or(column).to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        let placements = parse_placements(text).unwrap();
        placements.into_iter().map(|p| (p.column, p.name)).collect()
    }

    fn pair(column: &str, header: &str) -> (String, String) {
        (column.to_owned(), header.to_owned())
    }

    #[test]
    fn header_name_is_alias_or_column_name() {
        assert_eq!(
            pairs("type:header:eventType,tenant:header,x:header:"),
            [
                pair("type", "eventType"),
                pair("tenant", "tenant"),
                pair("x", "x")
            ]
        );
    }

    #[test]
    fn whitespace_and_placement_case_are_ignored() {
        assert_eq!(
            pairs(" type : HEADER : eventType , t:Header"),
            [pair("type", "eventType"), pair("t", "t")]
        );
    }

    #[test]
    fn a_column_may_be_placed_twice() {
        assert_eq!(
            pairs("type:header,type:header:t2,"),
            [pair("type", "type"), pair("type", "t2")]
        );
    }

    #[test]
    fn malformed_items_are_rejected_with_debezium_message() {
        for text in ["", "type", "a:header:b:c", "a:header,,b:header", ":header"] {
            let error = parse_placements(text).unwrap_err();
            assert!(
                matches!(error, PlacementError::Malformed { .. }),
                "{text}: {error}"
            );
            assert!(
                error
                    .to_string()
                    .contains("comma-separated list of valid String pairs or trios is expected"),
                "{error}"
            );
        }
    }

    #[test]
    fn known_placements_are_parsed_and_others_rejected() {
        let places: Vec<Place> = parse_placements("a:header,b:Envelope:x,c:PARTITION")
            .unwrap()
            .iter()
            .map(|placement| placement.place)
            .collect();
        assert_eq!(places, [Place::Header, Place::Envelope, Place::Partition]);
        for (text, expected) in [("type:body", "'body'"), ("type::x", "''")] {
            let error = parse_placements(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn envelope_field_names_must_be_unique() {
        for text in ["a:envelope,b:envelope:a", "a:envelope:payload"] {
            let error = parse_placements(text).unwrap_err().to_string();
            assert!(error.contains("has a field"), "{error}");
        }
        assert!(parse_placements("a:envelope,a:header,a:header,payload:header").is_ok());
    }
}
