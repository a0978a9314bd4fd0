//! Kafka Connect connectors and their dead-letter queues.
//!
//! Apache Kafka's workers return passwords in clear text, so the console redacts them. Updates
//! apply only the user's edits to the stored config, so a redaction mask is never saved.

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::Method;
use ottla_cli::secret_text::HIDDEN;
use ottla_client_core::{ClientKind, Consumer};
use ottla_connect_cli::{
    CONSUMER_PROPERTIES, Queue, ResendJob, Subscription, count_by_cause, dead_letter_topic,
    encode_segment, has_only_references, is_connection_key, is_named_as_secret, ledger_entries,
    mask_url_passwords, sink_group_id, snapshots_of, state_of,
};
use ottla_operations::groups::status::Lag;
use ottla_wire::common::escape::shell_word;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use super::internal_topics::{self, TopicAction};
use crate::call::ApiCall;
use crate::fields::{Fields, array_or_empty, invalid_field, long_as_string, str_or_empty};
use crate::list::{self, MAX_ROWS, SortKey};
use crate::plan::{ChangePlan, flag};
use crate::problem::{Cause, Result};
use crate::records::fetch::{FetchSpec, first_record};
use crate::rest::RestClient;
use crate::shell_input;
use crate::snapshot::{Group, Snapshot};
use crate::work::now_ms;
use ottla_wire::common::errors::pluralize;

/// The timeout for fetching lag. If it expires, connector states are shown without lag.
const LAG_TIMEOUT: Duration = Duration::from_secs(1);
const DEAD_LETTER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a task error counts as recent: twice the default maximum retry backoff.
const RECENT_ERROR_MS: i64 = 120_000;
const CLASS: &str = "connector.class";

/// URL-encodes a name. Rejects `.` and `..`, which a proxy would treat as relative paths.
fn encode_path_segment(name: &str) -> Result<String> {
    if name.trim_matches('.').is_empty() {
        Err(invalid_field("connector", "more than dots"))
    } else {
        Ok(encode_segment(name).to_string())
    }
}

fn connector_path(call: &ApiCall, below: &str) -> Result<String> {
    Ok(format!(
        "/connectors/{}{below}",
        encode_path_segment(call.name("connector")?)?
    ))
}

/// Returns the `ottla connect` command line that is equivalent to a change. It has `--user` only if
/// the console has its own login for Connect, and neither a logged-in user nor a profile.
fn cli_command(call: &ApiCall, rest: &RestClient, words: &str) -> String {
    let console_login = call
        .clients()
        .settings
        .connect
        .as_ref()
        .and_then(|service| service.own_login.as_ref());
    // `password` is a placeholder for the name of a file. The password itself is never shown.
    let login_flags = console_login
        .filter(|_| call.clients().login.is_none() && call.clients().settings.profile.is_none())
        .map(|login| flag("user", &login.user) + " --password-file password");
    format!(
        "ottla connect {words}{}{}",
        call.clients().service_flags("url", rest.url()),
        login_flags.unwrap_or_default()
    )
}

/// Returns the age of the last heartbeat that a mirror has copied.
/// Returns `None` for any other connector, or if the heartbeat cannot be read.
async fn mirror_delay(call: &ApiCall, snapshot: &Snapshot, config: &Value) -> Option<i64> {
    str_or_empty(&config[CLASS])
        .ends_with("MirrorSourceConnector")
        .then_some(())?;
    let name = format!("{}.heartbeats", config["source.cluster.alias"].as_str()?);
    let wanted = FetchSpec {
        partition: 0,
        offset: snapshot.topic(&name)?.partition(0)?.end? - 1,
        max_bytes: 1,
        is_stable: false,
    };
    let (found, _) = timeout(
        LAG_TIMEOUT,
        first_record(call.admin().await.ok()?.cluster(), &name, wanted),
    )
    .await
    .ok()?
    .ok()?;

    let sampled_ms = snapshot.times.last().copied().unwrap_or_else(now_ms);
    let (heartbeat, _) = found?;
    Some(sampled_ms.saturating_sub(heartbeat.timestamp).max(0))
}

async fn snapshot(call: &ApiCall) -> Option<std::sync::Arc<Snapshot>> {
    Some(
        timeout(LAG_TIMEOUT, call.sampler.view())
            .await
            .ok()?
            .ok()?
            .snapshot,
    )
}

fn sink_group<'a>(info: &Value, snapshot: Option<&'a Snapshot>) -> Option<&'a Group> {
    snapshot
        .filter(|_| info["type"] == "sink" && info["config"].is_object())?
        .group(&sink_group_id(info))
}

/// Returns the lag of a sink's group, including subscribed topics that the group lacks so far.
fn sink_lag(info: &Value, snapshot: Option<&Snapshot>) -> Option<Lag> {
    let group = sink_group(info, snapshot)?;
    let subscription = Subscription::from_info(info);

    let new_topics = snapshot?
        .topics
        .iter()
        .filter(|topic| subscription.has(topic.name()) && !group.reads(topic.name()));
    let uncommitted = new_topics
        .flat_map(|topic| &topic.partitions)
        .map(|log| Lag {
            total: None,
            max: log.end.zip(log.start).map(|(end, start)| end - start),
        });

    let own = (!group.partitions.is_empty()).then(|| group.lag());
    Some(Lag::sum(uncommitted.chain(own)))
}

/// Returns the last non-fatal error of a connector or task. Only ottla's workers report it.
fn last_error(part: &Value) -> Option<Value> {
    let error = &part["last_error"];
    Some(json!({
        "message": mask_url_passwords(error["message"].as_str()?),
        "timeMs": error["timestamp"].as_i64()?,
    }))
}

/// Returns whether a connector may be stuck without having failed: retrying, or `UNASSIGNED`.
pub(super) fn is_degraded(status: &Value) -> bool {
    let parts = array_or_empty(&status["tasks"])
        .iter()
        .chain([&status["connector"]]);
    match state_of(status) {
        "UNASSIGNED" => true,
        "RUNNING" => parts
            .filter_map(|part| part["last_error"]["timestamp"].as_i64())
            .any(|time| time > now_ms() - RECENT_ERROR_MS),
        _ => false,
    }
}

/// Extracts a task's counters from `GET /progress`, which only ottla's workers have.
fn task_progress(numbers: &Value) -> Value {
    let age = numbers["last_record_timestamp"]
        .as_i64()
        .map(|time| now_ms().saturating_sub(time).max(0));
    let staleness = numbers["staleness_ms"].as_i64();
    let last_delay = numbers["milliseconds_behind_source"].as_i64();
    // Without staleness, the delay dates from when the task read its last record.
    let delay_age = age
        .zip(last_delay)
        .filter(|_| staleness.is_none())
        .map(|(age, delay)| age.saturating_sub(delay));
    json!({
        "lag": long_as_string(numbers["lag"].as_i64()),
        "behindMs": staleness.or(last_delay),
        "behindAgeMs": delay_age,
        "recordAgeMs": age,
        "commitTimeMs": numbers["last_commit_timestamp"].as_i64(),
        "heldPartitions": numbers["held_partitions"].as_u64().unwrap_or(0),
    })
}

async fn connector_row(
    call: &ApiCall,
    info: &Value,
    status: &Value,
    progress: &Value,
    snapshot: Option<&Snapshot>,
) -> Value {
    let trace = |part: &Value| part["trace"].as_str().map(mask_url_passwords);
    let task = |task: &Value| {
        let worker = str_or_empty(&task["worker_id"]);
        let progress =
            task_progress(&progress[str_or_empty(&info["name"])][task["id"].to_string()]);
        json!({
            "id": task["id"],
            "state": task["state"],
            "worker": worker,
            "trace": trace(task),
            "lastError": last_error(task),
            "progress": progress,
        })
    };
    let group = sink_group(info, snapshot);
    let lag = sink_lag(info, snapshot).unwrap_or_default();
    let delay = async { mirror_delay(call, snapshot?, &info["config"]).await }.await;
    json!({
        "name": info["name"],
        "type": str_or_empty(&info["type"]),
        "class": str_or_empty(&info["config"][CLASS]),
        "state": state_of(status),
        "trace": trace(&status["connector"]),
        "tasks": array_or_empty(&status["tasks"]).iter().map(task).collect::<Value>(),
        "lag": long_as_string(lag.worst()),
        "minLag": long_as_string(lag.total),
        "maxLag": long_as_string(lag.max),
        "lagSeconds": group.and_then(|group| group.seconds.last()),
        "delayMs": delay,
        "deadLetterTopic": dead_letter_topic(info).ok(),
        "lastError": last_error(&status["connector"]),
        "ledgerEntries": ledger_entries(status).len(),
        "isJar": status["connector"]["runtime"] == "java",
        "isDegraded": is_degraded(status),
    })
}

fn ledger_entry(call: &ApiCall, rest: &RestClient, connector: &str, entry: &Value) -> Value {
    // The connector suggests this command without knowing how to reach its worker.
    let words = format!(
        "snapshot {} {}",
        shell_word(connector),
        shell_word(str_or_empty(&entry["table"]))
    );
    let command = cli_command(call, rest, &words);
    let fix = mask_url_passwords(str_or_empty(&entry["cure"]))
        .replace(&format!("ottla connect {words}"), &format!("'{command}'"));
    let sighting = |sighting: &Value| {
        json!({
            "offset": sighting["offset"].as_str(),
            "timeMs": sighting["timestamp"].as_i64().unwrap_or_default(),
        })
    };
    json!({
        "table": str_or_empty(&entry["table"]),
        "column": entry["column"].as_str(),
        "count": long_as_string(entry["count"].as_i64()),
        "problem": mask_url_passwords(str_or_empty(&entry["problem"])),
        "commands": Vec::from_iter(fix.contains(&command).then_some(&command)),
        "cure": fix,
        "first": sighting(&entry["first"]),
        "last": sighting(&entry["last"]),
    })
}

fn table_snapshot(snapshot: &Value) -> Value {
    let error = snapshot["error"].as_str().map(mask_url_passwords);
    json!({
        "table": str_or_empty(&snapshot["table"]),
        "state": str_or_empty(&snapshot["state"]),
        "rows": long_as_string(snapshot["rows"].as_i64()),
        "error": error,
    })
}

/// Returns a page of connectors, each built from its `info`, `status` and lag.
pub(crate) async fn list(call: &ApiCall) -> Result<Value> {
    let rest = call.clients().connect().await?;
    let (names, expanded, progress, snapshot) = tokio::join!(
        rest.get("/connectors"),
        rest.get("/connectors?expand=info&expand=status&optional=info"),
        rest.get("/progress"),
        snapshot(call)
    );
    let names = names?;
    let expanded = expanded?;
    let progress = progress.unwrap_or_default();

    // Connect's expanded list omits connectors that have no status yet.
    let expand = |name: &Value| {
        expanded
            .get(str_or_empty(name))
            .filter(|connector| connector.is_object())
            .cloned()
            .unwrap_or_else(|| json!({"info": {"name": name}}))
    };

    let mut all: Vec<Value> = array_or_empty(&names).iter().map(expand).collect();

    // A user who may not read configs gets only the status, which has the name and type too.
    for connector in all
        .iter_mut()
        .filter(|connector| connector["info"].is_null())
    {
        connector["info"] = connector["status"].clone();
    }

    all.sort_by(|one, other| {
        str_or_empty(&one["info"]["name"]).cmp(str_or_empty(&other["info"]["name"]))
    });
    for connector in &mut all {
        connector["lag"] = sink_lag(&connector["info"], snapshot.as_deref())
            .and_then(Lag::worst)
            .into();
    }

    let page = list::paginate(call, all.iter().collect(), |connector, field| {
        Some(match field {
            "name" | "type" => SortKey::Text(str_or_empty(&connector["info"][field])),
            "class" => SortKey::Text(str_or_empty(&connector["info"]["config"][CLASS])),
            "state" => SortKey::Text(state_of(&connector["status"])),
            "tasks" => SortKey::count(array_or_empty(&connector["status"]["tasks"]).len()),
            "lag" => SortKey::from_number(connector["lag"].as_f64()),
            _ => return None,
        })
    })?;

    let mut rows = Vec::new();
    for connector in &page.rows {
        rows.push(
            connector_row(
                call,
                &connector["info"],
                &connector["status"],
                &progress,
                snapshot.as_deref(),
            )
            .await,
        );
    }

    Ok(page.answer(rows.into(), all.len()))
}

/// The keys that a connector's plugin declares as passwords.
struct SecretKeys(BTreeSet<String>);

impl SecretKeys {
    /// Fetches the plugin's config keys of type `PASSWORD`. A failed request yields no keys.
    async fn fetch(rest: &RestClient, config: &Value) -> SecretKeys {
        let keys = async {
            rest.get(&format!(
                "/connector-plugins/{}/config",
                encode_path_segment(str_or_empty(&config[CLASS]))?
            ))
            .await
        }
        .await
        .unwrap_or_default();
        SecretKeys(
            array_or_empty(&keys)
                .iter()
                .filter(|key| key["type"] == "PASSWORD")
                .map(|key| str_or_empty(&key["name"]).to_owned())
                .collect(),
        )
    }

    /// Returns the redacted value, or `None` if all of it is secret.
    fn shown(&self, name: &str, value: &str) -> Option<String> {
        let is_secret = (self.0.contains(name) || is_named_as_secret(name))
            && !value.trim().is_empty()
            && !has_only_references(name, value);
        (!is_secret && value != HIDDEN).then(|| mask_url_passwords(value))
    }

    fn text(&self, name: &str, value: &Value) -> String {
        self.shown(name, str_or_empty(value))
            .unwrap_or_else(|| HIDDEN.to_owned())
    }
}

/// Returns a connector's status, config, topics and offsets, without its secrets.
pub(crate) async fn details(call: &ApiCall) -> Result<Value> {
    let (rest, name) = (call.clients().connect().await?, call.name("connector")?);
    let [info_path, status_path, topics_path, offsets_path] = [
        connector_path(call, "")?,
        connector_path(call, "/status")?,
        connector_path(call, "/topics")?,
        connector_path(call, "/offsets")?,
    ];

    let (info, status, topics, offsets, progress, snapshot) = tokio::join!(
        rest.get(&info_path),
        rest.get(&status_path),
        rest.get(&topics_path),
        rest.get(&offsets_path),
        rest.get("/progress"),
        snapshot(call)
    );

    // A user who may not read configs gets only the status, which has the name and type too.
    let info = info.or_else(|problem| {
        if problem.cause == Cause::Denied {
            status.clone()
        } else {
            Err(problem)
        }
    });

    let info = info?;
    let status = status.unwrap_or_default();
    let topics = topics.unwrap_or_default();
    let offsets = offsets.unwrap_or_default();
    let secrets = SecretKeys::fetch(rest, &info["config"]).await;
    let mut config: Vec<(&String, &Value)> =
        info["config"].as_object().into_iter().flatten().collect();
    config.sort_by_key(|(name, _)| *name);

    let config = config.into_iter().map(|(name, value)| {
        let shown = secrets.shown(name, str_or_empty(value));
        json!({"name": name, "isSecret": shown.is_none(), "value": shown})
    });
    let offset = |entry: &Value| {
        json!({
            "partition": mask_url_passwords(&entry["partition"].to_string()),
            "offset": entry["offset"].to_string(),
        })
    };
    Ok(json!({
        "connector": connector_row(
            call,
            &info,
            &status,
            &progress.unwrap_or_default(),
            snapshot.as_deref(),
        )
        .await,
        "config": config.collect::<Value>(),
        "topics": array_or_empty(&topics[name]["topics"]),
        "group": (info["type"] == "sink" && info["config"].is_object())
            .then(|| sink_group_id(&info)),
        "ledger": ledger_entries(&status)
            .iter()
            .map(|entry| ledger_entry(call, rest, name, entry))
            .collect::<Value>(),
        "snapshots": snapshots_of(&status).iter().map(table_snapshot).collect::<Value>(),
        "offsets": array_or_empty(&offsets["offsets"])
            .iter()
            .take(MAX_ROWS)
            .map(offset)
            .collect::<Value>(),
    }))
}

pub(crate) async fn plugins(call: &ApiCall) -> Result<Value> {
    let plugins = call
        .clients()
        .connect()
        .await?
        .get("/connector-plugins")
        .await?;
    let row = |plugin: &Value| {
        json!({
            "class": str_or_empty(&plugin["class"]),
            "type": str_or_empty(&plugin["type"]),
            "version": str_or_empty(&plugin["version"]),
        })
    };
    Ok(json!({"rows": array_or_empty(&plugins).iter().map(row).collect::<Value>()}))
}

/// A connector's stored config, if it has one, and that config with the request's changes.
struct ConfigEdit {
    stored: Option<Value>,
    config: Value,
    secrets: SecretKeys,
    /// The worker's config validation response.
    checked: Value,
}

impl ConfigEdit {
    /// Validates an edit. This can contact hosts in the config, so it is restricted like a change.
    async fn check(call: &ApiCall, rest: &RestClient) -> Result<ConfigEdit> {
        call.clients().require_connectors_allowed()?;
        let (write_access, changes) = (
            call.clients().write_access(rest).await?,
            call.pairs("changes")?,
        );
        let stored = match rest.get(&connector_path(call, "/config")?).await {
            Err(problem) if problem.cause == Cause::NotFound => None,
            stored => Some(stored?),
        };
        let old: Map<String, Value> = stored
            .as_ref()
            .and_then(Value::as_object)
            .cloned()
            .unwrap_or_default();
        let mut config = old.clone();

        for (name, value) in &changes {
            match value {
                Some(value) if value.contains(HIDDEN) => {
                    return Err(invalid_field(
                        name,
                        &format!("typed again, with its secret in the place of {HIDDEN}"),
                    ));
                }
                Some(value) => config.insert(name.clone(), value.as_str().into()),
                None => config.remove(name),
            };
        }

        config.insert("name".to_owned(), call.name("connector")?.into());
        let config = Value::from(config);
        let secrets = SecretKeys::fetch(rest, stored.as_ref().unwrap_or(&config)).await;
        let is_kept_secret = |(name, value): &(&String, &Value)| {
            !changes.contains_key(*name) && secrets.text(name, value).contains(HIDDEN)
        };
        let changes_connection = |name: &&String| {
            old.get(*name) != config.get(*name)
                && [old.get(*name), config.get(*name)]
                    .iter()
                    .flatten()
                    .any(|value| is_connection_key(name, str_or_empty(value)))
        };

        if let Some(((secret, _), address)) = old
            .iter()
            .find(is_kept_secret)
            .zip(changes.keys().find(changes_connection))
        {
            let problem = Cause::Invalid.because(format!(
                "changing '{address}' could send the stored '{secret}' to another server"
            ));
            return Err(problem.advise("type that secret again"));
        }

        let class = Some(str_or_empty(&config[CLASS]).trim())
            .filter(|class| !class.is_empty())
            .ok_or_else(|| invalid_field(CLASS, "given"))?;
        let checked = write_access
            .send(
                Method::PUT,
                &format!(
                    "/connector-plugins/{}/config/validate",
                    encode_path_segment(class)?
                ),
                Some(&config),
            )
            .await?;

        Ok(ConfigEdit {
            stored,
            config,
            secrets,
            checked,
        })
    }

    /// Returns each validation error as the config key and the message, with URL passwords masked.
    fn errors(&self) -> Vec<(&str, String)> {
        let mut errors = Vec::new();
        for value in array_or_empty(&self.checked["configs"])
            .iter()
            .map(|key| &key["value"])
        {
            errors.extend(array_or_empty(&value["errors"]).iter().map(|error| {
                (
                    str_or_empty(&value["name"]),
                    mask_url_passwords(str_or_empty(error)),
                )
            }));
        }
        errors
    }
}

pub(crate) async fn validate(call: &ApiCall) -> Result<Value> {
    let edit = ConfigEdit::check(call, call.clients().connect().await?).await?;
    let definitions = array_or_empty(&edit.checked["configs"])
        .iter()
        .map(|key| &key["definition"])
        .filter(|definition| definition.is_object());
    let keys = definitions.map(|definition| {
        let is_secret = definition["type"] == "PASSWORD";
        let default = definition["default_value"].as_str().filter(|_| !is_secret);
        json!({
            "name": definition["name"],
            "isRequired": definition["required"] == true,
            "isSecret": is_secret,
            "default": default,
            "doc": str_or_empty(&definition["documentation"]),
        })
    });
    let errors = edit
        .errors()
        .into_iter()
        .map(|(name, message)| json!({"name": name, "message": message}));
    Ok(json!({"errors": errors.collect::<Value>(), "keys": keys.collect::<Value>()}))
}

/// Returns a warning if the connector is paused or stopped, and stays so until it is resumed.
async fn paused_warning(call: &ApiCall, rest: &RestClient) -> Result<Option<String>> {
    let status = rest
        .get(&connector_path(call, "/status")?)
        .await
        .unwrap_or_default();
    let state = str_or_empty(&status["connector"]["state"]);
    Ok(matches!(state, "PAUSED" | "STOPPED")
        .then(|| format!("It stays {} until you resume it", state.to_lowercase())))
}

/// Plans creating a connector, or changing its config.
pub(crate) async fn configure(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let (rest, name, is_new) = (
        call.clients().connect().await?,
        call.name("connector")?,
        call.flag("isNew")?,
    );
    let (edit, write_access, path) = (
        ConfigEdit::check(call, rest).await?,
        call.clients().write_access(rest).await?,
        connector_path(call, "/config")?,
    );

    match (&edit.stored, edit.errors().first()) {
        (Some(_), _) if is_new => {
            return Err(Cause::Failed
                .because(format!("the connector '{name}' exists"))
                .advise("choose another name"));
        }
        (None, _) if !is_new => {
            return Err(Cause::NotFound.because(format!("there is no connector '{name}'")));
        }
        (_, Some((key, message))) => {
            return Err(Cause::Invalid.because(format!("'{key}': {message}")));
        }
        _ => {}
    }

    let ConfigEdit {
        stored,
        config,
        secrets,
        ..
    } = edit;
    let stored = stored.unwrap_or_default();
    let changed = call.pairs("changes")?.into_keys().collect::<Vec<_>>();

    let rows = changed
        .iter()
        .map(|key| {
            vec![
                key.clone(),
                secrets.text(key, &stored[key]),
                secrets.text(key, &config[key]),
            ]
        })
        .collect();

    let shown: Value = config
        .as_object()
        .into_iter()
        .flatten()
        .map(|(key, value)| (key, secrets.text(key, value)))
        .collect();
    let verb = if is_new { "create" } else { "apply" };
    let file = json!({"name": name, "config": shown}).to_string();
    let command = shell_input::with_file(&file, |path| {
        cli_command(call, rest, &format!("{verb} {path}"))
    });

    let effect = match is_new {
        true => format!("Connector '{name}' will be created, and will start."),
        false => format!(
            "Connector '{name}' will restart with a new {}.",
            changed.join(", ")
        ),
    };

    let paused = if is_new {
        None
    } else {
        paused_warning(call, rest).await?
    };

    let apply = async move {
        match is_new {
            true => {
                write_access
                    .send(
                        Method::POST,
                        "/connectors",
                        Some(&json!({"name": name, "config": config})),
                    )
                    .await?
            }
            false => write_access.send(Method::PUT, &path, Some(&config)).await?,
        };
        Ok(format!("Connector '{name}' has the config."))
    };

    Ok(ChangePlan::new(effect, command, Box::pin(apply))
        .with_table(&["Key", "Now", "Then"], rows)
        .warn(paused))
}

/// Plans pausing, resuming, stopping, restarting or deleting a connector, or restarting one task.
pub(crate) async fn change_state(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let (rest, name, task) = (
        call.clients().connect().await?,
        call.name("connector")?,
        call.maybe_int("task")?,
    );
    let action = call.word("action", &["pause", "resume", "stop", "restart", "delete"])?;
    let write_access = call.clients().write_access(rest).await?;

    let (method, subpath, done) = match (action, task) {
        ("restart", Some(task)) => (Method::POST, format!("/tasks/{task}/restart"), "restarted"),
        (_, Some(_)) => return Err(invalid_field("action", "restart for a task")),
        ("restart", None) => (
            Method::POST,
            "/restart?includeTasks=true".to_owned(),
            "restarted",
        ),
        ("pause", None) => (Method::PUT, "/pause".to_owned(), "paused"),
        ("resume", None) => (Method::PUT, "/resume".to_owned(), "resumed"),
        ("stop", None) => (Method::PUT, "/stop".to_owned(), "stopped"),
        _ => call
            .clients()
            .require_connectors_allowed()
            .map(|()| (Method::DELETE, String::new(), "deleted"))?,
    };

    // Fail in the preview already if the connector does not exist.
    rest.get(&connector_path(call, "")?).await?;
    let path = connector_path(call, &subpath)?;
    let deletes = action == "delete";

    let (what, command) = match task {
        Some(task) => (
            format!("Task {task} of '{name}'"),
            cli_command(
                call,
                rest,
                &format!("restart --task {task} {}", shell_word(name)),
            ),
        ),
        None => (
            format!("Connector '{name}'"),
            cli_command(call, rest, &format!("{action} {}", shell_word(name))),
        ),
    };

    let effect = format!("{what} will be {done}.");
    let paused = if action == "restart" {
        paused_warning(call, rest).await?
    } else {
        None
    };
    let apply = async move {
        write_access
            .send(method, &path, None)
            .await
            .map(|_| format!("{what} was {done}."))
    };
    Ok(ChangePlan::new(effect, command, Box::pin(apply))
        .warn(paused)
        .warn(deletes.then_some("The connector's config is deleted, but its offsets are kept"))
        .require_confirmation(deletes.then_some(name)))
}

pub(crate) async fn clear_ledger(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let (rest, name, table) = (
        call.clients().connect().await?,
        call.name("connector")?,
        call.text("table")?,
    );
    let (write_access, status) = (
        call.clients().write_access(rest).await?,
        rest.get(&connector_path(call, "/status")?).await?,
    );
    let entries = ledger_entries(&status)
        .iter()
        .filter(|entry| entry["table"] == table)
        .map(|entry| ledger_entry(call, rest, name, entry));
    let rows = entries
        .map(|entry| {
            ["column", "problem"]
                .map(|field| str_or_empty(&entry[field]).to_owned())
                .into()
        })
        .collect();

    let path = connector_path(call, &format!("/ledger?table={}", encode_segment(table)))?;
    let command = cli_command(
        call,
        rest,
        &format!("ledger {} {} --clear", shell_word(name), shell_word(table)),
    );
    let apply = async move {
        write_access
            .send(Method::DELETE, &path, None)
            .await
            .map(|_| format!("The entries for '{table}' were cleared."))
    };
    Ok(ChangePlan::new(
        format!("The ledger entries of '{name}' for '{table}' will be cleared."),
        command,
        Box::pin(apply),
    )
    .with_table(&["Column", "Problem"], rows)
    .warn(["This repairs no data, so apply the fix first"]))
}

/// Opens the connector's dead-letter queue with the user's own clients, so that the topic's ACLs
/// apply.
async fn open_dead_letter_queue(call: &ApiCall, rest: &RestClient) -> Result<Queue> {
    let info = rest.get(&connector_path(call, "")?).await?;
    let admin = call.admin().await?;
    // Fail early if the connector has no dead-letter topic.
    dead_letter_topic(&info)?;
    if rest.get("/").await?["kafka_cluster_id"].as_str()
        != admin.cluster().metadata().cluster_id.as_deref()
    {
        return Err(Cause::Failed
            .because("the Connect worker and the console use different clusters")
            .advise("start a console for the worker's cluster"));
    }
    let consumer = Consumer::new(
        &call
            .clients()
            .config(ClientKind::Consumer, &CONSUMER_PROPERTIES)?,
    )
    .await?;
    Ok(Queue::from_info(&info, admin.clone(), consumer).await?)
}

async fn with_timeout<T>(work: impl Future<Output = anyhow::Result<T>>) -> Result<T> {
    let late = |_| {
        Cause::Limit
            .because("the dead letters take more than a minute to read")
            .advise("use the command line; see 'ottla connect dead-letters --help'")
    };
    Ok(timeout(DEAD_LETTER_TIMEOUT, work).await.map_err(late)??)
}

pub(crate) async fn dead_letters(call: &ApiCall) -> Result<Value> {
    let mut queue = open_dead_letter_queue(call, call.clients().connect().await?).await?;
    let causes = with_timeout(count_by_cause(&mut queue, true)).await?;
    let rows = causes.iter().map(|cause| {
        let message = mask_url_passwords(&cause.message);
        json!({
            "cause": message,
            "stage": cause.stage,
            "message": message,
            "count": cause.count,
            "firstTime": long_as_string(cause.times.0),
            "lastTime": long_as_string(cause.times.1),
            "example": {
                "topic": queue.topic,
                "partition": cause.partition,
                "offset": long_as_string(cause.offset),
            },
        })
    });
    Ok(json!({
        "topic": queue.topic,
        "waiting": causes.iter().map(|cause| cause.count).sum::<u64>(),
        "causes": rows.collect::<Value>(),
        "notes": [],
    }))
}

/// Plans sending a connector's pending dead letters back to their topics.
pub(crate) async fn replay(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let (rest, name) = (call.clients().connect().await?, call.name("connector")?);
    let mut queue = open_dead_letter_queue(call, rest).await?;
    for (partition, end) in &mut queue.ends {
        *end = call.pinned(partition, *end)?.unwrap_or(0);
    }

    let shown = queue.ends.clone().into_iter().collect();
    let mut resending = with_timeout(ResendJob::plan(queue)).await?;
    let total = |resending: &ResendJob| {
        pluralize(
            resending
                .counts()
                .iter()
                .map(|(_, count)| count)
                .sum::<u64>(),
            "dead letter",
        )
    };

    let counts = resending.counts();
    let warnings = resending.warnings();
    let has_duplicates = resending.has_duplicates();
    if counts.is_empty()
        && let Some(unsendable) = warnings.first()
    {
        return Err(Cause::Failed.because(unsendable.clone()));
    }

    if counts.is_empty() {
        return Err(Cause::NotFound
            .because(format!("'{name}' has no pending dead letters"))
            .advise("all have been replayed"));
    }

    for (topic, _) in &counts {
        internal_topics::check_action(call, topic, TopicAction::Write).await?;
    }

    let words = format!(
        "resend {}{}",
        shell_word(name),
        if has_duplicates {
            " --allow-duplicates"
        } else {
            ""
        }
    );

    let effect = format!(
        "{} of '{name}' will be sent back, each once.",
        total(&resending)
    );
    let command = call.tool(&cli_command(call, rest, &words));

    let apply = async move {
        let producer = call
            .clients()
            .producer(Some(&resending.queue.group))
            .await?;
        let sent = resending.send(&producer).await;
        producer.cluster().close();
        sent?;
        Ok(format!("Sent back {}.", total(&resending)))
    };

    let rows = counts
        .iter()
        .map(|(topic, count)| vec![topic.clone(), count.to_string()])
        .collect();
    Ok(ChangePlan::new(effect, command, Box::pin(apply))
        .about(counts.iter().map(|(topic, _)| topic.as_str()))
        .with_table(&["Topic", "Records"], rows)
        .warn(warnings)
        .require_confirmation(has_duplicates.then_some(name))
        .pin_offsets(shown))
}
