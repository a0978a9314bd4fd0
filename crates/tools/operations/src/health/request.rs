//! Sends single requests without retries, and converts failures to not-checked reasons. The admin
//! client would retry until its timeout and hide the cause.

use std::collections::BTreeMap;

use ottla_client_core::conn::Connection;
use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::DescribeConfigsRequest;
use ottla_wire::protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_wire::protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use super::facts::{DataGap, Fetched};

/// The maximum number of topics or partitions per request, so that any node responds in time.
pub(super) const MAX_ITEMS_PER_REQUEST: usize = 5_000;

/// A topic name and transactional id used to probe permissions. Only a user with wildcard Describe
/// permission gets a not-found error for it.
pub(super) const UNUSED_NAME: &str = "ottla-health-unused-name";

/// The prefix of not-checked reasons caused by a missing permission.
pub(super) const DENIED_PREFIX: &str = "this user lacks";

pub(super) async fn send_once<R: Request>(
    connection: &Connection,
    request: &R,
) -> Fetched<R::Response> {
    connection.send(request).await.map_err(|error| {
        if error.is_unsupported_version() {
            DataGap::unserved(format!("the brokers do not serve {}", R::KEY.name()))
        } else {
            DataGap::transient(error.to_string())
        }
    })
}

/// Checks a response's error code. `permission` is what the request needs, for a denial's message.
pub(super) fn check_error_code(code: i16, permission: &str) -> Fetched<()> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TopicAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => {
            Err(DataGap::permanent(format!("{DENIED_PREFIX} {permission}")))
        }
        ErrorCode::UnsupportedVersion | ErrorCode::PolicyViolation => {
            Err(DataGap::unserved("the cluster does not serve the request"))
        }
        other => Err(DataGap::transient(format!(
            "a broker answered {}",
            other.name()
        ))),
    }
}

/// Returns these configs of each topic, in the order of `names`.
pub(super) async fn topic_configs(
    source: &Connection,
    names: &[&str],
    keys: &[&str],
) -> Vec<Fetched<Vec<DescribeConfigsResourceResult>>> {
    const TOPIC: i8 = 2;

    let resource = |name: &&str| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: (*name).to_owned(),
        configuration_keys: Some(keys.iter().map(|key| (*key).to_owned()).collect()),
        ..Default::default()
    };
    let mut values = Vec::new();
    let permission = format!("DescribeConfigs on some topics, to read {}", keys[0]);

    for batch in names.chunks(MAX_ITEMS_PER_REQUEST) {
        let request = DescribeConfigsRequest {
            resources: batch.iter().map(resource).collect(),
            ..Default::default()
        };
        let mut results = match send_once(source, &request).await {
            Ok(response) => response
                .results
                .into_iter()
                .map(|result| (result.resource_name, (result.error_code, result.configs)))
                .collect::<BTreeMap<_, _>>(),
            Err(gap) => {
                values.resize(names.len(), Err(gap));
                break;
            }
        };

        for name in batch {
            let (code, configs) = results.remove(*name).unwrap_or_default();
            values.push(check_error_code(code, &permission).map(|()| configs));
        }
    }

    values
}
