//! Turns the password Secrets of `spec.auth` and `spec.site` into volumes, mounts and `zoo.cfg` settings.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Volume, VolumeMount};
use quorate_zoo_cfg::Refusal;

use super::volumes::{mount, secret_volume};
use crate::ensemble::validate::ValidatedEnsemble;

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

const SITE: SecretMount = SecretMount {
    volume: "quorate-site",
    directory: "/quorate-auth/site",
    keys: Some(&["password"]),
    setting: ("quorate.site.secretFile", "/quorate-auth/site/password"),
};

fn sources(ensemble: &ValidatedEnsemble) -> impl Iterator<Item = (&String, &'static SecretMount)> {
    let users = ensemble.auth.users_secret_name.iter().zip([&USERS]);
    let super_user = ensemble
        .auth
        .super_user_secret_name
        .iter()
        .zip([&SUPER_USER]);
    let site = ensemble.site.iter().map(|site| (&site.secret_name, &SITE));
    users.chain(super_user).chain(site)
}

pub(super) fn settings(ensemble: &ValidatedEnsemble) -> impl Iterator<Item = (&str, &str)> {
    sources(ensemble).map(|(_, source)| source.setting)
}

pub(super) fn volumes(ensemble: &ValidatedEnsemble) -> impl Iterator<Item = Volume> {
    sources(ensemble).map(|(secret, source)| secret_volume(source.volume, secret, source.keys))
}

pub(super) fn mounts(ensemble: &ValidatedEnsemble) -> impl Iterator<Item = VolumeMount> {
    sources(ensemble).map(|(_, source)| mount(source.volume, source.directory, Some(true)))
}

/// Checks the data of the Secret in the pod volume `volume` as the server would, if that volume has passwords.
pub(in crate::ensemble) fn check_passwords(
    volume: &str,
    data: &BTreeMap<String, Vec<u8>>,
) -> Result<(), Refusal> {
    let password = data.get("password").map(Vec::as_slice).unwrap_or_default();
    if volume == USERS.volume {
        quorate_zoo_cfg::check_users(data.iter().map(|(k, v)| (k.as_str(), v.as_slice())))
    } else if volume == SUPER_USER.volume {
        quorate_zoo_cfg::check_password("password", password)
    } else if volume == SITE.volume {
        quorate_zoo_cfg::check_site_secret("password", password)
    } else {
        Ok(())
    }
}
