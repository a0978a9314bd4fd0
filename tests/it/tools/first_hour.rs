//! Runs the README, the tutorial and `ottla quickstart`, and tests common beginner mistakes.

#[cfg(target_os = "linux")]
mod default_ports;

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use regex::Regex;
use tempfile::TempDir;
use test_support::broker::Broker;
use test_support::call::{Call, call};
use test_support::programs::{self};
use tokio::process::{Child, Command};

use super::terminal::on_terminal;
use super::{call_at, run_ok};

const README: &str = include_str!("../../../README.md");
const TUTORIAL: &str = include_str!("../../../docs/start/tour.md");
/// The documented default addresses of the broker and its services, in startup output order.
const DEFAULT_ADDRESSES: [&str; 5] = [
    "localhost:9092",
    "localhost:8081",
    "localhost:8083",
    "localhost:8088",
    "localhost:8080",
];

fn code_block_lines<'a>(page: &'a str, language: &str) -> impl Iterator<Item = &'a str> {
    page.split("```")
        .skip(1)
        .step_by(2)
        .filter_map(move |block| block.strip_prefix(language))
        .flat_map(|block| block.lines().skip(1))
}

/// Returns the README's commands that show no output, without their comments.
fn setup_commands() -> Vec<&'static str> {
    code_block_lines(README, "sh")
        .map(|line| line.split('#').next().unwrap_or_default().trim_end())
        .collect()
}

/// Returns each command of a page, with the output that the page shows.
fn examples(page: &str) -> Vec<(String, String)> {
    let mut examples: Vec<(String, String)> = Vec::new();
    for line in code_block_lines(page, "console") {
        match (line.strip_prefix("$ "), examples.last_mut()) {
            (Some(command), _) => examples.push((command.to_owned(), String::new())),
            (None, Some((command, _)))
                if command.contains("<<END") && !command.ends_with("\nEND") =>
            {
                command.extend(["\n", line])
            }
            (None, Some((_, output))) => output.extend([line, "\n"]),
            (None, None) => panic!("no command comes before {line}"),
        }
    }
    examples
}

/// Returns whether `output` matches the documented output. `…` is a wildcard within a line.
fn is_shown(shown: &str, output: &str) -> bool {
    let pattern = regex::escape(shown).replace('…', ".*");
    let output: String = output
        .lines()
        .flat_map(|line| [line.trim_end(), "\n"])
        .collect();
    Regex::new(&format!(r"\A{pattern}\z"))
        .expect("a pattern")
        .is_match(&output)
}

/// A user whose home folder has only the debug build. Each shell sets `PATH` as the README says.
struct User {
    home: TempDir,
    variables: Vec<(&'static str, String)>,
}

impl User {
    fn new() -> User {
        let home = tempfile::tempdir().expect("a folder");
        fs::create_dir(home.path().join("target")).expect("a folder");
        std::os::unix::fs::symlink(programs::directory(), home.path().join("target/debug"))
            .expect("a link");
        User {
            home,
            variables: Vec::new(),
        }
    }

    fn shell(&self, script: &str) -> Command {
        let export = setup_commands()
            .into_iter()
            .find(|command| command.starts_with("export PATH="))
            .expect("the README sets PATH");
        let path = std::env::var("PATH").expect("a PATH");
        let script = format!("{export}\n{script}");
        let mut shell = Command::new("bash");
        shell
            .args(["-c", &script])
            .current_dir(self.home.path())
            .env_clear()
            .envs(self.variables.clone())
            .kill_on_drop(true);
        shell
            .env("PATH", path)
            .env("HOME", self.home.path())
            .env("TMPDIR", self.home.path())
            .env("NO_COLOR", "1");
        shell
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.home.path().join(name)).expect("readable")
    }

    /// Runs a command on a terminal. Returns its standard output, and its exit code if that is not
    /// 0.
    async fn types(&self, command: &str) -> String {
        on_terminal(
            self.shell(&format!(
                "exec 2> errors; set -o pipefail; trap 'echo \"exit code $?\"' ERR\n{command}"
            )),
            80,
            "",
        )
        .await
    }

    /// Starts `ottla serve`, and returns the process (killed on drop) and its first output lines.
    async fn serves(&self, command: &str, lines: usize) -> (Child, String) {
        let file = |name| File::create(self.home.path().join(name)).expect("a file");
        let mut shell = self.shell(&format!("exec {command} --until-stdin-ends"));
        let mut server = shell
            .stdin(Stdio::piped())
            .stdout(file("ready"))
            .stderr(file("log"))
            .spawn()
            .expect("it starts");

        for _ in 0..2400 {
            if self.read("ready").matches('\n').count() >= lines {
                return (server, self.read("ready"));
            }
            assert!(
                server.try_wait().expect("a state").is_none(),
                "{}",
                self.read("log")
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("{command} is not ready: {}", self.read("log"));
    }
}

/// Starts the broker as the page does, and then runs its other examples in their order.
async fn run_examples(page: &str, has_default_ports: bool) -> (User, Child) {
    let mut user = User::new();
    let mut commands = examples(page);
    let serve_index = commands
        .iter()
        .position(|(command, _)| command.starts_with("ottla serve"))
        .expect("an example starts the broker");
    let (serve, shown) = commands.remove(serve_index);

    let listen = if has_default_ports {
        ""
    } else {
        " --listen localhost:0"
    };
    let (server, ready) = user
        .serves(&format!("{serve}{listen}"), DEFAULT_ADDRESSES.len())
        .await;
    let addresses: Vec<&str> = Regex::new(r"localhost:\d+")
        .expect("a pattern")
        .find_iter(&ready)
        .map(|address| address.as_str())
        .collect();

    let here = |text: &str| {
        DEFAULT_ADDRESSES
            .iter()
            .zip(&addresses)
            .fold(text.to_owned(), |text, (theirs, ours)| {
                text.replace(theirs, ours)
            })
    };
    assert!(is_shown(&here(&shown), &ready), "{serve} prints\n{ready}");

    if has_default_ports {
        assert_eq!(addresses, DEFAULT_ADDRESSES);
    } else {
        user.variables = vec![
            ("KAFKA_BOOTSTRAP_SERVERS", addresses[0].to_owned()),
            (
                "KAFKA_SCHEMA_REGISTRY_URL",
                format!("http://{}", addresses[1]),
            ),
            ("KAFKA_CONNECT_URL", format!("http://{}", addresses[2])),
        ];
    }

    assert!(commands.len() >= 5, "{commands:?}");
    for (command, shown) in &commands {
        let output = user.types(&here(command)).await;
        assert!(
            is_shown(shown, &output),
            "{command} prints\n{output}\nand on standard error\n{}",
            user.read("errors")
        );
    }

    (user, server)
}

#[tokio::test]
async fn the_examples_of_the_readme_print_what_it_shows() {
    run_examples(README, false).await;
}

#[test]
fn the_first_screen_of_the_readme_shows_the_four_tools() {
    let first_screen: Vec<&str> = README.lines().take(30).collect();
    for tool in [
        "kafka-topics",
        "kafka-console-producer",
        "kafka-console-consumer",
        "kafka-consumer-groups",
    ] {
        let prompt = format!("$ {tool} ");
        let is_example = |line: &&str| line.starts_with(&prompt);
        assert!(first_screen.iter().any(is_example), "{tool} is missing");
    }
}

#[tokio::test]
async fn the_examples_of_the_tutorial_print_what_it_shows() {
    run_examples(TUTORIAL, false).await;
}

/// Returns `ottla quickstart` for an executable without launchers, as `cargo run` builds it.
fn standalone_quickstart(folder: &Path) -> Call {
    fs::hard_link(programs::path("ottla"), folder.join("ottla")).expect("a link");
    let mut command = Command::new(folder.join("ottla"));
    command
        .arg("quickstart")
        .env_clear()
        .env("PATH", "/nonexistent")
        .env("HOME", folder)
        .env("TMPDIR", folder)
        .kill_on_drop(true);
    Call {
        command,
        line: "ottla quickstart".to_owned(),
    }
}

#[tokio::test]
async fn the_readme_begins_with_the_tour_which_never_waits_in_a_pipe() {
    let commands = setup_commands();
    assert_eq!(
        commands[..4],
        [
            "cargo run -- quickstart",
            "cargo test",
            "cargo install --locked --path .",
            "cargo build"
        ]
    );
    assert!(
        README
            .lines()
            .take(12)
            .any(|line| line.starts_with(commands[2])),
        "the first screen must have the commands"
    );
    assert!(README.lines().count() <= 110, "the README must stay short");

    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
    let mut tour = standalone_quickstart(folder.path())
        .variable("KSQL_URL", "not a URL")
        .variable("CARGO_MANIFEST_DIR", ".");
    let mut tour = tour
        .command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it starts");

    let _open_input = tour.stdin.take();
    let output = tokio::time::timeout(Duration::from_secs(120), tour.wait_with_output())
        .await
        .expect("it ends")
        .expect("its output");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && !said.contains("export KAFKA_") && !said.contains("Press Enter"),
        "{output:?}"
    );

    for part in [
        "$ ottla topics create",
        "$ ottla lag\n",
        "\n{\"airline\":\"UA\",\"flight\":1545,\"late\":2}\n\n",
        "|-2 ",
        "|SELL ",
        &commands[3..5].join(" && "),
    ] {
        assert!(said.contains(part), "{part} is missing from {said}");
    }

    assert_eq!(
        fs::read_dir(folder.path()).expect("readable").count(),
        1,
        "it leaves nothing behind"
    );
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn on_a_terminal_the_tour_ends_with_the_console() {
    use std::io::{Read, Write};

    let mut screen = super::screen::Screen::start(call("ottla quickstart"));
    // Wait for each step separately, because the text scrolls and each needs its own timeout.
    for text in [
        "Created topic",
        "$ ottla lag",
        "Press Enter to end the tour.",
    ] {
        let has_text = || String::from_utf8_lossy(&screen.bytes()).contains(text);
        test_support::wait::eventually(text, || has_text().then_some(()));
    }
    let shown = String::from_utf8_lossy(&screen.bytes()).into_owned();
    let link = Regex::new(r"http://([\w.]+:\d+)/#token=\w+")
        .expect("a pattern")
        .captures(&shown)
        .expect("a link");
    let mut console = std::net::TcpStream::connect(&link[1]).expect("the console listens");
    let mut page = String::new();
    console
        .set_read_timeout(Some(Duration::from_secs(60)))
        .expect("a limit");
    write!(
        console,
        "GET / HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n",
        &link[1]
    )
    .expect("sent");
    console.read_to_string(&mut page).expect("an answer");
    assert!(
        page.starts_with("HTTP/1.1 200") && page.contains("<html"),
        "{page}"
    );
    screen.keys("\r").shows(&["That was the tour."]).await;
    assert_eq!(screen.ends().await, Some(0));
}

#[tokio::test]
async fn a_second_broker_on_the_same_data_says_what_to_do() {
    let user = User::new();
    let _first = user.serves("ottla serve --listen localhost:0", 1).await;
    assert_eq!(
        user.types("ottla serve --listen localhost:0").await,
        "exit code 1\n"
    );
    assert!(
        user.read("errors")
            .contains("; stop the broker that runs on it, or give this one its own --data DIR"),
        "{}",
        user.read("errors")
    );
    user.serves("ottla serve --data other --listen localhost:0", 1)
        .await;
}

#[tokio::test]
async fn the_hint_for_brokers_is_a_command_that_lists_them() {
    let broker = Broker::start();
    let said = call("ottla brokers").transcript().await;
    let hint = said
        .split("did you mean '")
        .nth(1)
        .and_then(|rest| rest.split('\'').next())
        .expect("a hint");
    let listed = run_ok(call(&format!(
        "ottla {}",
        hint.replace("HOST:PORT", &broker.address.to_string())
    )))
    .await;
    assert!(
        listed.contains(&broker.address.port().to_string()),
        "{listed}"
    );
}

#[tokio::test]
async fn a_terminal_gets_a_hint_for_values_with_a_schema_and_a_pipe_does_not() {
    let broker = Broker::start();
    let hint = "--schema-registry URL prints it as JSON";
    run_ok(
        call_at(&broker, "ottla produce users|--create")
            .input(b"\0\0\0\0\x01\x06Ada\n\0\0\0\0\x01\x06Bob\n"),
    )
    .await;
    run_ok(call_at(&broker, "ottla produce longs|--create").input(b"\0\0\0\0\0\0\0\x07\n")).await;

    for (words, hints) in [
        ("ottla consume users", 1),
        ("ottla consume users|--decode|never", 0),
        ("ottla consume longs", 0),
    ] {
        let shown = on_terminal(call_at(&broker, words).command, 80, "").await;
        assert!(
            shown.contains("0x00") && shown.matches(hint).count() == hints,
            "{words}: {shown}"
        );
    }

    assert!(
        !call_at(&broker, "ottla consume users")
            .transcript()
            .await
            .contains(hint)
    );

    #[cfg(target_os = "linux")]
    {
        let screen = super::screen::Screen::start(call_at(&broker, "ottla browse users"));
        screen
            .shows(&["0x0000000001"])
            .await
            .keys("\r")
            .shows(&["which needs --schema-registry URL"])
            .await;
    }
}
