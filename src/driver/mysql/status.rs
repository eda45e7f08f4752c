//! The part of `outboxd status` that describes the binlog itself.

use std::time::Duration;

use serde_json::json;

use crate::config::MySqlSettings;
use crate::driver::changes::LogDetails;
use crate::model::{format_age, format_size};
use crate::source::changes::SourcePosition;
use crate::source::mysql::binlog::headroom::Headroom;
use crate::source::mysql::binlog::position::BinlogPosition;
use crate::source::mysql::binlog::source::BinlogSource;

pub(super) async fn describe_binlog(
    config: &MySqlSettings,
    stored: Option<&SourcePosition>,
) -> LogDetails {
    let stored = stored.and_then(|it| it.get::<BinlogPosition>().ok());
    let headroom = Headroom::read(&config.binlog_source(), stored).await;
    LogDetails {
        lines: match &headroom {
            Ok(headroom) => to_lines(headroom),
            Err(error) => vec![format!("binlog          unknown: {error}")],
        },
        fields: vec![("binlog", json!(headroom.ok()))],
        max_count: Some(BinlogSource::MAX_COUNT),
    }
}

fn to_lines(headroom: &Headroom) -> Vec<String> {
    let duration = |seconds| format_age(Duration::from_secs(seconds));
    let Headroom {
        end, oldest_file, ..
    } = headroom;
    let lag = match (headroom.lag_bytes, headroom.lag_seconds) {
        (Some(0), _) => "nothing".to_owned(),
        (Some(bytes), Some(age)) => format!("{}, oldest {} old", format_size(bytes), duration(age)),
        (Some(bytes), None) => format_size(bytes),
        (None, _) => "unknown".to_owned(),
    };
    let retention = match (headroom.retention_seconds, headroom.headroom_seconds) {
        (Some(kept), Some(left)) => format!("{}, with {} left", duration(kept), duration(left)),
        (Some(kept), None) => duration(kept),
        (None, _) => "unlimited or unknown".to_owned(),
    };
    vec![
        format!("binlog          from {oldest_file} to {end}"),
        format!("unread binlog   {lag}"),
        format!("retention       {retention}"),
    ]
}
