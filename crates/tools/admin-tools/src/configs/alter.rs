//! The steps of changing configs, quotas and credentials.
//!
//! Invariant: in a dry run, every mutating request is validate-only.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::outcome::Outcome;
use ottla_cli::session::Session;
use ottla_cli::{propagation, secret};
use ottla_client_core::admin::{
    Admin, ConfigResource, UserScramCredentialAlteration as Alteration,
};
use ottla_log::unapplied;
use ottla_operations::configs::describe::configs_of;
use ottla_operations::configs::entity::EntityType;
use ottla_operations::configs::{checks, credentials, quotas};
use ottla_operations::risks::{self, TopicAlteration};

use super::report::{self, client_error};
use super::request::{AlterConfigs, AlterCredentials, AlterQuotas};
use crate::data_loss::{self, Confirmation};
use crate::offline_brokers::require_online;

pub(super) async fn configs(
    session: &mut Session,
    admin: &Admin,
    request: &AlterConfigs,
) -> anyhow::Result<Exit> {
    let AlterConfigs {
        entities, changes, ..
    } = request;
    let type_ = entities.type_;
    let resources = entities.resources(&entities.names);

    let node_ids = entities.names.iter().filter_map(|name| type_.node_id(name));
    require_online(session, admin, node_ids).await?;
    for resource in &resources {
        check_names(session, admin, request, resource).await?;
    }

    let mut before = match request.dry_run {
        true => admin.describe_configs(&resources, None, false, false).await,
        false => BTreeMap::new(),
    };

    let warnings = warnings(session, admin, request, &resources).await?;
    if !session.is_ottla_command() {
        warnings.iter().for_each(|warning| session.warn(warning));
    } else if !warnings.is_empty() {
        let confirmation = Confirmation {
            question: data_loss::change_question(&resources),
            warnings,
            requires_consent: true,
        };
        if !confirmation.ask(session, request.dry_run)? {
            return Ok(Exit::FAILURE);
        }
    }

    let ops = changes.to_ops();
    let alterations = resources
        .iter()
        .map(|resource| (resource.clone(), ops.clone()))
        .collect::<BTreeMap<_, _>>();
    let mut results =
        propagation::alter_configs(session, admin, alterations, request.dry_run).await;

    let mut outcome = Outcome::new(resources.len());
    for resource in &resources {
        let name = &resource.name;
        if let Some(Err(error)) = results.remove(resource) {
            let error = report::config_error(session, type_, changes, error);
            outcome.failed(session, name, error)?;
            continue;
        }

        if type_ == EntityType::Brokers && request.looks_for_mistakes {
            let written = changes.set.iter().chain(&changes.appended);
            for warning in written
                .flat_map(|(config, value)| unapplied::warnings(name, config, value))
                .collect::<BTreeSet<_>>()
            {
                session.warn(warning);
            }
        }

        let before = before
            .remove(resource)
            .and_then(Result::ok)
            .unwrap_or_default();
        report::altered_configs(session, &mut outcome, request, name, &before)?;
    }

    outcome.finish(session)
}

/// Returns what the changes to these resources may lose.
async fn warnings(
    session: &Session,
    admin: &Admin,
    request: &AlterConfigs,
    resources: &[ConfigResource],
) -> anyhow::Result<Vec<String>> {
    let AlterConfigs {
        entities, changes, ..
    } = request;

    let mut warnings = Vec::new();
    if request.looks_for_mistakes {
        let topics = (entities.type_ == EntityType::Topics).then(|| entities.names.clone());
        warnings.extend(checks::leaderless_warning(admin, topics, changes).await);
        if entities.type_ == EntityType::Groups {
            warnings.extend(checks::dead_letter_warning(admin, changes).await);
        }
    }
    if !data_loss::is_checked(session, request.dry_run) {
        return Ok(warnings);
    }

    if entities.type_ == EntityType::Topics {
        let alterations = Vec::from_iter(entities.names.iter().map(|topic| TopicAlteration {
            topic,
            configs: changes.to_ops(),
            partitions: None,
        }));
        let risks = risks::of_topics(admin, &alterations).await?;
        warnings.extend(data_loss::warnings(risks));
    } else if entities.type_ == EntityType::Brokers {
        for resource in resources {
            warnings.extend(risks::of_brokers(admin, resource, &changes.to_ops()).await);
        }
    }
    Ok(warnings)
}

/// Rejects loggers that the broker does not have, and likely typos of config names. A broker
/// accepts the configs of plugins under any name, so there a typo only needs a confirmation.
async fn check_names(
    session: &mut Session,
    admin: &Admin,
    request: &AlterConfigs,
    resource: &ConfigResource,
) -> anyhow::Result<()> {
    let type_ = request.entities.type_;
    if type_ == EntityType::BrokerLoggers {
        let loggers = configs_of(admin, resource)
            .await
            .map_err(|error| client_error(session, error))?;
        return Ok(checks::check_loggers(&loggers, &request.changes)?);
    }
    if !request.looks_for_mistakes {
        return Ok(());
    }

    for (name, near) in checks::misspelt_names(admin, type_, resource, &request.changes).await {
        if type_ != EntityType::Brokers {
            return Err(report::misspelt_name_error(type_, name, near).into());
        }

        session.warn(format_args!(
            "{name} is not a Kafka config; did you mean '{near}'?"
        ));
        let question = format!("Set {name} anyway?");
        if !request.dry_run && !session.confirm(&question, session.is_ottla_command())? {
            return Err(Failure::new("nothing was changed").into());
        }
    }

    Ok(())
}

pub(super) async fn quotas(
    session: &mut Session,
    admin: &Admin,
    request: &AlterQuotas,
) -> anyhow::Result<Exit> {
    let types = &request.entities.types;
    let mut outcome = Outcome::new(request.entities.targets.len());
    for names in &request.entities.targets {
        let altered = async {
            let plan = quotas::plan(
                admin,
                types,
                names,
                &request.changes,
                request.rejects_repeats,
            )
            .await?;
            let applying = quotas::apply(admin, &plan.alteration, request.dry_run);
            let applied = session.with_progress("Changing quotas", applying).await;
            applied.map(|()| plan).map_err(quotas::PlanError::Client)
        };

        match altered.await {
            Ok(plan) => report::altered_quotas(session, &mut outcome, request, &names[0], &plan)?,
            Err(error) => {
                let error = report::quota_error(session, error);
                outcome.failed(session, &names[0], error)?;
            }
        }
    }
    outcome.finish(session)
}

pub(super) async fn credentials(
    session: &mut Session,
    admin: &Admin,
    request: &AlterCredentials,
) -> anyhow::Result<Exit> {
    let mut outcome = Outcome::new(request.users.len());
    for user in &request.users {
        match alter_user(session, admin, request, user).await {
            Ok(Some(changes)) => {
                report::altered_credentials(session, &mut outcome, user, &changes, request.dry_run)?
            }
            Ok(None) => return Ok(Exit::INTERRUPTED),
            Err(error) => outcome.failed(session, user, error)?,
        }
    }
    outcome.finish(session)
}

/// Changes the credentials of a user, and returns the changes, or `None` if a prompt was cancelled.
async fn alter_user(
    session: &mut Session,
    admin: &Admin,
    request: &AlterCredentials,
    user: &str,
) -> anyhow::Result<Option<Vec<Alteration>>> {
    let Some(mut changes) = with_passwords(session, request, user)? else {
        return Ok(None);
    };

    // Controllers do not describe credentials, and the change itself reports an old broker.
    let has_single_store = !admin.cluster().is_of_controllers()
        && admin.has_single_user_store().await.unwrap_or(false);
    if has_single_store && let [only] = &changes[..] {
        let stored = credentials::of_user(admin, user).await?;
        let other = credentials::for_other_mechanism(&stored, only);
        if let Some(Alteration::Deletion { mechanism }) = &other {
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
        changes.extend(other);
    }

    if request.dry_run {
        // A deletion has no validate-only mode.
        let stored = credentials::of_user(admin, user).await?;
        let is_missing = |mechanism: &&_| credentials::iterations(&stored, **mechanism).is_none();
        if let Some(mechanism) = request.deleted.iter().find(is_missing) {
            let mechanism = mechanism.name();
            return Err(Failure::new(format!("'{user}' has no credential for {mechanism}")).into());
        }
    } else {
        let altering =
            credentials::alter(admin, user, &changes, request.at_once || has_single_store);
        let altered = session
            .with_progress("Changing credentials", altering)
            .await;
        altered.map_err(|error| client_error(session, error))?;
    }
    Ok(Some(changes))
}

/// Returns a user's changes. The mechanisms that were given without a password share one from the
/// file or a prompt. Returns `None` if the prompt is cancelled.
fn with_passwords(
    session: &mut Session,
    request: &AlterCredentials,
    user: &str,
) -> anyhow::Result<Option<Vec<Alteration>>> {
    let deleted = request.deleted.iter();
    let mut changes = Vec::from_iter(deleted.map(|&mechanism| Alteration::Deletion { mechanism }));

    let mut shared = None;
    for (mechanism, credential) in &request.set {
        if credential.password.is_none() && shared.is_none() {
            shared = match &request.password_file {
                Some(path) => Some(secret::from_file(path)?),
                None => secret::prompt_new_password(session, &format!("Password for {user}"))?,
            };
        }
        let Some(password) = credential.password.as_ref().or(shared.as_ref()) else {
            return Ok(None);
        };
        if password.is_empty() {
            return Err(report::empty_password_error(session));
        }

        changes.push(Alteration::Upsertion {
            mechanism: *mechanism,
            iterations: credential.iterations,
            password: password.clone(),
        });
    }
    Ok(Some(changes))
}
