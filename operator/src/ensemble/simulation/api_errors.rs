//! Tests that each operation completes although the API server randomly returns errors, drops connections and has
//! outages.

use super::scenario::{OPERATIONS, converge, outcome};
use super::seeds::sample;
use crate::ensemble::model::api_faults::ApiFaults;

/// Number of random seeds per test scenario. The environment variable `QUORATE_SEED` selects a single seed instead.
const SEEDS: u64 = 4;

/// Percentage of API requests that fail.
const PERCENT: u64 = 4;

fn seeds() -> Vec<u64> {
    let asked = std::env::var("QUORATE_SEED").ok();
    asked.map_or(sample(1..=SEEDS).collect(), |text| {
        vec![text.parse().expect("QUORATE_SEED is a number")]
    })
}

#[tokio::test]
async fn every_operation_converges_despite_random_api_errors() {
    for operation in sample(&OPERATIONS) {
        let start = operation.prepare().await;
        let world = start.fork();
        converge(&world, |_| Vec::new()).await.unwrap();
        let expected = outcome(&world);
        for seed in seeds() {
            let world = start.fork();
            world.cluster().api_faults = Some(ApiFaults::new(seed, PERCENT));
            let reported = converge(&world, |_| Vec::new()).await;
            let reported =
                reported.map_err(|why| format!("{}, seed {seed}: {why}", operation.name));
            assert_eq!(reported.err(), None);
            assert_eq!(outcome(&world), expected, "{}, seed {seed}", operation.name);
        }
    }
}
