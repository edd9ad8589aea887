//! The branch points at which a run of the search switches to a new seed.

use std::fmt;
use std::str::FromStr;

/// A point at which a run switches to a new random seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Branch {
    /// The number of events processed before the branch point.
    pub step: u64,
    /// The seed for the random choices after the branch point.
    pub seed: u64,
}

impl fmt::Display for Branch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.step, self.seed)
    }
}

impl FromStr for Branch {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once(':');
        let numbers = parts.and_then(|(step, seed)| step.parse().ok().zip(seed.parse().ok()));
        let (step, seed) = numbers.ok_or("write it as STEP:SEED, such as 1200:7")?;
        Ok(Self { step, seed })
    }
}
