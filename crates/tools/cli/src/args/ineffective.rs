//! Reports the flags that have no effect in a command line, by the rules in `ineffective.txt`.
//!
//! Kafka's tools accept these flags and scripts pass them, so they get a notice and not an error.

use super::rewrite::RewrittenArgs;

const RULES: &str = include_str!("ineffective.txt");

/// Adds a notice for each flag in `args` that the named command will not use.
pub(super) fn add_notices(command: &str, args: &mut RewrittenArgs) {
    // A subcommand is the first operand.
    let is_given = |name: &str| {
        let mut words = args.words.iter().chain(args.stray.first());
        words.any(|word| word == name || word.split('=').next() == Some(name))
    };

    for (commands, flags, condition) in rules() {
        let mut terms = condition
            .split([' ', ',', '\''])
            .filter(|term| !term.is_empty());
        let applies = match terms.next() {
            Some("with") => terms.any(is_given),
            Some("without") => !terms.any(is_given),
            _ => true,
        };

        if applies && commands.split(", ").any(|name| name == command) {
            for flag in flags.split(' ').filter(|flag| is_given(flag)) {
                args.notices
                    .push(format!("{flag} has no effect {condition}"));
            }
        }
    }
}

/// Returns the commands, the flags and the condition of each rule.
fn rules() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    RULES.lines().filter_map(|line| {
        let (commands, rule) = line.split_once(" | ")?;
        let (flags, condition) = rule.split_once(" | ")?;
        Some((commands, flags, condition))
    })
}
