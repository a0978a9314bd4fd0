//! Tests that a node of a multi-node cluster does not start as a single-node cluster.

use ottla_log::metadata::format::{Formatting, NewDirectory, bootstrap_records};
use ottla_log::raft::control::{RaftRecord, control_batch};
use ottla_log::raft::voters::VoterSet;
use ottla_wire::protocol::messages::{
    LeaderChangeMessage, RegisterBrokerRecord, leader_change_message,
};
use test_support::broker::Broker;
use test_support::ports::free_address;

use super::refusals::{Node, voter};
use super::*;

const HINT_SEPARATOR: &str = "; ";
const QUORUM_STATE: &str = "a/__cluster_metadata-0/quorum-state";

fn error_cause(said: &str) -> &str {
    said.split_once(HINT_SEPARATOR)
        .unwrap_or_else(|| panic!("{said}"))
        .0
}

/// Reformats `a` like Kafka 4.3's `kafka-storage format`, without the files of a running node.
fn format(node: &Node, kraft_version: i16, voters: Option<VoterSet>, id: Uuid) {
    std::fs::remove_dir_all(node.path("a")).expect("removed");
    let formatting = Formatting {
        cluster_id: "cluster".to_owned(),
        node_id: 1,
        bootstrap: bootstrap_records(),
        kraft_version,
        voters,
        now_ms: 1_700_000_000_000,
    };
    formatting
        .write(&[NewDirectory {
            path: node.path("a"),
            id,
            is_metadata: true,
        }])
        .expect("formatted");
}

#[test]
fn multi_node_properties_leave_old_and_new_directories_untouched() {
    let node = Node::new(&["a"]);
    let new = format!("log.dirs={}", node.path("new").display());
    for line in [
        "controller.quorum.voters=1@10.0.0.1:9093,2@10.0.0.2:9093",
        "controller.quorum.bootstrap.servers=192.0.2.1:9093,192.0.2.2:9093",
    ] {
        let name = line.split('=').next().expect("a name");
        assert!(node.refuses(&[line]).starts_with(name));
        assert!(
            node.refuses(&[line, &new])
                .starts_with(&format!("DIR/new is not formatted, and {name} names "))
        );
        assert!(!node.path("new").exists());
    }
}

#[test]
fn an_outdated_bootstrap_server_keeps_only_new_nodes_from_starting() {
    let node = Node::new(&["a"]);
    let outdated = "controller.quorum.bootstrap.servers=192.0.2.1:9093";
    let broker = Broker::start_with(&["--config", &node.config(&[outdated])]);
    assert_eq!(broker.terminate(), Some(0));
    node.refuses(&[
        outdated,
        &format!("log.dirs={}", node.path("new").display()),
    ]);
    assert!(!node.path("new").exists());
}

#[test]
fn a_quorum_state_with_other_nodes_is_refused() {
    let node = Node::new(&["a"]);
    for (leader, voted, voters, said) in [
        (
            1,
            -1,
            "[{\"voterId\":1},{\"voterId\":2},{\"voterId\":3}]",
            "names nodes 1, 2, 3 as voters",
        ),
        (3, -1, "[]", "names node 3 as the leader"),
        (-1, 2, "[{\"voterId\":1}]", "has a vote for node 2"),
    ] {
        let state = format!(
            "{{\"clusterId\":\"\",\"leaderId\":{leader},\"leaderEpoch\":7,\"votedId\":{voted},\"appliedOffset\":0,\"currentVoters\":{voters},\
             \"data_version\":0}}"
        );
        std::fs::write(node.path(QUORUM_STATE), state).expect("written");
        assert_eq!(
            error_cause(&node.refuses(&[])),
            format!("DIR/{QUORUM_STATE} {said}, and this is node 1")
        );
    }
}

#[test]
fn directories_formatted_for_several_controllers_are_refused() {
    let node = Node::new(&["a"]);
    let id: Uuid = "Ag6enxK0Mem8InHHPBxIlQ".parse().expect("an id");
    format(
        &node,
        1,
        Some(VoterSet::new([
            voter(1, id),
            voter(2, Uuid::from_u128(1 << 100)),
        ])),
        id,
    );
    assert_eq!(
        error_cause(&node.refuses(&[])),
        "the metadata log in DIR/a names nodes 1, 2 as voters, and this is node 1"
    );

    format(&node, 1, None, id);
    let said = "DIR/a was formatted without controllers, to join those of a cluster";
    assert_eq!(error_cause(&node.refuses(&[])), said);

    // Kafka leaves this directory behind if it never reaches the other controllers.
    std::fs::create_dir(node.path("a/__cluster_metadata-0")).expect("created");
    let waiting = r#"{"clusterId":"","leaderId":-1,"leaderEpoch":0,"votedId":-1,"appliedOffset":0,"currentVoters":[],"data_version":0}"#;
    std::fs::write(node.path(QUORUM_STATE), waiting).expect("written");
    assert_eq!(error_cause(&node.refuses(&[])), said);

    // The same files are valid for a controller with a static quorum in its properties.
    let broker = Broker::start_with(&[
        "--config",
        &node.config(&["controller.quorum.voters=1@localhost:9093"]),
    ]);
    assert_eq!(broker.terminate(), Some(0));

    let broker = Broker::start_with(&["--config", &node.config(&[])]);
    assert_eq!(broker.terminate(), Some(0), "it has led by now");
}

#[test]
fn a_metadata_log_with_other_voters_or_brokers_is_refused() {
    let node = Node::new(&["a"]);
    node.append(RegisterBrokerRecord {
        broker_id: 2,
        fenced: false,
        ..Default::default()
    });
    assert_eq!(
        error_cause(&node.refuses(&[])),
        "the metadata log in DIR/a also registers node 2"
    );

    let node = Node::new(&["a"]);
    let meta = std::fs::read_to_string(node.path("a/meta.properties")).expect("read");
    let id = meta
        .lines()
        .find_map(|line| line.strip_prefix("directory.id="))
        .expect("an id")
        .parse()
        .expect("an id");
    node.append_batch(|offset, epoch| {
        let voters = VoterSet::new([voter(1, id), voter(2, Uuid::from_u128(1 << 100))]);
        control_batch(
            offset,
            epoch,
            1_700_000_000_000,
            &[RaftRecord::Voters(voters)],
        )
        .expect("a batch")
    });
    assert_eq!(
        error_cause(&node.refuses(&[])),
        "the metadata log in DIR/a names nodes 1, 2 as voters, and this is node 1"
    );
}

#[test]
fn the_last_election_of_a_static_quorum_names_its_voters() {
    let node = Node::new(&["a"]);
    format(&node, 0, None, Uuid::from_u128(1 << 100));
    let own = node.config(&["controller.quorum.voters=1@localhost:9093"]);
    assert_eq!(Broker::start_with(&["--config", &own]).terminate(), Some(0));

    node.append_batch(|offset, epoch| {
        let voters = [1, 2, 3].map(|voter_id| leader_change_message::Voter {
            voter_id,
            ..Default::default()
        });
        let election = LeaderChangeMessage {
            leader_id: 1,
            voters: voters.to_vec(),
            ..Default::default()
        };
        control_batch(
            offset,
            epoch,
            1_700_000_000_000,
            &[RaftRecord::LeaderChange(election)],
        )
        .expect("a batch")
    });

    // Operators remove this file when they shrink a static quorum by hand.
    std::fs::remove_file(node.path(QUORUM_STATE)).expect("removed");
    let said = node.refuses(&["controller.quorum.voters=1@localhost:9093"]);
    assert_eq!(
        error_cause(&said),
        "the metadata log in DIR/a names nodes 1, 2, 3 as voters, and this is node 1"
    );
}

#[test]
fn apaches_example_file_starts() {
    let port = free_address().port();
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("server.properties");
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers=localhost:{port}\n\
         listeners=PLAINTEXT://:9092,CONTROLLER://:{port}\ninter.broker.listener.name=PLAINTEXT\n\
         advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:{port}\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL\n\
         log.dirs={}\noffsets.topic.replication.factor=1\n",
        dir.path().join("kraft-combined-logs").display()
    );
    std::fs::write(&path, text).expect("written");
    let broker = Broker::start_with(&["--config", &path.display().to_string()]);
    broker.connect().create_topic("t", 1);
    assert_eq!(broker.terminate(), Some(0));
}

#[test]
fn partitions_without_their_metadata_log_are_refused() {
    // The partitions are all in the other directory.
    let node = Node::new(&["a", "b"]);
    for partition in ["orders-0", "orders-1"]
        .into_iter()
        .filter(|partition| node.path("a").join(partition).exists())
    {
        std::fs::rename(
            node.path("a").join(partition),
            node.path("b").join(partition),
        )
        .expect("moved");
    }

    std::fs::rename(node.path("a/__cluster_metadata-0"), node.path("lost")).expect("moved");
    let said = "the metadata log DIR/a/__cluster_metadata-0 is missing or empty, but there are \
                partitions such as DIR/b/orders-0; put the metadata log back (is a disk not \
                mounted?), or move the partitions away to start an empty cluster";
    assert_eq!(node.refuses(&[]), said);
    assert_eq!(
        node.refuses(&["controller.quorum.voters=1@localhost:9093"]),
        said
    );

    std::fs::rename(node.path("lost"), node.path("a/__cluster_metadata-0")).expect("moved");
    assert_eq!(
        Broker::start_with(&["--config", &node.config(&[])]).terminate(),
        Some(0)
    );
}
