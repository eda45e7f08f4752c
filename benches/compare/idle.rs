//! Measures the CPU and memory use of an idle relay.

use std::time::Duration;

use crate::BenchOptions;
use crate::contender::{Contender, Goal};
use crate::footprint::Footprint;
use crate::latency::{start_relay, write};
use crate::machine;
use crate::report::{IdleResult, Report};
use crate::testbed::Testbed;

const IDLE_DURATION: Duration = Duration::from_secs(20);

pub async fn measure(testbed: &Testbed, options: &BenchOptions, report: &mut Report) {
    for _ in 0..options.runs {
        for contender in options.contenders(&Contender::RELAYS) {
            let (run, _relay, mut process) =
                start_relay(testbed, testbed.main_link(), contender, Goal::Throughput).await;
            // Deliver some events first, so that the relay is warmed up.
            write(testbed, 100, Duration::from_secs(2), 0).await;
            tokio::time::sleep(Duration::from_secs(5)).await;
            let before = machine::cpu_seconds(process.pid()).expect("the relay is running");
            tokio::time::sleep(IDLE_DURATION).await;
            let used = machine::cpu_seconds(process.pid()).expect("the relay is running") - before;
            let idle = IdleResult {
                contender: contender.name().to_owned(),
                cores: used / IDLE_DURATION.as_secs_f64(),
                megabytes: machine::resident_megabytes(process.pid())
                    .expect("the relay is running"),
                footprint: Footprint::of(&process, run.destination),
            };
            println!("{idle}");
            report.idles.push(idle);
            process.stop();
            run.clean_up().await;
        }
    }
}
