//! Tests of the planner with several sites. `world` has the fixtures. `rules`, `forks`, `leases` and `peer_tls` test one
//! situation at a time, and `random` runs seeded simulations with faults and injected bugs.

mod forks;
mod leases;
mod peer_tls;
mod random;
mod rules;
mod world;
