//! The handlers of the requests that write. Each adds its records to a plan, and returns the body
//! with which the request is answered once they are written.

use ottla_schema::fields::{Fields, object};
use serde_json::{Value, json};

use super::call::Call;
use super::{bodies, reads};
use crate::rules::error::{ApiError, Result};
use crate::rules::parser::Schemas;
use crate::rules::plan::Plan;
use crate::rules::register::Registration;
use crate::rules::{delete, scopes};
use crate::store::Store;
use crate::store::config::{Mode, REQUESTED_LEVEL, STORED_LEVEL};
use crate::store::version::{Content, Version};

fn fields(body: &Value) -> Result<Fields<'_>> {
    Fields::of(body, "the body").map_err(ApiError::bad_request)
}

fn registration(store: &Store, call: &Call, body: &Value) -> Result<Registration> {
    let (fields, subject) = (fields(body)?, call.subject(store));
    let names_tags = |name| fields.list(name).is_ok_and(|tags| !tags.is_empty());
    let has_tags_to_propagate = fields.flag("propagateSchemaTags") == Ok(Some(true))
        && store.version(&subject, -1, false).is_some_and(|latest| bodies::may_have_tags(&latest.content));
    if names_tags("schemaTagsToAdd") || names_tags("schemaTagsToRemove") || has_tags_to_propagate {
        return Err(tags_unsupported());
    }
    let registration = Registration {
        subject,
        content: Content::from_json(fields).map_err(ApiError::bad_request)?,
        id: fields.int("id").map_err(ApiError::bad_request)?.filter(|id| *id >= 0),
        version: fields.int("version").map_err(ApiError::bad_request)?.filter(|number| *number != 0),
        normalize: call.flag("normalize"),
        force: call.flag("force"),
    };
    registration.validate(store)?;
    Ok(registration)
}

pub(super) fn tags_unsupported() -> ApiError {
    ApiError::unsupported("editing tags; register a schema that has the tags in its text or its metadata")
}

/// Answers a registration that needs neither a parser nor a write.
pub(super) fn register_quickly(store: &Store, call: &Call) -> Option<String> {
    let Registration { subject, content, id: None, version: None, .. } = registration(store, call, &call.json().ok()?).ok()? else {
        return None;
    };
    let version = reads::repeated(store, call, &subject, &content).filter(|_| !store.config(&subject).adds_to_schemas())?;
    Some(bodies::text(&bodies::registered(&version, &version.content)))
}

/// Answers a registration that needs no write.
pub(super) fn register_again(schemas: Schemas<'_>, call: &Call) -> Result<Option<String>> {
    let body = call.json()?;
    let registration = registration(&schemas.read(), call, &body)?;
    registration.existing(schemas)?.map(|version| registered(schemas, call, &version)).transpose()
}

pub(super) fn register(schemas: Schemas<'_>, call: &Call, plan: &mut Plan) -> Result<String> {
    let body = call.json()?;
    let registration = registration(&schemas.read(), call, &body)?;
    // The same request may have had its turn while this one waited.
    let version = match registration.existing(schemas)? {
        Some(version) => version,
        None => registration.plan(schemas, plan)?,
    };
    registered(schemas, call, &version)
}

fn registered(schemas: Schemas<'_>, call: &Call, version: &Version) -> Result<String> {
    Ok(bodies::text(&bodies::registered(version, &bodies::shown(schemas, call, version)?)))
}

pub(super) fn delete_version(schemas: Schemas<'_>, call: &Call, plan: &mut Plan) -> Result<String> {
    let store = schemas.read();
    Ok(delete::version(&store, &call.subject(&store), call.version()?, call.flag("permanent"), plan)?.to_string())
}

pub(super) fn delete_subject(schemas: Schemas<'_>, call: &Call, plan: &mut Plan) -> Result<String> {
    let store = schemas.read();
    Ok(json!(delete::subject(&store, &call.subject(&store), call.flag("permanent"), plan)?).to_string())
}

pub(super) fn delete_context(schemas: Schemas<'_>, call: &Call, plan: &mut Plan) -> Result<String> {
    delete::context(&schemas.read(), &call.qualify(""), plan).map(|()| String::new())
}

pub(super) fn update_config(schemas: Schemas<'_>, call: &Call, plan: &mut Plan) -> Result<String> {
    let body = call.json()?;
    let config = scopes::update_config(&schemas.read(), &call.scope(), fields(&body)?, plan)?;
    let mut answer = object(config.to_fields(REQUESTED_LEVEL));
    // An empty text removes a field as null does, but clients expect it back.
    for name in ["alias", "aliasForDeks", "compatibilityGroup"].into_iter().filter(|name| body[*name] == "") {
        answer[name] = json!("");
    }
    Ok(answer.to_string())
}

pub(super) fn delete_config(schemas: Schemas<'_>, call: &Call, plan: &mut Plan) -> Result<String> {
    Ok(object(scopes::delete_config(&schemas.read(), &call.scope(), plan)?.to_fields(STORED_LEVEL)).to_string())
}

pub(super) fn set_mode(schemas: Schemas<'_>, call: &Call, plan: &mut Plan) -> Result<String> {
    let body = call.json()?;
    // Only an explicit null removes the mode. A misspelled field must not.
    let name = Some(fields(&body)?).filter(|fields| fields.has("mode")).ok_or_else(scopes::invalid_mode)?.text("mode");
    let name = name.map_err(ApiError::bad_request)?;
    scopes::set_mode(&schemas.read(), &call.scope(), name.as_deref(), call.flag("force"), plan)?;
    Ok(json!({"mode": name}).to_string())
}

pub(super) fn delete_mode(schemas: Schemas<'_>, call: &Call, plan: &mut Plan) -> Result<String> {
    let mode = scopes::delete_mode(&schemas.read(), &call.scope(), call.flag("recursive"), plan)?;
    Ok(object(vec![("mode", mode.map(Mode::name).into())]).to_string())
}
