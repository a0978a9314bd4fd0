//! Auto-creates missing topics that a Metadata request names, and the coordinators' internal
//! topics. Source: `AutoTopicCreationManager`.
//!
//! Invariant: at most one controller request per topic is in flight, however many clients need it.
//!
//! Differs: Kafka answers the first request with UNKNOWN_TOPIC_OR_PARTITION while it creates the
//! topic. This broker waits briefly if the controller is healthy, which saves the client a retry.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_control_plane::config::BrokerConfig;
use ottla_server_common::request_context::RequestContext;
use ottla_server_common::tasks::{boxed, is_stopping};
use ottla_wire::common::topic_name;
use ottla_wire::protocol::acls::AclOperation::Create;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_wire::protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::access::Resource;
use crate::context::Broker;

/// Asks for the controller's default number of partitions or replicas.
const USE_DEFAULT: i16 = -1;
const MAX_LOGGED_FAILURES: usize = 1_000;

/// Each topic's last failure. Clients retry many times a second, so only a new reason is logged.
static LOGGED_FAILURES: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// Starts auto-creating the eligible topics in `names` with the broker's defaults, and waits
/// briefly for them to appear in the metadata. Returns the error for each rejected topic.
///
/// The ACLs and quota of `client` apply. It is `None` for the coordinators' internal topics.
pub async fn create_topics(
    broker: &Arc<Broker>,
    client: Option<&RequestContext>,
    names: &[&str],
) -> Vec<(String, ErrorCode)> {
    create_with_configs(broker, client, names, &[]).await
}

/// Auto-creates topics like [`create_topics`], with the given topic configs.
pub(crate) async fn create_with_configs(
    broker: &Arc<Broker>,
    client: Option<&RequestContext>,
    names: &[&str],
    configs: &[(&str, &str)],
) -> Vec<(String, ErrorCode)> {
    let access = client.map(|ctx| broker.access(ctx).with_cluster_override(Create));
    let mut creatable = Vec::new();
    let mut refused = Vec::new();
    for &name in names {
        let allowed = access.map_or(Ok(()), |access| access.check(Create, Resource::topic(name)));
        match allowed
            .and_then(|()| topic_name::validate(name).map_err(|_| ErrorCode::InvalidTopicException))
        {
            Ok(()) => creatable.push(name),
            Err(error) => refused.push((name.to_owned(), error)),
        }
    }

    // Dropping the sender signals that this creation has ended. `begin` removes the topics that
    // another request is already creating from `creatable`, but they are awaited too.
    let (completion_sender, completion) = watch::channel(());
    let completions = broker.topics_in_creation.begin(&mut creatable, &completion);

    if !creatable.is_empty() {
        let config = broker.config();
        let mut request = CreateTopicsRequest {
            topics: creatable
                .iter()
                .map(|name| creatable_topic(&config, name))
                .collect(),
            timeout_ms: config.request_timeout_ms,
            ..Default::default()
        };

        for topic in &mut request.topics {
            topic.configs.extend(
                configs
                    .iter()
                    .map(|&(name, value)| topic_config(name, value.to_owned())),
            );
        }

        let controller = client.map_or_else(
            || broker.controller.clone(),
            |ctx| broker.controller.on_behalf_of(ctx),
        );
        let quota = client.and_then(|ctx| broker.quotas.topic_creation(ctx));
        let in_creation = Arc::clone(&broker.topics_in_creation);
        let mut shutdown = broker.shutdown_signal();
        let names: Vec<String> = creatable.into_iter().map(str::to_owned).collect();

        tokio::spawn(boxed(async move {
            tokio::select! {
                biased;
                () = async { drop(shutdown.wait_for(is_stopping).await) } => {}
                response = controller.create_topics(request, quota) => log_results(response),
            }
            in_creation.end(&names);
            drop(completion_sender);
        }));
    }

    if !completions.is_empty() {
        let all_have_ended = async {
            for mut completion in completions {
                let _ = completion.changed().await;
            }
        };
        broker.controller.wait_briefly(all_have_ended).await;
    }

    refused
}

/// Logs the results of an auto-creation. A topic's failure is logged only if its text has changed.
fn log_results(response: CreateTopicsResponse) {
    let mut logged = LOGGED_FAILURES.lock();
    if logged.len() > MAX_LOGGED_FAILURES {
        logged.clear();
    }

    for result in response.topics {
        let previous = logged.remove(&result.name);
        match ErrorCode::from_code(result.error_code) {
            ErrorCode::None => info!("auto-created topic {}", result.name),
            // Another request has created the topic in the meantime.
            ErrorCode::TopicAlreadyExists => {}
            code => {
                let text = result.error_message.as_deref().unwrap_or(code.message());
                if previous.as_deref() != Some(text) {
                    warn!(
                        "topic {} could not be created: {} ({text})",
                        result.name,
                        code.name()
                    );
                }
                logged.insert(result.name, text.to_owned());
            }
        }
    }
}

/// Returns the partition count, replication factor and configs for an auto-created topic.
fn creatable_topic(config: &BrokerConfig, name: &str) -> CreatableTopic {
    let (num_partitions, replication_factor, configs) = match name {
        topic_name::CONSUMER_OFFSETS => (
            config.offsets_topic_num_partitions,
            config.offsets_topic_replication_factor,
            vec![
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "producer".to_owned()),
                (
                    "segment.bytes",
                    config.offsets_topic_segment_bytes.to_string(),
                ),
            ],
        ),
        topic_name::TRANSACTION_STATE => (
            config.transaction_state_log_num_partitions,
            config.transaction_state_log_replication_factor,
            vec![
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "uncompressed".to_owned()),
                (
                    "min.insync.replicas",
                    config.transaction_state_log_min_isr.to_string(),
                ),
                (
                    "segment.bytes",
                    config.transaction_state_log_segment_bytes.to_string(),
                ),
                ("unclean.leader.election.enable", "false".to_owned()),
            ],
        ),
        topic_name::SHARE_GROUP_STATE => {
            let setting =
                |name: &str| config.long(&format!("share.coordinator.state.topic.{name}"));
            (
                i32::try_from(setting("num.partitions")).unwrap_or(i32::MAX),
                i16::try_from(setting("replication.factor")).unwrap_or(i16::MAX),
                vec![
                    ("cleanup.policy", "delete".to_owned()),
                    ("compression.type", "producer".to_owned()),
                    ("min.insync.replicas", setting("min.isr").to_string()),
                    ("retention.ms", "-1".to_owned()),
                    ("segment.bytes", setting("segment.bytes").to_string()),
                ],
            )
        }
        // The broker's settings override the controller's defaults only if set explicitly.
        _ => {
            let is_set = |name: &str| config.originals().contains_key(name);
            let partitions = if is_set("num.partitions") {
                config.num_partitions
            } else {
                i32::from(USE_DEFAULT)
            };
            let replicas = if is_set("default.replication.factor") {
                config.default_replication_factor
            } else {
                i32::from(USE_DEFAULT)
            };
            (
                partitions,
                i16::try_from(replicas).unwrap_or(i16::MAX),
                Vec::new(),
            )
        }
    };

    let configs = configs
        .into_iter()
        .map(|(name, value)| topic_config(name, value))
        .collect();
    CreatableTopic {
        name: name.to_owned(),
        num_partitions,
        replication_factor,
        configs,
        ..Default::default()
    }
}

fn topic_config(name: &str, value: String) -> CreatableTopicConfig {
    CreatableTopicConfig {
        name: name.to_owned(),
        value: Some(value),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pairs: &[(&str, &str)]) -> BrokerConfig {
        let properties = pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect::<BTreeMap<_, _>>();
        BrokerConfig::from_properties(&properties).expect("valid")
    }

    #[test]
    fn user_topics_use_controller_defaults_unless_the_broker_overrides_them() {
        let topic = creatable_topic(&config(&[]), "t");
        assert_eq!(
            (
                topic.num_partitions,
                topic.replication_factor,
                topic.configs.len()
            ),
            (-1, -1, 0)
        );
        let topic = creatable_topic(
            &config(&[("num.partitions", "4"), ("default.replication.factor", "2")]),
            "t",
        );
        assert_eq!((topic.num_partitions, topic.replication_factor), (4, 2));
    }

    #[test]
    fn internal_topics_use_their_coordinator_configs() {
        let topic = creatable_topic(
            &config(&[("offsets.topic.num.partitions", "5")]),
            "__consumer_offsets",
        );
        assert_eq!((topic.num_partitions, topic.replication_factor), (5, 1));
        let configs: Vec<_> = topic
            .configs
            .iter()
            .map(|config| (config.name.as_str(), config.value.as_deref().unwrap_or("")))
            .collect();
        assert_eq!(
            configs,
            [
                ("cleanup.policy", "compact"),
                ("compression.type", "producer"),
                ("segment.bytes", "104857600")
            ]
        );
    }
}
