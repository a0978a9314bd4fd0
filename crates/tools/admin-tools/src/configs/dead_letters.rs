//! Warns when a share group's dead-letter queue cannot accept records. The brokers accept the name,
//! and only log the problem when the first record is rejected.

use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ConfigEntry, ConfigResource, ConfigResourceType};
use ottla_wire::protocol::error_code::ErrorCode;

use super::changes::Changes;

const DLQ_TOPIC_CONFIG: &str = "errors.deadletterqueue.topic.name";
const DLQ_PREFIX_CONFIG: &str = "errors.deadletterqueue.topic.name.prefix";
const AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";
const GROUP_ENABLE: &str = "errors.deadletterqueue.group.enable";

pub(super) async fn warn_if_dlq_unusable(session: &mut Session, admin: &Admin, changes: &Changes) {
    if let Some(queue) = changes
        .set
        .get(DLQ_TOPIC_CONFIG)
        .filter(|queue| !queue.is_empty())
        && let Some(problem) = unusable_reason(admin, queue).await
    {
        session.warn(format_args!(
            "topic '{queue}' cannot take dead letters, because {problem}"
        ));
    }
}

/// Returns why the queue is unusable, based only on the configs that the user may read.
async fn unusable_reason(admin: &Admin, queue: &str) -> Option<String> {
    let id = admin
        .describe_cluster(false)
        .await
        .ok()?
        .brokers
        .first()?
        .id;

    let broker = describe(
        admin,
        ConfigResource::new(ConfigResourceType::Broker, id.to_string()),
    )
    .await?
    .unwrap_or_default();

    if let Some(prefix) =
        value(&broker, DLQ_PREFIX_CONFIG).filter(|prefix| !queue.starts_with(*prefix))
    {
        return Some(format!(
            "its name must begin with '{prefix}' ({DLQ_PREFIX_CONFIG})"
        ));
    }

    match describe(admin, ConfigResource::topic(queue)).await? {
        Ok(topic) => (value(&topic, GROUP_ENABLE)? == "false")
            .then(|| format!("it lacks {GROUP_ENABLE}=true")),
        Err(error) => (error.is(ErrorCode::UnknownTopicOrPartition)
            && value(&broker, AUTO_CREATE)? == "false")
            .then(|| format!("it does not exist; create it with {GROUP_ENABLE}=true")),
    }
}

async fn describe(
    admin: &Admin,
    resource: ConfigResource,
) -> Option<Result<Vec<ConfigEntry>, ClientError>> {
    admin
        .describe_configs(std::slice::from_ref(&resource), None, false, false)
        .await
        .remove(&resource)
}

fn value<'a>(entries: &'a [ConfigEntry], name: &str) -> Option<&'a str> {
    entries
        .iter()
        .find(|entry| entry.name == name)?
        .value
        .as_deref()
}
