//! The decisions of a server that belongs to a site: which ensemble it joins, and which side of a fork may serve.
//!
//! A forced recovery leaves two sides that share no quorum, so Zab cannot order them. Instead, the servers of all sites
//! exchange their [`Standing`] in rounds, outside of Zab, and each applies the same rules:
//!
//! | this server meets | effect |
//! |---|---|
//! | a later fork that serves | it stops and adopts that config. If it cannot, it yields |
//! | a later fork that does not serve yet | it does not start, unless its own side serves |
//! | a serving side without its fork, while its own side does not serve yet | it yields |
//! | a voter without its fork that has had a leader since | it does not start, unless its own side serves |
//! | a serving side that has removed the site of its voters | it yields |
//! | a removed site, a server that has yielded, or another ensemble | none |
//!
//! A server that has *yielded* takes no role, also after a restart, until its own side serves or a person forces another
//! recovery. An unsigned statement can only keep a server from serving, and only until it restarts.
//!
//! None of this changes a history. A server that adopts a config still refuses a leader that lacks its transactions
//! (`local/custody.rs`). Nothing here can stop a running side that is cut off from all others, but a starting one waits for
//! their answers (`contact.rs`).

mod contact;
mod fence;
mod join;
mod standing;

pub use contact::Rejoined;
pub(crate) use contact::awaited_sites;
pub use fence::SiteInput;
pub(crate) use fence::{Effect, Fence};
pub use join::{Joiner, SeedView};
pub use standing::{Identity, RegistryView, Removal, Standing};
