//! Tests `ottla container run` and its health check, with a directory in the place of the image.

use std::os::unix::fs::PermissionsExt;

use test_support::process::Process;

use super::*;

const GENERATED: &str = "opt/kafka/config/server.properties";

impl Container {
    /// Adds the image's defaults. Without `opt/kafka/config` and a temporary directory, writes fail
    /// as they do on a read-only root.
    fn with_image(self) -> Container {
        let defaults = std::fs::read_to_string(DEFAULTS).expect("read");
        self.mount("etc/kafka/docker/server.properties", &defaults);
        self.mount("dev/shm/other", "");
        self
    }

    fn entry_point(&self, words: &[&str]) -> Command {
        let mut command = self.ottla(&["container", "--root", &self.filled("{dir}")]);
        command.args(words);
        command
    }

    fn succeeds(&self, words: &[&str]) -> bool {
        let output = self.entry_point(words).output().expect("runs");
        output.status.success()
    }

    /// Returns what `run` prints when it fails.
    fn failure(&self, words: &[&str]) -> String {
        let output = self.entry_point(&["run", "--"]).args(words).output();
        let output = output.expect("runs");
        assert!(!output.status.success());
        String::from_utf8(output.stderr).expect("text")
    }
}

fn single_node() -> Container {
    Container::new()
        .with_image()
        .with("KAFKA_LISTENERS=PLAINTEXT://{clients}")
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_needs_no_writable_directory_and_its_arguments_override_variables() {
    for container in [
        Container::new(),
        Container::with_roles(1).with("KAFKA_CONTROLLER_QUORUM_VOTERS=1@{controller}"),
        Container::with_roles(1).with(
            "KAFKA_CONTROLLER_QUORUM_VOTERS=1@{controller} \
             KAFKA_FORMAT_CLUSTER_ID=5L6g3nShT-eMCtK--X86sw",
        ),
    ] {
        // The health check gets the variables, but not the arguments.
        let container = container
            .with_image()
            .with("TMPDIR={dir}/none KAFKA_BROKER_RACK=a");
        let mut run = container.entry_point(&["run", "KAFKA_BROKER_RACK=b", "HOME"]);
        if !container
            .variables
            .iter()
            .any(|variable| variable.0 == "KAFKA_NODE_ID")
        {
            run.arg(container.filled("KAFKA_LISTENERS=PLAINTEXT://{clients}"));
        }
        assert!(!container.succeeds(&["health"]));

        let node = Broker::start_command(&mut run);

        assert!(container.succeeds(&["health"]));
        assert_eq!(container.config("1", "broker.rack"), "b");
        assert_eq!(node.terminate(), Some(0));
        assert!(!container.succeeds(&["health"]));
    }
}

#[test]
fn run_leaves_a_copy_of_the_properties_and_launch_uses_an_edited_one() {
    let container = single_node().with("KAFKA_BROKER_RACK=a");
    let file = container.mount(GENERATED, "outdated");
    let read = || std::fs::read_to_string(&file).expect("read");

    let node = Broker::start_command(&mut container.entry_point(&["run"]));
    assert!(read().contains("broker.rack=a\n"), "{}", read());
    assert_eq!(node.terminate(), Some(0));

    container.mount(GENERATED, "outdated");
    assert!(container.succeeds(&["configure"]));
    container.mount(GENERATED, &read().replace("rack=a", "rack=edited"));
    let _node = Broker::start_command(&mut container.entry_point(&["launch"]));
    assert_eq!(container.config("1", "broker.rack"), "edited");
}

#[test]
fn run_rejects_what_it_would_have_to_ignore() {
    let container = single_node();
    let error = container.failure(&["/etc/kafka/server.properties"]);
    assert!(error.contains("write NAME=VALUE"), "{error}");

    // Like a mounted file, a directory cannot be replaced.
    container.mount(&format!("{GENERATED}/file"), "");
    let error = container.failure(&[]);
    assert!(error.contains("/mnt/shared/config"), "{error}");
}

#[test]
fn run_calls_scripts_that_a_user_has_edited() {
    let container = single_node();
    for name in ["configure", "launch"] {
        let text = format!("#!/bin/sh\necho {name} $GIVEN\n");
        container.mount(&format!("usr/share/ottla/scripts/{name}"), &text);
        let script = container.mount(&format!("other/{name}"), &text);
        std::fs::set_permissions(script, PermissionsExt::from_mode(0o755)).expect("changed");
    }
    let run = || container.entry_point(&["--scripts", "/other", "run", "GIVEN=1"]);
    assert_eq!(Broker::start_command(&mut run()).terminate(), Some(0));

    container.mount("other/configure", "#!/bin/sh\necho edited\n");

    let printed = run().output().expect("runs").stdout;
    assert_eq!(String::from_utf8_lossy(&printed), "edited\nlaunch 1\n");
}

#[test]
fn the_variables_of_a_service_run_only_that_service() {
    let broker = Broker::start();
    for (name, variables) in [
        (
            "schema-registry",
            "SCHEMA_REGISTRY_LISTENERS=http://{clients}/ \
             SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS",
        ),
        (
            "connect",
            "CONNECT_LISTENERS=http://{clients} CONNECT_BOOTSTRAP_SERVERS",
        ),
        (
            "sql",
            "KSQL_LISTENERS=http://{clients} KSQL_BOOTSTRAP_SERVERS",
        ),
    ] {
        let container = Container::new()
            .with_image()
            .with(&format!("{variables}={}", broker.address));
        assert!(!container.succeeds(&["health"]), "{name}");

        let ready = format!("{name} ready on ");
        let _service = Process::start(&mut container.entry_point(&["run"]), &ready);

        wait_until(name, || container.succeeds(&["health"]));
        assert!(!container.dir.path().join("data").exists(), "{name}");
    }
}

#[test]
fn configure_makes_no_node_of_a_services_variables() {
    let container = Container::new()
        .with_image()
        .with("CONNECT_BOOTSTRAP_SERVERS={clients}");
    let file = container.mount(GENERATED, "untouched");

    let output = container
        .entry_point(&["configure"])
        .output()
        .expect("runs");

    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains("'ottla connect' and no node"),
        "{error}"
    );
    assert_eq!(std::fs::read_to_string(file).expect("read"), "untouched");

    let node = container.with("KAFKA_LISTENERS=PLAINTEXT://{clients}");
    assert!(node.succeeds(&["configure"]));
}

#[test]
fn a_node_that_shares_its_variables_with_a_service_stays_a_node() {
    let in_file = Container::new().with_image();
    in_file.mount(
        "mnt/shared/config/server.properties",
        "listeners=PLAINTEXT://{clients}",
    );

    for container in [single_node(), in_file] {
        let container = container.with("KSQL_BOOTSTRAP_SERVERS={clients}");
        let _node = Process::start(&mut container.entry_point(&["run"]), "ottla ready on ");
        assert!(container.succeeds(&["health"]));
    }
}

#[test]
fn the_health_check_includes_the_registry_beside_a_node() {
    let container = single_node().with("OTTLA_WITH=schema-registry={controller}");
    let _node = Broker::start_command(&mut container.entry_point(&["run"]));
    wait_until("the registry", || container.succeeds(&["health"]));

    let elsewhere = format!("schema-registry={}", Container::new().clients);
    let container = container.set("OTTLA_WITH", &elsewhere);
    assert!(!container.succeeds(&["health"]));
}
