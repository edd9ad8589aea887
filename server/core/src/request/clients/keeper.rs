//! Connections in Keeper's dialect: their feature flags, their watches and their error codes.

use bytes::Bytes;
use zk_wire::Id;
use zk_wire::client::keeper::{Batch, FeatureFlags, VirtualNode, error_for_keeper_client};
use zk_wire::client::response::encode_error;
use zk_wire::client::{ReplyHeader, Request};
use zk_wire::jute::Reader;

use super::Clients;
use super::conn::{Conn, KeeperUse};
use super::keeper_write::early_refusal;
use crate::db::Database;
use crate::io::{ClientFrame, ConnId, Outputs};
use crate::reply_frame::ReplyFrame;
use crate::request::read::keeper::watches;
use crate::virtual_nodes::VirtualNodes;
use crate::watch::Mode;

impl Conn {
    /// Records that the connection speaks Keeper's dialect, if `frame` shows that. On such a connection, returns the
    /// reply to a write that must not reach the leader.
    pub(super) fn screen_keeper_frame(
        &mut self,
        frame: &ClientFrame,
        is_oversized: bool,
    ) -> Option<Bytes> {
        let ClientFrame::Request { xid, request, .. } = frame else {
            return None;
        };
        if matches!(request, Request::KeeperRead(_) | Request::KeeperWrite(_)) {
            self.keeper = self.keeper.max(KeeperUse::Reads);
        }
        self.is_keeper()
            .then(|| early_refusal(*xid, request, is_oversized))?
    }
}

impl Clients {
    /// Whether the connection `id` speaks Keeper's dialect.
    pub(crate) fn is_keeper(&self, id: ConnId) -> bool {
        self.virtual_nodes.is_some() && self.conns.get(&id).is_some_and(Conn::is_keeper)
    }

    /// Returns the features that this server announces now; `None` if Keeper's extensions are disabled.
    pub(crate) fn keeper_features(&self) -> Option<FeatureFlags> {
        self.virtual_nodes.as_ref().map(VirtualNodes::features)
    }

    pub(crate) fn set_zone(&mut self, zone: Option<String>) {
        if let Some(nodes) = &mut self.virtual_nodes {
            nodes.settings.zone = zone;
        }
    }

    /// Sets whether the feature flags that clients read from now on include Keeper's writes.
    pub(crate) fn announce_keeper_writes(&mut self, announced: bool) {
        if let Some(nodes) = &mut self.virtual_nodes {
            nodes.announces_writes = announced;
        }
    }

    /// Closes the connections that were told of Keeper's writes, so that their clients read the flags again.
    pub(crate) fn withdraw_keeper_writes(&mut self, out: &mut Outputs) {
        let why = "it relies on Keeper's writes, which a voter does not support (quorate.keeperExtensions)";
        self.close_where(|conn| conn.keeper == KeeperUse::Writes, why, out);
    }

    /// Applies the side effects of a read in Keeper's dialect at the moment when it takes effect: sets its watches, and
    /// records which feature flags the client has seen. Does nothing for other requests.
    pub(super) fn begin_keeper_read(
        &mut self,
        db: &Database,
        id: ConnId,
        identities: &[Id],
        request: &Request,
    ) {
        let (Request::KeeperRead(batch), Some(conn)) = (request, self.conns.get_mut(&id)) else {
            return;
        };
        // A large read is not screened.
        conn.keeper = conn.keeper.max(KeeperUse::Reads);
        if let Batch::One(read) = batch
            && VirtualNode::at(&read.path) == Some(VirtualNode::FeatureFlags)
            && self
                .virtual_nodes
                .as_ref()
                .is_some_and(|nodes| nodes.announces_writes)
        {
            conn.keeper = KeeperUse::Writes;
        }
        let session = conn.session;
        for watch in watches(db, self.read_context(session, identities), batch) {
            self.watches
                .get_mut()
                .add(id, watch.registry, Mode::Standard, watch.path);
        }
    }

    /// Replaces an error reply that ClickHouse cannot handle, if the connection speaks Keeper's dialect.
    pub(super) fn in_dialect(&self, id: ConnId, frame: ReplyFrame) -> ReplyFrame {
        if !self.is_keeper(id) {
            return frame;
        }
        match ReplyHeader::decode(&mut Reader::unlimited(frame.head().clone())) {
            Ok(ReplyHeader { xid, zxid, err }) if err != error_for_keeper_client(err) => {
                encode_error(xid, zxid, error_for_keeper_client(err)).into()
            }
            _ => frame,
        }
    }
}
