//! Turns the password Secrets of `spec.auth` into volumes, mounts and `zoo.cfg` settings.

use k8s_openapi::api::core::v1::{KeyToPath, SecretVolumeSource, Volume, VolumeMount};
use quorate_crd::Auth;

use super::statefulset::mount;

/// The volume, mount directory and `zoo.cfg` setting for one password Secret. It is mounted as a directory because the
/// kubelet does not update `subPath` mounts.
struct SecretMount {
    volume: &'static str,
    directory: &'static str,
    /// The only key of the Secret that is mounted; `None` for all.
    key: Option<&'static str>,
    setting: (&'static str, &'static str),
}

const USERS: SecretMount = SecretMount {
    volume: "quorate-users",
    directory: "/quorate-auth/users",
    key: None,
    setting: ("quorate.sasl.usersDir", "/quorate-auth/users"),
};

const SUPER_USER: SecretMount = SecretMount {
    volume: "quorate-super-user",
    directory: "/quorate-auth/super",
    key: Some("password"),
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
    sources(auth).map(|(secret, source)| Volume {
        name: source.volume.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret.clone()),
            default_mode: Some(0o440),
            items: source.key.map(|key| {
                vec![KeyToPath {
                    key: key.to_owned(),
                    path: key.to_owned(),
                    mode: None,
                }]
            }),
            optional: None,
        }),
        ..Volume::default()
    })
}

pub(super) fn mounts(auth: &Auth) -> impl Iterator<Item = VolumeMount> {
    sources(auth).map(|(_, source)| mount(source.volume, source.directory, Some(true)))
}
