//! Decides whether the server at the other end of a connection belongs to this ensemble.
//!
//! An address proves nothing: it may have passed to a server of another ensemble, and a proxy hides it. So a server is
//! judged by its ensemble id, by its credential, and by the list of members:
//!
//! | the other server | result |
//! |---|---|
//! | has another ensemble id | refused |
//! | has a credential that only servers have | admitted |
//! | is listed, and has a certificate for other hosts | refused |
//! | is listed | admitted |
//! | is not listed | it may ask for the leader, and gets no data |
//!
//! Without TLS or SASL, these rules stop accidents only, because anybody can claim a member's id.

use std::net::IpAddr;

use zk_wire::membership::Membership;
use zk_wire::{EnsembleId, Sid};

use crate::db::is_dialable;
use crate::hash::sha256_u64;
use crate::hosts::{is_valid_for, may_be_same_name};

/// The evidence that TLS and SASL have given about another server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Credential {
    /// No login, and no certificate whose hosts are verified.
    #[default]
    None,
    /// A SASL login between servers, or a certificate of a CA that signs only servers.
    Server,
    /// Any other trusted certificate, with its host names and addresses. A client may have one too.
    Certificate(Vec<String>),
}

/// The facts that the shell has established about a connection with another server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerConnection {
    /// Distinguishes the election connections of one server id. 0 on the other ports.
    pub number: u64,
    /// The remote address. It appears in messages, and decides nothing.
    pub address: Option<IpAddr>,
    /// The ensemble id that the other server has announced, if any.
    pub ensemble: Option<EnsembleId>,
    /// The result of TLS and SASL.
    pub credential: Credential,
}

/// The reason why another server gets no data. The text continues a sentence that begins with "server N".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Distrust {
    /// The two servers have different ensemble ids.
    #[error(
        "has another quorate.ensembleId. If a name still resolves to a reused address, this ends when the DNS \
         record expires. Otherwise correct that setting or the members in zoo.cfg"
    )]
    OtherEnsemble,
    /// The two servers have no history in common, and their lists of members have no host name in common.
    #[error(
        "belongs to an ensemble with other host names than those in this server's zoo.cfg. If it is the same \
         ensemble, list its members by the same names everywhere"
    )]
    UnrelatedMembers,
    /// The certificate lacks the host of the member whose id the server claims.
    #[error(
        "has a certificate that is not valid for that member's host {0}. Issue one for this host, or set \
         ssl.quorum.hostnameVerification=false on all servers"
    )]
    WrongCertificate(String),
    /// The server is no member, and has not proved that it may join.
    #[error(
        "is no member, and has no login or certificate that only servers have, so it gets no data. Add it with \
         `quorate members add` on a member. To admit all unlisted servers, set quorate.admitUnlistedServers=true on \
         all members"
    )]
    Unlisted,
}

/// Returns the form of the setting `quorate.ensembleId` that servers exchange.
#[must_use]
pub fn ensemble_id(setting: &str) -> EnsembleId {
    EnsembleId(sha256_u64(&[setting.as_bytes()]))
}

impl PeerConnection {
    /// Judges the other server, which claims the id `sid`. `own` is this server's ensemble id, and `listed` has each host of
    /// each server that this one knows.
    ///
    /// # Errors
    /// Fails with the reason why the server must get no data.
    pub fn check(
        &self,
        sid: Sid,
        own: Option<EnsembleId>,
        listed: &[(Sid, String)],
    ) -> Result<(), Distrust> {
        if own.zip(self.ensemble).is_some_and(|(a, b)| a != b) {
            return Err(Distrust::OtherEnsemble);
        }
        let of_claimed = listed.iter().filter(|(member, _)| *member == sid);
        let hosts: Vec<&String> = of_claimed.map(|(_, host)| host).collect();
        // A wildcard that covers a member names the servers' domain, in which new servers get their names.
        let is_for_domain = |name: &String| {
            name.contains('*') && listed.iter().any(|(_, host)| is_valid_for(name, host))
        };
        let is_for_member = |name: &String| hosts.iter().any(|host| is_valid_for(name, host));
        match (&self.credential, hosts.first()) {
            (Credential::Server, _) | (Credential::None, Some(_)) => Ok(()),
            (Credential::Certificate(names), _)
                if names.iter().any(|n| is_for_domain(n) || is_for_member(n)) =>
            {
                Ok(())
            }
            (Credential::Certificate(_), Some(host)) => {
                Err(Distrust::WrongCertificate((*host).clone()))
            }
            (Credential::None | Credential::Certificate(_), None) => Err(Distrust::Unlisted),
        }
    }
}

/// Whether two lists of members give one id different host names, and have no name in common. Addresses are not compared,
/// because they differ within one ensemble behind NAT and proxies.
pub(crate) fn are_unrelated(ours: &Membership, theirs: &Membership) -> bool {
    fn names(list: &Membership) -> Vec<(Sid, &str)> {
        let dialable = (list.servers.iter()).filter(|(sid, line)| is_dialable(**sid, line));
        let hosts = dialable.map(|(sid, line)| (*sid, line.host.as_str()));
        hosts
            .filter(|(_, host)| *host != "localhost" && host.parse::<IpAddr>().is_err())
            .collect()
    }
    let (ours, theirs) = (names(ours), names(theirs));
    let pairs = || ours.iter().flat_map(|a| theirs.iter().map(move |b| (a, b)));
    pairs().any(|(a, b)| a.0 == b.0) && !pairs().any(|(a, b)| may_be_same_name(a.1, b.1))
}

#[cfg(test)]
mod tests {
    use super::Distrust::{OtherEnsemble, Unlisted, WrongCertificate};
    use super::*;

    #[test]
    fn only_members_and_servers_with_a_credential_of_servers_are_admitted() {
        let listed = [(Sid(1), "zk1.lan".into()), (Sid(2), "10.0.0.2".into())];
        let certificate = |name: &str| Credential::Certificate(vec![name.into()]);
        let wrong = Err(WrongCertificate("zk1.lan".into()));
        for (sid, credential, expected) in [
            (1, Credential::None, Ok(())),
            (4, Credential::None, Err(Unlisted)),
            (4, Credential::Server, Ok(())),
            (1, certificate("ZK1.lan"), Ok(())),
            (2, certificate("10.0.0.2"), Ok(())),
            (1, certificate("10.0.0.2"), wrong.clone()),
            (1, certificate("*.apps.lan"), wrong),
            (4, certificate("zk1.lan"), Err(Unlisted)),
            (4, certificate("*.apps.lan"), Err(Unlisted)),
            (4, certificate("*.lan"), Ok(())),
        ] {
            let connection = PeerConnection {
                credential,
                ..PeerConnection::default()
            };
            let found = connection.check(Sid(sid), None, &listed);
            assert_eq!(found, expected, "{sid} {connection:?}");
        }
    }

    #[test]
    fn ensemble_ids_are_compared_only_if_both_servers_have_one() {
        let (a, b) = (Some(ensemble_id("a")), Some(ensemble_id("b")));
        for (own, ensemble, expected) in [
            (a, a, Ok(())),
            (a, None, Ok(())),
            (None, b, Ok(())),
            (a, b, Err(OtherEnsemble)),
        ] {
            let connection = PeerConnection {
                ensemble,
                credential: Credential::Server,
                ..PeerConnection::default()
            };
            assert_eq!(connection.check(Sid(1), own, &[]), expected);
        }
    }

    #[test]
    fn lists_are_unrelated_only_if_their_host_names_contradict_each_other() {
        let list = |hosts: &str| {
            let line = |(sid, host)| format!("server.{sid}={host}:1:2\n");
            let text: String = (1..).zip(hosts.split(' ')).map(line).collect();
            Membership::parse(&text).unwrap()
        };
        for (ours, theirs, expected) in [
            ("a.shop b.shop", "a.store b.store", true),
            ("a b 0.0.0.0", "0.0.0.0 x y", true),
            ("a b c", "x y c", false),
            ("a b", "a.lan b.lan", false),
            ("a b", "10.0.0.1 10.0.0.2", false),
            ("10.0.0.1", "192.168.0.1", false),
            ("0.0.0.0 b", "a 0.0.0.0", false),
            ("localhost", "a", false),
        ] {
            let found = are_unrelated(&list(ours), &list(theirs));
            assert_eq!(found, expected, "{ours} / {theirs}");
        }
    }
}
