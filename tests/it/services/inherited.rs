//! Tests that services take their security from the node's properties file, and never stop the node
//! except for an invalid setting.

use std::process::Command;
use std::sync::Arc;

use ottla_security::http::{HttpClient, Limits};
use ottla_security::tls::ClientTls;
use tempfile::TempDir;
use test_support::process::Process;
use test_support::programs::{ottla, output_of};
use test_support::wait::eventually;

use super::{Node, SERVICES, basic_auth_header};

const REGISTER: &str = r#"POST /subjects/a/versions {"schema": "\"int\""}"#;

/// A directory with the output of `ottla certificates`, for a node with its own properties file.
struct Machine(TempDir);

impl Machine {
    fn new() -> Machine {
        let machine = Machine(tempfile::tempdir().expect("a directory"));
        machine.generate("certs");
        machine
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = ottla(words);
        command
            .current_dir(&self.0)
            .env("HOME", self.0.path())
            .env("TMPDIR", self.0.path());
        command
    }

    fn generate(&self, name: &str) {
        let path = self.0.path().join(name).display().to_string();
        output_of(&mut self.command(&["certificates", &path, "--user", "ann"]));
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.0.path().join(name)).expect("readable")
    }

    fn password(&self, user: &str) -> String {
        let file = self.read(&format!("certs/users/{user}/client.properties"));
        let rest = file.split("password=\"").nth(1).expect("a password");
        rest.split('"').next().expect("a password").to_owned()
    }

    /// Returns the command for a node with the generated properties, these listeners on free ports,
    /// and more lines.
    fn serve(&self, listeners: &[&str], lines: &str) -> Command {
        let generated = self.read("certs/server/server.properties");
        let replaced = [
            "listeners=",
            "advertised.",
            "process.",
            "controller.",
            "inter.broker.",
        ];
        let kept = generated
            .lines()
            .filter(|line| !replaced.iter().any(|key| line.starts_with(key)));
        let urls = listeners.iter().map(|name| format!("{name}://localhost:0"));
        let text = format!(
            "{}\nlisteners={}\ninter.broker.listener.name={}\n{lines}\n",
            kept.collect::<Vec<_>>().join("\n"),
            urls.collect::<Vec<_>>().join(","),
            listeners[0]
        );
        std::fs::write(self.0.path().join("node.properties"), text).expect("written");

        self.command(&["serve", "--config=node.properties", "--ephemeral"])
    }

    /// Sends `METHOD PATH [BODY]` on a new connection that trusts the CA of a generated directory.
    /// Returns the status, unless the handshake fails.
    fn ask(&self, certs: &str, url: &str, user: &str, request: &str) -> Option<u16> {
        let trust = [("ssl.ca.pem", self.read(&format!("{certs}/server/ca.pem")))];
        let tls = ClientTls::new(&trust.into_iter().collect()).expect("valid");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let client = HttpClient::new(Some(Arc::new(tls)), Limits::default());

        let parts: Vec<&str> = request.splitn(3, ' ').collect();
        let mut request = hyper::Request::builder()
            .method(parts[0])
            .uri(format!("{url}{}", parts[1]))
            .header("content-type", "application/json");
        if !user.is_empty() {
            let login = format!("{user}:{}", self.password(user));
            request = request.header("authorization", basic_auth_header(&login));
        }
        let body = parts.get(2).copied().unwrap_or_default().to_owned();
        let request = request.body(body.into()).expect("valid");

        let response = runtime.block_on(client.send(request)).ok()?;
        Some(response.status().as_u16())
    }
}

fn url_of(node: &Process, name: &str) -> String {
    node.word_after(&format!("{name} ready on "))
        .expect("it is ready")
}

#[test]
fn listed_services_have_the_nodes_users_and_acls_and_reload_its_certificate() {
    let machine = Machine::new();
    let lines = "ottla.services=schema-registry=0,connect=0,sql=0,ui=0\nconnect.group.id=other";
    let (node, _) = Process::start(&mut machine.serve(&["SASL_SSL"], lines), "ottla ready on ");
    let urls = SERVICES.map(|name| url_of(&node, name));
    let [registry, connect, sql, console] = &urls;
    let ask = |url: &str, user: &str, request: &str| machine.ask("certs", url, user, request);

    assert!(node.line_with("(group other,").is_some());
    for (url, request) in [
        (registry, REGISTER),
        (connect, "GET /connectors"),
        (sql, "GET /status"),
    ] {
        eventually(request, || {
            (ask(url, "admin", request) == Some(200)).then_some(())
        });
        assert_eq!(
            ["", "ann"].map(|user| ask(url, user, request)),
            [Some(401), Some(403)],
            "{request}"
        );
    }
    let log_in = |password: &str| {
        let request = format!(r#"POST /api/login {{"user": "ann", "password": "{password}"}}"#);
        ask(console, "", &request)
    };
    assert_eq!(log_in(&machine.password("ann")), Some(200));
    assert_ne!(log_in("wrong"), Some(200));

    // A certificate of another CA shows which one a port presents.
    machine.generate("next");
    let probe = |url: &str| machine.ask("next", url, "", "GET /health");
    assert_eq!(probe(registry), None);
    let file = |certs: &str| machine.0.path().join(certs).join("server/server.pem");
    std::fs::rename(file("next"), file("certs")).expect("renamed");
    for url in &urls {
        eventually(format!("{url} has the new certificate"), || probe(url));
    }
}

#[test]
fn services_inherit_a_key_and_a_certificate_that_are_named_apart() {
    let machine = Machine::new();
    let lines = "ottla.services=schema-registry=0,connect=0,sql=0,ui=0\n\
                 ssl.keystore.location=\n\
                 ssl.key.location=certs/server/server.pem\n\
                 ssl.certificate.location=certs/server/server.pem\n\
                 ssl.truststore.location=\n\
                 ssl.ca.location=certs/server/ca.pem";
    let (node, _) = Process::start(&mut machine.serve(&["SASL_SSL"], lines), "ottla ready on ");

    for url in SERVICES.map(|name| url_of(&node, name)) {
        assert!(url.starts_with("https://"), "{url}");
        eventually(format!("{url} presents the certificate"), || {
            machine.ask("certs", &url, "", "GET /health")
        });
    }
}

#[test]
fn a_service_logs_in_with_the_nodes_certificate_and_checks_passwords_on_another_listener() {
    let machine = Machine::new();
    let mut serve = machine.serve(&["SSL", "SASL_SSL"], "");
    let (_node, url) = Process::start(
        serve.arg("--with=schema-registry=0"),
        "schema-registry ready on ",
    );
    let register = |user: &str| machine.ask("certs", &url, user, REGISTER);

    eventually("admin registers", || {
        (register("admin") == Some(200)).then_some(())
    });
    assert_eq!(register("ann"), Some(403));
}

#[test]
fn a_service_that_cannot_check_users_names_the_setting() {
    let machine = Machine::new();
    let mut serve = machine.serve(&["SSL"], "ottla.services=connect=0");

    let output = serve.output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);

    assert!(!output.status.success() && output.stdout.is_empty());
    assert!(
        said.contains("set connect.authentication.password.file"),
        "{said}"
    );
}

#[test]
fn a_service_of_with_stays_on_a_first_listener_without_security() {
    let machine = Machine::new();
    let lines = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL,\
                 CONTROLLER:SSL\n\
                 super.users=User:ANONYMOUS";
    let mut serve = machine.serve(&["PLAINTEXT", "SASL_SSL"], lines);

    let (_node, url) = Process::start(
        serve.arg("--with=schema-registry=0"),
        "schema-registry ready on ",
    );

    assert!(url.starts_with("http://"), "{url}");
    assert_eq!(machine.ask("certs", &url, "", "GET /subjects"), Some(200));
}

#[test]
fn a_service_without_its_brokers_is_retried_while_the_node_and_the_others_serve() {
    let nowhere = test_support::ports::free_address();
    let servers = format!("--override=schema-registry.kafkastore.bootstrap.servers={nowhere}");
    // The fixture waits for two ready lines: the node's, and that of Connect.
    let node = Node::start("connect", &["--with=schema-registry", &servers]);

    node.logs(&["the service schema-registry could not start", "400 ms"]);
    assert_eq!(node.status("connect", "GET /connectors", &[]), 200);
    let (_, metrics) = node.ask("metrics", "GET /metrics", &[]).expect("metrics");
    assert!(metrics.contains("ottla_service_up{service=\"schema-registry\"} 0"));
    let health = String::from_utf8_lossy(&node.tool(&["health"]).stdout).into_owned();
    assert!(
        health.contains("schema-registry has not started yet"),
        "{health}"
    );
}

#[test]
fn health_waits_for_a_service_that_is_still_starting() {
    // The registry waits for a response from this port.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let servers = silent.local_addr().expect("an address");
    let address = test_support::ports::free_address().to_string();
    let prefix = "--override=schema-registry.kafkastore";
    let _node = Process::spawn(&mut test_support::broker::command(&[
        "--ephemeral",
        "--listen",
        &address,
        "--with=schema-registry=0",
        &format!("{prefix}.bootstrap.servers={servers}"),
        &format!("{prefix}.socket.connection.setup.timeout.ms=600000"),
        &format!("{prefix}.socket.connection.setup.timeout.max.ms=600000"),
    ]));

    test_support::wait::wait_until("health reports the start", || {
        let words = ["health", "--wait", "200ms", "--bootstrap-server", &address];
        let output = ottla(&words).output().expect("it runs");
        assert!(!output.status.success(), "{output:?}");
        let said = String::from_utf8_lossy(&output.stderr);
        said.contains("waiting: schema-registry is still starting")
            && output.status.code() == Some(3)
    });
}
