//! Sends and receives votes on an established election connection.

use std::io;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_tls::{PeerReader, PeerStream, PeerWriter};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;
use tracing::debug;
use zk_core::Input;
use zk_core::trust::PeerConnection;
use zk_wire::election::{Greeting, MESSAGE_LEN_MAX, Notification};
use zk_wire::frame::take_frame;

use super::ElectionPort;
use super::peer_link::PeerLink;
use crate::net::messages::PeerMessage;
use crate::net::outbox::PlainWriter;

const READ_CHUNK: usize = 4 * 1024;

/// Registers `stream` as an election connection of the peer, and spawns a task to serve it.
pub(super) fn spawn(port: &Arc<ElectionPort>, peer_link: &Arc<PeerLink>, stream: PeerStream) {
    let (number, messages) = peer_link.connected();
    let (task_port, peer_link) = (port.clone(), peer_link.clone());
    port.runtime.spawn(async move {
        let port = task_port;
        let greeting = port.greeting(&stream);
        let connection = PeerConnection {
            number,
            ..stream.connection()
        };
        let (reader, writer, _) = stream.into_split(PlainWriter::share);
        let mut registration = messages.clone();
        let why = tokio::select! {
            Err(why) = read(&port, &peer_link, connection, reader) => why,
            Err(why) = write(greeting, messages, writer) => why,
            // The wait ends only when the link drops the connection.
            _ = registration.wait_for(|_| false) => io::Error::other("closed by this server"),
        };
        debug!(
            "election connection with server {} ended: {why}",
            peer_link.sid
        );
        // A timeout shows that a message was not delivered.
        if peer_link.disconnect(number, why.kind() == io::ErrorKind::TimedOut) {
            port.dial(&peer_link);
        }
    });
}

/// Reads the next message. `buf` keeps the bytes that follow it.
pub(super) async fn read_message(
    reader: &mut (impl AsyncRead + Unpin),
    buf: &mut BytesMut,
) -> io::Result<Bytes> {
    loop {
        if let Some(body) = take_frame(buf, 1, MESSAGE_LEN_MAX).map_err(io::Error::other)? {
            return Ok(body);
        }
        buf.reserve(READ_CHUNK);
        if reader.read_buf(buf).await? == 0 {
            return Err(io::Error::other("closed by the other side"));
        }
    }
}

/// Sends a message with its length prefix.
pub(super) async fn write_message(
    writer: &mut (impl AsyncWrite + Unpin),
    body: Bytes,
) -> io::Result<()> {
    let mut frame = BytesMut::with_capacity(4 + body.len());
    frame.put_i32(i32::try_from(body.len()).map_err(io::Error::other)?);
    frame.put(body);
    writer.write_all(&frame).await?;
    writer.flush().await
}

async fn read(
    port: &ElectionPort,
    peer_link: &PeerLink,
    connection: PeerConnection,
    mut reader: PeerReader,
) -> io::Result<()> {
    let (mut connection, mut buf) = (Arc::new(connection), BytesMut::new());
    loop {
        let body = read_message(&mut reader, &mut buf).await?;
        if let Some(greeting) = Greeting::decode(&body) {
            let admitted = port.admit(
                peer_link.sid,
                Arc::make_mut(&mut connection),
                Some(greeting),
            );
            let address = admitted.map_err(io::Error::other)?;
            peer_link.greeted(connection.number, greeting.process, address);
            continue;
        }
        match Notification::decode(body) {
            Ok(notification) => {
                let input = Input::Notification {
                    from: peer_link.sid,
                    notification,
                    connection: connection.clone(),
                };
                let sent = port.to_core.send(PeerMessage::Input(input)).await;
                sent.map_err(|_| io::Error::other("shutting down"))?;
            }
            // Skip an undecodable message, as Apache does. The framing is intact, so the next message can still be
            // read.
            Err(e) => debug!("ignored a message from server {}: {e}", peer_link.sid),
        }
    }
}

/// Sends the greeting and then each message, until the link drops the connection. A peer for which SASL is optional needs
/// a first message, to find out whether this server logs in.
async fn write(
    greeting: Greeting,
    mut messages: watch::Receiver<Option<Bytes>>,
    mut writer: PeerWriter,
) -> io::Result<()> {
    write_message(&mut writer, greeting.encode()).await?;
    while messages.changed().await.is_ok() {
        let message = messages.borrow_and_update().clone();
        if let Some(body) = message {
            write_message(&mut writer, body).await?;
        }
    }
    Ok(())
}
