//! DescribeUserScramCredentials, version 0: returns which SCRAM credentials users have, but never
//! the keys. Source: `ScramImage.describe`.
//!
//! Differs: users are sorted by name; Kafka returns them in hash table order.

use std::collections::BTreeMap;

use ottla_data_plane::context::Node;
use ottla_log::metadata::image::ScramImage;
use ottla_security::sasl::UserStore;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::codec::TaggedField;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use ottla_wire::protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use ottla_wire::protocol::user_store;

pub(crate) async fn handle(
    node: &Node,
    _ctx: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let mut response = describe(&node.image().scram, &request);
    if UserStore::is_enabled(&node.config().settings()) == Ok(true) {
        response.unknown_tagged_fields.push(TaggedField {
            tag: user_store::TAG,
            data: Default::default(),
        });
    }
    response
}

fn describe(
    scram: &ScramImage,
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    // Count each user's occurrences in the request, to detect duplicates.
    let mut users: BTreeMap<&str, usize> = BTreeMap::new();
    match request.users.as_deref() {
        None | Some([]) => users.extend(
            scram
                .credentials
                .keys()
                .filter(|(_, user)| !user_store::is_marker(user))
                .map(|(_, user)| (user.as_str(), 1)),
        ),
        Some(named) => {
            for user in named {
                *users.entry(&user.name).or_default() += 1;
            }
        }
    }

    let results = users.into_iter().map(|(user, count)| {
        let credentials = scram
            .credentials
            .iter()
            .filter(|((_, name), _)| name == user);
        let credential_infos: Vec<CredentialInfo> = credentials
            .map(|((mechanism, _), credential)| CredentialInfo {
                mechanism: *mechanism,
                iterations: credential.iterations,
                ..Default::default()
            })
            .collect();

        let refused = |code: ErrorCode, text: &str| DescribeUserScramCredentialsResult {
            user: user.to_owned(),
            error_code: code.code(),
            error_message: Some(format!("{text}{user}")),
            ..Default::default()
        };

        if count > 1 {
            refused(
                ErrorCode::DuplicateResource,
                "Cannot describe SCRAM credentials for the same user twice in a single request: ",
            )
        } else if credential_infos.is_empty() {
            refused(
                ErrorCode::ResourceNotFound,
                "Attempt to describe a user credential that does not exist: ",
            )
        } else {
            DescribeUserScramCredentialsResult {
                user: user.to_owned(),
                credential_infos,
                error_message: Some(String::new()),
                ..Default::default()
            }
        }
    });

    DescribeUserScramCredentialsResponse {
        results: results.collect(),
        error_message: Some(String::new()),
        ..Default::default()
    }
}
