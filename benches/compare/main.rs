//! Compares outboxd with Debezium and with the limits of PostgreSQL and Kafka (`make bench`).
//!
//! The contenders run in rotation on the same backlogs, PostgreSQL server and Kafka broker, so that
//! variations in machine speed affect all of them equally. Compare figures only within one
//! invocation, and prefer CPU time to rates.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a benchmark fails by panicking and prints its results"
)]

#[path = "../../tests/support/mod.rs"]
mod support;

#[path = "../../tests/mocks/sqlserver/mod.rs"]
mod sqlserver_mock;

mod audit;
mod backlog;
mod baseline;
mod changes;
mod cluster;
mod comparison;
mod contender;
mod crash;
mod destination;
mod drain;
mod exactly_once;
mod footprint;
mod idle;
mod latency;
mod load;
mod machine;
mod mapped;
mod mysql;
mod network;
mod overview;
mod polling;
mod progress;
mod rabbitmq;
mod ratios;
mod report;
mod run;
mod snapshot;
mod sql_reader;
mod stream_reader;
mod summary;
mod testbed;
mod wal_cost;

use std::path::PathBuf;

use clap::Parser;

use contender::Contender;
use network::Link;
use report::Report;
use testbed::Testbed;

/// Compares outboxd with Debezium. Run it under dev/servers/with-network and dev/with-services.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    bare: Option<baseline::Baseline>,
    #[command(flatten)]
    wanted: BenchOptions,
    /// Passed by Cargo to every benchmark.
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Debug, clap::Args)]
struct BenchOptions {
    /// Number of runs per measurement.
    #[arg(long, visible_alias = "turns", default_value_t = 3)]
    runs: usize,
    /// Benchmarks to run: drain, polling-drain, polling-latency, polling-idle, polling-cost, mapped-bare,
    /// mapped-large, mapped-history, changes, audit, wal-cost, rabbitmq, mysql, snapshot-postgresql, snapshot-mysql,
    /// latency, crash, idle, cluster-latency, cluster-drain. `polling`, `mapped`, `snapshot` and `cluster` select all
    /// with that prefix. Default: all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Backlogs to drain: single, fifty, million, 1k, 10k, foreign, single-5m, topics-50, topics-500,
    /// expanded, avro, avro-expanded, envelope, envelope-schemas, flat; for rabbitmq: keys, hot-key; for
    /// mysql: single, single-5m, million, xa, small, tenants-30, tenants-300, large-row. Default: all. For cluster:
    /// single, which is its default, fifty, 10k.
    #[arg(long, value_delimiter = ',')]
    backlog: Vec<String>,
    /// The brokers and the number of partitions for cluster. Default: all.
    #[arg(long, value_delimiter = ',')]
    setup: Vec<cluster::Setup>,
    /// Rates at which to measure latency, in events per second. Default: 100, 1000 and, except for
    /// polling, 5000. For cluster, it is always 1000.
    #[arg(long, value_delimiter = ',')]
    rate: Vec<u32>,
    /// The outboxd binary to measure. Default: that of this checkout.
    #[arg(long, default_value = env!("CARGO_BIN_EXE_outboxd"), hide_default_value = true)]
    binary: PathBuf,
    /// Another outboxd binary, such as an earlier release, to include in drain, latency, idle,
    /// cluster and the polling benchmarks.
    #[arg(long, value_name = "BINARY")]
    against: Option<PathBuf>,
    /// The round trips to PostgreSQL to measure, in milliseconds. Everything runs with the first.
    /// The others get only the main contenders, the backlog `single` and 1000 events per second.
    #[arg(long, value_delimiter = ',', default_value = "0,1,5,30")]
    round_trip: Vec<u32>,
    /// Keep the databases in the relays' network namespace, as they always are for polling, changes and
    /// audit.
    #[arg(long, conflicts_with = "round_trip")]
    loopback: bool,
    /// Use TLS over loopback too.
    #[arg(long)]
    tls: bool,
    /// Fraction of the events to use, such as 0.1 for a quick run.
    #[arg(long, default_value_t = 1.0)]
    share: f64,
    /// Contenders to run. Default: all.
    #[arg(long, value_delimiter = ',')]
    contender: Vec<Contender>,
    /// Write the results to this file as JSON, and as tables to a .md file next to it. Both are
    /// updated as the benchmark progresses.
    #[arg(long)]
    out: Option<PathBuf>,
    /// Update the tables in benches/README.md, docs/operate/performance.md and README.md, and the chart.
    /// The tables of cluster, which include README.md's, are updated independently of the others.
    #[arg(long)]
    docs: bool,
}

impl BenchOptions {
    fn includes_benchmark(&self, name: &str) -> bool {
        let group = name.split('-').next().unwrap_or(name);
        self.only.is_empty() || self.only.iter().any(|only| only == name || only == group)
    }

    fn has_only_cluster(&self) -> bool {
        !self.only.is_empty() && self.only.iter().all(|only| only.starts_with("cluster"))
    }

    fn includes_backlog(&self, backlog: &str) -> bool {
        self.backlog.is_empty() || self.backlog.iter().any(|only| only == backlog)
    }

    fn rates<'r>(&'r self, default: &'r [u32]) -> &'r [u32] {
        if self.rate.is_empty() {
            default
        } else {
            &self.rate
        }
    }

    fn contenders(&self, candidates: &[Contender]) -> Vec<Contender> {
        let is_selected =
            |contender: &Contender| self.contender.is_empty() || self.contender.contains(contender);
        let exists =
            |contender: &Contender| *contender != Contender::OtherBuild || self.against.is_some();
        candidates
            .iter()
            .copied()
            .filter(is_selected)
            .filter(exists)
            .collect()
    }

    /// Returns the selected contenders with each link on which they run.
    fn contenders_on<'l>(
        &self,
        links: &'l [Link],
        candidates: &[Contender],
    ) -> Vec<(Contender, &'l Link)> {
        let mut pairs = Vec::new();
        for (index, link) in links.iter().enumerate() {
            let contenders = self.contenders(candidates).into_iter();
            let contenders = contenders.filter(|contender| index == 0 || contender.is_main());
            pairs.extend(contenders.map(|contender| (contender, link)));
        }
        pairs
    }
}

fn main() {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    match arguments.bare {
        Some(bare) => runtime.block_on(bare.run()),
        None => runtime.block_on(measure(&arguments.wanted)),
    }
}

async fn measure(options: &BenchOptions) {
    let mut testbed = Testbed::start(options).await;
    let mut report = Report::new(&testbed);
    polling::measure(&testbed, options, &mut report).await;
    if options.includes_benchmark("changes") {
        changes::measure(&testbed, options).await;
    }
    if options.includes_benchmark("audit") {
        audit::measure(&testbed, options).await;
    }
    if options.includes_benchmark("wal-cost") {
        Box::pin(wal_cost::measure(&testbed, options)).await;
    }

    testbed.move_server().await;
    mapped::measure(&testbed, options, &mut report).await;
    if options.includes_benchmark("rabbitmq") {
        rabbitmq::measure(&testbed, options, &mut report).await;
    }
    if options.includes_benchmark("mysql") {
        mysql::measure(&testbed, options, &mut report).await;
    }
    Box::pin(snapshot::measure(&testbed, options, &mut report)).await;
    if options.includes_benchmark("latency") {
        latency::measure(&testbed, options, &mut report).await;
        report.save(options);
    }
    if options.includes_benchmark("crash") {
        crash::measure(&testbed, options, &mut report).await;
        report.save(options);
    }
    if options.includes_benchmark("idle") {
        idle::measure(&testbed, options, &mut report).await;
        report.save(options);
    }
    if options.includes_benchmark("drain") {
        drain::measure(&testbed, options, &mut report).await;
    }
    Box::pin(cluster::measure(&testbed, options, &mut report)).await;
    println!("\n{}", report.raw_results());
}
