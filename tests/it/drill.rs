//! `make drill`: a month's ordinary incidents on a highly available deployment; see `drill/README.md`.

mod age;
mod application;
mod brokers;
mod database;
mod lost_slot;
mod monitoring;
mod replica;
mod report;
mod site;
mod steps;
mod teardown;
mod unsent_rows;
mod workers;

use std::path::Path;

use self::replica::Product;
use self::site::Site;
use self::steps::Step;
use crate::support::services::required_env;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run it with `make drill`"]
async fn ordinary_month_needs_no_person() {
    let steps = Step::select(&required_env("OUTBOXD_TEST_STEPS"));
    let product_name = required_env("OUTBOXD_TEST_RELAY");
    let logs = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("drill-{product_name}"));
    std::fs::create_dir_all(&logs).expect("create the directory for the logs");
    println!(
        "\nStarting the servers. The replicas log to {}.\n",
        logs.display()
    );

    let mut site = Site::start(Product::named(&product_name), &logs).await;

    // A teardown rightly refuses after a loss.
    let is_loss = |(_, step): &(_, Step)| matches!(step, Step::LostSlot | Step::PlantedLoss);
    let ends_with_teardown = site.product == Product::Outboxd && !steps.iter().any(is_loss);

    println!("{}", report::HEADER);
    let mut failed = Vec::new();
    for (name, step) in steps {
        site.begin_step(name).await;
        step.perform(&mut site).await;
        let mut row = site.end_step(name).await;

        println!("{row}");
        assert!(row.is_delivering, "even a restart does not resume delivery");
        if matches!(step, Step::FirstStart) {
            row.alerts_and_crashes.remove(unsent_rows::EXPECTED_ALERT);
        }
        if matches!(step, Step::PlantedLoss) {
            assert!(row.tally.missing > 0, "the oracle has not noticed the loss");
        }
        if matches!(step, Step::LostSlot) {
            lost_slot::assert_loss_is_bounded(&site, &row);
        } else if !row.is_clean() {
            failed.push(name);
        }
    }

    println!("\n{}", site.summarise().await);
    assert!(failed.is_empty(), "failed steps: {}", failed.join(", "));

    if ends_with_teardown {
        teardown::retire_connector(&mut site).await;
    }
}
