//! Tests `kafka-client-metrics` against a broker.

use test_support::broker::Broker;
use test_support::call::call;

use super::session;

#[tokio::test]
async fn a_subscription_is_made_shown_changed_and_deleted() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-client-metrics --alter --name m --metrics org.apache.kafka.producer. \
                 --interval 30s",
                "kafka-client-metrics --alter --name m --match \
                 client_id=mine,client_software_name=x --interval=",
                "kafka-client-metrics --describe --name m",
                "kafka-client-metrics --alter --name m --interval 5",
                "kafka-client-metrics --alter --name m --interval 60000 --dry-run",
                "kafka-client-metrics --list",
                "kafka-client-metrics --list --output table",
                "kafka-client-metrics --describe --output json",
                "kafka-client-metrics --delete --name m",
                "kafka-client-metrics --list",
            ]
        )
        .await,
        "$ kafka-client-metrics --alter --name m --metrics org.apache.kafka.producer. --interval 30s\n\
         Altered client metrics config for m.\n\
         $ kafka-client-metrics --alter --name m --match client_id=mine,client_software_name=x --interval=\n\
         Altered client metrics config for m.\n\
         $ kafka-client-metrics --describe --name m\n\
         Client metrics configs for m are:\n\
         \x20 interval.ms=300000\n\
         \x20 match=client_id=mine,client_software_name=x\n\
         \x20 metrics=org.apache.kafka.producer.\n\
         $ kafka-client-metrics --alter --name m --interval 5\n\
         ! kafka-client-metrics: Invalid value 5 for interval.ms, interval must be between 100 and 3600000 (1 hour)\n\
         exit code 1\n\
         $ kafka-client-metrics --alter --name m --interval 60000 --dry-run\n\
         The client metrics config for m can be altered.\n\
         $ kafka-client-metrics --list\n\
         m\n\
         $ kafka-client-metrics --list --output table\n\
         NAME  INTERVAL-MS  METRICS                     MATCH\n\
         m          300000  org.apache.kafka.producer.  client_id=mine,client_software_name=x\n\
         $ kafka-client-metrics --describe --output json\n\
         [{\"name\":\"m\",\"intervalMs\":300000,\"metrics\":[\"org.apache.kafka.producer.\"],\
         \"match\":[\"client_id=mine\",\"client_software_name=x\"]}]\n\
         $ kafka-client-metrics --delete --name m\n\
         Deleted client metrics config for m.\n\
         $ kafka-client-metrics --list\n\
         \n"
    );
}

#[tokio::test]
async fn typos_and_missing_subscriptions_are_reported() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-client-metrics --alter --metrics a.",
                "kafka-client-metrics --alter --name producers --match clientid=a",
                "kafka-client-metrics --alter --name producers --interval soon",
                "kafka-client-metrics --alter --name producers --metrics a.",
                "kafka-client-metrics --describe --name producer",
                "kafka-client-metrics --delete --name consumers",
                "kafka-client-metrics --list --name producers",
            ]
        )
        .await,
        "$ kafka-client-metrics --alter --metrics a.\n\
         ! kafka-client-metrics: One of --name or --generate-name must be specified with --alter.\n\
         ! Try 'kafka-client-metrics --help' for the options.\n\
         exit code 1\n\
         $ kafka-client-metrics --alter --name producers --match clientid=a\n\
         ! kafka-client-metrics: unknown client selector clientid; did you mean client_id?\n\
         exit code 1\n\
         $ kafka-client-metrics --alter --name producers --interval soon\n\
         ! kafka-client-metrics: --interval takes milliseconds or a duration such as 30s, not \
         'soon'\n\
         ! Try 'kafka-client-metrics --help' for the options.\n\
         exit code 1\n\
         $ kafka-client-metrics --alter --name producers --metrics a.\n\
         Altered client metrics config for producers.\n\
         $ kafka-client-metrics --describe --name producer\n\
         ! kafka-client-metrics: subscription 'producer' does not exist; did you mean \
         'producers'?\n\
         exit code 1\n\
         $ kafka-client-metrics --delete --name consumers\n\
         Deleted client metrics config for consumers.\n\
         ! kafka-client-metrics: subscription 'consumers' does not exist\n\
         $ kafka-client-metrics --list --name producers\n\
         ! kafka-client-metrics: --list and --name cannot be used together\n\
         ! Try 'kafka-client-metrics --help' for the options.\n\
         exit code 1\n"
    );
}

#[tokio::test]
async fn compat_mode_handles_errors_and_missing_subscriptions_like_kafka() {
    let broker = Broker::start();
    let run = async |line: &str| {
        let line = format!(
            "kafka-client-metrics --bootstrap-server {} {line}",
            broker.address
        );
        call(&line)
            .variable("KAFKA_CLI_COMPAT", "4.3")
            .transcript()
            .await
            .split_once('\n')
            .expect("a line")
            .1
            .to_owned()
    };

    assert_eq!(
        run("--describe --name m").await,
        "The client metric resource m doesn't exist and doesn't have dynamic config.\n"
    );
    assert_eq!(
        run("--alter --name m --interval 5").await,
        "Error while executing client metrics command : Invalid value 5 for interval.ms, interval \
         must be between 100 and 3600000 (1 hour)\n\
         ! Invalid value 5 for interval.ms, interval must be between 100 and 3600000 (1 hour)\n\
         exit code 1\n"
    );
    assert_eq!(
        run("--alter --name m --interval 30s").await,
        "! Invalid interval value. Enter an integer, or leave empty to reset.\nexit code 1\n"
    );
}
