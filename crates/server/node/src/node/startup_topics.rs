//! Creates the missing topics of `ottla serve --topics`, and never changes an existing one.
//!
//! The broker calls the controller with its own identity, so it needs no client credentials. It
//! tries before opening its ports, so that health checks cannot pass early and clients cannot
//! auto-create the topics. If other required brokers are not up yet, it starts serving and keeps
//! retrying, because they may be waiting for it to become healthy.

use std::path::Path;
use std::time::Duration;

use ottla_data_plane::context::Node;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::CreateTopicsRequest;
use ottla_wire::protocol::messages::create_topics_request::CreatableTopic;
use tracing::{info, warn};

/// Reads a topics file, given `num.partitions`. Each batch fits into one request.
pub(crate) type ReadTopics = fn(&Path, i32) -> Result<Vec<Vec<CreatableTopic>>, String>;

/// How long the ports stay closed while other brokers are starting.
const PEER_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const WARNING_INTERVAL_MS: u64 = 30_000;

/// Lowers replication factors and minimum ISRs to 1, so that a production file works on a laptop.
fn fit_to_one_broker(batches: &mut [Vec<CreatableTopic>]) {
    let mut lowered = Vec::new();
    for topic in batches.iter_mut().flatten() {
        let mut is_lowered = topic.replication_factor > 1;
        // The default replication factor may be higher too.
        if topic.assignments.is_empty() {
            topic.replication_factor = 1;
        }

        for config in &mut topic.configs {
            if config.name == "min.insync.replicas" && config.value.as_deref() != Some("1") {
                config.value = Some("1".to_owned());
                is_lowered = true;
            }
        }
        if is_lowered {
            lowered.push(&topic.name);
        }
    }

    if let Some(first) = lowered.first() {
        warn!(
            "--topics: this cluster has one broker, so the replication factor and \
             min.insync.replicas are lowered to 1 for {} of the topics, such as '{first}'",
            lowered.len()
        );
    }
}

#[derive(Default)]
pub(super) struct StartupTopics {
    batches: Vec<Vec<CreatableTopic>>,
}

impl StartupTopics {
    /// `brokers` is the size of the cluster, if the command line determines it. Brokers that have
    /// registered so far prove nothing, because others may still be starting.
    pub(super) fn read(
        read: ReadTopics,
        path: Option<&Path>,
        partitions: i32,
        brokers: Option<u16>,
    ) -> anyhow::Result<StartupTopics> {
        let Some(path) = path else {
            return Ok(StartupTopics::default());
        };
        let mut batches = read(path, partitions).map_err(anyhow::Error::msg)?;
        if brokers == Some(1) {
            fit_to_one_broker(&mut batches);
        }

        if let Some(brokers) = brokers
            && let Some(topic) = batches
                .iter()
                .flatten()
                .find(|topic| i32::from(topic.replication_factor) > i32::from(brokers))
        {
            let path = path.display();
            let name = &topic.name;
            let factor = topic.replication_factor;
            anyhow::bail!(
                "{path}: topic '{name}' needs {factor} brokers, but this cluster has {brokers}; \
                 remove its replicationFactor, or use --nodes {factor}"
            );
        }
        Ok(StartupTopics { batches })
    }

    /// Takes the name and the number of partitions of each topic, for a cluster of one broker.
    pub(super) fn with_one_replica(topics: &[(&str, i32)]) -> StartupTopics {
        let batch = topics.iter().map(|&(name, num_partitions)| CreatableTopic {
            name: name.to_owned(),
            num_partitions,
            replication_factor: 1,
            ..Default::default()
        });
        StartupTopics {
            batches: vec![batch.collect()],
        }
    }

    fn all_exist(&self, node: &Node) -> bool {
        let image = node.image();
        self.batches
            .iter()
            .flatten()
            .all(|topic| image.topics.topic(&topic.name).is_some())
    }

    /// Tries once to create the topics. [`StartupTopics::finish`] retries and reports errors.
    pub(super) async fn create_before_listening(&self, node: &Node) {
        // Without this wait, the first broker of a new cluster would get all partitions.
        let config = node.config();
        let voters = if config.is_controller() {
            config.quorum_voters().count()
        } else {
            0
        };
        let replication_factors = self
            .batches
            .iter()
            .flatten()
            .filter_map(|topic| usize::try_from(topic.replication_factor).ok());
        let expected_brokers = replication_factors.fold(voters, usize::max);

        let are_peers_up = || {
            let image = node.image();
            image.cluster.brokers.len() >= expected_brokers
                && image.cluster.brokers.values().all(|broker| !broker.fenced)
        };
        let peers = async {
            while !self.all_exist(node) && !are_peers_up() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let _ = tokio::time::timeout(PEER_WAIT, peers).await;
        let _ = self.create_missing(node).await;
    }

    /// Returns when all topics are in this node's metadata, or the controller has rejected one.
    pub(super) async fn finish(&self, node: &Node) -> anyhow::Result<()> {
        let mut warn_at_ms = 0;
        while !self.all_exist(node) {
            let obstacle = self.create_missing(node).await?;
            if let Some(obstacle) = &obstacle
                && node.clock.monotonic_ms() >= warn_at_ms
            {
                warn!("--topics: still waiting to create {obstacle}");
                warn_at_ms = node.clock.monotonic_ms() + WARNING_INTERVAL_MS;
            }

            let pause = if obstacle.is_some() {
                RETRY_INTERVAL
            } else {
                POLL_INTERVAL
            };
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }

    /// Creates the missing topics. Returns the last retriable error, if any.
    async fn create_missing(&self, node: &Node) -> anyhow::Result<Option<String>> {
        let mut obstacle = None;
        for batch in &self.batches {
            let image = node.image();
            let topics: Vec<CreatableTopic> = batch
                .iter()
                .filter(|topic| image.topics.topic(&topic.name).is_none())
                .cloned()
                .collect();
            if topics.is_empty() {
                continue;
            }

            let request = CreateTopicsRequest {
                topics,
                timeout_ms: node.config().request_timeout_ms,
                ..Default::default()
            };

            for result in node.controller.create_topics(request, None).await.topics {
                let code = ErrorCode::from_code(result.error_code);
                let error = || {
                    format!(
                        "topic '{}': {}",
                        result.name,
                        result.error_message.as_deref().unwrap_or(code.message())
                    )
                };

                match code {
                    ErrorCode::None => info!("--topics: created topic {}", result.name),
                    // Another broker created the topic from the same topics file.
                    ErrorCode::TopicAlreadyExists => {}
                    _ if code.is_retriable() || code == ErrorCode::InvalidReplicationFactor => {
                        obstacle = Some(error())
                    }
                    _ => anyhow::bail!("--topics: cannot create {}", error()),
                }
            }
        }

        Ok(obstacle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_broker_does_not_use_the_default_replication_factor() {
        let mut batches = [vec![CreatableTopic {
            replication_factor: -1,
            ..Default::default()
        }]];

        fit_to_one_broker(&mut batches);
        assert_eq!(batches[0][0].replication_factor, 1);
    }
}
