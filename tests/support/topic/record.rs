//! A record as a consumer sees it.

/// A record read from Kafka.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    /// Milliseconds since the Unix epoch.
    pub timestamp: Option<i64>,
}

impl Record {
    /// Returns the `id` header as text.
    pub fn id(&self) -> String {
        self.header("id").expect("record should have an id header")
    }

    pub fn header(&self, name: &str) -> Option<String> {
        let (_, value) = self
            .headers
            .iter()
            .find(|(header_name, _)| header_name == name)?;
        Some(String::from_utf8(value.clone()?).expect("header should be valid UTF-8"))
    }

    pub fn key_text(&self) -> String {
        String::from_utf8(self.key.clone().expect("record should have a key"))
            .expect("key should be UTF-8")
    }

    pub fn value_text(&self) -> String {
        String::from_utf8(self.value.clone().expect("record should have a value"))
            .expect("value should be UTF-8")
    }
}
