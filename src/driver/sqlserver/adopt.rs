//! Takeover from a Debezium connector that reads SQL Server change tables.

use serde_json::json;

use crate::config::{FirstChange, OffsetStore, SqlServerSettings};
use crate::driver::CommandError;
use crate::driver::takeover::{
    GUARANTEE_ENDS, Takeover, common_blockers, describe_duplicates, describe_offset, numbered_list,
    set_offset_command, stop_instructions,
};
use crate::relay::OffsetLookup;
use crate::relay::change_tables::ChangesAdoption;
use crate::relay::recovery_command::command;

pub(super) async fn adopt(config: &SqlServerSettings) -> Result<Takeover, CommandError> {
    let (adoption, uses_topic) = Box::pin(ChangesAdoption::assess_with_store(config)).await?;
    let (offset, obstacles) = (&adoption.offset, &adoption.obstacles);
    let mut blockers = common_blockers(offset, |offset| offset.in_snapshot, obstacles);
    let is_offset_unknown = !matches!(offset, OffsetLookup::There(_)) && adoption.stored.is_none();
    if is_offset_unknown && config.capture.first == FirstChange::Next {
        blockers.push(
            "Debezium's offset is unknown. With the current snapshot.mode, outboxd starts at the next change, so \
             events that Debezium has not delivered would be lost. Set snapshot.mode=initial to start at the \
             oldest available change."
                .to_owned(),
        );
    }
    let steps = [
        takeover_steps(config, &adoption),
        rollback_steps(config, &adoption, uses_topic),
    ];
    Ok(Takeover {
        summary: format_summary(config, &adoption, uses_topic),
        blockers,
        warning: "Never run both at the same time: every event would be delivered twice.",
        steps: steps.join("\n"),
    })
}

/// Summarises both positions and the expected duplicates.
fn format_summary(
    config: &SqlServerSettings,
    adoption: &ChangesAdoption,
    uses_topic: bool,
) -> String {
    let position_table = match uses_topic {
        true => "the offsets topic".to_owned(),
        false => config.capture.kept_in.to_string(),
    };
    let offset = describe_offset(config, &adoption.offset, |offset| offset.commit.to_string());
    let stored_position = match adoption.stored {
        None => format!("none in {position_table}"),
        Some(stored_position) => format!("{stored_position}, in {position_table}"),
    };
    let duplicates = match (&adoption.taking_over, adoption.stored) {
        (None, Some(_)) if uses_topic => describe_duplicates(adoption.repeats),
        (None, Some(_)) => "none: outboxd has already advanced past Debezium's offset".to_owned(),
        (None, None) => {
            "all events in the change tables will be sent again, with the same ids".to_owned()
        }
        _ => describe_duplicates(adoption.repeats),
    };
    format!(
        "connector {}, database {} at {}\n\nDebezium's offset   {offset}\noutboxd's position  {stored_position}\nduplicates          {duplicates}\ndelivery            {GUARANTEE_ENDS}\n",
        config.name, adoption.database, adoption.server
    )
}

fn takeover_steps(config: &SqlServerSettings, adoption: &ChangesAdoption) -> String {
    let mut steps = vec![format!(
        "Stop Debezium permanently, then rerun this command: the offset changes while Debezium runs.\n\n{}\n",
        stop_instructions(config)
    )];
    if let Some(statements) = &adoption.taking_over {
        let statements = statements.replace('\n', "\n    ");
        steps.push(format!(
            "Set outboxd's position to Debezium's offset:\n\n    {statements}\n"
        ));
    }
    steps.push(command(config, "check", ""));
    steps.push(command(config, "run", ""));
    numbered_list("To take over", &steps)
}

fn rollback_steps(
    config: &SqlServerSettings,
    adoption: &ChangesAdoption,
    uses_topic: bool,
) -> String {
    let (adopt, name) = (command(config, "adopt", ""), &config.name);
    let mut steps = vec![
        "Stop outboxd with SIGTERM so that it saves its position.".to_owned(),
        format!("Run {adopt} again to get the final position."),
    ];
    match (&config.offsets, adoption.stored) {
        (OffsetStore::Topic(_), _) if uses_topic => {
            // The position is Debezium's offset already.
            steps.pop();
            steps.push(format!(
                "curl -X PUT http://CONNECT:8083/connectors/{name}/resume"
            ));
        }
        (OffsetStore::Topic(_), Some(stored)) => {
            let partition = json!({"server": config.topic_prefix, "database": adoption.database});
            let offset = stored.to_offset();
            steps.push(format!(
                "Set Debezium's offset to outboxd's position (now {stored}):\n\n{}\n",
                set_offset_command(name, &partition, &offset)
            ));
            steps.push(format!(
                "curl -X PUT http://CONNECT:8083/connectors/{name}/resume"
            ));
        }
        (OffsetStore::Topic(_), None) => {
            steps.push("Set Debezium's offset to outboxd's final position.".to_owned());
        }
        _ => steps.push(
            "Start Debezium. It resumes from its old offset, so events delivered by outboxd will be sent again, \
             with the same ids."
                .to_owned(),
        ),
    }
    numbered_list("To roll back", &steps)
}
