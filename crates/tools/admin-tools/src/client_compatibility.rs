//! `kafka-client-compatibility` runs common client operations against a cluster and checks that the
//! expected features are supported.
//!
//! Unlike in Kafka (which ships no script for it), features are expected to work by default, and
//! the broker count is optional. Source: `org.apache.kafka.tools.ClientCompatibilityTest`.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use anyhow::Context;
use clap::Command;
use ottla_cli::args::{self, Options, connection_args, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::admin::{Admin, ConfigResource, ConfigResourceType, NewTopic, OffsetSpec};
use ottla_client_core::consumer::Consumer;
use ottla_client_core::producer::{Producer, ProducerRecord};
use ottla_client_core::{ClientConfig, ClientError, ClientKind};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::DescribeAclsRequest;
use serde_json::json;
use tokio::time::{Instant, sleep};

pub const TOOL: Tool = Tool {
    name: "kafka-client-compatibility",
    parser: Parser::Argparse4j,
    command,
    run,
};

const NEW_TOPIC: &str = "newtopic";
/// The size of the test record that exceeds the fetch size limit.
const LARGE_RECORD_BYTES: usize = 4096;
/// The timeout for consuming both test records, including the time to produce them.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// The flags that say what the cluster is expected to support.
const FEATURES: [(&str, &str); 7] = [
    (
        "offsets-for-times-supported",
        "Expect offset lookup by timestamp to work",
    ),
    ("cluster-id-supported", "Expect a cluster ID"),
    (
        "expect-record-too-large-exception",
        "Expect an error for a record above the fetch size, as before Kafka 0.10.1 [default: \
         false]",
    ),
    ("create-topics-supported", "Expect topic creation to work"),
    ("describe-acls-supported", "Expect listing ACLs to work"),
    (
        "describe-configs-supported",
        "Expect describing configs to work",
    ),
    (
        "idempotent-producer-supported",
        "Expect idempotent producers to work",
    ),
];

fn command() -> Command {
    let command = args::command(
        "kafka-client-compatibility",
        "Test which client features a cluster supports",
    )
    .args(connection_args())
    .next_help_heading("Test")
    .args([
        value(
            "topic",
            "TOPIC",
            "New topic for two test records. It is created if the brokers allow it",
        ),
        value(
            "num-cluster-nodes",
            "N",
            "Expected number of brokers. Waits if there are fewer, and fails if there are more",
        ),
    ])
    .next_help_heading("Expected (true or false) [default: true]")
    .args(FEATURES.map(|(name, help)| value(name, "BOOLEAN", help)))
    .after_help(
        "Example:\n  kafka-client-compatibility --bootstrap-server localhost:9092 --topic \
         compatibility-1",
    );

    args::with_general_args(command)
}

struct CompatibilityTest {
    topic: String,
    nodes: Option<usize>,
    offsets_for_times: bool,
    cluster_id: bool,
    create_topics: bool,
    describe_acls: bool,
    describe_configs: bool,
    admin: ClientConfig,
    producer: ClientConfig,
    consumer: ClientConfig,
}

impl CompatibilityTest {
    fn read(session: &mut Session, options: &Options) -> anyhow::Result<CompatibilityTest> {
        let mut required = ["topic", "bootstrap-server", "num-cluster-nodes"]
            .into_iter()
            .chain(FEATURES.map(|(name, _)| name));
        if let Some(missing) = required.find(|name| session.compat() && !options.has(name)) {
            return Err(Usage(format!("argument --{missing} is required")).into());
        }

        options.require("topic")?;
        if !connect::has_servers(session, options.connection()) {
            options.require("bootstrap-server")?;
        }

        let feature = |name: &str, default: bool| match options.value(name)? {
            None => Ok(default),
            Some(text) if text.eq_ignore_ascii_case("true") => Ok(true),
            Some(text) if text.eq_ignore_ascii_case("false") => Ok(false),
            Some(text) => Err(Usage(format!("--{name} takes true or false, not '{text}'"))),
        };

        if feature("expect-record-too-large-exception", false)? {
            // Brokers before 0.10.1 share no protocol version with this client.
            return Err(
                Failure::new("brokers before Kafka 0.10.1 are too old for this client").into(),
            );
        }

        let mut config = |kind, settings: &[(&str, &str)]| -> anyhow::Result<ClientConfig> {
            let mut builder = connect::client_builder(session, options.connection(), kind)?;
            for (name, value) in settings {
                builder = builder.flag(*name, *value);
            }
            Ok(builder.build().map_err(ConnectError::from)?)
        };

        let idempotence: &[(&str, &str)] = if feature("idempotent-producer-supported", true)? {
            &[]
        } else {
            &[("enable.idempotence", "false")]
        };

        Ok(CompatibilityTest {
            topic: options.value("topic")?.unwrap_or_default().to_owned(),
            nodes: options.parsed("num-cluster-nodes")?,
            offsets_for_times: feature("offsets-for-times-supported", true)?,
            cluster_id: feature("cluster-id-supported", true)?,
            create_topics: feature("create-topics-supported", true)?,
            describe_acls: feature("describe-acls-supported", true)?,
            describe_configs: feature("describe-configs-supported", true)?,
            admin: config(ClientKind::Admin, &[])?,
            producer: config(ClientKind::Producer, idempotence)?,
            consumer: config(
                ClientKind::Consumer,
                &[("max.partition.fetch.bytes", "512")],
            )?,
        })
    }
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = CompatibilityTest::read(session, options)?;
    let tried = runtime()?.block_on(request.test(session));
    let failure = tried.err().map(|error| ottla_cli::exit::one_line(&error));
    match &failure {
        _ if session.format() == Format::Json => print_json(
            session,
            &json!({"success": failure.is_none(), "error": failure}),
        )?,
        None => writeln!(session.out, "SUCCESS.")?,
        Some(failure) => writeln!(session.out, "FAILED: Caught exception {failure}\n")?,
    }
    Ok(if failure.is_none() {
        Exit::SUCCESS
    } else {
        Exit::FAILURE
    })
}

/// Compares the outcome of a call with whether the brokers are expected to support it.
fn check_support<T>(
    feature: &str,
    supported: bool,
    outcome: Result<T, ClientError>,
) -> anyhow::Result<()> {
    match (outcome, supported) {
        (Err(error), true) if error.is_unsupported_version() => Err(Failure::new(format!(
            "Expected {feature} to be supported, but it wasn't."
        ))
        .into()),
        (Err(error), false) if error.is_unsupported_version() => Ok(()),
        (Err(error), _) => Err(error.into()),
        (Ok(_), true) => Ok(()),
        (Ok(_), false) => Err(Failure::new(format!(
            "Did not expect {feature} to be supported, but it was."
        ))
        .into()),
    }
}

impl CompatibilityTest {
    async fn test(&self, session: &Session) -> anyhow::Result<()> {
        let admin = connect::connect_with_retry::<Admin>(session, &self.admin).await?;
        session
            .with_progress(
                "Trying what clients do",
                self.test_admin(&admin, session.wait_limit()),
            )
            .await?;
        let began = Instant::now();
        let began_ms = SystemClock::new().now_ms();
        let small = began_ms.to_be_bytes().to_vec();
        let large: Vec<u8> = (0..LARGE_RECORD_BYTES as i64)
            .step_by(8)
            .flat_map(|at| (began_ms + at).to_be_bytes())
            .collect();
        self.produce(session, [&small, &large]).await?;
        self.consume(session, [&small, &large], began, began_ms)
            .await
    }

    async fn test_admin(
        &self,
        admin: &Admin,
        node_timeout: Option<Duration>,
    ) -> anyhow::Result<()> {
        let began = Instant::now();
        let cluster = loop {
            let cluster = admin.describe_cluster(false).await?;
            let seen = cluster.brokers.len();
            let wanted = self.nodes.unwrap_or(cluster.brokers.len());
            if seen > wanted
                || (seen < wanted && node_timeout.is_some_and(|limit| began.elapsed() >= limit))
            {
                return Err(Failure::new(format!(
                    "Expected to see {wanted} nodes, but saw {seen}"
                ))
                .into());
            }

            if seen == wanted {
                break cluster;
            }
            sleep(RETRY_DELAY).await;
        };

        match (&cluster.cluster_id, self.cluster_id) {
            (None, true) => {
                return Err(
                    Failure::new("Expected cluster id to be supported, but it was null.").into(),
                );
            }
            (Some(_), false) => {
                return Err(
                    Failure::new("Expected cluster id to be null, but it was supported.").into(),
                );
            }
            _ => {}
        }

        let broker = cluster
            .brokers
            .first()
            .context("the cluster has no broker")?;
        let broker = ConfigResource::new(ConfigResourceType::Broker, broker.id.to_string());
        let configs = admin
            .describe_configs(std::slice::from_ref(&broker), None, false, false)
            .await
            .remove(&broker);
        let configs = configs.context("the response does not include the broker's configs")?;

        if configs.as_ref().is_ok_and(Vec::is_empty) {
            return Err(
                Failure::new("Expected to see config entries, but got zero entries").into(),
            );
        }

        check_support("describeConfigsSupported", self.describe_configs, configs)?;
        let topic = NewTopic {
            name: NEW_TOPIC.to_owned(),
            num_partitions: Some(1),
            replication_factor: Some(1),
            ..Default::default()
        };
        let created = admin
            .create_topics(&[topic], false)
            .await
            .remove(NEW_TOPIC)
            .context("the response does not include the new topic")?;
        check_support("createTopics", self.create_topics, created)?;

        while self.create_topics
            && !admin
                .list_topics()
                .await?
                .iter()
                .any(|topic| topic.name == NEW_TOPIC)
        {
            sleep(RETRY_DELAY).await;
        }

        // In ACL filters, code 1 is ANY.
        let all = DescribeAclsRequest {
            resource_type_filter: 1,
            resource_name_filter: None,
            pattern_type_filter: 1,
            principal_filter: None,
            host_filter: None,
            operation: 1,
            permission_type: 1,
            ..Default::default()
        };

        let acls =
            admin.cluster().send_to_any(&all).await.and_then(
                |response| match ErrorCode::from_code(response.error_code) {
                    // SECURITY_DISABLED means that the broker supports the API but has no
                    // authorizer.
                    ErrorCode::None | ErrorCode::SecurityDisabled => Ok(()),
                    code => Err(code.into()),
                },
            );
        check_support("describeAclsSupported", self.describe_acls, acls)
    }

    async fn produce(&self, session: &Session, values: [&[u8]; 2]) -> anyhow::Result<()> {
        let producer = connect::connect_with_retry::<Producer>(session, &self.producer).await?;
        for value in values {
            let record = ProducerRecord {
                topic: &self.topic,
                value: Some(value),
                ..Default::default()
            };
            producer.send(record).await?.wait().await?;
        }
        producer.close(READ_TIMEOUT).await?;
        Ok(())
    }

    async fn consume(
        &self,
        session: &Session,
        values: [&[u8]; 2],
        began: Instant,
        began_ms: i64,
    ) -> anyhow::Result<()> {
        let consumer = connect::connect_with_retry::<Consumer>(session, &self.consumer)
            .await
            .map_err(connect::unwrap_client_error)?;
        let topic = consumer
            .partitions_for(&self.topic)
            .await
            .map_err(connect::unwrap_client_error)?;
        let partitions: Vec<TopicPartition> = topic
            .partitions
            .iter()
            .map(|partition| TopicPartition::new(self.topic.clone(), partition.partition))
            .collect();
        let query_all = |spec: OffsetSpec| {
            partitions
                .iter()
                .map(|partition| (partition.clone(), spec))
                .collect::<BTreeMap<_, _>>()
        };
        let offsets = consumer
            .available_offsets(&query_all(OffsetSpec::Timestamp(began_ms)), READ_TIMEOUT)
            .await;
        check_support(
            "offsetsForTimes",
            self.offsets_for_times,
            offsets.into_values().collect::<Result<Vec<_>, _>>(),
        )?;

        for spec in [OffsetSpec::Earliest, OffsetSpec::Latest] {
            consumer
                .available_offsets(&query_all(spec), READ_TIMEOUT)
                .await
                .into_values()
                .collect::<Result<Vec<_>, _>>()?;
        }

        consumer.assign(partitions.iter().cloned());
        consumer
            .seek_to_beginning(&partitions)
            .map_err(connect::unwrap_client_error)?;

        let mut read = Vec::new();
        while read.len() < values.len() {
            if began.elapsed() > READ_TIMEOUT {
                return Err(Failure::new(format!(
                    "Timed out after {} ms.",
                    READ_TIMEOUT.as_millis()
                ))
                .into());
            }

            read.extend(
                consumer
                    .poll(Duration::from_millis(100))
                    .await
                    .map_err(connect::unwrap_client_error)?
                    .into_iter()
                    .map(|record| record.value),
            );
        }

        // The records may arrive in any order, because they may be in different partitions.
        match values
            .iter()
            .position(|value| !read.iter().any(|read| read.as_deref() == Some(*value)))
        {
            None => Ok(()),
            Some(missing) => {
                let which = ["first", "second"][missing];
                let text = format!(
                    "The {which} message in this topic was not ours. Please use a new topic when \
                     running this program."
                );
                Err(Failure::new(text).into())
            }
        }
    }
}
