//! API routes for Schema Registry subjects and versions.

use futures_util::future::join_all;
use ottla_operations::schemas::assessment::fetch_level_and_policy;
use ottla_operations::schemas::verdict::{SchemaVerdict, assess_schema};
use ottla_operations::schemas::{deletion, diff};
use ottla_schema::SchemaType;
use ottla_schema::compatibility::Level;
use ottla_serdes_core::{LocalSchema, PublishMode, Reference, Version};
use ottla_wire::common::escape::shell_word;
use serde_json::{Value, json};

use crate::call::ApiCall;
use crate::fields::{Fields, invalid_field};
use crate::list::{self, SortKey};
use crate::plan::{ChangePlan, flag};
use crate::problem::{Cause, Result};

const CONCURRENCY: usize = 8;

pub(crate) async fn list(call: &ApiCall) -> Result<Value> {
    let registry = call.clients().registry()?;
    let mut names = registry.subjects(None, false).await?;
    names.sort();

    let page = list::paginate(call, names.iter().collect(), |name, field| {
        (field == "name").then_some(SortKey::Text(name))
    })?;
    let mut rows = Vec::new();
    for chunk in page.rows.chunks(CONCURRENCY) {
        for (name, latest) in chunk.iter().zip(
            join_all(
                chunk
                    .iter()
                    .map(|name| registry.version(name, Version::Latest, false)),
            )
            .await,
        ) {
            let (schema_type, version, id) = latest
                .map(|latest| {
                    (
                        Some(latest.schema.schema_type.name()),
                        latest.version,
                        latest.id,
                    )
                })
                .unwrap_or_default();
            rows.push(json!({"name": name, "type": schema_type, "version": version, "id": id}));
        }
    }

    let mut answer = page.answer(rows.into(), names.len());
    answer["level"] = registry
        .config(None, true)
        .await
        .ok()
        .flatten()
        .unwrap_or_default()["compatibilityLevel"]
        .clone();

    Ok(answer)
}

pub(crate) async fn details(call: &ApiCall) -> Result<Value> {
    let (registry, subject) = (call.clients().registry()?, call.name("subject")?);
    let version = call
        .maybe_int("version")?
        .map_or(Version::Latest, Version::Number);
    let mut versions = registry.versions(subject, false).await?;
    let found = registry.version(subject, version, false).await?;
    versions.sort_unstable();

    let pretty = registry
        .resolve(found.clone())
        .await
        .and_then(|resolved| resolved.parse())
        .map(|schema| schema.pretty().to_string());
    let schema = json!({
        "version": found.version,
        "id": found.id,
        "type": found.schema.schema_type.name(),
        "text": pretty.unwrap_or_else(|_| found.schema.text.to_string()),
        "references": found.schema.references.iter().map(Reference::to_json).collect::<Value>(),
    });
    let has_own_level = registry
        .config(Some(subject), false)
        .await
        .ok()
        .flatten()
        .is_some_and(|config| config["compatibilityLevel"].is_string());

    let level = fetch_level_and_policy(registry, subject)
        .await
        .ok()
        .map(|(level, _)| level.name());
    let referrers = registry
        .referenced_by(subject, version)
        .await
        .unwrap_or_default();
    Ok(json!({
        "versions": versions,
        "schema": schema,
        "level": level,
        "hasOwnLevel": has_own_level,
        "referencedBy": referrers,
    }))
}

pub(crate) async fn diff(call: &ApiCall) -> Result<Value> {
    let lines = diff::lines(
        call.clients().registry()?,
        call.name("subject")?,
        call.int("from")?,
        call.int("to")?,
    )
    .await?;
    let change = |mark| match mark {
        '-' => "removed",
        '+' => "added",
        _ => "same",
    };
    Ok(json!({
        "lines": lines
            .into_iter()
            .map(|(mark, text)| json!({"change": change(mark), "text": text}))
            .collect::<Value>(),
    }))
}

fn cli_command(call: &ApiCall, words: &str) -> Result<String> {
    Ok(format!(
        "ottla schemas {words}{}",
        call.clients().service_flags(
            "schema-registry",
            &call.clients().registry()?.url().to_string()
        )
    ))
}

fn references(call: &ApiCall) -> Result<Vec<Reference>> {
    call.items("references")?
        .iter()
        .map(|reference| {
            Reference::from_exact_json(reference)
                .ok_or_else(|| invalid_field("references", "names with a subject and a version"))
        })
        .collect()
}

/// Checks the request's schema. Its imports are resolved from the registry, never from files.
async fn check_compatibility(call: &ApiCall) -> Result<(LocalSchema, SchemaVerdict)> {
    let (registry, subject) = (call.clients().registry()?, call.name("subject")?);
    let schema_type = SchemaType::from_name(call.text("type")?)
        .ok_or_else(|| invalid_field("type", "AVRO, PROTOBUF or JSON"))?;
    let schema = LocalSchema::new(
        schema_type,
        call.text("text")?,
        registry.references(subject, references(call)?).await?,
    )?;
    let verdict = assess_schema(registry, subject, &schema).await?;
    Ok((schema, verdict))
}

pub(crate) async fn check(call: &ApiCall) -> Result<Value> {
    let (is_compatible, reasons) = match check_compatibility(call).await?.1 {
        SchemaVerdict::Accepted(warnings) => (
            true,
            warnings.into_iter().map(|warning| warning + ".").collect(),
        ),
        SchemaVerdict::Registered(version) => {
            (true, vec![format!("It is version {version} already.")])
        }
        SchemaVerdict::Refused(reasons) => (false, reasons),
    };
    Ok(json!({"isCompatible": is_compatible, "reasons": reasons}))
}

/// Plans registering a schema. Fails already in the preview if the registry would refuse it.
pub(crate) async fn register(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let (registry, subject) = (
        call.clients().writable_registry().await?,
        call.name("subject")?,
    );
    let (schema, verdict) = check_compatibility(call).await?;

    let (effect, warnings) = match verdict {
        SchemaVerdict::Accepted(warnings) => (
            format!("The schema will become the latest version of '{subject}'."),
            warnings,
        ),
        SchemaVerdict::Registered(version) => (
            format!("The schema is version {version} of '{subject}' already."),
            Vec::new(),
        ),
        SchemaVerdict::Refused(reasons) => {
            return Err(Cause::Failed
                .because(reasons.join(" "))
                .of("the registry would refuse it")
                .advise("change the schema, or the subject's compatibility level"));
        }
    };

    let mut words = format!(
        "register schema.txt{}{}",
        flag("format", call.text("type")?.to_lowercase()),
        flag("subject", subject)
    );
    words.extend(references(call)?.iter().map(|reference| {
        flag(
            "reference",
            format!(
                "{}={}@{}",
                reference.name, reference.subject, reference.version
            ),
        )
    }));

    let apply = async move {
        let registered = schema
            .publish(registry, subject, PublishMode::Register, false)
            .await?;
        Ok(format!(
            "'{subject}' has the schema{}.",
            registered
                .id
                .map(|id| format!(", with the id {id}"))
                .unwrap_or_default()
        ))
    };
    Ok(ChangePlan::new(effect, cli_command(call, &words)?, Box::pin(apply)).warn(warnings))
}

/// Rejects an alias: a registry would delete its target, and ignores its compatibility level.
async fn reject_alias(call: &ApiCall, subject: &str) -> Result<()> {
    match call.clients().registry()?.alias(subject).await? {
        Some(real) => Err(Cause::Invalid
            .because(format!("'{subject}' is an alias of '{real}'"))
            .advise("change that subject itself")),
        None => Ok(()),
    }
}

pub(crate) async fn set_level(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let (registry, subject) = (
        call.clients().writable_registry().await?,
        call.name("subject")?,
    );
    let level = Level::from_name(call.text("level")?).ok_or_else(|| {
        invalid_field(
            "level",
            &format!("one of {}", Level::ALL.map(Level::name).join(", ")),
        )
    })?;
    reject_alias(call, subject).await?;

    // Check that the subject exists, since the registry would store a level for any name.
    registry.versions(subject, false).await?;
    let old = fetch_level_and_policy(registry, subject).await?.0.name();
    let new = level.name();
    let apply = async move {
        Ok(registry
            .set_level(Some(subject), level)
            .await
            .map(|()| format!("'{subject}' has the level {new}."))?)
    };
    let command = cli_command(
        call,
        &format!("config {} --level {new}", shell_word(subject)),
    )?;
    let plan = ChangePlan::new(
        format!("New versions of '{subject}' will be checked as {new} instead of {old}."),
        command,
        Box::pin(apply),
    );
    Ok(plan.warn(
        (level == Level::None).then_some("The registry will accept schemas that break consumers"),
    ))
}

pub(crate) async fn delete(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let (registry, subject, version) = (
        call.clients().writable_registry().await?,
        call.name("subject")?,
        call.maybe_int("version")?,
    );
    reject_alias(call, subject).await?;

    let rows = deletion::plan(registry, subject, version.map(Version::Number), false)
        .await?
        .into_iter()
        .map(|version| vec![version.describe_effect()])
        .collect();
    let what = version.map_or_else(
        || format!("Subject '{subject}'"),
        |version| format!("Version {version} of '{subject}'"),
    );

    let command = cli_command(
        call,
        &format!(
            "delete {}{}",
            shell_word(subject),
            version
                .map(|version| format!(" {version}"))
                .unwrap_or_default()
        ),
    )?;

    let effect = format!("{what} will be soft deleted.");
    let apply = async move {
        match version {
            Some(version) => registry.delete_version(subject, version, false).await?,
            None => drop(registry.delete_subject(subject, false).await?),
        }
        Ok(format!("{what} was soft deleted."))
    };

    Ok(ChangePlan::new(effect, command, Box::pin(apply))
        .with_table(&["Consequence"], rows)
        .warn(["Producers no longer find the schema"])
        .require_confirmation(subject))
}
