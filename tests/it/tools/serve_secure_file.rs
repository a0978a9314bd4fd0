//! Tests `ottla serve --secure` with a properties file.

use std::fs;
use std::path::Path;
use std::process::Command;

use test_support::broker::Broker;
use test_support::programs::{self, output_of};

const SERVE: &str = "serve --config server.properties --secure certs";
const ADMIN: &str = "--command-config certs/users/admin/client.properties";
const SIMPLE: &str = "listeners=PLAINTEXT://127.0.0.1:0\n";

/// The listeners of the file that Apache Kafka ships, and lists that `--secure` also needs.
const KAFKAS: &str = "\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:0
listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0
inter.broker.listener.name=PLAINTEXT
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL
config.providers=env
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
super.users=User:admin
";

fn ottla(dir: &Path, line: &str) -> Command {
    let mut command = programs::ottla(&Vec::from_iter(line.split_whitespace()));
    command.current_dir(dir);
    command
}

fn write_file(dir: &Path, lines: &str) {
    let text = format!("log.dirs=data\nlog.retention.hours=8760\n{lines}");
    fs::write(dir.join("server.properties"), text).expect("written");
}

fn failure(dir: &Path, line: &str) -> String {
    let output = ottla(dir, line).output().expect("it runs");
    assert!(!output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_secured_node_keeps_its_data_and_the_settings_of_its_file() {
    for lines in [SIMPLE, KAFKAS] {
        let temporary = tempfile::tempdir().expect("a directory");
        let dir = temporary.path();
        write_file(dir, lines);
        let node = Broker::start_command(&mut ottla(dir, "serve server.properties"));
        output_of(&mut ottla(
            dir,
            &format!("topics create orders -b {}", node.address),
        ));
        assert_eq!(node.terminate(), Some(0));

        let node = Broker::start_command(&mut ottla(dir, SERVE));
        let describe = format!(
            "configs --describe --all --topic orders -b {}",
            node.address
        );
        let configs = output_of(&mut ottla(dir, &format!("{describe} {ADMIN}")));
        assert!(configs.contains(" retention.ms=31536000000 "), "{configs}");
        failure(dir, &format!("{describe} --timeout 1s"));
        assert_eq!(node.terminate(), Some(0));

        let report = output_of(&mut ottla(dir, "check --config server.properties"));
        assert!(report.contains("this check assumes --secure "), "{report}");
        assert!(!report.contains("has no effect"), "{report}");
        assert!(failure(dir, "serve server.properties").contains("would now let everybody in"));
    }
}

#[test]
fn a_file_cannot_leave_a_listener_without_tls() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let map = "listener.security.protocol.map=SASL_SSL:SASL_SSL,LOCAL:PLAINTEXT,CONTROLLER:SSL";
    write_file(
        dir,
        &format!("listeners=PLAINTEXT://127.0.0.1:0,LOCAL://127.0.0.1:0\n{map}\n"),
    );

    assert!(failure(dir, SERVE).contains("the file's listener LOCAL has none"));

    Broker::start_command(&mut ottla(dir, &format!("{SERVE} --override {map}")));
}

#[test]
fn a_single_nodes_file_starts_no_cluster_around_another_nodes_data() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    write_file(dir, SIMPLE);
    let own = "serve server.properties --data data/metadata";
    assert_eq!(
        Broker::start_command(&mut ottla(dir, own)).terminate(),
        Some(0)
    );

    for line in ["serve server.properties", SERVE] {
        assert!(failure(dir, line).contains("data/metadata has a node's data"));
        assert!(!dir.join("data/meta.properties").exists());
    }

    Broker::start_command(&mut ottla(dir, own));
}
