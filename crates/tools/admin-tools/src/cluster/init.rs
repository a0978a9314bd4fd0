//! `ottla cluster init DIR HOST...` writes a finished folder for each machine of a secured cluster.
//!
//! Invariants:
//! - The CA's key and admin's password are in no node's folder.
//! - `cluster.json` is written before the files that depend on it.
//! - The edits of a file are never overwritten. Only a new cluster id is written into such a file.

mod folders;
mod plan;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Arg, ValueHint};
use ottla_cli::args::{Options, flag, value};
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::time::local_minute;
use ottla_log::start_check::CONFIG_CHECK;
use ottla_record_tools::remote_options;
use ottla_security::certificates::{self, ADMIN, Directory, Validity};
use ottla_security::certificates::{content_hash, lock_folder, write_folder};
use ottla_tiered_storage::generate_private_key;
use ottla_wire::common::escape::shell_word;
use ottla_wire::common::properties;
use serde_json::json;

use folders::{Files, Folders};
use plan::{Plan, Request, VOTERS};

const PLAN_FILE: &str = "cluster.json";
const CERTIFICATES: &str = "certificates";
const MAX_DAYS: u32 = 3650;

pub(super) const FLAGS: [&str; 11] = [
    "with",
    "remote",
    "remote-config",
    "override",
    "days",
    "config-dir",
    "data-dir",
    "new-id",
    "new-password",
    "remove-host",
    "external",
];

pub(super) fn args() -> [Arg; 11] {
    let [remote, remote_config] =
        remote_options::args("Bucket for tiered storage and encrypted backups (init)");
    [
        value(
            "with",
            "SERVICE,...",
            "Services on every node: schema-registry, connect, sql, ui, all or none (init)",
        ),
        remote,
        remote_config.help("Properties file with the bucket's credentials (init)"),
        value(
            "override",
            "KEY=VALUE",
            "Set a property on all nodes (init). An empty value removes it; may be repeated",
        ),
        value(
            "days",
            "DAYS",
            "Validity of the certificates (init) [default: 730]",
        ),
        value(
            "config-dir",
            "DIR",
            "Where the machines keep their folder (init) [default: /etc/ottla]",
        )
        .value_hint(ValueHint::DirPath),
        value(
            "data-dir",
            "DIR",
            "Where the machines keep their data (init) [default: /var/lib/ottla]",
        )
        .value_hint(ValueHint::DirPath),
        flag(
            "new-id",
            "Give the cluster a new ID, to restore it from its bucket (init)",
        ),
        flag("new-password", "Generate a new password for admin (init)"),
        value(
            "remove-host",
            "HOST",
            "Delete the folder of a host that is only a broker (init)",
        ),
        value(
            "external",
            "HOST=NAME[:PORT]",
            "Where clients on another network reach the port 9094 of HOST (init). Repeat it for \
             each host; HOST= removes it",
        ),
    ]
}

/// Returns the value of `--days`, the validity of certificates.
pub fn certificate_days(options: &Options) -> Result<Option<u32>, Usage> {
    match options.parsed::<u32>("days")? {
        days @ (None | Some(1..=MAX_DAYS)) => Ok(days),
        Some(_) => Err(Usage(format!("--days must be between 1 and {MAX_DAYS}"))),
    }
}

pub(super) fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let (dir, hosts) = match options.stray() {
        [_, dir, hosts @ ..] if !dir.is_empty() => (Path::new(dir), hosts),
        _ => return Err(Usage::new("DIR is missing: the directory for the folders").into()),
    };
    let request = Request {
        hosts,
        removed_hosts: options.values("remove-host"),
        external: options.values("external"),
        services: options.values("with"),
        remote: options.value("remote")?,
        config_dir: options.value("config-dir")?,
        data_dir: options.value("data-dir")?,
        days: certificate_days(options)?,
        settings: read_settings(session, options)?,
        wants_new_id: options.has("new-id"),
    };

    let _lock = dir.exists().then(|| lock_folder(dir)).transpose()?;
    let mut plan = read_plan(dir)?.map_or_else(|| Plan::new(request.data_dir), Ok)?;
    let earlier = plan.clone();
    let known_hosts = earlier.hosts.len();
    plan.apply(request)?;
    if plan.remote.is_some() && plan.bucket_key.is_none() {
        plan.bucket_key = Some(generate_private_key()?);
    }
    if lacks_bucket_credentials(&plan) {
        session.warn(
            "the nodes have no credentials for the bucket; run this again with --remote-config \
             FILE, or with ?credentials=role in the URL",
        );
    }

    let defaults = certificates::Request::default();
    let validity = plan.days.map_or(defaults.validity, Validity::days);
    let hosts = plan.nodes().map(|(_, host)| host);
    let external_names = plan.external.values().map(|(name, _)| name.as_str());
    let request = certificates::Request {
        hosts: hosts.chain(external_names).collect(),
        validity,
        ..defaults
    };
    let revoked = Vec::from_iter(options.has("new-password").then_some(ADMIN));
    let issued = Directory::revoke_and_update(&dir.join(CERTIFICATES), &revoked, &request)?;
    check_settings(session, &plan, &issued)?;

    let edited = write_all(session, dir, &mut plan, &earlier, &issued)?;
    warn_of_removals(session, &plan, &earlier);

    if session.format() == Format::Json {
        let nodes: Vec<_> = plan
            .nodes()
            .map(|(id, host)| {
                json!({
                    "nodeId": id,
                    "host": host,
                    "voter": id <= VOTERS,
                    "added": id > known_hosts,
                    "directory": node_folder(dir, host),
                })
            })
            .collect();
        let services: Vec<&String> = plan.services.iter().map(|(name, _)| name).collect();
        print_json(
            session,
            &json!({
                "created": known_hosts == 0,
                "clusterId": plan.cluster_id,
                "validUntilMs": validity.to_ms,
                "nodes": nodes,
                "services": services,
                "remote": plan.remote,
                "adminDirectory": dir.join("admin"),
                "editedFiles": edited,
            }),
        )?;
    } else if options.has("new-password") {
        let [password, login] = [
            dir.join("admin/password"),
            node_folder(dir, &plan.hosts[0]).join("client.properties"),
        ]
        .map(|path| shell_word(&path.to_string_lossy()));
        writeln!(
            session.out,
            "Wrote the folders with a new password for admin. Set it in the cluster:\n  ottla \
             users password admin --password-file {password} --command-config {login}"
        )?;
    } else {
        print_nodes(&mut session.out, dir, &plan, validity, known_hosts)?;
        print_next_steps(&mut session.out, dir, known_hosts, options.has("new-id"))?;
    }
    Ok(Exit::SUCCESS)
}

fn read_settings(
    session: &mut Session,
    options: &Options,
) -> anyhow::Result<BTreeMap<String, String>> {
    let mut settings = match options.value("remote-config")? {
        Some(path) => connect::properties_file(session, path)?,
        None => BTreeMap::new(),
    };
    for text in options.values("override") {
        let (key, value) = text
            .split_once('=')
            .ok_or_else(|| Usage::new("--override takes KEY=VALUE"))?;
        settings.insert(key.trim().to_owned(), value.to_owned());
    }
    Ok(settings)
}

/// The unit passes no environment variables, so a node has only the credentials in its file.
fn lacks_bucket_credentials(plan: &Plan) -> bool {
    let needs_settings = |url: &String| !url.starts_with('/') && !url.contains("credentials=");
    let mut settings = plan.settings.iter();
    plan.remote.as_ref().is_some_and(needs_settings)
        && !settings.any(|(key, value)| key.starts_with("rsm.config.storage.") && !value.is_empty())
}

/// Parses the first node's properties with the node's own code.
fn check_settings(
    session: &mut Session,
    plan: &Plan,
    certificates: &Directory,
) -> anyhow::Result<()> {
    let Some(check) = CONFIG_CHECK.get() else {
        return Ok(());
    };

    // Only the machines can resolve references, and each service checks its own settings.
    let text = Folders { plan, certificates }.server_properties(1, &plan.hosts[0])?;
    let mut settings = properties::parse(&text)?;
    settings.retain(|key, value| {
        let is_own = |(name, _): &(String, u16)| key.starts_with(&format!("{name}."));
        !value.contains("${") && !plan.services.iter().any(is_own)
    });

    let warnings = match check(&settings) {
        Ok(warnings) => warnings,
        // The error may be that a setting with a reference is missing.
        Err(error) if plan.settings.values().any(|value| value.contains("${")) => vec![error],
        Err(error) => {
            let advice = "correct it with --override KEY=VALUE, or remove it with --override KEY=";
            return Err(Failure::new(error).advise(advice).into());
        }
    };
    for warning in warnings {
        session.warn(warning);
    }
    Ok(())
}

/// Names the services and properties that the nodes had before this run, and no longer get.
fn warn_of_removals(session: &mut Session, plan: &Plan, earlier: &Plan) {
    for service in &earlier.services {
        if !plan.services.contains(service) {
            session.warn(format_args!(
                "the nodes will no longer run {}, because --with replaces the earlier list",
                service.0
            ));
        }
    }
    for (key, value) in &plan.settings {
        if value.is_empty() && earlier.settings.get(key) != Some(value) {
            session.warn(format_args!(
                "the files no longer set {key}, so its default applies"
            ));
        }
    }
}

/// Returns `None` for a new directory. Fails if a run would replace a part of a cluster's identity.
fn read_plan(dir: &Path) -> anyhow::Result<Option<Plan>> {
    let file = dir.join(PLAN_FILE);
    let authority = dir.join(CERTIFICATES).join("authority.json");
    let missing = if file.exists() {
        if authority.exists() {
            let bytes = fs::read(&file).with_context(|| file.display().to_string())?;
            return serde_json::from_slice(&bytes)
                .map(Some)
                .with_context(|| format!("{} is malformed", file.display()));
        }
        authority
    } else {
        // An interrupted first run may have left the certificates.
        let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
        if entries.all(|entry| {
            let name = entry.file_name();
            name == CERTIFICATES || name == "lost+found" || name.to_string_lossy().starts_with('.')
        }) {
            return Ok(None);
        }
        file
    };

    let failure = Failure::new(format!(
        "{} is not empty, and {} is missing",
        dir.display(),
        missing.display()
    ));
    Err(failure
        .advise("restore that file, or choose a new directory for a new cluster")
        .into())
}

fn node_folder(dir: &Path, host: &str) -> PathBuf {
    dir.join("nodes").join(host)
}

/// Writes all folders, and deletes those of removed hosts. Returns the files that were edited.
fn write_all(
    session: &mut Session,
    dir: &Path,
    plan: &mut Plan,
    earlier: &Plan,
    certificates: &Directory,
) -> anyhow::Result<Vec<PathBuf>> {
    let folders = Folders {
        plan: &*plan,
        certificates,
    };
    let mut all: Vec<(PathBuf, Files)> = vec![(dir.join("admin"), folders.of_admin()?)];
    for (id, host) in plan.nodes() {
        all.push((node_folder(dir, host), folders.of_node(id, host)?));
    }

    let mut earlier_properties = BTreeMap::new();
    for (id, host) in earlier.nodes() {
        let folders = Folders {
            plan: earlier,
            certificates,
        };
        earlier_properties.insert(
            node_folder(dir, host).join("server.properties"),
            folders.server_properties(id, host)?,
        );
    }

    for (_, text) in all.iter().flat_map(|(_, files)| files) {
        plan.generated.insert(content_hash(text.as_bytes()));
    }
    write_folder(dir, vec![(PLAN_FILE, serde_json::to_string_pretty(plan)?)])?;

    for (id, host) in earlier.nodes() {
        let folder = node_folder(dir, host);
        // A removed host leaves an empty name, so that the others keep their node ids.
        if plan.hosts[id - 1].is_empty() && folder.exists() {
            fs::remove_dir_all(&folder).with_context(|| folder.display().to_string())?;
        }
    }

    if plan.external.is_empty() {
        let _ = fs::remove_file(dir.join("admin").join(folders::EXTERNAL_CLIENT_FILE));
    }

    let mut edited = Vec::new();
    for (folder, files) in all {
        let mut contents = Vec::new();
        for (name, text) in files {
            let path = folder.join(name);
            let new_name = format!("{name}.new");
            let is_edited =
                fs::read(&path).is_ok_and(|found| !plan.generated.contains(&content_hash(&found)));
            if is_edited {
                let with_new_cluster_id =
                    |text: &str| text.replace(&earlier.cluster_id, &plan.cluster_id);
                let current = fs::read_to_string(&path)
                    .ok()
                    .map(|text| with_new_cluster_id(&text));
                let updated = match (current, earlier_properties.get(&path)) {
                    (Some(current), Some(before)) => {
                        let before = with_new_cluster_id(before);
                        warn_of_conflicts(session, &path, &current, &before, &text);
                        Some(apply_changes(&current, &before, &text))
                    }
                    (current, _) => {
                        let file = path.display();
                        session.warn(format_args!(
                            "kept your edits of {file}; the generated version is {file}.new"
                        ));
                        current
                    }
                };
                contents.extend(updated.map(|text| (name.to_owned(), text)));
                edited.push(path);
                contents.push((new_name, text));
            } else {
                let _ = fs::remove_file(folder.join(new_name));
                contents.push((name.to_owned(), text));
            }
        }
        write_folder(&folder, contents)?;
    }
    Ok(edited)
}

/// Names the settings that have changed from `before` to `after`, and were also edited in `file`.
fn warn_of_conflicts(session: &mut Session, file: &Path, edited: &str, before: &str, after: &str) {
    let file = file.display();
    let own_lines: Vec<&str> = edited
        .lines()
        .filter(|line| before.lines().all(|other| other != *line))
        .collect();
    let edits = own_lines.join("\n");
    let [Ok(edits), Ok(before), Ok(after)] = [edits.as_str(), before, after].map(properties::parse)
    else {
        return session.warn(format_args!(
            "{file} is malformed; compare it with {file}.new"
        ));
    };

    for (key, own) in &edits {
        let old = before.get(key);
        let new = after.get(key);
        if old == new || new == Some(own) {
            continue;
        }

        session.warn(match new {
            Some(_) => format!("the new value of {key} replaces your edit in {file}"),
            None => format!("{file} still sets {key}, because you have edited that line"),
        });
    }
}

/// Repeats the changes from `before` to `after` in an edited copy of a properties file. New lines
/// go to the end, where they override an edit of the same setting.
fn apply_changes(edited: &str, before: &str, after: &str) -> String {
    if before == after {
        return edited.to_owned();
    }

    let is_in = |text: &str, line: &str| text.lines().any(|other| other == line);
    let kept = edited
        .lines()
        .filter(|line| line.is_empty() || is_in(after, line) || !is_in(before, line));
    let added = after.lines().filter(|line| !is_in(before, line));

    kept.chain(added).flat_map(|line| [line, "\n"]).collect()
}

fn print_nodes(
    out: &mut impl Write,
    dir: &Path,
    plan: &Plan,
    validity: Validity,
    known_hosts: usize,
) -> std::io::Result<()> {
    writeln!(
        out,
        "Wrote the folders of cluster {}, with certificates valid until {}.",
        plan.cluster_id,
        local_minute(validity.to_ms)
    )?;
    for (id, host) in plan.nodes() {
        let role = if id <= VOTERS {
            "broker and controller"
        } else {
            "broker"
        };
        let state = if id > known_hosts { ", new" } else { "" };
        let folder = node_folder(dir, host);
        writeln!(out, "  Node {id} ({role}{state}): {}", folder.display())?;
    }
    Ok(())
}

fn print_next_steps(
    out: &mut impl Write,
    dir: &Path,
    known_hosts: usize,
    is_restore: bool,
) -> std::io::Result<()> {
    let option = if is_restore { " --restore" } else { "" };
    writeln!(
        out,
        "\nCopy each folder to its machine, and run there:\n  sudo sh FOLDER/install{option}"
    )?;
    if known_hosts == 0 {
        writeln!(
            out,
            "The cluster starts when nodes 1 to {VOTERS} run. Connect to it:\n  ottla profile \
             create admin --command-config {} --use",
            shell_word(&dir.join("admin/client.properties").to_string_lossy())
        )?;
    }
    writeln!(
        out,
        "\nKeep {} private, and back it up: it has the keys for renewals and restores.",
        dir.display()
    )
}
