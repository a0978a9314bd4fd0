//! Caches the topics that a connection may read or write, and whether it may fetch as a follower,
//! until the ACLs change.
//!
//! Denials are not cached, because each one goes to the audit log.

use std::sync::Arc;

use ottla_security::acl::Resource;
use ottla_security::principal::Principal;
use ottla_wire::common::lookup_map::LookupMap;
use ottla_wire::protocol::acls::{AclOperation, ResourceType};
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::Mutex;

/// The maximum cache size per connection. Further topics are authorized on every request.
const MAX_BYTES: usize = 256 << 10;
/// The approximate size of a cache entry, excluding the topic name.
const TOPIC_BYTES: usize = 48;

/// A connection's cache of allowed topic operations, allocated on first use.
#[derive(Debug, Default)]
pub struct PermissionCache(Mutex<Option<Box<CachedPermissions>>>);

#[derive(Debug)]
struct CachedPermissions {
    version: u64,
    principal: Arc<Principal>,
    /// A bitmask of allowed operations, keyed by the resource's name.
    topics: LookupMap<Box<str>, u8>,
    bytes: usize,
}

impl PermissionCache {
    /// Succeeds if the permission is cached for this ACL version, and otherwise calls `decide`.
    pub fn check(
        &self,
        version: u64,
        principal: &Arc<Principal>,
        operation: AclOperation,
        resource: Resource<'_>,
        decide: impl FnOnce() -> Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let bit = match (resource.resource_type, operation) {
            (ResourceType::Topic, AclOperation::Read) => 1,
            (ResourceType::Topic, AclOperation::Write) => 2,
            (ResourceType::Cluster, AclOperation::ClusterAction) => 4,
            _ => return decide(),
        };
        let mut rights = self.0.lock();
        rights.take_if(|rights| rights.version != version || rights.principal != *principal);

        let rights = rights.get_or_insert_with(|| {
            Box::new(CachedPermissions {
                version,
                principal: Arc::clone(principal),
                topics: LookupMap::default(),
                bytes: 0,
            })
        });

        if rights
            .topics
            .get(resource.name)
            .is_some_and(|bits| bits & bit != 0)
        {
            return Ok(());
        }

        decide()?;
        let bytes = rights.bytes + TOPIC_BYTES + resource.name.len();
        if bytes <= MAX_BYTES {
            rights.bytes = bytes;
            *rights.topics.entry(resource.name.into()).or_default() |= bit;
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use AclOperation::{Read, Write};

    use super::*;

    type AccessCheck<'a> = (u64, &'a str, AclOperation, Resource<'a>);

    fn is_remembered(allowed: AccessCheck<'_>, asked: AccessCheck<'_>) -> bool {
        let rights = PermissionCache::default();
        let check = |(version, user, operation, resource): AccessCheck<'_>, decision| {
            rights.check(
                version,
                &Arc::new(Principal::user(user)),
                operation,
                resource,
                || decision,
            )
        };
        assert_eq!(check(allowed, Ok(())), Ok(()));
        // The second check verifies that a denial is not cached as a permission.
        (0..2).any(|_| check(asked, Err(ErrorCode::TopicAuthorizationFailed)).is_ok())
    }

    #[test]
    fn only_an_identical_check_hits_the_cache() {
        let (topic, other, group) = (
            Resource::topic("t"),
            Resource::topic("u"),
            Resource::group("t"),
        );
        let allowed = (1, "a", Read, topic);
        assert!(is_remembered(allowed, allowed));
        for asked in [
            (2, "a", Read, topic),
            (1, "b", Read, topic),
            (1, "a", Write, topic),
            (1, "a", Read, other),
            (1, "a", Read, group),
        ] {
            assert!(!is_remembered(allowed, asked), "{asked:?}");
        }
    }

    #[test]
    fn a_followers_permission_is_cached_apart_from_a_topic_of_the_same_name() {
        let follows = (1, "a", AclOperation::ClusterAction, Resource::CLUSTER);
        let reads = (1, "a", Read, Resource::topic(Resource::CLUSTER.name));

        assert!(is_remembered(follows, follows));
        assert!(!is_remembered(follows, (2, "a", follows.2, follows.3)));
        assert!(!is_remembered(follows, reads));
        assert!(!is_remembered(reads, follows));
    }

    #[test]
    fn the_memory_is_limited() {
        let name = "t".repeat(MAX_BYTES);
        let question = (1, "a", Read, Resource::topic(&name));
        assert!(!is_remembered(question, question));
    }
}
