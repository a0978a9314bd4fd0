//! Tests tables and help on an 80-column terminal, and the hints that suggest the right command.

use test_support::broker::Broker;
use test_support::call::call;

use super::names::tools;
use super::terminal::on_terminal;

/// Returns what a call shows on standard output and standard error, without colours.
async fn terminal_output(line: &str, columns: u16) -> String {
    on_terminal(call(line).variable("NO_COLOR", "1").command, columns, "").await
}

fn assert_fits(text: &str, columns: usize) {
    assert_eq!(
        text.lines().find(|line| line.chars().count() > columns),
        None,
        "{text}"
    );
}

#[tokio::test]
async fn shortened_names_stay_distinct() {
    let broker = Broker::start();
    let to = format!("--bootstrap-server {} --quiet", broker.address);
    let topics = ["west", "east"]
        .map(|region| format!("com.example.payments.eu-{region}-1.settlements.v12"));
    let long = ["Q", "Z"].map(|middle| format!("{}{middle}{}", "a".repeat(100), "b".repeat(100)));

    for (group, topics) in [("readers", &topics), ("long", &long)] {
        for topic in topics {
            broker.connect().create_topic(topic, 1);
            call(&format!(
                "kafka-consumer-groups {to} --group {group} --topic {topic} --reset-offsets \
                 --to-earliest --execute"
            ))
            .output()
            .await;
        }
    }

    let lag = terminal_output(
        &format!("kafka-consumer-groups {to} --describe --group readers"),
        80,
    )
    .await;
    assert!(topics.iter().all(|topic| lag.contains(topic)), "{lag}");
    assert_fits(&lag, 80);

    for line in [
        "kafka-consumer-groups --describe --group long",
        "kafka-topics --list",
        "kafka-get-offsets",
    ] {
        let table = terminal_output(&format!("{line} {to}"), 80).await;
        assert!(table.contains("aQb") && table.contains("aZb"), "{table}");
        assert_fits(&table, 80);
    }
}

#[tokio::test]
async fn all_configs_keep_their_names_values_and_meanings() {
    let broker = Broker::start();
    broker
        .connect()
        .create_topic_with("t", 1, &[("retention.ms", "1000")]);

    let table = terminal_output(
        &format!(
            "kafka-configs --bootstrap-server {} --quiet --describe --topic t --all",
            broker.address
        ),
        80,
    )
    .await;

    for expected in [
        "\nunclean.leader.election.enable ",
        " 9223372036854775807 ",
        " 604800000\n",
        "\n    How old data is removed",
    ] {
        assert!(table.contains(expected), "{expected}: {table}");
    }

    let of_broker = terminal_output(
        &format!(
            "kafka-configs --bootstrap-server {} --quiet --describe --broker 1 --all",
            broker.address
        ),
        80,
    )
    .await;
    assert!(
        of_broker.contains("\ntransaction.abort.timed.out.transaction.cleanup.interval.ms\n"),
        "{of_broker}"
    );

    for table in [table, of_broker] {
        assert!(!table.contains('…'), "{table}");
        assert_fits(&table, 80);
    }
}

#[tokio::test]
async fn examples_can_be_pasted() {
    let mut continued = 0;
    for line in tools().into_iter().filter(|tool| tool != "ottla").chain(
        [
            "ottla profile",
            "ottla completion",
            "ottla copy",
            "ottla health",
            "ottla browse",
            "ottla ui",
            "ottla connect",
            "ottla mirror-maker",
            "ottla sql",
        ]
        .map(str::to_owned),
    ) {
        let help = terminal_output(&format!("{line} --help"), 80).await;
        let Some((_, examples)) = help.split_once("\nExample") else {
            continue;
        };

        assert_fits(examples, 80);
        continued += examples.matches(" \\\n").count();

        for command in examples
            .replace("\\\n", "")
            .lines()
            .skip(1)
            .take_while(|line| !line.is_empty())
        {
            assert!(
                [
                    "  kafka-",
                    "  connect-",
                    "  schema-registry-",
                    "  ksql",
                    "  run-ksql-test ",
                    "  ottla ",
                    "  echo ",
                    "  mkdir "
                ]
                .iter()
                .any(|start| command.starts_with(start)),
                "{line}: {command}"
            );
        }
    }

    assert!(continued > 0);
}

/// Returns the commands in a help overview, and asserts that their descriptions are aligned.
fn commands_in(overview: &str) -> Vec<&str> {
    let rows: Vec<&str> = overview
        .lines()
        .filter_map(|line| line.strip_prefix("  "))
        .collect();
    let names: Vec<&str> = rows
        .iter()
        .filter_map(|row| row.split(' ').next())
        .collect();
    let longest = names
        .iter()
        .map(|name| name.len())
        .max()
        .expect("a command");

    for (row, name) in rows.iter().zip(&names) {
        assert_eq!(
            row.len() - row[name.len()..].trim_start().len(),
            longest + 2,
            "{row}"
        );
    }

    names.into_iter().filter(|name| !name.is_empty()).collect()
}

#[tokio::test]
async fn the_everyday_commands_fit_on_one_screen() {
    let overview = terminal_output("ottla --help", 80).await;
    assert_fits(&overview, 80);

    // The last line of the screen is for the prompt.
    assert!(overview.lines().count() < 24, "{overview}");
    assert!(
        overview.contains("\nCommon commands:\n  topics ")
            && overview.contains("'ottla help --all'"),
        "{overview}"
    );

    let commands = commands_in(&overview);
    assert!(
        [
            "quickstart",
            "serve",
            "produce",
            "consume",
            "lag",
            "sql",
            "connect",
            "schemas"
        ]
        .iter()
        .all(|name| commands.contains(name)),
        "{overview}"
    );
    assert!(
        overview.contains("  (kafka-console-consumer)\n"),
        "{overview}"
    );

    for line in ["ottla help", "ottla -h", "ottla"] {
        assert_eq!(
            String::from_utf8_lossy(&call(line).output().await.stdout),
            overview,
            "{line}"
        );
    }
}

#[tokio::test]
async fn the_long_overview_has_every_command_once() {
    let overview = terminal_output("ottla help --all", 80).await;
    assert_fits(&overview, 80);
    assert!(
        overview.contains("\nGetting started:\n  quickstart ")
            && !overview.contains("Other commands"),
        "{overview}"
    );

    let tools = tools();
    let mut expected = vec![
        "certificates",
        "check",
        "completion",
        "copy",
        "environment",
        "health",
        "links",
        "profile",
        "quickstart",
        "serve",
        "users",
    ];
    expected.extend(tools.iter().filter_map(|tool| tool.strip_prefix("kafka-")));

    expected.extend([
        "schemas",
        "schema-registry",
        "schema-registry-start",
        "schema-registry-stop",
    ]);

    expected.extend([
        "connect",
        "connect-distributed",
        "connect-internal-topics",
        "connect-mirror-maker",
        "connect-standalone",
        "mirror-maker",
    ]);

    expected.extend([
        "sql",
        "ksql",
        "ksql-server-start",
        "ksql-server-stop",
        "ksql-test-runner",
        "run-ksql-test",
    ]);

    expected.extend([
        "produce",
        "consume",
        "lag",
        "browse",
        "ui",
        "restore",
        "install-man",
    ]);

    expected.sort_unstable();
    let folded = overview
        .split("\n\n")
        .find_map(|paragraph| paragraph.strip_prefix("For existing scripts: "))
        .expect("the compatibility names");
    assert!(folded.contains("ksql-server-start"), "{folded}");

    let mut commands = commands_in(&overview);
    commands.extend(folded.split(',').map(str::trim));
    commands.sort_unstable();
    assert_eq!(commands, expected);
    assert!(
        terminal_output("ottla --help", 80)
            .await
            .contains(&format!("for all {} commands.", commands.len()))
    );
    assert_eq!(terminal_output("ottla --help --all", 80).await, overview);
}

#[tokio::test]
async fn a_command_from_another_tool_gets_a_hint() {
    for (line, hint) in [
        (
            "kafka-console-producer --from-beginning",
            "unknown option --from-beginning; it is an option of kafka-console-consumer\n",
        ),
        (
            "kafka-console-producer --from-begining",
            "; --from-beginning is an option of kafka-console-consumer\n",
        ),
        ("kafka-topics --frobnicate", "unknown option --frobnicate\n"),
        (
            "kafka-topics list",
            "unexpected argument 'list' ignored; did you mean --list?\n",
        ),
        (
            "ottla --profile x topics",
            "ottla: options go after the command, as in",
        ),
        (
            "ottla tail",
            "unknown command 'tail'; did you mean 'consume'?\n",
        ),
    ] {
        let transcript = call(line).transcript().await;
        assert!(transcript.contains(hint), "{transcript}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn the_tour_of_a_cluster_leaves_no_progress_bar() {
    let tour = terminal_output("ottla quickstart --nodes 3", 80).await;
    assert!(
        tour.contains("That was the tour") && !tour.contains(['█', '░']),
        "{tour}"
    );
}
