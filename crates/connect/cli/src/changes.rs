//! The actions that show and change a connector.
//!
//! Invariant: every file and every name is checked before the first change.

use std::io::Write;

use anyhow::Context;
use hyper::Method;
use ottla_cli::args::join_names;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, print_json};
use ottla_cli::profile;
use ottla_cli::session::Session;
use ottla_connect_rest::bodies::NewConnector;
use ottla_connect_rest::encode_segment;
use ottla_wire::common::escape::line;
use serde_json::{Value, json};

use crate::client::{Client, connector_path, json_array, json_str};

/// Reads connector config files. The connector names must be distinct.
pub fn read_connector_files(
    session: &mut Session,
    paths: &[String],
) -> anyhow::Result<Vec<NewConnector>> {
    let mut connectors: Vec<NewConnector> = Vec::new();
    for path in paths {
        let bytes = std::fs::read(path).with_context(|| format!("cannot read {path}"))?;
        let (connector, warnings) = NewConnector::from_file(&bytes, session.encoding())
            .map_err(|problem| Failure::new(format!("{path}: {problem}")))?;
        warnings
            .iter()
            .for_each(|warning| session.warn(format_args!("{path}: {warning}")));

        if let Some(first) = connectors
            .iter()
            .position(|other| other.name == connector.name)
        {
            return Err(Failure::new(format!(
                "{} and {path} both name the connector '{}'",
                paths[first], connector.name
            ))
            .into());
        }
        connectors.push(connector);
    }

    Ok(connectors)
}

/// Prints a connector in a form that `apply` reads.
pub(crate) async fn show_connector(
    session: &mut Session,
    client: &Client,
    name: &str,
) -> anyhow::Result<Exit> {
    let info = client.connector(name).await?;
    print_json(
        session,
        &json!({"name": info["name"], "config": info["config"]}),
    )?;
    Ok(Exit::SUCCESS)
}

/// Creates connectors from config files. With `may_replace`, existing connectors are updated.
pub(crate) async fn store_connectors(
    session: &mut Session,
    client: &Client,
    paths: &[String],
    may_replace: bool,
    is_dry: bool,
) -> anyhow::Result<Exit> {
    let connectors = read_connector_files(session, paths)?;

    let mut plan = Vec::new();
    for (path, connector) in paths.iter().zip(&connectors) {
        let name = &connector.name;
        let config = json!(connector.config);

        let stored = client.find(&connector_path(name, "/config")).await?;
        if stored.is_some() && !may_replace {
            let path = ottla_wire::common::escape::shell_word(path);
            return Err(Failure::new(format!("the connector '{name}' exists"))
                .advise(format!("'ottla connect apply {path}' replaces its config"))
                .into());
        }

        validate(session, client, path, &config).await?;
        if let Some(class) = stored
            .as_ref()
            .map(|stored| json_str(&stored["connector.class"]))
            .filter(|_| !is_dry)
            && short_class_name(class) != short_class_name(json_str(&config["connector.class"]))
            && !session.confirm(
                &format!("'{name}' is a {class}, and {path} has another class. Replace it?"),
                true,
            )?
        {
            return Ok(Exit::FAILURE);
        }

        plan.push((
            connector,
            stored.map(|stored| changed_keys(&stored, &config)),
            config,
        ));
    }

    if !is_dry {
        check_profiles(session, client).await?;
    }

    let mut results = Vec::new();
    // `keys` are the changed keys, or `None` for a new connector.
    for (connector, keys, config) in plan {
        let name = &connector.name;
        let would = |done: &'static str, would: &'static str| if is_dry { would } else { done };
        let (result, sentence) = match &keys {
            None => (
                "created",
                format!("{} connector {name}.", would("Created", "Would create")),
            ),
            Some(keys) if keys.is_empty() => (
                "unchanged",
                format!("Connector {name} has this config already."),
            ),
            Some(keys) => (
                "changed",
                format!(
                    "{} {} of connector {name}.",
                    would("Set", "Would set"),
                    join_names(keys, "and")
                ),
            ),
        };

        match result {
            "created" if !is_dry => {
                _ = client
                    .ask(Method::POST, "/connectors", Some(&connector.to_json()))
                    .await?
            }
            "changed" if !is_dry => {
                _ = client
                    .ask(Method::PUT, &connector_path(name, "/config"), Some(&config))
                    .await?
            }
            _ => {}
        }

        print_message(session, &sentence)?;
        results.push(json!({"name": name, "result": result, "keys": keys, "dry_run": is_dry}));
    }

    print_results(session, &results)
}

pub(crate) async fn check_profiles(session: &Session, client: &Client) -> anyhow::Result<()> {
    profile::allows_service_change(session, &client.cluster_id().await?, "its connectors")
}

fn short_class_name(class: &str) -> &str {
    class
        .rsplit('.')
        .next()
        .unwrap_or(class)
        .trim_end_matches("Connector")
}

/// Returns the keys that differ. Secrets count as different, because ottla's workers mask them.
fn changed_keys(stored: &Value, config: &Value) -> Vec<String> {
    let keys = |config: &Value| {
        config
            .as_object()
            .into_iter()
            .flat_map(|all| all.keys().cloned())
            .collect::<Vec<_>>()
    };
    let changed = keys(config)
        .into_iter()
        .filter(|key| stored[key] != config[key]);
    changed
        .chain(
            keys(stored)
                .into_iter()
                .filter(|key| config[key].is_null())
                .map(|key| format!("{key} (removed)")),
        )
        .collect()
}

/// Prints the warnings and problems of a config, and fails if there is a problem.
async fn validate(
    session: &mut Session,
    client: &Client,
    path: &str,
    config: &Value,
) -> anyhow::Result<()> {
    let class = Some(json_str(&config["connector.class"]).trim()).filter(|class| !class.is_empty());
    let class = class.ok_or_else(|| {
        Failure::new(format!("{path} lacks connector.class"))
            .advise("'ottla connect plugins' lists them")
    })?;

    let infos = client
        .ask(
            Method::PUT,
            &format!(
                "/connector-plugins/{}/config/validate",
                encode_segment(class)
            ),
            Some(config),
        )
        .await;

    let infos = infos.with_context(|| path.to_owned())?;
    for warning in json_array(&infos["configs"])
        .iter()
        .flat_map(|key| json_array(&key["value"]["warnings"]))
        .map(json_str)
    {
        session.warn(format_args!("{path}: {warning}"));
    }

    let mut problems: Vec<&str> = Vec::new();
    for error in json_array(&infos["configs"])
        .iter()
        .flat_map(|key| json_array(&key["value"]["errors"]))
        .map(json_str)
    {
        if !problems.contains(&error) {
            problems.push(error);
        }
    }

    let Some((last, others)) = problems.split_last() else {
        return Ok(());
    };
    others
        .iter()
        .for_each(|problem| session.warn(format_args!("{path}: {problem}")));
    Err(Failure::new(format!("{path}: {last}")).into())
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    Pause,
    Stop,
    Resume,
    Restart { only_failed: bool },
    RestartTask(u32),
    Delete,
}

/// Pauses, stops, resumes, restarts or deletes the named connectors.
pub(crate) async fn run_lifecycle_action(
    session: &mut Session,
    client: &Client,
    change: Lifecycle,
    names: &[String],
) -> anyhow::Result<Exit> {
    // Check that all the connectors exist before changing any.
    for name in names {
        client.connector_summary(name).await?;
    }

    let (action, method, path_suffix, verb) = match change {
        Lifecycle::Pause => ("pause", Method::PUT, "/pause", "Pausing"),
        Lifecycle::Stop => ("stop", Method::PUT, "/stop", "Stopping"),
        Lifecycle::Resume => ("resume", Method::PUT, "/resume", "Resuming"),
        Lifecycle::Restart { only_failed: true } => (
            "restart",
            Method::POST,
            "/restart?includeTasks=true&onlyFailed=true",
            "Restarting the failed parts of",
        ),
        Lifecycle::Restart { only_failed: false } => (
            "restart",
            Method::POST,
            "/restart?includeTasks=true&onlyFailed=false",
            "Restarting",
        ),
        Lifecycle::RestartTask(task) => (
            "restart",
            Method::POST,
            &*format!("/tasks/{task}/restart"),
            &*format!("Restarting task {task} of"),
        ),
        Lifecycle::Delete => ("delete", Method::DELETE, "", "Deleted"),
    };

    let question = format!(
        "Delete {}? The config is lost; the offsets stay.",
        join_names(names, "and")
    );
    if change == Lifecycle::Delete && !session.confirm(&question, true)? {
        return Ok(Exit::FAILURE);
    }

    check_profiles(session, client).await?;
    let mut results = Vec::new();
    for name in names {
        client
            .ask(method.clone(), &connector_path(name, path_suffix), None)
            .await?;
        print_message(session, &format!("{verb} connector {name}."))?;
        results.push(match change {
            Lifecycle::RestartTask(task) => json!({"name": name, "action": action, "task": task}),
            _ => json!({"name": name, "action": action}),
        });
    }

    print_results(session, &results)
}

pub(crate) fn print_message(session: &mut Session, sentence: &str) -> std::io::Result<()> {
    if session.format() == Format::Json {
        Ok(())
    } else {
        writeln!(session.out, "{}", line(sentence))
    }
}

pub(crate) fn print_results(session: &mut Session, results: &[Value]) -> anyhow::Result<Exit> {
    if session.format() == Format::Json {
        print_json(session, &results)?;
    }
    Ok(Exit::SUCCESS)
}
