//! A worker's own consumer group in Kafka.
//!
//! A member fetches no record. Its note is the metadata of the offsets that it commits for its
//! partitions, which needs no permission beyond those of a consumer. A partition's next owner
//! overwrites that, so the note of a dead member lasts only as long as its session.

mod check;
mod session;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use super::KafkaOptions;
use super::blocking::run_blocking;
use super::working_login::WorkingLogin;
use crate::model::finding::Finding;
use crate::model::scale_interval;
use crate::sink::{BrokerError, GroupView, ReplicaGroup};
use session::Membership;

const REJOIN_INTERVAL: Duration = Duration::from_secs(30);
/// The time by which leaving the group can delay the exit.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct KafkaReplicaGroup {
    membership: Arc<Membership>,
    /// Set once the replica has begun to join, and triggered once it has left.
    has_left: OnceLock<CancellationToken>,
}

impl KafkaReplicaGroup {
    pub(crate) fn new(client: KafkaOptions, group: String, topic: &str) -> Self {
        Self {
            membership: Arc::new(Membership::new(client, group, topic)),
            has_left: OnceLock::new(),
        }
    }
}

#[async_trait]
impl ReplicaGroup for KafkaReplicaGroup {
    fn view(&self) -> Option<GroupView> {
        self.membership.view()
    }

    fn publish(&self, note: String) {
        self.membership.set_note(note);
        self.has_left.get_or_init(|| {
            let has_left = CancellationToken::new();
            let guard = has_left.clone().drop_guard();
            let membership = Arc::clone(&self.membership);
            tokio::spawn(async move {
                let _guard = guard;
                stay_in_group(&membership).await;
            });
            has_left
        });
    }

    async fn leave(&self) {
        self.membership.leaving.cancel();
        if let Some(has_left) = self.has_left.get() {
            // After the timeout, the session expires instead.
            let _ = tokio::time::timeout(LEAVE_TIMEOUT, has_left.cancelled()).await;
        }
    }

    async fn check(&self) -> Finding {
        check::check(&self.membership).await
    }
}

/// Runs one session after another, until the replica leaves.
async fn stay_in_group(membership: &Arc<Membership>) {
    let login = WorkingLogin::new(&membership.client);
    while let Err(error) = run_session(membership, &login).await {
        login.on_failure();
        membership.report_failure(&error);

        let delay = tokio::time::sleep(scale_interval(REJOIN_INTERVAL));
        let waited = membership.leaving.run_until_cancelled(delay).await;
        if waited.is_none() {
            return;
        }
    }
}

async fn run_session(
    membership: &Arc<Membership>,
    login: &WorkingLogin,
) -> Result<(), BrokerError> {
    let settings = login.settings().await?;
    let membership = Arc::clone(membership);
    run_blocking(move |is_cancelled| membership.attend(&settings, is_cancelled)).await?
}
