//! `ottla schemas migrate` copies a registry's schemas, with their ids and versions, to another.
//!
//! Invariant: the target leaves IMPORT mode only after a comparison has found every version of the
//! source in it. Until then it assigns no id, so a failed run can be repeated. The source is only
//! read.

mod contents;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use anyhow::Context;
use ottla_cli::connect::read_properties;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_operations::schemas::subjects::ignore_unsupported;
use ottla_schema::names::{context_of, join};
use ottla_serdes_core::{RegisteredSchema, Registry, RegistryConfig, URL};
use serde_json::json;

use self::contents::{Contents, Entry, VersionKey};

const IMPORT: &str = "IMPORT";

pub(super) struct Request {
    /// The source: the URL of a registry, or a file.
    pub(super) origin: String,
    /// A properties file with the source's credentials.
    pub(super) config_file: Option<String>,
    /// Whether the target may already have schemas.
    pub(super) is_forced: bool,
    pub(super) is_dry_run: bool,
}

pub(super) async fn run(
    session: &mut Session,
    target: &Registry,
    request: &Request,
) -> anyhow::Result<Exit> {
    let origin = &request.origin;
    let source = open_source(session, origin, request.config_file.as_deref())?;
    if source.iter().chain([target]).any(has_context_in_url) {
        return Err(
            Usage::new("migrate copies all contexts; remove /contexts from the URL").into(),
        );
    }
    if source.as_ref().map(Registry::urls) == Some(target.urls()) {
        return Err(
            Usage::new("the source is the target; name that with --schema-registry").into(),
        );
    }

    let wanted = match &source {
        Some(source) => {
            let reading = contents::from_registry(source);
            let contents = session.with_progress("Reading the source", reading).await;
            contents.context("cannot read the source")?
        }
        None => contents::from_file(origin)?,
    };
    if wanted.is_empty() {
        let failure = Failure::new("the source has no schemas that this user may read");
        return Err(failure.advise("check its URL and the user's ACLs").into());
    }

    let present = contents::from_registry(target).await?;
    let outdated = find_outdated(target, &wanted, &present).await?;
    // The default context has no name, and is changed through the registry's global mode.
    let contexts: BTreeSet<_> = wanted
        .keys()
        .map(|(subject, _)| join(context_of(subject), ""))
        .collect();

    let mut is_resumed = false;
    for context in &contexts {
        is_resumed |= target.mode(scope(context), true).await?.as_deref() == Some(IMPORT);
    }
    if !is_resumed && !outdated.is_empty() && !present.is_empty() && !request.is_forced {
        let failure = Failure::new(format!(
            "{} already has schemas, whose ids may be those of the source",
            target.url()
        ));
        return Err(failure.advise("add --force to import anyway").into());
    }

    // A repeated run must not undo what has been configured on the target since the first.
    let is_dry_run = request.is_dry_run;
    if !is_dry_run && (is_resumed || !outdated.is_empty()) {
        for context in &contexts {
            target.set_mode(scope(context), IMPORT).await?;
        }

        let migration = Migration {
            source: source.as_ref(),
            target,
            wanted: &wanted,
        };
        let work = migration.complete(&outdated, &contexts);
        if let Err(error) = session.with_progress("Importing", work).await {
            let failure = Failure::new(format!("{error:#}")).advise(
                "the target stays in IMPORT mode, so that it reuses no id; remove the cause, and \
                 run this command again",
            );
            return Err(failure.into());
        }
    }

    // A context does not inherit the registry's global mode.
    for context in &contexts {
        if let Some(source) = &source
            && let Some(Some(mode)) = ignore_unsupported(source.mode(scope(context), true).await)?
            && !mode.starts_with("READONLY")
        {
            let place = scope(context).map_or_else(String::new, |name| format!(" in {name}"));
            session.warn(format!(
                "the source still accepts schemas{place}, whose ids the target will assign too; \
                 stop it, or set that mode to READONLY"
            ));
        }
    }

    print_summary(session, wanted.len(), outdated.len(), is_dry_run)
}

/// Returns the registry at `origin`, or `None` if that is a file.
fn open_source(
    session: &mut Session,
    origin: &str,
    config_file: Option<&str>,
) -> anyhow::Result<Option<Registry>> {
    if !origin.contains("://") {
        return match config_file {
            Some(_) => Err(Usage::new("--source-config needs the URL of a registry").into()),
            None => Ok(None),
        };
    }

    // The target's credentials and profile must not reach the source.
    let mut properties = config_file.map_or(Ok(BTreeMap::new()), read_properties)?;
    properties.insert(URL.to_owned(), origin.to_owned());
    let mut config = RegistryConfig::new(&properties)?;
    config.call_limit = session.wait_limit();
    session.print_config_warnings(&config.warnings);
    Ok(Some(Registry::new(config, None)))
}

fn has_context_in_url(registry: &Registry) -> bool {
    registry.url().context().is_some()
}

/// Returns the scope of a subject's or a context's settings. `None` is the whole registry.
fn scope(name: &str) -> Option<&str> {
    Some(name).filter(|name| !name.is_empty())
}

/// Returns the wanted versions that the target lacks or has in another state, in the order of an
/// import. Fails if the target has another schema in the place of one.
async fn find_outdated<'a>(
    target: &Registry,
    wanted: &'a Contents,
    present: &Contents,
) -> anyhow::Result<Vec<(&'a VersionKey, &'a Entry)>> {
    let mut outdated = Vec::new();
    for (key @ (subject, number), entry) in contents::in_dependency_order(wanted) {
        let found = present.get(key);
        if let Some(found) = found
            && !is_same_schema(target, &entry.schema, &found.schema).await?
        {
            let failure = Failure::new(format!(
                "version {number} of '{subject}' has another id or schema in {} than in the source",
                target.url()
            ));
            return Err(failure
                .advise("delete it permanently there, or migrate to an empty registry")
                .into());
        }

        if found.is_none_or(|found| found.is_deleted != entry.is_deleted) {
            outdated.push((key, entry));
        }
    }
    Ok(outdated)
}

async fn is_same_schema(
    target: &Registry,
    wanted: &RegisteredSchema,
    found: &RegisteredSchema,
) -> anyhow::Result<bool> {
    if wanted.id != found.id || wanted.schema.references != found.schema.references {
        return Ok(false);
    }
    if wanted.schema == found.schema {
        return Ok(true);
    }

    // Registries lay out the same schema in different ways.
    let mut resolved = target.resolve(found.clone()).await?;
    let stored = resolved.parse()?;
    resolved.registered.schema = wanted.schema.clone();
    Ok(resolved
        .parse()
        .is_ok_and(|parsed| parsed.canonical() == stored.canonical()))
}

struct Migration<'a> {
    source: Option<&'a Registry>,
    /// A registry in IMPORT mode.
    target: &'a Registry,
    wanted: &'a Contents,
}

impl Migration<'_> {
    async fn complete(
        &self,
        outdated: &[(&VersionKey, &Entry)],
        contexts: &BTreeSet<String>,
    ) -> anyhow::Result<()> {
        self.import(outdated).await?;
        self.compare().await?;
        if let Some(source) = self.source {
            self.copy_settings(source, contexts).await?;
        }

        // The default context is last, so that an interruption leaves it in IMPORT mode.
        for context in contexts.iter().rev() {
            self.target.set_mode(scope(context), "READWRITE").await?;
        }
        Ok(())
    }

    /// Registers the versions, and then soft-deletes those that are deleted, referrers first.
    async fn import(&self, versions: &[(&VersionKey, &Entry)]) -> anyhow::Result<()> {
        for ((subject, number), entry) in versions {
            self.target
                .import(subject, &entry.schema)
                .await
                .with_context(|| format!("cannot import version {number} of '{subject}'"))?;
        }

        for ((subject, number), _) in versions.iter().rev().filter(|(_, entry)| entry.is_deleted) {
            self.target
                .delete_version(subject, *number, false)
                .await
                .with_context(|| format!("cannot mark version {number} of '{subject}' deleted"))?;
        }
        Ok(())
    }

    async fn compare(&self) -> anyhow::Result<()> {
        let present = contents::from_registry(self.target).await?;
        let outdated = find_outdated(self.target, self.wanted, &present).await?;
        if let Some(((subject, number), _)) = outdated.first() {
            anyhow::bail!("the target has not stored version {number} of '{subject}' as it is");
        }

        if let Some(source) = self.source
            && contents::from_registry(source).await? != *self.wanted
        {
            anyhow::bail!("the source has changed during the import");
        }
        Ok(())
    }

    /// Copies the configs of all scopes, and the modes of subjects.
    async fn copy_settings(
        &self,
        source: &Registry,
        contexts: &BTreeSet<String>,
    ) -> anyhow::Result<()> {
        let subjects: BTreeSet<_> = self.wanted.keys().map(|(subject, _)| subject).collect();
        let global = String::new();
        let mut scopes = BTreeSet::from_iter(contexts.iter().chain([&global]));
        scopes.extend(&subjects);

        for name in scopes {
            let config = source.config(scope(name), false).await?;
            if config != self.target.config(scope(name), false).await?
                && let Some(config) = config
            {
                self.target.set_config(scope(name), config).await?;
            }
        }

        let mut modes = Vec::new();
        for subject in &subjects {
            let mode = ignore_unsupported(source.mode(Some(subject), false).await)?;
            modes.extend(mode.flatten().map(|mode| (subject, mode)));
        }

        // Some registries report the global mode for each subject that has none of its own.
        if modes.len() == subjects.len() {
            let global_mode = ignore_unsupported(source.mode(None, true).await)?.flatten();
            modes.retain(|(_, mode)| Some(mode) != global_mode.as_ref());
        }
        for (subject, mode) in modes {
            self.target.set_mode(Some(subject), &mode).await?;
        }
        Ok(())
    }
}

fn print_summary(
    session: &mut Session,
    versions: usize,
    imported: usize,
    is_dry_run: bool,
) -> anyhow::Result<Exit> {
    if session.format() == Format::Json {
        let summary = json!({"versions": versions, "imported": imported, "dryRun": is_dry_run});
        print_json(session, &summary)?;
    } else if is_dry_run {
        writeln!(
            session.out,
            "Would import {imported} of {versions} versions."
        )?;
    } else {
        writeln!(
            session.out,
            "Imported {imported} of {versions} versions. All have the same ids as in the source."
        )?;
    }
    Ok(Exit::SUCCESS)
}
