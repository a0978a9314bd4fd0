//! Raw, unvalidated string properties.

use std::collections::BTreeMap;

/// Properties by name, from `SET` or the server's config file.
pub type Properties = BTreeMap<String, String>;
