//! DescribeDelegationToken, versions 1-3: lists tokens with their HMACs. A client sees those that
//! it owns, has requested or may renew, and others if the ACLs allow it. Sources:
//! `KafkaApis.handleDescribeTokensRequest`, `DelegationTokenManager.filterToken`.

use std::collections::HashSet;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Node;
use ottla_log::metadata::image::DelegationToken;
use ottla_security::delegation_token::TokenKey;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use ottla_wire::protocol::messages::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse,
};

use crate::delegation_tokens;

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    match list(node, ctx, request) {
        Ok(tokens) => DescribeDelegationTokenResponse {
            tokens,
            ..Default::default()
        },
        Err(code) => DescribeDelegationTokenResponse {
            error_code: code.code(),
            ..Default::default()
        },
    }
}

fn list(
    node: &Node,
    ctx: &RequestContext,
    request: DescribeDelegationTokenRequest,
) -> Result<Vec<DescribedDelegationToken>, ErrorCode> {
    delegation_tokens::check_login(ctx)?;
    let key = delegation_tokens::key(node).ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
    let owners: Option<HashSet<String>> = request.owners.map(|owners| {
        owners
            .iter()
            .map(|owner| format!("{}:{}", owner.principal_type, owner.principal_name))
            .collect()
    });
    let is_wanted = |token| {
        owners
            .as_ref()
            .is_none_or(|owners| token_principals(token).any(|party| owners.contains(party)))
    };
    let client = ctx.principal.to_string();
    let access = node.access(ctx);

    let image = node.image();
    let is_visible = |token: &DelegationToken| {
        token_principals(token).any(|party| *party == client)
            || access.may(
                AclOperation::Describe,
                Resource::delegation_token(&token.token_id),
            )
            || access.may(AclOperation::DescribeTokens, Resource::user(&token.owner))
    };

    let tokens = image
        .delegation_tokens
        .tokens
        .values()
        .filter(|&token| is_wanted(token) && is_visible(token));
    Ok(tokens
        .map(|token| describe(token, &key, ctx.api_version))
        .collect())
}

fn token_principals(token: &DelegationToken) -> impl Iterator<Item = &String> {
    [&token.owner, &token.requester]
        .into_iter()
        .chain(&token.renewers)
}

fn describe(token: &DelegationToken, key: &TokenKey, version: i16) -> DescribedDelegationToken {
    let (principal_type, principal_name) = type_and_name(&token.owner);
    let (token_requester_principal_type, token_requester_principal_name) =
        type_and_name(if version >= 3 { &token.requester } else { "" });
    let renewer = |(principal_type, principal_name)| DescribedDelegationTokenRenewer {
        principal_type,
        principal_name,
        ..Default::default()
    };

    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issue_timestamp_ms,
        expiry_timestamp: token.expiration_timestamp_ms,
        max_timestamp: token.max_timestamp_ms,
        token_id: token.token_id.clone(),
        hmac: key.hmac(&token.token_id).into(),
        renewers: token
            .renewers
            .iter()
            .map(|principal| renewer(type_and_name(principal)))
            .collect(),
        ..Default::default()
    }
}

fn type_and_name(principal: &str) -> (String, String) {
    let (principal_type, name) = principal.split_once(':').unwrap_or_default();
    (principal_type.to_owned(), name.to_owned())
}
