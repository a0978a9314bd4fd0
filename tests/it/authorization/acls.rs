//! Tests of ACL management, the audit log and authorizer metrics.

use super::*;

fn prefixed_acl(right: Permission) -> AclCreation {
    AclCreation {
        resource_pattern_type: PatternType::Prefixed.code(),
        ..acl(right)
    }
}

/// Returns the resource names of the matching ACLs. Prefixed patterns get a trailing `+`.
fn matching_resources(
    admin: &mut Connection,
    pattern_type: PatternType,
    name: Option<&str>,
) -> Vec<String> {
    let request = request!(DescribeAclsRequest {
        resource_type_filter = ANY, pattern_type_filter = pattern_type.code(), resource_name_filter = name.map(str::to_owned),
        principal_filter = None, host_filter = None, operation = ANY, permission_type = ANY
    });
    let resources = admin.call(&request, 3).resources.into_iter();
    let sign = |code| {
        if code == PatternType::Prefixed.code() {
            "+"
        } else {
            ""
        }
    };
    resources
        .flat_map(|resource| {
            vec![resource.resource_name + sign(resource.pattern_type); resource.acls.len()]
        })
        .collect()
}

#[test]
fn filters_find_and_delete_acls() {
    let (node, _) = start_with_alice_acls(&["*", "a", "ab", "ab"].map(|name| (Read, topic(name))));
    let admin = &mut node.connect("admin");
    assert_eq!(
        create_acls(
            admin,
            [
                acl((Read, topic("a"))),
                prefixed_acl((Write, topic("a"))),
                prefixed_acl((Read, topic("abc")))
            ]
        ),
        []
    );
    assert_eq!(
        matching_resources(admin, PatternType::Any, None),
        ["*", "a", "a+", "ab", "abc+"]
    );
    assert_eq!(
        matching_resources(admin, PatternType::Any, Some("a")),
        ["a", "a+"]
    );
    assert_eq!(
        matching_resources(admin, PatternType::Match, Some("ab")),
        ["*", "a+", "ab"]
    );
    assert_eq!(
        matching_resources(admin, PatternType::Literal, Some("a")),
        ["a"]
    );
    assert_eq!(
        matching_resources(admin, PatternType::Prefixed, None),
        ["a+", "abc+"]
    );

    let filters = vec![
        DeleteAclsFilter {
            operation: Write.code(),
            ..any_acl()
        },
        DeleteAclsFilter {
            resource_name_filter: Some("a".to_owned()),
            ..any_acl()
        },
        DeleteAclsFilter {
            host_filter: Some("127.0.0.1".to_owned()),
            ..any_acl()
        },
        DeleteAclsFilter {
            principal_filter: Some("User:*".to_owned()),
            ..any_acl()
        },
        DeleteAclsFilter {
            permission_type: AclPermissionType::Deny.code(),
            ..any_acl()
        },
        DeleteAclsFilter {
            resource_type_filter: Resource::CLUSTER.resource_type.code(),
            ..any_acl()
        },
        DeleteAclsFilter {
            operation: 99,
            ..any_acl()
        },
    ];

    let results = admin
        .call(&request!(DeleteAclsRequest { filters = filters }), 3)
        .filter_results;
    assert_eq!(
        results
            .iter()
            .map(|result| result.matching_acls.len())
            .collect::<Vec<_>>(),
        [1, 2, 0, 0, 0, 0, 0]
    );
    assert_eq!(
        results[6].error_message.as_deref(),
        Some("Unknown entryFilter.")
    );
    assert_eq!(
        matching_resources(admin, PatternType::Any, None),
        ["*", "ab", "abc+"]
    );
}

#[test]
fn invalid_acls_and_too_many_at_once_are_refused() {
    let node = Node::start(AUTHORIZER);
    let admin = &mut node.connect("admin");

    let valid = || acl((Read, topic("t")));
    let acls = [
        acl((Read, topic(""))),
        acl((Any, topic("t"))),
        acl((
            Alter,
            Resource {
                name: "other",
                ..Resource::CLUSTER
            },
        )),
        AclCreation {
            resource_type: 99,
            ..valid()
        },
        AclCreation {
            resource_pattern_type: PatternType::Match.code(),
            ..valid()
        },
        AclCreation {
            permission_type: ANY,
            ..valid()
        },
        AclCreation {
            principal: "alice".to_owned(),
            ..valid()
        },
        valid(),
    ];

    assert_eq!(create_acls(admin, acls), [ErrorCode::InvalidRequest; 7]);
    let many = |count: usize| {
        (0..count).map(|name| AclCreation {
            resource_name: name.to_string(),
            ..valid()
        })
    };
    assert_eq!(
        create_acls(admin, many(10_001)),
        vec![ErrorCode::PolicyViolation; 10_001]
    );
    assert_eq!(create_acls(admin, many(10_000)), []);
    assert_eq!(
        admin.errors(
            &request!(DeleteAclsRequest { filters = vec![any_acl()] }),
            3
        ),
        [ErrorCode::InvalidRequest]
    );
    assert_eq!(
        matching_resources(admin, PatternType::Any, None).len(),
        10_001
    );
}

#[test]
fn acls_hold_from_the_first_request_after_a_restart() {
    for snapshots in ["", "metadata.log.max.record.bytes.between.snapshots=1"] {
        let node = Node::start(&format!(
            "{AUTHORIZER}allow.everyone.if.no.acl.found=true\n{snapshots}"
        ));
        node.allow(&[(Write, topic("t"))]);
        node.allow(&[(Write, topic("u"))]);
        let node = node.run();
        assert_eq!(
            ["t", "u"].map(|name| node.connect("alice").fetch(name, 0, 0).error_code),
            [0, TOPIC_DENIED.code()]
        );
        assert!(
            !node.log().contains("unknown configuration"),
            "{}",
            node.log()
        );
    }
}

#[test]
fn super_users_cannot_be_changed_while_the_node_runs() {
    let change = request!(IncrementalAlterConfigsRequest { resources[{ resource_type = 4, configs[{ name: "super.users", value: "User:b" }] }] });
    assert_eq!(
        Node::start(AUTHORIZER).connect("admin").errors(&change, 1),
        [ErrorCode::InvalidRequest]
    );
}

#[test]
fn the_audit_log_has_one_line_for_each_decision_of_its_level() {
    let (node, mut alice) = start_with_alice_acls(&[(Read, topic("t"))]);
    alice.fetch("t", 0, 0);
    alice.call(&request!(MetadataRequest { topics = None }), 12);
    alice.call(&request!(FetchRequest { topics[{ topic: "a\r\nb\x1b", partitions[{}, { partition = 1 }] }] }), 12);
    let debug = request!(IncrementalAlterConfigsRequest {
        resources[{ resource_type = 8, resource_name: "1", configs[{ name: "kafka.authorizer.logger", value: "DEBUG" }] }]
    });
    assert_eq!(node.connect("admin").errors(&debug, 1), []);

    alice.fetch("t", 0, 0);
    let log = node.log();
    let lines = log
        .lines()
        .filter(|line| line.contains("kafka.authorizer.logger:"))
        .filter_map(|line| Some(line.split_once(' ')?.1));

    let expected = [
        " INFO kafka.authorizer.logger: Principal = User:alice is Denied operation = READ from \
         host = 127.0.0.1 on resource = Topic:LITERAL:a\\r\\nb\\x1b for request = Fetch with \
         resourceRefCount = 2 based on rule DefaultDeny",
        "DEBUG kafka.authorizer.logger: Principal = User:alice is Allowed operation = READ from \
         host = 127.0.0.1 on resource = Topic:LITERAL:t for request = Fetch with resourceRefCount \
         = 1 based on rule MatchingAcl(acl=StandardAcl[resourceType=TOPIC, resourceName=t, \
         patternType=LITERAL, principal=User:alice, host=*, operation=READ, permissionType=ALLOW])",
    ];
    assert_eq!(lines.collect::<Vec<_>>(), expected);
}

#[test]
fn metrics_count_acls_and_denials() {
    let address = free_address();
    let node = Node::start(&format!("{AUTHORIZER}metrics.listener={address}"));
    node.allow(&[(Read, topic("t")), (Write, topic("t"))]);
    node.connect("alice").fetch("u", 0, 0);
    node.connect("alice")
        .call(&request!(MetadataRequest { topics = None }), 12);
    let (_, page) = crate::broker::metrics::get(&address.to_string(), "GET /metrics");
    let lines: Vec<&str> = page
        .lines()
        .filter(|line| line.starts_with("kafka_server_authorizer"))
        .collect();
    assert_eq!(
        lines,
        [
            "kafka_server_authorizer_acls_total_count 2.0",
            "kafka_server_authorizer_denials_total{principal=\"User:alice\"} 1.0"
        ]
    );
}
