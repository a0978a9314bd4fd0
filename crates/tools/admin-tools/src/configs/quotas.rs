//! Quotas of users, client ids and IP addresses, and the SCRAM credentials of users.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception;
use ottla_cli::outcome::Outcome;
use ottla_cli::output::{Format, print_json, text};
use ottla_cli::session::Session;
use ottla_client_core::admin::{
    Admin, ClientQuotaAlteration, ClientQuotaEntity, ClientQuotaFilter, ClientQuotaMatch,
    ScramCredentialInfo, UserScramCredentialAlteration,
};
use ottla_client_core::{ApiError, ClientError};
use ottla_wire::common::java::number as java_number;
use ottla_wire::common::scram::Mechanism;
use ottla_wire::common::{java_hash, suggest};
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Map, Value, json};

use super::alter::{dry_run_heading, success_message};
use super::changes::Changes;
use super::description_table::{DescriptionTable, Row};
use super::entity::EntityType;
use super::known::{IP_QUOTAS, USER_AND_CLIENT_QUOTAS, is_user_or_client_quota};
use super::options::Request;
use super::scram;

fn is_scram(name: &str) -> bool {
    Mechanism::from_name(name).is_some()
}

fn entity(types: &[EntityType], names: &[String]) -> ClientQuotaEntity {
    types
        .iter()
        .zip(names)
        .map(|(type_, name)| {
            (
                type_.key().to_owned(),
                Some(name.clone()).filter(|name| !name.is_empty()),
            )
        })
        .collect()
}

/// Returns the quotas of a target. A type without a name means all entities of that type.
async fn fetch_quotas(
    admin: &Admin,
    types: &[EntityType],
    names: &[String],
) -> Result<BTreeMap<ClientQuotaEntity, BTreeMap<String, f64>>, ClientError> {
    let components = types.iter().enumerate().map(|(at, type_)| {
        let wanted = match names.get(at) {
            Some(name) if name.is_empty() => ClientQuotaMatch::Default,
            Some(name) => ClientQuotaMatch::Exact(name.clone()),
            None => ClientQuotaMatch::Any,
        };
        (type_.key().to_owned(), wanted)
    });
    admin
        .describe_client_quotas(&ClientQuotaFilter {
            components: components.collect(),
            strict: true,
        })
        .await
}

/// Converts a client error, using Kafka's wording in compatibility mode.
fn to_user_error(session: &Session, error: ClientError) -> anyhow::Error {
    if session.compat() {
        java_exception::wrap_rethrown(error)
    } else {
        error.into()
    }
}

// ---- Describe

/// Describes an entity as Kafka's tool does: `user-principal 'alice', the default client-id`.
fn format_entity(entity: &ClientQuotaEntity) -> String {
    let words = [
        ("user", "user-principal"),
        ("client-id", "client-id"),
        ("ip", "ip"),
    ];
    let parts = words.iter().filter_map(|(key, word)| {
        Some(match entity.get(*key)? {
            Some(name) => format!("{word} '{name}'"),
            None => format!("the default {word}"),
        })
    });
    parts.collect::<Vec<_>>().join(", ")
}

/// Sorts quotas in Java's map iteration order, to match Kafka's output.
fn sort_like_kafka(quotas: &BTreeMap<String, f64>) -> Vec<(&str, f64)> {
    let quotas: Vec<(&str, f64)> = quotas
        .iter()
        .map(|(name, value)| (name.as_str(), *value))
        .collect();
    let order = java_hash::map_order(quotas.iter().map(|(name, _)| *name), quotas.len());
    order.into_iter().map(|at| quotas[at]).collect()
}

#[derive(Default)]
struct EntityQuotas {
    quotas: BTreeMap<String, f64>,
    credentials: Vec<ScramCredentialInfo>,
}

fn mechanism_name(info: &ScramCredentialInfo) -> &'static str {
    info.mechanism.map_or("UNKNOWN", Mechanism::name)
}

pub(super) async fn describe(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let mut all: BTreeMap<ClientQuotaEntity, EntityQuotas> = BTreeMap::new();
    for names in &request.targets {
        let found = session
            .with_progress(
                "Describing quotas",
                fetch_quotas(admin, &request.types, names),
            )
            .await;

        for (entity, quotas) in found.map_err(|error| to_user_error(session, error))? {
            if session.format() == Format::Plain {
                let values = sort_like_kafka(&quotas)
                    .into_iter()
                    .map(|(name, value)| format!("{name}={}", java_number::double(value)));
                writeln!(
                    session.out,
                    "Quota configs for {} are {}",
                    format_entity(&entity),
                    values.collect::<Vec<_>>().join(", ")
                )?;
            }
            all.entry(entity).or_default().quotas = quotas;
        }

        // Only users have credentials.
        if request.types[..] != [EntityType::Users] || names.iter().any(String::is_empty) {
            continue;
        }

        let users = session
            .with_progress(
                "Describing credentials",
                admin.describe_user_scram_credentials(names),
            )
            .await;

        for (user, infos) in users.map_err(|error| to_user_error(session, error))? {
            let infos = match infos {
                Ok(infos) => infos,
                Err(error) if error.is(ErrorCode::ResourceNotFound) => continue,
                Err(error) if session.compat() => {
                    let error = java_exception::exception(&error);
                    writeln!(
                        session.out,
                        "Error retrieving SCRAM credential configs for user-principal '{user}': \
                         ExecutionException: {error}"
                    )?;
                    continue;
                }
                Err(error) => {
                    return Err(anyhow::Error::from(error)
                        .context(format!("cannot describe the credentials of '{user}'")));
                }
            };

            if session.format() == Format::Plain {
                let texts = infos
                    .iter()
                    .map(|info| format!("{}=iterations={}", mechanism_name(info), info.iterations));
                let texts = texts.collect::<Vec<_>>().join(", ");
                writeln!(
                    session.out,
                    "SCRAM credential configs for user-principal '{user}' are {texts}"
                )?;
            }

            all.entry(entity(&[EntityType::Users], &[user]))
                .or_default()
                .credentials = infos;
        }
    }

    match session.format() {
        Format::Plain => {}
        Format::Json => print_json(session, &all.iter().map(quotas_json).collect::<Vec<_>>())?,
        Format::Table if all.is_empty() => writeln!(session.out, "Nothing is set.")?,
        Format::Table => {
            let mut meanings = DescriptionTable::new(
                [
                    text("ENTITY").whole(),
                    text("CONFIG").whole(),
                    text("VALUE").whole(),
                ],
                session.width(),
            );
            meanings.rows = all.iter().flat_map(rows).collect();
            session
                .out
                .write_all(meanings.render(session.color()).as_bytes())?;
        }
    }

    Ok(Exit::SUCCESS)
}

fn quotas_json((entity, described): (&ClientQuotaEntity, &EntityQuotas)) -> Value {
    let mut document = json!({"entity": entity});
    if !described.quotas.is_empty() {
        document["quotas"] = json!(described.quotas);
    }
    if !described.credentials.is_empty() {
        let credentials = described.credentials.iter();
        let credentials = credentials
            .map(|info| json!({"mechanism": mechanism_name(info), "iterations": info.iterations}));
        document["scramCredentials"] = credentials.collect();
    }
    document
}

/// Formats an entity for ottla's own output: `user alice, any other client-id`.
fn entity_label(entity: &ClientQuotaEntity) -> String {
    let part = |(key, name): (&String, &Option<String>)| match name {
        Some(name) => format!("{key} {name}"),
        None => format!("any other {key}"),
    };
    // The user is printed before the client id.
    entity.iter().rev().map(part).collect::<Vec<_>>().join(", ")
}

fn rows((entity, described): (&ClientQuotaEntity, &EntityQuotas)) -> Vec<Row> {
    let meaning = |name: &str| {
        USER_AND_CLIENT_QUOTAS
            .iter()
            .chain(&IP_QUOTAS)
            .find(|(known, _)| *known == name)
            .map_or("", |quota| quota.1)
    };

    let quotas = described
        .quotas
        .iter()
        .map(|(name, value)| (name.as_str(), value.to_string(), meaning(name)));
    let credentials = described.credentials.iter().map(|info| {
        (
            mechanism_name(info),
            format!("{} iterations", info.iterations),
            "A password, for logins by this mechanism.",
        )
    });

    let row = |(name, value, meaning): (&str, String, &str)| Row {
        cells: vec![entity_label(entity).into(), name.into(), value.into()],
        meaning: meaning.to_owned(),
    };
    quotas.chain(credentials).map(row).collect()
}

// ---- Alter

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

pub(super) async fn alter(
    session: &mut Session,
    options: &Options,
    request: &Request,
    changes: &Changes,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let mut outcome = Outcome::new(request.targets.len());
    for names in &request.targets {
        let result = if changes.names().any(|name| is_scram(name)) {
            alter_credentials(session, options, request, names, changes, admin).await
        } else {
            alter_quotas(session, request, names, changes, admin).await
        };
        let type_ = request.types[0];
        let name = &names[0];

        match result {
            Ok(None) => return Ok(Exit::INTERRUPTED),
            Ok(Some((details, configs))) => {
                let name = session.shown(name);
                let text = if request.dry_run {
                    dry_run_heading(type_, &name) + &details
                } else {
                    success_message(type_, &name)
                };
                let entity = entity(&request.types, names);
                let document = json!({
                    "entity": entity,
                    "change": "altered",
                    "dryRun": request.dry_run,
                    "configs": configs,
                });
                outcome.done(session, Some(&text), document)?;
            }
            Err(error) => outcome.failed(session, name, error)?,
        }
    }

    outcome.finish(session)
}

/// Runs the validations that need no connection to the cluster.
pub(super) fn check(session: &Session, request: &Request, changes: &Changes) -> anyhow::Result<()> {
    check_names(session, &request.types, changes)?;
    if !(changes.appended.is_empty() && changes.subtracted.is_empty()) {
        return Err(Failure::new(
            "quotas and credentials are not lists: use --add-config and --delete-config",
        )
        .into());
    }

    if !changes.names().any(|name| is_scram(name)) {
        return Ok(());
    }

    if request.targets.iter().flatten().any(String::is_empty) {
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

/// A summary of the changes, as human-readable text and as JSON.
type ChangeReport = (String, Value);

async fn alter_quotas(
    session: &mut Session,
    request: &Request,
    names: &[String],
    changes: &Changes,
    admin: &Admin,
) -> anyhow::Result<Option<ChangeReport>> {
    let entity = entity(&request.types, names);
    let found = fetch_quotas(admin, &request.types, names)
        .await
        .map_err(|error| to_user_error(session, error))?;
    let before = found.into_values().next().unwrap_or_default();
    let invalid: Vec<&str> = changes
        .deleted
        .iter()
        .map(String::as_str)
        .filter(|name| !before.contains_key(*name))
        .collect();

    if !invalid.is_empty() {
        let failure = Failure::new(format!("Invalid config(s): {}", invalid.join(",")));
        return Err(if session.compat() {
            failure
        } else {
            failure.advise("only what --describe shows can be deleted")
        }
        .into());
    }

    let mut ops = BTreeMap::new();
    for (name, value) in &changes.set {
        let number = java_number::parse_double(value.trim()).ok_or_else(|| {
            Failure::new(format!(
                "Cannot parse quota configuration value for {name}: {value}"
            ))
        })?;
        ops.insert(name.clone(), Some(number));
    }

    for (at, name) in changes.deleted.iter().enumerate() {
        let is_repeated = changes.deleted[..at].contains(name);
        if changes.set.contains_key(name) || (is_repeated && session.compat()) {
            let failure = Failure::new(format!("{name} cannot be set and deleted at once"));

            // With Kafka's tool, the cluster rejects the request because of the duplicate name.
            let refusal = || {
                java_exception::wrap_rethrown(
                    ApiError::new(
                        ErrorCode::InvalidRequest,
                        Some(format!("Duplicate quota key {name}")),
                    )
                    .into(),
                )
            };

            return Err(if session.compat() {
                refusal()
            } else {
                failure.into()
            });
        }

        ops.insert(name.clone(), None);
    }

    let mut details = String::new();
    for (name, after) in &ops {
        let text =
            |value: Option<f64>| value.map_or("no limit".to_owned(), |value| value.to_string());
        let _ = write!(
            details,
            "\n  {name}: {} -> {}",
            text(before.get(name).copied()),
            text(*after)
        );
    }

    let configs = json!(ops);
    let alteration = ClientQuotaAlteration { entity, ops };
    let altering = admin.alter_client_quotas(std::slice::from_ref(&alteration), request.dry_run);
    for result in session
        .with_progress("Changing quotas", altering)
        .await
        .into_values()
    {
        result.map_err(|error| to_user_error(session, error))?;
    }

    Ok(Some((details, configs)))
}

/// Changes the credentials of a user. Returns `None` if a prompt was cancelled.
async fn alter_credentials(
    session: &mut Session,
    options: &Options,
    request: &Request,
    names: &[String],
    changes: &Changes,
    admin: &Admin,
) -> anyhow::Result<Option<ChangeReport>> {
    let user = &names[0];
    let Some(mut alterations) = scram::build_alterations(session, options, user, changes)? else {
        return Ok(None);
    };

    // Controllers do not describe credentials, and the change itself reports an old broker.
    let has_single_store = !options.has("bootstrap-controller")
        && admin.has_single_user_store().await.unwrap_or(false);
    if has_single_store && let [only] = &alterations[..] {
        let other = change_of_other_mechanism(user, only, admin).await?;
        if let Some(UserScramCredentialAlteration::Deletion { mechanism }) = &other {
            session.warn(format_args!(
                "this deletes {} too, because '{user}' has one password for all mechanisms",
                mechanism.name()
            ));
            if !request.dry_run
                && !session.confirm(&format!("Remove the password of '{user}'?"), false)?
            {
                return Ok(None);
            }
        }
        alterations.extend(other);
    }

    let mut details = String::new();
    let mut configs = Map::new();
    for alteration in &alterations {
        let (mechanism, text, value) = match alteration {
            UserScramCredentialAlteration::Deletion { mechanism } => {
                (mechanism, "deleted".to_owned(), Value::Null)
            }
            UserScramCredentialAlteration::Upsertion {
                mechanism,
                iterations,
                ..
            } => (
                mechanism,
                format!("a new password with {iterations} iterations"),
                json!({"iterations": iterations}),
            ),
        };

        let _ = write!(details, "\n  {}: {text}", mechanism.name());
        configs.insert(mechanism.name().to_owned(), value);
    }

    if request.dry_run {
        check_deletions(user, &alterations, admin).await?;
        return Ok(Some((details, configs.into())));
    }

    // Brokers accept only one credential change per user per request, except under `--secure`.
    let per_request = if session.compat() || has_single_store {
        alterations.len()
    } else {
        1
    };

    for alterations in alterations.chunks(per_request.max(1)) {
        let alterations = BTreeMap::from([(user.clone(), alterations.to_vec())]);
        let altering = admin.alter_user_scram_credentials(&alterations);
        for result in session
            .with_progress("Changing credentials", altering)
            .await
            .into_values()
        {
            result.map_err(|error| to_user_error(session, error))?;
        }
    }

    Ok(Some((details, configs.into())))
}

/// Repeats `change` for the user's other mechanism, so that no old password stays valid.
async fn change_of_other_mechanism(
    user: &str,
    change: &UserScramCredentialAlteration,
    admin: &Admin,
) -> anyhow::Result<Option<UserScramCredentialAlteration>> {
    use UserScramCredentialAlteration::{Deletion, Upsertion};

    let (Deletion { mechanism: changed }
    | Upsertion {
        mechanism: changed, ..
    }) = change;
    let stored = stored_credentials(user, admin).await?;
    let other = stored.iter().find_map(|info| {
        Some((
            info.mechanism.filter(|mechanism| mechanism != changed)?,
            info.iterations,
        ))
    });

    Ok(other.and_then(|(mechanism, iterations)| match change {
        Upsertion { password, .. } => Some(Upsertion {
            mechanism,
            iterations,
            password: password.clone(),
        }),
        // Deleting a mechanism that the user lacks fails, and changes nothing.
        Deletion { .. } => (stored.len() > 1).then_some(Deletion { mechanism }),
    }))
}

async fn stored_credentials(user: &str, admin: &Admin) -> anyhow::Result<Vec<ScramCredentialInfo>> {
    match admin
        .describe_user_scram_credentials(&[user.to_owned()])
        .await?
        .into_values()
        .next()
    {
        Some(Err(error)) if !error.is(ErrorCode::ResourceNotFound) => Err(error.into()),
        Some(Ok(credentials)) => Ok(credentials),
        _ => Ok(Vec::new()),
    }
}

/// Checks that the credentials to delete exist, because deletion has no validate-only mode.
async fn check_deletions(
    user: &str,
    alterations: &[UserScramCredentialAlteration],
    admin: &Admin,
) -> anyhow::Result<()> {
    let credentials = stored_credentials(user, admin).await?;
    for alteration in alterations {
        if let UserScramCredentialAlteration::Deletion { mechanism } = alteration
            && !credentials
                .iter()
                .any(|info| info.mechanism == Some(*mechanism))
        {
            return Err(Failure::new(format!(
                "'{user}' has no credential for {}",
                mechanism.name()
            ))
            .into());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_come_in_the_order_of_kafkas_map() {
        let order = |names: &[&str]| -> Vec<String> {
            let quotas = names.iter().map(|name| (name.to_string(), 1.0)).collect();
            sort_like_kafka(&quotas)
                .into_iter()
                .map(|(name, _)| name.to_owned())
                .collect()
        };
        assert_eq!(
            order(&["producer_byte_rate", "consumer_byte_rate"]),
            ["consumer_byte_rate", "producer_byte_rate"]
        );
    }

    #[test]
    fn an_entity_is_named_as_kafka_names_it() {
        let names = ["alice".to_owned(), String::new()];
        let entity = entity(&[EntityType::Users, EntityType::Clients], &names);
        assert_eq!(
            format_entity(&entity),
            "user-principal 'alice', the default client-id"
        );
        assert_eq!(entity_label(&entity), "user alice, any other client-id");
    }
}
