//! Calls every API with no ACLs, with the minimal ACLs, and with all.

use ottla_node::dispatch::SERVED;
use ottla_wire::protocol::acls::ResourceType;

use super::cases::{self, Case};
use super::*;

const TXN_ID_DENIED: ErrorCode = ErrorCode::TransactionalIdAuthorizationFailed;

/// Sends the request as `alice`, and returns the distinct error codes.
fn response_errors(node: &Node, case: &Case, version: i16) -> Vec<ErrorCode> {
    let mut alice = if case.is_on_brokers {
        node.connect("alice")
    } else {
        log_in(node.controller, "alice")
    };
    let mut errors = (case.call)(&mut alice, version);
    errors.dedup();
    errors
}

fn assert_denied(node: &Node, case: &Case, missing: Permission) {
    let denial = case.denial.unwrap_or(match missing.1.resource_type {
        ResourceType::Topic => TOPIC_DENIED,
        ResourceType::Group => GROUP_DENIED,
        ResourceType::TransactionalId => TXN_ID_DENIED,
        _ => CLUSTER_DENIED,
    });
    for version in case.versions.clone() {
        assert_eq!(
            response_errors(node, case, version),
            [denial],
            "{:?} {version} without {missing:?}",
            case.key
        );
    }
}

/// Asserts that after `prepare`, each request behaves as on a node without an authorizer.
fn assert_served_as_without_authorizer(node: &Node, prepare: impl Fn(&Case)) {
    let open = Node::start("");
    for (case, same) in cases::all(node.topic_id("t"))
        .iter()
        .zip(cases::all(open.topic_id("t")))
    {
        prepare(case);
        let version = *case.versions.end();
        let found = response_errors(node, case, version);
        let expected = response_errors(&open, &same, version);
        let is_denied = found.iter().any(|error| {
            [TOPIC_DENIED, GROUP_DENIED, CLUSTER_DENIED, TXN_ID_DENIED].contains(error)
        });
        assert!(
            !is_denied && (found == expected || expected == [ErrorCode::SecurityDisabled]),
            "{:?}: {found:?}, not {expected:?}",
            case.key
        );
    }
}

/// Captures the metadata log's end offset, the sizes of all other logs, and the records of `t`.
fn state(node: &Node) -> impl PartialEq + std::fmt::Debug + use<> {
    let mut admin = node.connect("admin");
    let quorum = admin.call(&request!(DescribeQuorumRequest { topics[{ topic_name: "__cluster_metadata", partitions[{}] }] }), 2);
    let logs = admin
        .call(&request!(DescribeLogDirsRequest { topics = None }), 4)
        .results
        .remove(0)
        .topics;
    (
        quorum.topics[0].partitions[0].high_watermark,
        logs,
        admin.everything("t"),
    )
}

#[test]
fn every_version_of_every_api_has_a_case() {
    let cases = cases::all(Uuid::ZERO);
    for api in SERVED {
        for version in api.min..=api.max {
            let covers = |case: &Case| {
                case.key == api.api
                    && case.is_on_brokers == api.is_on_brokers()
                    && case.versions.contains(&version)
            };
            assert!(
                cases.iter().any(covers),
                "say in cases.rs which rights {:?} {version} needs",
                api.api
            );
        }
    }
}

#[test]
fn without_rights_everything_is_refused_and_nothing_changes() {
    // The records have old timestamps, so retention would delete them during a slow run.
    let node = Node::start(&format!("{AUTHORIZER}log.retention.ms=-1\n"));
    let before = state(&node);
    for case in cases::all(node.topic_id("t")) {
        match case.rights.first() {
            Some(&first) => assert_denied(&node, &case, first),
            None => drop(response_errors(&node, &case, *case.versions.end())),
        }
    }
    assert_eq!(
        node.connect("alice")
            .call(&request!(DescribeLogDirsRequest { topics = None }), 1)
            .results,
        []
    );
    assert_eq!(state(&node), before);
}

#[test]
#[ignore = "slow"]
fn the_listed_acls_are_necessary_and_sufficient() {
    let node = Node::start(AUTHORIZER);
    assert_served_as_without_authorizer(&node, |case| {
        for &missing in &case.rights {
            // Describe is implied by most other operations, but must not be enough to perform them.
            let weaker = match missing.0 {
                Describe | ClusterAction | AlterConfigs => DescribeConfigs,
                _ => Describe,
            };
            let rights = case.rights.iter().map(|&right| {
                if right == missing {
                    (weaker, right.1)
                } else {
                    right
                }
            });
            node.allow(&rights.collect::<Vec<_>>());
            assert_denied(&node, case, missing);
        }
        node.allow(&case.rights);
    });
}

#[test]
fn allow_all_acls_behave_like_no_authorizer() {
    let everything = [
        Resource::CLUSTER,
        topic("*"),
        Resource::group("*"),
        Resource::transactional_id("*"),
    ];
    let (node, _) = start_with_alice_acls(&everything.map(|resource| (All, resource)));
    assert_served_as_without_authorizer(&node, |_| ());
}
