//! The outboxd processes of a case, which connect as the role that `outboxd setup` creates.

use serde_json::Value;

use super::case::{Case, Moment, Topic};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup, State};

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";

pub(super) struct Replicas {
    pub(super) active: Outboxd,
    standby: Option<Outboxd>,
}

/// Returns a new setup. Each process needs its own, because a setup has a single log.
pub(super) fn configure(database: &TestDatabase, case: Case) -> Setup {
    let mut setup = Setup::new(database);
    case.role.configure(&mut setup, database);
    setup.set("key.converter", STRING_CONVERTER);
    setup.set("value.converter", STRING_CONVERTER);
    if case.topic == Topic::SharedNamed {
        setup.set("extended.headers.enabled", "true");
    }
    if case.has_cleanup {
        setup.set("outboxd.cleanup.after", "1 second");
    }
    setup
}

impl Replicas {
    pub(super) async fn start(database: &TestDatabase, case: Case) -> Self {
        let setup = configure(database, case);
        case.role.create(&setup, database).await;
        if case.has_cleanup {
            let grant = format!("GRANT DELETE ON outbox TO {}", database.name);
            database.execute(&grant).await;
        }
        let replicas = Self {
            active: setup.start().await,
            standby: case.has_standby.then(|| configure(database, case).spawn()),
        };
        replicas.wait_for_standby().await;
        replicas
    }

    /// Brings the active process into the state for the incident. Unless a pause reaches it, a standby is
    /// frozen first, so that it does not take the slot.
    pub(super) async fn interrupt(&mut self, database: &TestDatabase, moment: Moment) {
        match (moment, &self.standby) {
            (Moment::Running, _) => return,
            (Moment::Stopped | Moment::Killed, Some(standby)) => standby.freeze().await,
            _ => {}
        }
        match moment {
            Moment::Stopped => assert_eq!(self.active.stop().await, 0),
            Moment::Killed => self.active.kill(),
            _ => self.pause().await,
        }
        wait_for_slot(database, false).await;
    }

    async fn pause(&self) {
        self.active.send_control("pause").await;
        for outboxd in std::iter::once(&self.active).chain(&self.standby) {
            outboxd.wait_for_state(State::Paused).await;
        }
    }

    /// Reverses [`Self::interrupt`]. If there is a standby, it becomes the active process.
    pub(super) async fn recover(&mut self, database: &TestDatabase, case: Case) {
        match (case.moment, &mut self.standby) {
            (Moment::Running, _) => return,
            (Moment::Paused, None) => self.active.send_control("resume").await,
            (_, None) => self.active = configure(database, case).spawn(),
            (Moment::Paused, Some(standby)) => {
                self.active.freeze().await;
                standby.send_control("resume").await;
                wait_for_slot(database, true).await;
                self.active.signal("CONT");
                std::mem::swap(standby, &mut self.active);
            }
            (_, Some(standby)) => {
                standby.signal("CONT");
                wait_for_slot(database, true).await;
                self.active = std::mem::replace(standby, configure(database, case).spawn());
            }
        }
        wait_for_slot(database, true).await;
        self.wait_for_standby().await;
    }

    async fn wait_for_standby(&self) {
        if let Some(standby) = &self.standby {
            eventually("the second process stands by", async || {
                (standby.metric("outboxd_standby").await? == 1.0).then_some(())
            })
            .await;
        }
    }

    /// Returns the open gaps that each process shows, starting with the active one.
    pub(super) async fn read_gaps(&self) -> Vec<Vec<Value>> {
        let mut lists = Vec::new();
        for outboxd in std::iter::once(&self.active).chain(&self.standby) {
            let (_, overview) = outboxd.get("/overview").await;
            let overview: Value = serde_json::from_str(&overview).expect("JSON");
            let gaps = overview["connectors"][0]["gaps"].as_array();
            lists.push(gaps.expect("a list of gaps").clone());
        }
        lists
    }

    /// Waits until cleanup has read every record that is in the topic now. Its rounds are at least
    /// as far apart as its delay, so the third one from now starts after that delay.
    pub(super) async fn wait_for_cleanup(&self) {
        let series = "outboxd_last_cleanup_timestamp_seconds,table=\"public.outbox\"";
        let last_round = async || self.active.metric(series).await;
        let mut time = eventually("cleanup starts", last_round).await;
        for _ in 0..3 {
            time = eventually("cleanup completes a round", async || {
                last_round().await.filter(|new| *new > time)
            })
            .await;
        }
    }
}

async fn wait_for_slot(database: &TestDatabase, is_active: bool) {
    eventually(&format!("the slot has active = {is_active}"), async || {
        (database.slot_column("active").await? == is_active.to_string()).then_some(())
    })
    .await;
}
