//! Checks that the owner of a persistent query still exists and may use its topics.
//!
//! Nothing is written to the command topic. Each server derives the same answer from the brokers.
//! `users` is `None` if the server does not use the cluster's users.

use std::time::Duration;

use ottla_client_core::ClientError;
use ottla_security::acl::{Resource, host_text};
use ottla_security::principal::Principal;
use ottla_service::caller::AclOperation::{Read, Write};
use ottla_service::caller::Caller;
use ottla_service::cluster_users::ClusterUsers;
use ottla_sql::{PersistentQuery, QueryOwner};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) fn owner_of(query: &PersistentQuery) -> Option<&QueryOwner> {
    query.start.as_ref()?.owner.as_ref()
}

/// Returns the owner to store with a new query, or `None` if the caller has not logged in.
pub(crate) async fn identify(
    users: Option<&ClusterUsers>,
    caller: &Caller,
) -> Result<Option<QueryOwner>, ClientError> {
    let Some(user) = caller.user() else {
        return Ok(None);
    };

    let is_stored_user = match users {
        Some(users) => users.is_stored(&user).await?,
        None => false,
    };
    Ok(Some(QueryOwner {
        user,
        address: caller.address(),
        uses_cluster_acls: caller.uses_cluster_acls(),
        is_stored_user,
    }))
}

/// Returns why the query must pause, if it must.
pub(crate) async fn denial(
    users: Option<&ClusterUsers>,
    query: &PersistentQuery,
) -> Result<Option<String>, ClientError> {
    let owner = owner_of(query).filter(|owner| owner.uses_cluster_acls);
    let Some((owner, users)) = owner.zip(users) else {
        return Ok(None);
    };

    let id = &query.id;
    let user = &owner.user;
    if owner.is_stored_user && !users.is_stored(user).await? {
        return Ok(Some(format!(
            "The query {id} is paused, because its owner User:{user} was removed; add the user \
             again, or replace or terminate the query"
        )));
    }

    let acls = users.acls().await?;
    let principal = Principal::user(user);
    let host = host_text(owner.address);
    let reads = query.sources.iter().map(|source| (Read, &source.topic));
    for (operation, topic) in reads.chain(query.sink.iter().map(|sink| (Write, &sink.topic))) {
        if !acls
            .decide(&principal, &host, operation, Resource::topic(topic))
            .is_allowed()
        {
            return Ok(Some(format!(
                "The query {id} is paused, because its owner User:{user} lacks {operation:?} on \
                 the topic {topic}; it resumes when an administrator grants that"
            )));
        }
    }
    Ok(None)
}

/// Waits until the query's denial differs from `known`. A failed check changes nothing.
pub(crate) async fn changed_denial(
    users: Option<&ClusterUsers>,
    query: &PersistentQuery,
    known: Option<String>,
) -> Option<String> {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if let Ok(denial) = denial(users, query).await
            && denial != known
        {
            return denial;
        }
    }
}
