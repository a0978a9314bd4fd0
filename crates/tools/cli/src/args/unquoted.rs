//! Finds a value that the shell has split because its quotes are missing, as in `--before-time -1d
//! 12h` or `--delete --group night shift`.
//!
//! Kafka's tools ignore the extra word. ottla rejects commands that delete or move data, because
//! the truncated value would select the wrong thing.

use super::Options;
use crate::exit::Usage;

const MUTATING_FLAGS: [&str; 11] = [
    "all",
    "alter",
    "application-id",
    "before-offset",
    "before-time",
    "delete",
    "delete-offsets",
    "election-type",
    "execute",
    "remove",
    "reset-offsets",
];

/// Connection and output flags, whose values do not select what is changed.
const NON_MUTATING_FLAGS: [&str; 6] = [
    "bootstrap-controller",
    "bootstrap-server",
    "color",
    "command-config",
    "output",
    "timeout",
];

impl Options {
    /// In a command that deletes or moves data, rejects an extra argument after a flag's value.
    pub fn reject_split_values(&self) -> Result<(), Usage> {
        let has = |flag: &str| !self.occurrences(&[flag]).is_empty();
        if !MUTATING_FLAGS.into_iter().any(has) || has("describe") {
            return Ok(());
        }

        for (at, word) in &self.stray_after {
            let Some((flag, value)) = self
                .given
                .get(*at)
                .and_then(|given| given.trim_start_matches('-').split_once('='))
            else {
                continue;
            };

            if !word.trim().is_empty() && !NON_MUTATING_FLAGS.contains(&flag) {
                // Do not print the word: it may be the end of a password.
                let which = if value.contains('=') {
                    "a word".to_owned()
                } else {
                    format!("'{word}'")
                };
                return Err(Usage(format!(
                    "{which} after the value of --{flag} belongs to no option; quote values that \
                     contain spaces"
                )));
            }
        }

        Ok(())
    }
}
