//! What the worker has to say about a key that does not do what it seems to.

use ottla_connect_api::ConfigProblem;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Weight {
    Warning,
    /// A stored config gets a warning instead, because a Java worker may have run it for years.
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

    /// The reason has to show that nothing changes without the key.
    pub(super) fn idle(key: &str, reason: &str) -> Remark {
        Remark::new(Weight::Warning, key, format!("{key} has no effect, because {reason}. Remove it."))
    }

    pub(super) fn near_miss(key: &str, meant: &str) -> Remark {
        // A blank at an end would not show.
        let shown = if key == key.trim() { key.to_owned() } else { format!("'{key}'") };
        Remark::new(Weight::RefusesNew, key, format!("Unknown configuration {shown}. Did you mean {meant}?"))
    }
}
