//! The sharing of Kafka clients among all callers with equal settings.
//!
//! - A client has one caller at a time, so its errors and delays are that caller's own.
//! - It is used again only after a success.
//! - It has a limited lifetime, so neither its login nor its view of the cluster gets old.

use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::access::KafkaClientSettings;

/// The time for which a caller waits for a busy client, before it opens another.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// The number of such waits, if another caller opens a client during each.
const MAX_ROUNDS: usize = 3;

/// The time after which an unused client is closed. Most requests come in bursts, such as at a start.
pub(super) const IDLE_TIME: Duration = Duration::from_secs(30);
/// The time after which even a busy client is replaced. It never forgets a topic that it has used,
/// and stays with its cluster if the bootstrap address comes to name another.
const LIFETIME: Duration = Duration::from_secs(120);

/// Clients of type `T`, each for the callers whose key equals the one that it was opened with.
pub(super) struct Pool<T, K = KafkaClientSettings> {
    idle_time: Duration,
    slots: Mutex<Vec<Slot<T, K>>>,
    changed: Condvar,
    next_id: AtomicU64,
}

struct Slot<T, K> {
    id: u64,
    key: K,
    /// `None` while a caller has the client.
    client: Option<T>,
    /// Reports each use to the thread that closes the client. Dropping it ends that thread.
    timer: mpsc::Sender<()>,
}

/// The exclusive use of a client. Dropping it closes the client, which blocks.
pub(super) struct Lease<T: 'static, K: 'static = KafkaClientSettings> {
    claim: Claim<T, K>,
    client: T,
    is_reused: bool,
}

/// Removes a slot when dropped, unless its client has been returned.
struct Claim<T: 'static, K: 'static> {
    pool: &'static Pool<T, K>,
    id: Option<u64>,
}

impl<T, K> Pool<T, K> {
    pub(super) const fn new(idle_time: Duration) -> Self {
        Self {
            idle_time,
            slots: Mutex::new(Vec::new()),
            changed: Condvar::new(),
            next_id: AtomicU64::new(0),
        }
    }

    fn remove(&self, id: u64) {
        let mut slots = self.slots.lock();
        let removed = slots.extract_if(.., |slot| slot.id == id).next();
        drop(slots);

        self.changed.notify_all();
        drop(removed);
    }
}

impl<T: Send, K: Clone + PartialEq + Send> Pool<T, K> {
    /// Lends a client, which `open` creates if there is none for `key`. The key must come from
    /// settings that have just been loaded. Blocks.
    pub(super) fn lease<E>(
        &'static self,
        key: &K,
        open: impl FnOnce() -> Result<T, E>,
    ) -> Result<Lease<T, K>, E> {
        let (id, idle) = self.claim(key);
        self.lend(id, idle, open)
    }

    /// Returns a slot for one caller, with its client unless it is new.
    fn claim(&'static self, key: &K) -> (u64, Option<T>) {
        let newest = |slots: &[Slot<T, K>]| Some(slots.iter().rfind(|slot| slot.key == *key)?.id);
        let mut slots = self.slots.lock();

        // Callers that arrive together must not each open a client.
        for _ in 0..MAX_ROUNDS {
            let (awaited, deadline) = (newest(&slots), Instant::now() + MAX_WAIT);
            loop {
                let mut equal = slots.iter_mut().filter(|slot| slot.key == *key);
                if let Some((id, client)) = equal.find_map(|it| Some((it.id, it.client.take()?))) {
                    return (id, Some(client));
                }
                if newest(&slots).is_none()
                    || self.changed.wait_until(&mut slots, deadline).timed_out()
                {
                    break;
                }
            }
            if newest(&slots) <= awaited {
                break;
            }
        }
        (self.add_slot(&mut slots, key), None)
    }

    /// Like [`Self::lease`], but always opens a client.
    pub(super) fn lease_new<E>(
        &'static self,
        key: &K,
        open: impl FnOnce() -> Result<T, E>,
    ) -> Result<Lease<T, K>, E> {
        let id = self.add_slot(&mut self.slots.lock(), key);
        self.lend(id, None, open)
    }

    fn lend<E>(
        &'static self,
        id: u64,
        idle: Option<T>,
        open: impl FnOnce() -> Result<T, E>,
    ) -> Result<Lease<T, K>, E> {
        let claim = Claim {
            pool: self,
            id: Some(id),
        };
        Ok(Lease {
            is_reused: idle.is_some(),
            client: idle.map_or_else(open, Ok)?,
            claim,
        })
    }

    fn add_slot(&'static self, slots: &mut Vec<Slot<T, K>>, key: &K) -> u64 {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (timer, uses) = mpsc::channel();
        let builder = std::thread::Builder::new().name("kafka-expiry".to_owned());
        let thread = builder.spawn(move || {
            let opened_at = Instant::now();
            while uses.recv_timeout(self.idle_time).is_ok() && opened_at.elapsed() < LIFETIME {}
            self.remove(id);
        });

        // Without a slot, the client is closed after one use.
        slots.extend(thread.is_ok().then(|| Slot {
            id,
            key: key.clone(),
            client: None,
            timer,
        }));
        id
    }
}

impl<T, K> Lease<T, K> {
    /// Returns whether an earlier caller has had the client. If so, a new one may succeed where it
    /// has failed.
    pub(super) const fn is_reused(&self) -> bool {
        self.is_reused
    }

    /// Returns a client that has worked, and has no request in progress. Closes it instead if its
    /// lifetime is over, which blocks.
    pub(super) fn give_back(self) {
        let Self {
            mut claim, client, ..
        } = self;
        let (pool, id) = (claim.pool, claim.id.take());

        let mut slots = pool.slots.lock();
        if let Some(slot) = slots.iter_mut().find(|slot| Some(slot.id) == id) {
            slot.client = Some(client);
            let _ = slot.timer.send(());
            pool.changed.notify_all();
        }
    }
}

impl<T, K> Deref for Lease<T, K> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.client
    }
}

impl<T, K> Drop for Claim<T, K> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.pool.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(3600);

    fn lease<T: Send>(pool: &'static Pool<T, char>, key: char, new: T) -> Lease<T, char> {
        pool.lease(&key, || Ok::<_, ()>(new)).unwrap()
    }

    #[test]
    fn client_is_reused_only_with_an_equal_key_and_after_a_success() {
        static POOL: Pool<u8, char> = Pool::new(LONG);
        lease(&POOL, 'a', 1).give_back();

        assert_eq!(*lease(&POOL, 'b', 2), 2);
        assert_eq!(*lease(&POOL, 'a', 3), 1);
        assert_eq!(*lease(&POOL, 'a', 4), 4);

        assert!(POOL.lease(&'a', || Err(())).is_err());
        assert!(POOL.slots.lock().is_empty());
    }

    #[test]
    fn slow_caller_does_not_hold_up_another() {
        static POOL: Pool<u8, char> = Pool::new(LONG);
        let _slow = lease(&POOL, 'a', 1);
        assert_eq!(*lease(&POOL, 'a', 2), 2);
    }

    #[test]
    fn unused_client_is_closed() {
        static POOL: Pool<mpsc::Sender<()>, char> = Pool::new(Duration::from_millis(20));
        let (client, closing) = mpsc::channel();
        lease(&POOL, 'a', client).give_back();

        let outcome = closing.recv_timeout(Duration::from_secs(60));
        assert_eq!(outcome, Err(mpsc::RecvTimeoutError::Disconnected));
    }
}
