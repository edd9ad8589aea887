//! Packs the writes of a subtree restore into multi requests of limited size.

use quorate_settings::Settings;
use tokio::sync::mpsc::Sender;
use zk_core::Database;
use zk_core::db::RestoreStep;
use zk_wire::client::{Request, RequestHeader};
use zk_wire::txn::{CreateKind, TxnBody};

/// The maximum size in bytes of a multi that holds restore writes. It is small because other clients wait while the
/// multi is applied.
const BATCH_LEN_MAX: usize = 16 << 10;

/// The channel for the restore's writes is closed, because its receiver was dropped.
#[derive(Debug)]
pub(super) struct ReceiverDropped;

/// Returns the size in bytes of a request that holds only this write. Inside a multi, the write takes fewer bytes.
fn request_len(body: &TxnBody) -> usize {
    RequestHeader::LEN + Request::Restore(body.clone()).encode().len()
}

/// Plans the restore and sends its writes to a channel, packed into multis of at most `len_max` bytes. A larger write
/// or a setACL is sent on its own. Blocks the calling thread.
pub(super) fn send(
    present: &Database,
    earlier: &Database,
    path: &str,
    len_max: usize,
    to: &Sender<TxnBody>,
) -> Result<(), ReceiverDropped> {
    let room = len_max
        .min(BATCH_LEN_MAX)
        .saturating_sub(request_len(&TxnBody::Multi(Vec::new())));
    let send = |body| to.blocking_send(body).map_err(|_| ReceiverDropped);
    let flush = |ops: &mut Vec<TxnBody>| match ops.is_empty() {
        true => Ok(()),
        false => send(TxnBody::Multi(std::mem::take(ops))),
    };
    let (mut ops, mut used) = (Vec::new(), 0);
    present.plan_restore(earlier, path, &mut |step| {
        let RestoreStep::Write(_, body) = step else {
            return Ok(());
        };
        let len = request_len(&body);
        let is_alone = len > room || matches!(body, TxnBody::SetAcl { .. });
        if is_alone || used + len > room {
            flush(&mut ops)?;
            used = 0;
        }
        if is_alone {
            return send(body);
        }
        used += len;
        if let TxnBody::Multi(together) = body {
            ops.extend(together);
        } else {
            ops.push(body);
        }
        Ok(())
    })?;
    flush(&mut ops)
}

pub(super) fn check_write(path: &str, body: &TxnBody, settings: &Settings) -> Result<(), String> {
    let (len, len_max) = (request_len(body), settings.limits.jute_maxbuffer);
    if len > len_max {
        return Err(format!(
            "{path:?} needs a request of {len} bytes; raise jute.maxbuffer on all servers, it is {len_max}"
        ));
    }
    let has_ttl =
        matches!(body, TxnBody::Create(create) if matches!(create.kind, CreateKind::Ttl(_)));
    if has_ttl && !settings.node_settings.extended_types {
        return Err(format!(
            "{path:?} is a TTL znode; set extendedTypesEnabled=true on all servers"
        ));
    }
    Ok(())
}
