//! Checks the configured property names against sample documents.

use serde_json::{Map, Value, json};

use super::{CosmosError, Database, Query, is_synthetic_column};

/// The result of comparing the configured property names with sample documents. Names are
/// case-sensitive, and a query with a wrong name silently returns no results.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpellingCheck {
    /// At least one event has all configured properties.
    Fits,
    /// No event was found.
    NoEvent,
    /// The documents use different names.
    Differs(Vec<NameMismatch>),
}

/// A mismatch in a property name, or in the type value that identifies events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameMismatch {
    /// The configured name.
    pub wanted: String,
    /// The name in the document, or `None` if there is no similar name.
    pub found: Option<String>,
}

impl Database {
    /// Checks the property names in a sample of events. If no events exist, searches for documents
    /// that would be events if the configured names were spelled differently.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn check_spelling(&self) -> Result<SpellingCheck, CosmosError> {
        const SAMPLE_SIZE: usize = 100;
        let names = &self.options().outbox.names;
        let sql = format!("SELECT * FROM c WHERE c[{}] = @events", json!(names.kind));
        let events = Query::new(&sql, [("@events", json!(names.events))]);
        // Use the best match, because an individual event can lack a property such as a null
        // payload.
        let events = self.sample_documents(&events, SAMPLE_SIZE).await?;
        let mismatches = events.iter().map(|event| self.find_mismatches(event));
        if let Some(mismatches) = mismatches.min_by_key(Vec::len) {
            return Ok(match mismatches.is_empty() {
                true => SpellingCheck::Fits,
                false => SpellingCheck::Differs(mismatches),
            });
        }
        let documents = self
            .sample_documents(&Query::new("SELECT * FROM c", []), SAMPLE_SIZE)
            .await?;
        let misspellings = documents.iter().find_map(|document| {
            let (_, value) = find_similar(document, &names.kind)?;
            let value = value
                .as_str()
                .filter(|value| value.eq_ignore_ascii_case(&names.events))?;
            let mut mismatches = self.find_mismatches(document);
            if value != names.events {
                mismatches.push(NameMismatch::new(&names.events, Some(value)));
            }
            (!mismatches.is_empty()).then_some(mismatches)
        });
        Ok(misspellings.map_or(SpellingCheck::NoEvent, SpellingCheck::Differs))
    }

    /// Returns a page of documents from the first range that has any results.
    async fn sample_documents(
        &self,
        query: &Query,
        max_items: usize,
    ) -> Result<Vec<Map<String, Value>>, CosmosError> {
        let container = self.container();
        for range in container.ranges().await? {
            let mut continuation = None;
            loop {
                let page = container
                    .query(&range, query, max_items, continuation.as_deref())
                    .await?;
                let documents = page.map(|document| match document {
                    Value::Object(document) => Some(document),
                    _ => None,
                })?;
                continuation = page.next;
                if !documents.is_empty() {
                    return Ok(documents);
                }
                if continuation.is_none() {
                    break;
                }
            }
        }
        Ok(Vec::new())
    }

    /// Returns the mismatches between an event and the configuration.
    fn find_mismatches(&self, event: &Map<String, Value>) -> Vec<NameMismatch> {
        let names = &self.options().outbox.names;
        let columns = self
            .options()
            .columns
            .iter()
            .filter(|name| !is_synthetic_column(name));
        let required_names = columns.chain([&names.kind, &names.published, &names.created]);
        let missing_names = required_names
            .filter(|name| !event.contains_key(*name))
            .map(|name| {
                let actual_name = find_similar(event, name).map(|(actual_name, _)| actual_name);
                NameMismatch::new(name, actual_name)
            });
        // These properties are created on demand, so only a differently spelled duplicate is a
        // problem.
        let optional_names = [&names.published_at, &names.attempts, &names.error];
        let duplicates = optional_names
            .into_iter()
            .filter(|name| !event.contains_key(*name))
            .filter_map(|name| {
                let (actual_name, _) = find_similar(event, name)?;
                Some(NameMismatch::new(name, Some(actual_name)))
            });
        let mut mismatches: Vec<NameMismatch> = Vec::new();
        for mismatch in missing_names.chain(duplicates) {
            if !mismatches.contains(&mismatch) {
                mismatches.push(mismatch);
            }
        }
        mismatches
    }
}

impl NameMismatch {
    fn new(expected: &str, actual: Option<&str>) -> Self {
        Self {
            wanted: expected.to_owned(),
            found: actual.map(str::to_owned),
        }
    }
}

/// Finds the property that matches `name`, ignoring case and underscores.
fn find_similar<'d>(document: &'d Map<String, Value>, name: &str) -> Option<(&'d str, &'d Value)> {
    let normalise = |name: &str| name.replace('_', "").to_lowercase();
    let expected = normalise(name);
    let mut properties = document.iter();
    let property =
        properties.find(|(name, _)| !name.starts_with('_') && normalise(name) == expected);
    property.map(|(name, value)| (name.as_str(), value))
}
