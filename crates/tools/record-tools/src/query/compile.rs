//! Compiles a jq filter, with one-line errors that give the position.

use jaq_core::compile::Undefined;
use jaq_core::load::parse::{BinaryOp, Def, Expect, Term};
use jaq_core::load::{self, Arena, File, Loader};
use jaq_core::{Compiler, Filter};
use ottla_cli::args::join_names;
use ottla_wire::common::suggest;

use super::field_access::{FieldAccess, all_terms};
use super::library;
use super::meter::MAX_DEPTH;
use super::metered::Metered;

pub(super) const VARIABLES: [&str; 6] = [
    "$key",
    "$headers",
    "$topic",
    "$partition",
    "$offset",
    "$timestamp",
];
const MAX_FILTER_BYTES: usize = 16 << 10;
/// Stack reserved per byte of a filter: jaq recurses, and each byte can add a nesting level.
const STACK_PER_BYTE: usize = 32 << 10;

pub(super) struct CompiledFilter {
    pub(super) filter: Filter<Metered>,
    /// The [`VARIABLES`] that the filter uses, in binding order.
    pub(super) variables: Vec<&'static str>,
    pub(super) reach: FieldAccess,
}

pub(super) fn compile(text: &str, is_condition: bool) -> Result<CompiledFilter, String> {
    if text.len() > MAX_FILTER_BYTES {
        return Err(format!(
            "a filter is limited to {MAX_FILTER_BYTES} bytes, but this one has {}",
            text.len()
        ));
    }
    // Compile on a thread whose stack grows with the length of the filter.
    std::thread::scope(|scope| {
        let thread =
            std::thread::Builder::new().stack_size((4 << 20) + STACK_PER_BYTE * text.len());
        let compiling = thread.spawn_scoped(scope, || compile_on_current_stack(text, is_condition));
        let compiling = compiling.map_err(|error| format!("cannot start a thread: {error}"))?;
        compiling
            .join()
            .unwrap_or_else(|_| Err("jaq cannot compile this filter; try rewriting it".to_owned()))
    })
}

fn compile_on_current_stack(text: &str, is_condition: bool) -> Result<CompiledFilter, String> {
    const NO_MODULES: &str = "a filter cannot import modules or files";

    let arena = Arena::default();
    let definitions: Vec<Def<&str>> = library::definitions();
    let modules = Loader::new(definitions)
        .load(
            &arena,
            File {
                code: text,
                path: (),
            },
        )
        .map_err(|errors| {
            let first = match errors.first() {
                Some((_, load::Error::Lex(errors))) => {
                    errors.first().map(|(expected, rest)| match expected {
                        load::lex::Expect::Token => {
                            unexpected_token_message(text, rest, "unexpected character")
                        }
                        _ => unexpected_token_message(
                            text,
                            rest,
                            &format!("{} expected", expected.as_str()),
                        ),
                    })
                }
                Some((_, load::Error::Parse(errors))) => {
                    errors.first().map(|(expected, found)| match expected {
                        Expect::Nothing => {
                            unexpected_token_message(text, found, "operator expected")
                        }
                        Expect::Term => unexpected_token_message(text, found, "value expected"),
                        Expect::Just(word) => {
                            unexpected_token_message(text, found, &format!("'{word}' expected"))
                        }
                        _ => unexpected_token_message(
                            text,
                            found,
                            &format!("{} expected", expected.as_str()),
                        ),
                    })
                }
                _ => None,
            };

            first.unwrap_or_else(|| NO_MODULES.to_owned())
        })?;

    let syntax = load::parse(text, |parser| parser.term()).ok_or(NO_MODULES)?;
    if is_condition && is_mistaken_assignment(&syntax) {
        return Err("= sets a field, so every record would match; compare with ==".to_owned());
    }

    let terms = all_terms(&syntax);
    terms.iter().try_for_each(|term| check_stack(term))?;
    let is_used = |variable: &&str| {
        terms
            .iter()
            .any(|term| matches!(term, Term::Var(name) if name == variable))
    };
    let variables: Vec<&'static str> = VARIABLES.into_iter().filter(is_used).collect();
    let names: Vec<&str> = variables.clone();
    let functions: Vec<(&str, _, _)> = library::functions();

    let filter = Compiler::default()
        .with_funs(functions)
        .with_global_vars(names)
        .compile(modules)
        .map_err(|errors| {
            errors
                .iter()
                .flat_map(|(_, errors)| errors)
                .next()
                .map(|(name, kind)| undefined_name_message(text, name, kind))
                .unwrap_or_default()
        })?;

    Ok(CompiledFilter {
        filter,
        variables,
        reach: FieldAccess::analyze(&syntax),
    })
}

/// Returns whether the term uses `=` where `==` was probably intended.
fn is_mistaken_assignment(term: &Term<&str>) -> bool {
    match term {
        Term::BinOp(_, BinaryOp::Assign, _) => true,
        Term::BinOp(left, BinaryOp::And | BinaryOp::Or, right) => {
            is_mistaken_assignment(left) || is_mistaken_assignment(right)
        }
        Term::BinOp(_, BinaryOp::Pipe(_), right) => is_mistaken_assignment(right),
        _ => false,
    }
}

/// Rejects terms on which jaq recurses without evaluating, which the stack meter would miss.
fn check_stack(term: &Term<&str>) -> Result<(), String> {
    match term {
        Term::Path(_, path) if path.0.len() > MAX_DEPTH => {
            Err(format!("a path is limited to {MAX_DEPTH} parts"))
        }
        Term::Call(_, arguments) if arguments.len() > MAX_DEPTH => {
            Err(format!("a call is limited to {MAX_DEPTH} arguments"))
        }
        // Each call would capture the previous call's filter, and jaq drops that chain recursively.
        Term::Def(definitions, _) => {
            for Def { name, args, body } in definitions {
                let is_own_call = |term: &&Term<&str>| {
                    matches!(
                        term,
                        Term::Call(called, given) if called == name && given.len() == args.len()
                    )
                };
                if args.iter().any(|argument| !argument.starts_with('$'))
                    && all_terms(body).iter().any(is_own_call)
                {
                    return Err(format!(
                        "{name} takes a filter, so it cannot call itself; recurse in an inner def, \
                         or take $variables"
                    ));
                }
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Returns the suffix of `text` that starts at its subslice `part`, or "" if it is not one.
fn suffix_starting_at<'a>(text: &'a str, part: &str) -> &'a str {
    part.as_ptr()
        .addr()
        .checked_sub(text.as_ptr().addr())
        .and_then(|at| text.get(at..))
        .unwrap_or_default()
}

fn describe_position(text: &str, rest: &str) -> String {
    if rest.is_empty() {
        return "at the end".to_owned();
    }
    let shown: String = rest.chars().take(20).collect();
    let more = if shown.len() < rest.len() { "…" } else { "" };
    format!(
        "at character {} ({shown}{more})",
        text[..text.len() - rest.len()].chars().count() + 1
    )
}

fn unexpected_token_message(text: &str, part: &str, problem: &str) -> String {
    let rest = suffix_starting_at(text, part);
    let advice = match rest.chars().next() {
        Some('&') => "; write and",
        Some('|') => "; write or",
        Some('!') => "; write != or | not",
        Some('\'' | '“' | '‘' | '„') => "; use double quotes for strings",
        _ => "",
    };
    format!("{problem} {}{advice}", describe_position(text, rest))
}

fn undefined_name_message(text: &str, name: &str, kind: &Undefined) -> String {
    let advice = match kind {
        Undefined::Var => format!(
            "; use . for the value, or one of {}",
            join_names(VARIABLES, "and")
        ),
        Undefined::Filter(count) => {
            let definitions = library::definitions();
            let functions = library::functions();
            let known = definitions
                .iter()
                .map(|definition| definition.name)
                .chain(functions.iter().map(|function| function.0));

            match suggest::closest(name, known) {
                Some(near) if near == name => {
                    format!("; it does not take {count} arguments, which are separated by ;")
                }
                Some(near) if *count > 0 || name.starts_with('@') => {
                    format!("; did you mean {near}?")
                }
                Some(near) => {
                    format!("; did you mean {near}, the field .{name} or the string \"{name}\"?")
                }
                None if *count == 0 && !name.starts_with('@') => {
                    format!("; did you mean the field .{name} or the string \"{name}\"?")
                }
                None => String::new(),
            }
        }
        _ => String::new(),
    };

    format!(
        "unknown {} {}{advice}",
        kind.as_str(),
        describe_position(text, suffix_starting_at(text, name))
    )
}
