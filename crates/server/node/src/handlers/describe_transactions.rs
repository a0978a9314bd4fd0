//! DescribeTransactions, version 0: returns the state of the transactional ids that this broker
//! coordinates (KIP-664). Source: `KafkaApis.handleDescribeTransactionsRequest`.

use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Describe;
use ottla_wire::protocol::messages::describe_transactions_response::TransactionState;
use ottla_wire::protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let access = broker.access(ctx);
    let states = run_concurrently(request.transactional_ids, |transactional_id| async move {
        let mut state = match access.check(Describe, Resource::transactional_id(&transactional_id))
        {
            Ok(()) => {
                broker
                    .transactions
                    .describe_transaction(transactional_id)
                    .await
            }
            Err(error) => TransactionState {
                transactional_id,
                error_code: error.code(),
                ..Default::default()
            },
        };
        access.hide(&mut state.topics, |topic| Resource::topic(&topic.topic));
        state
    });

    DescribeTransactionsResponse {
        transaction_states: states.await,
        ..Default::default()
    }
}
