//! Deletes versions, subjects and contexts. A soft delete hides a version and leaves its id
//! readable. Only a soft-deleted version can be deleted permanently.

use ottla_schema::names;

use super::error::{ApiError, Result};
use super::plan::WritePlan;
use super::{lookup, scopes};
use crate::store::Store;
use crate::store::records::{self, Key};
use crate::store::version::Version;

/// Deletes a version and returns its version number.
pub(crate) fn version(
    store: &Store,
    subject: &str,
    number: i32,
    permanent: bool,
    plan: &mut WritePlan,
) -> Result<i32> {
    let version = store.version(subject, number, true);
    let version = version.ok_or_else(|| {
        lookup::not_found_error(store, subject, true, ApiError::version_not_found(number))
    })?;
    let name = format!("Subject '{subject}' Version {}", version.number);

    if version.deleted && !permanent {
        return Err(ApiError::new(
            40406,
            format!("{name} was soft deleted.Set permanent=true to delete permanently"),
        ));
    }

    scopes::check_writable(store, subject)?;
    if store
        .referrers(version)
        .any(|referrer| permanent || !referrer.deleted)
    {
        return Err(ApiError::referenced(version));
    }

    if !permanent {
        plan.put_version(
            store,
            &Version {
                deleted: true,
                ..Version::clone(version)
            },
        );
    } else if version.deleted {
        plan.remove_version(store, version);
        if store.versions(subject).nth(1).is_none() {
            remove_config_and_mode(store, subject, plan);
        }
    } else {
        return Err(ApiError::new(
            40407,
            format!("{name} was not deleted first before being permanently deleted"),
        ));
    }

    Ok(version.number)
}

/// Deletes a subject and returns the deleted version numbers.
pub(crate) fn subject(
    store: &Store,
    subject: &str,
    permanent: bool,
    plan: &mut WritePlan,
) -> Result<Vec<i32>> {
    let highest = store
        .versions(subject)
        .next_back()
        .ok_or_else(|| ApiError::subject_not_found(subject))?;

    let versions: Vec<_> = store
        .versions(subject)
        .filter(|version| permanent || !version.deleted)
        .collect();
    if versions.is_empty() {
        return Err(ApiError::new(
            40404,
            format!(
                "Subject '{subject}' was soft deleted.Set permanent=true to delete permanently"
            ),
        ));
    }

    scopes::check_writable(store, subject)?;
    for version in &versions {
        if store
            .referrers(version)
            .any(|referrer| *referrer.subject != *subject && (permanent || !referrer.deleted))
        {
            return Err(ApiError::referenced(version));
        }

        if permanent && !version.deleted {
            return Err(ApiError::new(
                40405,
                format!(
                    "Subject '{subject}' was not deleted first before being permanently deleted"
                ),
            ));
        }
    }

    if permanent {
        // Delete the newest version first, because it may reference earlier versions.
        versions
            .iter()
            .rev()
            .for_each(|version| plan.remove_version(store, version));
        remove_config_and_mode(store, subject, plan);
    } else {
        // Compaction keeps only the last DELETE_SUBJECT record, so it must cover earlier deletes
        // too.
        plan.put(
            &Key::DeleteSubject {
                subject: subject.to_owned(),
            },
            records::delete_subject_value(subject, highest.number),
        );
    }

    Ok(versions.iter().map(|version| version.number).collect())
}

fn remove_config_and_mode(store: &Store, subject: &str, plan: &mut WritePlan) {
    // Keep the config and mode of an empty subject name: they apply to the whole context.
    if names::split(subject).1.is_empty() {
        return;
    }
    if store.own_mode(subject).is_some() {
        plan.remove(
            store,
            &Key::Mode {
                scope: subject.to_owned(),
            },
        );
    }
    if store.stored_config(subject).is_some() {
        plan.remove(
            store,
            &Key::Config {
                scope: subject.to_owned(),
            },
        );
    }
}

/// Deletes a context. `scope` has the form `:.staging:`.
pub(crate) fn context(store: &Store, scope: &str, plan: &mut WritePlan) -> Result<()> {
    if store.versions_in(scope).next().is_some() {
        return Err(ApiError::new(
            42211,
            format!("The specified context '{scope}' is not empty."),
        ));
    }
    plan.remove(
        store,
        &Key::Context {
            context: names::context_of(scope).to_owned(),
        },
    );
    Ok(())
}
