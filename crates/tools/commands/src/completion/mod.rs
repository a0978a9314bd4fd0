//! `ottla complete SHELL` implements tab completion. The shell's script ([`crate::generate`])
//! passes the line up to the cursor in `OTTLA_COMPLETE_LINE`.
//!
//! `line` splits it into words, and `call` finds the command and the argument at the cursor.
//! `kinds` says what that argument takes, `offers` finds the values, and `answer` prints them for
//! the shell. `ottla complete kinds` lists every argument with its kind.
//!
//! Invariant: completion never prints errors, prompts, executes command-line text, or changes
//! anything but caches. Invariant: every cluster request has a timeout (`cache`).

mod answer;
mod cache;
mod call;
mod cluster;
mod kinds;
mod line;
mod offers;
mod properties;
mod short_operands;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;

use clap::{Arg, Command};
use ottla_cli::args;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::Session;

use crate::short::SHORT_COMMANDS;
use crate::{OwnCommand, TOOLS};
use answer::{Candidate, Candidates, Completion};
use call::Invocation;
use kinds::Kind;
use line::{LastToken, Line, Shell, UNRESOLVED_CHAR};

pub(super) fn run(
    session: &mut Session,
    args: &[OsString],
    own: &[OwnCommand],
) -> anyhow::Result<Exit> {
    let words: Vec<&str> = args.iter().filter_map(|arg| arg.to_str()).collect();
    let shell = Shell::ALL.into_iter().find(|(name, _)| words == [*name]);
    match (&words[..], shell, session.variable("OTTLA_COMPLETE_LINE")) {
        (_, Some((_, shell)), Some(text)) => {
            let variables = session.variables().clone();
            let line = Line::parse(text, shell, &variables);
            let nothing = Completion {
                typed: &line.last,
                offers: Candidates::Names(Vec::new()),
            };
            let mut answer = complete_line(session, own, &line).unwrap_or(nothing);

            // PowerShell does not complete paths after `--flag=`.
            if shell == Shell::PowerShell
                && answer.typed != line.last
                && !matches!(answer.offers, Candidates::Names(_))
            {
                answer.offers = Candidates::Names(offers::paths(answer.typed, &[""]));
            }

            answer.write(&mut session.out, shell, &line, &variables)?;
            Ok(Exit::SUCCESS)
        }
        (["kinds"], ..) => print_kinds(session, own),
        _ => Err(Usage::new(
            "'complete' is internal to shell completion; see 'ottla completion --help' to set it \
             up",
        )
        .into()),
    }
}

/// Splits a line by each shell's rules. The word at the cursor comes last.
pub(super) fn words_in_each_shell(
    text: &str,
    variables: &BTreeMap<String, String>,
) -> Vec<Vec<String>> {
    let words = |line: Line| line.words.into_iter().chain([line.last]).collect();
    Shell::ALL
        .iter()
        .map(|(_, shell)| words(Line::parse(text, *shell, variables)))
        .collect()
}

/// Identifies the command on the line, and completes its last word.
fn complete_line<'a>(
    session: &Session,
    own: &[OwnCommand],
    line: &'a Line,
) -> Option<Completion<'a>> {
    let typed = line.last.as_str();
    match line.end {
        LastToken::Redirection => {
            return Some(Completion {
                typed,
                offers: Candidates::Files,
            });
        }
        LastToken::Variable => return None,
        _ if typed.contains(UNRESOLVED_CHAR) => return None,
        LastToken::Text | LastToken::Escape => {}
    }

    // Variables may be set before the program, as in `KAFKA_PROFILE=test ottla lag`.
    let settings: Vec<(&str, &str)> = line
        .words
        .iter()
        .map_while(|word| word.split_once('=').filter(|(name, _)| !name.contains('/')))
        .collect();
    let (program, words) = line.words[settings.len()..].split_first()?;
    let mut variables = session.variables().clone();
    variables.extend(
        settings
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned())),
    );

    let session = &Session::for_test(variables);
    let call = match (crate::find_tool(&program.into()), words) {
        (Some(tool), _) => Invocation::from_tool(session, tool, words),
        (None, []) if typed.starts_with('-') => {
            return names(typed, ["--help", "--version"].map(Candidate::new).into());
        }
        (None, [help, rest @ ..]) if help == "help" && !rest.is_empty() => {
            return names(typed, verbs(&Invocation::read(session, own, rest)?));
        }
        (None, _) if words.is_empty() || words == ["help"] => {
            let commands = crate::overview::all_commands(own)
                .into_iter()
                .map(|(name, about)| Candidate::new(name).described(&about));
            return names(
                typed,
                commands
                    .chain(
                        words
                            .is_empty()
                            .then(|| Candidate::new("help").described("Explain a command")),
                    )
                    .collect(),
            );
        }
        (None, _) => Invocation::read(session, own, words)?,
    };

    complete_at_cursor(session, call, typed)
}

fn names(typed: &str, offers: Vec<Candidate>) -> Option<Completion<'_>> {
    Some(Completion {
        typed,
        offers: Candidates::Names(offers),
    })
}

fn verbs(call: &Invocation) -> Vec<Candidate> {
    call.verbs
        .iter()
        .map(|short| Candidate::new(short.verbs[0]).described(short.about))
        .collect()
}

/// Completes `typed` as a flag, a flag's value, a verb or an operand of `call`.
fn complete_at_cursor<'a>(
    session: &Session,
    mut call: Invocation,
    mut typed: &'a str,
) -> Option<Completion<'a>> {
    let is_flag = typed.starts_with('-') && !call.has_only_operands;
    let needs_value = call
        .pending
        .as_ref()
        .is_some_and(|(_, is_required)| *is_required);
    if is_flag && !needs_value {
        let Some((flag, value)) = typed.split_once('=') else {
            return names(typed, flags(&call.command));
        };
        call.pending = Some((args::resolve_flag(&call.command, flag)?.0.clone(), true));
        typed = value;
    }

    // For an optional free-form value, as after `--watch`, complete an operand instead.
    let is_skipped = |(arg, is_required): &(Arg, bool)| {
        !is_required && matches!(kinds::kind_of_arg(&call.program, arg), Some(Kind::Free))
    };
    if let Some((arg, _)) = call.pending.as_ref().filter(|pending| !is_skipped(pending)) {
        let complete = if kinds::is_list(&call.program, arg) {
            offers::complete_list_item
        } else {
            offers::complete_value
        };
        return complete(
            session,
            &call,
            kinds::kind_of_arg(&call.program, arg).filter(|_| arg.get_action().takes_values())?,
            Some(arg),
            typed,
        );
    }

    if !call.verbs.is_empty() {
        return names(typed, verbs(&call));
    }
    let Some((kind, is_list)) = call.next_operand else {
        return names(typed, flags(&call.command)).filter(|_| typed.is_empty());
    };

    let complete = if is_list {
        offers::complete_list_item
    } else {
        offers::complete_value
    };
    let mut answer = complete(
        session,
        &call,
        kind,
        call.command.get_positionals().nth(call.operands.len()),
        typed,
    )?;

    if let Candidates::Names(offers) = &mut answer.offers
        && answer.typed == typed
    {
        // Omit names that start with `-`, which would be parsed as flags.
        offers.retain(|offer| call.has_only_operands || !offer.text.starts_with('-'));
    }

    Some(answer)
}

fn flags(command: &Command) -> Vec<Candidate> {
    let offer = |arg: &Arg| {
        Some(
            Candidate::new(format!("--{}", arg.get_long()?))
                .described(&arg.get_help().cloned().unwrap_or_default().to_string()),
        )
    };
    command
        .get_arguments()
        .filter(|arg| !arg.is_hide_set())
        .filter_map(offer)
        .collect()
}

/// Prints a line for each argument that takes a value: its command, its name, and its kind or `?`.
fn print_kinds(session: &mut Session, own: &[OwnCommand]) -> anyhow::Result<Exit> {
    let tools = TOOLS.iter().map(|tool| {
        (
            tool.name.to_owned(),
            tool.noun().to_owned(),
            (tool.command)(),
        )
    });

    let own = own.iter().map(|own| (own.command)()).map(|command| {
        (
            format!("ottla {}", command.get_name()),
            command.get_name().to_owned(),
            command,
        )
    });

    let shorts = SHORT_COMMANDS.iter().map(|short| {
        (
            format!("ottla {}", short.name()),
            short.tool.noun().to_owned(),
            short.command(),
        )
    });

    // Skip short commands' operands, which `short_operands` matches exhaustively.
    let commands = tools
        .chain(own)
        .map(|command| (command, true))
        .chain(shorts.map(|command| (command, false)));

    for ((typed, program, command), has_own_operands) in commands {
        for arg in command.get_arguments().filter(|arg| {
            arg.get_action().takes_values() && (has_own_operands || !arg.is_positional())
        }) {
            let name = arg
                .get_long()
                .map_or_else(|| arg.get_id().to_string(), |long| format!("--{long}"));
            let kind = kinds::kind_of_arg(&program, arg)
                .map_or_else(|| "?".to_owned(), |kind| format!("{kind:?}"));
            writeln!(session.out, "{typed}\t{name}\t{kind}")?;
        }
    }

    Ok(Exit::SUCCESS)
}
