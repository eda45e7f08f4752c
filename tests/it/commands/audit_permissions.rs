//! The Kafka permissions that `audit` and cleanup need, and how `check` reports them.

use crate::support::database::TestDatabase;
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, topic};

/// Allows an operation on a resource, which denies all operations that no other ACL allows.
fn allow(kafka: &DedicatedKafka, principal: &str, operation: &str, resource: [&str; 2]) {
    let rule = ["--allow-principal", principal, "--operation", operation];
    kafka.run_tool("acls", &[&["--add"][..], &rule, &resource].concat());
}

/// Runs `check` until it prints this text, because ACLs take effect asynchronously.
async fn wait_for_finding(setup: &Setup, text: &str) -> CommandOutput {
    eventually(&format!("check prints {text}"), async || {
        Some(setup.run_command("check", &[])).filter(|output| output.stdout.contains(text))
    })
    .await
}

/// Returns the arguments of the printed `kafka-acls` command that follow the broker's address.
fn printed_acl_arguments(output: &CommandOutput) -> Vec<String> {
    let text = format!("{}{}", output.stdout, output.stderr);
    let command = text
        .lines()
        .find_map(|line| line.split_once("kafka-acls.sh --bootstrap-server "));
    let (_, arguments) = command.unwrap_or_else(|| panic!("no command in {output}"));
    arguments.split(' ').skip(1).map(str::to_owned).collect()
}

/// One test covers all cases, so that they share a broker.
#[tokio::test(flavor = "multi_thread")]
async fn audit_and_cleanup_need_only_the_named_topic_permissions() {
    let kafka = DedicatedKafka::start_with(&[
        "--prop",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--prop",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
    wait_for_finding(&setup, "cannot tell whether the client has them").await;
    let [claims, orders] =
        ["claim", "order"].map(|kind| format!("{}.{kind}.events", database.name));
    for topic in [&claims, &orders] {
        topic::create(&kafka.address(), topic, 1).await;
    }
    allow(&kafka, "User:nobody", "Read", ["--group", "*"]);
    allow(&kafka, "User:*", "Write", ["--topic", &claims]);
    // This row precedes the slot, so it is never sent.
    let absent = database.insert_event("same-key", "{}").await;
    let mut outboxd = setup.start().await;
    database.insert_event("same-key", "[]").await;
    database
        .execute("INSERT INTO outbox VALUES (gen_random_uuid(), 'order', 'other', 't', '{}')")
        .await;
    database.wait_for_confirmed_lsn().await;
    assert_eq!(outboxd.stop().await, 0);

    // Without Read, the error names the denied topic alone.
    let check = wait_for_finding(&setup, &format!("Read is denied on {claims}")).await;
    assert!(printed_acl_arguments(&check).contains(&claims), "{check}");
    let audit = setup.run_command("audit", &["--all"]);
    assert_ne!(audit.code, 0, "{audit}");
    let remedy = printed_acl_arguments(&audit);
    assert!(
        remedy.contains(&claims) && !remedy.contains(&orders),
        "{audit}"
    );

    // Without DescribeConfigs, the absent record may have been compacted away.
    allow(&kafka, "User:*", "Read", ["--topic", &claims]);
    wait_for_finding(&setup, &format!("DescribeConfigs is denied on {claims}")).await;
    for arguments in [&["--all"][..], &["--all", "--send"]] {
        let audit = setup.run_command("audit", arguments);
        audit.assert_exit(1, &["unknown        1"]);
    }
    assert_eq!(topic::count(&kafka.address(), &claims), 1);

    // The printed command suffices, although every group is still denied.
    let remedy: Vec<&str> = remedy.iter().map(String::as_str).collect();
    kafka.run_tool("acls", &remedy);
    wait_for_finding(&setup, &format!("the client has them on {claims}")).await;
    database
        .execute(&format!("DELETE FROM outbox WHERE id = '{absent}'"))
        .await;
    setup.run_command("audit", &["--all"]).assert_exit(0, &[]);
    setup.set("outboxd.cleanup.after", "1 second");
    let mut outboxd = setup.start().await;
    eventually("the delivered rows are deleted", async || {
        let count = database.query_text("SELECT count(*)::text FROM outbox");
        (count.await? == "0").then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
}
