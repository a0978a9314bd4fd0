//! ApiVersions, versions 0-5: tells a client which APIs this listener serves, and the cluster's
//! features. Source: `ApiVersionManager`, KIP-511, KIP-584.
//!
//! The response announces Produce from version 0 on, although this broker serves it only from
//! version 3 on: an old librdkafka believes that a broker without version 0 cannot compress
//! (KAFKA-18659). Up to version 3, the response omits supported features whose lowest level is 0
//! (KAFKA-17492).
//!
//! Since version 5, a client may send the expected cluster id and node id. On a mismatch brokers
//! return REBOOTSTRAP_REQUIRED; controllers do not check (KIP-1242).
//!
//! Differs: Kafka checks these ids only after a SASL login; this broker also checks them before.
//!
//! Differs: Kafka advertises the telemetry APIs if a plugin is configured. This broker advertises
//! them while a subscription exists, but always serves them, for clients that connected earlier.

use std::sync::atomic::Ordering;

use ottla_control_plane::controller_link::envelope::is_forwardable;
use ottla_log::metadata::features;
use ottla_log::metadata::image::MetadataImage;
use ottla_server_common::request_context::{ListenerKind, RequestContext};
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use ottla_wire::protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

use crate::context::Node;

pub async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    let is_valid_name = |name: &str| ctx.api_version < 3 || is_software_name(name);
    // The cluster id and the node id must be given together, or not at all.
    let has_only_one_id = request.cluster_id.is_none() != (request.node_id == -1);
    if has_only_one_id
        || !is_valid_name(&request.client_software_name)
        || !is_valid_name(&request.client_software_version)
    {
        return ApiVersionsResponse {
            error_code: ErrorCode::InvalidRequest.code(),
            ..Default::default()
        };
    }

    let is_misrouted = request
        .cluster_id
        .as_ref()
        .is_some_and(|id| *id != node.cluster_id || request.node_id != node.node_id());
    if is_misrouted && ctx.listener_kind == ListenerKind::Broker {
        return ApiVersionsResponse {
            error_code: ErrorCode::RebootstrapRequired.code(),
            ..Default::default()
        };
    }

    if ctx.api_version >= 3 {
        ctx.connection.set_software(
            &request.client_software_name,
            &request.client_software_version,
        );
    }

    let image = node.image();
    let mut finalized: Vec<(&str, i16)> = image
        .features
        .finalized
        .iter()
        .map(|(name, &level)| (name.as_str(), level))
        .collect();
    finalized.extend(
        image
            .features
            .metadata_version
            .map(|level| (features::METADATA_VERSION, level)),
    );

    let kraft_version = node.controller.kraft_version();
    if kraft_version > 0 {
        finalized.push((features::KRAFT_VERSION, kraft_version));
    }

    let mut apis = advertised_apis(ctx.served_apis);
    if !node.has_telemetry_subscriptions.load(Ordering::Relaxed) {
        apis.retain(|api| {
            ![
                ApiKey::GetTelemetrySubscriptions.code(),
                ApiKey::PushTelemetry.code(),
            ]
            .contains(&api.api_key)
        });
    }

    ApiVersionsResponse {
        api_keys: apis
            .into_iter()
            .filter_map(|api| limit_to_controller_versions(node, ctx, api))
            .collect(),
        supported_features: supported(&image, node.node_id(), ctx.api_version),
        finalized_features_epoch: image.provenance.offset,
        finalized_features: finalized
            .into_iter()
            .map(|(name, level)| FinalizedFeatureKey {
                name: name.to_owned(),
                max_version_level: level,
                min_version_level: level,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    }
}

/// Returns the UNSUPPORTED_VERSION response, sent as version 0 so that every client can read it.
pub(crate) fn unsupported_version(ctx: &RequestContext) -> ApiVersionsResponse {
    let api_keys = advertised_apis(ctx.served_apis)
        .into_iter()
        .filter(|api| api.api_key == ApiKey::ApiVersions.code())
        .collect();
    ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys,
        ..Default::default()
    }
}

fn advertised_apis(served: &[ApiVersion]) -> Vec<ApiVersion> {
    let mut announced = served.to_vec();
    if let Some(produce) = announced
        .iter_mut()
        .find(|api| api.api_key == ApiKey::Produce.code())
    {
        produce.min_version = 0;
    }
    announced
}

/// Limits an API to the versions that the active controller serves, if this broker forwards the
/// requests to another node. Source: `ApiVersionsResponse.intersectForwardableApis`.
/// Returns `None` if the two have no version in common.
fn limit_to_controller_versions(
    node: &Node,
    ctx: &RequestContext,
    api: ApiVersion,
) -> Option<ApiVersion> {
    let key = ApiKey::from_code(api.api_key)
        .filter(|&key| ctx.listener_kind == ListenerKind::Broker && is_forwardable(key));
    let Some(at_controller) = key.and_then(|key| node.controller.versions_at_controller(key))
    else {
        return Some(api);
    };
    let common = ApiVersion {
        min_version: api.min_version.max(at_controller.min),
        max_version: api.max_version.min(at_controller.max),
        ..api
    };
    (common.min_version <= common.max_version).then_some(common)
}

/// Returns the features with which this node registered, as a broker or else as a controller.
fn supported(image: &MetadataImage, node_id: i32, version: i16) -> Vec<SupportedFeatureKey> {
    let of_broker = image
        .cluster
        .broker(node_id)
        .map(|broker| &broker.supported_features);
    let features = of_broker.or_else(|| {
        image
            .cluster
            .controllers
            .get(&node_id)
            .map(|controller| &controller.supported_features)
    });

    // Hide ottla's own features, which admin tools would otherwise offer to upgrade.
    // Clients before version 4 cannot handle a minimum version of 0.
    let shown = features
        .into_iter()
        .flatten()
        .filter(|&(name, &(min, _))| !name.starts_with("ottla.") && (version >= 4 || min > 0));
    shown
        .map(|(name, &(min_version, max_version))| SupportedFeatureKey {
            name: name.clone(),
            min_version,
            max_version,
            ..Default::default()
        })
        .collect()
}

/// Returns whether `name` has only letters and digits, with `-` and `.` allowed between them.
fn is_software_name(name: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    name.chars().all(inner)
        && !name.is_empty()
        && !name.starts_with(['-', '.'])
        && !name.ends_with(['-', '.'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_software_names_are_validated() {
        assert!(
            ["a", "apache-kafka-java", "4.3.0", "sarama"]
                .into_iter()
                .all(is_software_name)
        );
        assert!(
            !["", "-a", "a-", "a b", "ä", "a_b"]
                .into_iter()
                .any(is_software_name)
        );
    }

    #[test]
    fn produce_is_announced_from_version_0() {
        let api = |key: ApiKey| ApiVersion {
            api_key: key.code(),
            min_version: 3,
            max_version: 13,
            ..Default::default()
        };
        let announced = advertised_apis(&[api(ApiKey::Produce), api(ApiKey::Fetch)]);
        assert_eq!(
            announced
                .iter()
                .map(|api| (api.min_version, api.max_version))
                .collect::<Vec<_>>(),
            [(0, 13), (3, 13)]
        );
    }
}
