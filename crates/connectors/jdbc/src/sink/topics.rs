//! Looks up the sink's topics, since a task sees only its own share of their records.

use std::fmt::Display;

use ottla_client_core::{Admin, ClientConfig, ClientKind};
use ottla_connect_api::{Config, ConnectError, Context, Result};
use ottla_wire::common::pattern::Pattern;

/// Returns a property that the worker defines, unless it is blank.
pub(super) fn original<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    let text = config.originals().get(key)?.trim();
    (!text.is_empty()).then_some(text)
}

pub(super) struct Subscription {
    listed: Vec<String>,
    pattern: Option<Pattern>,
}

impl Subscription {
    pub(super) fn new(config: &Config) -> Subscription {
        Subscription {
            listed: original(config, "topics")
                .into_iter()
                .flat_map(|list| list.split(','))
                .map(|topic| topic.trim().to_owned())
                .collect(),
            pattern: original(config, "topics.regex").and_then(|regex| Pattern::whole(regex).ok()),
        }
    }

    pub(super) async fn topics(&self, context: &Context) -> Result<Vec<String>> {
        let Some(pattern) = &self.pattern else {
            return Ok(self.listed.clone());
        };
        let admin = connect_admin(context).await?;
        let all = admin.list_topics().await.map_err(metadata_error)?;
        Ok(all
            .into_iter()
            .map(|listed| listed.name)
            .filter(|name| pattern.is_match(name).unwrap_or(true))
            .collect())
    }
}

fn metadata_error(error: impl Display) -> ConnectError {
    ConnectError::retriable(format!("cannot describe the sink's topics: {error}"))
}

async fn connect_admin(context: &Context) -> Result<Admin> {
    let config = ClientConfig::builder(ClientKind::Admin)
        .file(context.admin.clone())
        .build()
        .map_err(metadata_error)?;
    Admin::connect(&config).await.map_err(metadata_error)
}

pub(super) async fn has_several_partitions(topic: &str, context: &Context) -> Result<bool> {
    let admin = connect_admin(context).await?;
    let described = admin
        .describe_topics(&[topic.to_owned()])
        .await
        .into_values()
        .next();
    Ok(described
        .transpose()
        .map_err(metadata_error)?
        .is_some_and(|description| description.partitions.len() > 1))
}
