//! The quotas of users, client ids and IP addresses.
//!
//! An entity is given as its types and a name for each. An empty name means the default entity.

use std::collections::BTreeMap;

use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, ClientQuotaAlteration, ClientQuotaEntity, ClientQuotaFilter, ClientQuotaMatch,
};
use ottla_wire::common::errors::Failure;
use ottla_wire::common::java::number as java_number;

use super::changes::Changes;
use super::entity::EntityType;

pub fn entity(types: &[EntityType], names: &[String]) -> ClientQuotaEntity {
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
pub async fn fetch(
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

pub struct Plan {
    pub before: BTreeMap<String, f64>,
    pub alteration: ClientQuotaAlteration,
}

pub enum PlanError {
    Client(ClientError),
    /// Quotas to delete that the entity does not have.
    NotSet(Vec<String>),
    Invalid(Failure),
    /// A quota that is changed twice.
    Duplicate(String),
}

/// Checks the changes against an entity's quotas. `rejects_repeats` also rejects deleting one
/// quota twice.
pub async fn plan(
    admin: &Admin,
    types: &[EntityType],
    names: &[String],
    changes: &Changes,
    rejects_repeats: bool,
) -> Result<Plan, PlanError> {
    let found = fetch(admin, types, names)
        .await
        .map_err(PlanError::Client)?;
    let before = found.into_values().next().unwrap_or_default();

    let mut not_set = changes.deleted.clone();
    not_set.retain(|name| !before.contains_key(name));
    if !not_set.is_empty() {
        return Err(PlanError::NotSet(not_set));
    }

    let mut ops = BTreeMap::new();
    for (name, value) in &changes.set {
        let Some(number) = java_number::parse_double(value.trim()) else {
            let message = format!("Cannot parse quota configuration value for {name}: {value}");
            return Err(PlanError::Invalid(Failure::new(message)));
        };
        ops.insert(name.clone(), Some(number));
    }
    for name in &changes.deleted {
        let earlier = ops.insert(name.clone(), None);
        if earlier.is_some_and(|value| value.is_some() || rejects_repeats) {
            return Err(PlanError::Duplicate(name.clone()));
        }
    }

    let entity = entity(types, names);
    Ok(Plan {
        before,
        alteration: ClientQuotaAlteration { entity, ops },
    })
}

pub async fn apply(
    admin: &Admin,
    alteration: &ClientQuotaAlteration,
    validate_only: bool,
) -> Result<(), ClientError> {
    let results = admin
        .alter_client_quotas(std::slice::from_ref(alteration), validate_only)
        .await;
    results.into_values().collect()
}

/// Removes the quotas of `user`, including those for one of the user's client ids.
pub async fn remove_of_user(admin: &Admin, user: &str) -> Result<(), ClientError> {
    let filter = ClientQuotaFilter {
        components: vec![("user".to_owned(), ClientQuotaMatch::Exact(user.to_owned()))],
        strict: false,
    };
    for (entity, quotas) in admin.describe_client_quotas(&filter).await? {
        let ops = quotas.into_keys().map(|name| (name, None)).collect();
        apply(admin, &ClientQuotaAlteration { entity, ops }, false).await?;
    }
    Ok(())
}
