//! A walsender, which speaks the replication protocol over a pipe.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::time::{sleep, timeout};

use super::state::{Holder, RECORD_BYTES};
use super::{Postgres, pgoutput};
use crate::simulation::fault::{Fault, ReadFault};
use crate::simulation::link::Link;
use crate::simulation::options::SESSION_TIMEOUT;
use crate::simulation::oracle::Violation;
use crate::simulation::world::{delay, latency};
use crate::source::postgres::SystemIdentity;

const PIPE_BYTES: usize = 8192;

/// Acquires the slot, unless it is active. Returns the client's end, and the process ID.
pub(super) fn start(
    server: &Arc<Postgres>,
    link: &Arc<Link>,
) -> Option<(DuplexStream, i32, SystemIdentity)> {
    let mut state = server.state.lock();
    if state.holder.is_some() || !state.has_slot {
        return None;
    }
    state.last_pid += 1;
    let (pid, start) = (state.last_pid, state.confirmed);
    state.holder = Some(Holder {
        pid,
        is_reply_requested: false,
    });
    (server.world).record(&link.process, format_args!("streams from {start:X}"));
    server
        .world
        .oracle()
        .on_stream_start(&link.process.to_string());
    let sender = Sender {
        server: Arc::clone(server),
        link: Arc::clone(link),
        pid,
        start,
    };
    let (client, io) = tokio::io::duplex(PIPE_BYTES);
    tokio::spawn(sender.run(io));
    Some((client, pid, state.identity()))
}

struct Sender {
    server: Arc<Postgres>,
    link: Arc<Link>,
    pid: i32,
    start: u64,
}

impl Sender {
    async fn run(self, io: DuplexStream) {
        let (mut reader, mut writer) = tokio::io::split(io);
        let mut unsent = VecDeque::new();
        let send = async {
            // After an error, the client's last status update may still be in flight.
            drop(self.send(&mut writer, &mut unsent).await);
            std::future::pending().await
        };
        let is_done = tokio::select! {
            biased;
            () = self.link.broken.cancelled() => false,
            result = self.receive(&mut reader) => result.is_ok(),
            never = send => never,
        };
        if is_done {
            let rest = [unsent.make_contiguous(), pgoutput::COPY_DONE].concat();
            let finish = async {
                writer.write_all(&rest).await?;
                self.link.process.on_message();
                reader.read_u8().await
            };
            drop(timeout(SESSION_TIMEOUT, finish).await);
        }
        if let Some(ReadFault::Silence(_)) = self.server.world.read_fault() {
            self.link.break_after(latency(), SESSION_TIMEOUT / 3);
        }
        self.link.close();
        let client_end = async {
            self.link.client_end.cancelled().await;
            drop((reader, writer));
        };
        let server_end = async {
            self.link.server_end.cancelled().await;
            (self.server.state.lock().holder).take_if(|holder| holder.pid == self.pid);
            self.server.changed.notify_waiters();
        };
        futures_util::future::join(client_end, server_end).await;
    }

    /// Sends the WAL in packets that can end anywhere.
    async fn send(
        &self,
        writer: &mut WriteHalf<DuplexStream>,
        unsent: &mut VecDeque<u8>,
    ) -> io::Result<()> {
        // Decoding starts before the slot's position, and reports its progress.
        let progress = if fastrand::bool() {
            RECORD_BYTES
        } else {
            self.start
        };
        unsent.extend(pgoutput::keepalive(progress, false));
        let mut position = self.start;
        let mut described = BTreeSet::new();
        loop {
            if unsent.len() < PIPE_BYTES {
                self.apply_read_fault(position).await;
                self.decode(&mut position, &mut described, unsent);
            }
            if unsent.is_empty() {
                self.server.changed.notified().await;
                continue;
            }
            self.carry(Fault::LostResult).await;
            let length = unsent.len().min(fastrand::usize(1..1500));
            let written = writer.write(&unsent.make_contiguous()[..length]).await?;
            unsent.drain(..written);
            self.link.process.on_message();
        }
    }

    async fn apply_read_fault(&self, position: u64) {
        let Some(fault) = self.server.world.read_fault() else {
            return;
        };
        if self.server.state.lock().next_streamed(position).is_none() {
            return;
        }

        match fault {
            ReadFault::Disconnect => {
                // The client must first learn that its stream has started.
                sleep(SESSION_TIMEOUT / 6).await;
                self.link.on_event_read();
            }
            ReadFault::Silence(duration) => sleep(duration).await,
        }
    }

    /// Decodes the next transaction, or else reports the end of the WAL if that is due.
    fn decode(
        &self,
        position: &mut u64,
        described: &mut BTreeSet<usize>,
        unsent: &mut VecDeque<u8>,
    ) {
        let state = &mut *self.server.state.lock();
        let Some(next) = state.next_streamed(*position) else {
            let holder = state.holder.as_mut();
            let is_requested = holder.is_some_and(|it| std::mem::take(&mut it.is_reply_requested));
            if is_requested || *position < state.wal_end {
                *position = state.wal_end;
                unsent.extend(pgoutput::keepalive(*position, false));
            }
            return;
        };
        for message in pgoutput::transaction(&next, described) {
            // While the commit record is being decoded, the server is at its start.
            if fastrand::u8(..8) == 0 {
                unsent.extend(pgoutput::keepalive(next.commit, fastrand::bool()));
            }
            unsent.extend(message);
        }
        *position = next.commit + RECORD_BYTES;
        state.decoded = state.decoded.max(*position);
        state.reads += 1;
    }

    /// Applies status updates until the client ends the stream.
    async fn receive(&self, reader: &mut ReadHalf<DuplexStream>) -> io::Result<()> {
        let (world, process) = (&self.server.world, &self.link.process);
        loop {
            let Ok(kind) = timeout(SESSION_TIMEOUT, reader.read_u8()).await else {
                world.record(process, "exceeds wal_sender_timeout");
                self.link.break_after(delay(), latency());
                return Err(io::ErrorKind::TimedOut.into());
            };
            let (kind, mut body) = (kind?, vec![0; reader.read_u32().await? as usize - 4]);
            reader.read_exact(&mut body).await?;
            if kind != b'd' {
                return Ok(());
            }
            self.carry(Fault::LostQuery).await;
            let flushed = u64::from_be_bytes(body[9..17].try_into().unwrap());
            let mut state = self.server.state.lock();
            // Some versions would move the slot back.
            if flushed != 0 && flushed < state.confirmed {
                world.fail(Violation::ConfirmedBackwards);
            } else if flushed > state.confirmed {
                world.record(process, format_args!("confirms {flushed:X}"));
                state.confirm(flushed);
            }
            if let Some(holder) = state.holder.as_mut().filter(|_| body[33] == 1) {
                holder.is_reply_requested = true;
                self.server.changed.notify_waiters();
            }
        }
    }

    /// Waits for a message to arrive, which it never does on a broken connection.
    async fn carry(&self, loss: Fault) {
        if self.link.carry(loss).await.is_err() {
            std::future::pending().await
        }
    }
}
