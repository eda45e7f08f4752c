//! The application's login gets no privilege: `init` proposes a role of outboxd's own.

use super::NewUser;
use crate::support::database::TestDatabase;
use crate::support::outboxd::CommandOutput;
use crate::support::services::Services;
use crate::support::topic;

#[tokio::test(flavor = "multi_thread")]
async fn applications_login_leads_to_a_separate_role_without_an_editor() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let application = format!("{name}_app");
    let ownership = format!(
        "CREATE ROLE {application} LOGIN PASSWORD 'app'; ALTER TABLE outbox OWNER TO {application}"
    );
    database.execute(&ownership).await;
    database.insert_event("CLM-1", "{}").await;

    let user = NewUser::new(&database);
    let command = user
        .init_command()
        .replace("postgres:postgres@", &format!("{application}:app@"));
    let init = user.run_in_shell(&format!("{command} --topic {name}.events"));
    let init = CommandOutput::from_output(init);
    init.assert_exit(0, &["--apply --as", "outboxd check"]);
    assert!(!init.to_string().contains("REPLICATION"), "{init}");

    // The answers are the new password, the administrator's name, and its password.
    let (_, steps) = init.stdout.split_once("Next:\n").unwrap();
    let steps = steps
        .trim_end()
        .strip_suffix("outboxd run connector.properties")
        .unwrap();
    let pasted = user.run_in_shell(&format!(
        "{{\n{steps}\n}} <<'END'\nchosen\npostgres\npostgres\nEND"
    ));
    assert!(pasted.status.success(), "{steps}: {pasted:?}");

    let mut setup = user.setup();
    setup
        .environment
        .push(("RELAY_PASSWORD".to_owned(), "chosen".to_owned()));
    let mut outboxd = setup.start().await;
    let destination = format!("{name}.events");
    topic::read_until(&database.services.kafka, &destination, |records| {
        !records.is_empty()
    });
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    let replicates =
        format!("SELECT rolreplication::text FROM pg_roles WHERE rolname = '{application}'");
    assert_eq!(database.query_text(&replicates).await.unwrap(), "false");
}
