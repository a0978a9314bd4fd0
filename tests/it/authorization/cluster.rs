//! Authorization tests for forwarded requests, and for controllers that have not loaded ACLs yet.

use test_support::wait::wait_until;

use super::*;

const BROKER: &str = "process.roles=broker\nnode.id=2\nlisteners=CLIENTS://127.0.0.1:0\n";

/// Creates a controller-only node that authenticates as a super user.
fn controller(address: SocketAddr, properties: &str) -> Node {
    Node::new_unstarted(
        address,
        "admin",
        &format!(
            "{AUTHORIZER}process.roles=controller\nlisteners=CONTROLLER://{address}\n{properties}"
        ),
    )
    .run()
}

/// The broker is a super user and has no authorizer, so only the controller can deny the request.
#[test]
fn a_forwarded_request_is_authorized_as_its_original_principal() {
    let controller = controller(free_address(), "");
    let broker = Node::new_unstarted(controller.controller, "admin", BROKER).run();
    let mut alice = broker.connect("alice");
    assert_eq!(
        create_acls(&mut alice, [acl((All, topic("*")))]),
        [CLUSTER_DENIED]
    );

    let from = |host: &str, name| AclCreation {
        host: host.to_owned(),
        ..acl((Create, topic(name)))
    };
    assert_eq!(
        create_acls(
            &mut broker.connect("admin"),
            [from("127.0.0.1", "here"), from("127.0.0.2", "there")]
        ),
        []
    );
    assert_eq!(alice.errors(&new_topic("here"), 4), []);
    assert_eq!(alice.errors(&new_topic("there"), 4), [TOPIC_DENIED]);
    assert_eq!(
        alice.errors(&request!(MetadataRequest { topics[{ name: "auto" }] }), 12),
        [ErrorCode::UnknownTopicOrPartition]
    );

    // The broker may respond before the controller has authorized the request.
    let denial = "User:alice is Denied operation = CREATE from host = 127.0.0.1 on resource = \
                  Topic:LITERAL:auto";
    wait_until("the controller logs the denial", || {
        controller.log().contains(denial)
    });
}

#[test]
fn a_broker_can_have_its_rights_from_acls() {
    let controller = controller(free_address(), "");
    let of_node = |operation| AclCreation {
        principal: "User:node".to_owned(),
        ..acl((operation, Resource::CLUSTER))
    };
    assert_eq!(
        create_acls(
            &mut log_in(controller.controller, "admin"),
            [ClusterAction, Describe].map(of_node)
        ),
        []
    );

    let broker = Node::new_unstarted(
        controller.controller,
        "node",
        &format!("{AUTHORIZER}{BROKER}"),
    )
    .run();
    broker.allow(&[(All, topic("auto"))]);

    let mut alice = broker.connect("alice");
    wait_until("the topic is created", || {
        alice
            .errors(&request!(MetadataRequest { topics[{ name: "auto" }] }), 12)
            .is_empty()
    });
    assert_eq!(alice.produce("auto", 0, batch(&["x"]), -1).error_code, 0);

    broker.allow(&[]);
    assert_eq!(alice.fetch("auto", 0, 0).error_code, TOPIC_DENIED.code());
}

#[test]
fn only_super_users_are_served_until_the_quorum_has_a_leader() {
    let first = free_address();
    let second = free_address();
    let common = format!(
        "allow.everyone.if.no.acl.found=true\ncontroller.quorum.voters=1@{first},2@{second}\n"
    );
    let alone = controller(first, &common);
    let ask = |address, user| {
        log_in(address, user).errors(&DescribeUserScramCredentialsRequest::default(), 0)
    };
    assert_eq!(
        (ask(first, "admin"), ask(first, "alice")),
        (vec![], vec![ErrorCode::UnknownServerError])
    );
    assert!(alone.log().contains("add it to super.users"));
    let _other = controller(second, &format!("{common}node.id=2"));
    wait_until("both brokers have the ACL", || {
        ask(first, "alice").is_empty() && ask(second, "alice").is_empty()
    });
}
