//! The permissions that an administrator can grant to pod templates (`pods.allow` in the chart).

/// A group of template fields that an administrator can allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "camelCase")]
pub enum Permission {
    /// Sidecars and init containers
    Containers,
    /// Environment variables from Secrets and ConfigMaps
    EnvReferences,
    /// The user and group ids of the pod
    SecurityContext,
}

impl std::fmt::Display for Permission {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let value = clap::ValueEnum::to_possible_value(self);
        f.write_str(value.as_ref().map_or("", |value| value.get_name()))
    }
}
