//! Handlers for write requests. Each adds records to a plan and returns the response body.

use ottla_schema::fields::{Fields, object_without_empty};
use ottla_schema::identity::{Metadata, RuleSet};
use ottla_schema::tags::EntityTags;
use serde_json::{Value, json};

use super::call::ApiRequest;
use super::{bodies, reads};
use crate::rules::error::{ApiError, Result};
use crate::rules::parser::Schemas;
use crate::rules::plan::WritePlan;
use crate::rules::register::Registration;
use crate::rules::tags::TagEdits;
use crate::rules::{delete, scopes};
use crate::store::Store;
use crate::store::config::{Mode, REQUEST_LEVEL_KEY, STORED_LEVEL_KEY};
use crate::store::version::{SchemaContent, Version};

fn fields(body: &Value) -> Result<Fields<'_>> {
    Fields::from_value(body, "the body").map_err(ApiError::bad_request)
}

/// Parses and validates a registration request. A negative id or a version of 0 counts as absent.
fn parse_registration(
    store: &Store,
    call: &ApiRequest,
    body: &Value,
) -> Result<(Registration, TagEdits)> {
    let fields = fields(body)?;
    let tagging = TagEdits {
        added: tag_list(fields, "schemaTagsToAdd")?,
        removed: tag_list(fields, "schemaTagsToRemove")?,
        propagates: fields.flag("propagateSchemaTags") == Ok(Some(true)),
    };
    let version = fields.int("version").map_err(ApiError::bad_request)?;

    let registration = Registration {
        subject: call.subject(store),
        content: SchemaContent::from_json(fields).map_err(ApiError::bad_request)?,
        id: fields
            .int("id")
            .map_err(ApiError::bad_request)?
            .filter(|id| *id >= 0),
        // A tag edit requests the next version, whose number is then stored in its metadata.
        version: version
            .or(tagging.edits().then_some(-1))
            .filter(|number| *number != 0),
        normalize: call.flag("normalize"),
        force: call.flag("force"),
    };
    registration.validate(store)?;
    Ok((registration, tagging))
}

fn tag_list(fields: Fields<'_>, name: &str) -> Result<Vec<EntityTags>> {
    let entries = fields.list(name).map_err(ApiError::bad_request)?;
    entries
        .iter()
        .map(|entry| {
            EntityTags::from_json(entry)
                .map_err(|cause| ApiError::bad_request(format!("In '{name}': {cause}")))
        })
        .collect()
}

/// Handles a registration without parsing or writing, if possible.
pub(super) fn register_fast_path(store: &Store, call: &ApiRequest) -> Option<String> {
    let (registration, tagging) = parse_registration(store, call, &call.json().ok()?).ok()?;
    let Registration {
        subject,
        content,
        id: None,
        version: None,
        ..
    } = registration
    else {
        return None;
    };

    if tagging.edits() || tagging.source(store, &subject).is_some() {
        return None;
    }

    let version = reads::find_identical_version(store, call, &subject, &content)
        .filter(|_| !store.config(&subject).adds_metadata_or_rules())?;
    Some(bodies::serialize(&bodies::registration_response(
        &version,
        &version.content,
    )))
}

/// Returns the response if the schema is already registered, so that no write is needed.
pub(super) fn register_if_existing(
    schemas: Schemas<'_>,
    call: &ApiRequest,
) -> Result<Option<String>> {
    let body = call.json()?;
    let (mut registration, tagging) = parse_registration(&schemas.read(), call, &body)?;
    if tagging.edits() {
        return Ok(None);
    }
    tagging.apply(schemas, &registration.subject, &mut registration.content)?;
    registration
        .existing(schemas)?
        .map(|version| registration_body(schemas, call, &version))
        .transpose()
}

pub(super) fn register(
    schemas: Schemas<'_>,
    call: &ApiRequest,
    plan: &mut WritePlan,
) -> Result<String> {
    let body = call.json()?;
    let (mut registration, tagging) = parse_registration(&schemas.read(), call, &body)?;
    tagging.apply(schemas, &registration.subject, &mut registration.content)?;
    // An identical request may have been written while this one waited for the lock.
    let existing = if tagging.edits() {
        None
    } else {
        registration.existing(schemas)?
    };
    let version = existing.map_or_else(|| registration.plan(schemas, plan), Ok)?;
    registration_body(schemas, call, &version)
}

/// Registers a copy of a version with other tags, metadata or rules.
pub(super) fn edit_tags(
    schemas: Schemas<'_>,
    call: &ApiRequest,
    plan: &mut WritePlan,
) -> Result<String> {
    let body = call.json()?;
    let fields = fields(&body)?;
    let tagging = TagEdits {
        added: tag_list(fields, "tagsToAdd")?,
        removed: tag_list(fields, "tagsToRemove")?,
        propagates: false,
    };
    let metadata = fields
        .get("metadata")
        .map(Metadata::from_json)
        .transpose()
        .map_err(ApiError::bad_request)?;
    let version = fields
        .int("newVersion")
        .map_err(ApiError::bad_request)?
        .filter(|number| *number != 0);

    let store = schemas.read();
    let subject = call.subject(&store);
    let original = reads::requested_version(&store, call, false)?;
    let content = SchemaContent {
        // With `None`, the copy would inherit the latest version's metadata.
        metadata: Some(
            metadata
                .map(Box::new)
                .or_else(|| original.content.metadata.clone())
                .unwrap_or_default(),
        ),
        rule_set: edited_rules(
            fields,
            store
                .version(&subject, -1, false)
                .map(|latest| &*latest.content),
        )?
        .map(Box::new),
        ..SchemaContent::clone(&original.content)
    };

    let mut registration = Registration {
        subject,
        content,
        id: None,
        version: version.or(Some(-1)),
        normalize: false,
        force: false,
    };
    registration.validate(&store)?;
    drop(store);
    tagging.apply(schemas, &registration.subject, &mut registration.content)?;
    registration_body(schemas, call, &registration.plan(schemas, plan)?)
}

/// Returns a tag edit's rule set, given either in full or as changes to the latest version.
fn edited_rules(fields: Fields<'_>, latest: Option<&SchemaContent>) -> Result<Option<RuleSet>> {
    let rule_set = |name| {
        fields
            .get(name)
            .map(RuleSet::from_json)
            .transpose()
            .map_err(ApiError::bad_request)
    };

    let whole = rule_set("ruleSet")?;
    let merged = rule_set("rulesToMerge")?;
    if merged.is_none() && fields.get("rulesToRemove").is_none() {
        return Ok(whole);
    } else if whole.is_some() {
        return Err(ApiError::invalid_rule_set(
            "ruleSet should be omitted if specifying rulesToMerge or rulesToRemove".to_owned(),
        ));
    }

    let removed = fields
        .text_set("rulesToRemove")
        .map_err(ApiError::bad_request)?;
    let earlier = latest.and_then(|latest| latest.rule_set.as_deref().cloned());
    let mut rules = earlier.into_iter().chain(merged).reduce(RuleSet::merge);
    if let Some(rules) = &mut rules {
        rules.remove(&removed);
    }

    Ok(rules)
}

fn registration_body(schemas: Schemas<'_>, call: &ApiRequest, version: &Version) -> Result<String> {
    Ok(bodies::serialize(&bodies::registration_response(
        version,
        &bodies::format_content(schemas, call, version)?,
    )))
}

pub(super) fn delete_version(
    schemas: Schemas<'_>,
    call: &ApiRequest,
    plan: &mut WritePlan,
) -> Result<String> {
    let store = schemas.read();
    Ok(delete::version(
        &store,
        &call.subject(&store),
        call.version()?,
        call.flag("permanent"),
        plan,
    )?
    .to_string())
}

pub(super) fn delete_subject(
    schemas: Schemas<'_>,
    call: &ApiRequest,
    plan: &mut WritePlan,
) -> Result<String> {
    let store = schemas.read();
    Ok(json!(delete::subject(
        &store,
        &call.subject(&store),
        call.flag("permanent"),
        plan
    )?)
    .to_string())
}

pub(super) fn delete_context(
    schemas: Schemas<'_>,
    call: &ApiRequest,
    plan: &mut WritePlan,
) -> Result<String> {
    delete::context(&schemas.read(), &call.qualify(""), plan).map(|()| String::new())
}

pub(super) fn update_config(
    schemas: Schemas<'_>,
    call: &ApiRequest,
    plan: &mut WritePlan,
) -> Result<String> {
    let body = call.json()?;
    let config = scopes::update_config(&schemas.read(), &call.scope(), fields(&body)?, plan)?;
    let mut answer = object_without_empty(config.to_fields(REQUEST_LEVEL_KEY));
    // An empty string clears a field like null, but clients expect it echoed in the response.
    for name in ["alias", "aliasForDeks", "compatibilityGroup"]
        .into_iter()
        .filter(|name| body[*name] == "")
    {
        answer[name] = json!("");
    }
    Ok(answer.to_string())
}

pub(super) fn delete_config(
    schemas: Schemas<'_>,
    call: &ApiRequest,
    plan: &mut WritePlan,
) -> Result<String> {
    Ok(object_without_empty(
        scopes::delete_config(&schemas.read(), &call.scope(), plan)?.to_fields(STORED_LEVEL_KEY),
    )
    .to_string())
}

pub(super) fn set_mode(
    schemas: Schemas<'_>,
    call: &ApiRequest,
    plan: &mut WritePlan,
) -> Result<String> {
    let body = call.json()?;
    // Only an explicit null removes the mode. A misspelled field must not.
    let name = Some(fields(&body)?)
        .filter(|fields| fields.has("mode"))
        .ok_or_else(scopes::invalid_mode)?
        .text("mode");
    let name = name.map_err(ApiError::bad_request)?;
    scopes::set_mode(
        &schemas.read(),
        &call.scope(),
        name.as_deref(),
        call.flag("force"),
        plan,
    )?;
    Ok(json!({"mode": name}).to_string())
}

pub(super) fn delete_mode(
    schemas: Schemas<'_>,
    call: &ApiRequest,
    plan: &mut WritePlan,
) -> Result<String> {
    let mode = scopes::delete_mode(&schemas.read(), &call.scope(), call.flag("recursive"), plan)?;
    Ok(object_without_empty(vec![("mode", mode.map(Mode::name).into())]).to_string())
}
