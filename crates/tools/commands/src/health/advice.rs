//! Completes the commands in advice, so that they reach the cluster that was checked.
//!
//! Invariant: advice has each command in single quotes, without placeholders.

use ottla_cli::suggestion::{Suggestions, with_ottla_names};

/// Appends the `connection` flags to each command. Returns the new advice and its commands.
pub fn complete_advice(advice: &str, connection: &str) -> (String, Vec<String>) {
    let suggestions = Suggestions {
        cluster: connection.to_owned(),
        connect: connection.to_owned(),
        ..Suggestions::default()
    };

    // A controller may suggest a kafka-* tool.
    suggestions.complete(&with_ottla_names(advice))
}
