//! Blocks requests that modify a cluster, or asks the user to confirm them.
//!
//! Invariant: every API not listed here as read-only is guarded, including future APIs.

use std::fmt;
use std::sync::Arc;

use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::Request;

type CheckFn = dyn Fn(ApiKey) -> Result<(), String> + Send + Sync;
type OnClusterFn = dyn Fn(Option<&str>, Vec<String>) + Send + Sync;

/// A callback that runs before each modifying request. An error from it blocks the request.
#[derive(Clone)]
pub struct ChangeGuard {
    ask: Arc<CheckFn>,
    meet: Option<Arc<OnClusterFn>>,
    /// The modifying API that this kind of client always needs, if any.
    purpose: Option<ApiKey>,
}

impl fmt::Debug for ChangeGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ChangeGuard")
    }
}

impl ChangeGuard {
    pub fn new(ask: impl Fn(ApiKey) -> Result<(), String> + Send + Sync + 'static) -> ChangeGuard {
        ChangeGuard {
            ask: Arc::new(ask),
            meet: None,
            purpose: None,
        }
    }

    /// Calls `meet` with the cluster id and node addresses after each metadata fetch. The first
    /// call precedes any modifying request.
    pub fn with_cluster_observer(
        self,
        meet: impl Fn(Option<&str>, Vec<String>) + Send + Sync + 'static,
    ) -> ChangeGuard {
        ChangeGuard {
            meet: Some(Arc::new(meet)),
            ..self
        }
    }

    pub(crate) fn with_purpose(self, purpose: Option<ApiKey>) -> ChangeGuard {
        ChangeGuard { purpose, ..self }
    }

    /// Reports the connected cluster to the guard. Returns the API and the reason if it is denied.
    pub(crate) fn report_cluster(
        &self,
        cluster_id: Option<&str>,
        nodes: impl Iterator<Item = String>,
    ) -> Result<(), (ApiKey, String)> {
        let Some(meet) = &self.meet else {
            return Ok(());
        };
        meet(cluster_id, nodes.collect());
        self.purpose.map_or(Ok(()), |api| {
            self.allows(api).map_err(|reason| (api, reason))
        })
    }

    /// Fails if the guard forbids this modifying API.
    pub(crate) fn allows(&self, api: ApiKey) -> Result<(), String> {
        (self.ask)(api)
    }

    pub(crate) fn check<R: Request>(&self, request: &R, version: i16) -> Result<(), String> {
        // The constant keeps the compiler from generating `to_json` for all other requests.
        if is_read_only(R::KEY)
            || (const { has_validate_only_flag(R::KEY) } && is_validate_only(request, version))
        {
            return Ok(());
        }
        (self.ask)(R::KEY)
    }
}

fn is_read_only(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::ApiVersions
            | ApiKey::ConsumerGroupDescribe
            | ApiKey::DescribeAcls
            | ApiKey::DescribeClientQuotas
            | ApiKey::DescribeCluster
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeDelegationToken
            | ApiKey::DescribeGroups
            | ApiKey::DescribeLogDirs
            | ApiKey::DescribeProducers
            | ApiKey::DescribeQuorum
            | ApiKey::DescribeShareGroupOffsets
            | ApiKey::DescribeTopicPartitions
            | ApiKey::DescribeTransactions
            | ApiKey::DescribeUserScramCredentials
            | ApiKey::Fetch
            | ApiKey::FetchSnapshot
            | ApiKey::FindCoordinator
            | ApiKey::GetTelemetrySubscriptions
            | ApiKey::ListConfigResources
            | ApiKey::ListGroups
            | ApiKey::ListOffsets
            | ApiKey::ListPartitionReassignments
            | ApiKey::ListTransactions
            | ApiKey::Metadata
            | ApiKey::OffsetFetch
            | ApiKey::OffsetForLeaderEpoch
            | ApiKey::ReadShareGroupState
            | ApiKey::ReadShareGroupStateSummary
            | ApiKey::SaslAuthenticate
            | ApiKey::SaslHandshake
            | ApiKey::ShareGroupDescribe
            | ApiKey::StreamsGroupDescribe
    )
}

const fn has_validate_only_flag(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::AlterClientQuotas
            | ApiKey::AlterConfigs
            | ApiKey::CreatePartitions
            | ApiKey::CreateTopics
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::UpdateFeatures
    )
}

fn is_validate_only<R: Request>(request: &R, version: i16) -> bool {
    request
        .to_json(version)
        .get("validateOnly")
        .and_then(serde_json::Value::as_bool)
        == Some(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::messages::{
        CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest,
    };

    #[test]
    fn guard_checks_only_modifying_requests() {
        let guard = ChangeGuard::new(|api| Err(api.name().to_owned()));
        assert_eq!(guard.check(&MetadataRequest::default(), 12), Ok(()));
        assert_eq!(
            guard.check(&DeleteTopicsRequest::default(), 6),
            Err("DeleteTopics".to_owned())
        );
        let mut create = CreateTopicsRequest {
            validate_only: true,
            ..Default::default()
        };
        assert_eq!(guard.check(&create, 7), Ok(()));
        create.validate_only = false;
        assert_eq!(guard.check(&create, 7), Err("CreateTopics".to_owned()));
    }
}
