//! What the command topic keeps of a statement.

use serde::{Deserialize, Serialize};

use crate::properties::Properties;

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
