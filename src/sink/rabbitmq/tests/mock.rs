//! A mock node, which speaks just enough AMQP 0-9-1 for a publisher with confirms.

use std::collections::HashMap;
use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const METHOD_FRAME: u8 = 1;

/// Starts a node that serves one connection, and returns its port.
///
/// Exchange `full` refuses every message, `missing` closes the channel, and `unbound` routes only a
/// message with the body `routed`. Any other exchange stores every message.
pub(super) async fn start() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        let node = Node {
            socket: listener.accept().await?.0,
            last_tags: HashMap::new(),
        };
        node.serve().await
    });
    port
}

struct Node {
    socket: TcpStream,
    /// The number of messages on each channel that is in confirm mode.
    last_tags: HashMap<u16, u64>,
}

impl Node {
    /// Answers methods, which start with two bytes each for their class and their number.
    async fn serve(mut self) -> io::Result<()> {
        let _protocol_header = self.socket.read_u64().await?;
        let start = b"\0\x0a\0\x0a\0\x09\0\0\0\0\0\0\0\x05PLAIN\0\0\0\x05en_US";
        self.write(METHOD_FRAME, 0, start).await?;

        loop {
            let (channel, method) = self.read().await?;
            let reply: &[u8] = match &method[..] {
                // Connection: start-ok, open and close.
                [0, 10, 0, 11, ..] => &[0, 10, 0, 30, 0, 100, 0, 2, 0, 0, 0, 0],
                [0, 10, 0, 40, ..] => &[0, 10, 0, 41, 0],
                [0, 10, 0, 50, ..] => &[0, 10, 0, 51],
                // Channel: open and close.
                [0, 20, 0, 10, ..] => &[0, 20, 0, 11, 0, 0, 0, 0],
                [0, 20, 0, 40, ..] => &[0, 20, 0, 41],
                // Confirm: select.
                [0, 85, 0, 10, ..] => {
                    self.last_tags.insert(channel, 0);
                    &[0, 85, 0, 11]
                }
                // Basic: publish.
                [0, 60, 0, 40, _, _, route @ .., flags] => {
                    self.receive(channel, route, flags & 1 == 1).await?;
                    continue;
                }
                _ => continue,
            };
            self.write(METHOD_FRAME, channel, reply).await?;
        }
    }

    /// Reads and answers a message. `route` has its exchange and routing key, each after its length.
    async fn receive(&mut self, channel: u16, route: &[u8], is_mandatory: bool) -> io::Result<()> {
        let (_, header) = self.read().await?;
        let (_, body) = self.read().await?;
        let exchange = &route[1..=route[0].into()];

        if exchange == b"missing" {
            let not_found = [0, 20, 0, 40, 1, 148, 0, 0, 60, 0, 40];
            return self.write(METHOD_FRAME, channel, &not_found).await;
        }
        if exchange == b"unbound" && body != b"routed" && is_mandatory {
            let no_route = [&[0, 60, 0, 50, 1, 56, 0], route].concat();
            for (kind, payload) in (METHOD_FRAME..).zip([no_route, header, body]) {
                self.write(kind, channel, &payload).await?;
            }
        }

        let Some(tag) = self.last_tags.get_mut(&channel) else {
            return Ok(());
        };
        *tag += 1;
        let ack_or_nack = if exchange == b"full" { 120 } else { 80 };
        let confirm = [&[0, 60, 0, ack_or_nack][..], &tag.to_be_bytes(), &[0]].concat();
        self.write(METHOD_FRAME, channel, &confirm).await
    }

    /// Returns the channel and the payload of the next frame.
    async fn read(&mut self) -> io::Result<(u16, Vec<u8>)> {
        let _kind = self.socket.read_u8().await?;
        let channel = self.socket.read_u16().await?;
        let mut payload = vec![0; self.socket.read_u32().await? as usize];
        self.socket.read_exact(&mut payload).await?;
        let _frame_end = self.socket.read_u8().await?;
        Ok((channel, payload))
    }

    async fn write(&mut self, kind: u8, channel: u16, payload: &[u8]) -> io::Result<()> {
        let length = (payload.len() as u32).to_be_bytes();
        let frame = [
            &[kind][..],
            &channel.to_be_bytes(),
            &length,
            payload,
            &[0xCE],
        ];
        self.socket.write_all(&frame.concat()).await
    }
}
