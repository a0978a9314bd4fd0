//! Authorizer tests. `admin` is a super user, and `alice` has the ACLs that a test grants.

#[macro_use]
mod requests;

mod acls;
mod cases;
mod cluster;
mod cost;
mod groups;
mod topics;
mod walk;

use std::fs::File;
use std::net::SocketAddr;

use ottla_security::acl::Resource;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation::*;
use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType};
use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_acls_request::AclCreation;
use ottla_wire::protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_wire::protocol::messages::*;
use tempfile::TempDir;
use test_support::broker::{Broker, command};
use test_support::connection::Connection;
use test_support::ports::free_address;
use test_support::records::batch;
use test_support::wait::wait_until;

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin\n";
const TOPIC_DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;
const GROUP_DENIED: ErrorCode = ErrorCode::GroupAuthorizationFailed;
const CLUSTER_DENIED: ErrorCode = ErrorCode::ClusterAuthorizationFailed;
/// The wire value of ANY in every ACL filter field.
const ANY: i8 = 1;

type Permission = (AclOperation, Resource<'static>);

struct Node {
    /// Declared before `dir`, so that it is dropped first.
    process: Option<Broker>,
    controller: SocketAddr,
    dir: TempDir,
}

impl Node {
    /// Creates a node without starting it. It authenticates to other nodes as `user`.
    fn new_unstarted(controller: SocketAddr, user: &str, properties: &str) -> Node {
        let dir = tempfile::tempdir().expect("a directory");
        let jaas = format!(
            "plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
             required username=\"{user}\" password=\"secret\" user_admin=\"secret\" \
             user_alice=\"secret\" user_node=\"secret\";"
        );

        let text = format!(
            "log.dirs={}\nlisteners=CLIENTS://127.0.0.1:0,CONTROLLER://{controller}\ncontroller.listener.names=CONTROLLER\n\
             process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@{controller}\ninter.broker.listener.name=CLIENTS\n\
             listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.inter.broker.protocol=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.clients.{jaas}\nlistener.name.controller.{jaas}\nmetadata.max.idle.interval.ms=0\n\
             offsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\ngroup.initial.rebalance.delay.ms=0\n\
             transaction.state.log.num.partitions=1\ntransaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n\
             share.coordinator.state.topic.num.partitions=1\nshare.coordinator.state.topic.replication.factor=1\n\
             share.coordinator.state.topic.min.isr=1\ngroup.share.assignment.interval.ms=0\n\
             group.consumer.assignment.interval.ms=0\n{properties}",
            dir.path().join("data").display(),
        );

        let node = Node {
            process: None,
            controller,
            dir,
        };
        std::fs::write(node.properties(), text).expect("written");

        test_support::programs::tool(
            "kafka-storage",
            &[
                "format",
                "-t",
                "Mk3OEYBSD34fcwNTJENDM2",
                "-c",
                &node.properties(),
            ],
        );

        node
    }

    fn properties(&self) -> String {
        self.dir
            .path()
            .join("server.properties")
            .display()
            .to_string()
    }

    /// Starts the node's process, killing the previous process if there is one.
    fn run(mut self) -> Node {
        self.process = None;
        let log = File::create(self.dir.path().join("log")).expect("a file");
        self.process = Some(Broker::start_command(
            command(&["--config", &self.properties()])
                .env("KAFKA_LOG", "info")
                .stderr(log),
        ));
        self
    }

    /// Starts a single node (not a super user) with its coordinators and the topics `t` and `u`.
    fn start(properties: &str) -> Node {
        let node = Node::new_unstarted(free_address(), "node", properties).run();
        let mut admin = node.connect("admin");
        for topic in ["t", "u"] {
            admin.create_topic(topic, 1);
            assert_eq!(admin.produce(topic, 0, batch(&["first"]), -1).error_code, 0);
        }

        let id = node.topic_id("t");
        for key_type in 0..3 {
            admin.await_coordinator(key_type, &format!("g:{id}:0"));
        }

        admin.await_producer_ids();
        let summary = request!(ReadShareGroupStateSummaryRequest { group_id: "g", topics[{ topic_id = id, partitions[{}] }] });
        let group = request!(DescribeGroupsRequest { groups: "g" });
        let transaction = request!(DescribeTransactionsRequest {
            transactional_ids: "x"
        });
        wait_until("the group and share coordinators have loaded", || {
            admin.errors(&summary, 1).is_empty() && admin.errors(&group, 5).is_empty()
        });
        wait_until("the transaction coordinator has loaded", || {
            admin.errors(&transaction, 0) == [ErrorCode::TransactionalIdNotFound]
        });
        node
    }

    fn connect(&self, user: &str) -> Connection {
        log_in(self.process.as_ref().expect("it runs").address, user)
    }

    fn topic_id(&self, name: &str) -> Uuid {
        let request =
            request!(MetadataRequest { allow_auto_topic_creation = false, topics[{ name: name }] });
        self.connect("admin").call(&request, 12).topics[0].topic_id
    }

    /// Replaces `alice`'s ACLs with exactly these permissions.
    fn allow(&self, rights: &[Permission]) {
        let hers = DeleteAclsFilter {
            principal_filter: Some("User:alice".to_owned()),
            ..any_acl()
        };
        assert_eq!(
            self.connect("admin")
                .errors(&request!(DeleteAclsRequest { filters = vec![hers] }), 3),
            []
        );
        assert_eq!(
            create_acls(&mut self.connect("admin"), rights.iter().copied().map(acl)),
            []
        );
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).expect("a log")
    }
}

/// Starts a node, grants `alice` these permissions, and connects as her.
fn start_with_alice_acls(rights: &[Permission]) -> (Node, Connection) {
    let node = Node::start(AUTHORIZER);
    node.allow(rights);
    let alice = node.connect("alice");
    (node, alice)
}

fn log_in(address: SocketAddr, user: &str) -> Connection {
    let mut connection = Connection::open(address);
    assert_eq!(
        connection.errors(&request!(SaslHandshakeRequest { mechanism: "PLAIN" }), 1),
        []
    );
    assert_eq!(
        connection.errors(
            &request!(SaslAuthenticateRequest { auth_bytes = format!("\0{user}\0secret").into() }),
            2
        ),
        []
    );
    connection
}

fn acl((operation, resource): Permission) -> AclCreation {
    request!(AclCreation {
        resource_type = resource.resource_type.code(), resource_name: resource.name, resource_pattern_type = PatternType::Literal.code(),
        principal: "User:alice", host: "*", operation = operation.code(), permission_type = AclPermissionType::Allow.code()
    })
}

fn create_acls(
    connection: &mut Connection,
    acls: impl IntoIterator<Item = AclCreation>,
) -> Vec<ErrorCode> {
    connection.errors(
        &request!(CreateAclsRequest { creations = acls.into_iter().collect() }),
        3,
    )
}

fn any_acl() -> DeleteAclsFilter {
    request!(DeleteAclsFilter {
        resource_type_filter = ANY, pattern_type_filter = ANY, operation = ANY, permission_type = ANY,
        resource_name_filter = None, principal_filter = None, host_filter = None
    })
}

fn topic(name: &'static str) -> Resource<'static> {
    Resource::topic(name)
}

fn new_topic(name: &str) -> CreateTopicsRequest {
    request!(CreateTopicsRequest { topics[{ name: name, num_partitions = 1, replication_factor = 1 }] })
}
