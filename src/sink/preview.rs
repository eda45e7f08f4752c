//! A message as its consumer sees it, for the commands that show events without sending them.

/// The parts of a message that a sink does not take over from the record as they are.
pub(crate) struct MessagePreview {
    /// The properties that are set, with the broker's names.
    pub(crate) properties: Vec<(&'static str, String)>,
    pub(crate) headers: Vec<(String, Option<Vec<u8>>)>,
}

impl MessagePreview {
    pub(super) fn new(
        properties: impl IntoIterator<Item = (&'static str, Option<String>)>,
        headers: impl Iterator<Item = (String, Option<Vec<u8>>)>,
    ) -> Self {
        let properties = properties.into_iter();
        Self {
            properties: properties
                .filter_map(|(name, value)| Some((name, value?)))
                .collect(),
            headers: headers.collect(),
        }
    }
}
