//! The part of `outboxd status` that describes the binlog itself.

use std::time::Duration;

use serde_json::json;

use crate::config::MySqlSettings;
use crate::driver::changes::LogReport;
use crate::driver::status::Field;
use crate::model::{format_age, format_size};
use crate::relay::Failure;
use crate::relay::changes::ChangeStatus;
use crate::source::mysql::binlog::headroom::Headroom;
use crate::source::mysql::binlog::position::BinlogPosition;
use crate::source::mysql::binlog::source::BinlogSource;

pub(super) async fn read(config: &MySqlSettings) -> Result<LogReport, Failure> {
    let state = ChangeStatus::read(config).await?;
    let stored = state.position.as_ref();
    let stored = stored.and_then(|position| position.get::<BinlogPosition>().ok());
    let headroom = Headroom::read(&config.binlog_source(), stored).await;

    let json = json!({"binlog": headroom.as_ref().ok()});
    let mut report = LogReport::new(state, BinlogSource::MAX_COUNT, json);
    report.fields = vec![
        report.reader_field(),
        report.delivered_field(),
        report.pending.to_field(),
    ];
    report.fields.extend(match &headroom {
        Ok(headroom) => to_fields(headroom),
        Err(error) => vec![Field::new("binlog", format!("unknown: {error}"))],
    });
    Ok(report)
}

fn to_fields(headroom: &Headroom) -> Vec<Field> {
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
        Field::new("binlog", format!("from {oldest_file} to {end}")),
        Field::new("unread binlog", lag),
        Field::new("retention", retention),
    ]
}
