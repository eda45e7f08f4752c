//! Decides whether a new publication has all tables, which is Debezium's default.
//!
//! Such a publication includes an outbox from its creation, but sends the inserts of every table to
//! the connector. A file has to ask for it.

use crate::config::PostgresSettings;
use crate::model::registered_name;
use crate::source::postgres::{PublicationAutocreate, RoleFacts, SourceOptions};
use crate::source::table::OutboxFacts;

/// Returns whether the connector was registered without a mode, as it would be with Debezium.
pub(super) fn expects_debezium_default(config: &PostgresSettings) -> bool {
    config.source.autocreate == PublicationAutocreate::Unsaid
        && registered_name(&config.file).is_some()
}

/// Returns the options with which a missing publication is created for these outboxes.
///
/// A connector without the router may want updates later, so it lists its tables if it has any.
pub(crate) fn creation_options(
    config: &PostgresSettings,
    role: Option<&RoleFacts>,
    outboxes: &[OutboxFacts],
) -> SourceOptions {
    let mut source = SourceOptions::clone(&config.source);
    if expects_debezium_default(config)
        && role.is_some_and(|role| role.superuser)
        && !source.has_messages_only()
        && (source.tables.has_router() || outboxes.is_empty())
    {
        source.autocreate = PublicationAutocreate::AllTables;
    }
    source
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;
    use crate::model::registered_argument;

    #[test]
    fn only_a_request_or_a_registered_superuser_publishes_all_tables() {
        use PublicationAutocreate::{AllTables, Disabled, Filtered, NoTables, Unsaid};
        let facts = samples::facts();
        for mode in [AllTables, Disabled, Filtered, NoTables, Unsaid] {
            for is_registered in [false, true] {
                for is_superuser in [Some(true), Some(false), None] {
                    let mut config = samples::config();
                    config.source.autocreate = mode;
                    if is_registered {
                        config.common.file = registered_argument("claims");
                    }
                    let role = is_superuser.map(|superuser| RoleFacts {
                        superuser,
                        ..facts.role.clone().unwrap()
                    });

                    let outboxes = &facts.stream.tables;
                    let options = creation_options(&config, role.as_ref(), outboxes);
                    let case = (mode, is_registered, is_superuser);
                    let expected = mode == AllTables || case == (Unsaid, true, Some(true));
                    assert_eq!(options.publishes_all_tables(outboxes), expected, "{case:?}");
                }
            }
        }
    }
}
