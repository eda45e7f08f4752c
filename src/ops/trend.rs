//! The one-hour time series shown on the status page.

use std::collections::VecDeque;
use std::time::Duration;

use serde::Serialize;

/// The sampling interval.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// The number of points in one hour.
const MAX_POINTS: usize = 360;

/// A connector's throughput, latency and WAL usage over the last hour.
#[derive(Debug, Default)]
pub(super) struct Trend {
    points: VecDeque<Point>,
    previous: Totals,
}

/// Cumulative counters since the process started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) events: u64,
    /// The number of latency observations; `latency_micros` is their sum.
    pub(super) latency_count: u64,
    pub(super) latency_micros: u64,
}

/// Gauge values at one point in time.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct TrendSample {
    /// The sample time in Unix seconds.
    pub(super) at: u64,
    pub(super) max_latency: Option<Duration>,
    pub(super) retained_wal: Option<u64>,
    pub(super) confirmed_lag: Option<u64>,
}

/// The values for one sampling interval. Unknown values are null.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(super) struct Point {
    /// The end of the interval, in Unix seconds.
    at: u64,
    events_per_second: f64,
    /// Mean latency from commit to acknowledgement, in milliseconds.
    latency_mean_ms: Option<f64>,
    latency_max_ms: Option<f64>,
    retained_wal_bytes: Option<u64>,
    confirmed_lag_bytes: Option<u64>,
}

impl Trend {
    /// Adds a point for the interval since the previous one.
    pub(super) fn add(&mut self, totals: Totals, sample: TrendSample) {
        let previous = std::mem::replace(&mut self.previous, totals);
        let delta = |now: u64, previous: u64| now.saturating_sub(previous) as f64;
        let latency_count = delta(totals.latency_count, previous.latency_count);
        let micros = delta(totals.latency_micros, previous.latency_micros);
        let mean = (latency_count > 0.0).then(|| micros / latency_count / 1e3);
        if self.points.len() == MAX_POINTS {
            self.points.pop_front();
        }
        self.points.push_back(Point {
            at: sample.at,
            events_per_second: delta(totals.events, previous.events)
                / SAMPLE_INTERVAL.as_secs_f64(),
            latency_mean_ms: mean,
            latency_max_ms: sample
                .max_latency
                .map(|max_latency| max_latency.as_secs_f64() * 1e3),
            retained_wal_bytes: sample.retained_wal,
            confirmed_lag_bytes: sample.confirmed_lag,
        });
    }

    pub(super) fn points(&self) -> Vec<Point> {
        self.points.iter().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn point_covers_the_interval_since_the_previous_one() {
        let mut trend = Trend::default();
        let totals = |events, latency_count, latency_micros| Totals {
            events,
            latency_count,
            latency_micros,
        };
        trend.add(totals(100, 10, 20_000), TrendSample::default());
        let sample = TrendSample {
            at: 20,
            max_latency: Some(Duration::from_millis(9)),
            retained_wal: Some(7),
            confirmed_lag: None,
        };
        trend.add(totals(150, 12, 28_000), sample);
        trend.add(totals(150, 12, 28_000), TrendSample::default());
        let points = trend.points();
        let expected = Point {
            at: 20,
            events_per_second: 5.0,
            latency_mean_ms: Some(4.0),
            latency_max_ms: Some(9.0),
            retained_wal_bytes: Some(7),
            confirmed_lag_bytes: None,
        };
        assert_eq!(points[1], expected);
        assert_eq!(points[2].latency_mean_ms, None, "nothing was observed");
    }

    #[test]
    fn keeps_one_hour_of_points() {
        let mut trend = Trend::default();
        for at in 0..1000 {
            let sample = TrendSample {
                at,
                ..TrendSample::default()
            };
            trend.add(Totals::default(), sample);
        }
        let points = trend.points();
        assert_eq!((points.len(), points[0].at), (360, 640));
    }
}
