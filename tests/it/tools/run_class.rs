//! Tests `kafka-run-class`, which runs a tool by its Kafka class name.

use test_support::broker::Broker;
use test_support::call::call;

use super::produce;

#[tokio::test]
async fn a_class_of_today_or_of_an_earlier_release_runs_its_tool() {
    let broker = Broker::start();
    produce(&broker, "t", "1\n2\n").await;
    for start in [
        "org.apache.kafka.tools.GetOffsetShell --bootstrap-server",
        "-name x -Xmx1G kafka.tools.GetOffsetShell --broker-list",
    ] {
        let output = call(&format!(
            "kafka-run-class {start} {} --topic t",
            broker.address
        ))
        .output()
        .await;
        assert_eq!(
            (output.status.code(), &output.stdout[..]),
            (Some(0), &b"t:0:2\n"[..]),
            "{output:?}"
        );
    }
}

#[tokio::test]
async fn every_tool_has_a_class() {
    let source = include_str!("../../../crates/tools/admin-tools/src/run_class.rs");
    let classes =
        regex::Regex::new(r#""((?:org|kafka)\.[\w.]+\.\w+|kafka\.Kafka)""#).expect("a pattern");
    let mut helps = String::new();
    for class in classes.captures_iter(source) {
        let said = call(&format!("kafka-run-class {} --help", &class[1]))
            .transcript()
            .await;
        assert!(!said.contains("\nexit code"), "{said}");
        helps.push_str(&said);
    }
    // Skip the two tools that are only shell scripts in Kafka, and so have no class.
    for tool in super::waiting::tools()
        .await
        .iter()
        .filter(|tool| !["run-class", "server-stop"].contains(&tool.as_str()))
    {
        assert!(helps.contains(&format!("Usage: kafka-{tool} ")), "{tool}");
    }
}

#[tokio::test]
async fn unknown_classes_and_jvm_only_options_are_rejected() {
    for (words, expected) in [
        (
            "kafka.tools.GetOffsetShel",
            "did you mean org.apache.kafka.tools.GetOffsetShell?",
        ),
        ("kafka.tools.JmxTool", "there is no JMX"),
        ("com.example.Main", "unknown class com.example.Main"),
        (
            "-Djava.security.auth.login.config=jaas kafka.admin.TopicCommand",
            "-Djava.security.auth.login.config is a JVM option",
        ),
        (
            "-daemon org.apache.kafka.tools.TopicCommand",
            "-daemon works only with kafka.Kafka",
        ),
    ] {
        let said = call(&format!("kafka-run-class {words}")).transcript().await;
        assert!(
            said.contains(expected) && said.ends_with("exit code 1\n"),
            "{said}"
        );
    }
}

#[tokio::test]
async fn a_class_of_4_4_runs_but_the_output_of_4_4_is_not_promised() {
    for (release, is_warned) in [("4.3", false), ("4.3.0", false), ("4.4", true)] {
        let tool = call("kafka-run-class org.apache.kafka.tools.ConfigCommand --describe");
        let text = tool
            .variable("KAFKA_CLI_COMPAT", release)
            .transcript()
            .await;
        assert!(!text.contains("main class"), "{text}");
        assert_eq!(
            text.contains("gives the output of Kafka 4.3"),
            is_warned,
            "{text}"
        );
    }
}
