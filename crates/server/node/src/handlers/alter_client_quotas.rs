//! AlterClientQuotas, versions 0-1: sets and removes the quotas of users, clients and IP addresses.
//! Resolves host names, then forwards to the controller. Source:
//! `ClientQuotaControlManager.alterClientQuotas`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ottla_controller::quotas::IP;
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

/// The maximum DNS lookups per request, which bounds the work that a malicious one can cause.
const MAX_DNS_LOOKUPS: usize = 64;

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let addresses = request
        .entries
        .iter()
        .flat_map(|entry| &entry.entity)
        .filter(|part| part.entity_type == IP);
    let names: BTreeSet<&String> = addresses
        .filter_map(|part| part.entity_name.as_ref())
        .filter(|name| !name.is_empty())
        .collect();
    let mut unresolvable = BTreeSet::new();
    let mut lookups = 0;

    for name in names {
        if name.parse::<IpAddr>().is_ok() {
            continue;
        }
        lookups += 1;
        if lookups > MAX_DNS_LOOKUPS || !is_resolvable(name).await {
            unresolvable.insert(name.clone());
        }
    }

    node.controller
        .on_behalf_of(ctx)
        .alter_client_quotas(request, unresolvable)
        .await
}

async fn is_resolvable(name: &str) -> bool {
    tokio::net::lookup_host((name, 0))
        .await
        .is_ok_and(|mut addresses| addresses.next().is_some())
}
