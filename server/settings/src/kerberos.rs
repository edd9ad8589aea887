//! Kerberos settings: this server's principal and keytab, and the rules that map client principals to names in ACLs.
//!
//! Mirrors Java's `Krb5LoginModule`, and `SecurityUtils`, `SaslServerCallbackHandler` and `QuorumAuth` of Apache
//! ZooKeeper 3.9.

use std::io::Read;
use std::path::{Path, PathBuf};

use quorate_zoo_cfg::parser::jaas::{JaasError, Krb5Options};
use quorate_zoo_cfg::parser::{ConfigError, Reader, to_usize};
use zk_kerberos::{KEYTAB_LEN_MAX, Keytab, NameRules, Principal};
use zk_wire::membership::HostPort;

use super::krb5_conf::Krb5Conf;

/// A Kerberos principal of this server and the keytab that holds its keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceKerberos {
    /// The `principal` option of the JAAS file, completed with the default realm if it has none.
    pub principal: Principal,
    /// The path of the keytab file (JAAS option `keyTab`).
    pub keytab: PathBuf,
}

/// Settings for authenticating clients with Kerberos.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientKerberos {
    /// The service principal and keytab with which client tickets are verified.
    pub service: ServiceKerberos,
    /// The rules that map client principals to the names used in ACLs.
    pub names: NameRules,
}

/// Settings with which this server authenticates to other servers using Kerberos.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LearnerKerberos {
    /// This server's principal and keytab.
    pub own: ServiceKerberos,
    /// `quorum.auth.kerberos.servicePrincipal`: the service principal of the other servers. `_HOST` stands for each
    /// server's host name.
    pub peer_principal: String,
    /// The KDCs of this server's realm.
    pub kdcs: Vec<HostPort>,
    /// The path of the `krb5.conf` file that lists the KDCs, for error messages.
    pub krb5_conf_path: PathBuf,
}

impl ServiceKerberos {
    /// Reads the keytab from disk. The result is not cached, because keys can be rotated at any time.
    ///
    /// # Errors
    /// Fails if the keytab is unreadable, malformed or has no usable key for the principal.
    pub fn read_keytab(&self) -> Result<Keytab, String> {
        let path = self.keytab.display();
        let mut raw = zeroize::Zeroizing::new(Vec::new());
        let read = |file: std::fs::File| {
            // Allocate up front: reallocating would leave copies of the keys in freed memory.
            raw.reserve(to_usize(file.metadata()?.len().min(KEYTAB_LEN_MAX)));
            file.take(KEYTAB_LEN_MAX).read_to_end(&mut raw)
        };
        std::fs::File::open(&self.keytab)
            .and_then(read)
            .map_err(|e| format!("cannot read the keytab {path}: {e}"))?;
        let keytab = Keytab::read(&raw).and_then(|keytab| {
            keytab.check(&self.principal)?;
            Ok(keytab)
        });
        keytab.map_err(|e| format!("the keytab {path}: {e}"))
    }
}

/// Resolves and validates the principal and keytab given in a `Krb5LoginModule` entry.
pub(super) fn service(r: &Reader, options: &Krb5Options) -> Result<ServiceKerberos, JaasError> {
    let bad = |why| options.error(why);
    let missing = |what: &str| bad(format!("Krb5LoginModule has no {what}"));
    if !options.uses_keytab {
        return Err(missing(
            "useKeyTab=true; a server cannot type in a password",
        ));
    }
    let keytab = options
        .keytab
        .as_deref()
        .map(|path| path.strip_prefix("FILE:").unwrap_or(path));
    let keytab = keytab.filter(|path| !path.is_empty());
    let keytab = keytab.ok_or_else(|| missing("keyTab=\"/path/of/zookeeper.keytab\""))?;
    let example = "principal=\"zookeeper/host.example.com@EXAMPLE.COM\"";
    let mut principal = options.principal.clone().ok_or_else(|| missing(example))?;
    if !principal.contains('@') {
        let conf = Krb5Conf::read(r).map_err(bad)?;
        let realm = conf.default_realm.ok_or_else(|| {
            bad(format!(
                "principal={principal} has no realm, and {} has no default_realm; add the realm to one of \
                 them",
                conf.path.display()
            ))
        })?;
        principal = format!("{principal}@{realm}");
    }
    let service = ServiceKerberos {
        principal: principal.parse().map_err(|e| bad(format!("{e}")))?,
        keytab: r
            .find_file(keytab)
            .map_err(|why| bad(format!("cannot read the keytab: {why}")))?,
    };
    service.read_keytab().map_err(bad)?;
    Ok(service)
}

/// Builds the Kerberos settings for client logins. `path` is the JAAS file, for error messages.
pub(super) fn clients(
    r: &Reader,
    path: &Path,
    options: &Krb5Options,
) -> Result<ClientKerberos, ConfigError> {
    const RULES: &str = "security.auth_to_local";
    let service = service(r, options).map_err(|e| e.into_config_error(path))?;
    // `krb5.conf` is optional here. Without it, the realm of this server's principal is the default realm.
    let conf = Krb5Conf::read(r).unwrap_or_default();
    let service_realm = &service.principal.realm;
    let realm = conf.default_realm.as_ref().unwrap_or(service_realm);
    let without_host = r.boolean("kerberos.removeHostFromPrincipal")?;
    let without_realm = r.boolean("kerberos.removeRealmFromPrincipal")?;
    // Warn if `default_realm` differs from this server's realm: Linux distributions ship a `krb5.conf` with a
    // placeholder value.
    if realm != service_realm && (without_host || without_realm) {
        r.warn(format!(
            "{} has default_realm = {realm}, but this server is in realm {service_realm}: names of {service_realm} are not \
             shortened; correct default_realm, or add a rule for {service_realm} to {RULES}",
            conf.path.display()
        ));
    }
    let rules = r.text_or_default(RULES);
    let names = NameRules::read(rules, realm, !without_host, !without_realm);
    let names = names.map_err(|e| r.invalid(RULES, e.to_string()))?;
    Ok(ClientKerberos { service, names })
}

/// Builds the Kerberos settings with which this server authenticates to other servers.
pub(super) fn learner(r: &Reader, options: &Krb5Options) -> Result<LearnerKerberos, JaasError> {
    let own = service(r, options)?;
    let bad = |why| options.error(why);
    let conf = Krb5Conf::read(r).map_err(bad)?;
    let realm = &own.principal.realm;
    let kdcs = conf.kdcs.get(realm).cloned().unwrap_or_default();
    if kdcs.is_empty() {
        return Err(bad(format!(
            "{} has no KDC for {realm}, which this server needs to log in to other servers: add kdc = host to \
             [realms]",
            conf.path.display()
        )));
    }
    let peers = r.text_or_default("quorum.auth.kerberos.servicePrincipal");
    Ok(LearnerKerberos {
        own,
        peer_principal: peers.to_owned(),
        kdcs,
        krb5_conf_path: conf.path,
    })
}

#[cfg(test)]
mod tests {
    use super::super::auth;
    use super::super::login_files::LoginFiles;
    use super::*;
    use crate::JvmFlags;

    /// A keytab with one key for the principal `zookeeper/h@R`.
    const KEYTAB: &[u8] =
        b"\x05\x02\0\0\0\x44\0\x02\0\x01R\0\x09zookeeper\0\x01h\0\0\0\x01\0\0\0\0\x03\0\x12\0\x20\
        0123456789abcdef0123456789abcdef\0\0\0\x03";

    fn read(module: &str, more: &str) -> Result<ClientKerberos, String> {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &[u8]| std::fs::write(dir.path().join(name), text).unwrap();
        write("zk.keytab", KEYTAB);
        write("krb5.conf", b"[libdefaults]\ndefault_realm = R\n");
        write("no.keytab", b"[libdefaults]\n");
        let module = format!("Server {{\n {module}\n}};");
        write("jaas.conf", module.as_bytes());
        let conf = dir.path().join("krb5.conf");
        let text = format!(
            "java.security.auth.login.config=jaas.conf\njava.security.krb5.conf={}\n{more}",
            conf.display()
        );
        let reader = Reader::new(&dir.path().join("zoo.cfg"), &text, &JvmFlags::default());
        let logins = LoginFiles::load(&reader).unwrap();
        let found = auth::read_kerberos(&reader, &logins).map_err(|e| e.to_string())?;
        Ok(found.unwrap().as_ref().clone())
    }

    const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";

    #[test]
    fn service_principal_and_name_rules_are_loaded_from_config() {
        let module =
            format!("{MODULE} useKeyTab=true keyTab=\"zk.keytab\" principal=\"zookeeper/h\";");
        let found = read(&module, "kerberos.removeRealmFromPrincipal=true\n").unwrap();
        assert_eq!(found.service.principal.to_string(), "zookeeper/h@R");
        let name = found.names.name(&"hbase/x@R".parse().unwrap());
        assert_eq!(name.as_deref(), Ok("hbase/x"));
        let why = read(&module, "security.auth_to_local=RULE\n").unwrap_err();
        assert!(why.contains("security.auth_to_local"), "{why}");
    }

    #[test]
    fn missing_jaas_option_or_unusable_keytab_error_names_cause_and_file() {
        for (options, part) in [
            ("useTicketCache=true;", "has no useKeyTab=true"),
            ("useKeyTab=true;", "has no keyTab="),
            ("useKeyTab=true keyTab=zk.keytab;", "has no principal="),
            (
                "useKeyTab=true keyTab=none principal=\"a/b@R\";",
                "cannot read the keytab",
            ),
            (
                "useKeyTab=true keyTab=no.keytab principal=\"a/b@R\";",
                "it is not a keytab",
            ),
            (
                "useKeyTab=true keyTab=zk.keytab principal=\"zookeeper/other@R\";",
                "no key of zookeeper/other@R, only of zookeeper/h@R",
            ),
        ] {
            let why = read(&format!("{MODULE} {options}"), "").unwrap_err();
            assert!(why.contains(part) && why.contains("jaas.conf"), "{why}");
        }
    }
}
