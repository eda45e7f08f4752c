//! Findings about publishing updates and deletes.
//!
//! No fix publishes them where that could make one of the application's statements fail (rule R16).

use super::alteration::{
    has_only_outboxes, identity_sql, publish, publish_only_inserts, skip_operations,
};
use crate::model::finding::Finding;
use crate::model::{Cause, Operations, TableName, advice, list_names, sql};
use crate::source::postgres::{PublicationFacts, SourceOptions, StreamFacts};
use crate::source::table::OutboxFacts;

/// Warns if the publication omits an operation that would produce records. Stopping would not bring
/// those back, and Debezium would not send them either.
pub(crate) fn check_omitted_operations(
    stream: &StreamFacts,
    source: &SourceOptions,
) -> Option<Finding> {
    let publication = stream.publication.as_ref()?;
    let wanted = source.wanted_operations(&stream.tables);
    let omitted = wanted.without(publication.operations()).describe_others()?;

    let skip = skip_operations(publication.operations(), wanted);
    let fix = match widening_sql(stream, source) {
        Ok(statement) => sql(format!("{statement}\n-- or, {skip}")),
        Err(obstacle) => advice(format!("{obstacle}; or, {skip}")),
    };

    let message = format!(
        "Publication {} does not publish {omitted}, so they are not sent, although skipped.operations does not \
         skip them. They cannot be recovered later.",
        source.publication
    );
    Some(Finding::warning(message, fix).with_cause(Cause::TableAtRisk))
}

/// Returns the SQL that adds the wanted operations to the publication, or else what has to be done.
fn widening_sql(stream: &StreamFacts, source: &SourceOptions) -> Result<String, String> {
    const RISK: &str = "publishing them could make the application's statements fail";
    let outboxes = &stream.tables;

    let is_dedicated = |publication: &&PublicationFacts| {
        let has_schema = |outbox: &OutboxFacts| outbox.facts.has_schema_in_publication;
        has_only_outboxes(publication, stream) && !outboxes.iter().any(has_schema)
    };
    let Some(publication) = stream.publication.as_ref().filter(is_dedicated) else {
        return Err(format!(
            "this publication can have other tables, on which {RISK}, so give the connector its own: \
             `outboxd check FILE --set publication.name=NEW_NAME` prints the steps"
        ));
    };

    for outbox in outboxes {
        let name = &outbox.table.name;
        if !outbox.can_publish_updates() {
            return Err(format!("{RISK}, so first {}", identity_advice(outbox)));
        }

        let is_partition =
            |table: &TableName| outbox.partitions.iter().any(|part| part.name == *table);
        let entries = publication.tables.iter();
        let mut entries = entries.filter(|entry| entry.name == *name || is_partition(&entry.name));
        if !entries.all(|entry| outbox.fits(entry)) {
            return Err(format!(
                "{RISK}, so first give table {name} a replica identity that has the columns of its row filter, \
                 and is within its column list"
            ));
        }
    }

    let wanted = source.wanted_operations(outboxes);
    Ok(publish(source, publication, wanted))
}

/// Refuses to create a publication if the wanted operations cannot be published for every outbox.
pub(crate) fn check_publishable(stream: &StreamFacts, source: &SourceOptions) -> Option<Finding> {
    let wanted = source.wanted_operations(&stream.tables);
    let operations = wanted.describe_others()?;
    let outboxes = stream.tables.iter();
    let unfit = Vec::from_iter(outboxes.filter(|outbox| !outbox.can_publish_updates()));
    let first = unfit.first().filter(|_| stream.publication.is_none())?;

    let skip = skip_operations(Operations::INSERTS, wanted);
    let statements: Option<Vec<String>> = unfit.iter().copied().map(fitting_identity_sql).collect();
    let fix = match statements {
        Some(statements) => sql(format!("{}\n-- or, {skip}", statements.join("\n"))),
        None => advice(format!("{}; or, {skip}", identity_advice(first))),
    };

    let message = format!(
        "Publication {} does not exist. It has to publish {operations}, which would make the application's own \
         statements fail without a fitting replica identity for {}.",
        source.publication,
        list_names(unfit.iter().map(|outbox| &outbox.table.name))
    );
    Some(Finding::error(message, fix))
}

/// Refuses to add an outbox to the publication if it needs a new key for its replica identity.
pub(crate) fn check_addable(
    outbox: &OutboxFacts,
    stream: &StreamFacts,
    source: &SourceOptions,
) -> Option<Finding> {
    let publication = stream.publication.as_ref()?;
    if !publication.operations().is_inserts_only()
        && !outbox.covers_new_partitions()
        && source.tables.is_unrouted(&outbox.table.name)
    {
        return Some(Finding::error(
            format!(
                "Publication {} does not include table {}, and adding it would make the application's UPDATE or \
                 DELETE fail in each new partition, which inherits no replica identity other than a primary key.",
                source.publication, outbox.table.name
            ),
            advice("give the table a primary key, and check again"),
        ));
    }

    let column = outbox.refused_identity_columns().next();
    let column = column.filter(|_| outbox.lacks_identity_for(publication))?;

    Some(Finding::error(
        format!(
            "Publication {} does not include table {}, and adding it would make the application's UPDATE or DELETE \
             fail: the table needs a replica identity without generated column '{column}', such as a primary key.",
            source.publication, outbox.table.name
        ),
        publish_only_inserts(publication, stream, source),
    ))
}

/// Returns the SQL after which the table's updates can be published, if it needs no new key.
fn fitting_identity_sql(outbox: &OutboxFacts) -> Option<String> {
    let mut columns = outbox.columns.iter();
    let needs_key =
        columns.any(|column| column.generated.is_some()) || !outbox.covers_new_partitions();
    (!needs_key).then(|| identity_sql(outbox))
}

fn identity_advice(outbox: &OutboxFacts) -> String {
    let partitions = if outbox.table.partitioned {
        " and each of its partitions"
    } else {
        ""
    };
    format!(
        "give table {}{partitions} REPLICA IDENTITY DEFAULT, and a primary key that is not deferrable and has no \
         generated column",
        outbox.table.name
    )
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use crate::source::postgres::publication_creation;
    use crate::source::table::{Partition, Storage};

    #[test]
    fn updates_are_published_only_if_every_partition_is_known_to_have_an_identity() {
        let (key, full, none) = (Some(vec!["id".to_owned()]), None, Some(Vec::new()));
        for (storage, identities, expected) in [
            (Storage::Logged, vec![key.clone()], true),
            (Storage::Logged, vec![key.clone(), full.clone()], true),
            (Storage::Foreign, vec![], true),
            (Storage::Logged, vec![none.clone()], false),
            (Storage::Logged, vec![key, full, none], false),
            // The identities have not been read.
            (Storage::Logged, vec![], false),
        ] {
            let mut stream = samples::facts().stream;
            let outbox = &mut stream.tables[0];
            let mut name = outbox.table.name.clone();
            name.name.push_str("_1");
            outbox.table.partitioned = true;
            outbox.partitions = vec![Partition { name, storage }];
            outbox.facts.partition_identities.clone_from(&identities);

            let may_join = !outbox.lacks_identity_for(stream.publication.as_ref().unwrap());
            assert_eq!(may_join, expected, "{identities:?}");
            let sql = publication_creation(&samples::config().source, &stream.tables);
            assert_eq!(sql.contains("update"), expected, "{identities:?}: {sql}");
        }
    }
}
