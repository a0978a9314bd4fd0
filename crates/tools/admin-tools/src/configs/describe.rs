//! The steps of describing configs, quotas and credentials.

use std::collections::BTreeMap;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::select;
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, ClientQuotaEntity};
use ottla_operations::brokers::RegisteredBrokers;
use ottla_operations::configs::describe::{group_ids, list_entity_names, override_source};
use ottla_operations::configs::entity::EntityType;
use ottla_operations::configs::quotas;
use ottla_wire::common::topic_name;
use ottla_wire::protocol::error_code::ErrorCode;

use super::description::{self, ConfigPrinter, EntityQuotas};
use super::report::{self, client_error};
use super::request::{DescribeConfigs, QuotaEntities};
use crate::offline_brokers::warn_offline;

pub(super) async fn configs(
    session: &mut Session,
    admin: &Admin,
    request: &DescribeConfigs,
) -> anyhow::Result<Exit> {
    let type_ = request.entities.type_;
    let (names, exit) = select_entities(session, admin, request).await?;

    let resources = request.entities.resources(&names);
    let describing = admin.describe_configs(&resources, None, true, request.with_documentation);
    let mut described = session
        .with_progress("Describing configs", describing)
        .await;

    let mut printer = ConfigPrinter::new(type_, request.all);
    for resource in &resources {
        let name = &resource.name;
        printer.begin(session, name)?;
        if type_ == EntityType::Topics && !name.is_empty() {
            topic_name::validate(name).map_err(Failure::new)?;
        }

        let mut entries = described
            .remove(resource)
            .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()))
            .map_err(|error| client_error(session, error))?;
        let wanted_source = override_source(type_, name).filter(|_| !request.all);
        entries.retain(|entry| wanted_source.is_none_or(|source| entry.source == source));
        entries.sort_by(|a, b| a.name.cmp(&b.name));

        printer.entries(session, name, &entries)?;
    }

    printer.finish(session)?;
    Ok(exit)
}

/// Returns the existing entities to describe. The exit code shows whether any was missing.
async fn select_entities(
    session: &mut Session,
    admin: &Admin,
    request: &DescribeConfigs,
) -> anyhow::Result<(Vec<String>, Exit)> {
    let type_ = request.entities.type_;
    let wanted = &request.entities.names;
    let is_of_brokers = matches!(type_, EntityType::Brokers | EntityType::BrokerLoggers);
    let registered = if is_of_brokers && request.explains_absence {
        Some(RegisteredBrokers::fetch(admin).await?)
    } else {
        None
    };

    if wanted.is_empty() {
        if let Some(registered) = &registered {
            warn_offline(session, registered);
        }

        let listing = session
            .with_progress("Listing", list_entity_names(admin, type_))
            .await?;
        let mut chosen: Vec<String> = match listing {
            Some(names) => names.into_iter().collect(),
            // Only groups can lack a full listing. Fall back to the groups that exist.
            None => group_ids(admin).await?,
        };

        if is_of_brokers {
            chosen.sort_by_key(|id| id.parse::<i32>().ok());
            // The empty name stands for the default entity.
            chosen.push(String::new());
        }
        return Ok((chosen, Exit::SUCCESS));
    }

    if request.validates_names {
        wanted
            .iter()
            .try_for_each(|name| topic_name::validate(name).map_err(Failure::new))?;
    }

    let mut known = None;
    if request.checks_existence {
        known = session
            .with_progress("Listing", list_entity_names(admin, type_))
            .await?;
    }
    let Some(known) = known else {
        return Ok((wanted.clone(), Exit::SUCCESS));
    };

    let mut chosen = Vec::new();
    let mut exit = Exit::SUCCESS;
    for name in wanted {
        // An unlisted topic may just be unauthorized, so let DescribeConfigs report the error.
        let may_be_hidden = type_ == EntityType::Topics && request.explains_absence;
        if name.is_empty()
            || known.contains(name)
            || (may_be_hidden && select::is_hidden(admin, name).await)
        {
            chosen.push(name.clone());
            continue;
        }

        let absence = match (&registered, type_.node_id(name)) {
            (Some(registered), Some(id)) if registered.is_down(id) => {
                registered.check(id).map_err(Into::into)
            }
            _ => report::missing_entity(session, type_, name, &known),
        };

        if let Err(error) = absence {
            if wanted.len() == 1 {
                return Err(error);
            }
            exit = session.report(&error);
        }
    }

    Ok((chosen, exit))
}

pub(super) async fn quotas(
    session: &mut Session,
    admin: &Admin,
    request: &QuotaEntities,
) -> anyhow::Result<Exit> {
    let mut all: BTreeMap<ClientQuotaEntity, EntityQuotas> = BTreeMap::new();
    for names in &request.targets {
        let found = session
            .with_progress(
                "Describing quotas",
                quotas::fetch(admin, &request.types, names),
            )
            .await;

        for (entity, quotas) in found.map_err(|error| client_error(session, error))? {
            description::quota_line(session, &entity, &quotas)?;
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

        for (user, infos) in users.map_err(|error| client_error(session, error))? {
            let infos = match infos {
                Ok(infos) => infos,
                Err(error) if error.is(ErrorCode::ResourceNotFound) => continue,
                Err(error) => {
                    report::unreadable_credentials(session, &user, error)?;
                    continue;
                }
            };

            description::credential_line(session, &user, &infos)?;
            all.entry(quotas::entity(&[EntityType::Users], &[user]))
                .or_default()
                .credentials = infos;
        }
    }

    description::print_quotas(session, &all)?;
    Ok(Exit::SUCCESS)
}
