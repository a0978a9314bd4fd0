//! Describes groups, and finds out why a request about a group failed.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, ConsumerGroupDescription, GroupState, ListGroupsFilter, Results,
};
use ottla_wire::common::suggest;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;

use super::error::GroupError;
use super::kind::Kind;

/// No request waits for a change of a group. A restart may leave it empty for only a moment.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Describes consumer groups. A missing group is an error, although brokers before Kafka 4.0
/// describe it as `Dead`.
pub async fn describe_existing(
    admin: &Admin,
    ids: &[String],
) -> Results<String, ConsumerGroupDescription> {
    let mut described = admin.describe_consumer_groups(ids).await;
    for result in described.values_mut() {
        if matches!(result, Ok(group) if group.state == GroupState::Dead) {
            *result = Err(ErrorCode::GroupIdNotFound.into());
        }
    }
    described
}

/// Like [`describe_existing`], but a group whose assignments cannot be decoded is described without
/// them. The second value has those groups, with the error from decoding.
pub async fn describe_leniently(
    admin: &Admin,
    ids: &[String],
) -> (
    Results<String, ConsumerGroupDescription>,
    Vec<(String, ClientError)>,
) {
    let mut results = describe_existing(admin, ids).await;
    let mut incomplete = Vec::new();

    for (id, result) in &mut results {
        if let Err(error) = result
            && error.is(ErrorCode::UnknownServerError)
            && let Some(group) = describe_without_assignments(admin, id).await
        {
            incomplete.push((id.clone(), error.clone()));
            *result = Ok(group);
        }
    }
    (results, incomplete)
}

/// Fallback that describes a group whose member assignments cannot be decoded. Returns `None` if it
/// is not a consumer group or the request fails.
async fn describe_without_assignments(admin: &Admin, id: &str) -> Option<ConsumerGroupDescription> {
    let mut described = admin.describe_classic_groups(&[id.to_owned()]).await;
    let group = described.remove(id)?.ok()?;
    if group.protocol != "consumer" {
        return None;
    }

    group.into_consumer_group(|_| Ok(BTreeSet::new())).ok()
}

/// Returns how many members each group has.
pub async fn count_members(admin: &Admin, kind: Kind, groups: &[String]) -> Results<String, usize> {
    match kind {
        Kind::Consumer => {
            let described = describe_existing(admin, groups).await;
            map_results(described, |group| group.members.len())
        }
        Kind::Share => {
            let described = admin.describe_share_groups(groups).await;
            map_results(described, |group| group.members.len())
        }
        Kind::Streams => {
            let described = admin.describe_streams_groups(groups).await;
            map_results(described, |group| group.members.len())
        }
    }
}

/// Returns once a group has no members, or no longer exists.
pub async fn wait_until_empty(admin: &Admin, kind: Kind, group: &str) -> Result<(), ClientError> {
    let groups = [group.to_owned()];
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;

        match count_members(admin, kind, &groups).await.remove(group) {
            Some(Ok(1..)) => {}
            Some(Err(error)) if !error.is(ErrorCode::GroupIdNotFound) => return Err(error),
            _ => return Ok(()),
        }
    }
}

pub(super) fn map_results<T, U>(
    results: Results<String, T>,
    convert: fn(T) -> U,
) -> Results<String, U> {
    results
        .into_iter()
        .map(|(group, result)| (group, result.map(convert)))
        .collect()
}

/// Adds what the cluster knows to an error about a group: how many members it has, that it is of
/// another kind, or the closest name.
pub async fn diagnose(admin: &Admin, kind: Kind, id: &str, error: ClientError) -> GroupError {
    let (group, error) = (id.to_owned(), Box::new(error));
    if error.is(ErrorCode::NonEmptyGroup) {
        let mut counts = count_members(admin, kind, std::slice::from_ref(&group)).await;
        let members = counts.remove(id).and_then(Result::ok).unwrap_or(0);
        return GroupError::NotEmpty {
            group,
            members,
            error,
        };
    }
    if !error.is(ErrorCode::GroupIdNotFound) {
        return GroupError::Group { group, error };
    }

    // Old brokers log a denial for each group that a listing hides, which a hint is not worth.
    // Those that serve ConsumerGroupDescribe do not, and only they have share and streams groups.
    let mut listed = Vec::new();
    if let Ok(true) = admin.cluster().serves(ApiKey::ConsumerGroupDescribe).await
        && let Ok(all) = admin.list_groups(&ListGroupsFilter::default()).await
    {
        listed = all.groups;
    }

    if let Some(found) = listed.iter().find(|group| group.group_id == id) {
        let found = found.type_.map_or(Kind::Consumer, Kind::from);
        if found != kind {
            return GroupError::OtherKind { group, kind: found };
        }
    }

    let filter = kind.filter();
    let same_kind = listed.iter().filter(|group| {
        let has_type = group
            .type_
            .is_none_or(|type_| filter.types.contains(&type_));
        has_type && (filter.protocols.is_empty() || filter.protocols.contains(&group.protocol))
    });
    let closest = suggest::closest(id, same_kind.map(|group| group.group_id.as_str()));

    GroupError::NoSuchGroup {
        group,
        kind,
        closest: closest.map(str::to_owned),
        error,
    }
}
