//! Checks the names in a change of quotas or credentials, which needs no cluster.

use ottla_cli::args::join_names;
use ottla_cli::exit::Failure;
use ottla_cli::select::with_suggestion;
use ottla_cli::session::Session;
use ottla_operations::configs::changes::Changes;
use ottla_operations::configs::entity::EntityType;
use ottla_operations::configs::known::quota_names;
use ottla_wire::common::java_hash;
use ottla_wire::common::scram::Mechanism;

use super::request::QuotaEntities;

pub(super) fn is_scram(name: &str) -> bool {
    Mechanism::from_name(name).is_some()
}

pub(super) fn check(
    session: &Session,
    entities: &QuotaEntities,
    changes: &Changes,
) -> anyhow::Result<()> {
    check_names(session, &entities.types, changes)?;
    if !(changes.appended.is_empty() && changes.subtracted.is_empty()) {
        let instead = if session.is_short() {
            "'ottla configs set' and 'ottla configs unset'"
        } else {
            "--add-config and --delete-config"
        };
        return Err(Failure::new(format!(
            "quotas and credentials are not lists: use {instead}"
        ))
        .into());
    }

    if !changes.names().any(|name| is_scram(name)) {
        return Ok(());
    }

    if entities.targets.iter().flatten().any(String::is_empty) {
        return Err(Failure::new(
            "The use of --entity-default or --user-defaults is not allowed with User SCRAM \
             Credentials using --bootstrap-server.",
        )
        .into());
    }

    if changes.names().any(|name| !is_scram(name)) {
        return Err(Failure::new(
            "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using \
             --bootstrap-server.",
        )
        .into());
    }

    Ok(())
}

/// Rejects config names that are invalid for the entity type.
fn check_names(session: &Session, types: &[EntityType], changes: &Changes) -> Result<(), Failure> {
    let (type_, whose, kinds) = match types {
        [EntityType::Ips] => (EntityType::Ips, "addresses", "connection quota"),
        [EntityType::Users] => (EntityType::Users, "users", "quota and SCRAM credential"),
        _ => (EntityType::Clients, "client ids", "quota"),
    };
    let known = quota_names(type_);
    let is_unknown = |name: &&str| !known.iter().any(|other| other == name);
    let set: Vec<&str> = changes
        .set
        .keys()
        .map(String::as_str)
        .filter(is_unknown)
        .collect();
    let mut deleted: Vec<&str> = changes
        .deleted
        .iter()
        .map(String::as_str)
        .filter(is_unknown)
        .collect();
    let Some(&first) = set.first().or(deleted.first()) else {
        return Ok(());
    };

    if !session.compat() {
        let all = join_names(known.iter().copied(), "and");
        let failure =
            Failure::new(format!("unknown config {first}")).advise(format!("{whose} have {all}"));
        return Err(with_suggestion(failure, first, &known));
    }

    let (verb, names) = if type_ == EntityType::Ips {
        ("added", [set, deleted].concat().join(","))
    } else if !set.is_empty() {
        ("added", scala_set(&set))
    } else {
        deleted.sort_by_key(|name| is_scram(name));
        ("deleted", format!("ArrayBuffer({})", deleted.join(", ")))
    };
    let type_ = type_.name();
    Err(Failure::new(format!(
        "Only {kinds} configs can be {verb} for '{type_}' using --bootstrap-server. Unexpected \
         config names: {names}"
    )))
}

/// Formats names like Scala's `Set.toString`.
fn scala_set(names: &[&str]) -> String {
    // Reproduce Kafka's order: it stores the names in `Properties`, a hash map with 16 buckets.
    let mut order: Vec<&str> = java_hash::map_order(names.iter().copied(), 16)
        .into_iter()
        .map(|at| names[at])
        .collect();
    // Kafka's tool adds the SCRAM mechanisms after the other names.
    order.sort_by_key(|name| is_scram(name));
    // Scala uses a `HashSet` for more than four elements.
    format!(
        "{}({})",
        if names.len() > 4 { "HashSet" } else { "Set" },
        order.join(", ")
    )
}
