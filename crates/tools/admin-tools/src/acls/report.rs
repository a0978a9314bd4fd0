//! Prints ACLs, changes to them and explanations, and asks before a removal.

use std::collections::BTreeSet;
use std::io::{self, Write};

use ottla_cli::args::join_names;
use ottla_cli::exit::{Exit, Failure, Usage, is_broken_pipe, one_line};
use ottla_cli::output::{Elide, Format, TableCell, Tone, paint, print_json, printable, text};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{AccessControlEntry, AclBinding, ResourcePattern};
use ottla_operations::acls::explain::{AccessQuery, Explanation, binding_to_acl};
use ottla_operations::acls::text::{acl_text, format_acl_flags};
use ottla_operations::acls::{AclsByResource, Entries, bindings, group_by_resource};
use ottla_security::acl::{Acl, WILDCARD};
use ottla_wire::protocol::acls::AclPermissionType;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};

/// An error names this many ACLs, and counts the rest.
const MAX_NAMED_ACLS: usize = 3;

/// Java's message for a prompt without a terminal.
const NO_CONSOLE_MESSAGE: &str = "Cannot invoke \"java.io.Console.readLine()\" because the return \
                                  value of \"java.lang.System.console()\" is null";

/// Returns the error with advice, or prints it on standard output as Kafka's tool does.
pub(super) fn error(session: &mut Session, error: anyhow::Error) -> anyhow::Result<Exit> {
    if !session.compat() || is_broken_pipe(&error) || is_kafka_usage_error(&error) {
        return Err(with_advice(error));
    }

    // Kafka's tool prints a stack trace after this line.
    writeln!(
        session.out,
        "Error while executing ACL command: {}",
        one_line(&error)
    )?;
    Ok(Exit::FAILURE)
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

fn to_acls(bindings: &[AclBinding]) -> Vec<Acl> {
    bindings.iter().cloned().map(binding_to_acl).collect()
}

fn acl_report(acls: &[Acl]) -> Report<'_, Acl> {
    Report::new(acls)
        .column("resourceType", text("RESOURCE"), |acl| {
            acl.resource_type.name()
        })
        .column("name", text("NAME").cut(Elide::Middle), |acl| {
            &acl.resource_name
        })
        .column("patternType", text("PATTERN").optional(), |acl| {
            acl.pattern_type.name()
        })
        .column("principal", text("PRINCIPAL").cut(Elide::Middle), |acl| {
            &acl.principal
        })
        .column("host", text("HOST"), |acl| &acl.host)
        .column("operation", text("OPERATION"), |acl| acl.operation.name())
        .column("permissionType", text("PERMISSION"), |acl| {
            acl.permission_type.name()
        })
        .shown_as(|acl| {
            let is_denied = acl.permission_type == AclPermissionType::Deny;
            let tone = if is_denied { Tone::Bad } else { Tone::Good };
            TableCell::with_tone(acl.permission_type, tone)
        })
}

fn print_changes_json(
    session: &mut Session,
    acls: &[AclBinding],
    change: &str,
    dry_run: bool,
) -> anyhow::Result<()> {
    acl_report(&to_acls(acls))
        .json_only("change", |_| change)
        .json_only("dryRun", |_| dry_run)
        .print(session)
}

/// Prints the ACLs of the principals, or all if there are no principals.
pub(super) fn list(
    session: &mut Session,
    found: &AclsByResource,
    principals: &BTreeSet<String>,
) -> anyhow::Result<()> {
    let mut wanted = bindings(found);
    wanted.retain(|acl| principals.is_empty() || principals.contains(&acl.entry.principal));

    match session.format() {
        Format::Table if wanted.is_empty() => session.warn("no matching ACLs"),
        Format::Table | Format::Json => acl_report(&to_acls(&wanted)).print(session)?,
        Format::Plain if principals.is_empty() => print_resources(&mut session.out, found)?,
        Format::Plain => {
            for principal in principals {
                let own = wanted
                    .iter()
                    .filter(|acl| acl.entry.principal == *principal);
                writeln!(session.out, "ACLs for principal `{principal}`")?;
                print_resources(&mut session.out, &group_by_resource(own.cloned()))?;
            }
        }
    }
    Ok(())
}

/// Prints the lines that precede the addition of a resource's `missing` entries.
pub(super) fn adding(
    session: &mut Session,
    resource: &ResourcePattern,
    existing: &Entries,
    missing: &Entries,
    dry_run: bool,
) -> io::Result<()> {
    if session.format() == Format::Json {
        return Ok(());
    }

    for entry in existing {
        let pattern = resource_text(resource);
        let entry = entry_text(entry);
        writeln!(
            session.out,
            "Acl (pattern={pattern}, entry={entry}) already exists."
        )?;
    }
    if !missing.is_empty() {
        print_change(
            session,
            if dry_run { "Would add" } else { "Adding" },
            resource,
            missing,
        )?;
    }
    Ok(())
}

pub(super) fn added(
    session: &mut Session,
    acls: &[AclBinding],
    dry_run: bool,
) -> anyhow::Result<()> {
    if session.format() == Format::Json {
        print_changes_json(session, acls, "added", dry_run)?;
    }
    Ok(())
}

pub(super) fn planned_removal(session: &mut Session, found: &AclsByResource) -> anyhow::Result<()> {
    if session.format() == Format::Json {
        return print_changes_json(session, &bindings(found), "removed", true);
    }

    if found.is_empty() {
        writeln!(session.out, "No ACL would be removed.")?;
    }
    for (resource, entries) in found {
        print_change(session, "Would remove", resource, entries)?;
    }
    Ok(())
}

/// Lists the ACLs on standard error, and returns whether to remove them.
pub(super) fn confirm_removal(
    session: &mut Session,
    found: &AclsByResource,
) -> anyhow::Result<bool> {
    let count: usize = found.values().map(BTreeSet::len).sum();
    writeln!(session.err, "These ACLs will be removed ({count}):")?;
    for (resource, entries) in found {
        let resource = printable(&resource_text(resource));
        let lines = format_entries(entries, printable);
        writeln!(session.err, "{resource}\n{lines}")?;
    }

    let question = if count == 1 {
        "Remove it?".to_owned()
    } else {
        format!("Remove these {count} ACLs?")
    };
    session.confirm(&question, true)
}

/// Asks as Kafka's tool does whether to remove a resource's entries, or all if there are none.
pub(super) fn confirm_as_kafka(
    session: &mut Session,
    resource: &ResourcePattern,
    entries: &Entries,
) -> anyhow::Result<bool> {
    let resource = resource_text(resource);
    let what = if entries.is_empty() {
        "delete all ACLs for".to_owned()
    } else {
        format!(
            "remove ACLs: \n {}\n from",
            format_entries(entries, str::to_owned)
        )
    };
    writeln!(
        session.out,
        "Are you sure you want to {what} resource filter `{resource}`? (y/n)"
    )?;

    session.out.flush()?;
    if !session.has_console() {
        return Err(Failure::new(NO_CONSOLE_MESSAGE).into());
    }

    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(answer
        .trim_end_matches(['\r', '\n'])
        .eq_ignore_ascii_case("y"))
}

pub(super) fn removed(session: &mut Session, acls: &[AclBinding]) -> anyhow::Result<()> {
    match (session.format(), acls.len()) {
        (Format::Json, _) => print_changes_json(session, acls, "removed", false)?,
        (Format::Plain, 0) if session.is_ottla_command() && !session.quiet() => {
            session.warn("there was no such ACL");
        }
        // Print nothing when piped, to match Kafka's tool.
        (Format::Plain, _) => {}
        (Format::Table, 0) => writeln!(session.out, "There was no such ACL.")?,
        (Format::Table, 1) => writeln!(session.out, "Removed 1 ACL.")?,
        (Format::Table, count) => writeln!(session.out, "Removed {count} ACLs.")?,
    }
    Ok(())
}

/// Fails if ACLs remain that have the effect of those to remove. `matched` are those that exist.
pub(super) fn remaining(
    remaining: &BTreeSet<Acl>,
    matched: &AclsByResource,
    dry_run: bool,
) -> anyhow::Result<Exit> {
    let Some(first) = remaining.first() else {
        return Ok(Exit::SUCCESS);
    };

    let outcome = if matched.is_empty() {
        "no ACL matches exactly, and"
    } else if dry_run {
        "even without the matching ACLs,"
    } else {
        "the matching ACLs were removed, but"
    };
    let effect = if first.permission_type == AclPermissionType::Deny {
        "denied"
    } else {
        "allowed"
    };

    let mut rules = Vec::from_iter(remaining.iter().take(MAX_NAMED_ACLS).map(acl_line));
    if remaining.len() > MAX_NAMED_ACLS {
        rules.push(format!("{} more", remaining.len() - MAX_NAMED_ACLS));
    }
    let failure = Failure::new(format!(
        "{outcome} the access is still {effect} by {}",
        join_names(rules, "and")
    ));

    // Others depend on an ACL for all users, so do not offer to remove it.
    let advice = if first.principal == "User:*" {
        "replace that ACL by narrower ones".to_owned()
    } else {
        let which = if remaining.len() == 1 {
            "it"
        } else {
            "the first"
        };
        format!(
            "'ottla acls --remove {}' removes {which}",
            format_acl_flags(first)
        )
    };
    Err(failure.advise(advice).into())
}

fn print_change(
    session: &mut Session,
    verb: &str,
    resource: &ResourcePattern,
    entries: &Entries,
) -> io::Result<()> {
    let resource = session.shown(&resource_text(resource));
    let lines = format_entries(entries, |line| session.shown(line));
    writeln!(
        session.out,
        "{verb} ACLs for resource `{resource}`: \n {lines}\n"
    )
}

fn print_resources(out: &mut dyn Write, entries: &AclsByResource) -> io::Result<()> {
    for (resource, entries) in entries {
        writeln!(
            out,
            "Current ACLs for resource `{}`:\n{}\n",
            resource_text(resource),
            format_entries(entries, str::to_owned)
        )?;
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

/// Formats a line for each entry. `shown` prepares a line for the output stream.
fn format_entries(entries: &Entries, shown: impl Fn(&str) -> String) -> String {
    let line = |entry: &AccessControlEntry| format!("\t{}", shown(&entry_text(entry)));
    Vec::from_iter(entries.iter().map(line)).join("\n")
}

pub(super) fn explanations(
    session: &mut Session,
    answers: &[Explanation<'_>],
) -> anyhow::Result<()> {
    let program = session.program().to_owned() + &session.connection_flags();
    if session.format() == Format::Json {
        let documents = answers
            .iter()
            .map(|answer| explanation_json(answer, &program));
        return print_json(session, &Vec::from_iter(documents));
    }

    let color = session.color();
    for answer in answers {
        print_explanation(&mut session.out, answer, &program, color)?;
    }
    if answers.iter().any(|answer| !answer.is_allowed) {
        writeln!(
            session.out,
            "Principals in the brokers' super.users may do everything."
        )?;
    }
    Ok(())
}

/// Returns the commands that would allow the access.
fn commands(answer: &Explanation<'_>, program: &str) -> Vec<String> {
    let removals = answer.to_remove.iter().map(|acl| ("remove", acl));
    let additions = answer.to_add.iter().map(|acl| ("add", acl));
    removals
        .chain(additions)
        .map(|(action, acl)| format!("{program} --{action} {}", format_acl_flags(acl)))
        .collect()
}

fn print_explanation(
    out: &mut dyn Write,
    answer: &Explanation<'_>,
    program: &str,
    color: bool,
) -> io::Result<()> {
    let AccessQuery {
        principal,
        host,
        operation,
        pattern:
            ResourcePattern {
                resource_type,
                name,
                ..
            },
    } = answer.query;

    let verdict = if answer.is_allowed {
        paint("may", Tone::Good, color)
    } else {
        paint("may not", Tone::Bad, color)
    };
    let what = printable(&format!("{operation} {resource_type} {name}{}", from(host)));
    writeln!(
        out,
        "{} {verdict} {what}",
        printable(&principal.to_string())
    )?;

    match &answer.decided_by {
        Some(acl) => writeln!(out, "  because:  {}", acl_line(acl))?,
        _ if answer.resource_has_acls => writeln!(out, "  because:  no ACL allows it")?,
        _ => writeln!(
            out,
            "  because:  the resource has no ACL (brokers with allow.everyone.if.no.acl.found=true \
             allow it)"
        )?,
    }

    for (acl, reason) in &answer.near_misses {
        writeln!(
            out,
            "  nearly:   {}\n            {}",
            acl_line(acl),
            printable(reason)
        )?;
    }

    commands(answer, program)
        .iter()
        .try_for_each(|command| writeln!(out, "  to allow: {command}"))
}

fn explanation_json(answer: &Explanation<'_>, program: &str) -> Value {
    let AccessQuery {
        principal,
        host,
        operation,
        pattern,
    } = answer.query;
    let acl_json = |acl: &Acl| acl_report(std::slice::from_ref(acl)).json()[0].take();
    let near_misses: Vec<Value> = answer
        .near_misses
        .iter()
        .map(|(acl, reason)| json!({"acl": acl_json(acl), "reason": reason}))
        .collect();
    json!({
        "principal": principal.to_string(),
        "host": host,
        "operation": operation.name(),
        "resourceType": pattern.resource_type.name(),
        "name": pattern.name,
        "allowed": answer.is_allowed,
        "decidedBy": answer.decided_by.as_ref().map(acl_json),
        "resourceHasAcls": answer.resource_has_acls,
        "nearMisses": near_misses,
        "commands": commands(answer, program),
    })
}

fn acl_line(acl: &Acl) -> String {
    printable(&(acl_text(acl) + &from(&acl.host)))
}

fn from(host: &str) -> String {
    if host == WILDCARD {
        String::new()
    } else {
        format!(" from {host}")
    }
}
