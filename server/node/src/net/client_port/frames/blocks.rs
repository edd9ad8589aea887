//! Fills the frame buffer of a compressed connection, as far as the core admits it.
//!
//! A long block is announced like a long frame. It must lie within one frame, so that the frame takes over its
//! charge. ClickHouse complies, because it ends a block after each request.

use bytes::{Buf, BytesMut};
use tokio::io::AsyncRead;
use zk_core::socket::CREDIT_BYTES;
use zk_wire::DecodeError;
use zk_wire::client::variant::BlockHeader;

use super::FrameReader;
use crate::net::client_port::close_reason::CloseReason;

impl<R: AsyncRead + Unpin> FrameReader<'_, R> {
    /// Reads one block and appends its plain data to the buffer, which must not hold a complete frame.
    pub(super) async fn read_block(&mut self) -> Result<(), CloseReason> {
        if self.buf.is_empty() {
            self.buf = BytesMut::new();
        }
        self.report_progress().await?;
        let header = self.read_block_header().await?;
        let len = header.plain_len();
        let is_long = len as u64 > CREDIT_BYTES;
        if is_long {
            self.check_within_frame(len)?;
            if len > 4 + self.len_max() {
                return Err(self.too_long(format_args!("a compressed block of {len} plain bytes")));
            }
            self.announce(self.announced.max(len - 4)).await?;
        }
        self.read_until(header.wire_len()).await?;
        if is_long {
            // A few bytes can expand to the whole frame, and the admission may have ended while they were on their way.
            self.announce(self.announced).await?;
        }
        if let Some(blocks) = &mut self.blocks {
            header.decode(blocks, &mut self.buf).map_err(corrupt)?;
            blocks.advance(header.wire_len());
            if is_long {
                **blocks = BytesMut::from(&blocks[..]);
            }
        }
        if is_long {
            self.check_within_frame(0)?;
        }
        Ok(())
    }

    async fn read_block_header(&mut self) -> Result<BlockHeader, CloseReason> {
        loop {
            // `read_block` applies the limit, with a message that names the setting.
            match BlockHeader::peek(self.unread(), i32::MAX as usize).map_err(corrupt)? {
                Some(header) => return Ok(header),
                None => self.read_socket().await?,
            }
        }
    }

    /// Fails if the buffer and `more` bytes are known to extend beyond the incoming frame.
    fn check_within_frame(&self, more: usize) -> Result<(), CloseReason> {
        match self.incoming_len() {
            Some(len) if self.buf.len() + more > 4 + len => Err(CloseReason::by_server(
                "a long compressed block holds several requests; end the block after each request",
            )),
            _ => Ok(()),
        }
    }
}

fn corrupt(error: DecodeError) -> CloseReason {
    CloseReason::ByServer(format!("cannot read its compressed data: {error}"))
}
