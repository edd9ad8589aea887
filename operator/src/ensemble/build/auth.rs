//! Turns the password Secrets of `spec.auth` into volumes, mounts and `zoo.cfg` settings.

use k8s_openapi::api::core::v1::{Volume, VolumeMount};
use quorate_crd::Auth;

use super::volumes::{mount, secret_volume};

/// The volume, mount directory and `zoo.cfg` setting for one password Secret. It is mounted as a directory because the
/// kubelet does not update `subPath` mounts.
struct SecretMount {
    volume: &'static str,
    directory: &'static str,
    /// The keys of the Secret that are mounted; `None` for all.
    keys: Option<&'static [&'static str]>,
    setting: (&'static str, &'static str),
}

const USERS: SecretMount = SecretMount {
    volume: "quorate-users",
    directory: "/quorate-auth/users",
    keys: None,
    setting: ("quorate.sasl.usersDir", "/quorate-auth/users"),
};

const SUPER_USER: SecretMount = SecretMount {
    volume: "quorate-super-user",
    directory: "/quorate-auth/super",
    keys: Some(&["password"]),
    setting: ("quorate.superPasswordFile", "/quorate-auth/super/password"),
};

fn sources(auth: &Auth) -> impl Iterator<Item = (&String, &'static SecretMount)> {
    let users = auth.users_secret_name.iter().zip([&USERS]);
    users.chain(auth.super_user_secret_name.iter().zip([&SUPER_USER]))
}

pub(super) fn settings(auth: &Auth) -> impl Iterator<Item = (&str, &str)> {
    sources(auth).map(|(_, source)| source.setting)
}

pub(super) fn volumes(auth: &Auth) -> impl Iterator<Item = Volume> {
    sources(auth).map(|(secret, source)| secret_volume(source.volume, secret, source.keys))
}

pub(super) fn mounts(auth: &Auth) -> impl Iterator<Item = VolumeMount> {
    sources(auth).map(|(_, source)| mount(source.volume, source.directory, Some(true)))
}
