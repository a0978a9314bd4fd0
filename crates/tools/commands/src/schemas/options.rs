//! The actions of `ottla schemas`, with their operands and flags.

use clap::{Arg, Command, ValueHint};
use ottla_cli::args::{self, Options, file, flag, value};
use ottla_cli::exit::Usage;
use ottla_cli::schema_registry;
use ottla_schema::compatibility::Level;
use ottla_serdes_core::Version;
use ottla_wire::common::suggest;

pub(crate) struct Action {
    pub(crate) name: &'static str,
    about: &'static str,
    /// The positional argument names. Bracketed names are optional.
    pub(crate) operands: &'static [&'static str],
    flags: &'static [&'static str],
}

pub(crate) const ACTIONS: &[Action] = &[
    Action {
        name: "list",
        about: "List subjects or versions (the default)",
        operands: &["[SUBJECT]"],
        flags: &["prefix", "deleted"],
    },
    Action {
        name: "show",
        about: "Print a schema",
        operands: &["[SUBJECT]", "[VERSION]"],
        flags: &["id", "deleted"],
    },
    Action {
        name: "register",
        about: "Register a schema",
        operands: &["FILE"],
        flags: &[
            "subject",
            "format",
            "include",
            "reference",
            "normalize",
            "strict",
            "dry-run",
        ],
    },
    Action {
        name: "check",
        about: "Check a schema for compatibility",
        operands: &["FILE"],
        flags: &[
            "subject",
            "format",
            "include",
            "reference",
            "normalize",
            "against",
            "against-include",
            "level",
            "strict",
            "allow-new",
        ],
    },
    Action {
        name: "diff",
        about: "Compare two versions or files",
        operands: &["SUBJECT", "[VERSION|FILE]", "[VERSION|FILE]"],
        flags: &["format", "include", "reference", "deleted"],
    },
    Action {
        name: "delete",
        about: "Delete a subject or a version",
        operands: &["SUBJECT", "[VERSION]"],
        flags: &["permanent", "dry-run"],
    },
    Action {
        name: "config",
        about: "Show or set the compatibility level",
        operands: &["[SUBJECT]"],
        flags: &["level", "reset", "global", "allow-new"],
    },
    Action {
        name: "mode",
        about: "Show or set the mode",
        operands: &["[SUBJECT]"],
        flags: &["set", "reset", "global", "allow-new", "force"],
    },
    Action {
        name: "migrate",
        about: "Import another registry, with its ids and versions",
        operands: &["URL|FILE"],
        flags: &["source-config", "force", "dry-run"],
    },
];

const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

pub(crate) fn command() -> Command {
    let usages: Vec<String> = ACTIONS
        .iter()
        .map(|action| {
            format!(
                "ottla schemas {} {}",
                action.name,
                action.operands.join(" ")
            )
        })
        .collect();

    let commands: String = ACTIONS
        .iter()
        .map(|action| {
            format!(
                "\n  {} {}  {}",
                action.name,
                action.operands.join(" "),
                action.about
            )
        })
        .collect();

    let command = args::command("schemas", "Manage schemas in a Schema Registry")
        .override_usage(usages.join("\n       "))
        .arg(
            Arg::new("schemas-action")
                .value_name("ACTION")
                .help("Command to run [default: list]"),
        )
        .next_help_heading("List and show")
        .args([
            value("prefix", "TEXT", "List only subjects with this prefix"),
            value("id", "ID|GUID", "Show the schema with this ID"),
            flag("deleted", "Include soft-deleted subjects and versions"),
        ])
        .next_help_heading("Register and check")
        .args([
            value("subject", "SUBJECT", "Subject name, such as orders-value"),
            value(
                "format",
                "FORMAT",
                "Schema format [default: detected from the file]",
            )
            .value_parser(["avro", "protobuf", "json"])
            .ignore_case(true),
            value(
                "include",
                "DIR",
                "Additional directory to search for imports. May be repeated",
            )
            .value_hint(ValueHint::DirPath),
            value(
                "reference",
                "NAME=SUBJECT[@VERSION]",
                "Resolve an import from the registry instead of a file. May be repeated",
            ),
            flag("normalize", "Normalize the schema in the registry"),
            file(
                "against",
                "Check against a local file instead of the registry. May be repeated, oldest first",
            ),
            value(
                "against-include",
                "DIR",
                "Import directory for the --against file [default: --include, relative to that \
                 file's tree]",
            )
            .value_hint(ValueHint::DirPath),
            value("level", "LEVEL", "Compatibility level to check or set")
                .value_parser(Level::ALL.map(Level::name))
                .ignore_case(true),
            flag(
                "strict",
                "Fail on warnings about compatible but harmful changes",
            ),
            flag("allow-new", "Accept a subject that does not exist yet"),
        ])
        .next_help_heading("Changes")
        .args([
            flag("dry-run", "Preview the changes without applying them"),
            flag(
                "permanent",
                "Permanently delete soft-deleted schemas. Records that use them become unreadable",
            ),
            value("set", "MODE", "Set the mode")
                .value_parser(MODES)
                .ignore_case(true),
            flag("force", "Set IMPORT mode or migrate even if schemas exist"),
            file(
                "source-config",
                "Properties file with the credentials and TLS settings of the registry to migrate",
            ),
            flag("reset", "Remove the subject's config or mode override"),
            flag("global", "Change the config or mode of the whole registry"),
        ])
        .next_help_heading("Connection")
        .args(schema_registry::args())
        .args([
            file(
                "command-config",
                "Properties file with schema.registry.url, credentials and TLS settings",
            ),
            args::wait_limit("Request timeout"),
        ])
        .after_help(format!(
            "Commands:{commands}\n\n\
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
             ottla schemas mode --global --set READONLY\n  \
             ottla schemas migrate https://old-registry:8081 --source-config old.properties"
        ));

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
            hint.unwrap_or_else(|| format!("choose {}", args::join_names(names(), "or")))
        )));
    };

    let operands: Vec<&str> = words.collect();
    let subject = if action.flags.contains(&"subject") {
        " --subject SUBJECT"
    } else {
        ""
    };
    let usage = format!(
        "ottla schemas {} {}{subject}",
        action.name,
        action.operands.join(" ")
    );
    if let Some(extra) = operands.get(action.operands.len()) {
        return Err(Usage(format!("unexpected argument '{extra}': {usage}")));
    }

    if let Some(missing) = action
        .operands
        .get(operands.len())
        .filter(|operand| !operand.starts_with('['))
    {
        return Err(Usage(format!("{missing} is missing: {usage}")));
    }

    let mut flags = ACTIONS.iter().flat_map(|action| action.flags);
    if let Some(flag) = flags.find(|flag| options.has(flag) && !action.flags.contains(flag)) {
        return Err(Usage(format!(
            "{} does not take --{flag}: {usage}",
            action.name
        )));
    }

    Ok((action.name, operands))
}

/// Returns a usage hint if a level or mode was passed to `config` or `mode` without its flag.
pub(super) fn misplaced_setting(words: &[String]) -> Option<Usage> {
    let words: Vec<&str> = words.iter().flat_map(|word| word.splitn(2, '=')).collect();
    let typed_action = words
        .iter()
        .copied()
        .find(|word| ACTIONS.iter().any(|action| action.name == *word));
    let typed_action = typed_action.filter(|action| matches!(*action, "config" | "mode"))?;

    let (previous_word, (what, action, flag, setting)) =
        words.windows(2).rev().find_map(|pair| {
            let level =
                Level::from_name(pair[1]).map(|level| ("level", "config", "--level", level.name()));
            let mode = MODES
                .into_iter()
                .find(|mode| mode.eq_ignore_ascii_case(pair[1]))
                .map(|mode| ("mode", "mode", "--set", mode));
            Some((pair[0], level.or(mode)?))
        })?;

    // The flag may be abbreviated, but `--` alone does not count.
    let follows_its_flag =
        typed_action == action && previous_word.len() > 2 && flag.starts_with(previous_word);
    let target = if words.contains(&"--global") {
        "--global"
    } else {
        "SUBJECT"
    };
    (!follows_its_flag).then(|| {
        Usage(format!(
            "{setting} is a {what}; set it with 'ottla schemas {action} {target} {flag} {setting}'"
        ))
    })
}

pub(super) fn level(options: &Options) -> Result<Option<Level>, Usage> {
    Ok(options.value("level")?.and_then(Level::from_name))
}

pub(super) fn version(word: &str) -> Result<Version, Usage> {
    match word.parse() {
        Ok(number @ 1..) => Ok(Version::Number(number)),
        _ if word == "latest" => Ok(Version::Latest),
        _ => Err(Usage(format!(
            "a version must be a positive number or 'latest', not '{word}'"
        ))),
    }
}
