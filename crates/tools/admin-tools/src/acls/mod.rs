//! `kafka-acls` lists, adds and removes access control lists (ACLs).
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: errors go to standard error, and all
//! output is sorted. Beyond Kafka: `--explain`, `--dry-run`, and a list of the entries that a
//! removal will remove. Source: `org.apache.kafka.tools.AclCommand`.

mod entries;
pub mod explain;
mod options;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure, Usage, is_broken_pipe, one_line};
use ottla_cli::output::{Elide, Format, Table, TableCell, Tone, print_json, printable, text};
use ottla_cli::propagation::CommittedChanges;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::admin::{
    AccessControlEntry, AclBinding, AclBindingFilter, Admin, ResourcePattern,
};
use ottla_client_core::{ClientError, matches_networks};
use ottla_security::network::why_cidr_never_matches;
use ottla_wire::protocol::acls::{AclPermissionType, PatternType};
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::Value;

use entries::AclsByResource;
use options::Action;

pub use options::operation_names;

pub const TOOL: Tool = Tool {
    name: "kafka-acls",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let action = options::parse_action(session, options)?;
    match execute(session, options, action) {
        Err(error)
            if session.compat() && !is_broken_pipe(&error) && !is_kafka_usage_error(&error) =>
        {
            // Kafka's tool prints a stack trace after this line.
            writeln!(
                session.out,
                "Error while executing ACL command: {}",
                one_line(&error)
            )?;
            Ok(Exit::FAILURE)
        }
        Err(error) => Err(with_advice(error)),
        done => done,
    }
}

/// Returns whether Kafka's tool prints its usage for this error. It does not for values that it
/// parses after validating the arguments.
fn is_kafka_usage_error(error: &anyhow::Error) -> bool {
    let found_late = |text: &str| {
        text.starts_with("Cannot parse argument '")
            || text.starts_with("Found multiple arguments for option ")
    };
    error
        .downcast_ref::<Usage>()
        .is_some_and(|usage| !found_late(&usage.0))
}

/// Adds advice to an error caused by the broker configuration rather than by this command.
fn with_advice(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref::<ClientError>() {
        Some(ClientError::Api(api)) if api.code == ErrorCode::SecurityDisabled => {
            let advice =
                "without one, all clients have full access; 'ottla serve --secure' enables ACLs";
            Failure::new(api.message())
                .with_code(api.code)
                .advise(advice)
                .into()
        }
        _ => error,
    }
}

fn execute(session: &mut Session, options: &Options, action: Action) -> anyhow::Result<Exit> {
    // A removal may be meant for the very ACL that has the wrong type.
    if !matches!(action, Action::Remove) && !session.compat() {
        warn_principal_type(session, options);
    }

    let dry_run = options.has("dry-run");
    match action {
        Action::List => {
            let resources = entries::parse_resources(options)?;
            let principals = entries::parse_principals(options, "principal")?;
            connect::with_admin(
                session,
                options.connection(),
                "describeAcls",
                async |session, admin| list(session, admin, &resources, &principals).await,
            )
        }
        Action::Explain => {
            let questions = explain::parse_queries(options)?;
            connect::with_admin(
                session,
                options.connection(),
                "describeAcls",
                async |session, admin| explain::explain(session, admin, &questions).await,
            )
        }
        Action::Add => {
            let pattern_type = options::pattern_type(options)?;
            if matches!(pattern_type, PatternType::Any | PatternType::Match) {
                let text = format!(
                    "A '--resource-pattern-type' value of '{pattern_type}' is not valid when \
                     adding acls."
                );
                return Err(Usage(text).into());
            }

            let entries = entries::entries(options)?;
            if entries.values().any(BTreeSet::is_empty) {
                let text = "You must specify one of: --allow-principal, --deny-principal when \
                            trying to add ACLs.";
                return Err(Usage::new(text).into());
            }

            connect::with_admin(
                session,
                options.connection(),
                "describeAcls",
                async |session, admin| {
                    if !session.compat() {
                        check_networks(session, options, admin, &entries).await?;
                    }
                    add(session, admin, &entries, dry_run).await
                },
            )
        }
        Action::Remove => {
            let entries = entries::entries(options)?;
            let force = options.has("force");
            let uses_non_kafka_options =
                options.has("dry-run") || options.has("yes") || session.format() != Format::Plain;
            let asks_as_kafka = session.compat()
                || (session.is_script_on_terminal()
                    && session.has_console()
                    && !uses_non_kafka_options);
            connect::with_admin(
                session,
                options.connection(),
                "deleteAcls",
                async |session, admin| match asks_as_kafka {
                    true => remove_as_kafka(session, admin, &entries, force).await,
                    false => remove(session, admin, &entries, force, dry_run).await,
                },
            )
        }
    }
}

/// Warns about principals such as `user:alice` or `spiffe://shop`, which brokers accept although
/// they match no user.
fn warn_principal_type(session: &mut Session, options: &Options) {
    let given = options.occurrences(&["principal", "allow-principal", "deny-principal"]);
    let principals: BTreeSet<&str> = given.into_iter().map(|(_, text)| text.trim()).collect();

    for principal in principals {
        match principal.split_once(':') {
            // `Group` is the usual type of custom authorizers.
            None | Some(("User" | "Group", _)) => {}
            Some((kind, name)) if kind.eq_ignore_ascii_case("user") => session.warn(format_args!(
                "{principal} will not match any user: the type is case-sensitive, so use \
                 User:{name}"
            )),
            Some((kind, _)) => session.warn_unless_scripted(format_args!(
                "'{kind}' is read as the type of the principal; for a user with this name, use \
                 User:{principal}"
            )),
        }
    }
}

/// Warns about network ranges that brokers may accept but that match no client. The `ottla`
/// subcommands reject such `--host` values.
async fn check_networks(
    session: &mut Session,
    options: &Options,
    admin: &Admin,
    entries: &AclsByResource,
) -> anyhow::Result<()> {
    let refuses = options.is_short()
        && options
            .typed()
            .iter()
            .any(|word| word.split('=').next() == Some("--host"));

    let mut acls = Vec::new();
    for (pattern, entries) in entries {
        acls.extend(entries.iter().map(|entry| AclBinding {
            pattern: pattern.clone(),
            entry: entry.clone(),
        }));
    }

    let supports_cidr_hosts = matches_networks(admin, &acls).await?;
    for reason in acls
        .iter()
        .filter_map(|acl| why_cidr_never_matches(&acl.entry.host, supports_cidr_hosts))
        .collect::<BTreeSet<_>>()
    {
        if refuses {
            return Err(Usage(reason).into());
        }
        session.warn(reason);
    }

    Ok(())
}

/// Formats a resource as Java prints a `ResourcePattern`.
fn resource_text(resource: &ResourcePattern) -> String {
    let ResourcePattern {
        resource_type,
        name,
        pattern_type,
    } = resource;
    format!(
        "ResourcePattern(resourceType={resource_type}, name={name}, patternType={pattern_type})"
    )
}

/// Formats an entry as Java prints an `AccessControlEntry`.
fn entry_text(entry: &AccessControlEntry) -> String {
    let AccessControlEntry {
        principal,
        host,
        operation,
        permission_type,
    } = entry;
    format!(
        "(principal={principal}, host={host}, operation={operation}, \
         permissionType={permission_type})"
    )
}

fn format_entries<'a>(entries: impl IntoIterator<Item = &'a AccessControlEntry>) -> String {
    entries
        .into_iter()
        .map(|entry| format!("\t{}", entry_text(entry)))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Formats a resource and the entries to change. `shown` prepares a line for the output stream.
fn change_text<'a>(
    resource: &ResourcePattern,
    entries: impl IntoIterator<Item = &'a AccessControlEntry>,
    shown: impl Fn(&str) -> String,
) -> (String, String) {
    let lines: Vec<String> = entries
        .into_iter()
        .map(|entry| format!("\t{}", shown(&entry_text(entry))))
        .collect();
    (shown(&resource_text(resource)), lines.join("\n"))
}

fn group_by_resource(bindings: impl IntoIterator<Item = AclBinding>) -> AclsByResource {
    let mut entries = AclsByResource::new();
    for AclBinding { pattern, entry } in bindings {
        entries.entry(pattern).or_default().insert(entry);
    }
    entries
}

fn as_json(entries: &AclsByResource, more: &[(&str, Value)]) -> Vec<Value> {
    entries
        .iter()
        .flat_map(|(resource, entries)| {
            entries
                .iter()
                .map(move |entry| entry_json(resource, entry, more))
        })
        .collect()
}

fn entry_json(
    resource: &ResourcePattern,
    entry: &AccessControlEntry,
    more: &[(&str, Value)],
) -> Value {
    let mut object = serde_json::Map::new();
    for (name, value) in [
        ("resourceType", resource.resource_type.name()),
        ("name", &resource.name),
        ("patternType", resource.pattern_type.name()),
        ("principal", &entry.principal),
        ("host", &entry.host),
        ("operation", entry.operation.name()),
        ("permissionType", entry.permission_type.name()),
    ] {
        object.insert(name.to_owned(), value.into());
    }
    object.extend(
        more.iter()
            .map(|(name, value)| (name.to_string(), value.clone())),
    );
    Value::Object(object)
}

fn table(entries: &AclsByResource) -> Table {
    let mut table = Table::new([
        text("RESOURCE"),
        text("NAME").cut(Elide::Middle),
        text("PATTERN").optional(),
        text("PRINCIPAL").cut(Elide::Middle),
        text("HOST"),
        text("OPERATION"),
        text("PERMISSION"),
    ]);

    for (resource, entries) in entries {
        for entry in entries {
            let tone = if entry.permission_type == AclPermissionType::Deny {
                Tone::Bad
            } else {
                Tone::Good
            };

            table.row([
                resource.resource_type.into(),
                resource.name.as_str().into(),
                resource.pattern_type.into(),
                entry.principal.as_str().into(),
                entry.host.as_str().into(),
                entry.operation.into(),
                TableCell::with_tone(entry.permission_type, tone),
            ]);
        }
    }

    table
}

fn print_resources(out: &mut dyn Write, entries: &AclsByResource) -> io::Result<()> {
    for (resource, entries) in entries {
        writeln!(
            out,
            "Current ACLs for resource `{}`:\n{}\n",
            resource_text(resource),
            format_entries(entries)
        )?;
    }
    Ok(())
}

async fn list(
    session: &mut Session,
    admin: &Admin,
    resources: &BTreeSet<ResourcePattern>,
    principals: &BTreeSet<String>,
) -> anyhow::Result<Exit> {
    let mut filters: Vec<AclBindingFilter> = resources
        .iter()
        .map(|resource| entries::binding_filter(resource, None))
        .collect();
    if filters.is_empty() {
        filters.push(AclBindingFilter::ANY);
    }

    let mut bindings = Vec::new();
    for filter in &filters {
        bindings.extend(
            session
                .with_progress("Listing ACLs", admin.describe_acls(filter))
                .await?,
        );
    }

    let acls_of = |principal: &str| {
        group_by_resource(
            bindings
                .iter()
                .filter(|binding| binding.entry.principal == principal)
                .cloned(),
        )
    };

    let wanted = || {
        group_by_resource(
            bindings
                .iter()
                .filter(|binding| {
                    principals.is_empty() || principals.contains(&binding.entry.principal)
                })
                .cloned(),
        )
    };

    match session.format() {
        Format::Json => print_json(session, &as_json(&wanted(), &[]))?,
        Format::Table => {
            let wanted = wanted();
            if wanted.is_empty() {
                session.warn("no matching ACLs");
            } else {
                table(&wanted).print(session)?;
            }
        }
        Format::Plain if principals.is_empty() => print_resources(&mut session.out, &wanted())?,
        Format::Plain => {
            for principal in principals {
                writeln!(session.out, "ACLs for principal `{principal}`")?;
                print_resources(&mut session.out, &acls_of(principal))?;
            }
        }
    }

    Ok(Exit::SUCCESS)
}

/// Creates the entries that do not exist yet, and waits for the brokers to apply them.
async fn add(
    session: &mut Session,
    admin: &Admin,
    entries: &AclsByResource,
    dry_run: bool,
) -> anyhow::Result<Exit> {
    let is_text = session.format() != Format::Json;
    let mut added = AclsByResource::new();
    let mut committed = CommittedChanges::default();
    for (resource, entries) in entries {
        let existing = session
            .with_progress(
                "Listing ACLs",
                admin.describe_acls(&entries::binding_filter(resource, None)),
            )
            .await?;
        let mut missing = BTreeSet::new();

        for entry in entries {
            let binding = AclBinding {
                pattern: resource.clone(),
                entry: entry.clone(),
            };
            if !existing.contains(&binding) {
                missing.insert(entry.clone());
            } else if is_text {
                let pattern = resource_text(resource);
                let entry = entry_text(entry);
                writeln!(
                    session.out,
                    "Acl (pattern={pattern}, entry={entry}) already exists."
                )?;
            }
        }

        if missing.is_empty() {
            continue;
        }

        if is_text {
            let begin = if dry_run { "Would add" } else { "Adding" };
            let (resource, lines) = change_text(resource, &missing, |line| session.shown(line));
            writeln!(
                session.out,
                "{begin} ACLs for resource `{resource}`: \n {lines}\n"
            )?;
        }

        if !dry_run {
            let new = missing.iter().map(|entry| AclBinding {
                pattern: resource.clone(),
                entry: entry.clone(),
            });
            let results = session
                .with_progress("Adding ACLs", admin.create_acls(&new.collect::<Vec<_>>()))
                .await;
            results.into_values().collect::<Result<(), ClientError>>()?;
            // Brokers apply changes in order, so the last one stands for all.
            committed.acls = vec![(entries::binding_filter(resource, missing.last()), true)];
        }
        added.insert(resource.clone(), missing);
    }

    committed.wait_for_brokers(session, admin).await;
    if !is_text {
        print_json(
            session,
            &as_json(
                &added,
                &[("change", "added".into()), ("dryRun", dry_run.into())],
            ),
        )?;
    }

    Ok(Exit::SUCCESS)
}

/// Returns the filters for the entries to remove. A resource without entries matches all its ACLs.
fn removal_filters(entries: &AclsByResource) -> BTreeMap<&ResourcePattern, Vec<AclBindingFilter>> {
    let filters_of = |resource: &ResourcePattern, entries: &BTreeSet<AccessControlEntry>| {
        if entries.is_empty() {
            vec![entries::binding_filter(resource, None)]
        } else {
            entries
                .iter()
                .map(|entry| entries::binding_filter(resource, Some(entry)))
                .collect()
        }
    };
    entries
        .iter()
        .map(|(resource, entries)| (resource, filters_of(resource, entries)))
        .collect()
}

/// Removes the matching entries after a single confirmation, which `force` skips.
async fn remove(
    session: &mut Session,
    admin: &Admin,
    entries: &AclsByResource,
    force: bool,
    dry_run: bool,
) -> anyhow::Result<Exit> {
    let filters: Vec<AclBindingFilter> = removal_filters(entries).into_values().flatten().collect();
    if dry_run || !force {
        let mut found = Vec::new();
        for filter in &filters {
            found.extend(
                session
                    .with_progress("Listing ACLs", admin.describe_acls(filter))
                    .await?,
            );
        }

        let found = group_by_resource(found);
        let count: usize = found.values().map(BTreeSet::len).sum();
        if dry_run {
            match session.format() {
                Format::Json => print_json(
                    session,
                    &as_json(
                        &found,
                        &[("change", "removed".into()), ("dryRun", true.into())],
                    ),
                )?,
                _ if count == 0 => writeln!(session.out, "No ACL would be removed.")?,
                _ => {
                    for (resource, entries) in &found {
                        let (resource, lines) =
                            change_text(resource, entries, |line| session.shown(line));
                        writeln!(
                            session.out,
                            "Would remove ACLs for resource `{resource}`: \n {lines}\n"
                        )?;
                    }
                }
            }

            return Ok(Exit::SUCCESS);
        }

        if count > 0 {
            writeln!(session.err, "These ACLs will be removed ({count}):")?;
            for (resource, entries) in &found {
                let (resource, lines) = change_text(resource, entries, printable);
                writeln!(session.err, "{resource}\n{lines}")?;
            }
            let question = if count == 1 {
                "Remove it?".to_owned()
            } else {
                format!("Remove these {count} ACLs?")
            };
            if !session.confirm(&question, true)? {
                return Ok(Exit::FAILURE);
            }
        }
    }

    let results = session
        .with_progress("Removing ACLs", admin.delete_acls(&filters))
        .await;
    let removed: Vec<Vec<AclBinding>> =
        results.into_values().collect::<Result<_, ClientError>>()?;
    let removed = group_by_resource(removed.into_iter().flatten());

    // Brokers apply the removals of one request together, so one stands for all.
    let last = removed
        .last_key_value()
        .map(|(resource, entries)| (entries::binding_filter(resource, entries.last()), false));
    CommittedChanges {
        acls: Vec::from_iter(last),
        ..Default::default()
    }
    .wait_for_brokers(session, admin)
    .await;

    match removed.values().map(BTreeSet::len).sum::<usize>() {
        _ if session.format() == Format::Json => {
            print_json(
                session,
                &as_json(
                    &removed,
                    &[("change", "removed".into()), ("dryRun", false.into())],
                ),
            )?;
        }
        // Print nothing when piped, to match Kafka's tool.
        _ if session.format() == Format::Plain => {}
        0 => writeln!(session.out, "There was no such ACL.")?,
        1 => writeln!(session.out, "Removed 1 ACL.")?,
        count => writeln!(session.out, "Removed {count} ACLs.")?,
    }

    Ok(Exit::SUCCESS)
}

/// Removes entries as Kafka's tool does, with a confirmation prompt for each resource.
async fn remove_as_kafka(
    session: &mut Session,
    admin: &Admin,
    entries: &AclsByResource,
    force: bool,
) -> anyhow::Result<Exit> {
    for (resource, filters) in removal_filters(entries) {
        if !force {
            let resource_text = resource_text(resource);
            match &entries[resource] {
                all if all.is_empty() => {
                    writeln!(
                        session.out,
                        "Are you sure you want to delete all ACLs for resource filter \
                         `{resource_text}`? (y/n)"
                    )?;
                }
                some => writeln!(
                    session.out,
                    "Are you sure you want to remove ACLs: \n {}\n from resource filter \
                     `{resource_text}`? (y/n)",
                    format_entries(some)
                )?,
            }

            session.out.flush()?;
            if !session.has_console() {
                return Err(Failure::new(NO_CONSOLE_MESSAGE).into());
            }

            let mut answer = String::new();
            io::stdin().read_line(&mut answer)?;

            if !answer
                .trim_end_matches(['\r', '\n'])
                .eq_ignore_ascii_case("y")
            {
                continue;
            }
        }

        admin
            .delete_acls(&filters)
            .await
            .into_values()
            .collect::<Result<Vec<_>, ClientError>>()?;
    }

    Ok(Exit::SUCCESS)
}

/// Java's message for a prompt without a terminal.
const NO_CONSOLE_MESSAGE: &str = "Cannot invoke \"java.io.Console.readLine()\" because the return \
                                  value of \"java.lang.System.console()\" is null";
