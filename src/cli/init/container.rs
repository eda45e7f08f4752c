//! `outboxd init` for a Cosmos DB container.

mod address;

use std::collections::HashSet;

use secrecy::SecretString;
use serde_json::Value;

use self::address::ContainerAddress;
pub(super) use self::address::is_cosmos_address;
use super::draft::{ConfigDraft, sanitize_name};
use super::report::Report;
use super::{InitArgs, Mode, database_error, preview, usage_error};
use crate::cli::{Exit, block_on, print_error, print_line};
use crate::config::Connector;
use crate::infer::document::{self, DocumentSelection, EVENTS_OPTION, Events};
use crate::infer::setting::Setting;
use crate::infer::{DELIVERED_OPTION, DUE_OPTION, KEEP_OPTION, PENDING_OPTION};
use crate::model::{DocumentCondition, TableName, TopicName};
use crate::source::cosmos::{CosmosError, Database, SampleEnd};
use crate::source::poll::interface::PollSource;

const KEY_VARIABLE: &str = "COSMOS_KEY";
/// The maximum number of searches for states that the sample does not have.
const MAX_SEARCHES: usize = 3;

fn cosmos_error(error: CosmosError) -> Exit {
    database_error(error.into())
}

impl InitArgs {
    pub(super) fn execute_for_container(&self) -> Exit {
        if self.mode == Some(Mode::Log) {
            return usage_error("Cosmos DB events are always polled; remove --mode log");
        }
        let mut address = match ContainerAddress::parse(&self.database, self.table.as_deref()) {
            Ok(address) => address,
            Err(message) => return usage_error(message),
        };
        let env_key = std::env::var(KEY_VARIABLE).ok().filter(|it| !it.is_empty());
        let is_key_missing = address.key.is_some() && env_key.is_none();
        let report = self.report(is_key_missing.then_some(KEY_VARIABLE));
        address.key = address.key.or(env_key.map(SecretString::from));
        if address.key.is_none() && !address.uses_identity {
            return usage_error(format_args!(
                "no account key was provided: set {KEY_VARIABLE}, or add ?login=azure to the URL to use an Azure identity"
            ));
        }
        match block_on(Box::pin(self.configure_container(&address, &report))) {
            Ok(Ok(exit) | Err(exit)) => exit,
            Err(error) => print_error(&error, Exit::Failed),
        }
    }

    /// Runs the command. An error has already been printed.
    async fn configure_container(
        &self,
        address: &ContainerAddress,
        report: &Report<'_>,
    ) -> Result<Exit, Exit> {
        let mut draft = draft_connection(address);
        let database = connect(self, address, &draft).await?;
        let name = TableName {
            schema: address.database.clone(),
            name: address.container.clone(),
        };
        let label = format!("{}/{}", address.database, address.container);
        let (selection, sample) = sample_events(&database, &name)
            .await
            .map_err(cosmos_error)?;
        let events = Events::new(&sample, &selection.condition, &name);
        let states = events.state_settings();
        let states =
            states.map_err(|reason| usage_error(format_args!("container {label} {reason}")))?;
        draft.0.push(selection.setting);
        draft.0.extend(states);
        let (days, note) = match self.delete_delivered {
            true => ("0", "Each event expires once it is delivered"),
            false => ("forever", "Delivered events are kept"),
        };
        draft.0.push(Setting::new(KEEP_OPTION, days).explain(
            "Number of days after which a delivered event expires through its ttl, or 'forever'.",
        ));
        let key = &database.settings().key;
        let (destination, prefix) = (self.destination(), sanitize_name(&address.database));
        let message = events.message_mapping(&prefix, destination.addressing(), key);
        draft.add_messages(&destination, &message.settings);
        let questions = self.complete_and_write(&mut draft)?;
        print_line(&format_args!(
            "Wrote {}, which polls container {label}.\n\n{}\n{note} ({KEEP_OPTION}={days}).",
            self.file.display(),
            draft.summarize()
        ));
        message.notes.iter().for_each(|note| print_line(note));
        print_line(&"");
        if !questions.is_empty() {
            return Ok(report.finish_with_questions(&questions, &draft));
        }
        let config = self.load_file((KEY_VARIABLE, address.key.as_ref()))?;
        match describe_events(&database, &config, &draft.0).await {
            Ok(counts) => print_line(&counts),
            Err(error) => print_line(&format_args!("The events could not be counted: {error}\n")),
        }
        if let Some(config) = config.source().polled() {
            print_line(&preview::describe_first_message(config).await);
        }
        Ok(report.finish(&config, &draft).await)
    }
}

fn draft_connection(address: &ContainerAddress) -> ConfigDraft {
    let ContainerAddress {
        database,
        container,
        ..
    } = address;
    let mut settings = vec![
        Setting::new("name", sanitize_name(&format!("{database}-{container}"))),
        Setting::new("connector.class", "CosmosSource"),
        Setting::new("azure.cosmos.account.endpoint", &address.endpoint)
            .explain("Cosmos DB connection."),
        match address.uses_identity {
            true => Setting::new("outboxd.cosmos.login", "azure"),
            false => Setting::new(
                "azure.cosmos.account.key",
                format!("${{env:{KEY_VARIABLE}}}"),
            ),
        },
        Setting::new("azure.cosmos.source.database.name", database),
        Setting::new("azure.cosmos.source.containers.includedList", container),
    ];
    if TopicName::new(container.as_str()).is_err() {
        let map = format!("{}#{container}", sanitize_name(container));
        settings.push(Setting::new("azure.cosmos.source.containers.topicMap", map));
    }
    ConfigDraft(settings)
}

async fn connect(
    args: &InitArgs,
    address: &ContainerAddress,
    draft: &ConfigDraft,
) -> Result<Database, Exit> {
    let config = args.load_draft((KEY_VARIABLE, address.key.as_ref()), draft);
    let Connector::Cosmos(config) = config.map_err(usage_error)? else {
        return Err(usage_error("--database does not name a Cosmos DB account"));
    };
    let result = Box::pin(Database::open(config.source.clone())).await;
    result
        .map_err(|error| print_error(&config.source.diagnose(&error, error.class()), Exit::Failed))
}

/// Outlines of distinct documents.
#[derive(Default)]
struct Sample {
    documents: Vec<Value>,
    /// The resource ID and ETag of each.
    seen: HashSet<String>,
}

impl Sample {
    /// Adds documents that match a query condition. Returns whether there may be more.
    async fn extend(&mut self, database: &Database, condition: &str) -> Result<bool, CosmosError> {
        for end in [SampleEnd::Newest, SampleEnd::Oldest] {
            let outline = |it: Value| {
                let version = format!("{:?}", [it.get("_rid"), it.get("_etag")]);
                self.seen.insert(version).then(|| document::outline(it))
            };
            let found = database.sample_documents(condition, end, outline).await?;
            self.documents.extend(found.items);
            if !found.has_more {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Decides which documents are events, and returns a sample of them.
async fn sample_events(
    database: &Database,
    name: &TableName,
) -> Result<(DocumentSelection, Vec<Value>), CosmosError> {
    let mut sample = Sample::default();
    let mut has_more = sample.extend(database, "true").await?;
    if has_more {
        sample
            .extend(database, &DocumentSelection::search_sql())
            .await?;
    }
    let selection = DocumentSelection::infer(&sample.documents, &name.name);
    let events = selection.condition.sql();
    if has_more && selection.condition != DocumentCondition::ALWAYS {
        has_more = sample.extend(database, &events).await?;
    }
    sample
        .documents
        .retain(|it| selection.condition.matches(it));
    let is_partial = has_more;
    for _ in 0..MAX_SEARCHES {
        let unsampled = Events::new(&sample.documents, &selection.condition, name).unsampled();
        let Some(unsampled) = unsampled.filter(|_| has_more) else {
            break;
        };
        has_more = sample
            .extend(database, &format!("{events} AND {}", unsampled.sql()))
            .await?;
    }
    if is_partial {
        let searches = Events::new(&sample.documents, &selection.condition, name).postponed();
        for postponed in searches {
            let condition = format!("{events} AND {}", postponed.sql());
            sample.extend(database, &condition).await?;
        }
    }
    Ok((selection, sample.documents))
}

/// Returns a line for each class of documents, with its size and its condition.
async fn describe_events(
    database: &Database,
    config: &Connector,
    settings: &[Setting],
) -> Result<String, CosmosError> {
    let Connector::Cosmos(config) = config else {
        return Ok(String::new());
    };
    let value = |key| Setting::find(settings, key).unwrap_or("as marked");
    let mut text = String::from("Documents:\n");
    let descriptions = [
        ("pending", value(PENDING_OPTION).to_owned()),
        (
            "not yet due",
            format!("pending until {}", value(DUE_OPTION)),
        ),
        ("delivered", value(DELIVERED_OPTION).to_owned()),
        (
            "ignored",
            "neither pending nor delivered; never sent".to_owned(),
        ),
        ("not events", format!("do not match {EVENTS_OPTION}")),
    ];
    for ((name, description), condition) in descriptions
        .into_iter()
        .zip(config.source.document_classes())
    {
        if let Some(condition) = condition {
            let count = preview::format_exact_count(database.count_documents(&condition).await?);
            text += &format!("    {name:<12}{count:>6}   {description}\n");
        }
    }
    Ok(text)
}
