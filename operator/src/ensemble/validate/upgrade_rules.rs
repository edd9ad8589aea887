//! The administrator's rules for the rollout of a new default image.

use std::fmt;
use std::num::NonZeroUsize;
use std::str::FromStr;

use super::{LABEL_LEN_MAX, is_dns_label};

/// The chart's `upgrade` values: which ensembles get a new default image first, how many at once, and whether to pause.
#[derive(Clone, Debug)]
pub struct UpgradeRules {
    /// The ensembles that go before all others. Each entry is done before the next one begins.
    pub first: Vec<EnsembleSelector>,
    /// The number of ensembles that roll out the image at once.
    pub concurrency: NonZeroUsize,
    /// Whether no further ensemble begins.
    pub paused: bool,
}

impl Default for UpgradeRules {
    fn default() -> Self {
        Self {
            first: Vec::new(),
            concurrency: NonZeroUsize::MIN,
            paused: false,
        }
    }
}

/// `NAMESPACE/NAME` of one ensemble, or a `NAMESPACE` for all of its ensembles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnsembleSelector(String);

impl EnsembleSelector {
    /// Whether this selects the ensemble `NAMESPACE/NAME`.
    pub fn matches(&self, home: &str) -> bool {
        (home.strip_prefix(&self.0)).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl FromStr for EnsembleSelector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_name = |part: &str| !part.is_empty() && is_dns_label(part, LABEL_LEN_MAX);
        match text.splitn(2, '/').all(is_name) {
            true => Ok(Self(text.to_owned())),
            false => Err("write NAMESPACE or NAMESPACE/NAME, such as staging or shop/orders"),
        }
    }
}

impl fmt::Display for EnsembleSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selector_matches_whole_names_only() {
        let matches = |text: &str| {
            text.parse::<EnsembleSelector>()
                .unwrap()
                .matches("shop/orders")
        };
        assert!(matches("shop") && matches("shop/orders"));
        assert!(!matches("sho") && !matches("shop/order") && !matches("orders"));
        for text in ["", "shop/", "/orders", "a/b/c", "Shop", "shop/*"] {
            assert!(text.parse::<EnsembleSelector>().is_err(), "{text}");
        }
    }
}
