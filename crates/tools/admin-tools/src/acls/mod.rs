//! `kafka-acls` lists, adds and removes access control lists (ACLs).
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: errors go to standard error, and all
//! output is sorted. Beyond Kafka: `--explain`, `--dry-run`, and a list of the entries that a
//! removal will remove. Source: `org.apache.kafka.tools.AclCommand`.
//!
//! `options` and `entries` parse the arguments into a `request`. This file has the steps of each
//! action, and `report` prints the results.

mod entries;
mod options;
mod report;
mod request;

use std::collections::BTreeSet;

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::propagation::CommittedChanges;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::admin::{AclBindingFilter, Admin, ResourcePattern};
use ottla_operations::acls::{self, AclsByResource, explain, remaining};

use request::{Action, IneffectiveNetworks, Request};

pub use options::operation_names;

pub const TOOL: Tool = Tool {
    name: "kafka-acls",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    options::parse(session, options)
        .and_then(|request| execute(session, &request))
        .or_else(|error| report::error(session, error))
}

fn execute(session: &mut Session, request: &Request) -> anyhow::Result<Exit> {
    let first_call = match request.action {
        Action::Remove { .. } | Action::RemoveEach { .. } => "deleteAcls",
        _ => "describeAcls",
    };

    connect::with_admin(
        session,
        &request.connection,
        first_call,
        async |session, admin| {
            match &request.action {
                Action::List {
                    resources,
                    principals,
                } => list(session, admin, resources, principals).await?,
                Action::Explain(queries) => {
                    let explaining = explain::explain(admin, queries);
                    let answers = session.with_progress("Listing ACLs", explaining).await?;
                    report::explanations(session, &answers)?;
                }
                Action::Add {
                    acls,
                    ineffective_networks,
                    dry_run,
                } => {
                    check_networks(session, admin, acls, *ineffective_networks).await?;
                    add(session, admin, acls, *dry_run).await?;
                }
                Action::Remove {
                    acls,
                    force,
                    dry_run,
                } => return remove(session, admin, acls, *force, *dry_run).await,
                Action::RemoveEach {
                    acls: wanted,
                    force,
                } => {
                    for (resource, entries) in wanted {
                        if *force || report::confirm_as_kafka(session, resource, entries)? {
                            acls::remove(admin, &acls::filters(resource, entries)).await?;
                        }
                    }
                }
            }
            Ok(Exit::SUCCESS)
        },
    )
}

async fn list(
    session: &mut Session,
    admin: &Admin,
    resources: &BTreeSet<ResourcePattern>,
    principals: &BTreeSet<String>,
) -> anyhow::Result<()> {
    let mut filters: Vec<AclBindingFilter> = resources
        .iter()
        .map(|resource| acls::binding_filter(resource, None))
        .collect();
    if filters.is_empty() {
        filters.push(AclBindingFilter::ANY);
    }

    let found = session
        .with_progress("Listing ACLs", acls::list(admin, &filters))
        .await?;
    report::list(session, &found, principals)
}

async fn check_networks(
    session: &mut Session,
    admin: &Admin,
    wanted: &AclsByResource,
    handling: IneffectiveNetworks,
) -> anyhow::Result<()> {
    if handling == IneffectiveNetworks::Ignore {
        return Ok(());
    }

    for reason in acls::ineffective_networks(admin, &acls::bindings(wanted)).await? {
        if handling == IneffectiveNetworks::Reject {
            return Err(Usage(reason).into());
        }
        session.warn(reason);
    }
    Ok(())
}

/// Creates the entries that do not exist yet, and waits for the brokers to apply them.
async fn add(
    session: &mut Session,
    admin: &Admin,
    wanted: &AclsByResource,
    dry_run: bool,
) -> anyhow::Result<()> {
    let mut added = Vec::new();
    for (resource, entries) in wanted {
        let splitting = acls::split_existing(admin, resource, entries);
        let (existing, missing) = session.with_progress("Listing ACLs", splitting).await?;
        report::adding(session, resource, &existing, &missing, dry_run)?;

        let new = acls::bindings([(resource, &missing)]);
        if !dry_run && !new.is_empty() {
            session
                .with_progress("Adding ACLs", acls::add(admin, &new))
                .await?;
        }
        added.extend(new);
    }

    // Brokers apply changes in order, so the last one stands for all.
    let last = added.last().filter(|_| !dry_run);
    let committed = CommittedChanges {
        acls: Vec::from_iter(last.map(|acl| (acls::exact_filter(acl), true))),
        ..Default::default()
    };
    committed.wait_for_brokers(session, admin).await;

    report::added(session, &added, dry_run)
}

/// Removes the matching entries after a single confirmation, which `force` skips. An `ottla`
/// command then fails if other ACLs have the same effect.
async fn remove(
    session: &mut Session,
    admin: &Admin,
    wanted: &AclsByResource,
    force: bool,
    dry_run: bool,
) -> anyhow::Result<Exit> {
    let filters: Vec<AclBindingFilter> = wanted
        .iter()
        .flat_map(|(resource, entries)| acls::filters(resource, entries))
        .collect();

    let mut found = AclsByResource::new();
    if dry_run || !force || session.is_ottla_command() {
        let listing = acls::list(admin, &filters);
        found = session.with_progress("Listing ACLs", listing).await?;
    }

    // This comes first, because the removal may end the caller's permission to list ACLs.
    let mut remaining = BTreeSet::new();
    if session.is_ottla_command() {
        check_unmatched_principals(wanted, &found)?;
        remaining = remaining::after_removal(admin, wanted, &found).await?;
    }

    if dry_run {
        report::planned_removal(session, &found)?;
        return report::remaining(&remaining, &found, dry_run);
    }
    if found.is_empty() && !remaining.is_empty() {
        return report::remaining(&remaining, &found, dry_run);
    }
    if !force && !found.is_empty() && !report::confirm_removal(session, &found)? {
        return Ok(Exit::FAILURE);
    }

    let removed = session
        .with_progress("Removing ACLs", acls::remove(admin, &filters))
        .await?;
    let removed = acls::bindings(&removed);

    // Brokers apply the removals of one request together, so one stands for all.
    let committed = CommittedChanges {
        acls: Vec::from_iter(removed.last().map(|acl| (acls::exact_filter(acl), false))),
        ..Default::default()
    };
    committed.wait_for_brokers(session, admin).await;

    report::removed(session, &removed)?;
    report::remaining(&remaining, &found, dry_run)
}

/// Rejects a principal such as `user:bob`, unless an ACL to remove has that very spelling.
fn check_unmatched_principals(
    wanted: &AclsByResource,
    found: &AclsByResource,
) -> Result<(), Usage> {
    let matched = BTreeSet::from_iter(found.values().flatten().map(|entry| &entry.principal));
    let error = wanted
        .values()
        .flatten()
        .filter(|entry| !matched.contains(&entry.principal))
        .find_map(|entry| entries::wrong_case_error(&entry.principal));
    error.map_or(Ok(()), |error| Err(Usage(error)))
}
