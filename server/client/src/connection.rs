//! Sends and receives length-prefixed frames on one server connection.

use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use zk_wire::client::{ConnectRequest, ConnectResponse, ReplyHeader};
use zk_wire::frame;
use zk_wire::jute::Reader;

use super::transport::Stream;

/// Maximum length of a frame accepted from a server, in bytes.
const FRAME_LEN_MAX: usize = 64 << 20;

/// A server connection and its read buffer.
pub(super) struct Connection {
    stream: Box<dyn Stream>,
    read_buffer: BytesMut,
}

impl Connection {
    /// Performs the session handshake on a newly opened stream.
    pub(super) async fn open(
        stream: Box<dyn Stream>,
        request: &ConnectRequest,
    ) -> io::Result<(Self, ConnectResponse)> {
        let mut connection = Self {
            stream,
            read_buffer: BytesMut::new(),
        };
        connection.send(&request.encode()).await?;
        let frame = connection.read_frame().await?;
        let response = ConnectResponse::decode(frame).map_err(io::Error::other)?;
        Ok((connection, response))
    }

    /// Sends `content` as one length-prefixed frame.
    pub(super) async fn send(&mut self, content: &[u8]) -> io::Result<()> {
        let len = i32::try_from(content.len()).map_err(io::Error::other)?;
        let mut raw = Vec::with_capacity(content.len() + 4);
        raw.extend_from_slice(&len.to_be_bytes());
        raw.extend_from_slice(content);
        self.stream.write_all(&raw).await?;
        self.stream.flush().await
    }

    /// Reads the next frame. Cancel-safe: partial data stays in the read buffer.
    async fn read_frame(&mut self) -> io::Result<Bytes> {
        loop {
            let whole = frame::take_frame(&mut self.read_buffer, 0, FRAME_LEN_MAX);
            if let Some(content) = whole.map_err(io::Error::other)? {
                return Ok(content);
            }
            if self.stream.read_buf(&mut self.read_buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Reads the next reply or watch event. Cancel-safe: partial data stays in the read buffer.
    pub(super) async fn read_reply(&mut self) -> io::Result<(ReplyHeader, Reader)> {
        let mut reader = Reader::unlimited(self.read_frame().await?);
        let header = ReplyHeader::decode(&mut reader).map_err(io::Error::other)?;
        Ok((header, reader))
    }
}
