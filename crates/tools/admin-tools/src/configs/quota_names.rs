//! Checks the names in a change of quotas or credentials, which needs no cluster.

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_operations::configs::changes::Changes;
use ottla_operations::configs::entity::EntityType;
use ottla_operations::configs::known::{
    IP_QUOTAS, USER_AND_CLIENT_QUOTAS, is_user_or_client_quota,
};
use ottla_wire::common::scram::Mechanism;
use ottla_wire::common::{java_hash, suggest};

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

    if changes.names().any(|name| is_user_or_client_quota(name)) {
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
    let set = || changes.set.keys().map(String::as_str);
    let deleted = || changes.deleted.iter().map(String::as_str);
    if types == [EntityType::Ips] {
        let is_unknown = |name: &&str| !IP_QUOTAS.iter().any(|(known, _)| known == name);
        let unknown: Vec<&str> = set().chain(deleted()).filter(is_unknown).collect();
        return match unknown.first() {
            None => Ok(()),
            Some(_) if session.compat() => Err(Failure::new(format!(
                "Only connection quota configs can be added for 'ips' using --bootstrap-server. \
                 Unexpected config names: {}",
                unknown.join(",")
            ))),
            Some(first) => Err(unknown_config_error(
                first,
                "addresses have",
                &IP_QUOTAS.map(|(name, _)| name),
            )),
        };
    }

    let takes_credentials = types == [EntityType::Users];
    let is_known =
        |name: &str| is_user_or_client_quota(name) || (takes_credentials && is_scram(name));
    let is_unknown = |name: &&str| !is_known(name);
    if !session.compat() {
        let mut known = USER_AND_CLIENT_QUOTAS.map(|(name, _)| name).to_vec();
        if takes_credentials {
            known.extend(["SCRAM-SHA-256", "SCRAM-SHA-512"]);
        }

        let whose = if takes_credentials {
            "users have"
        } else {
            "client ids have"
        };
        return set()
            .chain(deleted())
            .find(is_unknown)
            .map_or(Ok(()), |name| {
                Err(unknown_config_error(name, whose, &known))
            });
    }

    let (kinds, type_) = if takes_credentials {
        ("quota and SCRAM credential", "users")
    } else {
        ("quota", "clients")
    };
    let message = |verb: &str, names: String| {
        Failure::new(format!(
            "Only {kinds} configs can be {verb} for '{type_}' using --bootstrap-server. Unexpected \
             config names: {names}"
        ))
    };
    if set().any(|name| is_unknown(&name)) {
        return Err(message("added", scala_set(set().filter(is_unknown))));
    }

    let mut unknown: Vec<&str> = deleted().filter(is_unknown).collect();
    unknown.sort_by_key(|name| is_scram(name));

    if unknown.is_empty() {
        Ok(())
    } else {
        Err(message(
            "deleted",
            format!("ArrayBuffer({})", unknown.join(", ")),
        ))
    }
}

fn unknown_config_error(name: &str, whose: &str, known: &[&str]) -> Failure {
    let failure = Failure::new(format!("unknown config {name}"));
    match suggest::closest(name, known.iter().copied()) {
        Some(near) => failure.advise(format!("did you mean '{near}'?")),
        None => failure.advise(format!(
            "{whose} {}",
            ottla_cli::args::join_names(known.iter().copied(), "and")
        )),
    }
}

/// Formats names like Scala's `Set.toString`.
fn scala_set<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.collect();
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
