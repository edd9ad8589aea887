//! The keys for TLS. The server reads most of them only if a port uses TLS.

use super::declaration::Kind::Boolean;
use super::declaration::Scope::{Field, Prefixed};
use super::declaration::{Key, LIST, PATH, PORT_MAX, TEXT, at_least, key, text, within};

pub(super) const CLIENTS: &[Key] = &[
    key("secureClientPort", Field, within(0, 0, PORT_MAX, "2181"))
        .effective_default("none")
        .reserved()
        .doc("port for clients with TLS"),
    key("secureClientPortAddress", Field, TEXT)
        .effective_default("all")
        .reserved()
        .doc("address of `secureClientPort`"),
    key("client.portUnification", Prefixed, Boolean(false))
        .doc("`clientPort` accepts connections with and without TLS"),
    key("client.certReload", Prefixed, Boolean(true))
        .reserved()
        .doc("use renewed files without a restart. Apache's default is `false`"),
    key("quorate.plainClientPort", Prefixed, Boolean(true))
        .doc("`false`: only `secureClientPort` is open"),
    key("ssl.keyStore.location", Prefixed, PATH)
        .doc("certificate chain and key: file, or directory with `tls.crt` and `tls.key`"),
    key("ssl.keyStore.password", Prefixed, TEXT).doc("password of the store or key"),
    key("ssl.keyStore.passwordPath", Prefixed, PATH)
        .doc("file with the password. Takes precedence over `password`"),
    key("ssl.keyStore.type", Prefixed, TEXT)
        .effective_default("detected")
        .doc("`PEM`, `JKS` or `PKCS12`"),
    key("ssl.trustStore.location", Prefixed, PATH)
        .doc("CAs of the clients: file, or directory with `ca.crt`"),
    key("ssl.trustStore.password", Prefixed, TEXT).doc("password of the store"),
    key("ssl.trustStore.passwordPath", Prefixed, PATH)
        .doc("file with the password. Takes precedence over `password`"),
    key("ssl.trustStore.type", Prefixed, TEXT)
        .effective_default("detected")
        .doc("`PEM`, `JKS` or `PKCS12`"),
    key("ssl.protocol", Prefixed, text("TLS"))
        .doc("`TLSv1.3` or `TLSv1.2`: only this version. `TLS`: both"),
    key("ssl.enabledProtocols", Prefixed, LIST)
        .effective_default("both")
        .doc("`TLSv1.3`, `TLSv1.2`"),
    key("ssl.ciphersuites", Prefixed, LIST)
        .effective_default("all supported")
        .doc("cipher suites by their Java names"),
    key("ssl.clientAuth", Prefixed, text("need"))
        .doc("client certificates: `need`, `want` or `none`"),
    key("ssl.crl", Prefixed, Boolean(false))
        .effective_default("`true` with a location")
        .doc("check [revocation lists](../machines/tls.md#revoke-certificates)"),
    key("ssl.crl.location", Prefixed, PATH)
        .effective_default("the trust store")
        .doc("the file with these lists"),
    key("ssl.hostnameVerification", Prefixed, Boolean(true))
        .doc("`false` turns `ssl.clientHostnameVerification` off"),
    key("ssl.clientHostnameVerification", Prefixed, Boolean(false))
        .doc("a client certificate must contain the address that the client connects from"),
    key("ssl.allowReverseDnsLookup", Prefixed, Boolean(false))
        .doc("also accept a certificate with the reverse DNS name of the source address"),
    key("ssl.authProvider", Prefixed, text("x509")).doc("only `x509`"),
];

pub(super) const SERVERS: &[Key] = &[
    key("quorate.secretFile", Prefixed, PATH)
        .doc("file with a [secret](../machines/tls.md#between-servers) that all servers share. It replaces the key store and the trust store between servers, and turns `sslQuorum` on"),
    key("sslQuorum", Field, Boolean(false))
        .effective_default("`false`, `true` with `quorate.secretFile`")
        .reserved()
        .doc("TLS between servers"),
    key("sslQuorumReloadCertFiles", Field, Boolean(true))
        .reserved()
        .doc("use renewed files without a restart. Apache's default is `false`"),
    key("portUnification", Field, Boolean(false))
        .reserved()
        .doc("the ports between servers accept connections with and without TLS"),
    key("fips-mode", Prefixed, Boolean(true))
        .reserved()
        .doc("`false`: no [exception for certificates of version 1](certificates.md#host-names). Does not select FIPS \
             cryptography"),
    key("ssl.quorum.keyStore.location", Prefixed, PATH)
        .doc("as `ssl.keyStore.location`, for connections between servers"),
    key("ssl.quorum.keyStore.password", Prefixed, TEXT)
        .doc("password of the store or key"),
    key("ssl.quorum.keyStore.passwordPath", Prefixed, PATH)
        .doc("file with the password. Takes precedence over `password`"),
    key("ssl.quorum.keyStore.type", Prefixed, TEXT)
        .effective_default("detected")
        .doc("`PEM`, `JKS` or `PKCS12`"),
    key("ssl.quorum.trustStore.location", Prefixed, PATH)
        .doc("CAs of the other servers"),
    key("ssl.quorum.trustStore.password", Prefixed, TEXT)
        .doc("password of the store"),
    key("ssl.quorum.trustStore.passwordPath", Prefixed, PATH)
        .doc("file with the password. Takes precedence over `password`"),
    key("ssl.quorum.trustStore.type", Prefixed, TEXT)
        .effective_default("detected")
        .doc("`PEM`, `JKS` or `PKCS12`"),
    key("ssl.quorum.protocol", Prefixed, text("TLS"))
        .doc("`TLSv1.3` or `TLSv1.2`: only this version. `TLS`: both"),
    key("ssl.quorum.enabledProtocols", Prefixed, LIST)
        .effective_default("both")
        .doc("`TLSv1.3`, `TLSv1.2`"),
    key("ssl.quorum.ciphersuites", Prefixed, LIST)
        .effective_default("all supported")
        .doc("cipher suites by their Java names"),
    key("ssl.quorum.clientAuth", Prefixed, text("need"))
        .reserved()
        .doc("certificates of servers that connect: `need`, `want` or `none`"),
    key("ssl.quorum.crl", Prefixed, Boolean(false))
        .effective_default("`true` with a location")
        .doc("check [revocation lists](../machines/tls.md#revoke-certificates)"),
    key("ssl.quorum.crl.location", Prefixed, PATH)
        .effective_default("the trust store")
        .doc("the file with these lists"),
    key("ssl.quorum.hostnameVerification", Prefixed, Boolean(true))
        .reserved()
        .doc("check the host name of a server that this one connects to"),
    key("ssl.quorum.clientHostnameVerification", Prefixed, Boolean(true))
        .reserved()
        .doc("check the address of a server that connects"),
    key("ssl.quorum.allowReverseDnsLookup", Prefixed, Boolean(true))
        .doc("also accept a certificate with the reverse DNS name of the source address"),
    key("ssl.quorum.handshakeDetectionTimeoutMillis", Prefixed, at_least(5000, 1, "5000"))
        .doc("ms to wait for the first byte on a port between servers. After that, the connection is treated as \
             plaintext"),
];
