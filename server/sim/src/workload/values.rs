//! Generates the request arguments that the ZooKeeper workload and the ClickHouse Keeper workload share.

use bytes::Bytes;
use zk_wire::Acl;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};

use crate::dice::Dice;

pub(super) fn create_request(path: &str, flags: i32, data: &str) -> CreateRequest {
    CreateRequest {
        path: path.to_owned(),
        data: Some(Bytes::copy_from_slice(data.as_bytes())),
        acl: Some(vec![Acl::world(31)]),
        flags,
        ttl_ms: NO_TTL,
    }
}

/// Picks `create` or `create2` at random. They differ only in their reply.
pub(super) fn random_create_op(dice: &mut Dice) -> CreateOp {
    if dice.percent(50) {
        CreateOp::Create2
    } else {
        CreateOp::Create
    }
}

pub(super) fn random_bit(dice: &mut Dice) -> i32 {
    i32::from(dice.percent(50))
}

pub(super) fn version(dice: &mut Dice) -> i32 {
    if dice.percent(50) {
        return -1;
    }
    i32::try_from(dice.between(0, 3)).unwrap_or(0)
}
