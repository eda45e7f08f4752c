//! The connector's last day, as in the runbook for decommissioning. It must leave no slot on any node.

use serde_json::Value;

use super::database::NAME;
use super::site::Site;
use crate::support::eventually;
use crate::support::services::scratch_dir;

pub async fn retire_connector(site: &mut Site) {
    site.workers.write_to_logs("teardown");
    site.application.stop().await;
    site.database.wait_until_confirmed().await;

    let file = scratch_dir("teardown").join("connector.json");
    let connector = serde_json::json!({"name": NAME, "config": site.workers.connector});
    std::fs::write(&file, connector.to_string()).expect("save the connector");
    let file = file.to_str().unwrap();

    let [first, _] = &site.workers.replicas;
    let path = format!("/connectors/{NAME}");
    first.api.expect("DELETE", &path, &Value::Null).await;
    site.database.remove_slot_copy().await;

    // Each replica's file lets the command ask that replica.
    for replica in &site.workers.replicas {
        eventually("the replica has stopped the connector", async || {
            let output = replica.run_with_worker_file(&["teardown", file]);
            assert_eq!(output.code, 0, "{output}");
            let signs = ["stop it", "is registered"];
            (!signs.iter().any(|sign| output.stdout.contains(sign))).then_some(())
        })
        .await;
    }

    let output = first.run_with_worker_file(&["teardown", file, "--apply"]);
    println!("\noutboxd teardown --apply: {output}");
    output.assert_exit(0, &["removed: replication slot"]);
    assert_eq!(site.database.logical_slots().await, [""; 0]);

    let again = first.run_with_worker_file(&["teardown", file, "--apply"]);
    again.assert_exit(0, &["Nothing to remove"]);
    println!("The teardown has left no slot on either node.");
}
