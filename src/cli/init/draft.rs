//! Builds and renders the configuration file that `outboxd init` writes.

use super::database_url::DatabaseUrl;
use super::destination::Destination;
use super::{Mode, summary, tls};
use crate::infer::dialect::SqlFlavour;
use crate::infer::setting::{Basis, PLACEHOLDER, Setting};
use crate::model::TableName;
use crate::model::java_properties::{escape_key, escape_value};
use crate::router::MessageOptions;

const COMMENT_WIDTH: usize = 98;

/// A generated configuration.
pub(super) struct ConfigDraft(pub(super) Vec<Setting>);

/// The groups of options, in the order of the file: first what the user most often must change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DraftSection {
    Topic,
    Key,
    Value,
    OtherMessageParts,
    RowStates,
    Connection,
}

impl DraftSection {
    pub(super) fn of(key: &str) -> Self {
        let starts_with = |prefixes: &[&str]| prefixes.iter().any(|it| key.starts_with(it));
        match key {
            MessageOptions::TOPIC | "outboxd.topic.map" => Self::Topic,
            MessageOptions::EXCHANGE | MessageOptions::ROUTING_KEY => Self::Topic,
            MessageOptions::KEY | "outboxd.kafka.partitioner" => Self::Key,
            MessageOptions::VALUE | "outboxd.cosmos.payload" => Self::Value,
            "outboxd.cosmos.event.type" | "decimal.handling.mode" => Self::OtherMessageParts,
            _ if starts_with(&["key."]) => Self::Key,
            _ if starts_with(&["value."]) => Self::Value,
            _ if starts_with(&["outboxd.message.", "outboxd.tracing."]) => Self::OtherMessageParts,
            _ if starts_with(&["outboxd.poll.", "outboxd.snapshot.", "snapshot."]) => {
                Self::RowStates
            }
            "outboxd.cosmos.events" => Self::RowStates,
            _ => Self::Connection,
        }
    }

    pub(super) fn is_message(self) -> bool {
        self <= Self::OtherMessageParts
    }
}

impl ConfigDraft {
    /// Creates a draft with the options that select the database, the table and the mode.
    pub(super) fn new(url: &DatabaseUrl, table: &TableName, mode: Mode) -> Self {
        let name = sanitize_name(&url.database);
        // Connectors for different tables must not share a slot: each would advance the slot past
        // the other's undelivered events.
        let connector = match table.schema == url.default_schema() {
            true => format!("{name}-{}", sanitize_name(&table.name)),
            false => format!("{name}-{}", sanitize_name(&table.to_string())),
        };
        let (class, database_option) = match url.dialect {
            SqlFlavour::Postgres => ("Postgres", "database.dbname"),
            SqlFlavour::SqlServer => ("SqlServer", "database.names"),
            SqlFlavour::MySql => ("MySql", "database.dbname"),
        };
        let mode_name = match mode {
            Mode::Log => "log",
            Mode::Poll => "poll",
        };
        let mut settings = vec![
            Setting::new("name", &connector),
            Setting::new("connector.class", class),
            Setting::new("outboxd.source.mode", mode_name),
            Setting::new("database.hostname", url.hosts()),
        ];
        settings.extend(
            url.ports()
                .map(|ports| Setting::new("database.port", ports)),
        );
        settings.push(Setting::new(database_option, &url.database));
        settings.push(Setting::new("database.user", &url.user));
        if url.password.is_some() {
            let reference = format!("${{env:{}}}", url.password_variable());
            settings.push(Setting::new("database.password", reference));
        }
        settings.extend(
            url.options
                .iter()
                .map(|(key, value)| Setting::new(key, value)),
        );
        settings.push(Setting::new(
            "table.include.list",
            table_pattern(&table.to_string()),
        ));
        settings.extend(tls::list_settings(url.dialect, &url.tls));
        if (mode, url.dialect) == (Mode::Log, SqlFlavour::Postgres) {
            settings.extend([
                Setting::new("slot.name", slot_name(&connector)).explain(
                    "The slot tracks the delivered position; the publication selects the tables.",
                ),
                Setting::new("publication.name", slot_name(&connector)),
                Setting::new("publication.autocreate.mode", "filtered").explain(
                    "If the role owns the outbox, it is published again after it has been recreated.",
                ),
            ]);
        }
        Self(settings)
    }

    /// Adds the connection to the broker and the options that build messages.
    pub(super) fn add_messages(&mut self, destination: &Destination<'_>, messages: &[Setting]) {
        self.0.extend(destination.settings());
        self.0.extend_from_slice(messages);
    }

    pub(super) fn find_mut(&mut self, key: &str) -> Option<&mut Setting> {
        self.0.iter_mut().find(|setting| setting.key == key)
    }

    /// Returns whether the file describes a table or container that is polled.
    pub(super) fn is_polled(&self) -> bool {
        self.0.iter().any(|it| it.key.starts_with("outboxd.poll."))
    }

    /// Returns the options in the `KEY=VALUE` format of `--set`. An open question has its first
    /// choice, or is left out.
    pub(super) fn overrides(&self) -> Vec<String> {
        let options = self.0.iter().filter(|setting| !setting.key.is_empty());
        let format = |setting: &Setting| {
            let value = setting.value.as_ref().or(setting.choices.first())?;
            Some(format!("{}={value}", setting.key))
        };
        options.filter_map(format).collect()
    }

    /// Renders a `.properties` file. Also returns each open question with its line number.
    pub(super) fn render(&self) -> (String, Vec<(usize, &Setting)>) {
        let (mut lines, mut questions) = (Vec::new(), Vec::new());
        // A note stays below the option that it follows.
        let settings = self
            .0
            .iter()
            .scan(DraftSection::Connection, |section, setting| {
                if !setting.key.is_empty() {
                    *section = DraftSection::of(&setting.key);
                }
                Some((*section, setting))
            });
        let mut settings = Vec::from_iter(settings);
        settings.sort_by_key(|(section, _)| *section);
        let mut previous = None;
        for (section, setting) in settings {
            let key = &setting.key;
            let comment = labelled_comment(setting);
            let starts_section = previous.replace(section) != Some(section);
            if !lines.is_empty() && (starts_section || !comment.is_empty()) {
                lines.push(String::new());
            }
            let comment = wrap(&comment).into_iter();
            lines.extend(comment.map(|line| format!("# {}", escape_value(&line))));
            if setting.basis != Basis::Chosen {
                let choices = setting.choices.iter();
                let choices = choices.filter(|it| Some(*it) != setting.value.as_ref());
                lines.extend(choices.map(|it| format!("#   possible value: {}", escape_value(it))));
            }
            match &setting.value {
                _ if key.is_empty() => {}
                Some(value) => lines.push(format!("{}={}", escape_key(key), escape_value(value))),
                None => {
                    lines.push(format!("{}={PLACEHOLDER}", escape_key(key)));
                    questions.push((lines.len(), setting));
                }
            }
        }
        (lines.join("\n") + "\n", questions)
    }
}

/// Returns the comment, which for a part of the summary starts with what the value rests on.
fn labelled_comment(setting: &Setting) -> String {
    match summary::is_part(&setting.key) && setting.value.is_some() {
        true => format!("[{}] {}", summary::label(setting), setting.comment),
        false => setting.comment.clone(),
    }
}

/// Breaks text into lines at spaces.
pub(super) fn wrap(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines
            .last_mut()
            .filter(|line| line.len() + word.len() < COMMENT_WIDTH)
        {
            Some(line) => line.extend([" ", word]),
            None => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Returns a regular expression that matches exactly this table name.
fn table_pattern(table: &str) -> String {
    let mut text = String::new();
    for character in table.chars() {
        if "\\^$|?*+()[]{},".contains(character) {
            text.push('\\');
        }
        text.push(character);
    }
    text
}

/// Replaces characters that are not valid in topic and connector names.
pub(super) fn sanitize_name(database: &str) -> String {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
    database
        .chars()
        .map(|c| if is_allowed(c) { c } else { '-' })
        .collect()
}

/// Derives a slot name. Long names are truncated from the left so that the table name is kept.
fn slot_name(name: &str) -> String {
    const MAX_LEN: usize = 57;
    let mut name = name.to_ascii_lowercase().replace('-', "_");
    name.split_off(name.len().saturating_sub(MAX_LEN))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{self, ConfigErrors, Environment};

    fn draft(url: &str, schema: &str, name: &str, mode: Mode) -> ConfigDraft {
        draft_for("kafka:9092", url, (schema, name), mode)
    }

    fn draft_for(
        brokers: &str,
        url: &str,
        (schema, name): (&str, &str),
        mode: Mode,
    ) -> ConfigDraft {
        let table = TableName {
            schema: schema.to_owned(),
            name: name.to_owned(),
        };
        let url: DatabaseUrl = url.parse().unwrap();
        let mut draft = ConfigDraft::new(&url, &table, mode);
        let destination = Destination::of(brokers);
        let messages = super::super::default_messages(&url, mode, destination.addressing());
        draft.add_messages(&destination, &messages);
        draft
    }

    fn load(draft: &ConfigDraft) -> Result<config::Connector, ConfigErrors> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("claims.properties");
        let (text, _) = draft.render();
        assert!(text.is_ascii() && !text.contains("S3cr3t"), "{text}");
        std::fs::write(&file, text).unwrap();
        let environment = Environment::from([
            ("PGPASSWORD", "x"),
            ("SQLCMDPASSWORD", "x"),
            ("MYSQL_PWD", "x"),
            ("RABBITMQ_PASSWORD", "x"),
        ]);
        let loaded = config::load_connector(&file, None, &[], &environment)?;
        assert_eq!(loaded.warnings, []);
        Ok(loaded.config)
    }

    #[test]
    fn each_table_gets_its_own_slot() {
        for (schema, table, expected) in [
            ("public", "outbox", "shop_outbox"),
            ("public", "Events", "shop_events"),
            ("billing", "outbox", "shop_billing_outbox"),
        ] {
            let draft = draft("postgres://app@db/shop", schema, table, Mode::Log);
            assert!(draft.overrides().contains(&format!("slot.name={expected}")));
        }
    }

    #[test]
    fn rendered_file_matches_settings_and_omits_password() {
        let table = TableName {
            schema: "public".to_owned(),
            name: "Out$box é".to_owned(),
        };
        for mode in [Mode::Poll, Mode::Log] {
            let draft = draft(
                "postgres://a%5Cpp:S3cr3t@db/My%20Claims",
                &table.schema,
                &table.name,
                mode,
            );
            let config = load(&draft).unwrap().into_postgres().unwrap();
            assert_eq!(config.source.user, "a\\pp");
            assert_eq!(config.source.database, "My Claims");
            assert_eq!(config.polling.is_some(), mode == Mode::Poll);
            assert!(config.source.tables.includes(&table).unwrap());
        }
    }

    #[test]
    fn file_begins_with_the_message_and_has_no_boilerplate() {
        for mode in [Mode::Poll, Mode::Log] {
            let (text, _) = draft("postgres://app@db/shop", "public", "outbox", mode).render();
            assert!(text.starts_with("# [guess] Which topic"), "{text}");
            let options = text.lines().filter(|line| !line.starts_with('#'));
            let keys = options.filter_map(|line| Some(line.split_once('=')?.0));
            let first = [
                MessageOptions::TOPIC,
                MessageOptions::KEY,
                MessageOptions::VALUE,
            ];
            assert_eq!(Vec::from_iter(keys.take(3)), first);
            for boilerplate in ["io.debezium", "org.apache", "transforms", "topic.prefix"] {
                assert!(!text.contains(boilerplate), "{text}");
            }
        }
    }

    #[test]
    fn note_stays_with_its_option() {
        let draft = ConfigDraft(vec![
            Setting::new("outboxd.poll.pending", "a"),
            Setting::note("About a."),
            Setting::new("outboxd.message.id", "b"),
        ]);
        assert_eq!(
            draft.render().0,
            "outboxd.message.id=b\n\noutboxd.poll.pending=a\n\n# About a.\n"
        );
    }

    #[test]
    fn header_names_are_escaped() {
        assert_eq!(escape_key("a.b c:d=é"), r"a.b\ c\:d\=\u00e9");
    }

    #[test]
    fn sql_server_file_loads_in_both_modes() {
        for mode in [Mode::Poll, Mode::Log] {
            let url = "sqlserver://sa:S3cr3t@db:1444/shop?encrypt=strict&hostNameInCertificate=db";
            let config::Connector::SqlServer(config) =
                load(&draft(url, "dbo", "Outbox", mode)).unwrap()
            else {
                panic!("the source is not SQL Server");
            };
            assert_eq!(
                (config.source.port, config.source.database.as_str()),
                (Some(1444), "shop")
            );
            assert_eq!(
                config.source.encryption,
                crate::source::sqlserver::Encryption::Strict
            );
        }
    }

    #[test]
    fn mysql_file_loads_in_both_modes() {
        for mode in [Mode::Poll, Mode::Log] {
            let url = "mysql://app:S3cr3t@db/shop?sslMode=REQUIRED";
            let config::Connector::MySql(config) =
                load(&draft(url, "shop", "outbox", mode)).unwrap()
            else {
                panic!("the source is not MySQL");
            };
            assert_eq!(config.common.name, "shop-outbox");
            assert_eq!(config.polling.is_some(), mode == Mode::Poll);
            assert_eq!(config.source.database.as_deref(), Some("shop"));
        }
    }

    #[test]
    fn rabbitmq_file_loads_for_each_database_and_mode() {
        for (url, schema) in [
            ("postgres://app@db/shop", "public"),
            ("sqlserver://sa:S3cr3t@db/shop", "dbo"),
        ] {
            for mode in [Mode::Poll, Mode::Log] {
                let brokers = "amqps://app:S3cr3t@a,b/shop";
                let draft = draft_for(brokers, url, (schema, "outbox"), mode);
                assert!(load(&draft).unwrap().sink.capabilities().has_routing_key);
                let (text, _) = draft.render();
                assert!(text.starts_with("# [guess] To which exchange"), "{text}");
                assert!(!text.contains(MessageOptions::TOPIC), "{text}");
            }
        }
    }

    #[test]
    fn open_question_is_rejected_at_its_line() {
        for key in [
            "outboxd.poll.pending",
            "outboxd.poll.on.delivered",
            "outboxd.poll.due",
            "outboxd.poll.identity",
            "outboxd.message.topic",
            "outboxd.message.header.eventId",
            "outboxd.message.header.a b:c=d",
            "key.converter",
            "snapshot.mode",
        ] {
            let mode = if key == "snapshot.mode" {
                Mode::Log
            } else {
                Mode::Poll
            };
            let mut draft = draft("postgres://app@db/shop", "public", "outbox", mode);
            draft.0.retain(|setting| setting.key != key);
            draft
                .0
                .push(Setting::question(key, vec!["a\nb".to_owned()]).explain("Unknown."));
            let line = draft.render().1[0].0;
            let errors = load(&draft).expect_err(key).to_string();
            assert!(
                errors.contains(&format!(":{line}: {key}: the value is a placeholder")),
                "{errors}"
            );
        }
    }
}
