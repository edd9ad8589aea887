//! The keys for authentication and ACLs.

use super::declaration::Kind::Boolean;
use super::declaration::Scope::{Bare, Field, Prefixed};
use super::declaration::{Key, LIST, PATH, TEXT, custom, key, text};

pub(super) const ACCESS: &[Key] = &[
    key("skipACL", Prefixed, text("no"))
        .doc("`yes`: ACLs are not checked"),
    key("enableEagerACLCheck", Prefixed, Boolean(false))
        .doc("check the ACLs of a write on the receiving server, before forwarding it to the leader"),
    key("DigestAuthenticationProvider.enabled", Prefixed, Boolean(true))
        .doc("digest authentication"),
    key("DigestAuthenticationProvider.superDigest", Prefixed, TEXT)
        .reloads("authentication, also on open connections")
        .doc("`super:HASH` of [the super user](../security/credentials.md#create-a-super-user)"),
    key("DigestAuthenticationProvider.digestAlg", Prefixed, text("SHA1"))
        .doc("`SHA1`, `SHA-256`, `SHA-384` or `SHA-512`"),
    key("authProvider.N", Prefixed, TEXT)
        .doc("Apache's classes for `sasl`, `x509`, `digest`, `ip` and `ensemble`"),
    key("X509AuthenticationProvider.superUser", Prefixed, TEXT)
        .doc("certificate subject with super user rights"),
    key("superUser", Prefixed, TEXT)
        .doc("SASL user with super user rights"),
    key("superUser.N", Prefixed, TEXT)
        .doc("additional SASL super users"),
    key("quorate.operatorDigest", Prefixed, LIST)
        .reloads("authentication, also on open connections")
        .doc("a second super user, for the operator. At the start it also registers the scheme `sasl`, for \
             [tenants](../applications/tenants.md)"),
    key("quorate.superPasswordFile", Prefixed, PATH)
        .doc("[a file](../security/credentials.md#take-passwords-from-secrets) with the password of the digest user \
             `super`"),
    key("quorate.sasl.usersDir", Prefixed, PATH)
        .doc("a directory with a password file for each SASL user. It also registers the scheme `sasl`"),
    key("enforce.auth.enabled", Prefixed, Boolean(false))
        .doc("clients must log in with one of `enforce.auth.schemes`"),
    key("enforce.auth.schemes", Prefixed, LIST)
        .doc("these schemes, separated by commas"),
    key("letAnySaslUserDoX", Prefixed, TEXT)
        .doc("an ACL entry `sasl:THIS` means every SASL user"),
    key("ensembleAuthName", Prefixed, TEXT)
        .doc("names that the scheme `ensemble` accepts"),
    key("java.security.auth.login.config", Bare, PATH)
        .doc("JAAS file with [SASL users](../security/credentials.md#let-clients-log-in-with-sasl) or the \
             [Kerberos](../security/kerberos.md) keytab"),
    key("sasl.serverconfig", Prefixed, text("Server"))
        .doc("JAAS section with the client logins"),
    key("SASLAuthenticationProvider.superPassword", Prefixed, TEXT)
        .doc("password of the SASL user `super`"),
    key("allowSaslFailedClients", Prefixed, Boolean(false))
        .doc("a failed SASL authentication does not close the connection"),
    key("sessionRequireClientSASLAuth", Prefixed, Boolean(false))
        .doc("clients must log in with SASL"),
    key("java.security.krb5.conf", Bare, custom("path", "/etc/krb5.conf"))
        .doc("Kerberos configuration"),
    key("kerberos.removeHostFromPrincipal", Prefixed, Boolean(false))
        .doc("`hbase/host@REALM` is `hbase@REALM` in ACLs"),
    key("kerberos.removeRealmFromPrincipal", Prefixed, Boolean(false))
        .doc("`bob@REALM` is `bob` in ACLs"),
    key("security.auth_to_local", Prefixed, text("DEFAULT"))
        .doc("rules for the names of principals in ACLs"),
    key("quorum.auth.enableSasl", Field, Boolean(false))
        .doc("SASL between servers"),
    key("quorum.auth.learnerRequireSasl", Field, Boolean(false))
        .doc("this server authenticates when it connects to others"),
    key("quorum.auth.serverRequireSasl", Field, Boolean(false))
        .doc("servers that connect to this one must authenticate"),
    key("quorum.auth.learner.saslLoginContext", Field, text("QuorumLearner"))
        .doc("JAAS section with the login of this server"),
    key("quorum.auth.server.saslLoginContext", Field, text("QuorumServer"))
        .doc("JAAS section with the accepted logins"),
    key("quorum.auth.kerberos.servicePrincipal", Field, text("zkquorum/localhost"))
        .doc("principal of the other servers. `_HOST` stands for their host"),
];
