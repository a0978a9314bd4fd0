//! Runs randomized model tests. A history is one seeded random sequence of operations.
//!
//! `OTTLA_HISTORIES` sets the number of runs per model, and `OTTLA_SEED` the first seed (default
//! 0). All such tests have `histories` in their name, so one filter selects them.
//!
//! Invariant: a history depends only on its seed, which therefore reproduces a failure.

use std::panic::{AssertUnwindSafe, catch_unwind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seeds {
    first: u64,
    count: u64,
}

impl Seeds {
    /// Returns seeds for `usual` histories, unless the environment sets another number.
    fn from_env(usual: u64, variable: impl Fn(&str) -> Option<String>) -> Seeds {
        let number = |name: &str| {
            variable(name).map(|text| {
                text.parse()
                    .unwrap_or_else(|_| panic!("{name}={text} is not a number"))
            })
        };
        Seeds {
            first: number("OTTLA_SEED").unwrap_or(0),
            count: number("OTTLA_HISTORIES").unwrap_or(usual),
        }
    }

    fn play(self, test: &str, mut history: impl FnMut(u64)) {
        for seed in self.first..self.first.saturating_add(self.count) {
            let played = catch_unwind(AssertUnwindSafe(|| history(seed)));
            assert!(
                played.is_ok(),
                "to reproduce the failure above: OTTLA_SEED={seed} OTTLA_HISTORIES=1 cargo test \
                 --lib {test} -- --include-ignored"
            );
        }
    }
}

/// Runs `history` with `usual` consecutive seeds, unless the environment overrides the count. A
/// failure prints how to reproduce the test named `test`. Returns false if fewer than `usual` ran,
/// so that the caller can skip coverage assertions.
pub fn play(test: &str, usual: u64, history: impl FnMut(u64)) -> bool {
    let seeds = Seeds::from_env(usual, |name| std::env::var(name).ok());
    seeds.play(test, history);
    seeds.count >= usual
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_sets_count_and_first_seed() {
        assert_eq!(
            Seeds::from_env(100, |_| None),
            Seeds {
                first: 0,
                count: 100
            }
        );
        let variables = |name: &str| Some(if name == "OTTLA_SEED" { "7" } else { "3" }.to_owned());
        assert_eq!(
            Seeds::from_env(100, variables),
            Seeds { first: 7, count: 3 }
        );
        let mut played = Vec::new();
        Seeds::from_env(100, variables).play("it", |seed| played.push(seed));
        assert_eq!(played, [7, 8, 9]);
    }

    #[test]
    fn failure_prints_how_to_reproduce_it() {
        let failed = catch_unwind(|| {
            Seeds { first: 0, count: 9 }.play("some::histories", |seed| assert!(seed < 4))
        });
        let text = failed.expect_err("seed 4 fails");
        let text = text.downcast_ref::<String>().expect("a text");
        assert!(
            text.ends_with(
                "OTTLA_SEED=4 OTTLA_HISTORIES=1 cargo test --lib some::histories -- \
                 --include-ignored"
            ),
            "{text}"
        );
    }
}
