//! The checks of a node's startup that the tools can run. The node implements them.

use std::collections::BTreeMap;
use std::sync::OnceLock;

/// Parses a node's properties, and returns its warnings.
pub type ConfigCheck = fn(&BTreeMap<String, String>) -> Result<Vec<String>, String>;

/// The tools do not depend on the node, so an executable that has both sets this.
pub static CONFIG_CHECK: OnceLock<ConfigCheck> = OnceLock::new();

/// The result of a dry run of a node's startup, which `ottla check` prints.
#[derive(Debug, Default)]
pub struct StartCheck {
    /// `None` if the properties are invalid.
    pub node_id: Option<i32>,
    /// Whether a process has locked the node's directories.
    pub is_running: bool,
    pub findings: Vec<StartFinding>,
}

#[derive(Debug)]
pub struct StartFinding {
    /// `settings`, `directories`, `metadata` or `listeners`.
    pub area: &'static str,
    /// True for an error that prevents startup, false for a warning.
    pub is_problem: bool,
    /// One line with the cause and the suggested fix.
    pub message: String,
}
