//! The failure of an invariant, as opposed to a failure of the simulator.

use std::fmt;

#[derive(Clone, Debug)]
pub(crate) struct Violation {
    pub(crate) invariant: &'static str,
    pub(crate) detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.invariant, self.detail)
    }
}

impl std::error::Error for Violation {}

/// Returns a [`Violation`] from the function unless the condition holds.
macro_rules! require {
    ($holds:expr, $invariant:literal, $($detail:tt)+) => {{
        let holds: bool = $holds;
        if !holds {
            return Err($crate::violation::Violation {
                invariant: $invariant,
                detail: format!($($detail)+),
            }
            .into());
        }
    }};
}
pub(crate) use require;
