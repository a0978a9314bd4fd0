//! The completions in real shells. A shell that is not installed is skipped, and the test says so.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use super::terminal::on_terminal;
use super::{call, executable};
use crate::broker::Broker;

const GROUPS: [&str; 11] = [
    "billing $(touch ran)",
    "cash `touch ran`",
    "night shift",
    "team:eu",
    "user@host",
    "it's \"x\" !! \\",
    "quote'",
    "*",
    "!x$(touch ran)",
    "two\nlines",
    "wipe\x1b[2J",
];

/// What is typed before Tab, and the last argument that the tool gets after it.
const CASES: &[(&str, &str)] = &[
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group bi", GROUPS[0]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group \"bi", GROUPS[0]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group=ca", GROUPS[1]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group night\\ s", GROUPS[2]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group team:", GROUPS[3]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group user@", GROUPS[4]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group it", GROUPS[5]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group 'it", GROUPS[5]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group \"it", GROUPS[5]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group 'qu", GROUPS[6]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group \\*", GROUPS[7]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group \"!", GROUPS[8]),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group tw", "tw"),
    ("kafka-consumer-groups --bootstrap-server $BROKERS --group wi", "wi"),
    ("kafka-topics --bootstrap-server \"$BROKERS\" --topic or", "orders"),
    ("kafka-topics --command-config ~/client.properties --topic or", "orders"),
    ("kafka-topics --profile production --topic or", "orders"),
    ("kafka-topics --profile pr", "production"),
    ("kafka-topics --config cleanup.policy=co", "cleanup.policy=compact"),
    ("kafka-topics --under-min", "--under-min-isr-partitions"),
    ("kafka-configs --topic orders --add-config retention.ms=1,cleanup.p", "retention.ms=1,cleanup.policy="),
    ("kafka-configs --topic orders --add-config retention.ms=1,preallocate=t", "retention.ms=1,preallocate=true"),
    ("kafka-configs --topic orders --delete-config retention.ms,cleanup.p", "retention.ms,cleanup.policy"),
    ("kafka-console-consumer --formatter-property print.k", "print.key="),
    ("kafka-console-producer --reader-property parse.key=t", "parse.key=true"),
    ("ottla profile us", "use"),
    ("ottla profile use pr", "production"),
];

/// Returns those of the shells that are installed.
pub(super) fn installed(shells: &[&'static str]) -> Vec<&'static str> {
    let is_installed = |shell: &&str| {
        let runs = std::process::Command::new(shell).arg("--version").stdout(Stdio::null()).status().is_ok();
        if !runs {
            // The test harness hides what the macros print.
            let _ = writeln!(std::io::stderr(), "skipped: {shell} is not installed");
        }
        runs
    };
    shells.iter().copied().filter(is_installed).collect()
}

/// Returns a shell in a home of its own that finds the programs.
fn shell(name: &str, home: &Path) -> Command {
    let programs = executable("ottla").parent().expect("a directory").display().to_string();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap_or_default());
    let mut command = Command::new(name);
    command.env_clear().env("PATH", path).env("HOME", home).current_dir(home);
    command
}

/// Starts a broker with the groups, and makes a home that knows it.
async fn cluster() -> (Broker, tempfile::TempDir) {
    let (broker, home) = (Broker::start(), tempfile::tempdir().expect("a directory"));
    broker.connect().create_topic("orders", 1);
    let to = format!("--bootstrap-server {}", broker.address);
    let reset = call(&format!("kafka-consumer-groups {to} --topic orders --reset-offsets --to-earliest --execute"));
    let output = GROUPS.iter().fold(reset, |call, group| call.argument("--group").argument(group)).output().await;
    assert!(output.status.success(), "{output:?}");
    std::fs::write(home.path().join("client.properties"), format!("bootstrap.servers={}\n", broker.address)).expect("written");
    // A completion waits only briefly for a busy machine, and then uses the cache that this fills.
    let fill = format!(
        "ottla profile create production {to} && for kind in topics groups; do \
         for try in $(seq 100); do ottla complete $kind 'x {to} ' | grep -q . && break; done; done"
    );
    assert!(shell("sh", home.path()).args(["-c", &fill]).output().await.expect("runs").status.success());
    (broker, home)
}

#[tokio::test]
async fn tab_inserts_a_name_and_runs_nothing() {
    let (broker, home) = cluster().await;
    for name in installed(&["bash", "zsh"]) {
        let start = if name == "zsh" { "autoload -U compinit; compinit -u -D" } else { "" };
        // Each tool only notes its last argument. `BROKERS` is not exported.
        let setup = format!(
            "{start}\neval \"$(ottla completion {name})\"\nBROKERS={}\n\
             note() {{ for last; do :; done; printf '%s\\n' \"${{last#--group=}}\" >> {name}.got; }}\n\
             for tool in topics configs consumer-groups console-consumer console-producer; do eval \"kafka-$tool() {{ note \\\"\\$@\\\"; }}\"; done\n\
             ottla() {{ if [ $1 = complete ]; then command ottla \"$@\"; else note \"$@\"; fi; }}\n",
            broker.address
        );
        std::fs::write(home.path().join("setup"), setup).expect("written");
        let keys: String = CASES.iter().map(|(typed, _)| format!("{typed}\t\n")).collect();
        let mut command = shell(name, home.path());
        command.args([if name == "zsh" { "-f" } else { "--norc" }, "+m", "-i"]);
        let shown = on_terminal(command, 200, &format!(". ./setup\n{keys}exit\n")).await;
        let got = std::fs::read_to_string(home.path().join(format!("{name}.got"))).unwrap_or_default();
        assert_eq!(got.lines().collect::<Vec<_>>(), CASES.iter().map(|(_, expected)| *expected).collect::<Vec<_>>(), "{name}: {shown}");
        assert!(!home.path().join("ran").exists(), "{name} ran a group's name");
    }
    for name in installed(&["fish"]) {
        // This is how the documentation installs the script.
        let install = "mkdir -p ~/.config/fish/conf.d; ottla completion fish > ~/.config/fish/conf.d/ottla.fish";
        shell(name, home.path()).args(["-c", install]).output().await.expect("runs");
        let script =
            format!("set BROKERS {}; for typed in $argv; echo (complete -C $typed | string split -f 1 \\t)[1]; end", broker.address);
        let output = shell(name, home.path()).args(["-c", &script]).args(CASES.iter().map(|(typed, _)| typed)).output().await;
        let got = String::from_utf8(output.expect("runs").stdout).expect("text").replace("--group=", "");
        let expected = CASES.iter().map(|(typed, expected)| if typed.ends_with(&format!(" {expected}")) { "" } else { *expected });
        assert_eq!(got.lines().collect::<Vec<_>>(), expected.collect::<Vec<_>>());
        assert!(!home.path().join("ran").exists(), "fish ran a group's name");
    }
}
