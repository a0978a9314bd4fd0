//! Finds the definition of a broker config under any of its names.

use super::{Definition, broker, dynamic_broker, synonyms, variables};

/// Looks up a broker config, whose name may have a listener prefix and a SASL mechanism prefix.
pub fn broker_definition(name: &str) -> Option<&'static Definition> {
    let known = |name: &str| broker().get(name).or_else(|| dynamic_broker().get(name));
    known(name).or_else(|| {
        synonyms::without_listener_prefix(name)?;
        known(synonyms::of_broker_config(name).last()?)
            .or_else(|| known(variables::strip_prefixes(name)))
    })
}
