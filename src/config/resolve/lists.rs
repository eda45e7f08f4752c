//! Resolves pairs of include and exclude lists.

use super::ConfigReader;
use crate::model::{NameFilter, PatternList};

/// Builds a filter from the keys `[include, exclude]`. As in Debezium, only one may be set.
pub(super) fn name_filter(reader: &mut ConfigReader<'_>, keys: [&str; 2]) -> Option<NameFilter> {
    let [include, exclude] = keys;
    let mut list = |key: &str| {
        let Some(text) = reader.text(key) else {
            return reader.has_no_error(key).then_some(None);
        };
        match PatternList::new(text) {
            Ok(list) => Some(Some(list)),
            Err(error) => {
                reader.report_invalid(
                    key,
                    &error,
                    "expected a comma-separated list of Java regular expressions",
                );
                None
            }
        }
    };
    match (list(include)?, list(exclude)?) {
        (None, None) => Some(NameFilter::All),
        (Some(list), None) => Some(NameFilter::Include(list)),
        (None, Some(list)) => Some(NameFilter::Exclude(list)),
        (Some(_), Some(_)) => {
            let message = format!("{include} is also set");
            reader.problem(exclude, message, "remove one of the two options");
            None
        }
    }
}
