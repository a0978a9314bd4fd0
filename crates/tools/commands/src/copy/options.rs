//! Defines the arguments of `ottla copy`, and turns them into a request.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Arg, Command, ValueHint};
use ottla_cli::args::{self, Options, connection_args, file, flag, value};
use ottla_cli::exit::Usage;
use ottla_cli::time;
use ottla_cli::units;
use ottla_record_tools::relay::Period;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_name;

use super::request::{CopyMode, CopyRequest, GroupChoice, Place, SourceTopics, TargetCluster};
use super::selection::Selection;

pub(crate) fn command() -> Command {
    let command = args::command(
        "copy",
        "Copy a topic to another topic, cluster or file, or a group's offsets",
    )
    .args([
        Arg::new("source")
            .value_name("TOPIC")
            .help("Source topic, or a comma-separated list. With --from-file: the target topic"),
        Arg::new("target")
            .value_name("NEW_TOPIC")
            .help("Target topic [default: the same name, in another cluster]"),
        file("to-file", "Copy the topic into this file"),
        file("from-file", "Copy from a file written by --to-file"),
        flag("dry-run", "Show the plan without copying"),
    ])
    .args(connection_args())
    .next_help_heading("Multiple topics")
    .args([
        value(
            "include",
            "REGEX",
            "Copy all topics whose full name matches, instead of TOPIC",
        ),
        value("exclude", "REGEX", "Skip topics whose full name matches"),
        value("to-dir", "DIR", "Copy each topic to DIR/TOPIC.ottla").value_hint(ValueHint::DirPath),
        value(
            "from-dir",
            "DIR",
            "Copy from a directory written by --to-dir [default: all its topics]",
        )
        .value_hint(ValueHint::DirPath),
    ])
    .next_help_heading("Time range")
    .args([
        value(
            "from",
            "TIME",
            "Start at the first record at or after this time",
        )
        .long_help(
            "Start each partition at its first record at or after this time. Accepts RFC 3339 \
             (2026-01-31T08:30:00Z), a local time (2026-01-31, 09:00, yesterday), Unix \
             milliseconds, a relative time (-2h, -7d) or now",
        ),
        value(
            "to",
            "TIME",
            "Stop before the first record at or after this time",
        ),
    ])
    .next_help_heading("Target cluster")
    .args([
        value(
            "to-profile",
            "NAME",
            "Target cluster's profile. See 'ottla profile'",
        ),
        value(
            "to-bootstrap-server",
            "HOST:PORT,...",
            "Brokers of the target cluster",
        )
        .value_hint(ValueHint::Other),
        file(
            "to-command-config",
            "Client properties file for the target cluster",
        ),
        value(
            "to-connect-to",
            "ADVERTISED=ACTUAL",
            "Like --connect-to, for the target cluster",
        ),
    ])
    .next_help_heading("New topic")
    .args([
        value(
            "config",
            "NAME=VALUE",
            "Override a topic config. May be repeated",
        ),
        flag("no-configs", "Do not read or copy the source's configs"),
        value(
            "replication-factor",
            "N",
            "Replicas per partition [default: the source's, or the cluster's default if higher]",
        ),
    ])
    .next_help_heading("Groups")
    .args([
        value(
            "group",
            "GROUP",
            "Translate only this group's offsets; may be repeated",
        ),
        flag(
            "all-groups",
            "Translate the offsets of all groups [default, except within a cluster and after \
             --append]",
        ),
        flag("no-groups", "Do not translate group offsets"),
        value(
            "from-group",
            "GROUP",
            "Copy this group's offsets instead of records. TOPIC limits it to one topic",
        ),
        value("to-group", "GROUP", "Target group for --from-group"),
    ])
    .next_help_heading("Safety overrides")
    .args([
        flag("append", "Append to a topic that has other records"),
        flag("overwrite", "Overwrite an existing file"),
        flag(
            "overwrite-offsets",
            "Replace offsets that a group has in the target",
        ),
        flag(
            "allow-cleanup",
            "Copy records that the target's retention or compaction will remove",
        ),
        flag(
            "allow-gaps",
            "Continue even if the source deleted records before they were copied",
        ),
    ])
    .arg(
        value(
            "journal-dir",
            "DIR",
            "Directory for the progress of copies into topics [default: ~/.local/state/ottla/copy]",
        )
        .value_hint(ValueHint::DirPath)
        .help_heading("General"),
    )
    .after_help(
        "Run the same command again to resume an interrupted copy, or to copy new records.\n\n\
             Examples:\n  \
             ottla copy orders orders-test\n  \
             ottla copy orders --profile prod --to-profile staging --dry-run\n  \
             ottla copy orders --to-file orders.ottla\n  \
             ottla copy --from-file orders.ottla\n  \
             ottla copy orders,payments --to-profile staging --from -2h\n  \
             ottla copy --include 'shop.*' --to-dir backup\n  \
             ottla copy --from-group billing --to-group billing-v2",
    );

    args::with_general_args(command)
}

const SOURCE_CLUSTER_FLAGS: [&str; 5] = [
    "bootstrap-server",
    "command-config",
    args::CLIENT_PROPERTY,
    "profile",
    "connect-to",
];
const TARGET_CLUSTER_FLAGS: [&str; 3] = ["to-profile", "to-bootstrap-server", "to-command-config"];
/// The flags that apply only when the target is a topic.
const TARGET_TOPIC_FLAGS: [&str; 5] = [
    "config",
    "replication-factor",
    "append",
    "allow-cleanup",
    "journal-dir",
];

fn check_name(name: &str) -> Result<(), Usage> {
    let hint = match name {
        _ if name.contains('/') => "; a file needs --to-file or --from-file",
        _ if name.contains('*') => "; a regular expression needs --include",
        _ => "",
    };
    topic_name::validate(name)
        .map_err(|why| Usage(format!("{}{hint}", why.trim_end_matches('.'))))?;
    if topic_name::is_internal(name) {
        return Err(Usage(format!(
            "'{name}' is an internal topic, and cannot be copied from or to"
        )));
    }
    Ok(())
}

pub(super) fn parse(options: &Options) -> anyhow::Result<CopyRequest> {
    let mode = parse_mode(options)?;

    let now_ms = SystemClock::new().now_ms();
    let period = time_range(
        parse_time("from", options.value("from")?, now_ms)?,
        parse_time("to", options.value("to")?, now_ms)?,
    )?;

    let text = |name| options.value(name).map(|text| text.map(str::to_owned));
    let target_cluster = TargetCluster {
        profile: text("to-profile")?,
        servers: text("to-bootstrap-server")?,
        config_file: text("to-command-config")?,
    };

    let groups = match &options.values("group")[..] {
        [] if options.has("all-groups") => GroupChoice::All,
        [] if options.has("no-groups") => GroupChoice::None,
        [] => GroupChoice::Default,
        named => GroupChoice::Named(named.iter().map(ToString::to_string).collect()),
    };

    Ok(CopyRequest {
        connection: options.connection().clone(),
        target_cluster: Some(target_cluster).filter(|named| *named != TargetCluster::default()),
        mode,
        period,
        groups,
        configs: parse_configs(&options.values("config"))?,
        replication_factor: options.parsed("replication-factor")?,
        journal_dir: options.value("journal-dir")?.map(PathBuf::from),
        copies_configs: !options.has("no-configs"),
        appends: options.has("append"),
        overwrites_file: options.has("overwrite"),
        overwrites_offsets: options.has("overwrite-offsets"),
        allows_cleanup: options.has("allow-cleanup"),
        allows_gaps: options.has("allow-gaps"),
        is_dry_run: options.has("dry-run"),
    })
}

fn parse_mode(options: &Options) -> Result<CopyMode, Usage> {
    options.require_used_with("from-group", &["to-group"])?;
    options.require_used_with("to-group", &["from-group"])?;
    options.require_used_with("overwrite", &["to-file", "to-dir"])?;
    options.conflict("group", &["all-groups", "no-groups"])?;
    options.conflict("no-groups", &["all-groups", "overwrite-offsets"])?;

    for mode in ["to-file", "to-dir", "from-group"] {
        options.conflict(mode, &TARGET_CLUSTER_FLAGS)?;
        options.conflict(mode, &TARGET_TOPIC_FLAGS)?;
    }

    options.conflict("to-file", &["from-file", "overwrite-offsets"])?;
    options.conflict(
        "from-group",
        &[
            "to-file",
            "from-file",
            "group",
            "all-groups",
            "no-groups",
            "no-configs",
            "allow-gaps",
        ],
    )?;

    options.conflict(
        "from-group",
        &["from", "to", "include", "exclude", "to-dir", "from-dir"],
    )?;

    // A copy from files has one cluster, which either kind of connection flags may name.
    if options.has("from-file") || options.has("from-dir") {
        for name in TARGET_CLUSTER_FLAGS {
            options.conflict(name, &SOURCE_CLUSTER_FLAGS)?;
        }
    }

    let names = options.stray();
    if names.first().is_some_and(|name| name.contains(','))
        || ["include", "exclude", "to-dir", "from-dir"]
            .iter()
            .any(|flag| options.has(flag))
    {
        return parse_multi_topic(options);
    }

    let has_one_topic = ["to-file", "from-file", "from-group"]
        .iter()
        .any(|mode| options.has(mode));
    if let Some(extra) = names.get(if has_one_topic { 1 } else { 2 }) {
        return Err(Usage(format!("unexpected argument '{extra}'")));
    }

    names.iter().try_for_each(|name| check_name(name))?;
    let first = names.first().cloned();
    if let (Some(source), Some(target)) = (options.value("from-group")?, options.value("to-group")?)
    {
        if source == target || target.is_empty() {
            return Err(Usage::new("--to-group needs the name of another group"));
        }
        return Ok(CopyMode::Groups {
            source: source.to_owned(),
            target: target.to_owned(),
            topic: first,
        });
    }

    options.require_used_with("to-connect-to", &TARGET_CLUSTER_FLAGS)?;
    let has_other_cluster = TARGET_CLUSTER_FLAGS.iter().any(|name| options.has(name));

    if let Some(path) = options.value("from-file")? {
        return Ok(CopyMode::FromFile {
            path: path.into(),
            target: first,
        });
    }

    let source = first
        .ok_or_else(|| Usage::new("TOPIC is missing, as in 'ottla copy orders orders-test'"))?;
    let place = match (options.value("to-file")?, names.get(1)) {
        (Some("" | "-"), _) => {
            return Err(Usage::new(
                "--to-file needs the name of a file, because a pipe cannot be resumed",
            ));
        }
        (Some(path), _) => Place::File(path.into()),
        (None, None) if !has_other_cluster => {
            return Err(Usage::new(
                "the target is missing: NEW_TOPIC, --to-profile, --to-bootstrap-server or \
                 --to-file",
            ));
        }
        (None, target) => Place::Cluster(target.cloned()),
    };
    Ok(CopyMode::FromCluster(SourceTopics::One(source), place))
}

fn parse_multi_topic(options: &Options) -> Result<CopyMode, Usage> {
    for (flag, advice) in [
        ("to-file", "use --to-dir"),
        ("from-file", "use --from-dir"),
        ("from-group", "name one, or none for all"),
    ] {
        if options.has(flag) {
            return Err(Usage(format!(
                "--{flag} takes one topic; for several, {advice}"
            )));
        }
    }

    options.conflict("to-dir", &["from-dir", "overwrite-offsets"])?;
    let named: Vec<&str> = match options.stray() {
        [] => Vec::new(),
        [_] if options.has("include") => {
            return Err(Usage::new("TOPIC and --include cannot be used together"));
        }
        [names] => names.split(',').collect(),
        [_, extra, ..] => {
            return Err(Usage(format!(
                "unexpected argument '{extra}'; separate multiple topics with commas (they \
                     cannot be renamed)"
            )));
        }
    };
    named.iter().try_for_each(|name| check_name(name))?;

    let selection = Selection::new(&named, options.value("include")?, options.value("exclude")?)?;
    if let Some(dir) = options.value("from-dir")? {
        return Ok(CopyMode::SeveralFromDir(selection, dir.into()));
    }

    if named.is_empty() && !options.has("include") {
        return Err(Usage::new(
            "TOPIC or --include is missing; --include '.*' selects all topics",
        ));
    }

    let topics = SourceTopics::Several(Box::new(selection));
    match options.value("to-dir")? {
        Some(dir) => Ok(CopyMode::FromCluster(topics, Place::Dir(dir.into()))),
        None if TARGET_CLUSTER_FLAGS.iter().any(|name| options.has(name)) => {
            Ok(CopyMode::FromCluster(topics, Place::Cluster(None)))
        }
        None => Err(Usage::new(
            "the target of several topics is missing: --to-profile, --to-bootstrap-server or \
                 --to-dir",
        )),
    }
}

fn parse_time(flag: &str, text: Option<&str>, now_ms: i64) -> Result<Option<i64>, Usage> {
    // Clamp to 0, because negative ListOffsets timestamps are sentinels.
    text.map(|text| time::parse_time(text, now_ms).map(|ms| ms.max(0)))
        .transpose()
        .map_err(|why| Usage(format!("--{flag}: {why}")))
}

fn time_range(from: Option<i64>, to: Option<i64>) -> Result<Period, Usage> {
    match (from, to) {
        (Some(from), Some(to)) if from > to => Err(Usage(format!(
            "--from {} is after --to {}; swap them",
            time::local_text(from),
            time::local_text(to)
        ))),
        (from, to) => Ok(Period { from, to }),
    }
}

/// Returns the configs of `--config`, with units such as `7d` resolved.
fn parse_configs(pairs: &[&str]) -> anyhow::Result<BTreeMap<String, String>> {
    let mut configs = BTreeMap::new();
    for pair in pairs {
        let (name, value) = pair
            .split_once('=')
            .ok_or_else(|| Usage(format!("--config takes NAME=VALUE, not '{pair}'")))?;
        configs.insert(
            name.trim().to_owned(),
            units::resolve(name.trim(), value.trim())?,
        );
    }
    Ok(configs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(line: &str) -> anyhow::Result<CopyRequest> {
        let words = Vec::from_iter(line.split(' ').map(str::to_owned));
        parse(&Options::parse(command(), &words, false)?)
    }

    #[test]
    fn the_settings_of_a_new_topic_are_checked_before_any_connection() {
        let parsed = request("a b --config retention.ms=1s --replication-factor 2").unwrap();
        assert_eq!(parsed.configs["retention.ms"], "1000");
        assert_eq!(parsed.replication_factor, Some(2));

        let error = |line| request(line).err().unwrap().to_string();
        assert_eq!(
            error("a b --config x"),
            "--config takes NAME=VALUE, not 'x'"
        );
        assert_eq!(
            error("a b --replication-factor x"),
            "--replication-factor takes a number, not 'x'"
        );
    }
}
