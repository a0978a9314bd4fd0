//! Tests of TLS and SASL between a real broker and our client and tools.

mod aws_mock;
mod commands;
mod file_modes;
mod file_owners;
mod java_options;
mod kerberos;
mod listeners;
mod login_texts;
mod logins;
mod msk;
mod oauth;
mod paths;
mod proxies;
mod references;
mod refused_logins;
mod registry_tokens;
mod renewals;
mod strimzi;
mod tls;
mod tokens;
mod users;
mod web;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use ottla_client_core::{Admin, ClientConfig, ClientError, ClientKind};
use ottla_security::certificates::{Authority, Issued, Validity};
use tempfile::TempDir;
use test_support::broker::{Broker, command};
use test_support::call::{Call, call};
use test_support::wait::TIMEOUT;

/// A substring of every test password. It must never appear in a log.
const SECRET: &str = "s3cret";

const ALICE: &str = "sasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=s3cret-a";

/// A broker with one listener named after each security protocol. PLAIN users: alice and bob.
struct SecuredBroker {
    /// The broker process. Its default address is the PLAINTEXT listener.
    broker: Broker,
    authority: Authority,
    dir: TempDir,
}

impl SecuredBroker {
    fn start(more: &str) -> SecuredBroker {
        SecuredBroker::with_certificate(more, |authority| {
            server_certificate(authority, Validity::days(90))
        })
    }

    fn with_certificate(more: &str, issue: impl FnOnce(&Authority) -> Issued) -> SecuredBroker {
        let dir = tempfile::tempdir().expect("a directory");
        let authority = new_authority("CN=test ca");
        let users = "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"s3cret-a\" user_bob=\"s3cret-b\";";
        let properties = format!(
            "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0\n\
             ssl.keystore.type=PEM\nssl.keystore.location=server.pem\nssl.truststore.type=PEM\nssl.truststore.location=ca.pem\n\
             sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512\nlistener.name.sasl_ssl.plain.sasl.jaas.config={users}\n\
             listener.name.sasl_plaintext.plain.sasl.jaas.config={users}\nmetrics.listener=127.0.0.1:0\n\
             log.dirs=data\ngroup.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=1\n{more}"
        );

        let keystore = issue(&authority).keystore();
        for (name, text) in [
            ("ca.pem", authority.certificate()),
            ("server.pem", &keystore),
            ("server.properties", &properties),
        ] {
            std::fs::write(dir.path().join(name), text).expect("written");
        }

        SecuredBroker {
            broker: serve(&dir),
            authority,
            dir,
        }
    }

    fn restart(self) -> SecuredBroker {
        self.broker.kill();
        SecuredBroker {
            broker: serve(&self.dir),
            ..self
        }
    }

    fn write(&self, name: &str, text: &str) -> String {
        let path = self.dir.path().join(name);
        std::fs::write(&path, text).expect("written");
        path.display().to_string()
    }

    /// Waits for a log line that contains `text`, and returns the rest of that line.
    fn logged(&self, text: &str) -> String {
        let end = Instant::now() + TIMEOUT;
        loop {
            let log = std::fs::read_to_string(self.dir.path().join("log")).expect("the log");
            assert!(!log.contains(SECRET), "{log}");
            if let Some((rest, _)) = log
                .split_once(text)
                .and_then(|(_, rest)| rest.split_once('\n'))
            {
                return rest.to_owned();
            }
            assert!(Instant::now() < end, "no {text:?} in\n{log}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn address(&self, protocol: &str) -> SocketAddr {
        match protocol {
            "PLAINTEXT" => self.broker.address,
            _ => (
                [127, 0, 0, 1],
                self.logged(&format!("listener {protocol} speaks {protocol} on port "))
                    .parse()
                    .expect("a port"),
            )
                .into(),
        }
    }

    /// Returns client properties that trust the test CA. The lines in `more` take precedence.
    fn properties(&self, protocol: &str, more: &str) -> String {
        let address = self.address(protocol);
        let dir = self.dir.path().display();
        format!(
            "bootstrap.servers={address}\nsecurity.protocol={protocol}\nssl.truststore.type=PEM\nssl.truststore.location={dir}/ca.pem\n{more}"
        )
    }

    fn config(&self, kind: ClientKind, protocol: &str, more: &str) -> ClientConfig {
        let properties = ottla_wire::common::properties::parse(&self.properties(protocol, more))
            .expect("properties");
        ClientConfig::builder(kind)
            .file(properties)
            .build()
            .expect("valid")
    }

    async fn connect(&self, protocol: &str, more: &str) -> Result<Admin, ClientError> {
        Admin::connect(&self.config(ClientKind::Admin, protocol, more)).await
    }

    /// Asserts that a client is rejected with the error `told`, and that the broker logs `logged`.
    async fn refuses(&self, protocol: &str, more: &str, told: &str, logged: &str) {
        let error = self
            .connect(protocol, more)
            .await
            .map(drop)
            .expect_err("refused")
            .to_string();
        assert!(error.contains(told) && !error.contains(SECRET), "{error}");
        self.logged(logged);
    }

    fn tool(&self, protocol: &str, more: &str, line: &str) -> Call {
        call(&format!(
            "{line} --command-config {}",
            self.write("client.properties", &self.properties(protocol, more))
        ))
    }

    /// Runs `kafka-configs` over the PLAINTEXT listener, and returns its output or error.
    async fn configs(&self, words: &str) -> Result<String, String> {
        let output = self
            .tool("PLAINTEXT", "", &format!("kafka-configs {words}"))
            .output()
            .await;
        let text = |bytes| String::from_utf8(bytes).expect("text");
        if output.status.success() {
            Ok(text(output.stdout))
        } else {
            Err(text(output.stderr))
        }
    }

    fn metric(&self, series: &str) -> f64 {
        crate::broker::metrics::value(
            self.logged("metrics on http://")
                .trim_end_matches("/metrics"),
            series,
        )
    }
}

async fn run_ok(mut call: Call) -> String {
    let output = call.output().await;
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Asserts that the command fails with a one-line error that contains `words` and no secret.
async fn assert_fails(mut call: Call, words: &str) {
    let output = call.output().await;
    let said = String::from_utf8_lossy(&output.stderr);
    let lines = said
        .lines()
        .filter(|line| !line.starts_with("Try '"))
        .count();
    assert!(
        !output.status.success() && said.contains(words) && lines == 1 && !said.contains(SECRET),
        "not {words}: {said}"
    );
}

fn serve(dir: &TempDir) -> Broker {
    let log = std::fs::File::create(dir.path().join("log")).expect("a file");
    Broker::start_command(
        command(&["server.properties"])
            .current_dir(dir)
            .env("KAFKA_LOG", "debug")
            .stderr(log),
    )
}

fn new_authority(subject: &str) -> Authority {
    Authority::new(subject, Validity::days(365)).expect("an authority")
}

fn server_certificate(authority: &Authority, validity: Validity) -> Issued {
    authority
        .issue("CN=broker", &["127.0.0.1"], validity)
        .expect("a certificate")
}
