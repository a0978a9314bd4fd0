//! `ottla schemas config` and `mode` show and set the compatibility level and the mode.
//!
//! Invariant: registry-wide changes require `--global`, so that an empty shell variable cannot
//! trigger them. Mode changes never delete schemas.

use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, Table, TableCell, Tone, print_json, printable, text};
use ottla_cli::session::Session;
use ottla_schema::names::{
    DEFAULT_CONTEXT, GLOBAL_CONTEXT, context_of, has_context, is_context, normalize,
    prefix_of_context, without_context,
};
use ottla_serdes_core::Registry;
use serde_json::{Value, json};

use super::delete::confirm_hard_delete;
use super::options;
use super::registry::{unknown_subject, version_numbers};

const LEVEL: &str = "compatibilityLevel";

pub(super) async fn config(
    session: &mut Session,
    options: &Options,
    registry: &Registry,
    subject: Option<&str>,
) -> anyhow::Result<Exit> {
    check_flags(options, subject, "level")?;
    let mut overrides = registry.config(subject, false).await?;
    check_subject(options, registry, subject, overrides.is_some()).await?;

    if let Some(level) = options::level(options)? {
        registry.set_level(subject, level).await?;
        overrides = registry.config(subject, false).await?;
    } else if options.has("reset")
        && let Some(Value::Object(settings)) = overrides.take()
    {
        // List the settings first: deleting the config also deletes its rules and metadata.
        session.announce(
            "This removes",
            settings
                .iter()
                .map(|(name, value)| format!("{name}={}", plain(value))),
        )?;

        let question = "Remove these settings?";
        let is_only_level = settings.keys().all(|name| name == LEVEL);
        let is_agreed = if is_only_level {
            session.confirm(question, false)?
        } else {
            confirm_hard_delete(session, options, question)?
        };
        if !is_agreed {
            return Ok(Exit::FAILURE);
        }
        registry.delete_config(subject).await?;
    }

    let effective = registry.config(subject, true).await?.unwrap_or_default();
    print(
        session,
        subject,
        &effective,
        &overrides.unwrap_or_default(),
        LEVEL,
    )
}

pub(super) async fn mode(
    session: &mut Session,
    options: &Options,
    registry: &Registry,
    subject: Option<&str>,
) -> anyhow::Result<Exit> {
    check_flags(options, subject, "set")?;
    let new = options.value("set")?.map(str::to_ascii_uppercase);
    let force = options.has("force");
    let imports = new.as_deref() == Some("IMPORT");
    if force && !imports {
        return Err(Usage::new("--force works only with --set IMPORT").into());
    }

    // With `false`, `mode` returns only a mode set here; with `true`, also an inherited one.
    let mut own_mode = registry.mode(subject, false).await?;
    check_subject(options, registry, subject, own_mode.is_some()).await?;

    if let Some(new) = new {
        if imports && !force && registry.mode(subject, true).await?.as_deref() != Some("IMPORT") {
            check_empty(registry, subject).await?;
        }
        registry.set_mode(subject, &new).await?;
        own_mode = Some(new);
    } else if let Some(subject) = subject.filter(|_| options.has("reset") && own_mode.is_some()) {
        registry.delete_mode(subject).await?;
        own_mode = None;
    }

    let effective = registry.mode(subject, true).await?;
    print(
        session,
        subject,
        &json!({"mode": effective}),
        &json!({"mode": own_mode}),
        "mode",
    )
}

/// Validates the flag combination. `setter` is the flag that supplies the new value.
fn check_flags(options: &Options, subject: Option<&str>, setter: &str) -> Result<(), Usage> {
    options.conflict(setter, &["reset"])?;
    match subject {
        Some(_) if options.has("global") => {
            Err(Usage::new("specify a subject or --global, not both"))
        }
        Some(name) if normalize(name).is_empty() => Err(Usage(format!(
            "'{name}' is not a subject or a context; use --global for the whole registry"
        ))),
        // Registries strip the first context prefix on updates, but not on listings.
        Some(name) if context_of(name) == DEFAULT_CONTEXT && has_context(without_context(name)) => {
            Err(Usage(format!(
                "'{name}' contains two contexts; remove the first"
            )))
        }
        None if options.has("reset") => Err(Usage::new("--reset needs a SUBJECT")),
        None if options.has(setter) && !options.has("global") => Err(Usage(format!(
            "--{setter} needs a SUBJECT, or --global for the whole registry"
        ))),
        _ => Ok(()),
    }
}

/// Rejects a mistyped subject or an alias, for which a registry would still store settings.
async fn check_subject(
    options: &Options,
    registry: &Registry,
    subject: Option<&str>,
    has_settings: bool,
) -> anyhow::Result<()> {
    if let Some(name) = subject.filter(|_| options.has("level") || options.has("set"))
        && let Some(target) = registry.alias(name).await?
    {
        let failure = Failure::new(format!(
            "'{name}' is an alias of '{target}', and settings on an alias do not apply to its \
             target"
        ));
        return Err(failure.advise("use the target subject instead").into());
    }

    let Some(subject) = subject
        .filter(|subject| !has_settings && !options.has("allow-new") && !is_context(subject))
    else {
        return Ok(());
    };

    if version_numbers(registry, subject, true).await?.is_empty() {
        let Failure {
            message,
            advice,
            exception,
        } = unknown_subject(registry, subject).await;
        return Err(Failure {
            message: format!("{message} (--allow-new accepts that)"),
            advice,
            exception,
        }
        .into());
    }

    Ok(())
}

/// Rejects IMPORT mode if schemas exist, because their ids and versions could collide.
async fn check_empty(registry: &Registry, scope: Option<&str>) -> anyhow::Result<()> {
    let prefix = match scope {
        None => registry
            .url()
            .context()
            .filter(|context| context == GLOBAL_CONTEXT)
            .map(|context| prefix_of_context(&context)),
        Some(context) if is_context(context) => Some(prefix_of_context(context_of(context))),
        Some(subject) => Some(subject.to_owned()),
    };

    // Ignore context prefixes: the response is already scoped, possibly by the URL.
    let is_meant = |subject: &str| {
        scope.is_none_or(|scope| {
            is_context(scope) || without_context(scope) == without_context(subject)
        })
    };
    let subjects = registry.subjects(prefix.as_deref(), true).await?;
    let Some(subject) = subjects.iter().find(|subject| is_meant(subject)) else {
        return Ok(());
    };

    let failure = Failure::new(format!(
        "IMPORT mode requires that no schemas exist, but '{subject}' has live or soft deleted \
         versions"
    ));
    Err(failure.advise("add --force to import anyway").into())
}

fn plain(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Prints the effective settings. Piped output has only the setting named `main`.
fn print(
    session: &mut Session,
    subject: Option<&str>,
    effective: &Value,
    own: &Value,
    main: &str,
) -> anyhow::Result<Exit> {
    let settings = || effective.as_object().into_iter().flatten();
    let is_inherited = |name: &str| subject.is_some() && own[name] != effective[name];
    match session.format() {
        Format::Plain => writeln!(session.out, "{}", printable(&plain(&effective[main])))?,
        Format::Json => {
            let inherited: Vec<&String> = settings()
                .map(|(name, _)| name)
                .filter(|name| is_inherited(name))
                .collect();
            print_json(
                session,
                &json!({"subject": subject, "settings": effective, "inherited": inherited}),
            )?;
        }
        Format::Table => {
            let mut table = Table::new([text("SETTING"), text("VALUE").whole(), text("SOURCE")]);
            for (name, value) in settings() {
                let source = if is_inherited(name) {
                    TableCell::with_tone("inherited", Tone::Quiet)
                } else {
                    subject.unwrap_or("global").into()
                };
                table.row([TableCell::from(name), plain(value).into(), source]);
            }
            table.print(session)?;
        }
    }

    Ok(Exit::SUCCESS)
}
