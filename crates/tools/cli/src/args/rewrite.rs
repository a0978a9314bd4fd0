//! Normalizes a command line for clap, following the rules of Kafka's parser (jopt-simple).
//!
//! Sources: `joptsimple.OptionParser`, `org.apache.kafka.server.util.CommandLineUtils`.

use std::collections::VecDeque;

use clap::{Arg, Command};
use ottla_wire::common::suggest;

use super::legacy_flags::{self, Handling};
use super::{Arity, OtherTools, arity, connection, durations, misplaced, pasted, short_flags};
use crate::exit::Usage;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RewrittenArgs {
    /// `--name` and `--name=value`, in the order in which they were given.
    pub(super) words: Vec<String>,
    /// The non-option arguments.
    pub(super) stray: Vec<String>,
    /// The non-option arguments that follow a flag, each with that flag's index in `words`.
    pub(super) stray_after: Vec<(usize, String)>,
    /// The number of flags before the first non-option argument.
    pub(super) before_stray: usize,
    /// Notices about reinterpreted flags, such as renamed ones.
    pub(super) notices: Vec<String>,
}

pub(super) fn long_names(arg: &Arg) -> impl Iterator<Item = &str> {
    arg.get_long()
        .into_iter()
        .chain(arg.get_all_aliases().unwrap_or_default())
}

fn find_exact<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command
        .get_arguments()
        .find(|arg| long_names(arg).any(|long| long == name))
}

/// Returns the argument for one of the shorthands that mean the same in every command.
fn find_shorthand<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let is_unambiguous = || {
        let longs = command.get_arguments().filter_map(Arg::get_long);
        longs.filter(|long| long.starts_with(name)).count() == 1
    };

    let long = match name {
        "b" => "bootstrap-server",
        "h" => "help",
        "timeout" => "timeout-ms",
        "o" if is_unambiguous() => "output",
        "q" if is_unambiguous() => "quiet",
        "v" if find_exact(command, "verbose").is_none() => "version",
        "y" if is_unambiguous() => "yes",
        _ => return None,
    };
    find_exact(command, long)
}

/// Expands `-o` before an output format, also in a command where that letter has another meaning.
fn expand_output(command: &Command, word: &str, next: Option<&String>) -> Option<String> {
    let attached = word.strip_prefix("-o")?.trim_start_matches('=');
    let (format, long) = match attached {
        "" => (next?.as_str(), "--output".to_owned()),
        _ => (attached, format!("--output={attached}")),
    };

    let formats = find_exact(command, "output")?.get_possible_values();
    let is_format = formats.iter().any(|known| known.matches(format, false));
    is_format.then_some(long)
}

/// Builds the error for the flag `name` among the arguments `typed`.
fn unknown_flag_error(
    command: &Command,
    name: &str,
    typed: &[String],
    other_tools: OtherTools,
) -> Usage {
    if name.is_empty() {
        return Usage::new("missing option name in '--='");
    }

    // The short commands hide the underlying tool's flags that do not apply to them.
    let is_short_command = command.get_arguments().any(|arg| arg.get_short().is_some());
    let completions: Vec<&str> = command
        .get_arguments()
        .filter(|arg| !(is_short_command && arg.is_hide_set()))
        .filter(|arg| long_names(arg).any(|long| long.starts_with(name)))
        .filter_map(Arg::get_long)
        .collect();
    if completions.len() > 1 {
        let flags = completions.iter().map(|long| format!("--{long}"));
        return Usage(format!(
            "--{name} is ambiguous; it could be {}",
            super::join_names(flags, "or")
        ));
    }

    let all = command.get_arguments().filter_map(Arg::get_long);
    let near = completions
        .first()
        .copied()
        .or_else(|| suggest::closest(name, all));
    let hint = match (misplaced::equivalent(command, name), near) {
        (Some(advice), _) => format!("; {advice}"),
        (None, Some(near)) => format!("; did you mean --{near}?"),
        (None, None) => {
            // Only a tool that also has the other flags can be the one that the user meant.
            let mut others = other_tools(command.get_name());
            for word in typed.iter().filter(|word| word.starts_with("--")) {
                if resolve_flag(command, word).is_some() {
                    others.retain(|other| resolve_flag(other, word).is_some());
                }
            }
            misplaced::other_tools_hint(command, name, others)
        }
    };
    Usage(format!("unknown option --{name}{hint}"))
}

/// Resolves an argument to its flag and attached value. For combined short flags, returns the last.
pub fn resolve_flag<'a>(command: &'a Command, word: &str) -> Option<(&'a Arg, Option<String>)> {
    let mut word = connection::expand_property(command, word).unwrap_or_else(|| word.to_owned());
    // Expand one short flag per round. The number of arguments only bounds the loop.
    for _ in command.get_arguments() {
        let Some((long, rest)) = short_flags::expand(command, &word).ok()? else {
            break;
        };
        word = rest.unwrap_or(long);
    }
    let body = word.trim_start_matches('-');
    let (name, value) = body
        .split_once('=')
        .map_or((body, None), |(name, value)| (name, Some(value.to_owned())));
    Some((
        find_exact(command, name).or_else(|| find_shorthand(command, name))?,
        value,
    ))
}

/// Consumes the next argument as a flag's value. `lenient` also accepts `--flag = value`.
fn next_value(args: &mut VecDeque<String>, lenient: bool) -> Option<String> {
    if lenient && args.len() > 1 {
        args.pop_front_if(|word| word == "=");
    }
    args.pop_front()
}

/// Rewrites the arguments after the tool's name. `strict` uses only Kafka's rules and messages.
pub(super) fn rewrite(
    command: &Command,
    typed: &[String],
    strict: bool,
    other_tools: OtherTools,
) -> Result<RewrittenArgs, Usage> {
    let mut rewritten = RewrittenArgs::default();
    let mut args: VecDeque<String> = typed.iter().cloned().collect();
    while let Some(mut word) = args.pop_front() {
        if rewritten.stray.is_empty() {
            rewritten.before_stray = rewritten.words.len();
        }

        if word == "--" {
            rewritten.stray.extend(args);
            break;
        }

        if !strict && let Some(long) = connection::expand_property(command, &word) {
            word = long;
        } else if !strict && let Some(long) = expand_output(command, &word, args.front()) {
            word = long;
        } else if let Some((long, rest)) = short_flags::expand(command, &word)? {
            word = long;
            rest.into_iter().for_each(|rest| args.push_front(rest));
        } else if !strict && let Some((plain, rest)) = pasted::normalize_flag(&word) {
            word = plain;
            rest.into_iter().for_each(|rest| args.push_front(rest));
        }

        let Some(body) = word
            .strip_prefix("--")
            .or_else(|| word.strip_prefix('-'))
            .filter(|body| !body.is_empty())
        else {
            rewritten.stray_after.extend(
                rewritten
                    .words
                    .len()
                    .checked_sub(1)
                    .map(|at| (at, word.clone())),
            );
            rewritten.stray.push(word);
            continue;
        };

        let (name, attached) = match body.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (body, None),
        };
        let arg = match find_exact(command, name) {
            Some(arg) => arg,
            None if strict => return Err(Usage(format!("{name} is not a recognized option"))),
            None => match legacy_flags::read(
                command,
                name,
                attached.as_deref(),
                args.front().map(String::as_str),
            )? {
                Some(Handling::As(arg, notice)) => {
                    rewritten.notices.push(notice);
                    arg
                }
                Some(Handling::Skipped(had_value, notice)) => {
                    rewritten.notices.push(notice);
                    if had_value && attached.is_none() {
                        args.pop_front();
                    }
                    continue;
                }
                None => find_shorthand(command, name)
                    .ok_or_else(|| unknown_flag_error(command, name, typed, other_tools))?,
            },
        };

        let long = arg.get_long().unwrap_or(name);
        let takes = arity(arg);
        let is_attached = attached.is_some();
        let mut value = match takes {
            Arity::Nothing if attached.as_ref().is_some_and(|text| text != "true") && !strict => {
                return Err(Usage(format!(
                    "--{long} takes no value; remove '={}'",
                    attached.unwrap_or_default()
                )));
            }
            Arity::Nothing => None,
            Arity::Optional => {
                // jopt-simple takes a negative number as a value too.
                let is_value = |next: &&String| {
                    next.strip_prefix('-')
                        .is_none_or(|rest| rest.parse::<u64>().is_ok())
                };
                attached.or_else(|| {
                    args.front()
                        .filter(is_value)
                        .is_some()
                        .then(|| args.pop_front())
                        .flatten()
                })
            }
            Arity::Value | Arity::Values => match attached
                .or_else(|| next_value(&mut args, !strict && !pasted::is_free_text(arg)))
            {
                Some(value) => Some(value),
                None if strict => return Err(Usage(format!("Option {name} requires an argument"))),
                None => {
                    let kind = arg
                        .get_value_names()
                        .and_then(|names| names.first())
                        .map_or("VALUE", |name| name.as_str());
                    return Err(Usage(format!("--{long} needs a value: --{long} {kind}")));
                }
            },
        };

        if !strict && let Some(text) = value {
            // An empty variable, as in `--group $NAME --execute`, makes a flag the value.
            let is_flag = text
                .strip_prefix("--")
                .is_some_and(|name| find_exact(command, name).is_some());
            if is_flag && !is_attached {
                rewritten.notices.push(format!(
                    "{text} is read as the value of --{long}; is a variable unset?"
                ));
            }

            let normalized = pasted::normalize_value(command, arg, text, is_attached);
            normalized
                .rest
                .into_iter()
                .for_each(|rest| args.push_front(rest));
            value = Some(durations::read(command, arg, name, normalized.text, typed)?);
        }

        if takes == Arity::Values {
            // Repeat the flag for each value. The last value is pushed below.
            while let Some(next) = args.pop_front_if(|next| !next.starts_with('-')) {
                rewritten
                    .words
                    .extend(value.replace(next).map(|value| format!("--{long}={value}")));
            }
        }

        rewritten.words.push(match value {
            Some(value) => format!("--{long}={value}"),
            None => format!("--{long}"),
        });
    }

    Ok(rewritten)
}
