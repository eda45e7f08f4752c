//! A record that was read back from a topic.

/// A client's view of a stored record.
///
/// An implementation must return the bytes as they were written, with the headers in their order,
/// and must distinguish a null from an empty value. Callers compare them with translated records.
pub(crate) trait StoredRecord: Sync {
    fn topic(&self) -> &str;
    fn partition(&self) -> i32;
    fn offset(&self) -> i64;
    fn timestamp(&self) -> Option<i64>;
    fn key(&self) -> Option<&[u8]>;
    fn value(&self) -> Option<&[u8]>;
    /// Returns the name and value of a header, or `None` after the last one.
    fn header_at(&self, index: usize) -> Option<(&str, Option<&[u8]>)>;
}

/// A record consumed from a topic.
pub struct ConsumedRecord<'r>(pub(crate) &'r dyn StoredRecord);

impl ConsumedRecord<'_> {
    pub(crate) fn topic(&self) -> &str {
        self.0.topic()
    }

    pub fn partition(&self) -> i32 {
        self.0.partition()
    }

    pub fn offset(&self) -> i64 {
        self.0.offset()
    }

    /// Returns the timestamp in milliseconds since the Unix epoch, if the record has one.
    pub fn timestamp(&self) -> Option<i64> {
        self.0.timestamp()
    }

    pub fn key(&self) -> Option<&[u8]> {
        self.0.key()
    }

    pub fn value(&self) -> Option<&[u8]> {
        self.0.value()
    }

    /// Returns the approximate size before compression.
    pub(in crate::sink) fn size(&self) -> usize {
        const FRAMING_BYTES: usize = 8;
        let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers = self.headers().map(|(name, it)| name.len() + length(it));
        FRAMING_BYTES + length(self.key()) + length(self.value()) + headers.sum::<usize>()
    }

    /// Returns the names and values of all headers.
    pub(crate) fn headers(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        (0..).map_while(|index| self.0.header_at(index))
    }
}
