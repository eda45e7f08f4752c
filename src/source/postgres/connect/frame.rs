//! Buffering and framing of backend protocol messages.

use std::io;

use bytes::{Buf, BufMut, BytesMut};
use futures_util::FutureExt;
use postgres_protocol::message::backend::{COPY_DATA_TAG, Header, Message};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Number of bytes to read before processing them.
const READ_BATCH_BYTES: usize = 256 * 1024;
/// Maximum capacity of an empty buffer. A larger buffer, left over from a large row, is freed.
const MAX_IDLE_CAPACITY: usize = 1024 * 1024;
/// The tag byte and the length field. The length includes the field itself.
const HEADER_BYTES: usize = 5;

/// A buffer of unprocessed input that is split into protocol messages.
///
/// All partial state is stored here, so no data is lost when `select!` cancels a read.
#[derive(Debug, Default)]
pub struct Inbound {
    buffer: BytesMut,
}

impl Inbound {
    /// Reads the available bytes, waiting if there are none, and returns their count. Cancel-safe.
    ///
    /// # Errors
    /// Returns the socket error, or `UnexpectedEof` if the server closed the connection.
    pub(crate) async fn fill(
        &mut self,
        io: &mut (impl AsyncRead + Unpin + ?Sized),
    ) -> io::Result<usize> {
        self.fill_at_most(io, usize::MAX).await
    }

    /// Like [`Self::fill`], with a limit that must not be 0.
    pub(crate) async fn fill_at_most(
        &mut self,
        io: &mut (impl AsyncRead + Unpin + ?Sized),
        max_bytes: usize,
    ) -> io::Result<usize> {
        if self.buffer.is_empty() && self.buffer.capacity() > MAX_IDLE_CAPACITY {
            self.buffer = BytesMut::new();
        }
        self.buffer
            .reserve(self.missing_bytes()?.max(READ_BATCH_BYTES));
        let mut buffer = (&mut self.buffer).limit(max_bytes);
        // Cancel-safe because read_buf only appends what it has read when it completes.
        let mut count = io.read_buf(&mut buffer).await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // A TLS stream yields one record per read. If an EOF or error is ignored here, the next
        // call returns it again, after the preceding data has been processed.
        while count < READ_BATCH_BYTES
            && let Some(Ok(bytes_read @ 1..)) = io.read_buf(&mut buffer).now_or_never()
        {
            count += bytes_read;
        }
        Ok(count)
    }

    /// Adds messages that do not come from the socket.
    pub(crate) fn append(&mut self, messages: BytesMut) {
        self.buffer.unsplit(messages);
    }

    /// Returns the body of the next message if it is a complete CopyData message. The message
    /// remains buffered until [`Self::consume_copy_data`] is called.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid protocol message.
    pub fn copy_data(&self) -> io::Result<Option<&[u8]>> {
        match self.peek_header()? {
            Some((COPY_DATA_TAG, length)) => Ok(self.buffer.get(HEADER_BYTES..length)),
            _ => Ok(None),
        }
    }

    /// Discards the next message if it is a complete CopyData message.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid protocol message.
    pub fn consume_copy_data(&mut self) -> io::Result<()> {
        if let Some((COPY_DATA_TAG, length)) = self.peek_header()? {
            self.buffer.advance(length);
        }
        Ok(())
    }

    /// Removes and returns the next message of any type, if it is complete.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid protocol message.
    pub(crate) fn take(&mut self) -> io::Result<Option<BackendFrame>> {
        match self.peek_header()? {
            None => Ok(None),
            // postgres-protocol cannot parse CopyBothResponse; its body only lists column formats.
            Some((b'W', length)) => {
                self.buffer.advance(length);
                Ok(Some(BackendFrame::CopyBoth))
            }
            Some(_) => Ok(Message::parse(&mut self.buffer)?.map(BackendFrame::Message)),
        }
    }

    /// Returns the unprocessed input.
    pub(crate) fn into_unread(self) -> BytesMut {
        self.buffer
    }

    /// Returns the tag and total length of the next message, if it is complete.
    fn peek_header(&self) -> io::Result<Option<(u8, usize)>> {
        Ok(match Header::parse(&self.buffer)? {
            Some(header) => {
                let length = total_length(header)?;
                (self.buffer.len() >= length).then_some((header.tag(), length))
            }
            None => None,
        })
    }

    /// Returns the minimum number of bytes needed to complete the next message.
    fn missing_bytes(&self) -> io::Result<usize> {
        Ok(match Header::parse(&self.buffer)? {
            Some(header) => total_length(header)?.saturating_sub(self.buffer.len()),
            None => HEADER_BYTES,
        })
    }
}

/// Additional buffer access for the fuzz targets (`tests/fuzz`).
#[cfg(feature = "internals")]
impl Inbound {
    /// Creates a buffer that contains `bytes`.
    pub fn holding(bytes: &[u8]) -> Self {
        Self {
            buffer: bytes.into(),
        }
    }

    /// Discards the next message of any type. Returns whether a complete message was buffered.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid protocol message.
    pub fn pass_over(&mut self) -> io::Result<bool> {
        Ok(self.take()?.is_some())
    }

    /// Returns the unconsumed bytes.
    pub fn unread(&self) -> &[u8] {
        &self.buffer
    }
}

/// A message parsed from the buffer.
pub(crate) enum BackendFrame {
    /// CopyBothResponse, which starts the stream.
    CopyBoth,
    /// Any other message.
    Message(Message),
}

/// Returns the total message length. The length on the wire excludes the tag byte.
fn total_length(header: Header) -> io::Result<usize> {
    usize::try_from(header.len())
        .map(|length| length + 1)
        .map_err(|_| io::ErrorKind::InvalidData.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::pin::Pin;
    use std::task::{Context, Poll};

    /// A reader that yields the given chunks and returns `Pending` between them.
    struct ChunkedReader {
        chunks: Vec<Vec<u8>>,
        is_ready: bool,
    }

    impl AsyncRead for ChunkedReader {
        fn poll_read(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            buffer: &mut tokio::io::ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            self.is_ready = !self.is_ready;
            if self.is_ready {
                return Poll::Pending;
            }
            if !self.chunks.is_empty() {
                let chunk = self.chunks.remove(0);
                buffer.put_slice(&chunk);
            }
            Poll::Ready(Ok(()))
        }
    }

    fn copy_data(body: &[u8]) -> Vec<u8> {
        let mut message = vec![COPY_DATA_TAG];
        message.extend_from_slice(&u32::try_from(body.len() + 4).unwrap().to_be_bytes());
        message.extend_from_slice(body);
        message
    }

    proptest! {
        /// The same messages are decoded regardless of how the input is split or how often a
        /// pending read is cancelled.
        #[test]
        fn messages_survive_split_input_and_cancelled_reads(
            bodies in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..200), 0..20),
            chunk in 1_usize..97,
        ) {
            let bytes: Vec<u8> = bodies.iter().flat_map(|body| copy_data(body)).collect();
            let mut io = ChunkedReader {
                chunks: bytes.chunks(chunk).map(<[u8]>::to_vec).collect(),
                is_ready: false,
            };
            let mut inbound = Inbound::default();
            let mut decoded_bodies = Vec::new();
            loop {
                while let Some(body) = inbound.copy_data().unwrap() {
                    decoded_bodies.push(body.to_vec());
                    inbound.consume_copy_data().unwrap();
                }
                // Polls the read once and drops it, as select! does.
                let mut context = Context::from_waker(std::task::Waker::noop());
                let fill = std::pin::pin!(inbound.fill(&mut io));
                if let Poll::Ready(Err(error)) = fill.poll(&mut context) {
                    prop_assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
                    break;
                }
            }
            prop_assert_eq!(decoded_bodies, bodies);
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            let mut inbound = Inbound { buffer: BytesMut::from(&bytes[..]) };
            let _ = inbound.copy_data();
            let _ = inbound.missing_bytes();
            while let Ok(Some(_)) = inbound.take() {}
        }
    }

    #[test]
    fn length_below_four_is_an_error() {
        let inbound = Inbound {
            buffer: BytesMut::from(&b"d\0\0\0\x03"[..]),
        };
        assert!(inbound.copy_data().is_err());
    }
}
