//! Handlers for read-only requests. Each returns the response body.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_schema::fields::{Fields, object_without_empty};
use ottla_schema::identity::Guid;
use ottla_schema::names;
use serde_json::{Value, json};

use super::call::ApiRequest;
use super::{authorization, bodies};
use crate::rules::error::{ApiError, INVALID_SCHEMA, Result};
use crate::rules::parser::{ParsePurpose, Schemas};
use crate::rules::{compatibility, lookup};
use crate::store::Store;
use crate::store::config::STORED_LEVEL_KEY;
use crate::store::version::{SchemaContent, Version};

fn to_json_array<T: Into<Value>>(entries: impl Iterator<Item = T>) -> Result<String> {
    Ok(entries.collect::<Value>().to_string())
}

/// Returns a filter on an entry's deleted flag, from the `deleted` and `deletedOnly` parameters.
fn deleted_filter(call: &ApiRequest) -> impl Fn(bool) -> bool {
    let with_deleted = call.flag("deleted");
    let only_deleted = call.flag("deletedOnly");
    move |deleted| {
        if only_deleted {
            deleted
        } else {
            with_deleted || !deleted
        }
    }
}

fn render_version(schemas: Schemas<'_>, call: &ApiRequest, version: &Version) -> Result<String> {
    Ok(bodies::serialize(&bodies::version(
        version,
        &bodies::format_content(schemas, call, version)?,
        &[],
    )))
}

pub(super) fn subjects(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    // The prefix `:*:` matches all contexts.
    let prefix = call.qualify(call.text("subjectPrefix").unwrap_or(if call.has_context() {
        ""
    } else {
        ":*:"
    }));
    let is_listed = deleted_filter(call);
    let store = schemas.read();
    // A subject counts as deleted if all its versions are.
    let subjects = store
        .subjects(&prefix)
        .filter(|(_, versions)| is_listed(versions.values().rev().all(|version| version.deleted)));
    let mut subjects: Vec<&str> = subjects.map(|(subject, _)| &**subject).collect();
    subjects.retain(|subject| authorization::can_see_subject(&store, call, subject));
    subjects.sort();
    to_json_array(call.page(subjects, store.settings().subject_search)?)
}

pub(super) fn versions(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let store = schemas.read();
    let subject = call.subject(&store);
    let with_deleted = call.flag("deleted") || call.flag("deletedOnly");
    if !store
        .versions(&subject)
        .any(|version| with_deleted || !version.deleted)
    {
        return Err(ApiError::subject_not_found(&subject));
    }

    let is_listed = deleted_filter(call);
    let as_negative = call.flag("deletedAsNegative");
    let versions = store
        .versions(&subject)
        .filter(|version| as_negative || is_listed(version.deleted));
    let numbers = versions.map(|version| {
        if as_negative && version.deleted {
            version.number.wrapping_neg()
        } else {
            version.number
        }
    });
    to_json_array(call.page(numbers, store.settings().subject_version_search)?)
}

pub(super) fn requested_version(
    store: &Store,
    call: &ApiRequest,
    with_deleted: bool,
) -> Result<Arc<Version>> {
    let version = lookup::by_number(store, &call.subject(store), call.version()?, with_deleted)?;
    authorization::require_version(store, call, &version).map(|()| version)
}

pub(super) fn version(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let version = requested_version(&schemas.read(), call, call.flag("deleted"))?;
    let body = bodies::version(
        &version,
        &bodies::format_content(schemas, call, &version)?,
        &[],
    );
    Ok(bodies::serialize(&bodies::add_matching_tags(
        schemas, call, &version, body,
    )?))
}

pub(super) fn version_text(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let version = requested_version(&schemas.read(), call, call.flag("deleted"))?;
    Ok(bodies::format_content(schemas, call, &version)?
        .text
        .to_string())
}

pub(super) fn referenced_by(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let store = schemas.read();
    let version = requested_version(&store, call, true)?;
    let with_deleted = call.flag("deleted");
    let referrers = store.referrers(&version).filter(|referrer| {
        (with_deleted || !referrer.deleted)
            && authorization::can_see_version(&store, call, referrer)
    });
    let ids: BTreeSet<_> = referrers
        .map(|referrer| (names::context_of(&referrer.subject), referrer.id))
        .collect();
    to_json_array(
        call.page(ids, store.settings().schema_search)?
            .map(|(_, id)| id),
    )
}

pub(super) fn latest_with_metadata(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let store = schemas.read();
    let subject = call.subject(&store);
    let with_deleted = call.flag("deleted");
    let wanted: BTreeMap<_, _> = call.texts("key").zip(call.texts("value")).collect();
    let fits = |content: &SchemaContent| {
        content.metadata.is_some()
            && wanted
                .iter()
                .all(|(key, value)| content.property(key) == Some(value))
    };
    let version = store
        .versions(&subject)
        .rfind(|version| (with_deleted || !version.deleted) && fits(&version.content))
        .cloned();
    let version = version.ok_or_else(|| {
        lookup::not_found_error(&store, &subject, with_deleted, ApiError::schema_not_found())
    })?;
    authorization::require_version(&store, call, &version)?;
    drop(store);
    render_version(schemas, call, &version)
}

fn requested_content(call: &ApiRequest) -> Result<SchemaContent> {
    Fields::from_value(&call.json()?, "the body")
        .and_then(SchemaContent::from_json)
        .map_err(ApiError::bad_request)
}

/// Finds the version whose stored text equals the request's, without parsing.
pub(super) fn find_identical_version(
    store: &Store,
    call: &ApiRequest,
    subject: &str,
    content: &SchemaContent,
) -> Option<Version> {
    let normalizes = call.flag("normalize") || store.config(subject).normalize == Some(true);
    if normalizes || call.format().is_some() {
        None
    } else {
        lookup::find_identical(store, subject, content, false)
    }
}

/// Handles a schema lookup without parsing, if possible.
pub(super) fn look_up_fast_path(store: &Store, call: &ApiRequest) -> Option<String> {
    let version = find_identical_version(
        store,
        call,
        &call.subject(store),
        &requested_content(call).ok()?,
    )?;
    Some(bodies::serialize(&bodies::version(
        &version,
        &version.content,
        &[],
    )))
}

pub(super) fn look_up(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let subject = call.subject(&schemas.read());
    render_version(
        schemas,
        call,
        &lookup::by_schema(
            schemas,
            &subject,
            &requested_content(call)?,
            call.flag("normalize"),
            call.flag("deleted"),
        )?,
    )
}

/// Checks a schema against the version in the path, or else against the subject's live versions.
pub(super) fn compatibility(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let content = requested_content(call)?;
    let store = schemas.read();
    let subject = call.subject(&store);
    let earlier: Vec<_> = match (!call.segment(4).is_empty())
        .then(|| call.version())
        .transpose()?
    {
        None => store
            .versions(&subject)
            .filter(|version| !version.deleted)
            .cloned()
            .collect(),
        // -1 is the latest version. A subject without one is not an error.
        Some(-1) => store
            .version(&subject, -1, false)
            .cloned()
            .into_iter()
            .collect(),
        Some(number) => vec![
            store
                .version(&subject, number, false)
                .ok_or_else(|| ApiError::version_not_found(number))?
                .clone(),
        ],
    };

    drop(store);
    let parsed = schemas.canonicalize(
        &subject,
        &content,
        ParsePurpose::Register,
        call.flag("normalize"),
    );
    let reasons = match parsed.and_then(|parsed| {
        compatibility::find_incompatibilities(schemas, &subject, &parsed, &earlier)
    }) {
        Err(error) if error.code == INVALID_SCHEMA && call.flag("verbose") => vec![error.message],
        reasons => reasons?,
    };
    let mut body = json!({"is_compatible": reasons.is_empty()});
    if call.flag("verbose") {
        body["messages"] = reasons.into();
    }

    Ok(body.to_string())
}

/// Returns whether the first scope searched has the id or GUID, so that no catch-up is needed.
pub(super) fn has_requested_id(store: &Store, call: &ApiRequest) -> bool {
    if call.segment(1) == "guids" {
        return versions_with_guid(store, call).next().is_some();
    }
    !call.flag("fetchMaxId")
        && call
            .id(store)
            .is_ok_and(|(id, scope)| lookup::by_id_in_scope(store, id, &scope).is_some())
}

fn requested_id(store: &Store, call: &ApiRequest) -> Result<Arc<Version>> {
    let (id, scope) = call.id(store)?;
    let version = lookup::by_id(store, id, &scope)
        .ok_or_else(|| ApiError::new(40403, format!("Schema {id} not found")))?;
    authorization::visible_version_with_id(store, call, version).cloned()
}

pub(super) fn schema(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let store = schemas.read();
    let version = requested_id(&store, call)?;
    let max_id = store
        .context_of(&version.subject)
        .filter(|_| call.flag("fetchMaxId"))
        .map(|context| context.highest_id);
    drop(store);
    let body = bodies::schema(
        &version,
        &bodies::format_content(schemas, call, &version)?,
        true,
        max_id,
    );
    Ok(bodies::serialize(&bodies::add_matching_tags(
        schemas, call, &version, body,
    )?))
}

pub(super) fn schema_text(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let version = requested_id(&schemas.read(), call)?;
    Ok(bodies::format_content(schemas, call, &version)?
        .text
        .to_string())
}

/// Returns one version of each subject that has the requested id.
fn versions_with_id<'a>(store: &'a Store, call: &ApiRequest) -> Result<Vec<&'a Arc<Version>>> {
    let (id, scope) = call.id(store)?;
    let context =
        lookup::by_id(store, id, &scope).and_then(|version| store.context_of(&version.subject));
    let context = context.ok_or_else(ApiError::schema_not_found)?;
    let mut subjects: Vec<_> = context
        .versions_holding_id(id)
        .map(|version| &version.subject)
        .collect();
    subjects.dedup();
    let one_per_subject = subjects
        .into_iter()
        .filter_map(|subject| context.subject_version_with_id(id, subject));
    let with_deleted = call.flag("deleted");
    Ok(one_per_subject
        .filter(|version| {
            (with_deleted || !version.deleted)
                && authorization::can_see_version(store, call, version)
        })
        .collect())
}

pub(super) fn subjects_of_id(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let store = schemas.read();
    to_json_array(
        call.page(
            versions_with_id(&store, call)?,
            store.settings().subject_search,
        )?
        .map(|version| &*version.subject),
    )
}

pub(super) fn versions_of_id(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let store = schemas.read();
    let versions = call.page(
        versions_with_id(&store, call)?,
        store.settings().subject_version_search,
    )?;
    to_json_array(
        versions.map(|version| json!({"subject": *version.subject, "version": version.number})),
    )
}

/// Returns one version of each context that has the requested GUID.
fn versions_with_guid<'a>(
    store: &'a Store,
    call: &ApiRequest,
) -> impl Iterator<Item = &'a Arc<Version>> + use<'a> {
    let guid = Guid::parse(call.segment(2));
    store.contexts().filter_map(move |(_, context)| {
        context
            .versions_holding_id(context.ids_of(guid?).next()?.0)
            .find(|version| Some(version.guid) == guid)
    })
}

pub(super) fn schema_by_guid(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let store = schemas.read();
    let version = versions_with_guid(&store, call).next();
    let version = version
        .ok_or_else(|| ApiError::new(40403, format!("Schema {} not found", call.segment(2))))?;
    let version = Arc::clone(authorization::visible_version_with_id(
        &store, call, version,
    )?);
    drop(store);
    Ok(bodies::serialize(&bodies::schema(
        &version,
        &bodies::format_content(schemas, call, &version)?,
        false,
        None,
    )))
}

pub(super) fn ids_of_guid(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    to_json_array(
        versions_with_guid(&schemas.read(), call).map(
            |version| json!({"context": names::context_of(&version.subject), "id": version.id}),
        ),
    )
}

/// Lists the versions of all subjects with a prefix, each with the matching aliases of its subject.
pub(super) fn all_schemas(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    if ["resourceType", "associationType", "lifecycle"]
        .into_iter()
        .any(|name| call.text(name).is_some())
    {
        return Err(ApiError::unsupported("associations"));
    }

    let prefix = call.qualify(call.text("subjectPrefix").unwrap_or_default());
    let store = schemas.read();

    // If an alias matches the prefix, include its target subject too.
    let mut subjects: BTreeMap<String, Vec<String>> = store
        .subjects(&prefix)
        .map(|(subject, _)| (subject.to_string(), Vec::new()))
        .collect();

    for (alias, subject) in call
        .flag("aliases")
        .then(|| store.aliases())
        .into_iter()
        .flatten()
    {
        let (context, name) = names::split(alias);
        if names::prefix_within_context(&prefix, context)
            .is_some_and(|start| name.starts_with(start))
        {
            subjects.entry(subject).or_default().push(alias.to_owned());
        }
    }

    subjects.retain(|subject, _| authorization::can_see_subject(&store, call, subject));
    let with_deleted = call.flag("deleted");
    let latest_only = call.flag("latestOnly");
    let rule_type = call
        .text("ruleType")
        .filter(|rule_type| !rule_type.is_empty());

    let versions = subjects.keys().flat_map(|subject| {
        let mut versions = store
            .versions(subject)
            .filter(move |version| with_deleted || !version.deleted);
        let latest = versions.next_back();
        versions
            .take(if latest_only { 0 } else { usize::MAX })
            .chain(latest)
    });

    let has_rule = |version: &&Arc<Version>| {
        rule_type.is_none_or(|rule_type| {
            version
                .content
                .rule_set
                .as_ref()
                .is_some_and(|rules| rules.has_rule_of_type(rule_type))
        })
    };

    let page: Vec<_> = call
        .page(
            versions
                .filter(has_rule)
                .filter(|version| authorization::can_see_version(&store, call, version)),
            store.settings().schema_search,
        )?
        .cloned()
        .collect();

    drop(store);
    let entries = page.iter().map(|version| {
        bodies::serialize(&bodies::version(
            version,
            &version.content,
            &subjects[&*version.subject],
        ))
    });
    Ok(format!("[{}]", entries.collect::<Vec<_>>().join(",")))
}

pub(super) fn config(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let (store, scope) = (schemas.read(), call.scope());
    let config = if call.flag("defaultToGlobal") {
        Some(store.config(&scope))
    } else {
        store.own_config(&scope)
    };
    let config = config.ok_or_else(|| {
        ApiError::new(
            40408,
            format!("Subject '{scope}' does not have subject-level compatibility configured"),
        )
    })?;
    Ok(object_without_empty(config.to_fields(STORED_LEVEL_KEY)).to_string())
}

pub(super) fn mode(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let (store, scope) = (schemas.read(), call.scope());
    let mode = if call.flag("defaultToGlobal") {
        Some(store.mode(&scope))
    } else {
        store.own_mode(&scope)
    };
    let mode = mode.ok_or_else(|| {
        ApiError::new(
            40409,
            format!("Subject '{scope}' does not have subject-level mode configured"),
        )
    })?;
    Ok(json!({"mode": mode.name()}).to_string())
}

pub(super) fn contexts(schemas: Schemas<'_>, call: &ApiRequest) -> Result<String> {
    let (store, prefix) = (
        schemas.read(),
        call.text("contextPrefix").unwrap_or_default(),
    );
    to_json_array(
        call.page(
            store
                .contexts()
                .map(|(name, _)| name)
                .filter(|name| name.starts_with(prefix)),
            store.settings().context_search,
        )?,
    )
}

/// Handles the associations query that newer serializers use to choose a subject. If `_schemas`
/// contains associations, an empty result would make them pick the wrong subject.
pub(super) fn associations(schemas: Schemas<'_>, _: &ApiRequest) -> Result<String> {
    if schemas.read().has_associations() {
        return Err(ApiError::unsupported(
            "associations, and its topic has some; set the client's subject name strategy",
        ));
    }
    Ok("[]".to_owned())
}
