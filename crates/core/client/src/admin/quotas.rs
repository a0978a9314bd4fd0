//! Describes and changes client quotas. Source: `KafkaAdminClient.describeClientQuotas`,
//! `alterClientQuotas`; KIP-546.

use std::collections::BTreeMap;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_wire::protocol::messages::describe_client_quotas_request::ComponentData;
use ottla_wire::protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
};

use super::{Admin, Results, per_item_results};
use crate::error::{ApiError, ClientError};

/// The clients to which a quota applies: a name for each entity type (`user`, `client-id`, `ip`).
/// `None` stands for the default of that type.
pub type ClientQuotaEntity = BTreeMap<String, Option<String>>;

/// Which names of an entity type match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientQuotaMatch {
    Exact(String),
    Default,
    Any,
}

/// Selects entities to describe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientQuotaFilter {
    /// A condition for each entity type. An entity that lacks one of these types does not match.
    pub components: Vec<(String, ClientQuotaMatch)>,
    /// Whether to exclude entities that also have other types.
    pub strict: bool,
}

/// New quotas for an entity. The value `None` removes a quota.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientQuotaAlteration {
    pub entity: ClientQuotaEntity,
    pub ops: BTreeMap<String, Option<f64>>,
}

impl Admin {
    /// Returns the quotas of the entities that match a filter, by entity and quota name.
    pub async fn describe_client_quotas(
        &self,
        filter: &ClientQuotaFilter,
    ) -> Result<BTreeMap<ClientQuotaEntity, BTreeMap<String, f64>>, ClientError> {
        let call = &self.call();
        let components = filter.components.iter().map(|(entity_type, wanted)| {
            let (match_type, match_) = match wanted {
                ClientQuotaMatch::Exact(name) => (0, Some(name.clone())),
                ClientQuotaMatch::Default => (1, None),
                ClientQuotaMatch::Any => (2, None),
            };
            ComponentData {
                entity_type: entity_type.clone(),
                match_type,
                match_,
                ..Default::default()
            }
        });

        let request = DescribeClientQuotasRequest {
            components: components.collect(),
            strict: filter.strict,
            ..Default::default()
        };
        let response = call
            .run_with_retries("describeClientQuotas", || async {
                let response = call.cluster.send_to_any(&request).await?;
                ApiError::check(response.error_code, response.error_message.clone())?;
                Ok(response)
            })
            .await?;

        let described = response
            .entries
            .unwrap_or_default()
            .into_iter()
            .map(|entry| {
                let entity = entry
                    .entity
                    .into_iter()
                    .map(|component| (component.entity_type, component.entity_name))
                    .collect::<BTreeMap<_, _>>();
                (
                    entity,
                    entry
                        .values
                        .into_iter()
                        .map(|quota| (quota.key, quota.value))
                        .collect::<BTreeMap<_, _>>(),
                )
            });

        Ok(described.collect::<BTreeMap<_, _>>())
    }

    /// Changes quotas. With `validate_only` the controller only checks the changes.
    pub async fn alter_client_quotas(
        &self,
        alterations: &[ClientQuotaAlteration],
        validate_only: bool,
    ) -> Results<ClientQuotaEntity, ()> {
        let call = &self.call();
        let entries = alterations.iter().map(|alteration| {
            let entity = alteration
                .entity
                .iter()
                .map(|(entity_type, entity_name)| EntityData {
                    entity_type: entity_type.clone(),
                    entity_name: entity_name.clone(),
                    ..Default::default()
                });

            let ops = alteration.ops.iter().map(|(key, value)| OpData {
                key: key.clone(),
                value: value.unwrap_or_default(),
                remove: value.is_none(),
                ..Default::default()
            });
            EntryData {
                entity: entity.collect(),
                ops: ops.collect(),
                ..Default::default()
            }
        });

        let entries: Vec<EntryData> = entries.collect();
        let build = |_, _| {
            Ok(AlterClientQuotasRequest {
                entries: entries.clone(),
                validate_only,
                ..Default::default()
            })
        };

        let code = |response: &AlterClientQuotasResponse| {
            let has_controller_moved = response
                .entries
                .iter()
                .any(|entry| ErrorCode::from_code(entry.error_code) == ErrorCode::NotController);
            if has_controller_moved {
                ErrorCode::NotController
            } else {
                ErrorCode::None
            }
        };

        let outcome = call
            .call_controller("alterClientQuotas", build, code)
            .await
            .map(|response| {
                let results = response.entries.into_iter().map(|entry| {
                    let entity: ClientQuotaEntity = entry
                        .entity
                        .into_iter()
                        .map(|component| (component.entity_type, component.entity_name))
                        .collect::<BTreeMap<_, _>>();
                    (
                        entity,
                        ApiError::check(entry.error_code, entry.error_message),
                    )
                });
                results.collect::<BTreeMap<_, _>>()
            });

        per_item_results(
            alterations
                .iter()
                .map(|alteration| alteration.entity.clone()),
            outcome,
        )
    }
}
