//! Decides whether a statement goes to an auto-detected server or directly to the topics.
//!
//! A statement goes to the server if it references a server source, or if that is unclear.

use ottla_java::json::Json;
use ottla_sql_language::Name;

use crate::stand_in::{self, items, text};
use crate::statement::{is_ad_hoc, sources_in};
use crate::topics::Topics;

/// The cluster id, streams and tables reported by a SQL server.
pub struct ServerCatalog {
    cluster_id: String,
    descriptions: Vec<Json<'static>>,
}

impl ServerCatalog {
    pub const STATEMENTS: &str = "DESCRIBE STREAMS; DESCRIBE TABLES;";

    /// Parses the server's responses to `/info` and [`ServerCatalog::STATEMENTS`].
    pub fn new<'a>(info: impl Into<Json<'a>>, described: impl Into<Json<'a>>) -> ServerCatalog {
        let (info, described) = (info.into(), described.into());
        let descriptions =
            items(&described).iter().flat_map(|entity| items(&entity["sourceDescriptions"])).cloned().map(Json::into_owned).collect();
        ServerCatalog { cluster_id: text(&info["KsqlServerInfo"]["kafkaClusterId"]), descriptions }
    }

    /// Whether the statement has sources, all unknown to the server. This is a precondition of
    /// [`ServerCatalog::should_run_directly`] that needs no broker connection.
    pub fn knows_no_source_of(&self, statement: &str) -> bool {
        let is_known = |name: &Name| self.descriptions.iter().any(|known| text(&known["name"]).eq_ignore_ascii_case(name));
        sources_in(statement).is_some_and(|names| !names.is_empty() && !names.iter().any(is_known))
    }

    /// Whether a statement names only topics, and so runs directly as it would without a server.
    pub async fn should_run_directly(&self, topics: &Topics, statement: &str) -> bool {
        self.knows_no_source_of(statement) && self.has_sources(topics, &sources_in(statement).unwrap_or_default()).await
    }

    /// Declares the server's sources locally. Returns whether the query can then run directly.
    pub async fn stand_in(&self, topics: &mut Topics, statement: &str) -> bool {
        let Some(names) = sources_in(statement).filter(|_| is_ad_hoc(statement)) else { return false };
        stand_in::declare(topics, &names, &self.descriptions).await && self.has_sources(topics, &names).await
    }

    /// Whether `topics` is on the server's cluster, and every name is a source or a topic.
    async fn has_sources(&self, topics: &Topics, names: &[Name]) -> bool {
        let (Ok(cluster), Ok(all)) = (topics.admin().describe_cluster(false).await, topics.names().await) else { return false };
        let is_there = |name: &Name| topics.engine().source(name).is_some() || all.iter().any(|topic| Topics::matches_topic(name, topic));
        cluster.cluster_id.as_deref() == Some(&self.cluster_id) && names.iter().all(is_there)
    }
}
