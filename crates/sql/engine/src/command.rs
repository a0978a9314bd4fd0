//! What the command topic keeps of a statement.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::property_map::Properties;

/// The rules by which this release turns a command into names and bytes. A release that changes
/// them raises this number, and keeps the old rules for the commands that have the old one.
pub(crate) const VERSION: u32 = 1;

/// All that a replay needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// Such as ``stream/`NAME`/create``.
    pub id: String,
    /// The statement with the columns, formats and topic that were filled in, as `statementText`
    /// shows it.
    pub statement: String,
    pub(crate) version: u32,
    /// The statement as it was given, which is what a replay reads.
    pub(crate) text: String,
    /// What the session had set.
    pub(crate) overrides: Properties,
    /// The value of each property that shapes a plan.
    pub(crate) settings: Properties,
    #[serde(default)]
    pub(crate) facts: Facts,
    /// The server adds it to a command that starts a query. Earlier releases did not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<Start>,
}

/// What a server has found out for a persistent query when it took the statement. Every server and
/// every restart goes by it, whatever the cluster would say by then.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// The guarantee of the query, unless `processing.guarantee` is set.
    pub is_exactly_once: bool,
    /// The end of each partition of the topics that it does not read from their beginning, by the
    /// id of the topic.
    pub ends: Option<BTreeMap<String, Vec<i64>>>,
}

/// What the registry said when the statement was taken. It may say something else later.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Facts {
    pub(crate) key: Option<SchemaFacts>,
    pub(crate) value: Option<SchemaFacts>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SchemaFacts {
    /// Names, and types as SQL.
    pub(crate) columns: Vec<(String, String)>,
    /// The name of a schema that the statement gives by its id.
    pub(crate) full_name: Option<String>,
}
