//! API routes for ACLs, SCRAM users and quotas.

use std::collections::BTreeMap;

use ottla_client_core::admin::{
    AccessControlEntry, AclBinding, AclBindingFilter, ClientQuotaAlteration, ClientQuotaFilter,
    ResourcePattern, ScramCredentialInfo, UserScramCredentialAlteration,
};
use ottla_client_core::matches_networks;
use ottla_operations::acls::exact_filter;
use ottla_operations::acls::explain::{AccessQuery, binding_to_acl, explain};
use ottla_operations::acls::text::{acl_text, format_acl_flags};
use ottla_operations::configs::{credentials, quotas};
use ottla_security::acl::{Acl, Resource, WILDCARD, host_text};
use ottla_security::network::why_cidr_never_matches;
use ottla_security::principal::Principal;
use ottla_wire::common::scram::Mechanism;
use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};
use serde_json::{Value, json};

use crate::call::ApiCall;
use crate::fields::{Fields, invalid_field};
use crate::list::{self, SortKey};
use crate::plan::{ChangePlan, flag, join_with_commas};
use crate::problem::{Cause, Result, require_all_ok, to_sentence};
use ottla_wire::common::errors::pluralize;

const MAX_ACLS: usize = 100;
const CLUSTER: &str = "kafka-cluster";

fn acl_cells(AclBinding { pattern, entry }: &AclBinding) -> [&str; 7] {
    let resource_type = pattern.resource_type.name();
    let pattern_type = pattern.pattern_type.name();
    [
        &entry.principal,
        &entry.host,
        resource_type,
        &pattern.name,
        pattern_type,
        entry.operation.name(),
        entry.permission_type.name(),
    ]
}

const FIELDS: [&str; 7] = [
    "principal",
    "host",
    "resourceType",
    "name",
    "pattern",
    "operation",
    "permission",
];

fn acl_row(acl: &AclBinding) -> Value {
    FIELDS.into_iter().zip(acl_cells(acl)).collect()
}

/// Parses one exact ACL. Rejects ANY and the like, which a deletion would treat as wildcards.
fn parse_acl(acl: &Value, pattern: &str, permission: &str) -> Result<AclBinding> {
    let resource_type = ResourceType::parse(acl.text("resourceType")?)
        .filter(|resource_type| !resource_type.operations().is_empty());
    let resource_type = resource_type.ok_or_else(|| {
        invalid_field(
            "resourceType",
            "a type such as TOPIC, GROUP, CLUSTER or TRANSACTIONAL_ID",
        )
    })?;
    let operation = AclOperation::parse(acl.text("operation")?).filter(|operation| {
        *operation == AclOperation::All || resource_type.operations().contains(operation)
    });
    let names: Vec<&str> = resource_type
        .operations()
        .iter()
        .map(|operation| operation.name())
        .collect();

    let pattern_type = PatternType::parse(pattern).filter(|pattern_type| {
        matches!(pattern_type, PatternType::Literal | PatternType::Prefixed)
    });
    let permission_type = AclPermissionType::parse(permission).filter(|permission_type| {
        matches!(
            permission_type,
            AclPermissionType::Allow | AclPermissionType::Deny
        )
    });
    let is_the_cluster =
        resource_type == ResourceType::Cluster && acl.maybe_text("name")?.is_none_or(str::is_empty);

    Ok(AclBinding {
        pattern: ResourcePattern {
            resource_type,
            name: if is_the_cluster {
                CLUSTER
            } else {
                acl.name("name")?
            }
            .to_owned(),
            pattern_type: pattern_type
                .ok_or_else(|| invalid_field("pattern", "LITERAL or PREFIXED"))?,
        },
        entry: AccessControlEntry {
            principal: Some(acl.name("principal")?)
                .filter(|principal| Principal::parse(principal).is_some())
                .ok_or_else(|| invalid_field("principal", "as in User:alice"))?
                .to_owned(),
            host: acl
                .maybe_text("host")?
                .filter(|host| !host.is_empty())
                .unwrap_or("*")
                .to_owned(),
            operation: operation.ok_or_else(|| {
                invalid_field("operation", &format!("one of {}", names.join(", ")))
            })?,
            permission_type: permission_type
                .ok_or_else(|| invalid_field("permission", "ALLOW or DENY"))?,
        },
    })
}

async fn fetch_acls(call: &ApiCall) -> Result<Vec<AclBinding>> {
    Ok(call
        .admin()
        .await?
        .describe_acls(&AclBindingFilter::ANY)
        .await?)
}

fn is_about_topic(acl: &AclBinding, name: &str) -> bool {
    let resource_type = ResourceType::Topic;
    binding_to_acl(acl.clone()).is_about(Resource {
        resource_type,
        name,
    })
}

pub(crate) async fn acls(call: &ApiCall) -> Result<Value> {
    let mut acls = fetch_acls(call).await?;
    let topic = call.maybe_name("topic")?;
    acls.sort_by(|one, other| acl_cells(one).cmp(&acl_cells(other)));

    // The search term is matched against both the principal and the resource.
    let matching = acls
        .iter()
        .filter(|acl| topic.is_none_or(|topic| is_about_topic(acl, topic)));
    let matching: Vec<(String, AclBinding)> = matching
        .map(|acl| {
            (
                format!("{} {}", acl.entry.principal, acl.pattern.name),
                acl.clone(),
            )
        })
        .collect();

    let page = list::paginate(
        call,
        matching.iter().collect(),
        |(search_text, acl), field| match field {
            "name" => Some(SortKey::Text(search_text)),
            _ => Some(SortKey::Text(
                acl_cells(acl)[FIELDS.iter().position(|known| *known == field)?],
            )),
        },
    )?;

    Ok(page.answer(
        page.rows.iter().map(|(_, acl)| acl_row(acl)).collect(),
        acls.len(),
    ))
}

/// Parses a request's ACLs. Also returns the preview table and the equivalent CLI commands.
fn requested_acls(
    call: &ApiCall,
    action: &str,
) -> Result<(Vec<AclBinding>, Vec<Vec<String>>, String)> {
    let acls = call
        .items("acls")?
        .iter()
        .map(|acl| parse_acl(acl, acl.text("pattern")?, acl.text("permission")?))
        .collect::<Result<Vec<_>>>()?;

    if acls.is_empty() || acls.len() > MAX_ACLS {
        return Err(invalid_field(
            "acls",
            &format!("a list of 1 to {MAX_ACLS} ACLs"),
        ));
    }

    let rows = acls
        .iter()
        .map(|acl| acl_cells(acl).map(str::to_owned).into())
        .collect();

    let commands: Vec<String> = acls
        .iter()
        .map(|acl| {
            format!(
                "{} {action} {}",
                call.tool("kafka-acls"),
                format_acl_flags(&binding_to_acl(acl.clone()))
            )
        })
        .collect();
    Ok((acls, rows, commands.join("\n")))
}

const COLUMNS: [&str; 7] = [
    "Principal",
    "Host",
    "Type",
    "Name",
    "Pattern",
    "Operation",
    "Permission",
];

fn summarize_acls(acls: &[AclBinding]) -> String {
    let others = if acls.len() > 1 { ", and others" } else { "" };
    acl_text(&binding_to_acl(acls[0].clone())) + others
}

/// Returns a warning if a valid ACL probably does not match what its author intended.
fn acl_typo_warning(
    AclBinding { pattern, entry }: &AclBinding,
    supports_cidr_hosts: bool,
) -> Option<String> {
    let normalized_host = entry.host.parse().ok().map(host_text);
    let (kind, user) = entry.principal.split_once(':').unwrap_or_default();
    let names = [pattern.name.as_str(), user];
    if kind != "User" && kind.eq_ignore_ascii_case("user") {
        Some(format!(
            "'{}' will match nobody: the type is written User",
            entry.principal
        ))
    } else if let Some(reason) = why_cidr_never_matches(&entry.host, supports_cidr_hosts) {
        Some(format!("The ACL has no effect: {reason}"))
    } else if entry.host != "*"
        && !entry.host.contains('/')
        && normalized_host.as_ref() != Some(&entry.host)
    {
        let wanted = normalized_host.unwrap_or_else(|| "one IP address".to_owned());
        Some(format!(
            "Brokers compare the host '{}' as text with a client's address, so write {wanted}",
            entry.host
        ))
    } else if pattern.pattern_type == PatternType::Prefixed && pattern.name.ends_with('*') {
        Some(format!(
            "In the prefix '{}', the * is not a wildcard",
            pattern.name
        ))
    } else if let Some(name) = names
        .iter()
        .find(|name| name.len() > 1 && name.contains('*'))
    {
        Some(format!(
            "In '{name}', the * is not a wildcard: it is one only as a whole name"
        ))
    } else {
        names
            .iter()
            .find(|name| name.trim().len() != name.len())
            .map(|name| format!("The blank in '{name}' is part of the name"))
    }
}

pub(crate) async fn create_acls(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let (acls, rows, command) = requested_acls(call, "--add")?;
    let existing = fetch_acls(call).await?;
    let admin = call.admin().await?;

    let is_first_for_resource = acls
        .iter()
        .any(|acl| !existing.iter().any(|other| other.pattern == acl.pattern));
    let warnings = [
        is_first_for_resource.then_some(
            "If the brokers have allow.everyone.if.no.acl.found=true, a resource's first ACL shuts \
             out all other users",
        ),
        acls.iter()
            .any(|acl| acl.entry.permission_type == AclPermissionType::Deny)
            .then_some("DENY wins over every ALLOW"),
    ];

    let supports_cidr_hosts = matches_networks(admin, &acls).await?;
    let typo_warnings: Vec<String> = acls
        .iter()
        .filter_map(|acl| acl_typo_warning(acl, supports_cidr_hosts))
        .collect();
    let count = pluralize(acls.len(), "ACL");
    let effect = format!("{count} will be added: {}.", summarize_acls(&acls));
    let apply = async move {
        require_all_ok(admin.create_acls(&acls).await).map(|()| format!("Added {count}."))
    };
    Ok(ChangePlan::new(effect, command, Box::pin(apply))
        .with_table(&COLUMNS, rows)
        .warn(typo_warnings)
        .warn(warnings.into_iter().flatten()))
}

pub(crate) async fn delete_acls(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let (acls, rows, command) = requested_acls(call, "--remove --force")?;
    let existing = fetch_acls(call).await?;
    let admin = call.admin().await?;
    if !acls.iter().all(|acl| existing.contains(acl)) {
        return Err(Cause::NotFound.because("there is no such ACL"));
    }

    let is_last_for_resource = acls.iter().any(|acl| {
        existing
            .iter()
            .all(|other| other.pattern != acl.pattern || acls.contains(other))
    });
    let warning = is_last_for_resource.then_some(
        "If the brokers have allow.everyone.if.no.acl.found=true, a resource without ACLs is open \
         to all users",
    );
    let count = pluralize(acls.len(), "ACL");
    let principal = acls[0].entry.principal.clone();
    let effect = format!("{count} will be removed: {}.", summarize_acls(&acls));
    let filters: Vec<AclBindingFilter> = acls.iter().map(exact_filter).collect();
    let apply = async move {
        require_all_ok(admin.delete_acls(&filters).await).map(|()| format!("Removed {count}."))
    };
    Ok(ChangePlan::new(effect, command, Box::pin(apply))
        .with_table(&COLUMNS, rows)
        .warn(warning)
        .require_confirmation(principal.as_str()))
}

/// Explains whether the ACLs allow a principal one operation on a resource.
pub(crate) async fn check_access(call: &ApiCall) -> Result<Value> {
    let asked = parse_acl(&call.body, "LITERAL", "ALLOW")?;
    if asked.entry.operation == AclOperation::All {
        return Err(invalid_field("operation", "one operation, and not ALL"));
    }

    let [principal, _, resource_type, name, _, operation, _] = acl_cells(&asked);
    let query = [AccessQuery {
        principal: Principal::parse(principal)
            .ok_or_else(|| invalid_field("principal", "as in User:alice"))?,
        host: match asked.entry.host.as_str() {
            WILDCARD => WILDCARD.to_owned(),
            text => text
                .parse()
                .map(host_text)
                .map_err(|_| Cause::Invalid.because("the host must be the client's IP address"))?,
        },
        operation: asked.entry.operation,
        pattern: asked.pattern.clone(),
    }];
    let answer = &explain(call.admin().await?, &query).await?[0];

    let verdict = if answer.is_allowed { "may" } else { "may not" };
    let mut sentences = vec![format!(
        "{principal} {verdict} {operation} {resource_type} {name}."
    )];
    if answer.decided_by.is_none() {
        let reason = if answer.resource_has_acls {
            "No ACL allows it."
        } else {
            "The resource has no ACL. Brokers with allow.everyone.if.no.acl.found=true allow it."
        };
        sentences.push(reason.to_owned());
    }
    for (acl, reason) in answer.near_misses.iter().take(10) {
        sentences.push(to_sentence(&format!(
            "{} nearly applies: {reason}",
            acl_text(acl)
        )));
    }
    if !answer.is_allowed {
        sentences.push("Principals in the brokers' super.users may do everything.".to_owned());
    }

    let rules = Vec::from_iter(answer.decided_by.iter().map(rule_row));
    Ok(json!({"isAllowed": answer.is_allowed, "sentences": sentences, "rules": rules}))
}

fn rule_row(acl: &Acl) -> Value {
    let cells: [&str; 7] = [
        &acl.principal,
        &acl.host,
        acl.resource_type.name(),
        &acl.resource_name,
        acl.pattern_type.name(),
        acl.operation.name(),
        acl.permission_type.name(),
    ];
    FIELDS.into_iter().zip(cells).collect()
}

pub(crate) async fn users(call: &ApiCall) -> Result<Value> {
    let credential = |info: &ScramCredentialInfo| {
        let mechanism = credentials::mechanism_name(info);
        json!({"mechanism": mechanism, "iterations": info.iterations})
    };
    let users = credentials::of_all_users(call.admin().await?).await?;
    let rows = users.iter().map(|(name, all)| {
        let credentials: Value = all.iter().map(credential).collect();
        json!({"name": name, "credentials": credentials})
    });
    Ok(json!({
        "rows": rows.collect::<Value>(),
        "hasSingleStore": call.admin().await?.has_single_user_store().await?,
    }))
}

/// Returns the user, the mechanism, the user's credentials and the CLI command.
async fn credential(call: &ApiCall) -> Result<(&str, Mechanism, Vec<ScramCredentialInfo>, String)> {
    let mechanism = Mechanism::from_name(call.text("mechanism")?)
        .ok_or_else(|| invalid_field("mechanism", "SCRAM-SHA-256 or SCRAM-SHA-512"))?;
    let user = call.name("user")?;
    let stored = credentials::of_user(call.admin().await?, user).await?;

    let tool = call.tool("kafka-configs");
    let command = format!(
        "{tool} --alter --entity-type users{}",
        flag("entity-name", user)
    );
    Ok((user, mechanism, stored, command))
}

/// Returns a warning if the user also has a password for a mechanism other than `mechanism`.
fn other_mechanism_warning(stored: &[ScramCredentialInfo], mechanism: Mechanism) -> Option<String> {
    let other = stored
        .iter()
        .find(|info| info.mechanism != Some(mechanism))?;
    Some(format!(
        "The user can still log in with the password for {}, until you also set or delete that",
        credentials::mechanism_name(other)
    ))
}

/// Plans setting a user's SCRAM password. Existing credentials keep their iteration counts.
pub(crate) async fn set_user(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let password = call.name("password")?;
    let admin = call.admin().await?;
    let (user, mechanism, stored, command) = credential(call).await?;
    let name = mechanism.name();
    let has_single_store = admin.has_single_user_store().await?;

    let mut changes = vec![credentials::new_password(&stored, mechanism, password)];
    if has_single_store {
        changes.extend(credentials::for_other_mechanism(&stored, &changes[0]));
    }

    // Omit the password from the CLI command, which then prompts for it.
    let configs = changes.iter().filter_map(|change| match change {
        UserScramCredentialAlteration::Upsertion {
            mechanism,
            iterations,
            ..
        } => Some(format!("{}=[iterations={iterations}]", mechanism.name())),
        UserScramCredentialAlteration::Deletion { .. } => None,
    });
    let command = command + &flag("add-config", join_with_commas(configs));

    let apply = async move {
        credentials::alter(admin, user, &changes, has_single_store).await?;
        Ok(format!("User '{user}' has the new password."))
    };

    if has_single_store {
        let warning = "The old password stops working on the brokers and all services, also in \
                       client files and profiles";
        let plan = ChangePlan::new(
            format!("User '{user}' will get a new password."),
            command,
            Box::pin(apply),
        );
        return Ok(plan.warn((!stored.is_empty()).then_some(warning)));
    }

    let plan = ChangePlan::new(
        format!("User '{user}' will get a new password for {name}."),
        command,
        Box::pin(apply),
    );
    let lockout_warning = credentials::iterations(&stored, mechanism)
        .map(|_| format!("Clients with the old password can no longer authenticate with {name}"));
    Ok(plan
        .warn(lockout_warning)
        .warn(other_mechanism_warning(&stored, mechanism)))
}

pub(crate) async fn delete_user(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let (user, mechanism, stored, command) = credential(call).await?;
    let admin = call.admin().await?;
    let name = mechanism.name();
    credentials::iterations(&stored, mechanism).ok_or_else(|| {
        Cause::NotFound.because(format!("user '{user}' has no password for {name}"))
    })?;

    let mut changes = vec![UserScramCredentialAlteration::Deletion { mechanism }];
    let has_single_store = admin.has_single_user_store().await?;
    let (scope, warning) = if has_single_store {
        changes.extend(credentials::for_other_mechanism(&stored, &changes[0]));
        ("the brokers and all services", None)
    } else {
        (name, other_mechanism_warning(&stored, mechanism))
    };

    let apply = async move {
        credentials::alter(admin, user, &changes, has_single_store).await?;
        Ok(format!("The password of '{user}' was deleted."))
    };
    let effect = format!("The password of user '{user}' for {scope} will be deleted.");
    let plan = ChangePlan::new(
        effect,
        command + &flag("delete-config", name),
        Box::pin(apply),
    );
    Ok(plan
        .warn(warning)
        .warn(["The user's ACLs are not affected"])
        .require_confirmation(user))
}

pub(crate) async fn quotas(call: &ApiCall) -> Result<Value> {
    let quotas = call
        .admin()
        .await?
        .describe_client_quotas(&ClientQuotaFilter {
            components: Vec::new(),
            strict: false,
        })
        .await?;
    Ok(json!({
        "rows": quotas
            .iter()
            .map(|(entity, values)| json!({"entity": entity, "values": values}))
            .collect::<Value>(),
    }))
}

/// Plans a quota change. A null value removes that quota, and a null name is the default entity.
pub(crate) async fn alter_quotas(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let entity = call.pairs("entity")?;
    let admin = call.admin().await?;

    let mut ops = BTreeMap::new();
    for (name, value) in call.value("changes").as_object().into_iter().flatten() {
        ops.insert(
            name.clone(),
            (!value.is_null())
                .then(|| {
                    value
                        .as_f64()
                        .ok_or_else(|| invalid_field(name, "a number"))
                })
                .transpose()?,
        );
    }

    if entity.is_empty() || ops.is_empty() {
        return Err(
            Cause::Invalid.because("a quota needs a user, a client id or an address, and a value")
        );
    }

    let mut command = format!("{} --alter", call.tool("kafka-configs"));
    let mut whom = Vec::new();
    for (kind, name) in &entity {
        command += &flag("entity-type", format!("{}s", kind.trim_end_matches("-id")));
        command += &name.as_ref().map_or_else(
            || " --entity-default".to_owned(),
            |name| flag("entity-name", name),
        );
        whom.push(
            name.as_ref()
                .map_or_else(|| format!("each {kind}"), |name| format!("{kind} '{name}'")),
        );
    }

    let added: Vec<String> = ops
        .iter()
        .filter_map(|(name, value)| Some(format!("{name}={}", (*value)?)))
        .collect();
    let removed: Vec<&String> = ops
        .iter()
        .filter(|(_, value)| value.is_none())
        .map(|(name, _)| name)
        .collect();
    command.extend((!added.is_empty()).then(|| flag("add-config", join_with_commas(&added))));
    command
        .extend((!removed.is_empty()).then(|| flag("delete-config", join_with_commas(&removed))));

    let changes: Vec<String> = added
        .into_iter()
        .chain(removed.iter().map(|name| format!("no {name}")))
        .collect();
    let effect = format!(
        "The quotas of {} will change: {}.",
        whom.join(" with "),
        changes.join(", ")
    );
    let request = ClientQuotaAlteration { entity, ops };
    // Only validate here, so that the preview shows the errors.
    quotas::apply(admin, &request, true).await?;

    let apply = async move {
        quotas::apply(admin, &request, false).await?;
        Ok("The quotas were changed.".to_owned())
    };
    Ok(ChangePlan::new(effect, command, Box::pin(apply)))
}
