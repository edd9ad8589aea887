//! `spec.auth`: client credentials that the servers read from Secrets.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Client authentication, with passwords from Secrets whose names end in `-quorate-files`. Changing these fields
/// triggers a rolling restart. Changes to the contents of the Secrets take effect within two minutes, without a
/// restart.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new(
        "(!has(self.usersSecretName) || self.usersSecretName.endsWith('-quorate-files')) && \
         (!has(self.superUserSecretName) || self.superUserSecretName.endsWith('-quorate-files'))"
    ).message(
        "auth may only use Secrets whose name ends in -quorate-files: copy the passwords into such a Secret"
    ),
    validation = Rule::new(
        "!has(self.usersSecretName) || !has(self.superUserSecretName) || \
         self.usersSecretName != self.superUserSecretName"
    ).message(
        "auth cannot use one Secret for both fields, because each of its keys would be a user: create a second Secret"
    )
)]
pub struct Auth {
    /// Name of a Secret with the SASL (DIGEST-MD5) users. Each key is a user name, and its value is the password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub users_secret_name: Option<String>,

    /// Name of a Secret whose `password` key holds the password of the digest user `super`, who bypasses all ACLs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub super_user_secret_name: Option<String>,
}
