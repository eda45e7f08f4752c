//! A page of query results, parsed one document at a time.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::CosmosError;
use super::response::CosmosResponse;

/// A page of query results, kept as text because parsed JSON uses several times as much memory.
#[derive(Debug, Default)]
pub struct Page {
    body: String,
    /// The continuation token, or `None` on the last page. A page can be empty and still have one.
    pub next: Option<String>,
    /// The server time of the response, in seconds since the Unix epoch.
    pub asked: i64,
    /// The request charge, in request units.
    pub charge: f64,
}

#[derive(Deserialize)]
struct QueryResponseBody<'b> {
    #[serde(borrow, rename = "Documents")]
    documents: Vec<&'b RawValue>,
}

const OPERATION: &str = "reading documents";

impl Page {
    pub(super) fn from_response(response: CosmosResponse) -> Self {
        Self {
            body: response.body,
            next: response.continuation,
            asked: response.date,
            charge: response.charge,
        }
    }

    /// Returns the size of the page in bytes.
    pub fn size(&self) -> usize {
        self.body.len()
    }

    /// Parses the documents one at a time and collects the values that the closure returns.
    ///
    /// # Errors
    /// Fails if the response is not a query result.
    pub fn map<T>(&self, mut f: impl FnMut(Value) -> Option<T>) -> Result<Vec<T>, CosmosError> {
        let malformed = |error: serde_json::Error| CosmosError::Malformed {
            doing: OPERATION,
            why: error.to_string(),
        };
        let QueryResponseBody { documents } =
            serde_json::from_str(&self.body).map_err(malformed)?;
        let mut results = Vec::with_capacity(documents.len());
        for document in documents {
            let text = document.get();
            let document = serde_json::from_str(text)
                .or_else(|_| serde_json::from_str(&replace_lone_surrogates(text)))
                .map_err(malformed)?;
            results.extend(f(document));
        }
        Ok(results)
    }
}

/// Replaces unpaired surrogates with U+FFFD. Languages with UTF-16 strings can split a surrogate
/// pair and serialise only one half, such as `\ud83d`. Their own encoders also substitute U+FFFD.
fn replace_lone_surrogates(json: &str) -> Cow<'_, str> {
    const REPLACEMENT: &str = "\\ufffd";
    let surrogate_at = |offset: usize| -> Option<u16> {
        let digits = json.get(offset..offset + 6)?.strip_prefix("\\u")?;
        let unit = u16::from_str_radix(digits, 16).ok()?;
        (0xd800..0xe000).contains(&unit).then_some(unit)
    };
    let (mut output, mut copied_len, mut offset) = (String::new(), 0, 0);
    while let Some(distance) = json.get(offset..).and_then(|rest| rest.find('\\')) {
        let start = offset + distance;
        // Skip a valid pair as a whole, and skip the second character of any other escape.
        offset = match (surrogate_at(start), surrogate_at(start + 6)) {
            (None, _) => start + 2,
            (Some(0xd800..0xdc00), Some(0xdc00..)) => start + 12,
            (Some(_), _) => {
                output.push_str(json.get(copied_len..start).unwrap_or_default());
                output.push_str(REPLACEMENT);
                copied_len = start + 6;
                copied_len
            }
        };
    }
    match copied_len {
        0 => json.into(),
        _ => (output + json.get(copied_len..).unwrap_or_default()).into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lone_surrogate_is_replaced_and_document_is_kept() {
        let body = r#"{"_rid": "r", "Documents": [{"id": "1", "Payload": "cut \ud83d"},
            {"id": "2", "Payload": "\ud83d\ude00 \ude00\ud83d \\ud83d \" \ud83d\ud83d\ude00"}], "_count": 2}"#;
        let page = Page {
            body: body.to_owned(),
            ..Page::default()
        };
        let payloads = page
            .map(|mut document| Some(document["Payload"].take()))
            .unwrap();
        assert_eq!(
            payloads,
            [
                json!("cut \u{fffd}"),
                json!("😀 \u{fffd}\u{fffd} \\ud83d \" \u{fffd}😀")
            ]
        );
        let error = Page::default().map(Some).unwrap_err().to_string();
        assert!(error.contains("invalid response"), "{error}");
    }
}
