use super::*;

/// A name, the charge and the milliseconds behind of the connections 0, 1, .., and those that are reset at a limit of 100.
type Case = (&'static str, &'static [(u64, u64)], &'static [u64]);

const CASES: [Case; 8] = [
    ("at the limit", &[(60, 9000), (40, 9000)], &[]),
    ("equally old", &[(40, 500), (70, 500)], &[1]),
    ("equally large", &[(60, 500), (60, 501)], &[1]),
    ("a fresh, large reply", &[(95, 0), (10, 1)], &[1]),
    (
        "a recent reply beside stalled ones",
        &[(90, 20), (8, 3000), (8, 2000), (8, 1000)],
        &[1, 2],
    ),
    ("old but small", &[(1, 60_000), (100, 1000)], &[1]),
    ("all fresh", &[(30, 0), (50, 0), (40, 0)], &[1]),
    (
        "one fresh reply above the limit",
        &[(101, 0), (5, 10)],
        &[1, 0],
    ),
];

#[test]
fn largest_products_of_charge_and_time_are_reset_until_the_rest_fits() {
    for (name, conns, expected) in CASES {
        let charges = (0..)
            .zip(conns)
            .map(|(id, &(charge, ms))| (ConnId(id), charge, ms));
        let reset: Vec<u64> = victims(charges.collect(), 100)
            .iter()
            .map(|id| id.0)
            .collect();
        assert_eq!(reset, expected, "{name}");
    }
}
