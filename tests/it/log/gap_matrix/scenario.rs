//! Runs one case: deliveries, the incident, further deliveries, and the oracle's checks.

use tokio_postgres::Client;

use super::case::{Case, Incident, Moment, Topic};
use super::oracle::{Oracle, Outcome};
use super::outbox::{self, Events};
use super::records::Records;
use super::replicas::Replicas;
use super::{comment, incident};
use crate::support::database::{TestDatabase, connect, execute};
use crate::support::services::Services;

pub(super) async fn run(case: Case) -> Outcome {
    let database = TestDatabase::empty(Services::shared()).await;
    let outcome = Box::pin(run_in(&database, case)).await;
    let server = connect(database.services.pg_port, "postgres").await;
    let drop_role = format!("DROP ROLE {}", database.name);
    drop(database);
    // This fails if the database could not be dropped, which does not affect the result.
    let _ = server.batch_execute(&drop_role).await;
    outcome
}

async fn run_in(database: &TestDatabase, case: Case) -> Outcome {
    let events = Events::plan(case);
    outbox::create_table(database, case).await;
    let mut records = Records::create(database, case).await;
    let start = comment::wal_end(database).await;
    let mut replicas = Replicas::start(database, case).await;
    outbox::write(database, &events.oldest).await;
    if case.topic == Topic::Expired {
        database.wait_until_confirmed().await;
        records.expire().await;
    }
    outbox::write(database, &events.before).await;
    database.wait_until_confirmed().await;
    let fingerprint = comment::wait_for_checkpoint(database, start).await;

    replicas.interrupt(database, case.moment).await;
    let is_running = case.moment == Moment::Running;
    let mut writer = match is_running {
        true => Some(delay_audit(database).await),
        false => None,
    };
    incident::cause(database, case.incident, &events.during).await;
    records.write_foreign(case, &events);
    if !is_running && case.topic == Topic::Overwritten {
        // The audit's result depends on the later records.
        writer = Some(delay_audit(database).await);
    }
    let end = comment::wal_end(database).await;
    replicas.recover(database, case).await;
    outbox::write(database, &events.after).await;
    if let Some(writer) = writer {
        execute(&writer, "COMMIT").await;
    }
    database.wait_until_confirmed().await;
    if !is_running {
        comment::wait_for_checkpoint(database, end).await;
    } else if case.incident != Incident::None {
        comment::wait_for_new_fingerprint(database, &fingerprint).await;
    }

    let oracle = Oracle {
        case,
        database,
        replicas: &replicas,
        events: &events,
        records,
    };
    oracle.judge().await
}

/// Opens a transaction that looks like a writer of the outbox. No gap is audited before it ends,
/// which gives the statistics and the second connector as much time as they need.
async fn delay_audit(database: &TestDatabase) -> Client {
    let session = database.open_session().await;
    let sql = "BEGIN; LOCK outbox IN ROW EXCLUSIVE MODE; SELECT pg_current_xact_id()";
    execute(&session, sql).await;
    session
}
