//! Tests the commands used by the image's scripts. `tests/interop/containers` tests the image.

mod clusters;
mod entry_point;
mod secured;

use std::process::{Command, Output, Stdio};

use tempfile::TempDir;
use test_support::broker::Broker;
use test_support::programs::{program, tool};
use test_support::wait::wait_until;

const DEFAULTS: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/packaging/image/server.properties"
);

/// A simulated container: its files, environment variables and two free ports.
struct Container {
    dir: TempDir,
    variables: Vec<(String, String)>,
    clients: String,
    controller: String,
}

impl Container {
    fn new() -> Container {
        let [clients, controller] =
            [(); 2].map(|()| test_support::ports::free_address().to_string());
        let container = Container {
            dir: tempfile::tempdir().expect("a directory"),
            variables: Vec::new(),
            clients,
            controller,
        };
        container.with("KAFKA_LOG_DIRS={dir}/data KAFKA_MOUNTED_CONF_DIR={dir}/bitnami")
    }

    /// Creates a container with roles and listeners configured, but no quorum.
    fn with_roles(id: usize) -> Container {
        Container::new().with(&format!("KAFKA_NODE_ID={id}")).with(
            "KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER \
             KAFKA_LISTENERS=controller://{controller},plaintext://{clients}",
        )
    }

    fn with(self, assignments: &str) -> Container {
        assignments
            .split_whitespace()
            .map(|assignment| assignment.split_once('=').expect("NAME=VALUE"))
            .fold(self, |all, (name, value)| all.set(name, value))
    }

    fn set(mut self, name: &str, value: &str) -> Container {
        self.variables.push((name.to_owned(), self.filled(value)));
        self
    }

    fn filled(&self, text: &str) -> String {
        text.replace("{dir}", &self.dir.path().display().to_string())
            .replace("{clients}", &self.clients)
            .replace("{controller}", &self.controller)
    }

    fn mount(&self, name: &str, text: &str) -> String {
        let path = self.dir.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        std::fs::write(&path, self.filled(text)).expect("written");
        path.display().to_string()
    }

    fn ottla(&self, words: &[&str]) -> Command {
        let mut command = program("ottla");
        command
            .args(words)
            .current_dir(&self.dir)
            .stdin(Stdio::null())
            .env_clear()
            .env("PATH", "/usr/bin:/bin");
        command
            .env("KAFKA_LOG4J_ROOT_LOGLEVEL", "ERROR")
            .envs(self.variables.iter().cloned());
        command
    }

    /// Emulates the image's `configure` script, and returns the generated properties.
    fn configure(&self) -> Result<String, String> {
        let Output {
            status,
            stdout,
            stderr,
        } = self
            .ottla(&["environment", DEFAULTS, "mounted.properties"])
            .output()
            .expect("runs");
        std::fs::write(self.dir.path().join("server.properties"), &stdout).expect("written");
        if status.success() {
            Ok(String::from_utf8(stdout).expect("text"))
        } else {
            Err(String::from_utf8(stderr).expect("text"))
        }
    }

    fn launch(&self) -> Command {
        self.ottla(&["container", "launch", "server.properties"])
    }

    fn start(&self) -> Broker {
        self.configure().expect("configured");
        Broker::start_command(&mut self.launch())
    }

    /// Asserts that the container exits with this error before it formats anything.
    fn refuses(&self, words: &str) {
        let error = self.configure().err().unwrap_or_else(|| {
            let mut node = self
                .launch()
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .expect("started");
            while node.try_wait().expect("a child").is_none()
                && !self.dir.path().join("data/.lock").exists()
            {
                std::thread::sleep(std::time::Duration::from_millis(10));
            }
            node.kill().expect("killed");
            String::from_utf8(node.wait_with_output().expect("ended").stderr).expect("text")
        });

        assert!(
            error.contains(words) && !self.dir.path().join("data").exists(),
            "{:?}\n{error}",
            self.variables
        );
    }

    /// Runs the container health check, without the node's environment variables.
    fn is_healthy(&self) -> bool {
        self.ottla(&["container", "health", "server.properties"])
            .env_clear()
            .output()
            .expect("runs")
            .status
            .success()
    }

    fn config(&self, node: &str, name: &str) -> String {
        let all = tool(
            "kafka-configs",
            &[
                "--bootstrap-server",
                &self.clients,
                "--describe",
                "--broker",
                node,
                "--all",
            ],
        );
        let value = all
            .split_whitespace()
            .find_map(|word| word.strip_prefix(&format!("{name}=")));
        value.unwrap_or_else(|| panic!("{all}")).to_owned()
    }
}

#[test]
fn the_node_sees_the_variables_to_which_its_file_refers() {
    let mut container = Container::new();
    container.variables.clear();
    let container = container.with("KAFKA_ZONE=zone-1 DATA={dir}/data ADDRESS={clients}");
    container.mount(
        "mounted.properties",
        "config.providers=env\nconfig.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
         broker.rack=${env:KAFKA_ZONE}\nlog.dirs=${env:DATA}\nlisteners=PLAINTEXT://${env:ADDRESS}",
    );
    assert!(!container.configure().expect("configured").contains("zone="));

    for _ in 0..2 {
        assert!(!container.is_healthy());
        let node = container.start();
        assert!(container.is_healthy());
        assert_eq!(container.config("1", "broker.rack"), "zone-1");
        assert_eq!(node.terminate(), Some(0));
    }
}

#[test]
fn harmless_variables_do_not_stop_the_container() {
    let container = Container::new().with(
        r#"KAFKA_LISTENERS=PLAINTEXT://{clients} KAFKA_LOG4J_LOGGERS="kafka.controller=INOF,kafka.authorizer.logger=INFO"
           ALLOW_PLAINTEXT_LISTENER="yes" KAFKA_CLIENT_USERS=ann KAFKA_INTER_BROKER_USER=node"#,
    );
    assert_eq!(container.start().terminate(), Some(0));
}

#[test]
fn data_stays_where_it_is_when_bitnamis_file_names_another_place() {
    let mut container = Container::new();
    container
        .variables
        .retain(|(name, _)| name != "KAFKA_LOG_DIRS");
    let defaults = container.mount("defaults", "log.dirs={dir}/old");
    container.mount("bitnami/server.properties", "log.dirs={dir}/new");
    let uses = |dir: &str| {
        let output = container
            .ottla(&["environment", &defaults, "none"])
            .output()
            .expect("runs");
        String::from_utf8_lossy(&output.stdout)
            .contains(&container.filled(&format!("log.dirs={{dir}}/{dir}")))
    };
    assert!(uses("new"));
    container.mount("old/meta.properties", "");
    assert!(uses("old"));
}

#[test]
fn an_unsupported_variable_is_rejected() {
    for (variables, words) in [
        (
            "KAFKA_LOG4J_ROOT_LOGLEVEL=WRAN",
            "KAFKA_LOG4J_ROOT_LOGLEVEL: \"WRAN\" is not a log level",
        ),
        (
            "KAFKA_SSL_KEY_PASSWORD=${KEY_PASSWORD}",
            "${KEY_PASSWORD} has not been replaced",
        ),
        (
            "KAFKA_SSL_KEY_PASSWORD=${secret}",
            "${secret} has not been replaced",
        ),
        (
            "KAFKA_SSL_KEY_PASSWORD=app-${KEY_PASSWORD}",
            "${KEY_PASSWORD} has not been replaced",
        ),
        (
            "KAFKA_SSL_KEY_PASSWORD=app-${env:key}",
            "${env:key} cannot be resolved",
        ),
        (
            "KAFKA_SASL_JAAS_CONFIG=user_app=\"${vault:app}\";",
            "${vault:app} cannot be resolved",
        ),
        (
            "KAFKA_LOG4J_LOGGERS=kafka.authorizer.logger=INOF",
            "KAFKA_LOG4J_LOGGERS: \"INOF\" is not a log level",
        ),
        (
            "KAFKA_LISTENERS=OUT://{clients}",
            "add OUT:PLAINTEXT to listener.security.protocol.map",
        ),
        ("KAFKA_LOG_DIRS=~/data", "only a shell replaces ~"),
        (
            "KAFKA_SKIP_KRAFT_STORAGE_INIT=true",
            "KAFKA_SKIP_KRAFT_STORAGE_INIT forbids it",
        ),
        (
            "KAFKA_NODE_ID_COMMAND=false",
            "KAFKA_NODE_ID_COMMAND has printed no value",
        ),
        ("KAFKA_CLUSTER_ID_FILE={dir}/none", "KAFKA_CLUSTER_ID_FILE"),
    ] {
        Container::new()
            .with("KAFKA_LISTENERS=PLAINTEXT://{clients}")
            .with(variables)
            .refuses(words);
    }
}

#[test]
fn one_variable_configures_tiered_storage() {
    let container = Container::with_roles(1)
        .with("KAFKA_CONTROLLER_QUORUM_VOTERS=1@{controller} OTTLA_REMOTE={dir}/store");
    let node = container.start();

    // Disable retention, because `batch` uses old timestamps.
    node.connect().create_topic_with(
        "t",
        1,
        &[("internal.segment.bytes", "1500"), ("retention.ms", "-1")],
    );

    for _ in 0..2 {
        assert_eq!(
            node.connect()
                .produce(
                    "t",
                    0,
                    test_support::records::batch(&[&"x".repeat(1000)]),
                    -1
                )
                .error_code,
            0
        );
    }

    let read = || {
        container
            .ottla(&["consume", "--remote", "store", "t"])
            .output()
            .expect("runs")
            .stdout
    };
    wait_until("the store has a record", || read().len() > 1000);
}
