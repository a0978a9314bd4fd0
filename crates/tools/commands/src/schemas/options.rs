//! The actions of `ottla schemas`, with their operands and flags, and their parser.

use std::path::PathBuf;

use clap::{Arg, Command, ValueHint};
use ottla_cli::args::{self, Options, file, flag, value};
use ottla_cli::exit::Usage;
use ottla_cli::schema_registry;
use ottla_schema::SchemaType;
use ottla_schema::compatibility::Level;
use ottla_schema::identity::Guid;
use ottla_schema::names::{DEFAULT_CONTEXT, context_of, has_context, normalize, without_context};
use ottla_serdes_core::SchemaId;
use ottla_serdes_core::Version;
use ottla_wire::common::suggest;

use super::check::Proposal;
use super::diff::Side;
use super::file::FileSettings;
use super::settings::Change;
use super::{against, check, delete, diff, list, migrate, settings, show};

pub(crate) struct Action {
    pub(crate) name: &'static str,
    about: &'static str,
    /// The positional argument names. Bracketed names are optional.
    pub(crate) operands: &'static [&'static str],
    flags: &'static [&'static str],
}

impl Action {
    fn usage(&self) -> String {
        format!("ottla schemas {} {}", self.name, self.operands.join(" "))
    }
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
    let usages = Vec::from_iter(ACTIONS.iter().map(Action::usage));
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
             ottla schemas list --prefix orders\n  \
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

    let actions = ACTIONS
        .iter()
        .map(|action| (action.name, action.flags.to_vec()));
    args::with_subcommands(
        args::with_general_args(command),
        &Vec::from_iter(actions),
        &[],
    )
}

pub(super) enum Request {
    /// A check against local files, which needs no registry.
    Against(against::Request),
    Registry(RegistryAction),
}

pub(super) enum RegistryAction {
    List {
        scope: list::Scope,
        includes_deleted: bool,
    },
    Show {
        wanted: show::Wanted,
        includes_deleted: bool,
    },
    Register {
        proposal: Proposal,
        is_dry_run: bool,
    },
    Check(check::Request),
    Diff(diff::Request),
    Delete(delete::Request),
    Config {
        request: settings::Request<Level>,
        is_confirmed: bool,
    },
    Mode {
        request: settings::Request<String>,
        is_forced: bool,
    },
    Migrate(migrate::Request),
}

/// The flags that only a check against a registry takes, besides those of the registry's client.
const SUBJECT_CHECK_FLAGS: [&str; 6] = [
    "subject",
    "reference",
    "normalize",
    "allow-new",
    "profile",
    "command-config",
];

pub(super) fn parse(options: &Options) -> Result<Request, Usage> {
    let (action, operands) =
        action(options).map_err(|mistake| misplaced_setting(options.typed()).unwrap_or(mistake))?;
    options.require_used_with("against-include", &["against"])?;
    options.conflict("against", &SUBJECT_CHECK_FLAGS)?;
    options.conflict("against", &schema_registry::FLAGS)?;
    options.conflict("level", &["reset"])?;
    options.conflict("set", &["reset"])?;

    let first = operands.first().map(ToString::to_string);
    let second = operands.get(1).copied();
    // `action` has checked that the required operands are there.
    let required = first.clone().unwrap_or_default();

    let includes_deleted = options.has("deleted");
    let is_dry_run = options.has("dry-run");
    let is_strict = options.has("strict");
    let is_forced = options.has("force");
    let is_confirmed = options.has("yes");
    let allows_new = options.has("allow-new");
    let level = options.value("level")?.and_then(Level::from_name);

    let directories = |flag| {
        options
            .values(flag)
            .into_iter()
            .map(PathBuf::from)
            .collect()
    };
    let files = FileSettings {
        format: options
            .value("format")?
            .and_then(|name| SchemaType::from_name(&name.to_ascii_uppercase())),
        include: directories("include"),
        references: options
            .values("reference")
            .into_iter()
            .map(reference)
            .collect::<Result<_, _>>()?,
    };

    if options.has("against") {
        return Ok(Request::Against(against::Request {
            path: required,
            old_paths: options
                .values("against")
                .into_iter()
                .map(str::to_owned)
                .collect(),
            files,
            old_include: directories("against-include"),
            level: level.unwrap_or_default(),
            is_strict,
        }));
    }

    let subject = options.value("subject")?.unwrap_or_default();
    let proposal = |files| Proposal {
        path: required.clone(),
        subject: subject.to_owned(),
        files,
        normalizes: options.has("normalize"),
        is_strict,
    };

    Ok(Request::Registry(match action {
        "show" => RegistryAction::Show {
            wanted: wanted_schema(first, second, options.value("id")?)?,
            includes_deleted,
        },
        "register" => {
            options.require("subject")?;
            RegistryAction::Register {
                proposal: proposal(files),
                is_dry_run,
            }
        }
        "check" if subject.trim().is_empty() => {
            return Err(Usage::new(
                "check needs --subject SUBJECT, or --against FILE",
            ));
        }
        "check" => RegistryAction::Check(check::Request {
            proposal: proposal(files),
            level,
            allows_new,
        }),
        "diff" => RegistryAction::Diff(diff::Request {
            subject: required,
            sides: diff_sides(&operands[1..])?,
            files,
            includes_deleted,
        }),
        "delete" => {
            let version = second.map(version).transpose()?;
            let is_permanent = options.has("permanent");
            if is_permanent && version == Some(Version::Latest) {
                return Err(Usage::new("--permanent needs a version number"));
            }
            RegistryAction::Delete(delete::Request {
                subject: required,
                version,
                is_permanent,
                is_dry_run,
                is_confirmed,
            })
        }
        "config" => RegistryAction::Config {
            request: setting_request(options, first, "level", level)?,
            is_confirmed,
        },
        "mode" => {
            let mode = options.value("set")?.map(str::to_ascii_uppercase);
            let imports = mode.as_deref() == Some("IMPORT");
            let request = setting_request(options, first, "set", mode)?;
            if is_forced && !imports {
                return Err(Usage::new("--force works only with --set IMPORT"));
            }
            RegistryAction::Mode { request, is_forced }
        }
        "migrate" => RegistryAction::Migrate(migrate::Request {
            origin: required,
            config_file: options.value("source-config")?.map(str::to_owned),
            is_forced,
            is_dry_run,
        }),
        _ => {
            let scope = match (first, options.value("prefix")?) {
                (Some(_), Some(_)) => {
                    return Err(Usage::new("specify a subject or --prefix, not both"));
                }
                (Some(subject), None) => list::Scope::VersionsOf(subject),
                (None, prefix) => list::Scope::Subjects(prefix.map(str::to_owned)),
            };
            RegistryAction::List {
                scope,
                includes_deleted,
            }
        }
    }))
}

fn wanted_schema(
    subject: Option<String>,
    number: Option<&str>,
    id: Option<&str>,
) -> Result<show::Wanted, Usage> {
    match (id, subject) {
        (Some(_), _) if number.is_some() => Err(Usage::new("specify a version or --id, not both")),
        (Some(word), subject) => {
            let id = word
                .parse()
                .ok()
                .map(SchemaId::Id)
                .or_else(|| Guid::parse(word).map(SchemaId::Guid))
                .ok_or_else(|| Usage(format!("--id takes a number or a GUID, not '{word}'")))?;
            Ok(show::Wanted::Id {
                id,
                text: word.to_owned(),
                subject,
            })
        }
        (None, Some(subject)) => Ok(show::Wanted::Version(
            subject,
            version(number.unwrap_or("latest"))?,
        )),
        (None, None) => Err(Usage::new("show needs a SUBJECT or --id")),
    }
}

/// Returns the old and the new side. A single word is compared with the latest version.
fn diff_sides(words: &[&str]) -> Result<Option<(Side, Side)>, Usage> {
    let side = |word: &str| {
        if word == "latest" || word.bytes().all(|byte| byte.is_ascii_digit()) {
            version(word).map(Side::Version)
        } else {
            Ok(Side::File(word.to_owned()))
        }
    };

    let latest = Side::Version(Version::Latest);
    Ok(match *words {
        [old, new] => Some((side(old)?, side(new)?)),
        [word] => Some(match side(word)? {
            old @ Side::Version(_) => (old, latest),
            new @ Side::File(_) => (latest, new),
        }),
        _ => None,
    })
}

/// Builds the request of `config` or `mode`. `setter` is the flag that supplies the `new` value.
fn setting_request<T>(
    options: &Options,
    subject: Option<String>,
    setter: &str,
    new: Option<T>,
) -> Result<settings::Request<T>, Usage> {
    let is_global = options.has("global");
    let change = new
        .map(Change::Set)
        .or(options.has("reset").then_some(Change::Reset));

    match (&subject, &change) {
        (Some(_), _) if is_global => Err(Usage::new("specify a subject or --global, not both")),
        (Some(name), _) if normalize(name).is_empty() => Err(Usage(format!(
            "'{name}' is not a subject or a context; use --global for the whole registry"
        ))),
        // Registries strip the first context prefix on updates, but not on listings.
        (Some(name), _)
            if context_of(name) == DEFAULT_CONTEXT && has_context(without_context(name)) =>
        {
            Err(Usage(format!(
                "'{name}' contains two contexts; remove the first"
            )))
        }
        (None, Some(Change::Reset)) => Err(Usage::new("--reset needs a SUBJECT")),
        (None, Some(Change::Set(_))) if !is_global => Err(Usage(format!(
            "--{setter} needs a SUBJECT, or --global for the whole registry"
        ))),
        _ => Ok(settings::Request {
            subject,
            change,
            allows_new: options.has("allow-new"),
        }),
    }
}

/// Returns the action and its operands, after checking their number and the flags.
fn action(options: &Options) -> Result<(&'static str, Vec<&str>), Usage> {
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
    let usage = action.usage() + subject;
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

    let follows_its_flag = typed_action == action && previous_word == flag;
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

fn version(word: &str) -> Result<Version, Usage> {
    match word.parse() {
        Ok(number @ 1..) => Ok(Version::Number(number)),
        _ if word == "latest" => Ok(Version::Latest),
        _ => Err(Usage(format!(
            "a version must be a positive number or 'latest', not '{word}'"
        ))),
    }
}

/// Returns the name, the subject and the version of a `--reference`.
fn reference(text: &str) -> Result<(String, String, Version), Usage> {
    let (name, target) = text.split_once('=').ok_or_else(|| {
        Usage(format!(
            "--reference takes NAME=SUBJECT[@VERSION], not '{text}'"
        ))
    })?;
    let versioned = target
        .rsplit_once('@')
        .and_then(|(target, version)| Some((target, self::version(version).ok()?)));
    let (target, version) = versioned.unwrap_or((target, Version::Latest));
    Ok((name.to_owned(), target.to_owned(), version))
}
