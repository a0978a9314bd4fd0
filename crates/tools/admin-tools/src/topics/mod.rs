//! `kafka-topics` creates, lists, describes, alters and deletes topics.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: the exact name of a topic is not
//! read as a pattern ([`select`]), and a pattern that would change several topics needs a
//! confirmation. `--topic` may be repeated, and `--alter` also changes configs. Missing topics are
//! reported while the others are shown, and errors go to standard error. Source:
//! `org.apache.kafka.tools.TopicCommand`.

mod change;
mod configs;
pub mod declarative;
mod describe;
mod explain;
mod options;
mod stats;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, print_json};
use ottla_cli::select::{self, Candidate, Selection};
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_client::admin::{Admin, ConfigEntry, ConfigResource, Results, TopicPartitionInfo};
use ottla_client::internal::with_latency_allowance;
use ottla_client::{ClientConfig, ClientError};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::internal::Collect;
use ottla_wire::internal::topic_owner::TopicOwner;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{data_loss, units};
use describe::{PartitionDescription, Reassignment, TopicDescription, TopicListing};
use options::{Action, Request};

pub(crate) use options::kafkas_uuid_error;

pub const TOOL: Tool = Tool {
    name: "kafka-topics",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// The timeout for listing reassignments in `--describe`, in case no controller is available.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let action = options::parse_action(session, options)?;
    if session.compat() {
        let config = match connect::admin_config(session, options, None) {
            Ok(config) => config,
            Err(error) => return Err(connect::to_kafka_error(error)),
        };
        let result = Request::read(action, options, true)
            .and_then(|request| execute(session, action, &request, config));
        return match result {
            Ok(exit) => Ok(exit),
            // Kafka's tool cannot create its client if no bootstrap address can be resolved.
            Err(error) if connect::is_unresolvable(&error) => {
                Err(ottla_cli::java_exception::with_kafka_message(&error))
            }
            Err(error) if ottla_cli::exit::is_broken_pipe(&error) => Err(error),
            Err(error) => {
                writeln!(
                    session.out,
                    "Error while executing topic command : {}",
                    ottla_cli::exit::one_line(&error)
                )?;
                // Print a readable error where Kafka's tool prints a stack trace.
                Ok(session.report(&error))
            }
        };
    }
    let request = Request {
        asks: data_loss::can_prompt(session, options),
        ..Request::read(action, options, false)?
    };
    let config = connect::admin_config(session, options, None)?;
    execute(session, action, &request, config)
}

fn execute(
    session: &mut Session,
    action: Action,
    request: &Request,
    config: ClientConfig,
) -> anyhow::Result<Exit> {
    let servers = connect::describe_servers(&config);
    runtime()?.block_on(async {
        let admin = connect::admin(
            session,
            &config,
            if action == Action::Create {
                "createTopics"
            } else {
                "listTopics"
            },
        )
        .await?;
        let _printing = session.report_lost_brokers(admin.cluster());
        match action {
            Action::List => list(session, request, &admin).await,
            Action::Describe => describe(session, request, &admin).await,
            Action::Create => change::create(session, request, &admin).await,
            Action::Alter => change::alter(session, request, &admin).await,
            Action::Delete => change::delete(session, request, &admin, &servers).await,
        }
    })
}

async fn candidates(session: &Session, admin: &Admin) -> Result<Vec<Candidate>, ClientError> {
    let listings = session
        .with_progress("Listing topics", admin.list_topics())
        .await?;
    Ok(listings
        .into_iter()
        .map(|listing| Candidate {
            name: listing.name,
            internal: listing.is_internal,
        })
        .collect())
}

/// Returns all topics, and the ones that `--topic` selects.
async fn select_topics(
    session: &Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<(Vec<Candidate>, Selection)> {
    let all = candidates(session, admin).await?;
    let selection = match request.are_names {
        true => select::select_for_change(&all, &request.topics, request.exclude_internal)?,
        false => select::select(
            &all,
            &request.topics,
            request.exclude_internal,
            !session.compat(),
        )?,
    };
    Ok((all, selection))
}

/// Returns all results, or the first error in key order.
fn first_error<K, T>(results: Results<K, T>) -> Result<BTreeMap<K, T>, ClientError>
where
    K: Ord,
{
    results
        .into_iter()
        .map(|(key, result)| result.map(|value| (key, value)))
        .try_collect_map()
}

async fn list(session: &mut Session, request: &Request, admin: &Admin) -> anyhow::Result<Exit> {
    let (_, selection) = select_topics(session, request, admin).await?;
    if session.format() == Format::Plain {
        // Kafka's tool prints an empty line if there is no topic.
        writeln!(session.out, "{}", selection.names.join("\n"))?;
        return Ok(Exit::SUCCESS);
    }
    let metadata = admin.cluster().metadata();
    let listings: Vec<TopicListing> = selection
        .names
        .iter()
        .filter_map(|name| metadata.topic(name))
        .map(|topic| TopicListing {
            topic: topic.name.clone(),
            topic_id: (!topic.id.is_zero()).then(|| topic.id.to_string()),
            partition_count: topic.partitions.len(),
            replication_factor: topic
                .partitions
                .first()
                .map_or(0, |partition| partition.replicas.len()),
            internal: topic.is_internal,
        })
        .collect();
    match session.format() {
        Format::Json => print_json(session, &listings)?,
        _ if session.terminals.stdout => {
            print_grouped(session, listings, &|name| metadata.topic(name).is_some())?
        }
        _ => describe::list_table("TOPIC", &listings).print(session)?,
    }
    Ok(Exit::SUCCESS)
}

/// Prints the user's topics, then the internal topics of the brokers and services.
fn print_grouped(
    session: &mut Session,
    mut listings: Vec<TopicListing>,
    exists: &dyn Fn(&str) -> bool,
) -> anyhow::Result<()> {
    for listing in &mut listings {
        listing.internal |= TopicOwner::from_name(&listing.topic, exists).is_some();
    }
    let (internal, own): (Vec<_>, Vec<_>) =
        listings.into_iter().partition(|listing| listing.internal);
    if !own.is_empty() || internal.is_empty() {
        describe::list_table("TOPIC", &own).print(session)?;
    }
    if !internal.is_empty() {
        if !own.is_empty() {
            writeln!(session.out)?;
        }
        describe::list_table("INTERNAL TOPIC", &internal).print(session)?;
    }
    Ok(())
}

async fn describe(session: &mut Session, request: &Request, admin: &Admin) -> anyhow::Result<Exit> {
    if request.topic_id.is_some() && !request.topics.is_empty() && request.if_exists {
        let notice = "Only topic id will be used when both --topic and --topic-id are specified \
                      and topicId is not Uuid.ZERO_UUID";
        if session.compat() {
            writeln!(session.out, "{notice}")?;
        } else {
            session.warn(notice);
        }
    }
    let mut exit = Exit::SUCCESS;
    let describe_configs = async |names: &[String]| {
        let resources: Vec<ConfigResource> = names.iter().map(ConfigResource::topic).collect();
        admin.describe_configs(&resources, None, false, false).await
    };
    let (described, mut configs): (Vec<ottla_client::admin::TopicDescription>, _) = match request
        .topic_id
    {
        Some(id) => {
            let listings = admin.list_topics().await?;
            let known = listings.iter().any(|topic| {
                topic.topic_id == id && !(request.exclude_internal && topic.is_internal)
            });
            if !known && !request.if_exists {
                return Err(match session.compat() {
                    true => Failure::new(format!("TopicId '{id}' does not exist as expected"))
                        .illegal_argument(),
                    false => Failure::new(format!("no topic has the id {id}"))
                        .advise("--describe shows the ids of all topics"),
                }
                .into());
            }
            let described = if known {
                first_error(admin.describe_topics_by_id(&[id]).await)?
            } else {
                BTreeMap::new()
            };
            let names: Vec<String> = described.values().map(|topic| topic.name.clone()).collect();
            (
                described.into_values().collect(),
                describe_configs(&names).await,
            )
        }
        None => {
            let (all, selection) = select_topics(session, request, admin).await?;
            if !request.if_exists {
                for name in &selection.missing {
                    let failure =
                        select::unlisted_topic_error(admin, name, &all, session.compat()).await;
                    if selection.names.is_empty() && selection.missing.len() == 1 {
                        return Err(failure.into());
                    }
                    exit = session.report(&failure.into());
                }
            }
            let describing = admin
                .describe_topics_by_pages_of(request.partitions_per_response, &selection.names);
            let (described, configs) = tokio::join!(
                session.with_progress("Describing topics", describing),
                describe_configs(&selection.names)
            );
            (first_error(described)?.into_values().collect(), configs)
        }
    };
    let live_brokers: BTreeSet<i32> = match request.filters.unavailable {
        true => admin
            .describe_cluster(false)
            .await?
            .brokers
            .iter()
            .map(|broker| broker.id)
            .collect(),
        false => BTreeSet::new(),
    };
    let max_wait = if session.compat() {
        Duration::MAX
    } else {
        with_latency_allowance(admin.cluster(), CONTROLLER_TIMEOUT)
    };
    let mut reassignments = tokio::time::timeout(max_wait, reassignments(admin, &described))
        .await
        .unwrap_or_else(|_| {
            session.warn(
                "the controller is not responding, so reassignments are omitted and the rest may \
                 be stale; check kafka-metadata-quorum",
            );
            Ok(BTreeMap::new())
        })?;
    let is_interactive = session.terminals.stdout && session.format() == Format::Table;
    let wants_stats =
        is_interactive && !request.filters.has_partition_filter() && !request.filters.overrides;
    let has_too_many = described.len() > stats::MAX_TOPICS;
    let mut stats = BTreeMap::new();
    if wants_stats && !has_too_many {
        stats = session
            .with_progress("Reading offsets", stats::fetch(admin, &described))
            .await;
    }
    let mut topics = Vec::new();
    for topic in described {
        let entries = configs
            .remove(&ConfigResource::topic(&topic.name))
            .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()))?;
        let mut topic = description(topic, entries, &mut reassignments);
        topic.stats = stats.remove(&topic.topic);
        for (name, value) in topic.configs.iter_mut().filter(|_| is_interactive) {
            value.extend(
                units::format_with_unit(name, value).map(|readable| format!(" ({readable})")),
            );
        }
        topics.push(topic);
    }
    let topics = describe::filter(topics, &request.filters, &live_brokers);
    match session.format() {
        Format::Plain => session
            .out
            .write_all(describe::format_plain(&topics, &request.filters).as_bytes())?,
        Format::Table => session
            .out
            .write_all(describe::table(&topics, session.width(), session.color()).as_bytes())?,
        Format::Json => print_json(session, &topics)?,
    }
    if wants_stats && has_too_many && !session.quiet() {
        session.out.flush()?;
        session.warn(format_args!(
            "describe at most {} topics to see offsets, sizes and consumer groups",
            stats::MAX_TOPICS
        ));
    }
    Ok(exit)
}

/// Returns the ongoing reassignments, or none if the request is unsupported or denied.
async fn reassignments(
    admin: &Admin,
    topics: &[ottla_client::admin::TopicDescription],
) -> Result<BTreeMap<TopicPartition, Reassignment>, ClientError> {
    let partitions: Vec<TopicPartition> = topics
        .iter()
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| TopicPartition::new(topic.name.clone(), partition.partition))
        })
        .collect();
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }
    match admin.list_partition_reassignments(Some(&partitions)).await {
        Ok(moving) => Ok(moving
            .into_iter()
            .map(|(partition, it)| {
                let moving = Reassignment {
                    replicas: it.replicas,
                    adding_replicas: it.adding_replicas,
                    removing_replicas: it.removing_replicas,
                };
                (partition, moving)
            })
            .collect_map()),
        Err(error)
            if error.is_unsupported_version()
                || error.is(ErrorCode::ClusterAuthorizationFailed) =>
        {
            Ok(BTreeMap::new())
        }
        Err(error) => Err(error),
    }
}

fn description(
    topic: ottla_client::admin::TopicDescription,
    entries: Vec<ConfigEntry>,
    reassignments: &mut BTreeMap<TopicPartition, Reassignment>,
) -> TopicDescription {
    let min_insync_replicas = entries
        .iter()
        .find(|entry| entry.name == MIN_INSYNC_REPLICAS)
        .and_then(|entry| entry.value.as_deref()?.parse().ok())
        .unwrap_or(1);
    let configs = entries
        .into_iter()
        .filter(|entry| !entry.is_default())
        // Kafka's tool prints "null" for a sensitive value.
        .map(|entry| (entry.name, entry.value.unwrap_or_else(|| "null".to_owned())))
        .collect();
    let partition_count = topic.partitions.len();
    let partitions: Vec<PartitionDescription> = topic
        .partitions
        .into_iter()
        .map(|partition| {
            let key = TopicPartition::new(topic.name.clone(), partition.partition);
            let TopicPartitionInfo {
                partition,
                leader,
                replicas,
                isr,
                elr,
                last_known_elr,
                ..
            } = partition;
            PartitionDescription {
                partition,
                leader,
                replicas,
                isr,
                reassignment: reassignments.remove(&key),
                elr,
                last_known_elr,
            }
        })
        .collect();
    TopicDescription {
        topic: topic.name,
        topic_id: (!topic.topic_id.is_zero()).then(|| topic.topic_id.to_string()),
        partition_count,
        replication_factor: partitions
            .first()
            .map_or(0, PartitionDescription::replication_factor),
        configs,
        min_insync_replicas,
        stats: None,
        partitions,
    }
}
