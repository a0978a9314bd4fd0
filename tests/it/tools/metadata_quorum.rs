//! Tests `kafka-metadata-quorum` against a combined broker and controller.

use test_support::broker::Broker;
use test_support::call::call;

use super::session;
use crate::broker::controller_listener::node;

#[tokio::test]
async fn broker_and_controller_describe_the_same_quorum() {
    let (_dir, broker, controller) = node();

    // An address flag overrides both the broker and controller addresses in the config file.
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(
        &file,
        "bootstrap.servers=localhost:1\nbootstrap.controllers=localhost:1\n",
    )
    .expect("written");

    for server in [
        format!("--bootstrap-server {}", broker.address),
        format!("--bootstrap-controller {controller}"),
    ] {
        let status = call(&format!(
            "kafka-metadata-quorum {server} --command-config {} describe --status",
            file.path().display()
        ))
        .transcript()
        .await;
        assert!(
            status.contains("\nLeaderId:               1\nLeaderEpoch:            1\n"),
            "{status}"
        );
        assert!(
            status
                .contains("MaxFollowerLag:         0\nMaxFollowerLagTimeMs:   0\nCurrentVoters:          [{\"id\": 1, \"directoryId\": \"")
        );
        assert!(
            status.ends_with(&format!(
                "\"endpoints\": [\"CONTROLLER://{controller}\"]}}]\nCurrentObservers:       []\n"
            )),
            "{status}"
        );

        let replicas = call(&format!(
            "kafka-metadata-quorum {server} describe --replication --human-readable"
        ))
        .transcript()
        .await;
        let lines: Vec<&str> = replicas.lines().skip(1).collect();
        assert_eq!(lines[0].split_whitespace().count(), 7);

        let columns: Vec<&str> = lines[1].split('\t').map(str::trim).collect();
        assert!(
            columns[0] == "1" && columns[5].ends_with(" ms ago") && columns[6] == "Leader",
            "{replicas}"
        );
    }
}

#[tokio::test]
async fn the_quorum_is_checked_before_a_voter_change() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-metadata-quorum remove-controller -i 3 -d AAAAAAAAAAAAAAAAAAAABw --dry-run",
                "kafka-metadata-quorum remove-controller -i 3 -d short",
                "kafka-metadata-quorum remove-controller --controller-directory-id AAAAAAAAAAAAAAAAAAAABw",
                "kafka-metadata-quorum add-controller",
                "kafka-metadata-quorum describe --status --replication",
            ]
        )
        .await,
        "$ kafka-metadata-quorum remove-controller -i 3 -d AAAAAAAAAAAAAAAAAAAABw --dry-run\n\
         ! kafka-metadata-quorum: controller 3 is not a voter; the voters are 1\n\
         exit code 1\n\
         $ kafka-metadata-quorum remove-controller -i 3 -d short\n\
         ! kafka-metadata-quorum: Failed to parse --controller-directory-id: Last unit does not \
         have enough valid bits\n\
         exit code 1\n\
         $ kafka-metadata-quorum remove-controller --controller-directory-id ID\n\
         ! kafka-metadata-quorum: --controller-id is missing\n\
         ! Try 'kafka-metadata-quorum --help' for the options.\n\
         exit code 1\n\
         $ kafka-metadata-quorum add-controller\n\
         ! kafka-metadata-quorum: You must supply the configuration file of the controller you are \
         adding when using add-controller; --command-config names it\n\
         exit code 1\n\
         $ kafka-metadata-quorum describe --status --replication\n\
         ! kafka-metadata-quorum: Only one of --status or --replication should be specified with \
         describe sub-command\n\
         exit code 1\n"
    );
}
