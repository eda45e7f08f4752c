//! The report of `outboxd adopt` for any change log, from the facts that its database finds.

use serde_json::Value;

use crate::config::{OffsetStore, Settings};
use crate::driver::takeover::{GUARANTEE_ENDS, Takeover, set_offset_command, stop_instructions};
use crate::relay::recovery_command::command;

/// What a database finds about a takeover from Debezium.
pub(crate) struct LogTakeover {
    /// The server or the database.
    pub(crate) location: String,
    /// Debezium's offset, and where it is stored.
    pub(crate) offset: String,
    /// outboxd's position, and where it is stored.
    pub(crate) position: String,
    pub(crate) duplicates: String,
    /// The reasons why taking over is unsafe.
    pub(crate) blockers: Vec<String>,
    /// What to avoid even if it is safe.
    pub(crate) warning: &'static str,
    /// The step between stopping Debezium and starting outboxd, if one is needed.
    pub(crate) preparation: Option<String>,
    pub(crate) offset_return: OffsetReturn,
    /// The step before Debezium resumes in Kafka Connect, if one is needed.
    pub(crate) before_resuming: Option<&'static str>,
    /// The risk if Debezium restarts from its old offset, besides duplicates.
    pub(crate) restart_risk: Option<&'static str>,
}

/// How outboxd's position reaches the offsets topic in a rollback.
pub(crate) enum OffsetReturn {
    /// outboxd stores it there, in Debezium's format.
    Shared,
    /// It must be copied from a table, which has none yet.
    NoPosition,
    /// It must be copied from a table.
    Copy {
        position: String,
        partition: Value,
        offset: Value,
    },
}

impl LogTakeover {
    pub(super) fn describe(self, config: &Settings) -> Takeover {
        let summary = format!(
            "connector {}, {}\n\nDebezium's offset   {}\noutboxd's position  {}\nduplicates          {}\ndelivery            {GUARANTEE_ENDS}\n",
            config.name, self.location, self.offset, self.position, self.duplicates
        );
        let steps = [
            numbered_list("To take over", &self.takeover_steps(config)),
            numbered_list("To roll back", &self.rollback_steps(config)),
        ];
        Takeover {
            summary,
            blockers: self.blockers,
            warning: self.warning,
            steps: steps.join("\n"),
        }
    }

    fn takeover_steps(&self, config: &Settings) -> Vec<String> {
        let mut steps = vec![format!(
            "Stop Debezium permanently, then rerun this command: the offset changes while Debezium runs.\n\n{}\n",
            stop_instructions(config)
        )];
        steps.extend(self.preparation.clone());
        steps.push(command(config, "check", ""));
        steps.push(command(config, "run", ""));
        steps
    }

    fn rollback_steps(&self, config: &Settings) -> Vec<String> {
        let mut steps = vec!["Stop outboxd with SIGTERM so that it saves its position.".to_owned()];
        if !matches!(config.offsets, OffsetStore::Topic(_)) {
            let mut restart = vec![
                "Start Debezium. It resumes from its old offset, so events delivered by outboxd will be sent again, \
                 with the same ids.",
            ];
            restart.extend(self.restart_risk);
            steps.push(restart.join(" "));
            return steps;
        }

        if let Some(copy) = self.offset_return.to_step(&config.name) {
            let adopt = command(config, "adopt", "");
            steps.push(format!("Run {adopt} again to get the final position."));
            steps.push(copy);
        }
        steps.extend(self.before_resuming.map(str::to_owned));
        steps.push(format!(
            "curl -X PUT http://CONNECT:8083/connectors/{}/resume",
            config.name
        ));
        steps
    }
}

impl OffsetReturn {
    fn to_step(&self, connector: &str) -> Option<String> {
        match self {
            Self::Shared => None,
            Self::NoPosition => {
                Some("Set Debezium's offset to outboxd's final position.".to_owned())
            }
            Self::Copy {
                position,
                partition,
                offset,
            } => Some(format!(
                "Set Debezium's offset to outboxd's position (now {position}):\n\n{}\n",
                set_offset_command(connector, partition, offset)
            )),
        }
    }
}

fn numbered_list(title: &str, steps: &[String]) -> String {
    let mut text = format!("{title}\n");
    for (number, step) in (1..).zip(steps) {
        text.push_str(&format!("  {number}. {step}\n"));
    }
    text
}
