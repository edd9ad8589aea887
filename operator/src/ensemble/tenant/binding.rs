//! Builds the Secret that a tenant's application reads, in the layout of the Service Binding specification. Does no IO.

use k8s_openapi::api::core::v1::Secret;
use kube::{Resource, ResourceExt};
use quorate_admin::tenant::{Login, Refusal, Verifier};
use quorate_crd::{LoginType, TenantLogin, ZkEnsemble, ZkTenant};
use zk_wire::digest_md5::client_verifier;

use super::passwords::Passwords;
use super::secrets::{self, Entries, text};
use crate::ensemble::validate::digest_algorithm;
use crate::members::digest_identity;

const SECRET_TYPE: &str = "servicebinding.io/zookeeper";

pub(super) fn secret_name(tenant: &ZkTenant) -> String {
    format!("{}-zookeeper", tenant.name_any())
}

/// The objects from which a tenant's Secret follows.
pub(super) struct BindingInputs<'a> {
    pub(super) tenant: &'a ZkTenant,
    pub(super) ensemble: &'a ZkEnsemble,
    /// The user name of the tenant's root.
    pub(super) user: &'a str,
    /// `None` unless the login has a password.
    pub(super) passwords: Option<&'a Passwords>,
    /// The existing Secret of that name.
    pub(super) found: Option<&'a Secret>,
    /// The Secret with the servers' certificate.
    pub(super) certificates: Option<&'a Secret>,
}

/// A tenant's Secret, and the login that the servers must accept for it.
pub(super) struct Binding {
    pub(super) secret: Secret,
    pub(super) login: Option<Login>,
    pub(super) previous: Vec<Verifier>,
}

impl BindingInputs<'_> {
    pub(super) fn decide(&self) -> Result<Binding, Refusal> {
        let tenant = self.tenant;
        secrets::check_ours(tenant, self.found, SECRET_TYPE)?;
        let mut entries = self.address()?;
        let wanted = tenant.spec.login.as_ref();
        let (login, previous) = wanted
            .map(|login| self.add_login(login, &mut entries))
            .unzip();
        let mut secret = secrets::build(tenant, (secret_name(tenant), SECRET_TYPE), entries);
        secret
            .owner_references_mut()
            .extend(tenant.controller_owner_ref(&()));
        Ok(Binding {
            secret,
            login,
            previous: previous.unwrap_or_default(),
        })
    }

    /// Returns the entries that say where to connect. Plaintext is preferred, so that adding a TLS port to the ensemble
    /// does not break a running application.
    fn address(&self) -> Result<Entries, Refusal> {
        let (spec, default) = (
            &self.tenant.spec,
            format!("{}-client", self.ensemble.name_any()),
        );
        let service = spec.service.as_ref().unwrap_or(&default);
        let mut endpoints = self
            .ensemble
            .status
            .iter()
            .flat_map(|status| &status.endpoints);
        let endpoint = endpoints.find(|endpoint| endpoint.service == *service);
        let needs_tls = spec
            .login
            .as_ref()
            .is_some_and(|login| login.kind == LoginType::Certificate);
        let plain = endpoint
            .and_then(|endpoint| endpoint.plain.as_ref())
            .filter(|_| !needs_tls);
        let tls = endpoint.and_then(|endpoint| endpoint.tls.as_ref());
        let Some(hosts) = plain.or(tls) else {
            let (what, remedy) = match needs_tls {
                true => (
                    "TLS address",
                    "set the ensemble's tls.client.mode, or correct spec.service",
                ),
                false => ("address", "correct spec.service"),
            };
            let why = format!(
                "status.endpoints of the ensemble has no {what} of the Service {service}; {remedy}"
            );
            return Err(Refusal::new("NoEndpoint", why));
        };
        let first = hosts
            .split(',')
            .next()
            .and_then(|address| address.rsplit_once(':'));
        let (host, port) = first.unwrap_or_default();
        // The ensemble's connect strings replace the single address of the default Service.
        let status = self.ensemble.status.as_ref();
        let status = status.filter(|_| spec.service.is_none());
        let tls = tls.map(|one| {
            status
                .and_then(|s| s.tls_connect_string.as_ref())
                .unwrap_or(one)
        });
        let all = plain.and(status.and_then(|status| status.connect_string.as_ref()));
        let hosts = all.or(plain).or(tls).unwrap_or(hosts);
        let mut entries = Entries::from([
            ("type", "zookeeper".to_owned()),
            ("provider", "quorate".to_owned()),
            ("host", host.trim_matches(['[', ']']).to_owned()),
            ("port", port.to_owned()),
            ("root", spec.root.clone()),
            ("connect-string", format!("{hosts}{}", spec.root)),
            ("tls", plain.is_none().to_string()),
        ]);
        if let Some(hosts) = tls {
            entries.insert("tls-connect-string", format!("{hosts}{}", spec.root));
            let authorities = self
                .certificates
                .and_then(|secret| text(secret, "ca.crt"))
                .map(certificates_in);
            if let Some(pem) = authorities.filter(|pem| !pem.is_empty()) {
                entries.extend(["ca.crt", "certificates"].map(|key| (key, pem.clone())));
            }
        }
        Ok(entries)
    }

    fn add_login(&self, login: &TenantLogin, entries: &mut Entries) -> (Login, Vec<Verifier>) {
        let Some(passwords) = self.passwords else {
            entries.insert("scheme", "x509".to_owned());
            let subject = login.subject.clone().unwrap_or_default();
            return (Login::Certificate(subject), Vec::new());
        };
        let (user, password) = (self.user, &passwords.current);
        let is_sasl = login.kind == LoginType::Sasl;
        let verifier = |password: &str| match is_sasl {
            true => client_verifier(user, password),
            false => digest_identity(user, password, digest_algorithm(&self.ensemble.spec.config)),
        };
        if is_sasl {
            let jaas = format!(
                "Client {{\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n  \
                 username=\"{user}\"\n  password=\"{password}\";\n}};\n"
            );
            entries.insert("jaas.conf", jaas);
        }
        let scheme = if is_sasl { "sasl" } else { "digest" };
        entries.extend([
            ("scheme", scheme.to_owned()),
            ("username", user.to_owned()),
            ("password", password.clone()),
        ]);
        let login = Login::Password {
            scheme: scheme.to_owned(),
            verifier: verifier(password),
            accepts_previous: passwords.has_unknown(),
        };
        (
            login,
            passwords.previous().map(verifier).map(Verifier).collect(),
        )
    }
}

/// Returns only the certificates of a PEM file. A private key in a user's `ca.crt` must not reach other namespaces.
fn certificates_in(pem: &str) -> String {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    let bodies = pem
        .split(BEGIN)
        .skip(1)
        .filter_map(|rest| Some(rest.split_once(END)?.0));
    bodies
        .filter(|body| !body.contains('-'))
        .flat_map(|body| [BEGIN, body, END, "\n"])
        .collect()
}
