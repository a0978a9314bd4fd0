//! Changes the config and the mode of a scope: a subject, a context, or "" for the top level.

use ottla_schema::compatibility::Level;
use ottla_schema::fields::Fields;
use ottla_schema::names::{self, GLOBAL_CONTEXT};

use super::compatibility;
use super::error::{ApiError, Result};
use super::plan::WritePlan;
use crate::store::Store;
use crate::store::config::{Config, Mode, REQUEST_LEVEL_KEY};
use crate::store::records::{self, Key};

pub(crate) fn wrong_mode(scope: &str, state: &str) -> ApiError {
    let subject = if scope.is_empty() { "null" } else { scope };
    let context = names::join(names::context_of(scope), "");
    ApiError::not_permitted(format!("Subject {subject} in context {context} {state}"))
}

pub(crate) fn check_writable(store: &Store, scope: &str) -> Result<()> {
    match store.mode(scope) {
        Mode::ReadOnly | Mode::ReadOnlyOverride => Err(wrong_mode(scope, "is in read-only mode")),
        _ => Ok(()),
    }
}

fn check_name(scope: &str) -> Result<()> {
    if names::is_valid(scope) {
        Ok(())
    } else {
        Err(ApiError::invalid_subject(scope))
    }
}

/// Applies `changes` to a scope's stored config, and returns the result.
pub(crate) fn update_config(
    store: &Store,
    scope: &str,
    changes: Fields<'_>,
    plan: &mut WritePlan,
) -> Result<Config> {
    if changes
        .text(REQUEST_LEVEL_KEY)
        .map_err(ApiError::bad_request)?
        .is_some_and(|name| Level::from_name(&name).is_none())
    {
        let levels = "none, backward, forward, full, backward_transitive, forward_transitive, and \
                      full_transitive";
        return Err(ApiError::new(
            42203,
            format!("Invalid compatibility level. Valid values are {levels}"),
        ));
    }

    let mut config = store.stored_config(scope).cloned().unwrap_or_default();
    config
        .update(changes, REQUEST_LEVEL_KEY)
        .map_err(ApiError::bad_request)?;
    if changes.has("compatibilityPolicy") {
        compatibility::parse_policy(config.policy.as_deref())?;
    }

    for rule_set in config
        .default_rule_set
        .iter()
        .chain(&config.override_rule_set)
    {
        rule_set.validate().map_err(ApiError::invalid_rule_set)?;
    }

    check_name(scope)?;
    check_writable(store, scope)?;
    plan.put(
        &Key::Config {
            scope: scope.to_owned(),
        },
        records::config_value(scope, &config),
    );
    Ok(config)
}

/// Deletes a scope's config and returns the previous config.
pub(crate) fn delete_config(store: &Store, scope: &str, plan: &mut WritePlan) -> Result<Config> {
    let config = store
        .own_config(scope)
        .ok_or_else(|| ApiError::subject_not_found(scope))?;
    check_writable(store, scope)?;
    plan.remove(
        store,
        &Key::Config {
            scope: scope.to_owned(),
        },
    );
    Ok(config)
}

/// Sets the scope's mode to `name`, or removes it if that is `None`.
pub(crate) fn set_mode(
    store: &Store,
    scope: &str,
    name: Option<&str>,
    force: bool,
    plan: &mut WritePlan,
) -> Result<()> {
    check_name(scope)?;
    let mode = name
        .map(|name| Mode::from_name(name).ok_or_else(invalid_mode))
        .transpose()?;
    if mode == Some(Mode::Forward) && names::split(scope) != (GLOBAL_CONTEXT, "") {
        return Err(ApiError::new(
            42204,
            "Forward mode only supported on global level",
        ));
    }

    check_mutability(store)?;
    // Confluent's registry also removes the soft-deleted versions here, which old records need.
    let starts_import = mode == Some(Mode::Import) && store.mode(scope) != Mode::Import;
    if starts_import && !force && store.versions_in(scope).any(|version| !version.deleted) {
        return Err(ApiError::not_permitted(
            "Cannot import since found existing subjects",
        ));
    }

    let key = Key::Mode {
        scope: scope.to_owned(),
    };
    match mode {
        Some(mode) => plan.put(&key, records::mode_value(scope, mode)),
        None => plan.remove(store, &key),
    }

    Ok(())
}

pub(crate) fn invalid_mode() -> ApiError {
    ApiError::new(
        42204,
        "Invalid mode. Valid values are READWRITE, READONLY, IMPORT and FORWARD.",
    )
}

/// Returns the previous mode. With `recursive`, also removes the modes of a context's subjects.
pub(crate) fn delete_mode(
    store: &Store,
    scope: &str,
    recursive: bool,
    plan: &mut WritePlan,
) -> Result<Option<Mode>> {
    let mode = store.own_mode(scope);
    if mode.is_none() && !recursive {
        return Err(ApiError::subject_not_found(scope));
    }

    check_mutability(store)?;
    if let ((context, ""), true) = (names::split(scope), recursive) {
        for subject in store
            .scopes_with_mode()
            .filter(|other| *other != scope && names::context_of(other) == context)
        {
            plan.remove(
                store,
                &Key::Mode {
                    scope: subject.to_owned(),
                },
            );
        }
    }

    plan.remove(
        store,
        &Key::Mode {
            scope: scope.to_owned(),
        },
    );
    Ok(mode)
}

fn check_mutability(store: &Store) -> Result<()> {
    if store.settings().mode_mutability {
        Ok(())
    } else {
        Err(ApiError::not_permitted("Mode changes are not allowed"))
    }
}
