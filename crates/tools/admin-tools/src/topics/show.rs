//! Runs `--list` and `--describe`, which show topics.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Elide, Format, Table, TableCell, Tone, number, print_json, text};
use ottla_cli::session::Session;
use ottla_client_core::admin::{self, Admin, ConfigEntry, ConfigResource, Results};
use ottla_client_core::metadata::Metadata;
use ottla_wire::common::topic_owner::TopicOwner;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use serde::Serialize;

use super::description::{self, TopicDescription};
use super::explain::unreadable_configs;
use super::stats::{TopicStats, Totals};
use super::{Mode, Request, select_topics, stats};
use crate::units;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct TopicListing {
    topic: String,
    topic_id: Option<String>,
    partition_count: usize,
    replication_factor: usize,
    internal: bool,
    #[serde(flatten)]
    totals: Totals,
}

pub(super) async fn list(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let (_, selection) = select_topics(session, request, admin).await?;
    let names = &selection.names;
    if session.format() == Format::Plain {
        // Kafka's tool prints an empty line if there is no topic.
        writeln!(session.out, "{}", names.join("\n"))?;
        return Ok(Exit::SUCCESS);
    }

    let metadata = admin.cluster().metadata();
    let stats = session
        .with_progress("Reading offsets", stats::fetch(admin, names, false))
        .await;
    let listings = listings(stats, &metadata);

    match session.format() {
        Format::Json => print_json(session, &listings)?,
        _ => print_grouped(session, listings, &metadata)?,
    }
    Ok(Exit::SUCCESS)
}

fn listings(stats: BTreeMap<String, TopicStats>, metadata: &Metadata) -> Vec<TopicListing> {
    stats
        .into_iter()
        .filter_map(|(name, stats)| Some((metadata.topic(&name)?, stats)))
        .map(|(topic, stats)| TopicListing {
            topic: topic.name.clone(),
            topic_id: (!topic.id.is_zero()).then(|| topic.id.to_string()),
            partition_count: topic.partitions.len(),
            replication_factor: topic
                .partitions
                .first()
                .map_or(0, |partition| partition.replicas.len()),
            internal: topic.is_internal,
            totals: stats.totals,
        })
        .collect()
}

/// Prints the user's topics, then the internal topics of the brokers and services.
fn print_grouped(
    session: &mut Session,
    mut listings: Vec<TopicListing>,
    metadata: &Metadata,
) -> io::Result<()> {
    let exists = |name: &str| metadata.topic(name).is_some();
    for listing in &mut listings {
        listing.internal |= TopicOwner::from_name(&listing.topic, &exists).is_some();
    }
    let (internal, own): (Vec<_>, Vec<_>) =
        listings.into_iter().partition(|listing| listing.internal);

    // Without any topic, the first table is printed empty.
    if !own.is_empty() || internal.is_empty() {
        list_table("TOPIC", &own).print(session)?;
    }
    if !internal.is_empty() {
        if !own.is_empty() {
            writeln!(session.out)?;
        }
        list_table("INTERNAL TOPIC", &internal).print(session)?;
    }
    Ok(())
}

/// Returns the `--list` table, with `title` as the name column's header.
fn list_table(title: &'static str, topics: &[TopicListing]) -> Table {
    let mut table = Table::new([
        text(title).cut(Elide::Middle),
        number("PARTITIONS").or("PARTS"),
        number("REPLICAS").or("REPL"),
        number("RECORDS"),
        number("SIZE"),
    ]);

    for topic in topics {
        let tone = if topic.internal {
            Tone::Quiet
        } else {
            Tone::Normal
        };
        let [records, size] = topic.totals.cells();
        table.row([
            TableCell::with_tone(&topic.topic, tone),
            topic.partition_count.into(),
            topic.replication_factor.into(),
            records,
            size,
        ]);
    }
    table
}

const TOPIC_ID_NOTICE: &str = "Only topic id will be used when both --topic and --topic-id are \
                               specified and topicId is not Uuid.ZERO_UUID";

/// Everything that `--describe` prints.
struct Report {
    topics: Vec<TopicDescription>,
    /// Whether statistics were left out because there are too many topics.
    omits_stats: bool,
    /// An error for each topic that is shown without its configs.
    omitted_configs: Vec<Failure>,
    exit: Exit,
}

/// The selected topics, as the brokers describe them.
struct Fetched {
    topics: Vec<admin::TopicDescription>,
    configs: Results<ConfigResource, Vec<ConfigEntry>>,
    /// A failure if a missing topic was reported.
    exit: Exit,
}

pub(super) async fn describe(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    if request.topic_id.is_some() && !request.topics.is_empty() && request.if_exists {
        request.mode.print_notice(session, TOPIC_ID_NOTICE)?;
    }

    let report = gather_report(session, request, admin).await?;
    print_report(session, report, request)
}

async fn gather_report(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<Report> {
    let filters = &request.filters;
    let mut fetched = match request.topic_id {
        Some(id) => fetch_by_id(request, admin, id).await?,
        None => fetch_by_name(session, request, admin).await?,
    };

    if let Some(partitions) = &filters.partitions {
        let counts = fetched
            .topics
            .iter()
            .map(|topic| topic.partitions.len() as i32);
        if let Some(missing) = counts
            .max()
            .and_then(|count| partitions.first_missing(count))
        {
            let failure = Failure::new(format!("no selected topic has partition {missing}"));
            return Err(failure.advise("leave out -p to see all partitions").into());
        }
    }

    let mut live_brokers = BTreeSet::new();
    if filters.unavailable {
        let cluster = admin.describe_cluster(false).await?;
        live_brokers.extend(cluster.brokers.iter().map(|broker| broker.id));
    }

    let timeout = request.mode.controller_timeout(admin);
    let listing = description::reassignments(admin, &fetched.topics);
    let mut reassignments = match tokio::time::timeout(timeout, listing).await {
        Ok(result) => result?,
        Err(_) => {
            session.warn(
                "the controller is not responding, so reassignments are omitted and the rest may \
                 be stale; check kafka-metadata-quorum",
            );
            BTreeMap::new()
        }
    };

    // The plain format has only what Kafka's tool prints.
    let wants_stats =
        session.format() != Format::Plain && !filters.has_partition_filter() && !filters.overrides;
    let has_too_many = fetched.topics.len() > stats::MAX_TOPICS;
    let mut stats = BTreeMap::new();
    if wants_stats && !has_too_many {
        let names: Vec<String> = fetched
            .topics
            .iter()
            .map(|topic| topic.name.clone())
            .collect();
        stats = session
            .with_progress("Reading offsets", stats::fetch(admin, &names, true))
            .await;
    }

    // Scripts rely on `kafka-topics` to fail without the configs, as Kafka's tool does.
    let needs_configs = filters.depends_on_configs() || session.program().starts_with("kafka-");

    let mut topics = Vec::new();
    let mut omitted_configs = Vec::new();
    for topic in fetched.topics {
        let described = fetched
            .configs
            .remove(&ConfigResource::topic(&topic.name))
            .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()));

        let entries = match described {
            Ok(entries) => Some(entries),
            Err(error) => {
                let is_refused =
                    error.is(ErrorCode::TopicAuthorizationFailed) || error.is_unsupported_version();
                if !is_refused || request.mode == Mode::Compat {
                    return Err(error.into());
                }

                let failure = unreadable_configs(&topic.name, &error);
                if needs_configs {
                    return Err(failure.into());
                }
                omitted_configs.push(failure);
                None
            }
        };

        let stats = stats.remove(&topic.name);
        let mut topic = TopicDescription::new(topic, entries, stats, &mut reassignments);
        if session.format() == Format::Table {
            for (name, value) in topic.configs.iter_mut().flatten() {
                let readable = units::format_with_unit(name, value);
                value.extend(readable.map(|readable| format!(" ({readable})")));
            }
        }
        topics.push(topic);
    }

    Ok(Report {
        topics: description::filter(topics, filters, &live_brokers),
        omits_stats: wants_stats && has_too_many,
        omitted_configs,
        exit: fetched.exit,
    })
}

async fn fetch_by_id(request: &Request, admin: &Admin, id: Uuid) -> anyhow::Result<Fetched> {
    let listings = admin.list_topics().await?;
    let exists = listings
        .iter()
        .any(|topic| topic.topic_id == id && !(request.exclude_internal && topic.is_internal));

    let topics = if exists {
        let results = admin.describe_topics_by_id(&[id]).await;
        results.into_values().collect::<Result<_, _>>()?
    } else if request.if_exists {
        Vec::new()
    } else {
        return Err(request.mode.missing_topic_id_error(id).into());
    };

    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    Ok(Fetched {
        topics,
        configs: fetch_configs(admin, &names).await,
        exit: Exit::SUCCESS,
    })
}

async fn fetch_by_name(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<Fetched> {
    let (all, selection) = select_topics(session, request, admin).await?;
    let names = &selection.names;

    // A missing topic does not keep the others from being shown.
    let mut exit = Exit::SUCCESS;
    if !request.if_exists {
        for name in &selection.missing {
            let failure = request.mode.missing_topic_error(admin, name, &all).await;
            if names.is_empty() && selection.missing.len() == 1 {
                return Err(failure.into());
            }
            exit = session.report(&failure.into());
        }
    }

    let describing = admin.describe_topics_by_pages_of(request.partitions_per_response, names);
    let (topics, configs) = tokio::join!(
        session.with_progress("Describing topics", describing),
        fetch_configs(admin, names)
    );

    Ok(Fetched {
        topics: topics.into_values().collect::<Result<_, _>>()?,
        configs,
        exit,
    })
}

async fn fetch_configs(
    admin: &Admin,
    names: &[String],
) -> Results<ConfigResource, Vec<ConfigEntry>> {
    let resources: Vec<ConfigResource> = names.iter().map(ConfigResource::topic).collect();
    admin.describe_configs(&resources, None, false, false).await
}

fn print_report(session: &mut Session, report: Report, request: &Request) -> anyhow::Result<Exit> {
    match session.format() {
        Format::Plain => {
            let text = description::format_plain(&report.topics, &request.filters);
            session.out.write_all(text.as_bytes())?;
        }
        Format::Table => {
            let text = description::format_table(&report.topics, session.width(), session.color());
            let text = session.complete_commands(&text);
            session.out.write_all(text.as_bytes())?;
        }
        Format::Json => print_json(session, &report.topics)?,
    }

    if let Some((first, others)) = report.omitted_configs.split_first() {
        session.out.flush()?;
        let others = match others.len() {
            0 => String::new(),
            count => format!(" (likewise for {count} more)"),
        };
        session.warn(format_args!("{first}{others}"));
    }

    if report.omits_stats && !session.quiet() {
        session.out.flush()?;
        session.warn(format_args!(
            "describe at most {} topics to see offsets, sizes and consumer groups",
            stats::MAX_TOPICS
        ));
    }
    Ok(report.exit)
}
