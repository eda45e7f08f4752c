//! A Kafka proxy that drops, delays or repeats single transactional requests, and imitates
//! brokers that are slow, have no transactions or report a partition's end early.

use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::eventually;
use super::services::DedicatedKafka;

/// A part of each position's key.
const KEY_FIELD: &str = r#""server":"#;

/// A kind of request of a transactional producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    InitProducer,
    AddPartitions,
    Events,
    Position,
    RepeatedPosition,
    Commit,
    Abort,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Close the connection instead of forwarding the request.
    DropRequest,
    /// Forward the request, and close the connection instead of answering.
    DropResponse,
    /// Close the connection, and forward the request later.
    Delay,
    /// Forward the request now, and again later.
    Repeat,
}

/// A fault for the next request of one kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestFault {
    pub request: Request,
    pub action: Action,
    /// A late request arrives after this many requests of this kind have been answered.
    pub late_after: (usize, Request),
}

/// The proxy. Dropping it closes its connections.
pub struct RequestProxy {
    port: u16,
    state: Arc<State>,
    _listener: JoinSet<()>,
}

struct State {
    broker: String,
    position_topic: String,
    faults: Mutex<Faults>,
    fetched: Mutex<FetchedBytes>,
}

/// The total size of the Fetch responses.
#[derive(Debug, Clone, Copy, Default)]
pub struct FetchedBytes {
    pub all: u64,
    /// Those that begin with the records of an offsets topic.
    pub positions: u64,
}

#[derive(Default)]
struct Faults {
    armed: Vec<RequestFault>,
    /// The late requests, with the number of answers that each still waits for.
    kept: Vec<(RequestFault, Vec<u8>)>,
    /// The end of the last request with a position, from its record's key on.
    last_position: Vec<u8>,
    drops_lookups: bool,
    ends_early: bool,
    /// The delay of metadata requests, and the text that exempts a request.
    metadata_delay: Option<(Duration, String)>,
}

impl RequestProxy {
    /// Starts a proxy for a [borrowed](DedicatedKafka::borrow) broker.
    pub async fn start(kafka: &DedicatedKafka, position_topic: String) -> Self {
        let port = kafka.proxy_port();
        let bind = async || TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.ok();
        let socket = eventually("the proxy's port is free", bind).await;
        let state = Arc::new(State {
            broker: kafka.second_address(),
            position_topic,
            faults: Mutex::default(),
            fetched: Mutex::default(),
        });
        let (mut listener, shared) = (JoinSet::new(), Arc::clone(&state));
        listener.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (client, _) = socket.accept().await.expect("accept");
                connections.spawn(Arc::clone(&shared).serve(client));
            }
        });
        Self {
            port,
            state,
            _listener: listener,
        }
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn inject(&self, fault: RequestFault) {
        self.state.faults().armed.push(fault);
    }

    /// Closes each connection that asks for a transaction coordinator, as Event Hubs does in a tier
    /// without transactions.
    pub fn drop_coordinator_lookups(&self, drops_lookups: bool) {
        self.state.faults().drops_lookups = drops_lookups;
    }

    /// Reports a last stable offset that is one too low in each fetch, as Event Hubs has done.
    pub fn end_partitions_early(&self) {
        self.state.faults().ends_early = true;
    }

    /// Delays the metadata requests that name no topic with this prefix.
    pub fn delay_metadata(&self, delay: Duration, topic_prefix: &str) {
        self.state.faults().metadata_delay = Some((delay, topic_prefix.to_owned()));
    }

    /// Returns whether a fault is still waiting for such a request.
    pub fn is_armed(&self, request: Request) -> bool {
        let faults = self.state.faults();
        faults.armed.iter().any(|it| it.request == request)
    }

    /// Returns whether a late request has yet to arrive.
    pub fn has_kept_request(&self) -> bool {
        !self.state.faults().kept.is_empty()
    }

    pub fn fetched_bytes(&self) -> FetchedBytes {
        *self.state.fetched.lock().expect("lock the counts")
    }
}

impl State {
    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.faults.lock().expect("lock the faults")
    }

    /// Forwards one request at a time, which is how a broker handles a connection.
    async fn serve(self: Arc<Self>, mut client: TcpStream) -> io::Result<()> {
        let mut broker = TcpStream::connect(&self.broker).await?;
        client.set_nodelay(true)?;
        loop {
            let frame = read_frame(&mut client).await?;
            // The kind of coordinator is the last field of FindCoordinator in versions 1 and 2.
            if api_key(&frame) == 10 && frame.ends_with(&[1]) && self.faults().drops_lookups {
                return Ok(());
            }
            let delay = self.faults().metadata_delay.clone();
            if let Some((delay, prefix)) = delay
                && api_key(&frame) == 3
                && !contains(&frame, &prefix)
            {
                tokio::time::sleep(delay).await;
            }
            let request = self.classify(&frame);
            let action = request.and_then(|request| self.faults().apply(request, &frame));
            if matches!(action, Some(Action::DropRequest | Action::Delay)) {
                return Ok(());
            }
            let mut response = exchange(&mut broker, &frame).await?;
            if api_key(&frame) == 1 {
                self.count_fetch(&response);
                if self.faults().ends_early {
                    lower_stable_offsets(&mut response);
                }
            }
            let due = request.map(|request| self.faults().take_due(request));
            for late in due.into_iter().flatten() {
                let mut connection = TcpStream::connect(&self.broker).await?;
                exchange(&mut connection, &late).await?;
            }
            if action == Some(Action::DropResponse) {
                return Ok(());
            }
            client.write_all(&response).await?;
        }
    }

    /// Recognises an offsets topic by its keys, because a Fetch has only the topic's ID.
    fn count_fetch(&self, response: &[u8]) {
        let start = &response[..response.len().min(16 * 1024)];
        let has_positions = contains(start, KEY_FIELD);

        let mut fetched = self.fetched.lock().expect("lock the counts");
        fetched.all += response.len() as u64;
        if has_positions {
            fetched.positions += response.len() as u64;
        }
    }

    fn classify(&self, frame: &[u8]) -> Option<Request> {
        Some(match api_key(frame) {
            0 if contains(frame, &self.position_topic) => self.faults().classify_position(frame),
            0 => Request::Events,
            22 => Request::InitProducer,
            24 => Request::AddPartitions,
            // The result is the last field of EndTxn up to version 2.
            26 if frame.ends_with(&[1]) => Request::Commit,
            26 => Request::Abort,
            _ => return None,
        })
    }
}

impl Faults {
    fn classify_position(&mut self, frame: &[u8]) -> Request {
        let start = frame
            .windows(KEY_FIELD.len())
            .rposition(|bytes| bytes == KEY_FIELD.as_bytes());
        let position = &frame[start.unwrap_or_default()..];
        if std::mem::replace(&mut self.last_position, position.to_vec()) == position {
            Request::RepeatedPosition
        } else {
            Request::Position
        }
    }

    fn apply(&mut self, request: Request, frame: &[u8]) -> Option<Action> {
        let index = self.armed.iter().position(|it| it.request == request)?;
        let fault = self.armed.remove(index);
        if matches!(fault.action, Action::Delay | Action::Repeat) {
            self.kept.push((fault, frame.to_vec()));
        }
        Some(fault.action)
    }

    fn take_due(&mut self, answered: Request) -> Vec<Vec<u8>> {
        let due = self.kept.extract_if(.., |(fault, _)| {
            let (count, request) = &mut fault.late_after;
            *count -= usize::from(*request == answered);
            *count == 0
        });
        due.map(|(_, frame)| frame).collect()
    }
}

/// Finds each partition of a Fetch response by its high watermark, its equal last stable offset and its
/// start at 0. That works for partitions of fewer than 256 records.
fn lower_stable_offsets(response: &mut [u8]) {
    for start in 0..response.len().saturating_sub(24) {
        let end = u64::from(response[start + 7]);
        let offsets = [end, end, 0].map(u64::to_be_bytes);
        if end > 0 && response[start..].starts_with(offsets.as_flattened()) {
            response[start + 15] -= 1;
        }
    }
}

fn api_key(frame: &[u8]) -> u16 {
    u16::from_be_bytes([frame[4], frame[5]])
}

fn contains(frame: &[u8], text: &str) -> bool {
    frame.windows(text.len()).any(|it| it == text.as_bytes())
}

async fn exchange(broker: &mut TcpStream, request: &[u8]) -> io::Result<Vec<u8>> {
    broker.write_all(request).await?;
    read_frame(broker).await
}

/// Reads a message, including its length.
async fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    let mut frame = length.to_be_bytes().to_vec();
    frame.resize(4 + length as usize, 0);
    stream.read_exact(&mut frame[4..]).await?;
    Ok(frame)
}
