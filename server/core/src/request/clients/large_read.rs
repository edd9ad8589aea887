//! Large reads: requests that return a list (getChildren, getEphemerals, multiRead) and are too slow to run under the
//! core's lock. The caller of the core runs them on a snapshot of the tree.
//!
//! The read takes effect when the snapshot is taken, and its watch is set at that moment. Until the reply is ready, the
//! connection's later requests and outgoing frames wait behind it.

use zk_wire::Xid;
use zk_wire::client::{ErrorCode, ReplyHeader, Request};
use zk_wire::data::perms;
use zk_wire::jute::Writer;

use super::traffic::for_each_read;
use super::{Clients, FrameKind};
use crate::db::Database;
use crate::io::{ConnId, LargeRead, LargeReply, Output, Outputs};
use crate::namespaces::ReadTraffic;
use crate::reply_frame::{OVERHEAD_BYTES, ReplyFrame};
use crate::request::read::{ReadContext, encode, ephemerals, read, readable};
use crate::status::{Oversized, PeerEvent};
use crate::watch::{Mode, Registry};

/// Maximum number of concurrent large reads. Each keeps a snapshot and a reply in memory, and occupies a CPU core.
pub(super) const IN_PROGRESS_MAX: usize = 1;

/// Whether a request returns a list, so that its cost is not limited by the size of a single node.
fn is_listing(request: &Request) -> bool {
    matches!(
        request,
        Request::GetChildren { .. }
            | Request::GetChildren2 { .. }
            | Request::GetEphemerals { .. }
            | Request::MultiRead(_)
            | Request::KeeperRead(_)
    )
}

impl LargeRead {
    /// Executes the read on its snapshot and encodes the reply. Call this outside the core's lock.
    #[must_use]
    pub fn run(self) -> Box<LargeReply> {
        let mut traffic = ReadTraffic::default();
        let result = self.execute(&mut traffic);
        Box::new(LargeReply {
            conn: self.conn,
            is_refused: result == Err(ErrorCode::MarshallingError),
            frame: result
                .unwrap_or_else(|code| encode(Err(code), (self.xid, &self.request), &self.db)),
            traffic,
        })
    }

    fn read_context(&self) -> ReadContext<'_> {
        ReadContext {
            session: self.session,
            identities: &self.identities,
            settings: &self.settings,
            limits: &self.limits,
            virtual_nodes: self.virtual_nodes.as_ref(),
        }
    }

    fn execute(&self, traffic: &mut ReadTraffic) -> Result<ReplyFrame, ErrorCode> {
        let (db, request) = (&self.db, &self.request);
        if let Request::GetEphemerals { prefix } = request {
            return self.list_ephemerals(prefix.as_deref());
        }
        if let Request::GetChildren { path, .. } | Request::GetChildren2 { path, .. } = request {
            readable(db, self.read_context(), path, perms::READ)?;
            self.measure(db.child_name_lens(path))?;
        }
        let reply = read(db, self.read_context(), request).reply?;
        for_each_read(request, &reply, |path, bytes| traffic.add(path, bytes));
        Ok(encode(Ok(reply), (self.xid, request), db))
    }

    /// Encodes the reply to getEphemerals without collecting the paths first.
    fn list_ephemerals(&self, prefix: Option<&str>) -> Result<ReplyFrame, ErrorCode> {
        let paths = || ephemerals(&self.db, self.session, prefix);
        let (count, len) = self.measure(paths().map(|path| path.len()))?;
        let mut w = Writer::with_capacity(len);
        let (xid, zxid) = (self.xid, self.db.last_applied().to_wire());
        ReplyHeader { xid, zxid, err: 0 }.encode(&mut w);
        w.count(count);
        paths().for_each(|path| w.string(&path));
        Ok(w.into_bytes().into())
    }

    /// Returns the number of names and the size of a reply that lists names of the lengths `lens`. Rejects an oversized
    /// reply before it is built.
    fn measure(&self, lens: impl Iterator<Item = usize>) -> Result<(usize, usize), ErrorCode> {
        let (count, bytes) = lens.fold((0, 0), |(count, sum), len| (count + 1, sum + len));
        let len = OVERHEAD_BYTES + 4 * count + bytes;
        if len as u64 > self.limits.replies_bytes || i32::try_from(len).is_err() {
            return Err(ErrorCode::MarshallingError);
        }
        Ok((count, len))
    }
}

impl Clients {
    /// Starts a read that returns a list outside the core's lock. Hands the request back instead if it is of another
    /// kind, or if its watch would exceed the memory limit for watches.
    pub(super) fn start_large_read(
        &mut self,
        db: &Database,
        (id, xid): (ConnId, Xid),
        request: Request,
        out: &mut Outputs,
    ) -> Option<Request> {
        if !is_listing(&request) || !self.has_room_to_watch(id, &request, &mut Outputs::new()) {
            return Some(request);
        }
        let conn = self.conns.get_mut(&id)?;
        conn.behind_read = Some(Vec::new());
        let job = LargeRead {
            conn: id,
            xid,
            request,
            session: conn.session,
            identities: conn.identities.clone(),
            settings: self.settings.clone(),
            db: db.clone(),
            limits: self.limits,
            virtual_nodes: self.virtual_nodes.clone(),
        };
        if let Request::GetChildren { path, watch: true }
        | Request::GetChildren2 { path, watch: true } = &job.request
            && readable(db, job.read_context(), path, perms::READ).is_ok()
        {
            let watches = self.watches.get_mut();
            watches.add(id, Registry::Child, Mode::Standard, path);
        }
        self.begin_keeper_read(db, id, &job.identities, &job.request);
        self.large_reads += 1;
        out.push(Output::Read(Box::new(job)));
        None
    }

    /// Sends the reply to a large read, then the frames that were queued behind it.
    pub(crate) fn finish_large_read(
        &mut self,
        db: &Database,
        reply: LargeReply,
        out: &mut Outputs,
    ) {
        self.large_reads -= 1;
        for (namespace, bytes, count) in reply.traffic.into_entries() {
            out.push(Output::Event(PeerEvent::Read {
                namespace,
                bytes,
                count,
            }));
        }
        let id = reply.conn;
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        if reply.is_refused {
            let (session, limit) = (conn.session, Oversized::Reply);
            out.push(Output::Event(PeerEvent::RequestRefused { session, limit }));
        }
        let behind = conn.behind_read.take().unwrap_or_default();
        for (kind, frame) in [(FrameKind::Reply, reply.frame)].into_iter().chain(behind) {
            self.send(db, id, kind, frame, out);
        }
        self.schedule(db, id);
    }
}
