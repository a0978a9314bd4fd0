//! Creates the topics that a task writes to.
//!
//! Source: `AbstractWorkerSourceTask.maybeCreateTopic`, `DeadLetterQueueReporter.createAndSetup`.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_client_core::admin::NewTopic;
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::{Admin, ClientKind, ErrorCode};
use ottla_connect_api::Result;
use ottla_connect_core::config::{ConnectorConfig, TopicCreation};
use ottla_connect_core::storage::client_failure;

use super::run::JobContext;

pub(super) async fn connect_admin(config: &ConnectorConfig, client_id: &str) -> Result<Admin> {
    let config = config.clients().config(ClientKind::Admin, client_id)?;
    Admin::connect(&config)
        .await
        .map_err(|error| client_failure("cannot connect to the brokers", &error))
}

/// Checked before creating, as a user with Write permission may lack Create.
pub(super) async fn is_missing(admin: &Admin, name: &str) -> Result<bool> {
    match admin.cluster().topic(name, AutoCreate::Never).await {
        Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => Ok(true),
        found => found.map(|_| false).map_err(|error| {
            client_failure(format_args!("cannot look up the topic {name}"), &error)
        }),
    }
}

pub(super) async fn create(admin: &Admin, topic: NewTopic) -> Result<()> {
    let name = topic.name.clone();
    match admin.create_topics(&[topic], false).await.remove(&name) {
        Some(Err(error)) if error.is(ErrorCode::TopicAlreadyExists) => {}
        Some(Err(error)) => {
            return Err(client_failure(
                format_args!("cannot create the topic {name}"),
                &error,
            ));
        }
        _ => tracing::info!("created the topic {name}"),
    }
    Ok(())
}

/// Creates topics for a source with `topic.creation.*` settings.
pub(super) struct NewTopics {
    admin: Admin,
    creation: TopicCreation,
    known: HashSet<Arc<str>>,
}

impl NewTopics {
    pub(super) async fn open(
        run: &JobContext,
        config: &ConnectorConfig,
    ) -> Result<Option<NewTopics>> {
        let Some(creation) = config.topic_creation()? else {
            return Ok(None);
        };
        Ok(Some(NewTopics {
            admin: connect_admin(config, &run.client_id("adminclient")).await?,
            creation,
            known: HashSet::new(),
        }))
    }

    pub(super) async fn ensure(&mut self, name: &Arc<str>) -> Result<()> {
        if !self.known.contains(name) {
            if is_missing(&self.admin, name).await? {
                create(&self.admin, self.creation.new_topic(name)).await?;
            }
            self.known.insert(name.clone());
        }
        Ok(())
    }
}
