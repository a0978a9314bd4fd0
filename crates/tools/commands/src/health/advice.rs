//! Completes the commands in advice, so that they reach the cluster that was checked.
//!
//! Invariant: advice has each command in single quotes, without placeholders.

use ottla_cli::args::Options;
use ottla_wire::common::escape::shell_word;

/// Returns the given occurrences of these flags for a shell, each with a leading space.
pub fn repeat_flags(options: &Options, names: &[&str]) -> String {
    let mut flags = String::new();
    for (name, value) in options.occurrences(names) {
        // The command may be run in another directory.
        let path = std::path::absolute(value)
            .ok()
            .filter(|_| name == "command-config");
        flags += &format!(
            " --{name} {}",
            shell_word(
                path.as_deref()
                    .and_then(|path| path.to_str())
                    .unwrap_or(value)
            )
        );
    }
    flags
}

/// Appends the `connection` flags to each command. Returns the new advice and its commands.
pub fn complete_advice(mut advice: &str, connection: &str) -> (String, Vec<String>) {
    let (mut text, mut commands) = (String::new(), Vec::new());
    while let Some((before, rest)) = advice.split_once('\'') {
        text.extend([before, "'"]);
        advice = rest;
        // A controller may suggest a kafka-* tool, which need not be installed under that name.
        if let Some((words, after)) = rest
            .strip_prefix("ottla ")
            .or(rest.strip_prefix("kafka-"))
            .and_then(|it| it.split_once('\''))
        {
            let command = format!(
                "ottla {words}{}",
                if words.ends_with("--help") {
                    ""
                } else {
                    connection
                }
            );
            text.extend([command.as_str(), "'"]);
            commands.push(command);
            advice = after;
        }
    }
    (text + advice, commands)
}
