//! The transactions and the audit events of Keeper's writes.

use zk_core::audit::AuditEntry;
use zk_core::db::TxnOutcome;
use zk_core::{Database, PeerEvent};
use zk_wire::Id;
use zk_wire::client::{MultiOp, Request};
use zk_wire::txn::TxnBody;

use super::client::{Client, steps};
use super::{FOLLOWER, Fixture, LEADER, defaults, difference};

#[expect(clippy::wildcard_enum_match_arm, reason = "no write has the others")]
fn describe_txn(body: &TxnBody) -> String {
    match body {
        TxnBody::Multi(ops) => {
            let ops: Vec<_> = ops.iter().map(describe_txn).collect();
            format!("({})", ops.join(", "))
        }
        TxnBody::Create(create) => format!("create {}", create.path),
        TxnBody::Delete {
            path,
            container: false,
        } => format!("delete {path}"),
        TxnBody::Check { path, .. } => format!("check {path}"),
        TxnBody::Error { code } => format!("error {code}"),
        other => panic!("{other:?}"),
    }
}

#[test]
fn every_write_is_logged_as_one_ordinary_multi() {
    let cases = "check /a                  => (check /a)
         checkNotExists /new       => (check /new)
         checkNotExists /a         => (error -110)
         checkStat /a              => (check /a)
         createIfNotExists /new    => (create /new)
         createIfNotExists /new    => (check /new)
         tryRemove /new            => (delete /new)
         tryRemove /new            => (check /new)
         removeRecursive /new      => (check /new)
         removeRecursive /guarded  => (error -102)
         removeRecursive /a/b      => (delete /a/b/c, delete /a/b, check /a/b)
         multi: removeRecursive /a0; delete /leaf
             => (delete /a0/x, delete /a0, check /a0, delete /leaf)
         multi: removeRecursive /a; check /missing; delete /z
             => (delete /a/e, error -101, error -2)";
    Fixture::each(defaults, |f| {
        for (request, expected) in steps(cases) {
            let before = f.c.disk(LEADER).txns().len();
            f.ask(request);
            let txns = f.c.disk(LEADER).txns();
            let logged: Vec<_> = txns[before..]
                .iter()
                .map(|txn| describe_txn(&txn.body))
                .collect();
            assert_eq!(logged, [expected], "{request}");
        }
        let txns = f.c.disk(LEADER).txns();
        assert_eq!(f.c.disk(FOLLOWER).txns(), txns);
        let mut replayed = Database::new();
        for txn in &txns {
            replayed.apply(txn, &mut Vec::new());
            assert!(txn.digest.is_none_or(|digest| digest == replayed.digest()));
        }
        assert_eq!(replayed.digest(), f.c.status(LEADER).digest);
    });
}

#[test]
fn a_server_without_the_extensions_replays_the_log() {
    let mut f = Fixture::new(FOLLOWER, defaults);
    f.expect("multi: removeRecursive /a; createIfNotExists /a; tryRemove /a0 => (ok, /a, ok)");
    let tree = f.tree();
    f.c.keeper = vec![1, 3];
    f.c.like_apache = vec![2];
    f.c.kill(2);
    f.c.start(2);
    f.c.run(2000);
    f.c.proven = vec![Id::new("super", "")];
    f.admin = Client::connect(&mut f.c, 2);
    // Each server writes the config node by itself when it starts.
    assert_eq!(difference(&tree, &f.tree()), "/zookeeper/config()");
}

/// Formats the audit event of a write as text. Like the server's audit log, it decodes only Apache ZooKeeper's opcodes.
fn describe_audit(event: &PeerEvent) -> Option<String> {
    let PeerEvent::Audited(entry) = event else {
        return None;
    };
    let AuditEntry::Write {
        op, body, outcome, ..
    } = entry.as_ref()
    else {
        return None;
    };
    let request = Request::decode(*op, body.clone(), body.len()).unwrap();
    let result = match (outcome, &request) {
        (Some(TxnOutcome::Multi(outcomes)), Some(Request::Multi(ops))) => {
            assert_eq!(ops.len(), outcomes.len());
            let describe = |op: &MultiOp| format!("{:?} {}", op.op(), op.path());
            return Some(ops.iter().map(describe).collect::<Vec<_>>().join(", "));
        }
        (Some(outcome), _) => format!("{outcome:?}"),
        (None, _) => "unknown".to_owned(),
    };
    let path = request.as_ref().and_then(Request::path).unwrap_or("-");
    Some(format!("{op:?} {path} {result}"))
}

fn take_audits(f: &mut Fixture) -> Vec<String> {
    let events = f.c.events.drain(..);
    events.filter_map(|(_, e)| describe_audit(&e)).collect()
}

#[test]
fn the_audit_log_lists_each_change_and_each_failure() {
    let cases = "createIfNotExists /new           => Create /new
         createIfNotExists /new           => Check /new
         createIfNotExists /read-only/y   => Create /read-only/y Failed(-102)
         tryRemove /new                   => Delete /new
         tryRemove /new                   => Check /new
         tryRemove /read-only/x           => Delete /read-only/x Failed(-102)
         removeRecursive /a/b             => Delete /a/b/c, Delete /a/b, Check /a/b
         removeRecursive /guarded         => Delete /guarded Failed(-102)
         checkStat /missing               => CheckStat - Failed(-101)
         multi: delete /leaf; removeRecursive /a0; tryRemove /a; setData /z; tryRemove /z
             => Delete /leaf, Delete /a0/x, Delete /a0, Check /a0, Check /a, SetData /z, Delete /z
         multi: removeRecursive /a; check /missing => Multi - Failed(-101)";
    Fixture::each(
        |c| c.audit = true,
        |f| {
            take_audits(f);
            for (request, expected) in steps(cases) {
                f.ask(request);
                assert_eq!(take_audits(f), [expected], "{request}");
            }
            f.client.send(&mut f.c, "removeRecursive /a");
            f.c.leave(f.client.sid, f.client.conn);
            assert_eq!(take_audits(f), ["Delete /a unknown"]);
        },
    );
}
