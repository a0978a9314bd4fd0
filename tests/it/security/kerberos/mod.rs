//! Kerberos tests with a test KDC. Clients are subprocesses, as the environment selects krb5.conf.

mod clients;
mod listeners;
mod messages;
mod rules;

use ottla_kerberos::TestKdc;
use test_support::programs::program;

use super::*;

const REALM: &str = "EXAMPLE.COM";
const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";
const BROKER: &str = "kafka/localhost";
const BROKER_OPTIONS: &str = "useKeyTab=true storeKey=true keyTab=\"broker.keytab\" principal=\"kafka/localhost@EXAMPLE.COM\"";
const KEYTAB_OPTIONS: &str = "useKeyTab=true keyTab=\"alice.keytab\" principal=\"alice\"";

/// A test KDC with principals for the broker, alice and bob, and a directory of their keytabs.
struct Realm {
    kdc: TestKdc,
    dir: TempDir,
}

impl Realm {
    fn new() -> Realm {
        let realm = Realm {
            kdc: TestKdc::start(REALM),
            dir: tempfile::tempdir().expect("a directory"),
        };
        realm.write("krb5.conf", realm.kdc.krb5_conf());
        for (name, file) in [
            (BROKER, "broker.keytab"),
            ("alice", "alice.keytab"),
            ("bob", "bob.keytab"),
        ] {
            realm.kdc.add(name, SECRET);
            realm.write(file, realm.kdc.keytab(&[name]));
        }
        realm
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.dir.path().join(name), content).expect("written");
    }

    /// Builds an ottla command for this realm, isolated from any other Kerberos configuration.
    fn ottla(&self, words: &str) -> std::process::Command {
        let mut command = program("ottla");
        let variables = [
            ("KRB5_CONFIG", "krb5.conf"),
            ("KRB5CCNAME", "cache"),
            ("KRB5_KTNAME", "default.keytab"),
            ("XDG_CONFIG_HOME", "/nonexistent"),
        ];
        command
            .args(words.split(' '))
            .env_clear()
            .envs(variables)
            .current_dir(&self.dir)
            .stdin(std::process::Stdio::null());
        command
    }

    /// Writes the properties of a broker whose listener SASL_PLAINTEXT has these JAAS options.
    fn configure(&self, options: &str, more: &str) {
        let jaas = if options.is_empty() {
            String::new()
        } else {
            format!("listener.name.sasl_plaintext.gssapi.{}", jaas(options))
        };
        let listeners = "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0\nmetrics.listener=127.0.0.1:0";
        self.write("server.properties", format!("{listeners}\n{jaas}\n{more}"));
    }

    fn serve(&self, options: &str, more: &str) -> SecuredBroker {
        self.configure(options, more);
        let dir = tempfile::tempdir().expect("a directory");
        let log = std::fs::File::create(dir.path().join("log")).expect("a file");
        let broker = Broker::start_command(
            self.ottla("serve server.properties --ephemeral")
                .env("KAFKA_LOG", "debug")
                .stderr(log),
        );
        SecuredBroker {
            broker,
            authority: new_authority("CN=unused"),
            dir,
        }
    }

    /// Lists the topics with these properties and Java options. Returns the error, if there is one.
    fn list(
        &self,
        node: &SecuredBroker,
        properties: &str,
        java_options: &str,
    ) -> Result<(), String> {
        let port = node.address("SASL_PLAINTEXT").port();
        self.write(
            "client.properties",
            format!(
                "bootstrap.servers=localhost:{port}\nsecurity.protocol=SASL_PLAINTEXT\n{properties}"
            ),
        );
        let output = self
            .ottla("topics --list --command-config client.properties")
            .env("KAFKA_OPTS", java_options)
            .output()
            .expect("runs");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!said.contains(SECRET), "{said}");
        if output.status.success() {
            Ok(())
        } else {
            Err(said)
        }
    }
}

fn jaas(options: &str) -> String {
    format!("sasl.jaas.config={MODULE} {options};")
}

fn last_user(node: &SecuredBroker) -> String {
    let log = std::fs::read_to_string(node.dir.path().join("log")).expect("the log");
    let (_, rest) = log
        .rsplit_once("authenticated with GSSAPI as \"")
        .expect("a login");
    rest.split('"').next().expect("a name").to_owned()
}

#[track_caller]
fn assert_one_line(said: &str, words: &str) {
    assert!(
        said.lines().count() == 1 && said.contains(words),
        "expected one line with {words:?}: {said}"
    );
}
