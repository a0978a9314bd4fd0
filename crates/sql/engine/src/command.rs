//! A statement as it is stored in the command topic.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::property_map::Properties;

/// The version of the rules that derive names and formats from a command. Raise it when they
/// change, and keep the old rules for old commands.
pub(crate) const VERSION: u32 = 1;

/// A statement with everything needed to replay it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The command id, such as ``stream/`NAME`/create``.
    pub id: String,
    /// The `statementText` value: the statement with columns, formats and topic filled in.
    pub statement: String,
    pub(crate) version: u32,
    /// The original statement text, which is parsed on replay.
    pub(crate) text: String,
    pub(crate) overrides: Properties,
    /// The properties that affect query planning.
    pub(crate) settings: Properties,
    #[serde(default)]
    pub(crate) facts: InferredSchemas,
    /// Set if the command starts a query. Absent in commands written by earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<QueryStartParams>,
}

/// Start parameters of a persistent query. They are fixed when the statement is accepted, for every
/// server and restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryStartParams {
    /// Whether the query runs exactly-once when `processing.guarantee` is not set.
    pub is_exactly_once: bool,
    /// End offsets by topic id, for the topics that the query does not read from the beginning.
    pub ends: Option<BTreeMap<String, Vec<i64>>>,
    /// Absent if the server had no login, or is of an earlier release. Those ignore the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<QueryOwner>,
}

/// The user who created or last replaced a persistent query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryOwner {
    pub user: String,
    /// Where the statement came from, because an ACL can be limited to a host.
    pub address: IpAddr,
    /// False for a user of the server's password file.
    pub uses_cluster_acls: bool,
    /// Whether the cluster's metadata had the user. Only then does absence mean removal.
    pub is_stored_user: bool,
}

/// The registry's schemas at the time when the statement was accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InferredSchemas {
    pub(crate) key: Option<InferredSchema>,
    pub(crate) value: Option<InferredSchema>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InferredSchema {
    /// Pairs of column name and SQL type.
    pub(crate) columns: Vec<(String, String)>,
    /// The schema's full name, if the statement references the schema by id.
    pub(crate) full_name: Option<String>,
}
