//! Diagnostics for config keys that are misspelled, ignored or unsupported.

use ottla_connect_api::ConfigProblem;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Weight {
    Warning,
    /// An error in a new config, but a warning in a stored one, which Java may have run for years.
    RefusesNew,
    RefusesAll,
}

#[derive(Clone, Debug)]
pub(super) struct Remark {
    pub(super) weight: Weight,
    pub(super) problem: ConfigProblem,
}

impl Remark {
    pub(super) fn new(weight: Weight, key: &str, message: String) -> Remark {
        Remark { weight, problem: ConfigProblem::new(key, message) }
    }

    /// Warns that a key has no effect. `reason` must show that removing it changes nothing.
    pub(super) fn idle(key: &str, reason: &str) -> Remark {
        Remark::new(Weight::Warning, key, format!("{key} has no effect, because {reason}. Remove it."))
    }

    pub(super) fn near_miss(key: &str, meant: &str) -> Remark {
        // Quotes make leading or trailing whitespace visible.
        let shown = if key == key.trim() { key.to_owned() } else { format!("'{key}'") };
        Remark::new(Weight::RefusesNew, key, format!("Unknown configuration {shown}. Did you mean {meant}?"))
    }
}
