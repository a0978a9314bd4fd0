//! Lists topics, and loads statistics for the visible topics.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use ottla_admin_tools::rate_meter::Meter;
use ottla_client_core::admin::Admin;
use ottla_client_core::{ClientError, TopicPartition};
use ottla_operations::topics::offset_ranges::offset_ranges;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::MetadataRequest;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::browse::job::{Context, NeededNames, REFRESH_INTERVAL, Reporter, wait_for_needed_names};

/// How long sizes are cached. Apache Kafka iterates over all its logs to report them.
const SIZES_TTL: Duration = Duration::from_secs(10);

pub(in crate::browse) enum Report {
    Names(Vec<String>),
    Figures(Vec<(String, TopicStats)>),
}

/// A topic's statistics. A value is `None` unless it is known for all partitions.
pub(in crate::browse) struct TopicStats {
    pub(in crate::browse) partitions: usize,
    pub(in crate::browse) records: Option<i64>,
    /// The size of the leaders' logs.
    pub(in crate::browse) size_bytes: Option<i64>,
    pub(in crate::browse) per_second: Option<f64>,
    /// Empty for a healthy topic.
    pub(in crate::browse) warning: String,
}

/// Returns whether the name looks like an internal topic of Kafka or its services.
pub(in crate::browse) fn is_internal(name: &str) -> bool {
    name.starts_with('_')
}

struct ListedTopic {
    /// Each partition with its leader, or -1.
    leaders: Vec<(i32, i32)>,
    under_replicated: usize,
}

/// The cached rate and size of a visible topic.
#[derive(Default)]
struct TopicMeter {
    meter: Meter,
    metered: Option<Instant>,
    size: Option<(Instant, Option<i64>)>,
}

/// Keeps reporting the names of all topics, and the statistics of those in `wanted`.
pub(in crate::browse) async fn watch(
    context: Context,
    mut wanted: watch::Receiver<NeededNames>,
    reporter: Reporter<Report>,
) {
    let mut listing = HashMap::new();
    let mut measured = HashMap::new();
    let began = Instant::now();
    let mut next_list_at = began;
    let mut pause = Duration::ZERO;

    loop {
        let names = wait_for_needed_names(&mut wanted, pause).await;
        let round_start = Instant::now();
        if round_start >= next_list_at {
            match reporter.await_response(list(&context.admin)).await {
                Ok((names, listed)) => {
                    // Poll a larger cluster less often.
                    next_list_at = round_start
                        + REFRESH_INTERVAL
                        + Duration::from_millis(2 * names.len() as u64);
                    listing = listed;
                    reporter.report(Report::Names(names));
                }
                Err(error) => {
                    reporter.report_and_wait(error.to_string()).await;
                    continue;
                }
            }
        }

        if !names.is_empty() {
            let figures = reporter
                .await_response(measure(
                    &context.admin,
                    &names,
                    &listing,
                    &mut measured,
                    began,
                ))
                .await;
            reporter.report(Report::Figures(figures));
        }

        pause = round_start
            .elapsed()
            .saturating_mul(4)
            .clamp(REFRESH_INTERVAL, 5 * REFRESH_INTERVAL);
    }
}

/// Lists topics, internal topics last. Bypasses the client's metadata cache, because every later
/// cache update would copy all cached topics.
async fn list(admin: &Admin) -> Result<(Vec<String>, HashMap<String, ListedTopic>), ClientError> {
    let cluster = admin
        .cluster()
        .until(Instant::now() + admin.cluster().call_timeout());
    let response = cluster
        .send_to_any(&MetadataRequest {
            topics: None,
            ..Default::default()
        })
        .await?;
    let mut names = Vec::with_capacity(response.topics.len());
    let mut listing = HashMap::with_capacity(response.topics.len());

    for topic in response.topics {
        let Some(name) = topic.name else { continue };
        let leaders = topic
            .partitions
            .iter()
            .map(|partition| (partition.partition_index, partition.leader_id))
            .collect();
        let under_replicated = topic
            .partitions
            .iter()
            .filter(|partition| partition.isr_nodes.len() < partition.replica_nodes.len())
            .count();
        names.push(name.clone());
        listing.insert(
            name,
            ListedTopic {
                leaders,
                under_replicated,
            },
        );
    }

    names.sort();
    let (internal, mut names): (Vec<String>, Vec<String>) =
        names.into_iter().partition(|name| is_internal(name));
    names.extend(internal);
    Ok((names, listing))
}

/// Returns the statistics of the topics in `names`, and keeps only their meters in `measured`.
async fn measure(
    admin: &Admin,
    names: &[String],
    listing: &HashMap<String, ListedTopic>,
    measured: &mut HashMap<String, TopicMeter>,
    began: Instant,
) -> Vec<(String, TopicStats)> {
    *measured = names
        .iter()
        .map(|name| (name.clone(), measured.remove(name).unwrap_or_default()))
        .collect();
    let topics: Vec<(&String, &ListedTopic)> = names
        .iter()
        .filter_map(|name| listing.get_key_value(name))
        .collect();

    // Skip leaderless partitions, which the client would retry until it times out.
    let mut led: Vec<(TopicPartition, i32)> = Vec::new();
    for (name, listed) in &topics {
        led.extend(
            listed
                .leaders
                .iter()
                .filter(|(_, leader)| *leader >= 0)
                .map(|&(number, leader)| (TopicPartition::new(name.as_str(), number), leader)),
        );
    }

    let ranges = offset_ranges(admin, &led).await;
    let now = Instant::now();
    let lacks_size =
        |measured: &TopicMeter| measured.size.is_none_or(|(at, _)| now - at >= SIZES_TTL);
    led.retain(|(partition, _)| measured.get(&partition.topic).is_some_and(lacks_size));

    let sizes = ottla_operations::topics::tiered::partition_sizes(admin, &led).await;
    let mut all = Vec::new();
    for (name, listed) in topics {
        let Some(measured) = measured.get_mut(name) else {
            continue;
        };

        let partitions: Vec<TopicPartition> = listed
            .leaders
            .iter()
            .map(|&(number, _)| TopicPartition::new(name, number))
            .collect();
        let range = |partition: &TopicPartition| ranges.get(partition)?.as_ref().ok();

        // Skip samples that are too close together for a rate, as happens while scrolling.
        if measured
            .metered
            .is_none_or(|at| now - at >= REFRESH_INTERVAL / 2)
        {
            measured.meter.add(
                (now - began).as_millis() as u64,
                partitions
                    .iter()
                    .filter_map(|partition| Some((partition.clone(), range(partition)?.end)))
                    .collect::<BTreeMap<_, _>>(),
            );
            measured.metered = Some(now);
        }

        if lacks_size(measured) {
            measured.size = Some((
                now,
                partitions
                    .iter()
                    .map(|partition| sizes.get(partition).copied())
                    .sum(),
            ));
        }

        let offline = listed
            .leaders
            .iter()
            .filter(|(_, leader)| *leader < 0)
            .count();
        let warning = match partitions
            .iter()
            .find_map(|partition| ranges.get(partition)?.as_ref().err())
        {
            _ if offline > 0 => format!("{offline} offline"),
            _ if listed.under_replicated > 0 => format!("{} not in sync", listed.under_replicated),
            Some(error) if error.is(ErrorCode::TopicAuthorizationFailed) => "forbidden".to_owned(),
            Some(_) => "no answer".to_owned(),
            None => String::new(),
        };

        let figures = TopicStats {
            partitions: partitions.len(),
            records: partitions
                .iter()
                .map(|partition| range(partition).map(|range| range.end - range.start))
                .sum(),
            size_bytes: measured.size.and_then(|(_, size)| size),
            per_second: measured.meter.per_second(),
            warning,
        };
        all.push((name.clone(), figures));
    }

    all
}
