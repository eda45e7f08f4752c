//! The faults that are injected at a planned time.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::fault::Fault;
use super::milestone::Milestone;
use super::options::{SESSION_TIMEOUT, Source};
use super::plan::ROUTES;
use super::process::Life;
use super::replica::Instance;
use super::scenario::{NewEvent, Scenario, event};
use super::world::{delay, latency, millis};

/// The number of steps within which a process crashes or freezes. An event takes about ten.
const MAX_STEPS: u32 = 40;
/// The time in which an undisturbed connector notices a new outbox.
const MAX_PUBLICATION_DELAY: Duration = Duration::from_secs(12);

impl Scenario {
    /// Injects an incident, and returns once it is over.
    pub(super) async fn inject(self: &Rc<Self>, fault: Fault) {
        let duration = if fastrand::bool() {
            delay()
        } else {
            millis(1000..=15_000)
        };
        let end = Instant::now() + duration;
        match fault {
            Fault::BrokerOutage => self.broker.lock().down_until = Some(end),
            Fault::StoreOutage => self.broker.lock().offsets_down_until = Some(end),
            Fault::Throttling => self.broker.lock().throttled_until = Some(end),
            Fault::StuckProducer => return self.broker.lock().strand_clients(),
            Fault::StuckClient => {
                let broker = &mut *self.broker.lock();
                return broker.stuck_client = broker.clients;
            }
            Fault::FailedClient => {
                let broker = &mut *self.broker.lock();
                return broker.failing_client = broker.clients;
            }
            Fault::AddedPartition => return self.broker.lock().added_partitions += 1,
            Fault::NewCredentials => {
                let passwords = &mut self.broker.lock().passwords;
                passwords.in_file += 1;
                passwords.newest_accepted += 1;
            }
            Fault::MissingTopic => {
                let topic = ROUTES[fastrand::usize(..ROUTES.len())].to_owned();
                self.broker.lock().missing_until.insert(topic, end);
            }
            Fault::MissingBinding => {
                let key = format!("k{}", fastrand::u8(..3)).into_bytes();
                self.broker.lock().unbound_until.insert(key, end);
            }
            Fault::LostKafkaPosition | Fault::StaleKafkaPosition => {
                return self.lose_position(fault);
            }
            Fault::Crash | Fault::Freeze | Fault::Restart | Fault::Pause | Fault::Disconnect => {
                let instance = self.replicas[fastrand::usize(..self.replicas.len())].instance();
                if let Some(instance) = instance {
                    self.disturb(&instance, fault, duration).await;
                }
                return;
            }
            Fault::LostPosition => return self.drop_unread_events().await,
            Fault::NewTableList | Fault::NewSlotName => return self.redeploy(fault).await,
            Fault::LostSlot if self.is_redeploying.get() => return,
            Fault::Failover | Fault::Restore => return self.replace_server(fault).await,
            _ => return self.database.inject(fault),
        }
        sleep(duration).await;
    }

    async fn disturb(&self, instance: &Instance, fault: Fault, duration: Duration) {
        let (process, network) = (&instance.process, self.database.network());
        let client_delay = if fastrand::bool() { latency } else { delay };
        let break_links = |server_delay: fn() -> Duration| {
            let links = network.links_of(process);
            links
                .iter()
                .for_each(|it| it.break_after(client_delay(), server_delay()));
        };
        if matches!(fault, Fault::Restart | Fault::Pause | Fault::Disconnect) {
            self.world.on_effect(process, fault);
        }
        match fault {
            Fault::Restart => instance.termination.cancel(),
            Fault::Disconnect => break_links(delay),
            Fault::Pause => {
                instance.status.request_pause(true);
                sleep(duration).await;
                instance.status.request_pause(false);
            }
            Fault::Crash => {
                // The host fails, so the server is not told that the connections are closed.
                let is_silent = fastrand::u8(..4) == 0;
                if is_silent {
                    break_links(delay);
                }
                let steps = if is_silent {
                    0
                } else {
                    fastrand::u32(..MAX_STEPS)
                };
                process.set_life(Life::Crashed, steps);
                process.wait_for_fuse().await;
            }
            _ => {
                process.set_life(Life::Frozen, fastrand::u32(..MAX_STEPS));
                process.wait_for_fuse().await;
                sleep(duration.min(SESSION_TIMEOUT)).await;
                if duration > SESSION_TIMEOUT && process.life() == Life::Frozen {
                    break_links(latency);
                    sleep(duration - SESSION_TIMEOUT).await;
                }
                process.set_life(Life::Running, 0);
            }
        }
    }

    fn lose_position(&self, fault: Fault) {
        let positions = &mut self.broker.lock().coordinator.positions;
        if !positions.is_empty() {
            positions.truncate(match fault {
                Fault::LostKafkaPosition => 0,
                _ => fastrand::usize(..positions.len()),
            });
            self.world.oracle().on_position_lost();
            self.world.on_effect("broker", fault);
        }
    }

    /// Writes to the second table before and after the connector publishes it, and injects the incident
    /// while the earlier rows are being sent.
    pub(super) async fn add_outbox(self: &Rc<Self>, incident: Option<Fault>) {
        let tenant_event = NewEvent {
            table: 1,
            ..event("tenant")
        };
        let events = vec![tenant_event; fastrand::usize(1..=5)];
        self.write(&events, Duration::ZERO).await;

        let published = self.world.wait_for(Milestone::Backfill);
        if timeout(MAX_PUBLICATION_DELAY, published).await.is_err() {
            return;
        }

        self.write(&events, Duration::ZERO).await;
        sleep(millis(0..=30)).await;
        if let Some(incident) = incident {
            self.inject(incident).await;
        }
    }

    /// Promotes a standby or restores a copy, to which the application writes before the replicas are back.
    async fn replace_server(&self, fault: Fault) {
        self.database.inject(fault);
        for _ in 0..fastrand::usize(..8) {
            let events = vec![event("promoted"); fastrand::usize(1..=3)];
            self.write(&events, Duration::ZERO).await;
        }
    }

    /// Drops events after the replicas have been killed or stopped, and before they are back. Changes
    /// can also expire under a running one.
    async fn drop_unread_events(&self) {
        if self.world.options.source == Source::Changes && fastrand::bool() {
            return self.database.inject(Fault::LostPosition);
        }
        for instance in self.replicas.iter().filter_map(|it| it.instance()) {
            match fastrand::bool() {
                true => instance.process.set_life(Life::Crashed, 0),
                false => {
                    self.disturb(&instance, Fault::Restart, Duration::ZERO)
                        .await
                }
            }
        }
        sleep(millis(10..=300)).await;
        // A standby that takes over at once would not notice the loss (docs/reference/gaps.md, "Limits").
        if self.replicas.iter().all(|it| it.instance().is_none()) && !self.is_skipping.get() {
            self.database.inject(Fault::LostPosition);
        }
    }
}
