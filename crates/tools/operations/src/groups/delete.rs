//! Deletes groups and everything that the cluster stores about them.
//!
//! Source: `ConsumerGroupService.deleteGroups`, `ShareGroupService.deleteShareGroups`,
//! `StreamsGroupService.deleteGroups`.

use std::collections::BTreeMap;

use ottla_client_core::ClientError;
use ottla_client_core::admin::Admin;
use ottla_wire::protocol::error_code::ErrorCode;

use super::describe::{count_members, describe_existing, diagnose};
use super::error::GroupError;
use super::kind::Kind;

/// Why a group is not deleted.
pub enum Refusal {
    /// The group does not exist, is of another kind, or may not be described.
    NotOfKind(ClientError),
    /// The group was found to have members.
    NotEmpty,
    Failed(ClientError),
}

impl From<Refusal> for ClientError {
    fn from(refusal: Refusal) -> ClientError {
        match refusal {
            Refusal::NotOfKind(error) | Refusal::Failed(error) => error,
            Refusal::NotEmpty => ErrorCode::NonEmptyGroup.into(),
        }
    }
}

/// The plan of a deletion, and after [`Deletion::apply`] its result.
pub struct Deletion {
    /// The groups to delete, or that were deleted.
    pub groups: Vec<String>,
    pub refused: BTreeMap<String, Refusal>,
}

impl Deletion {
    /// Plans to delete these groups. DeleteGroups accepts groups of any kind, so with `checks_kind`
    /// the groups are described first.
    pub async fn plan(admin: &Admin, kind: Kind, ids: &[String], checks_kind: bool) -> Deletion {
        let mut refused = BTreeMap::new();
        if checks_kind {
            for (id, members) in count_members(admin, kind, ids).await {
                refused.extend(refusal(kind, members).map(|refusal| (id, refusal)));
            }
        }

        let groups = ids.iter().filter(|id| !refused.contains_key(*id));
        Deletion {
            groups: groups.cloned().collect(),
            refused,
        }
    }

    pub async fn apply(mut self, admin: &Admin) -> Deletion {
        let ids = std::mem::take(&mut self.groups);
        for (id, result) in admin.delete_groups(&ids).await {
            match result {
                Ok(()) => self.groups.push(id),
                Err(error) => {
                    self.refused.insert(id, Refusal::Failed(error));
                }
            }
        }
        self
    }
}

/// Returns why a group must not be deleted, given its member count or the error from describing it.
fn refusal(kind: Kind, members: Result<usize, ClientError>) -> Option<Refusal> {
    match members {
        Err(error)
            if error.is(ErrorCode::GroupIdNotFound)
                || error.is(ErrorCode::GroupAuthorizationFailed) && kind != Kind::Consumer =>
        {
            Some(Refusal::NotOfKind(error))
        }
        // The broker decides about consumer groups, and about groups with hidden topics.
        _ if kind == Kind::Consumer => None,
        Err(error) if error.is(ErrorCode::TopicAuthorizationFailed) => None,
        Err(error) => Some(Refusal::Failed(error)),
        Ok(0) => None,
        Ok(_) => Some(Refusal::NotEmpty),
    }
}

/// Fails for the first name that is not a consumer group.
pub async fn require_consumer_groups(admin: &Admin, ids: &[String]) -> Result<(), GroupError> {
    for (id, description) in describe_existing(admin, ids).await {
        if let Err(error) = description
            && error.is(ErrorCode::GroupIdNotFound)
        {
            return Err(diagnose(admin, Kind::Consumer, &id, error).await);
        }
    }
    Ok(())
}
