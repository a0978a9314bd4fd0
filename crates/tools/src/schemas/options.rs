//! The actions of `ottla schemas`, with their operands and flags.

use clap::{Arg, Command, ValueHint};
use ottla_cli::schema_registry;
use ottla_schema::compatibility::Level;
use ottla_serdes::internal::Version;

use crate::args::{self, Options, file, flag, value};
use crate::exit::Usage;
use crate::suggest;

pub(crate) struct Action {
    pub(crate) name: &'static str,
    /// Those in brackets are optional.
    pub(crate) operands: &'static [&'static str],
    flags: &'static [&'static str],
}

pub(crate) const ACTIONS: &[Action] = &[
    Action { name: "list", operands: &["[SUBJECT]"], flags: &["prefix", "deleted"] },
    Action { name: "show", operands: &["[SUBJECT]", "[VERSION]"], flags: &["id", "deleted"] },
    Action {
        name: "register",
        operands: &["FILE"],
        flags: &["subject", "format", "include", "reference", "normalize", "strict", "dry-run"],
    },
    Action {
        name: "check",
        operands: &["FILE"],
        flags: &["subject", "format", "include", "reference", "normalize", "against", "against-include", "level", "strict", "allow-new"],
    },
    Action {
        name: "diff",
        operands: &["SUBJECT", "[VERSION|FILE]", "[VERSION|FILE]"],
        flags: &["format", "include", "reference", "deleted"],
    },
    Action { name: "delete", operands: &["SUBJECT", "[VERSION]"], flags: &["permanent", "dry-run"] },
    Action { name: "config", operands: &["[SUBJECT]"], flags: &["level", "reset", "global", "allow-new"] },
    Action { name: "mode", operands: &["[SUBJECT]"], flags: &["set", "reset", "global", "allow-new", "force"] },
];

const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

pub(crate) fn command() -> Command {
    let usages: Vec<String> = ACTIONS.iter().map(|action| format!("ottla schemas {} {}", action.name, action.operands.join(" "))).collect();
    let command = args::command("schemas", "List, show, register, compare, check and delete schemas")
        .override_usage(usages.join("\n       "))
        .arg(Arg::new("schemas-action").value_name("ACTION").help("What to do [default: list]"))
        .next_help_heading("To read")
        .args([
            value("prefix", "TEXT", "List only the subjects that begin with this"),
            value("id", "ID|GUID", "Show the schema with this id, as records name it"),
            flag("deleted", "Include what was soft deleted"),
        ])
        .next_help_heading("For a file")
        .args([
            value("subject", "SUBJECT", "The subject of the file, such as orders-value for the values of the topic orders"),
            value("format", "FORMAT", "The format of the file [default: by its extension or its text]")
                .value_parser(["avro", "protobuf", "json"])
                .ignore_case(true),
            value("include", "DIR", "A folder with files that it imports, besides its own; may be repeated").value_hint(ValueHint::DirPath),
            value("reference", "NAME=SUBJECT[@VERSION]", "Take this import from the registry, and not from a file; may be repeated"),
            flag("normalize", "Let the registry normalize the schema"),
            file("against", "Check against this earlier file, without a registry; may be repeated, the oldest first"),
            value("against-include", "DIR", "A folder with the imports of the earlier file [default: as --include, in its own tree]")
                .value_hint(ValueHint::DirPath),
            value("level", "LEVEL", "The level of compatibility that check demands, or that config sets")
                .value_parser(Level::ALL.map(Level::name))
                .ignore_case(true),
            flag("strict", "Fail on warnings of changes that are compatible but harm records"),
            flag("allow-new", "Accept a subject that does not exist yet"),
        ])
        .next_help_heading("To change")
        .args([
            flag("dry-run", "Only say what register or delete would do"),
            flag("permanent", "Destroy what was soft deleted; records with its ids become unreadable"),
            value("set", "MODE", "Set the mode").value_parser(MODES).ignore_case(true),
            flag("force", "Set the mode IMPORT although there are schemas"),
            flag("reset", "Remove the subject's own config or mode, so that it inherits again"),
            flag("global", "Change the config or mode of the whole registry"),
        ])
        .next_help_heading("Connection")
        .args(schema_registry::args())
        .args([
            file("command-config", "Properties file with schema.registry.url, the login and TLS"),
            args::wait_limit("The most time to wait for each call to the registry"),
        ])
        .after_help(
            "Where nothing names a registry, the tool asks http://localhost:8081.\n\n\
             Exit codes of check:\n  \
             0  Compatible\n  \
             1  Incompatible, or warnings with --strict\n  \
             2  A mistake in the arguments\n  \
             3  The registry has not confirmed it, or takes no schemas now\n  \
             4  The file is not a valid schema\n  \
             5  The subject does not exist\n\n\
             Examples:\n  \
             ottla schemas\n  \
             ottla schemas show orders-value 2\n  \
             ottla schemas show --id 17\n  \
             ottla schemas register order.avsc --subject orders-value\n  \
             ottla schemas check order.avsc --subject orders-value\n  \
             ottla schemas check order.proto --against released/order.proto --level FULL\n  \
             ottla schemas diff orders-value 1 2\n  \
             ottla schemas delete orders-value 1 --dry-run\n  \
             ottla schemas config orders-value --level FULL_TRANSITIVE\n  \
             ottla schemas mode --global --set READONLY",
        );
    args::with_general_args(command)
}

/// Returns the action and its operands, after checking their number and the flags.
pub(super) fn action(options: &Options) -> Result<(&'static str, Vec<&str>), Usage> {
    let mut words = options.stray().iter().map(String::as_str);
    let typed = words.next().unwrap_or("list");
    let names = || ACTIONS.iter().map(|action| action.name);
    let Some(action) = ACTIONS.iter().find(|action| action.name == typed) else {
        let hint = suggest::closest(typed, names()).map(|near| format!("did you mean '{near}'?"));
        return Err(Usage(format!(
            "unknown action '{typed}'; {}",
            hint.unwrap_or_else(|| format!("choose {}", args::listed(names(), "or")))
        )));
    };
    let operands: Vec<&str> = words.collect();
    let subject = if action.flags.contains(&"subject") { " --subject SUBJECT" } else { "" };
    let usage = format!("ottla schemas {} {}{subject}", action.name, action.operands.join(" "));
    if let Some(extra) = operands.get(action.operands.len()) {
        return Err(Usage(format!("unexpected argument '{extra}': {usage}")));
    }
    if let Some(missing) = action.operands.get(operands.len()).filter(|operand| !operand.starts_with('[')) {
        return Err(Usage(format!("{missing} is missing: {usage}")));
    }
    let mut flags = ACTIONS.iter().flat_map(|action| action.flags);
    if let Some(flag) = flags.find(|flag| options.has(flag) && !action.flags.contains(flag)) {
        return Err(Usage(format!("{} does not take --{flag}: {usage}", action.name)));
    }
    Ok((action.name, operands))
}

/// Says what to type if `config` or `mode` has got a level or a mode in the wrong way.
pub(super) fn misplaced_setting(words: &[String]) -> Option<Usage> {
    let words: Vec<&str> = words.iter().flat_map(|word| word.splitn(2, '=')).collect();
    let typed = words.iter().copied().find(|word| ACTIONS.iter().any(|action| action.name == *word));
    let typed = typed.filter(|action| matches!(*action, "config" | "mode"))?;
    let (before, (what, action, flag, setting)) = words.windows(2).rev().find_map(|pair| {
        let level = Level::from_name(pair[1]).map(|level| ("level", "config", "--level", level.name()));
        let mode = MODES.into_iter().find(|mode| mode.eq_ignore_ascii_case(pair[1])).map(|mode| ("mode", "mode", "--set", mode));
        Some((pair[0], level.or(mode)?))
    })?;
    let is_right = typed == action && before.len() > 2 && flag.starts_with(before);
    let target = if words.contains(&"--global") { "--global" } else { "SUBJECT" };
    (!is_right).then(|| Usage(format!("{setting} is a {what}; set it with 'ottla schemas {action} {target} {flag} {setting}'")))
}

pub(super) fn level(options: &Options) -> Result<Option<Level>, Usage> {
    Ok(options.value("level")?.and_then(Level::from_name))
}

pub(super) fn version(word: &str) -> Result<Version, Usage> {
    match word.parse() {
        Ok(number @ 1..) => Ok(Version::Number(number)),
        _ if word == "latest" => Ok(Version::Latest),
        _ => Err(Usage(format!("a version is a number from 1 or 'latest', not '{word}'"))),
    }
}
