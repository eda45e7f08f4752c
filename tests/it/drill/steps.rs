//! The incidents of an ordinary month. Each ends when the servers are healthy again.

use uuid::Uuid;

use super::database::{NAME, OUTBOXES, RELAY_ROLE};
use super::site::Site;
use super::workers::{DATABASE_SECRET, KAFKA_SECRET, topic_of};
use super::{age, lost_slot, unsent_rows};

/// The aggregate types. The topic of the first gets more partitions, that of the second is
/// recreated, and the connector must create that of the third.
const ORDER: &str = "order";
const PAYMENT: &str = "payment";
const REFUND: &str = "refund";

/// The load before the connector is registered. Half of it is left for the snapshot.
const EARLIER_EVENTS: usize = 20;

#[derive(Clone, Copy)]
pub enum Step {
    FirstStart,
    OldStart,
    Rollout,
    Kill,
    Update,
    DatabaseRestart,
    Switchover,
    KilledPrimary,
    RebuiltStandby,
    Migration,
    Rewrite,
    DatabasePassword,
    RollingRestart,
    NewTopic,
    MorePartitions,
    RecreatedTopic,
    KafkaPassword,
    LostSlot,
    PlantedLoss,
}

/// The steps that can be selected, each with its group and its name.
const STEPS: [(&str, &str, Step); 18] = [
    ("relay", "rollout", Step::Rollout),
    ("relay", "kill", Step::Kill),
    ("relay", "update", Step::Update),
    ("database", "database-restart", Step::DatabaseRestart),
    ("database", "switchover", Step::Switchover),
    ("database", "switch-back", Step::Switchover),
    ("database", "killed-primary", Step::KilledPrimary),
    ("database", "rebuilt-standby", Step::RebuiltStandby),
    ("database", "migration", Step::Migration),
    ("database", "rewrite", Step::Rewrite),
    ("database", "database-password", Step::DatabasePassword),
    ("brokers", "rolling-restart", Step::RollingRestart),
    ("brokers", "new-topic", Step::NewTopic),
    ("brokers", "more-partitions", Step::MorePartitions),
    ("brokers", "recreated-topic", Step::RecreatedTopic),
    ("brokers", "kafka-password", Step::KafkaPassword),
    ("unprotected", "lost-slot", Step::LostSlot),
    ("self-test", "planted-loss", Step::PlantedLoss),
];

impl Step {
    /// Returns the two starts, and then the steps and groups in a list with spaces or commas.
    pub fn select(list: &str) -> Vec<(&'static str, Self)> {
        const FIRST_START: &str = "first-start";
        const OLD_START: &str = "old-start";

        let mut selected = vec![(FIRST_START, Self::FirstStart), (OLD_START, Self::OldStart)];
        for word in list
            .split([' ', ','])
            .filter(|word| !["", FIRST_START, OLD_START].contains(word))
        {
            let mut steps = STEPS.to_vec();
            steps.retain(|&(group, name, _)| word == group || word == name);

            let names = STEPS.map(|(_, name, _)| name).join(", ");
            assert!(
                !steps.is_empty(),
                "unknown step '{word}'; STEPS takes the groups relay, database and brokers, or: {names}"
            );
            selected.extend(steps.into_iter().map(|(_, name, step)| (name, step)));
        }
        selected
    }

    pub async fn perform(self, site: &mut Site) {
        match self {
            Self::FirstStart => start_replicas(site).await,
            Self::OldStart => age::restart_days_later(site).await,
            Self::Rollout => site.workers.roll().await,
            Self::Kill => site.workers.wait_for_active().await.restart("KILL").await,
            Self::Update => update_connector(site).await,
            Self::DatabaseRestart => site.database.restart_primary().await,
            Self::Switchover => site.database.switch_over().await,
            Self::KilledPrimary => site.database.kill_primary().await,
            Self::RebuiltStandby => site.database.rebuild_standby().await,
            Self::Migration => migrate_outboxes(site).await,
            Self::Rewrite => rewrite_other_table(site).await,
            Self::DatabasePassword => rotate_database_password(site).await,
            Self::RollingRestart => site.brokers.roll().await,
            Self::NewTopic => site.application.journal().types.push(REFUND),
            Self::MorePartitions => add_partitions(site).await,
            Self::RecreatedTopic => recreate_topic(site).await,
            Self::KafkaPassword => rotate_kafka_password(site).await,
            Self::LostSlot => lost_slot::switch_over_without_copy(site).await,
            Self::PlantedLoss => plant_loss(site).await,
        }
    }
}

/// Returns a new name or password, so that a step can run more than once.
fn new_word() -> String {
    format!("w{}", Uuid::new_v4().simple())
}

async fn start_replicas(site: &mut Site) {
    for aggregate_type in [ORDER, PAYMENT] {
        site.brokers.create_topic(&topic_of(aggregate_type)).await;
    }

    for replica in &mut site.workers.replicas {
        replica.start().await;
    }
    site.start_monitoring().await;

    site.application.journal().types = vec![ORDER, PAYMENT];
    unsent_rows::write(site).await;
    site.application.start(site.database.port);
    site.application.wait_for_writes(EARLIER_EVENTS).await;

    site.workers.register().await;
    site.database.wait_for_position().await;
    site.application.journal().give_up_deleted_rows();

    site.database.wait_until_slot_is_read().await;
    site.database.declare_slot().await;
    unsent_rows::assert_bad_row_is_a_dead_letter(site);
}

async fn update_connector(site: &mut Site) {
    let option = "transforms.outbox.table.fields.additional.placement";
    let header = new_word();
    site.workers.connector[option] = format!("aggregatetype:header:{header}").into();
    site.workers.register().await;
    site.ensure_header(&header).await;
}

async fn migrate_outboxes(site: &Site) {
    let column = new_word();
    for (table, _) in OUTBOXES {
        for sql in [
            format!("ALTER TABLE {table} ADD COLUMN {column} integer NOT NULL DEFAULT 1"),
            format!("ALTER TABLE {table} ALTER COLUMN {column} TYPE bigint"),
            format!("CREATE INDEX CONCURRENTLY ON {table} (created_at)"),
        ] {
            site.database.migrate(&sql).await;
        }
    }
}

/// A volatile default writes every row to the WAL again.
async fn rewrite_other_table(site: &Site) {
    let column = new_word();
    let sql = format!("ALTER TABLE history ADD COLUMN {column} uuid DEFAULT gen_random_uuid()");
    site.database.migrate(&sql).await;
}

/// Only a new session needs the new password, so this also ends the relay's sessions.
async fn rotate_database_password(site: &Site) {
    let password = new_word();
    let change = format!("ALTER ROLE {RELAY_ROLE} PASSWORD '{password}'");
    site.database.administer(&change).await;
    site.workers.write_password(DATABASE_SECRET, &password);

    let disconnect = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{RELAY_ROLE}'"
    );
    site.database.administer(&disconnect).await;
}

async fn add_partitions(site: &mut Site) {
    let topic = topic_of(ORDER);
    site.brokers.add_partitions(&topic).await;
    site.oracle.watch_added_partitions(&topic);
}

/// Any producer's records are lost with their topic. The application therefore writes none for it
/// meanwhile, and the oracle reads the earlier ones first.
async fn recreate_topic(site: &mut Site) {
    let topic = topic_of(PAYMENT);
    site.application
        .journal()
        .types
        .retain(|name| *name != PAYMENT);
    site.drain().await;

    site.oracle.forget_topic(&topic);
    site.brokers.recreate_topic(&topic).await;
    site.application.journal().types.push(PAYMENT);
}

/// Only a new connection needs the new password, so this also restarts one broker.
async fn rotate_kafka_password(site: &Site) {
    let password = new_word();
    site.brokers.set_password(&password);
    site.workers.write_password(KAFKA_SECRET, &password);
    site.brokers.restart(0).await;
}

/// Takes an outbox out of the publication for about ten of its events, which no relay can deliver.
async fn plant_loss(site: &Site) {
    let [_, (table, _)] = OUTBOXES;
    let alter = |action| format!("ALTER PUBLICATION {NAME} {action} TABLE {table}");
    site.database.migrate(&alter("DROP")).await;
    site.application.wait_for_writes(10 * OUTBOXES.len()).await;
    site.database.migrate(&alter("ADD")).await;
}
