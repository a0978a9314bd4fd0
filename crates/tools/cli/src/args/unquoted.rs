//! Finds a value that the shell has split because its quotes are missing, as in `--before-time -1d
//! 12h` or `--delete --group night shift`.
//!
//! Kafka's tools ignore the second word. Here a command that deletes or moves something is
//! rejected, because the first word alone would select something else.

use super::Options;
use crate::exit::Usage;

/// The flags that make a call delete or move something.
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

/// The flags that say where and how to connect or print, and not what to change.
const NON_MUTATING_FLAGS: [&str; 6] = ["bootstrap-controller", "bootstrap-server", "color", "command-config", "output", "timeout"];

impl Options {
    /// Returns an error if a stray word follows the value of a flag in a call that deletes or
    /// moves.
    pub fn reject_split_values(&self) -> Result<(), Usage> {
        let has = |flag: &str| !self.occurrences(&[flag]).is_empty();
        if !MUTATING_FLAGS.into_iter().any(has) || has("describe") {
            return Ok(());
        }
        for (at, word) in &self.stray_after {
            let Some((flag, value)) = self.given.get(*at).and_then(|given| given.trim_start_matches('-').split_once('=')) else { continue };
            if !word.trim().is_empty() && !NON_MUTATING_FLAGS.contains(&flag) {
                // Do not print the word: it may be the end of a password.
                let which = if value.contains('=') { "a word".to_owned() } else { format!("'{word}'") };
                return Err(Usage(format!("{which} after the value of --{flag} belongs to no option; quote values that contain spaces")));
            }
        }
        Ok(())
    }
}
