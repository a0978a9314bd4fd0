//! Client quotas: limits on what users, clients and addresses may use. Source: Kafka's
//! `ClientQuotaControlManager`.
//!
//! Invariant: an entity is a user, a client id, both, or an IP. A null name denotes the default.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::metadata::image::ClientQuotaEntity;
use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

use super::api_error::ApiError;
use super::{Controller, ControllerResult, MAX_RECORDS_PER_OPERATION};

/// The quota entity types.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// The quotas of users and clients.
pub const PRODUCER_BYTE_RATE: &str = "producer_byte_rate";
pub const CONSUMER_BYTE_RATE: &str = "consumer_byte_rate";
pub const REQUEST_PERCENTAGE: &str = "request_percentage";
pub const CONTROLLER_MUTATION_RATE: &str = "controller_mutation_rate";

/// The quota key for IP entities.
pub const CONNECTION_CREATION_RATE: &str = "connection_creation_rate";

#[derive(Clone, Copy)]
enum ValueType {
    Double,
    Int,
    Long,
}

fn value_type(key: &str, is_address: bool) -> Option<ValueType> {
    match (key, is_address) {
        (PRODUCER_BYTE_RATE | CONSUMER_BYTE_RATE, false) => Some(ValueType::Long),
        (REQUEST_PERCENTAGE | CONTROLLER_MUTATION_RATE, false) => Some(ValueType::Double),
        (CONNECTION_CREATION_RATE, true) => Some(ValueType::Int),
        _ => None,
    }
}

fn invalid_request(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text)
}

impl Controller {
    /// Handles AlterClientQuotas. `unresolvable` contains the addresses of the request that are
    /// neither IP addresses nor known host names. The caller has looked them up, because the
    /// controller does no I/O.
    pub fn alter_client_quotas(
        &mut self,
        request: &AlterClientQuotasRequest,
        unresolvable: &BTreeSet<String>,
    ) -> ControllerResult<AlterClientQuotasResponse> {
        let mut records = Vec::new();

        // Results are in order of first mention. For a duplicate entity, the last one wins.
        let mut results: Vec<(ClientQuotaEntity, ApiError)> = Vec::new();
        for entry in &request.entries {
            let entity: ClientQuotaEntity = entry
                .entity
                .iter()
                .map(|part| (part.entity_type.clone(), part.entity_name.clone()))
                .collect::<BTreeMap<_, _>>();

            let mut changes = BTreeMap::new();
            for op in &entry.ops {
                changes.insert(op.key.as_str(), (!op.remove).then_some(op.value));
            }
            let repeats_key = changes.len() < entry.ops.len();

            let known = results.iter_mut().find(|(other, _)| *other == entity);
            if known.is_some() || repeats_key {
                let error = invalid_request(format!(
                    "Ignoring duplicate entity {}",
                    format_entity(&entity)
                ));
                match known {
                    Some((_, earlier)) => *earlier = error,
                    None => results.push((entity, error)),
                }
                continue;
            }

            let error = match self.change_client_quotas(&entity, &changes, unresolvable) {
                Ok(changed) => {
                    records.extend(changed);
                    ApiError::none()
                }
                Err(error) => error,
            };
            results.push((entity, error));
        }

        if records.len() > MAX_RECORDS_PER_OPERATION {
            records.clear();
            for (_, error) in &mut results {
                *error = ApiError::too_large();
            }
        }

        if request.validate_only {
            records.clear();
        }

        let entries = results
            .into_iter()
            .map(|(entity, error)| entry_result(entity, error));
        ControllerResult {
            records,
            response: AlterClientQuotasResponse {
                entries: entries.collect(),
                ..Default::default()
            },
        }
    }

    /// Returns the records that apply `changes` to `entity`. A missing value removes the quota.
    fn change_client_quotas(
        &self,
        entity: &ClientQuotaEntity,
        changes: &BTreeMap<&str, Option<f64>>,
        unresolvable: &BTreeSet<String>,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        validate_entity(entity, unresolvable)?;
        let is_address = entity.contains_key(IP);
        let current = self.image.client_quotas.entities.get(entity);

        let mut records = Vec::new();
        for (&key, &value) in changes {
            if let Some(value) = value {
                validate_value(key, value, is_address)?;
            }

            let current_value = current.and_then(|quotas| quotas.get(key)).copied();
            if value != current_value {
                records.push(quota_record(entity, key, value));
            }
        }

        Ok(records)
    }
}

/// Returns the record that sets a quota, or removes it if `value` is `None`.
fn quota_record(entity: &ClientQuotaEntity, key: &str, value: Option<f64>) -> VersionedRecord {
    let parts = entity.iter().map(
        |(entity_type, entity_name)| client_quota_record::EntityData {
            entity_type: entity_type.clone(),
            entity_name: entity_name.clone(),
            ..Default::default()
        },
    );
    let record = ClientQuotaRecord {
        entity: parts.collect(),
        key: key.to_owned(),
        value: value.unwrap_or(0.0),
        remove: value.is_none(),
        ..Default::default()
    };
    VersionedRecord::new(record, 0)
}

fn entry_result(
    entity: ClientQuotaEntity,
    error: ApiError,
) -> alter_client_quotas_response::EntryData {
    let parts = entity.into_iter().map(|(entity_type, entity_name)| {
        alter_client_quotas_response::EntityData {
            entity_type,
            entity_name,
            ..Default::default()
        }
    });
    alter_client_quotas_response::EntryData {
        error_code: error.code.code(),
        error_message: error.message,
        entity: parts.collect(),
        ..Default::default()
    }
}

fn validate_entity(
    entity: &ClientQuotaEntity,
    unresolvable: &BTreeSet<String>,
) -> Result<(), ApiError> {
    if entity.is_empty() {
        return Err(invalid_request("Invalid empty client quota entity"));
    }

    for (entity_type, name) in entity {
        if ![USER, CLIENT_ID, IP].contains(&entity_type.as_str()) {
            return Err(invalid_request(format!(
                "Unhandled client quota entity type: {entity_type}"
            )));
        }
        if name.as_deref() == Some("") {
            return Err(invalid_request(format!(
                "Empty {entity_type} not supported"
            )));
        }
    }

    match entity.get(IP) {
        Some(_) if entity.len() > 1 => {
            // The missing space matches Kafka's message.
            Err(invalid_request(
                "Invalid quota entity combination, IP entity shouldnot be combined with User or \
                 ClientId",
            ))
        }
        Some(Some(address)) if unresolvable.contains(address) => Err(invalid_request(format!(
            "{address} is not a valid IP or resolvable host."
        ))),
        _ => Ok(()),
    }
}

fn validate_value(key: &str, value: f64, is_address: bool) -> Result<(), ApiError> {
    let Some(value_type) = value_type(key, is_address) else {
        return Err(invalid_request(format!("Invalid configuration key {key}")));
    };

    // Differs: Kafka 4.4 also rejects infinity, which earlier releases treat as unlimited.
    if value.is_nan() {
        return Err(invalid_request(format!(
            "Quota {key} must be a finite number"
        )));
    }

    if value <= 0.0 {
        return Err(invalid_request(format!(
            "Quota {key} must be greater than 0"
        )));
    }

    let (highest, name) = match value_type {
        ValueType::Double => return Ok(()),
        ValueType::Int => (f64::from(i32::MAX), "an INT"),
        ValueType::Long => (i64::MAX as f64, "a LONG"),
    };

    if value > highest {
        return Err(invalid_request(format!(
            "Proposed value for {key} is too large for {name}."
        )));
    }

    if (value % 1.0).abs() > 1e-6 {
        return Err(invalid_request(format!(
            "{key} cannot be a fractional value."
        )));
    }

    Ok(())
}

/// Formats an entity as in Kafka's error messages.
fn format_entity(entity: &ClientQuotaEntity) -> String {
    let parts: Vec<String> = entity
        .iter()
        .map(|(entity_type, name)| format!("{entity_type}={}", name.as_deref().unwrap_or("null")))
        .collect();
    format!("ClientQuotaEntity(entries={{{}}})", parts.join(", "))
}
