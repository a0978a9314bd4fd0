//! Finds the broker that coordinates a group or a transactional id, and caches it until a call
//! finds that the coordinator has moved.

use std::collections::HashMap;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};

use super::{Cluster, CoordinatorKind};
use crate::boxed::Boxed;
use crate::error::{ApiError, ClientError};
use crate::metadata::Broker;

/// The first version of FindCoordinator that takes several keys.
const MIN_BATCHED_LOOKUP_VERSION: i16 = 4;

impl Cluster {
    /// Returns the broker that coordinates a group or transactional id, and looks it up if it is
    /// not cached. There is one attempt: callers retry with [`Cluster::recover`].
    pub async fn coordinator(&self, kind: CoordinatorKind, key: &str) -> Result<i32, ClientError> {
        let mut found = self.coordinators(kind, &[key]).await;
        found
            .pop()
            .unwrap_or_else(|| Err(ErrorCode::CoordinatorNotAvailable.into()))
    }

    /// The batched form of [`Cluster::coordinator`]; results are in key order. Sends one request
    /// (since Kafka 2.8), or concurrent per-key requests to older brokers.
    pub(crate) async fn coordinators(
        &self,
        kind: CoordinatorKind,
        keys: &[&str],
    ) -> Vec<Result<i32, ClientError>> {
        let mut outcomes: Vec<Option<Result<i32, ClientError>>> = keys
            .iter()
            .map(|key| self.cached_coordinator(kind, key).map(Ok))
            .collect();
        let missing: Vec<usize> = (0..keys.len())
            .filter(|index| outcomes[*index].is_none())
            .collect();

        if !missing.is_empty() {
            let wanted: Vec<&str> = missing.iter().map(|index| keys[*index]).collect();
            match self.find_coordinators(kind, &wanted).await {
                Ok(found) => {
                    for (index, outcome) in missing.into_iter().zip(found) {
                        outcomes[index] = Some(outcome);
                    }
                }
                Err(error) => {
                    for index in missing {
                        outcomes[index] = Some(Err(error.clone()));
                    }
                }
            }
        }

        outcomes
            .into_iter()
            .map(|outcome| {
                outcome.unwrap_or_else(|| Err(ErrorCode::CoordinatorNotAvailable.into()))
            })
            .collect()
    }

    fn cached_coordinator(&self, kind: CoordinatorKind, key: &str) -> Option<i32> {
        self.inner
            .coordinators
            .lock()
            .get(&(kind, key.to_owned()))
            .copied()
    }

    /// Looks up and caches the coordinators of `keys`. Returns their broker ids, in input order.
    #[inline(never)]
    fn find_coordinators<'a>(
        &'a self,
        kind: CoordinatorKind,
        keys: &'a [&str],
    ) -> Boxed<'a, Result<Vec<Result<i32, ClientError>>, ClientError>> {
        Box::pin(async move {
            let connection = self.any_connection().await?;
            let key_type = match kind {
                CoordinatorKind::Group => 0,
                CoordinatorKind::Transaction => 1,
            };

            if connection.version_of::<FindCoordinatorRequest>()? >= MIN_BATCHED_LOOKUP_VERSION {
                let coordinator_keys = keys.iter().map(|key| (*key).to_owned()).collect();
                let request = FindCoordinatorRequest {
                    key_type,
                    coordinator_keys,
                    ..Default::default()
                };
                let found = connection.send(&request).await?.coordinators;
                let found: HashMap<_, _> = found
                    .into_iter()
                    .map(|found| (found.key.clone(), found))
                    .collect();

                let of_key = |key: &&str| {
                    let found = found
                        .get(*key)
                        .cloned()
                        .ok_or(ErrorCode::CoordinatorNotAvailable)?;
                    ApiError::check(found.error_code, found.error_message)?;

                    Ok(self.remember_coordinator(
                        kind,
                        key,
                        Broker {
                            id: found.node_id,
                            host: found.host,
                            port: found.port,
                            rack: None,
                        },
                    ))
                };
                return Ok(keys.iter().map(of_key).collect());
            }

            // Older brokers take one key per request, so send all requests before awaiting any.
            let mut requests = Vec::new();
            for key in keys {
                let request = FindCoordinatorRequest {
                    key: (*key).to_owned(),
                    key_type,
                    ..Default::default()
                };
                requests.push((*key, connection.start(&request)?));
            }

            let mut outcomes = Vec::new();
            for (key, request) in requests {
                let outcome = request.answer().await.map_err(ClientError::from).and_then(
                    |response: FindCoordinatorResponse| {
                        ApiError::check(response.error_code, response.error_message)?;
                        let broker = Broker {
                            id: response.node_id,
                            host: response.host,
                            port: response.port,
                            rack: None,
                        };
                        Ok(self.remember_coordinator(kind, key, broker))
                    },
                );
                outcomes.push(outcome);
            }

            Ok(outcomes)
        })
    }

    /// Caches `broker` as the key's coordinator, updates its address if needed, and returns its id.
    fn remember_coordinator(&self, kind: CoordinatorKind, key: &str, broker: Broker) -> i32 {
        let id = broker.id;
        let is_known = self
            .metadata()
            .brokers
            .get(&id)
            .is_some_and(|known| known.host == broker.host && known.port == broker.port);
        if !is_known {
            self.update_broker(broker);
        }
        self.inner
            .coordinators
            .lock()
            .insert((kind, key.to_owned()), id);
        id
    }

    /// Invalidates the cached coordinator. If it is unresponsive, its pending requests are failed
    /// too, so that they can be retried on the new coordinator.
    pub fn forget_coordinator(&self, kind: CoordinatorKind, key: &str) {
        let forgotten = self
            .inner
            .coordinators
            .lock()
            .remove(&(kind, key.to_owned()));
        if let Some(broker) = forgotten {
            self.inner.pool.give_up_coordinator(broker);
        }
    }
}
