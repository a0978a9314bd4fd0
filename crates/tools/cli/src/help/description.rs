//! Describes a command as JSON for `ottla help --output json`, from the definitions of its help.

use clap::{Arg, Command};
use serde_json::{Map, Value, json};

use super::page::Page;

/// Describes a command with its subcommands. `program` is the command as users type it, and
/// `applies` says whether it takes a flag.
pub fn describe(command: &Command, program: &str, applies: &dyn Fn(&Arg) -> bool) -> Value {
    let page = Page::new(command, program);
    let subcommands = command.get_subcommands().map(|subcommand| {
        let name = subcommand.get_name();
        let own_page = Page::of_subcommand(command, program, name);

        let operands = own_page.operands.iter().map(|usage| {
            json!({
                "name": usage.trim_matches(['[', ']', '.']),
                "description": null,
                "repeatable": usage.contains("..."),
                "choices": if usage.starts_with(char::is_lowercase) {
                    Vec::from_iter(usage.split('|'))
                } else {
                    Vec::new()
                },
            })
        });
        let operands = operands.collect();

        let program = format!("{program} {name}");
        entry(subcommand, &program, &own_page, operands, applies)
    });

    let operands = command.get_positionals().map(|arg| {
        json!({
            "name": value_name(arg),
            "description": help_text(arg),
            "repeatable": arg.get_num_args().is_some_and(|range| range.max_values() > 1),
            "choices": choices(arg),
        })
    });

    let mut described = entry(command, program, &page, operands.collect(), applies);
    described["subcommands"] = subcommands.collect();
    described
}

fn entry(
    command: &Command,
    program: &str,
    page: &Page,
    operands: Vec<Value>,
    applies: &dyn Fn(&Arg) -> bool,
) -> Value {
    let flags = command
        .get_arguments()
        .filter(|arg| arg.get_long().is_some() && applies(arg))
        .map(flag);
    let exit_codes = page
        .exit_codes
        .iter()
        .map(|(code, meaning)| (code.to_string(), json!(meaning)));

    json!({
        "name": program.rsplit(' ').next(),
        "command": program,
        "kafkaName": null,
        "summary": page.about,
        "usage": page.usages,
        "description": page.description.join("\n\n"),
        "operands": operands,
        "flags": Vec::from_iter(flags),
        "exitCodes": Map::from_iter(exit_codes),
        "examples": page.examples,
        "subcommands": [],
    })
}

fn flag(arg: &Arg) -> Value {
    let takes_value = arg.get_action().takes_values();
    let is_value_optional = arg
        .get_num_args()
        .is_some_and(|range| range.min_values() == 0);

    // The parser reads `-o` before a format in every command.
    let is_output = arg.get_long() == Some("output");
    let letter = arg.get_short().or(is_output.then_some('o'));

    json!({
        "name": arg.get_long().map(|long| format!("--{long}")),
        "short": letter.map(|letter| format!("-{letter}")),
        "value": takes_value.then(|| value_name(arg)),
        "valueIsOptional": takes_value && is_value_optional,
        "choices": choices(arg),
        "description": help_text(arg),
        "hidden": arg.is_hide_set(),
    })
}

fn value_name(arg: &Arg) -> String {
    let name = arg.get_value_names().and_then(|names| names.first());
    name.map_or_else(|| arg.get_id().as_str().to_uppercase(), ToString::to_string)
}

fn help_text(arg: &Arg) -> Option<String> {
    let help = arg.get_long_help().or(arg.get_help());
    help.map(ToString::to_string)
}

fn choices(arg: &Arg) -> Vec<String> {
    let values = arg.get_possible_values();
    Vec::from_iter(values.iter().map(|value| value.get_name().to_owned()))
}
