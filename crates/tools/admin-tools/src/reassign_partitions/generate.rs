//! Runs `--generate`, and creates plans from flags.
//!
//! Source: `ReassignPartitionsCommand.generateAssignment`, `calculateAssignment`,
//! `getBrokerMetadata`.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, print_json};
use ottla_cli::select::{self, Candidate, NameMatching};
use ottla_cli::session::Session;
use ottla_cli::{java_exception, java_json};
use ottla_client_core::admin::Admin;
use ottla_operations::brokers::RegisteredBrokers;
use ottla_operations::reassignment::{format_ids, guard};
use ottla_operations::topics::partitions::Partitions;
use ottla_wire::common::placement::{UsableBroker, place};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use serde_json::json;

use super::execute::{fetch_assignment, log_dirs};
use super::options::Action;
use super::plan::{self, LogDirs, Plan, read_brokers, read_topics};
use crate::moves::disks::Disks;
use crate::moves::spread::{PlacementGoal, spread};
use crate::moves::summary::Summary;
use crate::moves::{Assignment, check_brokers_listed};
use crate::topics::candidates;

/// The partitions to move, and their possible destinations.
#[derive(Clone, Debug, Default)]
pub(super) struct Request {
    /// Names or patterns, each with the selected partitions. An empty list means all topics.
    topics: Vec<(String, Partitions)>,
    /// Whether the topics come from a file, which contains only names and no patterns.
    is_by_file: bool,
    /// The destination brokers. Empty means all brokers.
    to: Vec<i32>,
    removed: Vec<i32>,
    replication_factor: Option<usize>,
    ignores_racks: bool,
}

impl Request {
    pub(super) fn read(
        session: &Session,
        options: &Options,
        action: Action,
    ) -> anyhow::Result<Request> {
        let is_compat = session.compat();
        let mut request = Request {
            ignores_racks: options.has("disable-rack-aware"),
            ..Request::default()
        };

        if let (Some(path), Action::Generate) = (options.value("topics-to-move-json-file")?, action)
        {
            request.to = read_brokers(
                "broker-list",
                options.value("broker-list")?.unwrap_or_default(),
                is_compat,
            )?;
            request.topics = read_topics(path, is_compat, session.encoding())?
                .into_iter()
                .map(|topic| (topic, Partitions::all()))
                .collect();
            request.is_by_file = true;
            return Ok(request);
        }

        for argument in options.values("topic") {
            let (topic, partitions) = match argument.split_once(':') {
                None => (argument, Partitions::all()),
                Some((topic, numbers)) => {
                    let wrong = || {
                        Usage(format!(
                            "'{argument}' is not TOPIC or TOPIC:PARTITION,..., as in orders:0,1"
                        ))
                    };
                    (topic, Partitions::parse(numbers).ok_or_else(wrong)?)
                }
            };
            request.topics.push((topic.to_owned(), partitions));
        }

        if let Some(text) = options.value("to-brokers")? {
            request.to = read_brokers("to-brokers", text, is_compat)?;
        }

        for text in options.values("remove-broker") {
            request
                .removed
                .extend(read_brokers("remove-broker", text, is_compat)?);
        }

        request.replication_factor = options.parsed("replication-factor")?;
        Ok(request)
    }

    /// Returns the current replicas of the selected partitions, and those of all other partitions.
    async fn partitions(
        &self,
        session: &Session,
        admin: &Admin,
    ) -> anyhow::Result<(Assignment, Assignment)> {
        let all = candidates(session, admin)
            .await
            .map_err(java_exception::wrap_future_error)?;

        let metadata = admin.cluster().metadata();
        let of_topic = |name: &str| {
            let partitions = metadata
                .topic(name)
                .map(|topic| topic.partitions.clone())
                .unwrap_or_default();
            partitions
                .into_iter()
                .map(|info| (TopicPartition::new(name, info.partition), info.replicas))
                .collect::<BTreeMap<_, _>>()
        };

        let everything: Assignment = all
            .iter()
            .flat_map(|topic| of_topic(&topic.name))
            .collect::<BTreeMap<_, _>>();

        let mut chosen = Assignment::new();
        for (topic, partitions) in &self.topics {
            // A file holds names, not patterns, so an entry may match only itself.
            let exact = [Candidate {
                name: topic.clone(),
                internal: false,
            }];
            let known: &[Candidate] = if self.is_by_file { &exact } else { &all };
            let selection = select::select_by(
                known,
                std::slice::from_ref(topic),
                false,
                NameMatching::AreNeverPatterns,
            )?;

            if !selection.missing.is_empty()
                || selection
                    .names
                    .iter()
                    .any(|name| metadata.topic(name).is_none())
            {
                return Err(select::unlisted_topic_error(admin, topic, &all, false)
                    .await
                    .into());
            }

            for name in selection.names {
                let found = of_topic(&name);
                if let Some(missing) = partitions.first_missing(found.len() as i32) {
                    let failure =
                        Failure::new(format!("topic '{name}' has no partition {missing}"));
                    return Err(failure
                        .advise(format!("the last partition is {}", found.len() - 1))
                        .into());
                }
                chosen.extend(
                    found
                        .into_iter()
                        .filter(|(partition, _)| partitions.contains(partition.partition)),
                );
            }
        }

        if self.topics.is_empty() && !self.is_by_file {
            chosen = everything.clone();
        }

        // To empty a broker, only the partitions with a replica on it need to move.
        if self.to.is_empty() && self.replication_factor.is_none() && !self.removed.is_empty() {
            chosen
                .retain(|_, replicas| replicas.iter().any(|broker| self.removed.contains(broker)));
        }

        let others = everything
            .into_iter()
            .filter(|(partition, _)| !chosen.contains_key(partition))
            .collect();
        Ok((chosen, others))
    }

    /// Returns the current assignment, the proposed one, and the disk usage used for planning.
    pub(super) async fn proposal(
        &self,
        session: &mut Session,
        admin: &Admin,
    ) -> anyhow::Result<(Assignment, Assignment, Disks)> {
        let registered = RegisteredBrokers::fetch(admin).await?;
        for id in &self.to {
            registered
                .check(*id)
                .map_err(|failure| match registered.is_down(*id) {
                    true => failure
                        .advise("start it, or remove it from the list to move its replicas away"),
                    false => failure,
                })?;
        }

        let disks = Disks::read(session, admin, &registered).await;
        let is_chosen =
            |id: i32| (self.to.is_empty() || self.to.contains(&id)) && !self.removed.contains(&id);
        let brokers = disks.chosen(&is_chosen, self.ignores_racks)?;
        for id in &self.to {
            if let Some(obstacle) = brokers.get(id).and_then(|broker| broker.state.obstacle()) {
                session.warn(format_args!(
                    "broker {id} {obstacle}; it gets no new replicas"
                ));
            }
        }

        let (current, others) = self.partitions(session, admin).await?;
        if current.is_empty() && !self.removed.is_empty() {
            return Err(Failure::new(format!(
                "there is nothing to move away from broker {}",
                format_ids(&self.removed)
            ))
            .into());
        }

        if self.to.is_empty() {
            let mut placements = guard::placements(admin).await?;
            placements.retain(|placement| current.contains_key(&placement.partition));
            check_brokers_listed(&registered, &placements, &self.removed)?;
        }

        // With explicit destinations, spread the selected partitions evenly and ignore other load.
        let is_even = !self.to.is_empty();
        let others = if is_even { Assignment::new() } else { others };
        let goal = PlacementGoal {
            replication_factor: self.replication_factor,
            is_even,
        };
        let proposed = spread(&current, &others, &disks.sizes, &brokers, goal)?;
        Ok((current, proposed, disks))
    }

    /// Returns a plan of the selected partitions' current replicas, or their targets if moving.
    pub(super) async fn current_plan(
        &self,
        session: &Session,
        admin: &Admin,
    ) -> anyhow::Result<Plan> {
        let (mut partitions, _) = self.partitions(session, admin).await?;
        for (partition, moving) in admin.list_partition_reassignments(None).await? {
            if let Some(replicas) = partitions.get_mut(&partition) {
                *replicas = moving
                    .replicas
                    .into_iter()
                    .filter(|broker| !moving.removing_replicas.contains(broker))
                    .collect();
            }
        }
        Ok(Plan::from_assignment(partitions))
    }

    /// Chooses new replicas for all partitions at random, as Kafka's tool does.
    async fn random_proposal(
        &self,
        session: &Session,
        admin: &Admin,
    ) -> anyhow::Result<(Assignment, LogDirs, Assignment)> {
        let topics: Vec<String> = self.topics.iter().map(|(topic, _)| topic.clone()).collect();
        let current = fetch_assignment(session, admin, &topics).await?;
        let log_dirs = log_dirs(admin, &current).await?;
        let cluster = admin
            .describe_cluster(false)
            .await
            .map_err(java_exception::wrap_future_error)?;
        let chosen = cluster
            .brokers
            .into_iter()
            .filter(|broker| self.to.contains(&broker.id));
        let brokers: Vec<UsableBroker> = chosen
            .map(|broker| UsableBroker {
                id: broker.id,
                rack: broker.rack.filter(|_| !self.ignores_racks),
                fenced: false,
            })
            .collect();

        let without_rack = brokers
            .iter()
            .filter(|broker| broker.rack.is_none())
            .count();
        if !self.ignores_racks && without_rack != 0 && without_rack != brokers.len() {
            let text = "Not all brokers have rack information. Add --disable-rack-aware in command \
                        line to make replica assignment without rack information.";
            return Err(Failure::new(text).into());
        }

        let mut random = Random::from_entropy();
        let mut proposed = Assignment::new();
        for topic in &topics {
            let of_topic: Vec<&Vec<i32>> = current
                .iter()
                .filter(|(partition, _)| partition.topic == *topic)
                .map(|(_, replicas)| replicas)
                .collect();
            let factor = of_topic.first().map_or(0, |replicas| replicas.len() as i16);
            let placed = place(brokers.iter().cloned(), of_topic.len(), factor, &mut random)
                .map_err(Failure::new)?;
            proposed.extend(
                placed.into_iter().enumerate().map(|(at, replicas)| {
                    (TopicPartition::new(topic.clone(), at as i32), replicas)
                }),
            );
        }

        Ok((current, log_dirs, proposed))
    }
}

/// Prints the current assignment and a proposed one. In compatibility mode the proposal is random.
pub(super) async fn run(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
) -> anyhow::Result<Exit> {
    let (current, log_dirs, proposed) = if session.compat() {
        request.random_proposal(session, admin).await?
    } else {
        let (current, proposed, disks) = request.proposal(session, admin).await?;
        let summary = Summary::new(&current, &proposed, &disks, None);
        summary.announce(session)?;
        summary.warn(session, &disks);
        let log_dirs = log_dirs(admin, &current).await?;
        (current, log_dirs, proposed)
    };

    let current = plan::plan_json(&current, &log_dirs);
    let proposed = plan::plan_json(&proposed, &LogDirs::new());
    if session.format() == Format::Json {
        print_json(session, &json!({"current": current, "proposed": proposed}))?;
        return Ok(Exit::SUCCESS);
    }

    writeln!(
        session.out,
        "Current partition replica assignment\n{}\n",
        java_json::text(&current)
    )?;
    writeln!(
        session.out,
        "Proposed partition reassignment configuration\n{}",
        java_json::text(&proposed)
    )?;
    Ok(Exit::SUCCESS)
}
