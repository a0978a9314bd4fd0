//! Diagnostics for config keys that are misspelled, ignored or unsupported.

use ottla_connect_api::{ConfigProblem, UNKNOWN_KEY};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Severity {
    Warning,
    /// An error in a new config, but a warning in a stored one, which Java may have run for years.
    RejectNew,
    RejectAll,
}

#[derive(Clone, Debug)]
pub(super) struct Diagnostic {
    pub(super) weight: Severity,
    pub(super) problem: ConfigProblem,
}

impl Diagnostic {
    pub(super) fn new(weight: Severity, key: &str, message: String) -> Diagnostic {
        Diagnostic {
            weight,
            problem: ConfigProblem::new(key, message),
        }
    }

    /// Warns that a key has no effect. `reason` must show that removing it changes nothing.
    pub(super) fn no_effect(key: &str, reason: &str) -> Diagnostic {
        Diagnostic::new(
            Severity::Warning,
            key,
            format!("{key} has no effect, because {reason}. Remove it."),
        )
    }

    pub(super) fn misspelled_key(key: &str, meant: &str) -> Diagnostic {
        // Quotes make leading or trailing whitespace visible.
        let shown = if key == key.trim() {
            key.to_owned()
        } else {
            format!("'{key}'")
        };
        Diagnostic::new(
            Severity::RejectNew,
            key,
            format!("{UNKNOWN_KEY} {shown}. Did you mean {meant}?"),
        )
    }
}
