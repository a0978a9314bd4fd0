//! `ottla check DIR…` checks data directories, ottla's or Apache Kafka's, for corruption.
//!
//! [`ottla_log::storage::check`] checks the logs. [`metadata`] checks the metadata log's own files
//! (snapshots, records, quorum-state), and whether the other logs belong to partitions that exist.
//! If the directories belong to several nodes, [`replicas`] compares their replicas. Each finding
//! is one line: the file, the byte, what is wrong, what recovery would do and what data that would
//! lose. The exit code is 1 if something is wrong. With `--repair` the tool does what recovery
//! would do, and then checks again. With `--restore` it restores committed records that a follower
//! truncated. With `--accept-loss` it removes the corrupt data from one log.
//!
//! A broker may be using a directory during the check. In that case the tool checks twice and
//! reports only what it finds both times. Replicas are compared only if all nodes are stopped.
//!
//! With `--config`, [`start`] instead checks whether a node can migrate from Apache Kafka to ottla.
//! With `--remote`, [`remote`] checks the bucket of tiered storage.
//!
//! Invariant: only `--repair`, `--restore` and `--accept-loss` write files or keep a lock.

mod metadata;
mod nodes;
mod remote;
mod replicas;
mod report;
mod start;
mod uploads;

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::{Arg, Command, ValueHint};
use indicatif::{ProgressBar, ProgressStyle};
use ottla_cli::args::{self, Options, flag, with_general_args};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::session::{Session, runtime};
use ottla_log::storage::check::{
    CheckedLog, Checker, Finding, Repair, repair, repair_checkpoints, restore, set_aside,
};
use ottla_log::storage::log_dirs::CLUSTER_METADATA_DIR;
use ottla_log::storage::{accept_loss, fs};
use ottla_record_tools::remote_options::{self, RemoteOptions};

use nodes::Node;
use report::Report;
pub(crate) use start::CheckStart;

pub(super) fn command() -> Command {
    with_general_args(
        args::command("check", "Check data directories for corruption")
            .args([
                Arg::new("dir")
                    .value_name("DIR")
                    .num_args(1..)
                    .value_hint(ValueHint::DirPath)
                    .help(
                        "Log directories of a node. Pass those of all nodes of a stopped cluster \
                         to compare replicas",
                    ),
                flag(
                    "repair",
                    "Run crash recovery on the logs that need it. Stop the broker first",
                ),
                args::value(
                    "restore",
                    "STRAY_DIR",
                    "Restore committed records that a follower truncated. Stop the broker first",
                )
                .value_hint(ValueHint::DirPath),
                args::value(
                    "accept-loss",
                    "TOPIC-PARTITION",
                    "Remove corrupt data that no replica can repair, and keep the rest of the log. \
                     Stop the broker first",
                ),
                args::value(
                    "uploads-end",
                    "TOPIC-PARTITION:OFFSET",
                    "Allow --repair or --accept-loss to drop a tiered log's records from this \
                     offset, the first missing in remote storage. May be repeated",
                ),
                args::file(
                    "config",
                    "Check whether a Kafka node can migrate to ottla. Takes its server.properties; \
                     the node may be running",
                ),
                args::value(
                    "override",
                    "NAME=VALUE",
                    "With --config: override a property from the file. May be repeated",
                ),
            ])
            .args(remote_options::args(
                "Download and verify the segments in tiered storage",
            ))
            .arg(args::value(
                "topic",
                "TOPIC",
                "With --remote: check only this topic",
            )),
    )
}

pub(super) fn run(
    session: &mut Session,
    words: &[OsString],
    check_start: Option<CheckStart>,
) -> anyhow::Result<Exit> {
    let options = Options::parse_among(
        super::other_tools,
        command(),
        &args::args_to_utf8(words.to_vec())?,
        false,
    )?;
    session.choose(&options);
    if options.has("help") {
        return ottla_cli::help::help(session, command(), options.typed());
    }

    if options.has("version") && words.len() == 1 {
        return ottla_cli::help::version(session, options.typed());
    }
    for notice in options.notices() {
        session.warn(notice);
    }

    options.require_used_with("topic", &["remote"])?;
    options.require_used_with("uploads-end", &["repair", "accept-loss"])?;
    if let Some(bucket) = RemoteOptions::read(session, &options)? {
        options.conflict(
            "remote",
            &["repair", "restore", "accept-loss", "config", "override"],
        )?;
        if !options.stray().is_empty() {
            return Err(
                Usage::new("--remote takes no DIR; to check one topic, add --topic").into(),
            );
        }
        return runtime()?.block_on(remote::check(session, &bucket, options.value("topic")?));
    }

    if let Some(file) = options.value("config")? {
        options.conflict("config", &["repair", "restore", "accept-loss"])?;
        if !options.stray().is_empty() {
            return Err(Usage::new(
                "--config reads the directories from its file; remove DIR, or check it separately",
            )
            .into());
        }
        return start::run(session, file, &options.values("override"), check_start);
    }

    options.require_used_with("override", &["config"])?;
    if options.stray().is_empty() {
        return Err(Usage::new("DIR is missing: the directories (log.dirs) to check").into());
    }

    let directories: Vec<PathBuf> = options.stray().iter().map(PathBuf::from).collect();
    if let Some(missing) = directories.iter().find(|directory| !fs::is_dir(directory)) {
        let problem = if fs::exists(missing) {
            "is not a directory"
        } else {
            "does not exist"
        };
        return Err(Failure::new(format!("{} {problem}", missing.display())).into());
    }

    let nodes = nodes::group_by_node(&directories)?;
    options.conflict("restore", &["repair"])?;
    options.conflict("accept-loss", &["repair", "restore"])?;
    let upload_ends = uploads::parse_ends(&options.values("uploads-end"))?;
    let modifies_files =
        options.has("repair") || options.has("restore") || options.has("accept-loss");

    if let Some(option) = ["restore", "accept-loss"]
        .into_iter()
        .find(|option| nodes.len() > 1 && options.has(option))
    {
        return Err(Failure::new(format!(
            "--{option} works on one node at a time, but these directories belong to several"
        ))
        .into());
    }

    if nodes.len() > 1 && options.has("repair") {
        let failure = Failure::new(
            "--repair works on one node at a time, but these directories belong to several",
        );
        return Err(failure
            .advise(
                "repair one node while the others are running, so that it can fetch the truncated \
                 records",
            )
            .into());
    }

    let directories: Vec<PathBuf> = nodes
        .iter()
        .flat_map(|node| node.directories.clone())
        .collect();
    let mut locks = Vec::new();
    let mut is_in_use = false;

    for directory in &directories {
        match lock(directory)? {
            Lock::Taken if modifies_files || nodes.len() > 1 => {
                let advice = if nodes.len() > 1 {
                    "stop all nodes, or check one at a time"
                } else {
                    "stop the broker first"
                };
                return Err(Failure::new(format!("{} is in use", directory.display()))
                    .advise(advice)
                    .into());
            }
            Lock::Taken => {
                is_in_use = true;
                session.warn(format_args!(
                    "{} is in use: files that are being written may look torn, and checkpoints may \
                     lag",
                    directory.display()
                ));
            }
            Lock::Held { _file: file } if modifies_files => locks.push(file),
            Lock::Held { .. } | Lock::None => {}
        }
    }

    let mut report = check_nodes(session, &nodes)?;
    if let Some(stray) = options.value("restore")? {
        let end_offset = restore(Path::new(stray), &report.logs)?;
        session.warn(format_args!(
            "restored: the log ends at offset {end_offset}; start the broker, read the records, \
             then delete {stray}"
        ));
        return Ok(Exit::SUCCESS);
    }

    if let Some(name) = options.value("accept-loss")? {
        remove_corruption(session, &upload_ends, name, &report)?;
        report = check_nodes(session, &nodes)?;
    }

    if is_in_use && !report.findings.is_empty() {
        // Check again: in-progress writes have finished by now, while real corruption remains.
        let again = check_nodes(session, &nodes)?.findings;
        let mut confirmed = Vec::new();
        for finding in report.findings {
            if again.contains(&finding) && !confirmed.contains(&finding) {
                confirmed.push(finding);
            }
        }
        report.findings = confirmed;
    }

    if options.has("repair") && !report.findings.is_empty() {
        for log in report.logs.iter().filter(|log| log.repairable > 0) {
            uploads::check_not_uploaded(&upload_ends, &report, log, log.end_offset)?;
        }

        let before_repair = report.findings.clone();
        for directory in &directories {
            repair_checkpoints(directory)?;
        }

        for log in report.logs.iter().filter(|log| log.repairable > 0) {
            repair(log).with_context(|| format!("cannot repair {}", log.dir.display()))?;
        }

        let is_stray = |log: &CheckedLog| {
            before_repair
                .iter()
                .any(|finding| finding.repair == Repair::SetAside && finding.path == log.dir)
        };

        for log in report.logs.iter().filter(|log| is_stray(log)) {
            let aside = set_aside(log)?;
            session.warn(format_args!(
                "renamed {} to {}",
                log.dir.display(),
                aside.display()
            ));
        }

        report = check_nodes(session, &nodes)?;
        report::print(session, &report, Some(&before_repair))?;
    } else {
        report::print(session, &report, None)?;
    }

    Ok(if report.is_clean() {
        Exit::SUCCESS
    } else {
        Exit::FAILURE
    })
}

/// Implements `--accept-loss` for the partition `name`.
fn remove_corruption(
    session: &mut Session,
    upload_ends: &uploads::UploadEnds,
    name: &str,
    report: &Report,
) -> anyhow::Result<()> {
    let log = report
        .logs
        .iter()
        .find(|log| log.topic_partition.to_string() == name);
    let log = log.ok_or_else(|| {
        Failure::new(format!("no log for {name} in these directories"))
            .advise("use the format TOPIC-PARTITION")
    })?;

    if log.dir.ends_with(CLUSTER_METADATA_DIR) {
        return Err(
            Failure::new("records cannot be dropped from the metadata log")
                .advise("replace the node's metadata directory")
                .into(),
        );
    }

    // An offset gap may mean that a segment lost its last batches.
    uploads::check_not_uploaded(
        upload_ends,
        report,
        log,
        log.gap
            .as_ref()
            .filter(|_| !log.was_compacted)
            .map_or(log.end_offset, |(gap, _)| gap.first_offset),
    )?;

    let lost = accept_loss(log)
        .with_context(|| format!("cannot remove the corrupt data from {}", log.dir.display()))?;
    for damage in &lost {
        session.warn(format_args!(
            "{} {damage}; those bytes are now set aside",
            damage.path.display()
        ));
    }

    if lost.is_empty() {
        session.warn(format_args!(
            "{name} has no corrupt data followed by valid batches; nothing was changed"
        ));
    } else if report.replicated.contains(&log.dir) {
        session.warn(format_args!(
            "{name} has other replicas; if one of them has these records, delete {} before you \
             start this broker, or consumers miss them whenever it leads",
            log.dir.display()
        ));
    }

    Ok(())
}

enum Lock {
    /// This process holds the lock until the file is closed.
    Held { _file: std::fs::File },
    /// Another process holds the lock, so a broker is running.
    Taken,
    /// The directory has no lock file.
    None,
}

fn lock(directory: &Path) -> anyhow::Result<Lock> {
    let path = directory.join(".lock");
    // Never create the lock file, so that an unused directory stays unchanged.
    let Ok(file) = OpenOptions::new().read(true).write(true).open(&path) else {
        return Ok(Lock::None);
    };
    Ok(if fs::try_lock(&file, &path)? {
        Lock::Held { _file: file }
    } else {
        Lock::Taken
    })
}

/// Checks each node separately, then compares their replicas.
fn check_nodes(session: &Session, nodes: &[Node]) -> anyhow::Result<Report> {
    let mut report = Report::default();
    let mut logs = Vec::new();
    for node in nodes {
        logs.push((
            node.id,
            check_node(session, &node.directories, &mut report)?,
        ));
    }
    if nodes.len() > 1 {
        report.comparison = Some(replicas::compare(&logs)?);
    }
    report.logs = logs.into_iter().flat_map(|(_, logs)| logs).collect();
    Ok(report)
}

/// Adds the findings of one node to the report. Returns its logs.
fn check_node(
    session: &Session,
    directories: &[PathBuf],
    report: &mut Report,
) -> anyhow::Result<Vec<CheckedLog>> {
    let bar = bytes_bar(session, || size_of_segments(directories));
    let findings = &mut report.findings;
    let mut found = |finding| findings.push(finding);
    let progress = |bytes| bar.inc(bytes);
    let mut checker = Checker::new(&mut found, &progress);
    for directory in directories {
        checker.check_dir(directory)?;
    }

    let counts = checker.counts;
    let mut logs = checker.logs;
    let without_log = checker.without_log;
    let metadata = directories
        .iter()
        .map(|directory| directory.join(CLUSTER_METADATA_DIR))
        .find(|directory| fs::is_dir(directory));

    if let Some(metadata) = metadata {
        let log_finding_count = findings.len();
        let mut attempts = 0;
        while let Err(error) = metadata::check(
            &metadata,
            &mut logs,
            &without_log,
            findings,
            &mut report.tiered,
            &mut report.replicated,
        ) {
            attempts += 1;
            // Retry on NotFound, because a running broker may have just deleted the file.
            if error.reason.kind() != ErrorKind::NotFound || attempts > 10 {
                return Err(error.into());
            }
            findings.truncate(log_finding_count);
        }
    } else {
        findings.extend(
            without_log
                .iter()
                .map(|(checkpoint, partition)| Finding::without_log(checkpoint, partition)),
        );
    }

    bar.finish_and_clear();
    report.count(counts);
    Ok(logs)
}

fn size_of_segments(directories: &[PathBuf]) -> u64 {
    let mut total = 0;
    for log in directories
        .iter()
        .flat_map(|directory| fs::list(directory).unwrap_or_default())
        .filter(|path| fs::is_dir(path))
    {
        let segments = fs::list(&log).unwrap_or_default();
        let segments = segments
            .iter()
            .filter(|path| path.extension().is_some_and(|extension| extension == "log"));
        total += segments
            .filter_map(|path| fs::size(path).ok().flatten())
            .sum::<u64>();
    }
    total
}

/// Returns a progress bar for a byte count, hidden unless a user can see it.
fn bytes_bar(session: &Session, total: impl FnOnce() -> u64) -> ProgressBar {
    if session.quiet() || !session.terminals.stderr {
        return ProgressBar::hidden();
    }
    let style =
        ProgressStyle::with_template("{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}");
    let bar = ProgressBar::new(total())
        .with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}
