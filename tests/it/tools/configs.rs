//! Tests `kafka-configs` against a broker.

use std::fs;

use test_support::broker::Broker;
use test_support::call::call;

use super::session;

#[tokio::test]
async fn topic_configs_are_set_described_and_deleted() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-topics --create --topic a --topic b",
                "kafka-configs --entity-type topics --entity-name a --alter --add-config \
                 retention.ms=1000,cleanup.policy=[compact,delete]",
                "kafka-configs --entity-type topics --entity-name a --describe",
                "kafka-configs --topic a --topic b --alter --add-config \
                 segment.bytes=1g,retention.ms=7d --delete-config cleanup.policy",
                "kafka-configs --topic b --alter --append-config cleanup.policy=compact",
                "kafka-configs --topic b --alter --delete-config segment.bytes --add-config \
                 retention.ms=1h --dry-run",
                "kafka-configs --entity-type topics --describe",
                "kafka-configs --topic b --describe --output table",
                "kafka-configs --topic b --alter --delete-config \
                 retention.ms,segment.bytes,cleanup.policy --output json",
                "kafka-configs --topic b --describe --output json",
            ]
        )
        .await,
        "$ kafka-topics --create --topic a --topic b\n\
         Created topic a.\n\
         Created topic b.\n\
         $ kafka-configs --entity-type topics --entity-name a --alter --add-config retention.ms=1000,cleanup.policy=[compact,delete]\n\
         Completed updating config for topic a.\n\
         $ kafka-configs --entity-type topics --entity-name a --describe\n\
         Dynamic configs for topic a are:\n\
         \x20 cleanup.policy=compact,delete sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:cleanup.policy=compact,delete, \
         DEFAULT_CONFIG:log.cleanup.policy=delete}\n\
         \x20 retention.ms=1000 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=1000}\n\
         $ kafka-configs --topic a --topic b --alter --add-config segment.bytes=1g,retention.ms=7d --delete-config cleanup.policy\n\
         Completed updating config for topic a.\n\
         Completed updating config for topic b.\n\
         $ kafka-configs --topic b --alter --append-config cleanup.policy=compact\n\
         Completed updating config for topic b.\n\
         $ kafka-configs --topic b --alter --delete-config segment.bytes --add-config retention.ms=1h --dry-run\n\
         The config for topic b can be updated:\n\
         \x20 segment.bytes: 1073741824 -> the default\n\
         \x20 retention.ms: 604800000 -> 3600000\n\
         $ kafka-configs --entity-type topics --describe\n\
         Dynamic configs for topic a are:\n\
         \x20 retention.ms=604800000 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=604800000}\n\
         \x20 segment.bytes=1073741824 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:segment.bytes=1073741824, \
         DEFAULT_CONFIG:log.segment.bytes=1073741824}\n\
         Dynamic configs for topic b are:\n\
         \x20 cleanup.policy=delete,compact sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:cleanup.policy=delete,compact, \
         DEFAULT_CONFIG:log.cleanup.policy=delete}\n\
         \x20 retention.ms=604800000 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=604800000}\n\
         \x20 segment.bytes=1073741824 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:segment.bytes=1073741824, \
         DEFAULT_CONFIG:log.segment.bytes=1073741824}\n\
         $ kafka-configs --topic b --describe --output table\n\
         topic b\n\
         CONFIG          VALUE           FROM   DEFAULT     MEANING\n\
         cleanup.policy  delete,compact  topic  delete      How old data is removed: `delete` removes segments by age and size,\n\
         \x20                                                  `compact` keeps the last record of each key. Both may be set. If the\n\
         \x20                                                  list is empty, everything is kept.\n\
         retention.ms    604800000       topic  604800000   The age in milliseconds above which segments are deleted; -1 is no\n\
         \x20                                                  limit.\n\
         segment.bytes   1073741824      topic  1073741824  The size at which a new segment begins; whole segments are deleted and\n\
         \x20                                                  compacted.\n\
         $ kafka-configs --topic b --alter --delete-config retention.ms,segment.bytes,cleanup.policy --output json\n\
         [{\"entity\":{\"topic\":\"b\"},\"change\":\"altered\",\"dryRun\":false,\
         \"configs\":{\"retention.ms\":null,\"segment.bytes\":null,\"cleanup.policy\":null}}]\n\
         $ kafka-configs --topic b --describe --output json\n\
         [{\"entity\":{\"topic\":\"b\"},\"configs\":{}}]\n"
    );
}

#[tokio::test]
async fn mistakes_are_found_before_anything_is_sent() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-topics --create --topic orders",
                "kafka-configs --topic orders --alter --add-config retention.sm=1",
                "kafka-configs --topic orders --alter --add-config cleanup.policy=compact,delete",
                "kafka-configs --topic orders --alter --add-config segment.bytes=1GB",
                "kafka-configs --topic oders --describe",
                "kafka-configs --broker one --describe",
                "kafka-configs --topic orders --user alice --describe",
                "kafka-configs --entity-type partition --describe",
                "kafka-configs --broker= --alter --add-config log.retention.ms=1",
                "kafka-configs --ip 10.0.0.0/8 --alter --add-config connection_creation_rate=1",
                "kafka-configs --user alice --alter --add-config producer_byterate=1",
                "kafka-configs --broker-defaults --describe",
                "kafka-configs --topic orders --describe",
            ]
        )
        .await,
        "$ kafka-topics --create --topic orders\n\
         Created topic orders.\n\
         $ kafka-configs --topic orders --alter --add-config retention.sm=1\n\
         ! kafka-configs: Unknown topic config name: retention.sm; did you mean 'retention.ms'?\n\
         exit code 1\n\
         $ kafka-configs --topic orders --alter --add-config cleanup.policy=compact,delete\n\
         ! kafka-configs: 'delete' is not NAME=VALUE; a value with commas needs brackets, as in \
         cleanup.policy=[compact,delete]\n\
         exit code 1\n\
         $ kafka-configs --topic orders --alter --add-config segment.bytes=1GB\n\
         ! kafka-configs: segment.bytes=1GB can mean 1000000000 or 1073741824; write the number, \
         or 1g for 1073741824\n\
         exit code 1\n\
         $ kafka-configs --topic oders --describe\n\
         ! kafka-configs: topic 'oders' does not exist; did you mean 'orders'?\n\
         exit code 1\n\
         $ kafka-configs --broker one --describe\n\
         ! kafka-configs: invalid broker id 'one': expected a number\n\
         ! Try 'kafka-configs --help' for the options.\n\
         exit code 1\n\
         $ kafka-configs --topic orders --user alice --describe\n\
         ! kafka-configs: Only 'users' and 'clients' entity types may be specified together\n\
         ! Try 'kafka-configs --help' for the options.\n\
         exit code 1\n\
         $ kafka-configs --entity-type partition --describe\n\
         ! kafka-configs: --entity-type takes topics, clients, users, brokers, ips, \
         client-metrics, groups or broker-loggers, not 'partition'\n\
         ! Try 'kafka-configs --help' for the options.\n\
         exit code 1\n\
         $ kafka-configs --broker= --alter --add-config log.retention.ms=1\n\
         ! kafka-configs: the value of --broker is empty; is a variable unset? Use \
         --broker-defaults to select the defaults\n\
         ! Try 'kafka-configs --help' for the options.\n\
         exit code 1\n\
         $ kafka-configs --ip 10.0.0.0/8 --alter --add-config connection_creation_rate=1\n\
         ! kafka-configs: '10.0.0.0/8' is not an IP address or a resolvable hostname\n\
         ! Try 'kafka-configs --help' for the options.\n\
         exit code 1\n\
         $ kafka-configs --user alice --alter --add-config producer_byterate=1\n\
         ! kafka-configs: unknown config producer_byterate; did you mean 'producer_byte_rate'?\n\
         exit code 1\n\
         $ kafka-configs --broker-defaults --describe\n\
         Default configs for brokers in the cluster are:\n\
         \x20 min.insync.replicas=1 sensitive=false \
         synonyms={DYNAMIC_DEFAULT_BROKER_CONFIG:min.insync.replicas=1}\n\
         $ kafka-configs --topic orders --describe\n\
         Dynamic configs for topic orders are:\n"
    );
}

#[tokio::test]
async fn quotas_and_credentials_belong_to_users() {
    let broker = Broker::start();
    let directory = tempfile::tempdir().expect("a directory");
    let password = directory.path().join("password");
    fs::write(&password, "\u{feff}geheim\r\n").expect("written");
    let line = format!(
        "kafka-configs --bootstrap-server {} --user alice --alter --add-config \
         SCRAM-SHA-256,SCRAM-SHA-512",
        broker.address
    );
    let transcript = call(&line)
        .argument("--password-file")
        .argument(password.to_str().expect("UTF-8"))
        .transcript()
        .await;
    assert!(
        transcript.ends_with("\nCompleted updating config for user alice.\n"),
        "{transcript}"
    );
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-configs --user alice --alter --add-config SCRAM-SHA-256",
                "kafka-configs --user alice --alter --add-config \
                 SCRAM-SHA-256=[password=secret,iterations=8192]",
                "kafka-configs --user alice --alter --delete-config SCRAM-SHA-512",
                "kafka-configs --user alice --alter --delete-config SCRAM-SHA-512 --dry-run",
                "kafka-configs --user alice --alter --add-config \
                 producer_byte_rate=10m,request_percentage=50",
                "kafka-configs --user alice --client-defaults --alter --add-config \
                 consumer_byte_rate=2048 --dry-run",
                "kafka-configs --user alice --client-defaults --alter --add-config \
                 consumer_byte_rate=2048",
                "kafka-configs --user alice --describe",
                "kafka-configs --user alice --entity-type clients --describe",
                "kafka-configs --user alice --client-defaults --describe",
                "kafka-configs --user alice --describe --output json",
                "kafka-configs --user alice --describe --output table",
                "kafka-configs --user alice --alter --delete-config consumer_byte_rate",
            ]
        )
        .await,
        "$ kafka-configs --user alice --alter --add-config SCRAM-SHA-256\n\
         ! kafka-configs: cannot prompt for a password without a terminal; use --password-file FILE, which may be /dev/stdin\n\
         exit code 1\n\
         $ kafka-configs --user alice --alter --add-config SCRAM-SHA-256=[password=secret,iterations=8192]\n\
         ! kafka-configs: ps shows the secret in --add-config to other users of this machine; omit it to be prompted, or use \
         --password-file\n\
         ! kafka-configs: SCRAM-SHA-256: everything after password= is part of the password; write iterations=N before it, or keep the password \
         in a --password-file\n\
         exit code 1\n\
         $ kafka-configs --user alice --alter --delete-config SCRAM-SHA-512\n\
         Completed updating config for user alice.\n\
         $ kafka-configs --user alice --alter --delete-config SCRAM-SHA-512 --dry-run\n\
         ! kafka-configs: 'alice' has no credential for SCRAM-SHA-512\n\
         exit code 1\n\
         $ kafka-configs --user alice --alter --add-config producer_byte_rate=10m,request_percentage=50\n\
         Completed updating config for user alice.\n\
         $ kafka-configs --user alice --client-defaults --alter --add-config consumer_byte_rate=2048 --dry-run\n\
         The config for user alice can be updated:\n\
         \x20 consumer_byte_rate: no limit -> 2048\n\
         $ kafka-configs --user alice --client-defaults --alter --add-config consumer_byte_rate=2048\n\
         Completed updating config for user alice.\n\
         $ kafka-configs --user alice --describe\n\
         Quota configs for user-principal 'alice' are producer_byte_rate=1.048576E7, request_percentage=50.0\n\
         SCRAM credential configs for user-principal 'alice' are SCRAM-SHA-256=iterations=4096\n\
         $ kafka-configs --user alice --entity-type clients --describe\n\
         ! kafka-configs: --entity-{type,name,default} should not be used in conjunction with specific entity flags\n\
         ! Try 'kafka-configs --help' for the options.\n\
         exit code 1\n\
         $ kafka-configs --user alice --client-defaults --describe\n\
         Quota configs for user-principal 'alice', the default client-id are consumer_byte_rate=2048.0\n\
         $ kafka-configs --user alice --describe --output json\n\
         [{\"entity\":{\"user\":\"alice\"},\"quotas\":{\"producer_byte_rate\":10485760.0,\"request_percentage\":50.0},\
         \"scramCredentials\":[{\"mechanism\":\"SCRAM-SHA-256\",\"iterations\":4096}]}]\n\
         $ kafka-configs --user alice --describe --output table\n\
         ENTITY      CONFIG              VALUE            MEANING\n\
         user alice  producer_byte_rate  10485760         Bytes a second that may be sent to each broker.\n\
         user alice  request_percentage  50               Share of the time of one thread that requests may take on each broker,\n\
         \x20                                                in percent.\n\
         user alice  SCRAM-SHA-256       4096 iterations  A password, for logins by this mechanism.\n\
         $ kafka-configs --user alice --alter --delete-config consumer_byte_rate\n\
         ! kafka-configs: Invalid config(s): consumer_byte_rate; only what --describe shows can be deleted\n\
         exit code 1\n"
    );
}

#[tokio::test]
async fn config_files_are_read_leniently_except_in_compat_mode() {
    let broker = Broker::start();
    session(&broker, &["kafka-topics --create --topic t"]).await;
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(
        directory.path().join("new.properties"),
        "\u{feff}retention.ms = 1h\r\n# why\r\ncleanup.policy=[compact,delete]\r\n",
    )
    .expect("written");

    let line = format!(
        "kafka-configs --bootstrap-server {} --topic t --alter --add-config-file new.properties",
        broker.address
    );
    let transcript = call(&line).within(directory.path()).transcript().await;
    assert!(
        transcript.ends_with("\nCompleted updating config for topic t.\n"),
        "{transcript}"
    );

    let transcript = call(&line)
        .within(directory.path())
        .variable("KAFKA_CLI_COMPAT", "4.3")
        .transcript()
        .await;
    assert!(
        transcript.ends_with(
            "\n! Invalid character found for config key: ï»¿retention.ms\nexit code 1\n"
        ),
        "{transcript}"
    );
    assert_eq!(
        session(
            &broker,
            &["kafka-topics --describe --topic t --topics-with-overrides"]
        )
        .await,
        "$ kafka-topics --describe --topic t --topics-with-overrides\n\
         Topic: t\tTopicId: ID\tPartitionCount: 1\tReplicationFactor: 1\tConfigs: \
         min.insync.replicas=1,cleanup.policy=compact,delete,retention.ms=3600000\n"
    );
}

#[tokio::test]
async fn compat_mode_has_kafkas_messages_and_no_passwords() {
    let broker = Broker::start();
    let address = broker.address.to_string();
    let run = async |line: &str| {
        let line = format!("kafka-configs --bootstrap-server {address} {line}");
        let transcript = call(&line)
            .variable("KAFKA_CLI_COMPAT", "4.3")
            .transcript()
            .await;
        transcript
            .split_once('\n')
            .expect("a line")
            .1
            .replace(&address, "BROKER")
    };

    for (line, expected) in [
        (
            "--topic t --describe",
            "The topic 't' doesn't exist and doesn't have dynamic config.\n",
        ),
        (
            "--topic t --describe --all",
            "All configs for topic t are:\n\
             ! Error while executing config command with args '--bootstrap-server BROKER --topic t \
             --describe --all'\n\
             ! java.util.concurrent.ExecutionException: \
             org.apache.kafka.common.errors.UnknownTopicOrPartitionException: This server does not \
             host this topic-partition.\nexit code 1\n",
        ),
        (
            "--user u --alter --add-config SCRAM-SHA-256=[iterations=99999,password=secret]",
            "! Error while executing config command with args '--bootstrap-server BROKER --user u \
             --alter --add-config SCRAM-SHA-256=[iterations=99999,password=[hidden]]'\n\
             ! java.util.concurrent.ExecutionException: \
             org.apache.kafka.common.errors.UnacceptableCredentialException: Too many iterations\n\
             exit code 1\n",
        ),
        (
            "--user u --alter --add-config a=1",
            "! Only quota and SCRAM credential configs can be added for 'users' using \
             --bootstrap-server. Unexpected config names: Set(a)\nexit code 1\n",
        ),
        (
            "--client c --alter --add-config producer_byte_rate=1m",
            "! Cannot parse quota configuration value for producer_byte_rate: 1m\nexit code 1\n",
        ),
        (
            "--topic a --topic b --describe",
            "! Found multiple arguments for option topic, but you asked for only one\nexit code \
             1\n",
        ),
        (
            "--entity-type topics --entity-type topics --describe",
            "! Duplicate entity type(s) specified: topics\nexit code 1\n",
        ),
        (
            "--topic t --alter --add-config a",
            "! requirement failed: Invalid entity config: all configs to be added must be in the \
             format \"key=val\" or  \"key=[val1,val2]\" to group values which contain \
             commas.\nexit code 1\n",
        ),
    ] {
        assert_eq!(run(line).await, expected, "{line}");
    }
}

#[tokio::test]
async fn shell_completion_suggests_the_next_argument() {
    let cache = tempfile::tempdir().expect("a directory");
    let names = async |line: &str| super::completion::completed_names(line, cache.path()).await;

    let of_topics = names("kafka-configs --alter --topic orders --add-config ").await;
    assert!(
        of_topics.contains(&"retention.ms=".to_owned())
            && !of_topics.contains(&"log.retention.ms=".to_owned()),
        "{of_topics:?}"
    );
    assert_eq!(
        names("kafka-configs --ip-defaults --delete-config ").await,
        ["connection_creation_rate"]
    );

    let broker = Broker::start();
    session(
        &broker,
        &["kafka-configs --user alice --alter --add-config producer_byte_rate=1"],
    )
    .await;

    let line = format!(
        "kafka-configs --bootstrap-server {} --entity-type users --entity-name ",
        broker.address
    );
    assert_eq!(names(&line).await, ["alice"]);
}

#[tokio::test]
async fn a_logger_is_set_by_the_name_that_the_broker_lists() {
    let broker = Broker::start();
    let set = "kafka-configs --broker-logger 1 --alter --add-config ottla::coordinator=DEBUG";
    let transcript = session(
        &broker,
        &[set, "kafka-configs --broker-logger 1 --describe"],
    )
    .await;
    assert!(
        transcript.contains("  ottla::coordinator=DEBUG sensitive=false"),
        "{transcript}"
    );
}

#[tokio::test]
async fn a_config_that_is_read_only_at_startup_is_accepted_with_a_warning() {
    let broker = Broker::start();
    for (name, value) in [
        ("metrics.listener", "127.0.0.1:0"),
        ("log.trust.compressed.batches", "true"),
        ("controller.death.watch.enable", "false"),
        ("connection.first.message.timeout.ms", "1000"),
    ] {
        let line = format!("kafka-configs --broker 1 --alter --add-config {name}={value}");
        let said = session(&broker, &[&line]).await;

        assert!(
            said.contains(&format!("{name} has no effect as a dynamic config"))
                && said.contains("Completed updating"),
            "{said}"
        );
    }
}

#[tokio::test]
async fn ottlas_own_settings_are_described_unless_they_are_secret() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override=remote.backup.enable=false",
        "--override=confluent.basic.auth.user.info=user:hunter2",
    ]);
    let said = session(&broker, &["kafka-configs --describe --broker 1 --all"]).await;

    assert!(
        said.contains("  remote.backup.enable=false sensitive=false")
            && said.contains("  confluent.basic.auth.user.info=null sensitive=true")
            && !said.contains("hunter2"),
        "{said}"
    );
}
