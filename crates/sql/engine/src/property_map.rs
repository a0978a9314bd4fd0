//! Properties as plain text, before they are checked or given a meaning.

use std::collections::BTreeMap;

/// Properties by name, as `SET` or a server's file gives them.
pub type Properties = BTreeMap<String, String>;
