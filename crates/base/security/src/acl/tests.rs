use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::protocol::acls::AclOperation::*;
use ottla_wire::protocol::acls::AclPermissionType;
use ottla_wire::protocol::acls::PatternType::{Literal, Prefixed};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::*;

const NAMES: &[&str] = &[
    "*", "*a", "!", "a", "a*", "ab", "abc", "aé", "b", "hard", "é",
];
const PRINCIPALS: &[&str] = &["User:a", "User:*", "User:root", "Group:a", "Group:*"];
const OPERATIONS: &[AclOperation] = &[
    All,
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    DescribeConfigs,
    AlterConfigs,
];

fn acls() -> impl Strategy<Value = Acl> {
    let pattern = (
        select(&[ResourceType::Topic, ResourceType::Group]),
        select(NAMES),
        select(&[Literal, Prefixed]),
    );
    let entry = (
        select(PRINCIPALS),
        select(&["*", "here", "there"]),
        select(OPERATIONS),
        select(&[Allow, Deny]),
    );

    (pattern, entry).prop_map(
        |((resource_type, name, pattern_type), (principal, host, operation, permission_type))| {
            Acl {
                resource_type,
                resource_name: name.to_owned(),
                pattern_type,
                principal: principal.to_owned(),
                host: host.to_owned(),
                operation,
                permission_type,
            }
        },
    )
}

/// A reference authorizer built on sets: granted and implied operations minus denied ones.
fn allowed_operations(
    acls: &BTreeMap<u8, Acl>,
    who: &str,
    topic: &str,
    is_open: bool,
) -> BTreeSet<AclOperation> {
    let about: Vec<&Acl> = acls
        .values()
        .filter(|acl| acl.is_about(Resource::topic(topic)))
        .collect();
    if who == "User:root" || is_open && about.is_empty() {
        return OPERATIONS.iter().copied().collect();
    }

    let operations = |permission: AclPermissionType| -> BTreeSet<AclOperation> {
        let own = about.iter().filter(|acl| {
            acl.permission_type == permission
                && acl.host != "there"
                && [who, "User:*"].contains(&&*acl.principal)
        });
        own.flat_map(|acl| {
            if acl.operation == All {
                OPERATIONS.to_vec()
            } else {
                vec![acl.operation]
            }
        })
        .collect()
    };

    let mut granted = operations(Allow);
    for (given, implied) in [
        (Read, Describe),
        (Write, Describe),
        (Delete, Describe),
        (Alter, Describe),
        (AlterConfigs, DescribeConfigs),
    ] {
        if granted.contains(&given) {
            granted.insert(implied);
        }
    }

    &granted - &operations(Deny)
}

fn id(number: u8) -> Uuid {
    Uuid([number; 16])
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow"]
    fn authorizer_agrees_with_reference_model(changes in vec((0..60u8, prop::option::weighted(0.8, acls())), 0..120), is_open: bool) {
        let settings = Settings::from_iter([(SUPER_USERS, "User:x; User:root;"), (ALLOW_EVERYONE_IF_NO_ACL_FOUND, &is_open.to_string())]);
        let (mut original, mut acls) = (Authorizer::new(&settings).unwrap(), BTreeMap::new());
        for (number, acl) in changes {
            if let Some(acl) = acl {
                original.insert(id(number), acl.clone());
                acls.insert(number, acl);
            } else {
                original.remove(id(number));
                acls.remove(&number);
            }
        }
        // Removing ACLs from the original does not affect a clone.
        let authorizer = original.clone();
        acls.keys().for_each(|number| original.remove(id(*number)));
        let topics: Vec<String> = NAMES.iter().chain(&[""]).flat_map(|name| [name.to_string(), format!("{name}z")]).collect();
        for who in PRINCIPALS {
            let principal = Principal::parse(who).unwrap();
            for topic in &topics {
                let may = |operation: &AclOperation| authorizer.decide(&principal, "here", *operation, Resource::topic(topic)).is_allowed();
                let ours: BTreeSet<_> = OPERATIONS.iter().copied().filter(may).collect();
                prop_assert_eq!(ours, allowed_operations(&acls, who, topic, is_open), "{} on {}", who, topic);
            }
            let may_write = |topic: &str, is_open| allowed_operations(&acls, who, topic, is_open).contains(&Write);
            let expected = may_write("hardcode", is_open) || topics.iter().any(|topic| may_write(topic, false));
            prop_assert_eq!(authorizer.allows_any(&principal, "here", Write, ResourceType::Topic), expected, "{}", who);
        }
    }
}

#[test]
fn super_user_requires_a_principal_type() {
    let error = Authorizer::new(&Settings::from_iter([(SUPER_USERS, "User:a;admin")])).unwrap_err();
    assert_eq!(
        error.0,
        "super.users: admin has no principal type: use User:admin"
    );
}

#[test]
fn hosts_are_written_as_java_writes_them() {
    let texts = ["192.0.2.1", "::ffff:192.0.2.1", "::1", "2001:DB8::0a"]
        .map(|text| host_text(text.parse().unwrap()));
    assert_eq!(
        texts,
        [
            "192.0.2.1",
            "192.0.2.1",
            "0:0:0:0:0:0:0:1",
            "2001:db8:0:0:0:0:0:a"
        ]
    );
}
