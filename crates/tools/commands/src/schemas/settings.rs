//! `ottla schemas config` and `mode` show and set the compatibility level and the mode.
//!
//! Invariant: registry-wide changes require `--global`, so that an empty shell variable cannot
//! trigger them. Mode changes never delete schemas.

use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, Table, TableCell, Tone, print_json, printable, text};
use ottla_cli::session::Session;
use ottla_operations::schemas::subjects::{unknown_subject, version_numbers};
use ottla_schema::compatibility::Level;
use ottla_schema::names::{
    GLOBAL_CONTEXT, context_of, is_context, prefix_of_context, without_context,
};
use ottla_serdes_core::Registry;
use serde_json::{Value, json};

use super::delete::confirm_hard_delete;

const LEVEL: &str = "compatibilityLevel";

/// A request about a setting whose value has the type `T`.
pub(super) struct Request<T> {
    /// A subject or a context. `None` is the whole registry.
    pub(super) subject: Option<String>,
    /// `None` only shows the setting.
    pub(super) change: Option<Change<T>>,
    pub(super) allows_new: bool,
}

pub(super) enum Change<T> {
    Set(T),
    Reset,
}

pub(super) async fn config(
    session: &mut Session,
    registry: &Registry,
    request: &Request<Level>,
    is_confirmed: bool,
) -> anyhow::Result<Exit> {
    let subject = request.subject.as_deref();
    let mut overrides = registry.config(subject, false).await?;
    check_subject(registry, request, overrides.is_some()).await?;

    if let Some(Change::Set(level)) = request.change {
        registry.set_level(subject, level).await?;
        overrides = registry.config(subject, false).await?;
    } else if let Some(Change::Reset) = request.change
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
            confirm_hard_delete(session, is_confirmed, question)?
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
    registry: &Registry,
    request: &Request<String>,
    force: bool,
) -> anyhow::Result<Exit> {
    let subject = request.subject.as_deref();

    // With `false`, `mode` returns only a mode set here; with `true`, also an inherited one.
    let mut own_mode = registry.mode(subject, false).await?;
    check_subject(registry, request, own_mode.is_some()).await?;

    if let Some(Change::Set(new)) = &request.change {
        if new == "IMPORT"
            && !force
            && registry.mode(subject, true).await?.as_deref() != Some("IMPORT")
        {
            check_empty(registry, subject).await?;
        }
        registry.set_mode(subject, new).await?;
        own_mode = Some(new.clone());
    } else if let (Some(subject), Some(Change::Reset)) = (subject, &request.change)
        && own_mode.is_some()
    {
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

/// Rejects a mistyped subject or an alias, for which a registry would still store settings.
async fn check_subject<T>(
    registry: &Registry,
    request: &Request<T>,
    has_settings: bool,
) -> anyhow::Result<()> {
    let subject = request.subject.as_deref();
    if let (Some(name), Some(Change::Set(_))) = (subject, &request.change)
        && let Some(target) = registry.alias(name).await?
    {
        let failure = Failure::new(format!(
            "'{name}' is an alias of '{target}', and settings on an alias do not apply to its \
             target"
        ));
        return Err(failure.advise("use the target subject instead").into());
    }

    let Some(subject) =
        subject.filter(|subject| !has_settings && !request.allows_new && !is_context(subject))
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
