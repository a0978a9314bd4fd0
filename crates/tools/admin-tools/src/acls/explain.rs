//! `kafka-acls --explain` shows whether the ACLs allow an operation, which ACL decides, which ones
//! nearly match, and which commands would allow it.
//!
//! It applies the brokers' authorization logic to the listed ACLs. Brokers do not expose
//! `super.users` and `allow.everyone.if.no.acl.found`, so the output notes where they matter.

use std::io::{self, Write};
use std::net::IpAddr;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::output::{Format, Tone, paint, print_json, printable};
use ottla_cli::session::Session;
use ottla_client_core::admin::{
    AccessControlEntry, AclBinding, AclBindingFilter, Admin, ResourcePattern,
};
use ottla_client_core::matches_networks;
use ottla_security::acl::{Acl, Authorizer, Decision, Resource, WILDCARD, host_text};
use ottla_security::network::why_cidr_never_matches;
use ottla_security::principal::Principal;
use ottla_wire::common::escape::shell_word;
use ottla_wire::common::suggest;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclPermissionType::{Allow, Deny};
use ottla_wire::protocol::acls::{AclOperation, PatternType};
use serde_json::{Value, json};

use super::entries;
use super::options::to_pascal_case;

/// One access to check: a principal's operation on a resource.
pub(super) struct AccessQuery {
    principal: Principal,
    /// The client's address. With `*`, only wildcard-host ACLs match.
    host: String,
    operation: AclOperation,
    pattern: ResourcePattern,
}

pub(super) fn parse_queries(options: &Options) -> anyhow::Result<Vec<AccessQuery>> {
    let host = match options.value("host")? {
        None => WILDCARD.to_owned(),
        Some(text) => host_text(text.parse().map_err(|_| {
            Usage(format!(
                "--host takes the client's IP address, not '{text}'"
            ))
        })?),
    };

    let mut questions = Vec::new();
    for (pattern, entries) in entries::entries(options)? {
        for entry in entries {
            let Some(principal) = Principal::parse(&entry.principal) else {
                continue;
            };

            let operations = if entry.operation == AclOperation::All {
                pattern.resource_type.operations()
            } else {
                &[entry.operation]
            };
            let question = |&operation| AccessQuery {
                principal: principal.clone(),
                host: host.clone(),
                operation,
                pattern: pattern.clone(),
            };
            questions.extend(operations.iter().map(question));
        }
    }

    if questions.is_empty() {
        return Err(Usage::new("--explain needs a --principal, as in User:alice").into());
    }

    Ok(questions)
}

impl AccessQuery {
    fn resource(&self) -> Resource<'_> {
        Resource {
            resource_type: self.pattern.resource_type,
            name: &self.pattern.name,
        }
    }

    /// Returns whether the resource, the principal, the host and the operation of an ACL match.
    fn match_fields(&self, authorizer: &Authorizer, acl: &Acl) -> [bool; 4] {
        [
            acl.is_about(self.resource()),
            acl.is_for(&self.principal),
            authorizer.matches_host(acl, &self.host),
            acl.covers(self.operation),
        ]
    }

    /// Returns the narrowest ACL that allows this access.
    fn acl(&self) -> Acl {
        let principal = self.principal.to_string();
        let host = self.host.clone();
        let entry = AccessControlEntry {
            principal,
            host,
            operation: self.operation,
            permission_type: Allow,
        };
        binding_to_acl(AclBinding {
            pattern: self.pattern.clone(),
            entry,
        })
    }

    /// Returns why an ACL that nearly matches this query does not apply.
    fn near_miss_reason(&self, authorizer: &Authorizer, acl: &Acl) -> Option<String> {
        // The fields are the resource, principal, host and operation. Exactly one must differ.
        match self.match_fields(authorizer, acl) {
            [false, true, true, true] if acl.resource_type == self.pattern.resource_type => {
                name_mismatch(acl, &self.pattern.name)
            }
            [true, false, true, true] => {
                principal_mismatch(&acl.principal, &self.principal.to_string())
            }
            [true, true, false, true] => Some(match acl.host.parse::<IpAddr>().map(host_text) {
                Err(_) if acl.host.contains('/') => {
                    why_cidr_never_matches(&acl.host, authorizer.matches_networks())
                        .unwrap_or_else(|| format!("it applies only with a --host in {}", acl.host))
                }
                Err(_) => "a host must be an IP address, a network or *, not a name".to_owned(),
                Ok(address) if address != acl.host => {
                    format!("the address must be written {address}")
                }
                Ok(address) => format!("it applies only with --host {address}"),
            }),
            [true, true, true, false] => Some(format!(
                "{} does not include {}",
                acl.operation, self.operation
            )),
            _ => None,
        }
    }
}

/// Explains why the ACL's resource name misses `name`, if it looks meant to match.
fn name_mismatch(acl: &Acl, name: &str) -> Option<String> {
    let written = acl.resource_name.as_str();
    let stem = written.strip_suffix('*').map(|stem| {
        if name.starts_with(stem) {
            stem
        } else {
            stem.trim_end_matches('.')
        }
    });
    match stem {
        Some("") => Some("only LITERAL * matches all names".to_owned()),
        Some(stem) if name.starts_with(stem) => Some(format!(
            "* is not a wildcard inside a name: did you mean PREFIXED {stem}?"
        )),
        _ if name.starts_with(written) => {
            Some("LITERAL matches only the whole name: did you mean PREFIXED?".to_owned())
        }
        _ => is_similar(written, name).then(|| "the name is spelt differently".to_owned()),
    }
}

/// Explains why the principal `written` in an ACL misses `principal`, if it looks meant to match.
fn principal_mismatch(written: &str, principal: &str) -> Option<String> {
    if written
        .strip_suffix('*')
        .is_some_and(|stem| principal.starts_with(stem))
    {
        return Some("User:* is the only wildcard for principals".to_owned());
    }
    let name = |principal: &str| {
        principal
            .split_once(':')
            .unwrap_or_default()
            .1
            .replace(", ", ",")
    };
    is_similar(&name(written), &name(principal))
        .then(|| "the principal is spelt differently".to_owned())
}

fn is_similar(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other) || suggest::closest(one, [other]).is_some()
}

struct Explanation<'a> {
    question: &'a AccessQuery,
    decision: Decision<'a>,
    resource_has_acls: bool,
    /// ACLs that would change the decision if one more field matched, and the reason for each.
    near_misses: Vec<(&'a Acl, String)>,
    /// The suggested commands for granting access.
    commands: Vec<String>,
}

impl<'a> Explanation<'a> {
    fn new(
        question: &'a AccessQuery,
        authorizer: &'a Authorizer,
        acls: &'a [Acl],
        program: &str,
    ) -> Explanation<'a> {
        let decision = authorizer.decide(
            &question.principal,
            &question.host,
            question.operation,
            question.resource(),
        );
        let opposing = acls
            .iter()
            .filter(|acl| (acl.permission_type == Allow) != decision.is_allowed());

        let matching = |permission| {
            acls.iter().filter(move |acl| {
                acl.permission_type == permission
                    && question.match_fields(authorizer, acl) == [true; 4]
            })
        };
        let mut commands: Vec<String> = matching(Deny)
            .map(|acl| format!("{program} --remove {}", format_acl_flags(acl)))
            .collect();
        if matching(Allow).next().is_none() {
            commands.push(format!(
                "{program} --add {}",
                format_acl_flags(&question.acl())
            ));
        }

        Explanation {
            question,
            decision,
            resource_has_acls: acls.iter().any(|acl| acl.is_about(question.resource())),
            near_misses: opposing
                .filter_map(|acl| Some((acl, question.near_miss_reason(authorizer, acl)?)))
                .collect(),
            commands,
        }
    }

    fn print(&self, out: &mut dyn Write, color: bool) -> io::Result<()> {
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
        } = self.question;

        let verdict = if self.decision.is_allowed() {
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

        match self.decision {
            Decision::MatchingAcl(acl) => writeln!(out, "  because:  {}", acl_text(acl))?,
            _ if self.resource_has_acls => writeln!(out, "  because:  no ACL allows it")?,
            _ => writeln!(
                out,
                "  because:  the resource has no ACL (brokers with \
                 allow.everyone.if.no.acl.found=true allow it)"
            )?,
        }

        for (acl, reason) in &self.near_misses {
            writeln!(
                out,
                "  nearly:   {}\n            {}",
                acl_text(acl),
                printable(reason)
            )?;
        }

        self.commands
            .iter()
            .try_for_each(|command| writeln!(out, "  to allow: {command}"))
    }

    fn json(&self) -> Value {
        let AccessQuery {
            principal,
            host,
            operation,
            pattern,
        } = self.question;
        let decided_by = if let Decision::MatchingAcl(acl) = self.decision {
            acl_json(acl)
        } else {
            Value::Null
        };
        let near_misses: Vec<Value> = self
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
            "allowed": self.decision.is_allowed(),
            "decidedBy": decided_by,
            "resourceHasAcls": self.resource_has_acls,
            "nearMisses": near_misses,
            "commands": self.commands,
        })
    }
}

pub(super) async fn explain(
    session: &mut Session,
    admin: &Admin,
    questions: &[AccessQuery],
) -> anyhow::Result<Exit> {
    let bindings = session
        .with_progress("Listing ACLs", admin.describe_acls(&AclBindingFilter::ANY))
        .await?;
    let supports_cidr_hosts = matches_networks(admin, &bindings).await?;
    let (acls, authorizer) = build_authorizer(bindings, supports_cidr_hosts);
    let program = session.program().to_owned() + &session.connection_flags();
    let answers: Vec<Explanation<'_>> = questions
        .iter()
        .map(|question| Explanation::new(question, &authorizer, &acls, &program))
        .collect();

    if session.format() == Format::Json {
        print_json(
            session,
            &answers.iter().map(Explanation::json).collect::<Vec<_>>(),
        )?;
        return Ok(Exit::SUCCESS);
    }

    let color = session.color();
    answers
        .iter()
        .try_for_each(|answer| answer.print(&mut session.out, color))?;

    if answers.iter().any(|answer| !answer.decision.is_allowed()) {
        writeln!(
            session.out,
            "Principals in the brokers' super.users may do everything."
        )?;
    }

    Ok(Exit::SUCCESS)
}

fn build_authorizer(
    bindings: Vec<AclBinding>,
    supports_cidr_hosts: bool,
) -> (Vec<Acl>, Authorizer) {
    let mut acls: Vec<Acl> = bindings.into_iter().map(binding_to_acl).collect();
    acls.sort();
    let mut authorizer = Authorizer::default();
    authorizer.set_matches_networks(supports_cidr_hosts);
    for (id, acl) in (0..).zip(&acls) {
        authorizer.insert(Uuid::from_u128(id), acl.clone());
    }
    (acls, authorizer)
}

/// Explains in JSON whether `asked` is allowed. Suggested commands start with `program`.
pub fn explain_as_json(
    bindings: Vec<AclBinding>,
    supports_cidr_hosts: bool,
    asked: AclBinding,
    program: &str,
) -> Result<Value, Usage> {
    let AclBinding {
        pattern,
        entry:
            AccessControlEntry {
                principal,
                host,
                operation,
                ..
            },
    } = asked;

    let principal =
        Principal::parse(&principal).ok_or_else(|| Usage::new("use the format User:alice"))?;
    let host = match host.as_str() {
        WILDCARD => host,
        text => host_text(
            text.parse()
                .map_err(|_| Usage::new("the host must be the client's IP address"))?,
        ),
    };

    let (acls, authorizer) = build_authorizer(bindings, supports_cidr_hosts);
    Ok(Explanation::new(
        &AccessQuery {
            principal,
            host,
            operation,
            pattern,
        },
        &authorizer,
        &acls,
        program,
    )
    .json())
}

pub fn binding_to_acl(AclBinding { pattern, entry }: AclBinding) -> Acl {
    let ResourcePattern {
        resource_type,
        name: resource_name,
        pattern_type,
    } = pattern;
    let AccessControlEntry {
        principal,
        host,
        operation,
        permission_type,
    } = entry;

    Acl {
        resource_type,
        resource_name,
        pattern_type,
        principal,
        host,
        operation,
        permission_type,
    }
}

fn acl_json(acl: &Acl) -> Value {
    let Acl {
        resource_type,
        resource_name: name,
        pattern_type,
        principal,
        host,
        operation,
        permission_type,
    } = acl.clone();

    let entry = AccessControlEntry {
        principal,
        host,
        operation,
        permission_type,
    };

    super::entry_json(
        &ResourcePattern {
            resource_type,
            name,
            pattern_type,
        },
        &entry,
        &[],
    )
}

fn acl_text(acl: &Acl) -> String {
    let Acl {
        resource_type,
        resource_name,
        pattern_type,
        principal,
        host,
        operation,
        permission_type,
    } = acl;
    printable(&format!(
        "{permission_type} {principal} {operation} on {resource_type} {pattern_type} \
         {resource_name}{}",
        from(host)
    ))
}

fn from(host: &str) -> String {
    if host == WILDCARD {
        String::new()
    } else {
        format!(" from {host}")
    }
}

/// Formats the `--add` or `--remove` arguments that select exactly this ACL.
pub fn format_acl_flags(acl: &Acl) -> String {
    let side = acl.permission_type.name().to_lowercase();
    let mut words = vec![format!("--{side}-principal {}", shell_word(&acl.principal))];
    words
        .extend((acl.host != WILDCARD).then(|| format!("--{side}-host {}", shell_word(&acl.host))));
    words.push(format!(
        "--operation {}",
        to_pascal_case(acl.operation.name())
    ));

    words.push(
        match entries::RESOURCE_FLAGS
            .iter()
            .find(|(_, resource_type)| *resource_type == acl.resource_type)
        {
            Some((flag, _)) => format!("--{flag} {}", shell_word(&acl.resource_name)),
            None => "--cluster".to_owned(),
        },
    );

    words.extend(
        (acl.pattern_type == PatternType::Prefixed)
            .then(|| "--resource-pattern-type prefixed".to_owned()),
    );
    words.join(" ")
}
