//! Tests argument handling that needs no cluster: help, version and usage errors.

use test_support::call::call;

use super::json_samples::help_of;

const SERVER: &str = "--bootstrap-server localhost:1";

#[tokio::test]
async fn usage_errors_are_one_line_plus_a_help_hint() {
    for (line, message) in [
        (
            "kafka-topics --lst",
            "unknown option --lst; did you mean --list?",
        ),
        (
            "kafka-topics --list --topic",
            "--topic needs a value: --topic TOPIC",
        ),
        (
            "kafka-topics --list --exclude-internal=no",
            "--exclude-internal takes no value; remove '=no'",
        ),
        (
            "kafka-topics --list --output xml",
            "--output takes plain, table or json, not 'xml'",
        ),
        (
            "kafka-topics",
            "Command must include exactly one action: --list, --describe, --create, --alter or \
             --delete",
        ),
        (
            "kafka-topics --list",
            "--bootstrap-server must be specified (or KAFKA_BOOTSTRAP_SERVERS, or \
             bootstrap.servers in the --command-config file)",
        ),
        ("kafka-topics SERVER --create", "--topic is missing"),
        (
            "kafka-topics SERVER --create --topic t --partitions many",
            "--partitions takes a number, not 'many'",
        ),
        (
            "kafka-topics SERVER --create --topic t --replica-assignment 1 --partitions 2",
            "--replica-assignment and --partitions cannot be used together",
        ),
        (
            "kafka-topics SERVER --list --if-exists",
            "--if-exists and --list cannot be used together",
        ),
        (
            "kafka-topics SERVER --describe --under-replicated-partitions --topics-with-overrides",
            "--under-replicated-partitions and --topics-with-overrides cannot be used together",
        ),
        (
            "kafka-consumer-groups SERVER --describe",
            "--describe needs --group GROUP or --all-groups",
        ),
        (
            "kafka-consumer-groups SERVER --describe --group g --members --offsets",
            "--members, --offsets and --state cannot be used together",
        ),
        (
            "kafka-consumer-groups SERVER --describe --group g --type",
            "--type works only with --list",
        ),
        (
            "kafka-consumer-groups SERVER --describe --group g --all-groups",
            "--group and --all-groups cannot be used together",
        ),
        (
            "kafka-consumer-groups SERVER --list --state asleep",
            "Invalid state list 'asleep'. Valid states are: PreparingRebalance, \
             CompletingRebalance, Stable, Dead, Empty, Assigning, Reconciling",
        ),
        (
            "kafka-consumer-groups SERVER --list --type square",
            "Invalid types list 'square'. Valid types are: Classic, Consumer",
        ),
        (
            "kafka-consumer-groups SERVER --reset-offsets --group g --topic t --execute --dry-run",
            "--execute and --dry-run cannot be used together",
        ),
        (
            "kafka-consumer-groups SERVER --reset-offsets --group g --topic t --execute \
             --to-latest --to-earliest",
            "--to-earliest and --to-latest cannot be used together",
        ),
        (
            "kafka-consumer-groups SERVER --reset-offsets --group g --to-latest --execute",
            "--reset-offsets needs to know which topics: --topic TOPIC, --all-topics or \
             --from-file FILE",
        ),
        (
            "kafka-consumer-groups SERVER --list --dry-run",
            "--dry-run works only with --reset-offsets, --delete or --delete-offsets",
        ),
    ] {
        let line = line.replace("SERVER", SERVER);
        let program = line.split(' ').next().expect("a program");
        assert_eq!(
            call(&line).transcript().await,
            format!(
                "$ {line}\n! {program}: {message}\n! Try '{program} --help' for the options.\nexit \
                 code 1\n"
            )
        );
    }
}

#[tokio::test]
async fn obsolete_flags_get_a_hint() {
    let old = call("kafka-topics --list --zookeeper localhost:2181")
        .transcript()
        .await;
    assert!(
        old.contains("replace --zookeeper with --bootstrap-server localhost:9092\n"),
        "{old}"
    );

    let renamed =
        call("kafka-console-producer --broker-list localhost:1 --topic t --max-block-ms 300")
            .transcript()
            .await;
    assert!(
        renamed
            .contains("! kafka-console-producer: --broker-list is now called --bootstrap-server\n"),
        "{renamed}"
    );
    assert!(
        renamed.contains("could not connect to localhost:1"),
        "{renamed}"
    );

    let pasted = call("kafka-topics —-list —-bootstrap-server localhost:1 --timeout 300")
        .transcript()
        .await;
    assert!(
        pasted.contains("could not connect to localhost:1"),
        "{pasted}"
    );

    let kafkas = call("kafka-console-producer --broker-list localhost:1 --topic t")
        .variable("KAFKA_CLI_COMPAT", "4.3")
        .transcript()
        .await;
    assert!(
        kafkas.contains("\n! broker-list is not a recognized option\n"),
        "{kafkas}"
    );
}

#[tokio::test]
async fn an_ottla_usage_error_exits_with_2() {
    assert_eq!(
        call("ottla topics --lst").transcript().await,
        "$ ottla topics --lst\n! ottla topics: unknown option --lst; did you mean --list?\n\
         ! Try 'ottla topics --help' for the options.\nexit code 2\n"
    );
    assert_eq!(
        call("ottla topcis").transcript().await,
        "$ ottla topcis\n! ottla: unknown command 'topcis'; did you mean 'topics'?\n! Try 'ottla \
         --help' for the options.\nexit code 2\n"
    );
}

#[tokio::test]
async fn help_is_on_standard_output_and_no_failure() {
    for line in [
        "kafka-topics --help",
        "kafka-topics --list -h",
        "kafka-consumer-groups -help",
        "ottla topics --help",
        "ottla --help",
    ] {
        let transcript = call(line).transcript().await;
        let program = line
            .split(" -")
            .next()
            .expect("a program")
            .trim_end_matches(" --list");
        assert!(
            transcript.contains(&format!("Usage: {program} ")),
            "{transcript}"
        );
        assert!(
            !transcript.contains("\n! ") && !transcript.contains("exit code"),
            "{transcript}"
        );
    }
}

#[tokio::test]
async fn the_version_begins_with_kafkas() {
    let version = env!("CARGO_PKG_VERSION");
    for line in [
        "kafka-topics --version",
        "kafka-consumer-groups --version",
        "ottla consumer-groups --version",
    ] {
        assert_eq!(
            call(line).transcript().await,
            format!("$ {line}\n4.3.0 (ottla {version})\n")
        );
    }

    let commit = concat!(" commit ", env!("OTTLA_COMMIT")).trim_end_matches(" commit ");
    assert_eq!(
        call("ottla --version").transcript().await,
        format!("$ ottla --version\n4.3.0 (ottla {version}){commit}\n")
    );

    let compat = call("ottla --version")
        .variable("KAFKA_CLI_COMPAT", "4.3")
        .transcript()
        .await;
    assert_eq!(compat, "$ KAFKA_CLI_COMPAT=4.3 ottla --version\n4.3.0\n");
}

#[tokio::test]
async fn arguments_that_make_a_command_do_nothing_are_reported() {
    for (line, expected) in [
        (
            "kafka-console-producer SERVER --topic t -v",
            "-v cannot be used with other arguments",
        ),
        (
            "kafka-transactions SERVER list -v",
            "-v cannot be used with other arguments",
        ),
        (
            "ottla topics create t SERVER --ver",
            "unknown option --ver; did you mean --version?",
        ),
        (
            "kafka-features SERVER upgrade --version 4.0",
            "--version only prints the version",
        ),
        (
            "ottla health -h localhost:1",
            "-h takes no value and only prints the help",
        ),
        ("kafka-leader-election --dry", "did you mean --dry-run?"),
        (
            "ottla topics describe --partition x SERVER",
            "--partition is ambiguous; it could be --partitions or",
        ),
        (
            "kafka-topics --create --topic --dry-run",
            "--dry-run is read as the value of --topic",
        ),
        (
            "kafka-topics --describe orders",
            "'orders' ignored; did you mean --topic orders?",
        ),
        (
            "ottla get-offsets orders",
            "unexpected argument 'orders'; did you mean --topic orders?",
        ),
        (
            "kafka-get-offsets --offsets 1",
            "--offsets has no effect: each partition",
        ),
        (
            "kafka-consumer-groups --reset-offsets --partition 0",
            "select partitions with --topic TOPIC:0,1",
        ),
        (
            "kafka-consumer-groups --describe --max-messages 1",
            "unknown option --max-messages\n",
        ),
        (
            "kafka-consumer-groups --describe --to-earliest",
            "--to-earliest has no effect without --reset-offsets",
        ),
        (
            "kafka-acls --list --operation Read",
            "--operation has no effect with --list",
        ),
        ("ottla profile list --force", "--force has no effect"),
    ] {
        let transcript = call(&line.replace("SERVER", SERVER)).transcript().await;
        assert!(transcript.contains(expected), "{transcript}");
    }

    // Alone, `-v` still prints the version, and the usual forms get no notice.
    for line in [
        "kafka-topics -v",
        "ottla topics -v",
        "ottla ui -v",
        "ottla check --version",
        "ottla topics create orders -h",
    ] {
        let output = call(line).output().await;
        assert!(
            output.status.success() && output.stderr.is_empty(),
            "{line}: {output:?}"
        );
    }
}

#[test]
fn the_rules_about_ineffective_flags_name_flags_that_exist() {
    const RULES: &str = include_str!("../../../crates/tools/cli/src/args/ineffective.txt");

    for (commands, rule) in RULES.lines().filter_map(|line| line.split_once(" | ")) {
        for name in commands.split(", ") {
            let help = help_of(&format!("ottla {name}"));
            let flags = rule
                .split([' ', ',', '='])
                .filter(|word| word.starts_with("--"));
            // The help omits deprecated flags.
            let deprecated = ["--property", "--max-partition-memory-bytes"];
            for flag in flags.filter(|flag| !deprecated.contains(flag)) {
                let is_hidden = ["--property", "--max-partition-memory-bytes"].contains(&flag);
                let is_listed = |line: &str| line.split([' ', '[']).any(|word| word == flag);
                assert!(
                    is_hidden || help.lines().any(is_listed),
                    "{name} has no {flag}"
                );
            }
        }
    }
}

#[tokio::test]
async fn compat_mode_uses_kafkas_output_streams_and_exit_codes() {
    let compat = |line: &str| call(line).variable("KAFKA_CLI_COMPAT", "4.3").transcript();
    let help = compat("kafka-topics --list --help").await;
    assert!(
        help.ends_with("exit code 1\n") && help.contains("\n! Usage: kafka-topics"),
        "{help}"
    );
    assert_eq!(
        compat("kafka-topics --version").await,
        "$ KAFKA_CLI_COMPAT=4.3 kafka-topics --version\n4.3.0\n"
    );

    let unknown = compat("kafka-topics --version --bogus").await;
    assert_eq!(
        unknown,
        "$ KAFKA_CLI_COMPAT=4.3 kafka-topics --version --bogus\n! bogus is not a recognized \
         option\n\
         ! Try 'kafka-topics --help' for the options.\nexit code 1\n"
    );

    let file =
        compat("kafka-topics --bootstrap-server a:1 --list --command-config none.properties").await;
    assert!(
        file.contains("\n! none.properties\nexit code 1\n"),
        "{file}"
    );

    let file = compat(
        "kafka-consumer-groups --bootstrap-server a:1 --list --command-config none.properties",
    )
    .await;
    assert!(
        file.contains(
            "properties\n\nError: Executing consumer group command failed due to \
             java.nio.file.NoSuchFileException: none.properties\n"
        ),
        "{file}"
    );
    assert!(!file.contains("exit code"), "{file}");

    // Kafka's tool detects these errors only after argument parsing.
    for (line, value, option) in [
        (
            "--reset-offsets --group g --topic t --dry-run --to-offset x",
            "x",
            "to-offset",
        ),
        (
            "--reset-offsets --group g --topic t --dry-run --shift-by x",
            "x",
            "shift-by",
        ),
        ("--list --timeout abc", "abc", "timeout"),
    ] {
        let late = compat(&format!(
            "kafka-consumer-groups --bootstrap-server a:1 {line}"
        ))
        .await;
        let said = format!(
            "Error: Executing consumer group command failed due to Cannot parse argument '{value}' \
             of option {option}\n"
        );
        assert!(
            late.contains(&said) && !late.contains("exit code"),
            "{late}"
        );
    }
}

#[tokio::test]
async fn expressions_are_validated_without_a_cluster() {
    let line = "kafka-consumer-groups --validate-regex";
    assert_eq!(
        call(line).argument("orders-.*").transcript().await,
        format!("$ {line} 'orders-.*'\nThe regular expression `orders-.*` is valid.\n")
    );
    assert_eq!(
        call(line).argument("[a").transcript().await,
        format!(
            "$ {line} '[a'\nThe regular expression `[a` is invalid: missing closing ].\nexit code \
             1\n"
        )
    );
}

#[tokio::test]
async fn links_run_the_tool_of_their_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let bin = dir.path().join("bin");
    for _ in 0..2 {
        let made = call("ottla links")
            .argument(bin.to_str().expect("UTF-8"))
            .transcript()
            .await;
        assert!(
            made.contains("kafka-topics\n") && !made.contains("exit code"),
            "{made}"
        );
        assert!(
            made.ends_with(
                "is not on your PATH; add it with: export PATH=BIN:\"$PATH\"\n"
                    .replace("BIN", &canonical_path(&bin))
                    .as_str()
            ),
            "{made}"
        );
    }

    // Also test the `.sh` name, which Apache's scripts and the tutorials use.
    for name in ["kafka-topics", "kafka-topics.sh"] {
        let output = std::process::Command::new(bin.join(name))
            .arg("--version")
            .env_remove("KAFKA_CLI_COMPAT")
            .output();
        assert!(
            String::from_utf8_lossy(&output.expect("runs").stdout).starts_with("4.3.0"),
            "{name}"
        );
    }
}

#[tokio::test]
async fn own_commands_require_a_unit_and_explain_removed_flags() {
    for (line, message) in [
        (
            "produce t --timeout 30",
            "--timeout needs a unit; write 30ms",
        ),
        ("consume t --timeout=30", "--timeout needs a unit"),
        ("topics --timeout 30", "--timeout needs a unit"),
        ("lag --timeout 30", "--timeout needs a unit"),
        ("lag -w 0.5", "--watch needs a unit"),
        ("health --timeout 30", "--timeout needs a unit"),
        ("cluster drain --timeout 30", "--timeout needs a unit"),
        ("sql --query-timeout 30", "--query-timeout needs a unit"),
        (
            "produce t --timeout soon",
            "--timeout: 'soon' is not a duration",
        ),
        (
            "consume t -k a --all-partitions",
            "--key now reads all partitions",
        ),
        (
            "console-consumer --all-partitions",
            "--key now reads all partitions",
        ),
        (
            "topics apply d --recursive",
            "subdirectories are always read",
        ),
        ("users remove eve --acls", "--acls no longer exists"),
    ] {
        let said = call(&format!("ottla {line} {SERVER}")).transcript().await;
        assert!(
            said.contains(message) && said.ends_with("exit code 2\n"),
            "{said}"
        );
    }

    for line in [
        "ottla consume t --timeout-ms 30",
        "ottla consumer-groups --list --timeout 30",
        "kafka-console-producer --timeout 30",
        "kafka-storage --timeout 30",
    ] {
        super::run_ok(call(&format!("{line} --help"))).await;
    }
}

fn canonical_path(path: &std::path::Path) -> String {
    path.canonicalize()
        .expect("it exists")
        .display()
        .to_string()
}

#[tokio::test]
async fn commands_that_write_files_explain_themselves_and_write_none() {
    let dir = tempfile::tempdir().expect("a directory");
    for command in [
        "links",
        "generate",
        "completion",
        "quickstart",
        "check",
        "certificates",
    ] {
        for line in [
            format!("ottla {command} --help"),
            format!("ottla {command} -h"),
            format!("ottla help {command}"),
        ] {
            let said = call(&line).within(dir.path()).transcript().await;
            assert!(
                said.contains(&format!("Usage: ottla {command}")) && !said.contains("exit code"),
                "{said}"
            );
        }
    }

    assert_eq!(
        call("ottla links -x").within(dir.path()).transcript().await,
        "$ ottla links -x\n! ottla links: unknown option '-x'; for a directory with that name, use \
         './-x'\n\
         ! Try 'ottla links --help' for the options.\nexit code 2\n"
    );
    assert_eq!(
        call("ottla completion")
            .within(dir.path())
            .transcript()
            .await,
        "$ ottla completion\n! ottla completion: SHELL is missing, one of bash, zsh, fish, \
         powershell\n\
         ! Try 'ottla completion --help' for the options.\nexit code 2\n"
    );
    assert_eq!(std::fs::read_dir(dir.path()).expect("readable").count(), 0);
}

#[tokio::test]
async fn quickstart_runs_to_completion() {
    let said = call("ottla quickstart").transcript().await;
    for part in [
        "Created topic flights.\n",
        "UA\tUA1545 EWR-IAH, 2 min late\n",
        "B6\tB6507 EWR-FLL, 5 min early\n",
        "That was the tour.",
    ] {
        assert!(said.contains(part), "{part} is missing from {said}");
    }
    assert!(
        !said.contains("exit code") && !said.contains('\u{1b}'),
        "{said}"
    );
}
