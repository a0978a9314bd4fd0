//! A statement as it is stored in the command topic.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::property_map::Properties;

/// The version of the rules that derive names and formats from a command. Raise it when they
/// change, and keep the old rules for old commands.
pub(crate) const VERSION: u32 = 1;

/// A statement with everything needed to replay it.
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
    pub(crate) overrides: Properties,
    /// The value of each property that shapes a plan.
    pub(crate) settings: Properties,
    #[serde(default)]
    pub(crate) facts: InferredSchemas,
    /// The server adds it to a command that starts a query. Earlier releases did not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<QueryStartParams>,
}

/// Start parameters of a persistent query. They are fixed when the statement is accepted, for every
/// server and restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryStartParams {
    /// The guarantee of the query, unless `processing.guarantee` is set.
    pub is_exactly_once: bool,
    /// End offsets by topic id, for the topics that the query does not read from the beginning.
    pub ends: Option<BTreeMap<String, Vec<i64>>>,
}

/// The registry's schemas at the time when the statement was accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InferredSchemas {
    pub(crate) key: Option<InferredSchema>,
    pub(crate) value: Option<InferredSchema>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InferredSchema {
    /// Names, and types as SQL.
    pub(crate) columns: Vec<(String, String)>,
    /// The name of a schema that the statement gives by its id.
    pub(crate) full_name: Option<String>,
}
