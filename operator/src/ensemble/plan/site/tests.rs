//! Tests of the planner with several sites in the simulated world (`world`): `rules`, `forks` and `leases` have one situation
//! each, and `random` has seeded walks with faults, and mutants.

mod forks;
mod leases;
mod random;
mod rules;
mod world;
