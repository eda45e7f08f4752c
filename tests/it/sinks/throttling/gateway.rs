//! A mock of Event Hubs' throttling, in front of a real Kafka broker.
//!
//! Event Hubs delays a produce response and states the delay in `throttle_time_ms`. If the delay
//! would exceed the request's timeout, it returns POLICY_VIOLATION ("Apache Kafka troubleshooting
//! guide for Event Hubs" in the Azure documentation).

use std::io;
use std::net::Ipv4Addr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::support::proxy::Proxy;
use crate::support::services::DedicatedKafka;

const REQUEST_TIMED_OUT: i16 = 7;
const POLICY_VIOLATION: i16 = 44;

/// The treatment of produce requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// Respond at once, with this throttle time in milliseconds.
    Respond(i32),
    /// Write the records, but withhold the response until the mode changes.
    Delay,
    /// Accept this many requests on each connection, and reject the others with POLICY_VIOLATION.
    RejectAfter(usize),
    /// Write the records of every third request on a connection, but report REQUEST_TIMED_OUT.
    TimeOut,
}

pub(super) struct Gateway {
    pub(super) kafka: DedicatedKafka,
    /// The address that the broker advertises.
    pub(super) proxy: Proxy,
    mode: watch::Sender<Mode>,
}

impl Gateway {
    pub(super) async fn start(mode: Mode) -> Self {
        let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        proxy.set_target(&listener.local_addr().unwrap().to_string());
        let (mode, receiver) = watch::channel(mode);
        let broker = kafka.second_address();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serve(client, broker.clone(), receiver.clone()));
            }
        });
        Self { kafka, proxy, mode }
    }

    pub(super) fn set_mode(&self, mode: Mode) {
        self.mode.send_replace(mode);
    }
}

/// Serves one request at a time, as a broker does.
async fn serve(
    mut client: TcpStream,
    broker: String,
    mut mode: watch::Receiver<Mode>,
) -> io::Result<()> {
    let mut broker = TcpStream::connect(broker).await?;
    client.set_nodelay(true)?;
    let mut produce_count = 0;
    loop {
        let request = read_frame(&mut client).await?;
        let is_produce = request.starts_with(&[0, 0]);
        produce_count += usize::from(is_produce);
        let current = *mode.borrow();
        if is_produce && matches!(current, Mode::RejectAfter(limit) if produce_count > limit) {
            write_frame(&mut client, &error_response(&request, POLICY_VIOLATION)).await?;
            continue;
        }
        write_frame(&mut broker, &request).await?;
        let mut response = read_frame(&mut broker).await?;
        if is_produce {
            let released = mode.wait_for(|mode| *mode != Mode::Delay).await;
            match *released.map_err(io::Error::other)? {
                Mode::Respond(millis) => {
                    // The throttle time precedes the final, empty list of tagged fields.
                    let end = response.len() - 1;
                    response[end - 4..end].copy_from_slice(&millis.to_be_bytes());
                }
                Mode::TimeOut if produce_count % 3 == 0 => {
                    response = error_response(&request, REQUEST_TIMED_OUT);
                }
                _ => {}
            }
        }
        write_frame(&mut client, &response).await?;
    }
}

/// Builds the response to a produce request for one partition, which is all that librdkafka sends.
fn error_response(request: &[u8], code: i16) -> Vec<u8> {
    assert!((9..=12).contains(&request[3]), "unsupported version");
    let client_id_len = usize::from(u16::from_be_bytes([request[8], request[9]]));
    // Skips the tagged fields, the null transactional ID, `acks` and the timeout.
    let topics = &request[10 + client_id_len + 8..];
    assert!(topics[0] == 2 && topics[1] < 128, "expected one short name");
    // The number of topics, the name, the number of partitions, and the partition.
    let destination = &topics[..1 + usize::from(topics[1]) + 5];
    let (correlation_id, no_offsets) = (&request[4..8], [0xff; 24]);
    // No record errors, no message, no throttle time, and no tagged fields.
    let rest = [1, 0, 0, 0, 0, 0, 0, 0, 0];
    [
        correlation_id,
        &[0],
        destination,
        &code.to_be_bytes(),
        &no_offsets,
        &rest,
    ]
    .concat()
}

async fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut frame).await?;
    Ok(frame)
}

async fn write_frame(stream: &mut TcpStream, frame: &[u8]) -> io::Result<()> {
    let length = u32::try_from(frame.len()).unwrap().to_be_bytes();
    stream.write_all(&[&length, frame].concat()).await
}
