//! Measures the cost of one authorization check.

use ottla_security::acl::{Acl, Authorizer, Resource};
use ottla_security::principal::Principal;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};

#[test]
fn a_decision_allocates_nothing() {
    let mut authorizer = Authorizer::default();
    for number in 0..10_000 {
        let acl = Acl {
            resource_type: ResourceType::Topic,
            resource_name: format!("team-{number}"),
            pattern_type: if number % 2 == 0 {
                PatternType::Literal
            } else {
                PatternType::Prefixed
            },
            principal: format!("User:{number}"),
            host: "*".to_owned(),
            operation: AclOperation::Read,
            permission_type: AclPermissionType::Allow,
        };
        authorizer.insert(Uuid::from_u128(number), acl);
    }

    let user = Principal::user("77");
    let may_read = |topic| {
        authorizer
            .decide(
                &user,
                "192.0.2.1",
                AclOperation::Read,
                Resource::topic(topic),
            )
            .is_allowed()
    };

    let allocations = allocation_counter::measure(|| {
        assert_eq!(
            ["team-7778", "team-78", "other"].map(may_read),
            [true, false, false]
        )
    });
    assert_eq!(allocations.count_total, 0);
}
