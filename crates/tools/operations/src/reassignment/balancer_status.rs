//! Fetches the balancer's status from the active controller.

use ottla_balance::json::STATUS_TAG;
use ottla_client_core::admin::Admin;
use ottla_client_core::{ApiError, ClientError};
use ottla_wire::protocol::codec::{TaggedField, TaggedFields};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use serde_json::{Value, json};

/// Returns the status request, which is a ListPartitionReassignments for all partitions.
pub fn request() -> ListPartitionReassignmentsRequest {
    let mut unknown_tagged_fields = TaggedFields::default();
    unknown_tagged_fields.push(TaggedField {
        tag: STATUS_TAG,
        data: Default::default(),
    });
    ListPartitionReassignmentsRequest {
        unknown_tagged_fields,
        ..Default::default()
    }
}

/// Returns `None` if the controller has no balancer, or the response is an error.
pub fn extract_status(response: &ListPartitionReassignmentsResponse) -> Option<Value> {
    let field = response
        .unknown_tagged_fields
        .as_slice()
        .iter()
        .find(|field| field.tag == STATUS_TAG)?;
    serde_json::from_slice(&field.data).ok()
}

/// Returns the status as `ottla cluster balancer status --output json` prints it.
pub async fn balancer_status(admin: &Admin) -> Result<Value, ClientError> {
    let request = ListPartitionReassignmentsRequest {
        // Ask about no topic: only the status in the response is needed.
        topics: Some(Vec::new()),
        ..request()
    };
    let mut answer = admin.cluster().send_to_controller(&request).await;
    if !answer
        .as_ref()
        .is_ok_and(|response| response.error_code == ErrorCode::None.code())
    {
        // Use the admin client first: it waits for a controller and explains authorization errors.
        admin.list_partition_reassignments(Some(&[])).await?;
        answer = admin.cluster().send_to_controller(&request).await;
    }
    let response = answer?;
    ApiError::check(response.error_code, response.error_message.clone())?;
    Ok(extract_status(&response).unwrap_or_else(no_balancer_status))
}

fn no_balancer_status() -> Value {
    json!({
        "state": "absent",
        "message": "The active controller has no balancer, because it is Apache Kafka or an \
                    earlier ottla.",
        "advice": "'ottla cluster rebalance --continuous' does the same work from outside",
        "moving": [], "planned": [], "ended": [], "unmended": [], "notes": [],
    })
}
