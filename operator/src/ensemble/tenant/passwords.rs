//! A tenant's valid passwords, and the Secret that stores them. That Secret has no owner, so it outlives a `ZkTenant`
//! that is deleted and applied again. Does no IO.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use quorate_admin::tenant::{PREVIOUS_PASSWORDS_MAX, Refusal};
use quorate_crd::{LoginType, TenantLogin, ZkTenant};

use super::secrets::{self, GENERATION_ANNOTATION, text};
use crate::key::OperatorKey;

const SECRET_TYPE: &str = "quorate.dev/tenant-passwords";

/// Annotation with the highest `passwordGeneration` so far.
const HIGHEST_ANNOTATION: &str = "quorate.dev/highest-password-generation";

/// The line among the previous passwords that stands for those of which only the servers have a verifier.
const UNKNOWN: &str = "(earlier ones)";

pub(super) fn secret_name(tenant: &ZkTenant) -> String {
    format!("{}-zookeeper-passwords", tenant.name_any())
}

/// The objects from which a tenant's passwords follow.
pub(super) struct PasswordInputs<'a> {
    pub(super) tenant: &'a ZkTenant,
    pub(super) login: &'a TenantLogin,
    pub(super) key: &'a OperatorKey,
    /// The Secret with the passwords.
    pub(super) stored: Option<&'a Secret>,
    /// The Secret that the application reads.
    pub(super) published: Option<&'a Secret>,
    /// The Secret that `login.passwordSecretName` names.
    pub(super) provided: Option<&'a Secret>,
}

/// A tenant's valid passwords.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Passwords {
    pub(super) current: String,
    /// The newest first.
    previous: Vec<String>,
    /// Only a `passwordGeneration` above this one generates a password, so no earlier manifest replaces the current one.
    pub(super) highest_generation: i32,
}

/// Whether `password` needs no quoting in a JAAS text or on a command line.
fn is_usable(password: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"\"\\".contains(&byte);
    (1..=128).contains(&password.len()) && password.bytes().all(is_plain)
}

/// Reads the key `password`. A Secret that was made from a file has a line ending.
fn password_in(secret: &Secret) -> Option<&str> {
    let password = text(secret, "password")?.trim_start_matches('\u{feff}');
    Some(password.trim()).filter(|password| is_usable(password))
}

impl Passwords {
    /// The previous passwords whose text is known.
    pub(super) fn previous(&self) -> impl Iterator<Item = &str> {
        (self.previous.iter().map(String::as_str)).filter(|password| *password != UNKNOWN)
    }

    /// Whether the servers must keep the previous passwords that only they know.
    pub(super) fn has_unknown(&self) -> bool {
        self.previous.iter().any(|password| password == UNKNOWN)
    }

    fn read(secret: &Secret) -> Option<Self> {
        let previous = text(secret, "previous").unwrap_or_default().lines();
        let previous = previous.filter(|line| is_usable(line) || *line == UNKNOWN);
        let number = |name| secret.annotations().get(name)?.parse().ok();
        Some(Self {
            current: password_in(secret)?.to_owned(),
            previous: previous.map(str::to_owned).collect(),
            highest_generation: number(HIGHEST_ANNOTATION)
                .or_else(|| number(GENERATION_ANNOTATION))?,
        })
    }

    fn rotate_to(&mut self, next: String) {
        self.previous
            .insert(0, std::mem::replace(&mut self.current, next));
        self.previous.retain(|password| *password != self.current);
        self.previous.truncate(PREVIOUS_PASSWORDS_MAX);
    }

    pub(super) fn secret(&self, tenant: &ZkTenant) -> Secret {
        let mut entries = BTreeMap::from([("password", self.current.clone())]);
        if !self.previous.is_empty() {
            entries.insert("previous", self.previous.join("\n"));
        }
        let mut secret = secrets::build(tenant, (secret_name(tenant), SECRET_TYPE), entries);
        let highest = self.highest_generation.to_string();
        (secret.annotations_mut()).insert(HIGHEST_ANNOTATION.to_owned(), highest);
        secret
    }
}

impl PasswordInputs<'_> {
    /// Applies the spec and the provided Secret to the stored passwords.
    pub(super) fn decide(&self) -> Result<Passwords, Refusal> {
        secrets::check_ours(self.tenant, self.stored, SECRET_TYPE)?;
        let (login, provided) = (self.login, self.provided_password()?);
        let mut passwords =
            (self.stored.and_then(Passwords::read)).unwrap_or_else(|| self.first(provided));
        let generation = login.password_generation;
        if let Some(password) = provided {
            // Java expands `${name}` in a JAAS file, and has no escape for it. A published password stays, because its
            // client may be another one.
            let is_published = self.published.and_then(password_in) == Some(password);
            if login.kind == LoginType::Sasl && password.contains("${") && !is_published {
                let why = "the provided password contains ${, which Java would replace in jaas.conf; choose another. \
                           Until then, the passwords stay as they are";
                return Err(Refusal::new("PasswordUnusable", why));
            }
            passwords.rotate_to(password.to_owned());
        } else if generation > passwords.highest_generation {
            // A repeated attempt arrives at the same password.
            let seed = format!("{}/{}", self.uid(), passwords.current);
            passwords.rotate_to(self.key.tenant_password(&seed, generation));
        }
        passwords.highest_generation = passwords.highest_generation.max(generation);
        if !login.accept_previous_passwords {
            passwords.previous.clear();
        }
        Ok(passwords)
    }

    fn uid(&self) -> String {
        self.tenant.uid().unwrap_or_default()
    }

    /// Returns the passwords of a tenant that has none stored. An earlier release kept only the published one.
    fn first(&self, provided: Option<&str>) -> Passwords {
        let generation = self.login.password_generation;
        let generated = || self.key.tenant_password(&self.uid(), generation);
        let mut passwords =
            (self.published.and_then(Passwords::read)).unwrap_or_else(|| Passwords {
                current: provided.map_or_else(generated, str::to_owned),
                previous: Vec::new(),
                highest_generation: generation,
            });
        let status = self.tenant.status.as_ref();
        if self.published.is_some() || status.is_some_and(|status| status.binding.is_some()) {
            passwords.previous.push(UNKNOWN.to_owned());
        }
        passwords
    }

    fn provided_password(&self) -> Result<Option<&str>, Refusal> {
        let Some(name) = &self.login.password_secret_name else {
            return Ok(None);
        };
        self.provided.and_then(password_in).map(Some).ok_or_else(|| {
            let why = format!(
                "the Secret {name} must exist in this namespace, and its key password must have up to 128 printable ASCII \
                 characters, without spaces, double quotes and backslashes. Until then, the passwords stay as they are"
            );
            Refusal::new("PasswordUnusable", why)
        })
    }
}
