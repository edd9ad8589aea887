//! The feature discovery of a client that behaves like ClickHouse.
//!
//! On each connection, the client first reads the virtual nodes below `/keeper`, one at a time. Afterwards it uses only
//! the features that they announced.

use zk_wire::client::keeper::{Feature, FeatureFlags};
use zk_wire::client::{CreateOp, ErrorCode, OpCode, Request, Response};
use zk_wire::jute::Reader;

use crate::checks::Checks;
use crate::context::Context;
use crate::invariants::keeper_support::{NAME, announces_writes, check_error_codes};
use crate::invariants::replies::{Reply, committed_zxid, undecodable};
use crate::invariants::{CheckResult, Violation, ensure};
use crate::limits::TXN_BYTES;
use crate::workload::keeper::Generator;

/// Percentage of a client's requests that are drawn from Keeper's dialect. The others are the ordinary workload.
const KEEPER_PERCENT: u64 = 75;

const FEATURE_FLAGS: &str = "/keeper/feature_flags";
const API_VERSION: &str = "/keeper/api_version";
const MAX_REQUEST_SIZE: &str = "/keeper/max_request_size";

/// The progress and the result of the feature discovery on one connection.
#[derive(Debug)]
pub(super) struct Discovery {
    /// Whether the server has Keeper's extensions, and so must have the virtual nodes below `/keeper`.
    has_extensions: bool,
    /// The virtual node to read next; `None` once the feature discovery is complete.
    next: Option<&'static str>,
    /// The announced features; `None` if the server is a plain ZooKeeper or has not answered yet.
    flags: Option<FeatureFlags>,
}

impl Discovery {
    pub(super) fn new(has_extensions: bool) -> Self {
        Self {
            has_extensions,
            next: Some(FEATURE_FLAGS),
            flags: None,
        }
    }

    /// Returns the read that must be answered before the client sends any other request.
    pub(super) fn request(&self) -> Option<Request> {
        let path = self.next?.to_owned();
        Some(Request::GetData { path, watch: false })
    }

    /// Checks the reply to [`Self::request`], and advances the feature discovery. Returns the feature flags if the reply has them.
    pub(super) fn on_reply(&mut self, reply: &Reply) -> Result<Option<FeatureFlags>, Violation> {
        let path = self.next.take().unwrap_or_default();
        let check = |holds: bool| -> CheckResult {
            ensure(holds, NAME, || format!("reading {path} gives {reply:?}"))
        };
        if !self.has_extensions {
            self.next = (path == FEATURE_FLAGS).then_some(API_VERSION);
            return check(reply.header.err == ErrorCode::NoNode.to_wire()).map(|()| None);
        }
        check(reply.header.err == 0)?;
        let response =
            Response::decode(OpCode::GetData, &mut Reader::unlimited(reply.body.clone()));
        let Response::Data(Some(data), _) = response.map_err(undecodable)? else {
            return check(false).map(|()| None);
        };
        if path == MAX_REQUEST_SIZE {
            return check(data == TXN_BYTES.to_string()).map(|()| None);
        }
        self.flags = (*data).try_into().ok().map(FeatureFlags::from_bytes);
        check(self.flags.is_some())?;
        self.next = self
            .has(Feature::MaxRequestSize)
            .then_some(MAX_REQUEST_SIZE);
        Ok(self.flags)
    }

    /// Checks and counts the ClickHouse-specific aspects of a reply from a server that has a leader. Returns true if the
    /// reply belongs to the feature discovery, and so needs no other check.
    pub(super) fn check_reply(
        &mut self,
        checks: &mut Checks,
        request: &Request,
        reply: &Reply,
    ) -> Result<bool, Violation> {
        if self.has_extensions {
            check_error_codes(request.op(), reply)?;
        }
        let counts = &mut checks.counts.keeper;
        counts.record(request, reply.header.err);
        if self.request().as_ref() != Some(request) {
            return Ok(false);
        }
        if let Some(flags) = self.on_reply(reply)? {
            let zxid = committed_zxid(request, reply, &checks.history)?;
            let voters = checks.configs.voters(zxid);
            checks.keeper.check_flags(flags, zxid, &voters)?;
            match announces_writes(flags) {
                true => counts.connections_with_writes += 1,
                false => counts.connections_with_reads += 1,
            }
        }
        Ok(true)
    }

    /// Returns a request in Keeper's dialect that writes `value`, or `None` if an ordinary request is due.
    pub(super) fn keeper_request(&self, cx: &mut Context, value: String) -> Option<Request> {
        let mut generator = Generator {
            flags: self
                .flags
                .filter(|_| cx.keeper_dice.percent(KEEPER_PERCENT))?,
            dice: &mut cx.keeper_dice,
            oracle: &cx.checks.oracle,
            value,
        };
        generator.request()
    }

    /// Replaces a create2 of the ordinary workload by a create, unless the server has announced create2.
    pub(super) fn restrict(&self, request: &mut Request) {
        if let Request::Create { op, .. } = request
            && !self.has(Feature::CreateWithStats)
        {
            *op = CreateOp::Create;
        }
    }

    fn has(&self, feature: Feature) -> bool {
        self.flags.is_some_and(|flags| flags.has(feature))
    }
}
