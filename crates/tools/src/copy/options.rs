//! Defines the arguments of `ottla copy`, and checks which of them can be combined.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Arg, Command, ValueHint};

use crate::args::{self, Options, connection_args, file, flag, value};
use crate::common::topic_name;
use crate::exit::Usage;
use crate::units;

pub(crate) fn command() -> Command {
    let command = args::command("copy", "Copy a topic to another topic, cluster or file, or a group's offsets")
        .args([
            Arg::new("source").value_name("TOPIC").help("The topic to copy. With --from-file: the topic to fill"),
            Arg::new("target").value_name("NEW_TOPIC").help("The name of the copy [default: the same, in another cluster]"),
            file("to-file", "Copy the topic into this file"),
            file("from-file", "Copy from a file that --to-file has written"),
            flag("dry-run", "Only show the plan"),
        ])
        .args(connection_args())
        .next_help_heading("Another cluster as the target")
        .args([
            value("to-profile", "NAME", "The cluster of this name (see 'ottla profile')"),
            value("to-bootstrap-server", "HOST:PORT,...", "Its brokers").value_hint(ValueHint::Other),
            file("to-command-config", "Properties file with its client settings"),
        ])
        .next_help_heading("A new topic")
        .args([
            value("config", "NAME=VALUE", "A config in place of the source's; may be repeated"),
            flag("no-configs", "Neither read nor copy the source's configs"),
            value("replication-factor", "N", "Its number of replicas [default: the source's, or the cluster's if more]"),
        ])
        .next_help_heading("Groups")
        .args([
            value("group", "GROUP", "Translate only this group's offsets; may be repeated"),
            flag("all-groups", "Translate the offsets of all groups [default, except within a cluster and after --append]"),
            flag("no-groups", "Translate no offsets"),
            value("from-group", "GROUP", "Copy no records, but this group's offsets (with TOPIC: only that topic's)"),
            value("to-group", "GROUP", "The group that gets them"),
        ])
        .next_help_heading("What is refused otherwise")
        .args([
            flag("append", "Add to a topic that has other records"),
            flag("overwrite", "Replace the file, whatever it holds"),
            flag("overwrite-offsets", "Replace offsets that a group has in the target"),
            flag("allow-cleanup", "Copy records that the target's retention or compaction will remove"),
            flag("allow-gaps", "Go on although the source has deleted records that were not copied yet"),
        ])
        .arg(
            value("journal-dir", "DIR", "Where a copy into a topic notes its progress [default: ~/.local/state/ottla/copy]")
                .value_hint(ValueHint::DirPath)
                .help_heading("General"),
        )
        .after_help(
            "After an interruption the same command goes on, and after success it copies what is new.\n\n\
             Examples:\n  \
             ottla copy orders orders-test\n  \
             ottla copy orders --profile prod --to-profile staging --dry-run\n  \
             ottla copy orders --to-file orders.ottla\n  \
             ottla copy --from-file orders.ottla\n  \
             ottla copy --from-group billing --to-group billing-v2",
        );
    args::with_general_args(command)
}

/// The flags that name another cluster.
pub(super) const OTHER_CLUSTER: [&str; 3] = ["to-profile", "to-bootstrap-server", "to-command-config"];
/// The flags that only a copy into a topic takes.
const INTO_TOPIC: [&str; 5] = ["config", "replication-factor", "append", "allow-cleanup", "journal-dir"];

/// What is copied, and where to.
pub(super) enum Route {
    Topics { source: String, target: String },
    ToFile { source: String, path: PathBuf },
    FromFile { path: PathBuf, target: Option<String> },
    Groups { source: String, target: String, topic: Option<String> },
}

impl Route {
    pub(super) fn read(options: &Options) -> Result<Route, Usage> {
        options.only_with("from-group", &["to-group"])?;
        options.only_with("to-group", &["from-group"])?;
        options.only_with("overwrite", &["to-file"])?;
        options.conflict("group", &["all-groups", "no-groups"])?;
        options.conflict("no-groups", &["all-groups", "overwrite-offsets"])?;
        for mode in ["to-file", "from-group"] {
            options.conflict(mode, &OTHER_CLUSTER)?;
            options.conflict(mode, &INTO_TOPIC)?;
        }
        options.conflict("to-file", &["from-file", "overwrite-offsets"])?;
        options.conflict("from-group", &["to-file", "from-file", "group", "all-groups", "no-groups", "no-configs", "allow-gaps"])?;
        let names = options.stray();
        let has_one_topic = ["to-file", "from-file", "from-group"].iter().any(|mode| options.has(mode));
        if let Some(extra) = names.get(if has_one_topic { 1 } else { 2 }) {
            return Err(Usage(format!("unexpected argument '{extra}'")));
        }
        for name in names {
            let hint = if name.contains('/') { "; a file needs --to-file or --from-file" } else { "" };
            topic_name::validate(name).map_err(|why| Usage(format!("{}{hint}", why.trim_end_matches('.'))))?;
            if topic_name::is_internal(name) {
                return Err(Usage(format!("'{name}' belongs to the brokers, and cannot be copied from or to")));
            }
        }
        let first = names.first().cloned();
        if let (Some(source), Some(target)) = (options.value("from-group")?, options.value("to-group")?) {
            if source == target || target.is_empty() {
                return Err(Usage::new("--to-group needs the name of another group"));
            }
            return Ok(Route::Groups { source: source.to_owned(), target: target.to_owned(), topic: first });
        }
        let has_other_cluster = OTHER_CLUSTER.iter().any(|name| options.has(name));
        if let Some(path) = options.value("from-file")? {
            for name in OTHER_CLUSTER {
                options.conflict(name, &["bootstrap-server", "command-config", "profile"])?;
            }
            return Ok(Route::FromFile { path: path.into(), target: first });
        }
        let source = first.ok_or_else(|| Usage::new("TOPIC is missing, as in 'ottla copy orders orders-test'"))?;
        match (options.value("to-file")?, names.get(1)) {
            (Some("" | "-"), _) => Err(Usage::new("--to-file needs the name of a file, because a pipe cannot be resumed")),
            (Some(path), _) => Ok(Route::ToFile { source, path: path.into() }),
            (None, Some(target)) => Ok(Route::Topics { source, target: target.clone() }),
            (None, None) if has_other_cluster => Ok(Route::Topics { target: source.clone(), source }),
            (None, None) => Err(Usage::new("the target is missing: NEW_TOPIC, --to-profile, --to-bootstrap-server or --to-file")),
        }
    }
}

/// Returns the configs of `--config`, with units such as `7d` resolved.
pub(super) fn configs(options: &Options) -> anyhow::Result<BTreeMap<String, String>> {
    let mut configs = BTreeMap::new();
    for pair in options.values("config") {
        let (name, value) = pair.split_once('=').ok_or_else(|| Usage(format!("--config takes NAME=VALUE, not '{pair}'")))?;
        configs.insert(name.trim().to_owned(), units::resolve(name.trim(), value.trim())?);
    }
    Ok(configs)
}
