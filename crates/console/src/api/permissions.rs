//! The operations that the user's ACLs deny, so that a page can disable their buttons.
//!
//! Invariant: if the brokers do not say, nothing counts as denied. They still check every change.

use std::time::Duration;

use ottla_client_core::cluster::CoordinatorKind;
use ottla_client_core::pool::Use;
use ottla_wire::protocol::acls::AclOperation::{self, Alter, Delete, Read, Write};
use ottla_wire::protocol::messages::describe_groups_request::DescribeGroupsRequest;
use ottla_wire::protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use serde_json::Value;
use tokio::time::timeout;

use crate::call::ApiCall;

const TIMEOUT: Duration = Duration::from_secs(1);

async fn denied(operations: &[AclOperation], allowed: impl Future<Output = Option<i32>>) -> Value {
    let allowed = timeout(TIMEOUT, allowed)
        .await
        .ok()
        .flatten()
        .filter(|bits| *bits > 0);
    operations
        .iter()
        .filter(|operation| allowed.is_some_and(|bits| bits & (1 << operation.code()) == 0))
        .map(|operation| operation.name())
        .collect()
}

/// Returns which of Write, Delete and Alter the user may not do on a topic.
pub(super) async fn denied_on_topic(call: &ApiCall, name: &str) -> Value {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(name.to_owned()),
            ..Default::default()
        }]),
        allow_auto_topic_creation: false,
        include_cluster_authorized_operations: true,
        include_topic_authorized_operations: true,
        ..Default::default()
    };

    // A bit set, indexed by operation code. Metadata has it from version 8 on.
    let allowed = async {
        let connection = call
            .admin()
            .await
            .ok()?
            .cluster()
            .any_connection()
            .await
            .ok()?;

        // Later versions lack the operations on the cluster, whose administrator may delete any
        // topic.
        let response = connection
            .send_at(
                &request,
                connection
                    .version_of::<MetadataRequest>()
                    .ok()
                    .filter(|version| *version >= 8)?
                    .min(10),
            )
            .await
            .ok()?;

        let is_admin = response.cluster_authorized_operations & (1 << Alter.code()) != 0;
        Some(
            response.topics.first()?.topic_authorized_operations
                | (i32::from(is_admin) << Delete.code()),
        )
    };

    denied(&[Write, Delete, Alter], allowed).await
}

/// Returns which of `Read` and `Delete` the user may not do on the group.
pub(super) async fn denied_on_group(call: &ApiCall, name: &str) -> Value {
    let request = DescribeGroupsRequest {
        groups: vec![name.to_owned()],
        include_authorized_operations: true,
        ..Default::default()
    };

    let allowed = async {
        let cluster = call.admin().await.ok()?.cluster();
        let connection = cluster
            .connection(
                cluster
                    .coordinator(CoordinatorKind::Group, name)
                    .await
                    .ok()?,
                Use::General,
            )
            .await
            .ok()?;

        // Later versions answer only for classic groups.
        let version = connection
            .version_of::<DescribeGroupsRequest>()
            .ok()
            .filter(|version| *version >= 3)?
            .min(5);

        Some(
            connection
                .send_at(&request, version)
                .await
                .ok()?
                .groups
                .first()?
                .authorized_operations,
        )
    };

    denied(&[Read, Delete], allowed).await
}
