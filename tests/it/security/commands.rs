//! Tests of credential commands: who may set one, how often it runs, and what a failure shows.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use ottla_client_core::{Admin, ClientConfig, ClientKind};
use ottla_security::allow_commands;
use ottla_security::sasl::SaslClient;
use serde_json::json;
use test_support::call::call;

use super::oauth::{Issuer, token};
use super::{SECRET, SecuredBroker, assert_fails, run_ok};

/// A script that counts its runs.
struct Script {
    dir: tempfile::TempDir,
}

impl Script {
    fn new(text: &str) -> Script {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(
            dir.path().join("script"),
            format!("cd \"$(dirname \"$0\")\"; printf x >> runs\n{text}"),
        )
        .expect("written");
        Script { dir }
    }

    fn command(&self) -> String {
        format!("sh {}/script", self.dir.path().display())
    }

    fn runs(&self) -> usize {
        std::fs::read(self.dir.path().join("runs")).map_or(0, |runs| runs.len())
    }

    fn login(&self, mechanism: &str) -> String {
        format!(
            "sasl.mechanism={mechanism}\nsasl.username=alice\nsasl.password.command={}",
            self.command()
        )
    }
}

async fn first_message(client: &SaslClient, seconds: i64) -> Result<String, String> {
    Ok(String::from_utf8(client.begin(seconds * 1000).await?.1).expect("text"))
}

#[tokio::test]
async fn a_password_command_runs_once_per_process_and_does_not_consume_stdin() {
    let node = SecuredBroker::start("");
    node.configs("--alter --user alice --add-config SCRAM-SHA-512=[password=s3cret-a]")
        .await
        .expect("added");
    let script = Script::new("cat > /dev/null; printf 's3cret-a\\r\\nlogin: alice\\n'");
    run_ok(
        node.tool(
            "SASL_SSL",
            &script.login("PLAIN"),
            "kafka-console-producer --topic t",
        )
        .input(b"one\n"),
    )
    .await;
    assert_eq!(script.runs(), 1);
    let consumer = "kafka-console-consumer --topic t --from-beginning --max-messages 1";
    assert_eq!(
        run_ok(node.tool("SASL_SSL", &script.login("SCRAM-SHA-512"), consumer)).await,
        "one\n"
    );
    assert_eq!(script.runs(), 2);

    // Typing a passphrase can exceed the connect timeout, and an agent keeps the pipes open.
    allow_commands();
    let slow = Script::new("sleep 2.5; echo s3cret-a; (while [ -f script ]; do sleep 1; done) &");
    let config = node.config(
        ClientKind::Admin,
        "SASL_SSL",
        &(slow.login("PLAIN") + "\nsocket.connection.setup.timeout.ms=2000"),
    );
    Admin::connect(&config).await.expect("logs in");
    assert_eq!(slow.runs(), 1);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_tui_releases_the_terminal_for_a_password_prompt() {
    use crate::tools::screen::{Screen, is_normal, text};

    let node = SecuredBroker::start("");
    run_ok(
        node.tool("PLAINTEXT", "", "kafka-console-producer --topic t")
            .input(b"hello\n"),
    )
    .await;

    let script = Script::new(
        "if [ -f ask ]; then rm ask; printf Passphrase: >/dev/tty; head -n 1 /dev/tty >typed; fi; \
         echo s3cret-a",
    );
    let login = script.login("PLAIN") + "\nsasl.login.command.reuse.ms=0";
    let mut screen = Screen::start(node.tool("SASL_PLAINTEXT", &login, "ottla browse"));
    screen.shows(&[" t 1 1 "]).await;
    std::fs::write(script.dir.path().join("ask"), "").expect("written");

    // Fetching records opens a separate connection, which prompts for the passphrase.
    screen
        .keys("\r")
        .until("the prompt", |screen| {
            is_normal(screen) && text(screen).contains("Passphrase:")
        })
        .await;
    screen
        .keys("quite quiet\r")
        .shows(&[" 0 0 - hello "])
        .await
        .keys("q");
    assert_eq!(screen.ends().await, Some(0));
    assert_eq!(
        std::fs::read_to_string(script.dir.path().join("typed")).expect("the file"),
        "quite quiet\n"
    );
}

#[tokio::test]
async fn a_failure_reports_the_program_and_its_error_but_no_secret() {
    let node = SecuredBroker::start("");
    for (text, said) in [
        (
            "echo first >&2; echo 'please log in' >&2; exit 3",
            "sasl.password.command: \"sh\" failed with exit code 3: \"please log in\"",
        ),
        (
            "echo s3cret-a; echo 'cannot store s3cret-a' >&2; exit 1",
            "exit code 1: \"cannot store [hidden]\"",
        ),
        (
            "echo '{\"a\":\"s3cret-a\"}'; printf '\\033[2Jbad: s3cret-a' >&2; exit 1",
            "\"\\u{1b}[2Jbad: [hidden]\"",
        ),
        ("kill -9 $$", "was ended by signal: 9"),
        ("true", "printed no password"),
        ("exec yes s3cret-a", "printed more than 1 MiB"),
    ] {
        let script = Script::new(text);
        assert_fails(
            node.tool("SASL_SSL", &script.login("PLAIN"), "kafka-topics --list"),
            said,
        )
        .await;
        assert_eq!(script.runs(), 1, "{text}");
    }

    let login = "sasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password.command";
    for (more, said) in [
        (
            "=sleep 1000\nsasl.login.command.timeout.ms=50",
            "\"sleep\" did not finish within 50 ms",
        ),
        (
            "=/nonexistent/vault s3cret",
            "cannot find the program \"/nonexistent/vault\"",
        ),
        (
            "=\"/nonexistent/vault s3cret\" x",
            "put no quotes around the whole command",
        ),
        (
            "=echo s3cret | head",
            "no shell runs the command, so | has no meaning",
        ),
        ("=echo 's3cret", "has a ' that is not closed"),
        ("=true\nsasl.password=s3cret", "also have a password"),
        ("=true\nsasl.username=", "needs a user name"),
        (
            "=true\nsasl.mechanism=OAUTHBEARER",
            "sasl.password.command: needs sasl.mechanism=PLAIN",
        ),
        (
            "=true\nsasl.oauthbearer.token.command=true",
            "token.command: needs sasl.mechanism=OAUTHBEARER",
        ),
    ] {
        assert_fails(
            node.tool("SASL_SSL", &format!("{login}{more}"), "kafka-topics --list"),
            said,
        )
        .await;
    }
}

#[tokio::test]
async fn a_secret_is_fetched_again_before_it_is_too_old() {
    allow_commands();
    let client = |key: &str, mechanism: &str, script: &Script| {
        let properties = [("sasl.mechanism", mechanism), (key, &script.command())];
        let user = (mechanism == "PLAIN").then_some(("sasl.username", "u"));
        SaslClient::new(&properties.into_iter().chain(user).collect()).expect("valid")
    };
    let script = Script::new(
        "grep -q xxx runs && exit 1; echo \"{\\\"access_token\\\": \\\"$(cat runs)\\\", \
         \\\"expires_in\\\": 100}\"",
    );
    let tokens = client("sasl.oauthbearer.token.command", "OAUTHBEARER", &script);
    let (one, other) = tokio::join!(first_message(&tokens, 0), first_message(&tokens, 0));
    assert_eq!((one, script.runs()), (other, 1));
    // The third run fails while the second token is still valid.
    for (seconds, token, runs) in [(79, "x", 1), (86, "xx", 2), (172, "xx", 3)] {
        let expected = format!("n,,\x01auth=Bearer {token}\x01\x01");
        assert_eq!(
            (first_message(&tokens, seconds).await, script.runs()),
            (Ok(expected), runs),
            "at {seconds}"
        );
    }
    assert!(
        first_message(&tokens, 186)
            .await
            .expect_err("expired")
            .contains("exit code 1")
    );

    let script = Script::new("cat runs");
    let passwords = client("sasl.password.command", "PLAIN", &script);
    for (seconds, message) in [(0, "\0u\0x"), (179, "\0u\0x"), (180, "\0u\0xx")] {
        assert_eq!(
            first_message(&passwords, seconds).await.as_deref(),
            Ok(message)
        );
    }
}

#[tokio::test]
async fn a_programs_callback_provides_the_token() {
    let node = Issuer::start().broker();
    let builder = |more: &str| {
        let properties = node.properties("SASL_SSL", more);
        ClientConfig::builder(ClientKind::Admin)
            .file(ottla_wire::common::properties::parse(&properties).expect("properties"))
    };

    let calls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    let config = builder("sasl.mechanism=OAUTHBEARER")
        .token_callback(move || {
            counted.fetch_add(1, Ordering::Relaxed);
            let expiry = SystemTime::now() + Duration::from_secs(3600);
            std::future::ready(Ok::<_, String>((token(1, "kafka", 3600), expiry)))
        })
        .build()
        .expect("valid");
    for _ in 0..2 {
        Admin::connect(&config).await.expect("logs in");
    }
    assert_eq!(calls.load(Ordering::Relaxed), 1);

    let failing = || async { Err::<(String, SystemTime), _>("the vault is sealed") };
    let config = builder("sasl.mechanism=OAUTHBEARER")
        .token_callback(failing)
        .build();
    let connected = Admin::connect(&config.expect("valid")).await;
    let error = connected.err().expect("no token").to_string();
    assert!(error.contains("the vault is sealed"), "{error}");

    let config = builder("sasl.mechanism=PLAIN")
        .token_callback(failing)
        .build();
    let error = config.expect_err("refused").to_string();
    assert!(
        error.contains("needs sasl.mechanism=OAUTHBEARER"),
        "{error}"
    );
}

#[tokio::test]
async fn a_profile_keeps_a_command_that_completion_never_runs() {
    let node = Issuer::start().broker();
    let script = Script::new(&format!("echo {}", token(1, "kafka", 3600)));
    let dir = node.dir.path().display().to_string();
    let ottla = |line: &str| {
        call(&format!("ottla {line}"))
            .variable("KAFKA_CONFIG_DIR", &dir)
            .variable("XDG_CACHE_HOME", &dir)
    };
    let file = node.write(
        "tls.properties",
        &node
            .properties("SASL_SSL", "")
            .replace("security.protocol=SASL_SSL", ""),
    );
    let create = |flag: &str, command: &str| {
        ottla(&format!("profile create p --command-config {file} {flag}")).argument(command)
    };
    assert_fails(create("--token-command", "./token"), "has a relative path").await;
    assert_fails(create("--password-command", "true"), "needs a mechanism").await;
    run_ok(create("--token-command", &script.command())).await;
    assert!(
        run_ok(ottla("profile show p"))
            .await
            .contains("sasl.oauthbearer.token.command=sh [hidden]\n")
    );
    assert!(
        ottla("complete topics")
            .argument("kafka-topics --profile p --topic ")
            .output()
            .await
            .stdout
            .is_empty()
    );
    assert_eq!(script.runs(), 0);
    run_ok(ottla("topics --profile p --create --topic t")).await;
    assert_eq!(script.runs(), 1);

    run_ok(
        ottla(&format!(
            "profile create q --command-config {file} --token-command"
        ))
        .argument("'vault s3cret'"),
    )
    .await;
    assert!(
        run_ok(ottla("profile show q"))
            .await
            .contains("sasl.oauthbearer.token.command=vault [hidden]\n")
    );

    let chatty = Script::new(&format!("echo '{}'", json!({"accessToken": SECRET})));
    let login = format!(
        "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.command={}",
        chatty.command()
    );
    assert_fails(
        node.tool("SASL_SSL", &login, "kafka-topics --list"),
        "printed neither a token alone nor JSON with an access_token",
    )
    .await;
}

#[tokio::test]
async fn credential_commands_cannot_be_set_remotely() {
    let node = SecuredBroker::start("");
    let script = Script::new("echo s3cret-a");
    let store = node
        .properties("SASL_SSL", &script.login("PLAIN"))
        .replace('\n', "\nkafkastore.");
    let file = node.write(
        "registry.properties",
        &format!("listeners=http://127.0.0.1:0\nkafkastore.{store}"),
    );
    let output = call(&format!("ottla schema-registry {file}"))
        .output()
        .await;
    assert!(
        !output.status.success() && format!("{output:?}").contains("this program runs no commands"),
        "{output:?}"
    );

    // Simulate an application that enables credential commands and also embeds a node.
    allow_commands();
    let properties = [
        ("sasl.username", "alice".to_owned()),
        ("listener.name.x.sasl.password.command", script.command()),
    ];
    let settings = properties
        .into_iter()
        .collect::<ottla_security::settings::Settings>()
        .of_listener("X");
    assert!(
        SaslClient::of_node(&settings, "X", "PLAIN")
            .expect_err("refused")
            .0
            .contains("nodes run no commands")
    );

    let stored = node.write(
        "stored.properties",
        &format!("command={}", script.command()),
    );
    let providers = "config.providers=f\nconfig.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider";
    let login = |command: &str| {
        format!(
            "{providers}\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password.command={command}"
        )
    };
    let properties = node.properties("SASL_SSL", &login(&format!("${{f:{stored}:command}}")));
    let built = ClientConfig::builder(ClientKind::Admin)
        .file(ottla_wire::common::properties::parse(&properties).expect("properties"))
        .build();
    assert!(
        built
            .expect_err("refused")
            .to_string()
            .contains("commands cannot come from a config provider")
    );
    assert_eq!(script.runs(), 0);
    // Shell variables must not be treated as config provider references.
    run_ok(
        node.tool(
            "SASL_SSL",
            &login("sh -c 'echo ${WORD}'"),
            "kafka-topics --list",
        )
        .variable("WORD", "s3cret-a"),
    )
    .await;
}
