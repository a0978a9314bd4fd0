//! The process-wide schema validator. Only `ottla serve`, which runs one node, has one.

use std::collections::BTreeMap;
use std::sync::{LazyLock, OnceLock};

use ottla_controller::schema_validation::VALIDATION_FEATURE;
use ottla_server_common::warning_limiter::WarningLimiter;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::protocol::codec::VersionRange;
use tracing::warn;

use super::validator::{Validator, ValidatorFactory};
use crate::config::schema_validation::{REGISTRY_URL, settings, with_defaults};

type Properties = BTreeMap<String, String>;

static VALIDATOR: OnceLock<Box<dyn Validator>> = OnceLock::new();
/// The validator factory and user settings for the co-located registry (`--with schema-registry`).
static COLOCATED_SETUP: OnceLock<(ValidatorFactory, Properties)> = OnceLock::new();

/// Sets up validation before registration. A configured URL overrides a co-located registry.
pub fn init_validator(open: ValidatorFactory, properties: &Properties, has_own: bool) {
    let settings = settings(properties);
    if has_own && !settings.contains_key(REGISTRY_URL) {
        COLOCATED_SETUP.get_or_init(|| (open, settings));
    } else if let Some(validator) = try_open(open, &settings) {
        VALIDATOR.get_or_init(|| validator);
    }
}

/// Logs the same warnings as [`init_validator`] on a node without a co-located registry.
pub fn log_config_warnings(open: ValidatorFactory, properties: &Properties) {
    try_open(open, &settings(properties));
}

/// Uses the co-located registry, once it has started.
pub fn use_colocated_registry(own: &Properties) {
    let Some((open, given)) = COLOCATED_SETUP.get().filter(|_| VALIDATOR.get().is_none()) else {
        return;
    };
    let mut all = own.clone();
    // If any credentials or truststore settings were given, they replace that whole group.
    for group in [
        &[".basic.auth.", ".bearer.auth."][..],
        &[".ssl.truststore."],
    ] {
        let is_of_group = |name: &String| group.iter().any(|part| name.contains(part));
        if given.keys().any(is_of_group) {
            all.retain(|name, _| !is_of_group(name));
        }
    }
    all.extend(given.clone());
    if let Some(validator) = try_open(*open, &all) {
        VALIDATOR.get_or_init(|| validator);
    }
}

/// Creates the validator. Errors are not fatal, because Confluent configs include these settings
/// even when unused. The node then rejects enabling validation, and records that require it.
fn try_open(open: ValidatorFactory, settings: &Properties) -> Option<Box<dyn Validator>> {
    if !settings.contains_key(REGISTRY_URL) {
        if !settings.is_empty() {
            let names: Vec<&str> = settings.keys().map(String::as_str).collect();
            warn!(
                "these settings have no effect without {REGISTRY_URL}: {}",
                names.join(", ")
            );
        }
        return None;
    }
    open(&with_defaults(settings), warn_rate_limited)
        .map_err(|problem| warn!("this node cannot validate schemas: {problem}"))
        .ok()
}

/// Logs a rate-limited warning, because producers can trigger it at will.
pub fn warn_rate_limited(line: &str) {
    static WARNING_LIMITER: LazyLock<(WarningLimiter, SystemClock)> =
        LazyLock::new(Default::default);
    let (limiter, clock) = &*WARNING_LIMITER;
    match limiter.admit(clock.monotonic_ms()) {
        Some(0) => warn!("{line}"),
        Some(silenced) => {
            warn!("{line} ({silenced} earlier schema validation warnings were suppressed)")
        }
        None => {}
    }
}

/// Returns the feature to advertise if a schema registry is configured or starting.
pub(crate) fn supported_feature() -> Option<(&'static str, VersionRange)> {
    (VALIDATOR.get().is_some() || COLOCATED_SETUP.get().is_some())
        .then_some((VALIDATION_FEATURE, VersionRange::new(0, 1)))
}

/// Returns the validator, or the reason that it is unavailable.
pub fn validator() -> Result<&'static dyn Validator, &'static str> {
    match (VALIDATOR.get(), COLOCATED_SETUP.get()) {
        (Some(validator), _) => Ok(&**validator),
        (None, Some(_)) => Err("this broker's schema registry is not ready; see the broker's log"),
        (None, None) => Err(
            "this broker has no schema registry; restart it with a valid \
             confluent.schema.registry.url",
        ),
    }
}
