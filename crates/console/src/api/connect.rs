//! Kafka Connect connectors and their dead-letter queues.
//!
//! Apache's workers show passwords, so the console hides them itself. It sends back the stored config
//! with only the user's changes, so a secret that was hidden is never saved in its hidden form.

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::Method;
use ottla_cli::secret_text::HIDDEN;
use ottla_client::{ClientKind, Consumer};
use ottla_connect_cli::internal::{
    CONSUMER_PROPERTIES, Queue, ResendJob, causes, dead_letter_topic, encoded, group_of, has_only_references, is_named_as_secret,
    ledger_of, is_connection_key, snapshots_of, state_of, mask_url_passwords,
};
use ottla_wire::common::escape::shell_word;
use ottla_wire::internal::SharedSort;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use super::internal_topics::{self, TopicAction};
use crate::call::Call;
use crate::fields::{Fields, items_in, long, text_in, wrong};
use crate::list::{self, SortKey, MAX_ROWS};
use crate::plan::{Plan, pluralize, flag};
use crate::problem::{Cause, Result};
use crate::records::fetch::{FetchSpec, first};
use crate::rest::Rest;
use crate::snapshot::{Group, Snapshot};
use crate::work::now_ms;

/// Connector states are shown without lag after this time, such as when the brokers are down.
const LAG_TIMEOUT: Duration = Duration::from_secs(1);
const DEAD_LETTER_TIME: Duration = Duration::from_secs(60);
const CLASS: &str = "connector.class";

/// A proxy would resolve a name of dots as a step in the path.
fn segment(name: &str) -> Result<String> {
    if name.trim_matches('.').is_empty() { Err(wrong("connector", "more than dots")) } else { Ok(encoded(name).to_string()) }
}

fn path_of(call: &Call, below: &str) -> Result<String> {
    Ok(format!("/connectors/{}{below}", segment(call.name("connector")?)?))
}

fn command(call: &Call, rest: &Rest, words: &str) -> String {
    let own = call.clients().settings.connect.as_ref().and_then(|service| service.own_login.as_ref());
    let user = call.clients().login.as_ref().or(own).map(|login| flag("user", &login.user) + " --password-file password");
    format!("ottla connect {words}{}{}", flag("url", rest.url()), user.unwrap_or_default())
}

/// Returns the age of the last heartbeat that a mirror has copied.
async fn mirror_delay(call: &Call, snapshot: &Snapshot, config: &Value) -> Option<i64> {
    text_in(&config[CLASS]).ends_with("MirrorSourceConnector").then_some(())?;
    let name = format!("{}.heartbeats", config["source.cluster.alias"].as_str()?);
    let wanted = FetchSpec { partition: 0, offset: snapshot.topic(&name)?.partition(0)?.end? - 1, max_bytes: 1, is_stable: false };
    let (found, _) = timeout(LAG_TIMEOUT, first(call.admin().await.ok()?.cluster(), &name, wanted)).await.ok()?.ok()?;
    Some(snapshot.times.last().copied().unwrap_or_else(now_ms).saturating_sub(found?.0.timestamp).max(0))
}

async fn snapshot(call: &Call) -> Option<std::sync::Arc<Snapshot>> {
    Some(timeout(LAG_TIMEOUT, call.sampler.view()).await.ok()?.ok()?.snapshot)
}

fn sink_group<'a>(info: &Value, snapshot: Option<&'a Snapshot>) -> Option<&'a Group> {
    snapshot.filter(|_| info["type"] == "sink")?.group(&group_of(info))
}

/// Returns the last non-fatal error of a connector or task. Only ottla's workers report it.
fn last_error(part: &Value) -> Option<Value> {
    let error = &part["last_error"];
    Some(json!({"message": mask_url_passwords(error["message"].as_str()?), "timeMs": error["timestamp"].as_i64()?}))
}

/// Extracts a task's counters from `GET /progress`, which only ottla's workers have.
fn task_progress(numbers: &Value) -> Value {
    let age = numbers["last_record_timestamp"].as_i64().map(|time| now_ms().saturating_sub(time).max(0));
    json!({
        "lag": long(numbers["lag"].as_i64()), "behindMs": numbers["milliseconds_behind_source"].as_i64(), "recordAgeMs": age,
        "commitTimeMs": numbers["last_commit_timestamp"].as_i64(), "heldPartitions": numbers["held_partitions"].as_u64().unwrap_or(0),
    })
}

async fn row(call: &Call, info: &Value, status: &Value, progress: &Value, snapshot: Option<&Snapshot>) -> Value {
    let trace = |part: &Value| part["trace"].as_str().map(mask_url_passwords);
    let task = |it: &Value| {
        let (worker, progress) = (text_in(&it["worker_id"]), task_progress(&progress[text_in(&info["name"])][it["id"].to_string()]));
        json!({"id": it["id"], "state": it["state"], "worker": worker, "trace": trace(it), "lastError": last_error(it), "progress": progress})
    };
    let group = sink_group(info, snapshot);
    let delay = async { mirror_delay(call, snapshot?, &info["config"]).await }.await;
    json!({
        "name": info["name"], "type": text_in(&info["type"]), "class": text_in(&info["config"][CLASS]), "state": state_of(status),
        "trace": trace(&status["connector"]), "tasks": items_in(&status["tasks"]).iter().map(task).collect::<Value>(),
        "lag": long(group.and_then(Group::lag)), "lagSeconds": group.and_then(|group| group.seconds.last()), "delayMs": delay,
        "deadLetterTopic": dead_letter_topic(info).ok(), "lastError": last_error(&status["connector"]),
        "ledgerEntries": ledger_of(status).len(), "isJar": status["connector"]["runtime"] == "java",
    })
}

fn ledger_entry(it: &Value) -> Value {
    let sighting = |it: &Value| json!({"offset": it["offset"].as_str(), "timeMs": it["timestamp"].as_i64().unwrap_or_default()});
    json!({
        "table": text_in(&it["table"]), "column": it["column"].as_str(), "count": long(it["count"].as_i64()),
        "problem": mask_url_passwords(text_in(&it["problem"])), "cure": mask_url_passwords(text_in(&it["cure"])),
        "first": sighting(&it["first"]), "last": sighting(&it["last"]),
    })
}

fn table_snapshot(it: &Value) -> Value {
    let error = it["error"].as_str().map(mask_url_passwords);
    json!({"table": text_in(&it["table"]), "state": text_in(&it["state"]), "rows": long(it["rows"].as_i64()), "error": error})
}

pub(crate) async fn list(call: &Call) -> Result<Value> {
    let rest = call.clients().connect().await?;
    let (names, expanded, progress, snapshot) =
        tokio::join!(rest.get("/connectors"), rest.get("/connectors?expand=info&expand=status"), rest.get("/progress"), snapshot(call));
    let (names, expanded, progress) = (names?, expanded?, progress.unwrap_or_default());
    // The expanded list lacks a connector that has no status yet.
    let both = |name: &Value| {
        expanded.get(text_in(name)).filter(|both| both.is_object()).cloned().unwrap_or_else(|| json!({"info": {"name": name}}))
    };
    let mut all: Vec<Value> = items_in(&names).iter().map(both).collect();
    all.shared_sort_by(|one, other| text_in(&one["info"]["name"]).cmp(text_in(&other["info"]["name"])));
    for both in &mut all {
        both["lag"] = sink_group(&both["info"], snapshot.as_deref()).and_then(Group::lag).into();
    }
    let page = list::page(call, all.iter().collect(), |both, field| {
        Some(match field {
            "name" | "type" => SortKey::Text(text_in(&both["info"][field])),
            "class" => SortKey::Text(text_in(&both["info"]["config"][CLASS])),
            "state" => SortKey::Text(state_of(&both["status"])),
            "tasks" => SortKey::count(items_in(&both["status"]["tasks"]).len()),
            "lag" => SortKey::of(both["lag"].as_f64()),
            _ => return None,
        })
    })?;
    let mut rows = Vec::new();
    for both in &page.rows {
        rows.push(row(call, &both["info"], &both["status"], &progress, snapshot.as_deref()).await);
    }
    Ok(page.answer(rows.into(), all.len()))
}

/// The keys that a connector's plugin declares as passwords.
struct Secrets(BTreeSet<String>);

impl Secrets {
    async fn of(rest: &Rest, config: &Value) -> Secrets {
        let keys =
            async { rest.get(&format!("/connector-plugins/{}/config", segment(text_in(&config[CLASS]))?)).await }.await.unwrap_or_default();
        Secrets(items_in(&keys).iter().filter(|key| key["type"] == "PASSWORD").map(|key| text_in(&key["name"]).to_owned()).collect())
    }

    /// Returns the redacted value, or `None` if all of it is secret.
    fn shown(&self, name: &str, value: &str) -> Option<String> {
        let is_secret =
            (self.0.contains(name) || is_named_as_secret(name)) && !value.trim().is_empty() && !has_only_references(name, value);
        (!is_secret && value != HIDDEN).then(|| mask_url_passwords(value))
    }

    fn text(&self, name: &str, value: &Value) -> String {
        self.shown(name, text_in(value)).unwrap_or_else(|| HIDDEN.to_owned())
    }
}

pub(crate) async fn one(call: &Call) -> Result<Value> {
    let (rest, name) = (call.clients().connect().await?, call.name("connector")?);
    let paths = [path_of(call, "")?, path_of(call, "/status")?, path_of(call, "/topics")?, path_of(call, "/offsets")?];
    let (info, status, topics, offsets, progress, snapshot) = tokio::join!(
        rest.get(&paths[0]),
        rest.get(&paths[1]),
        rest.get(&paths[2]),
        rest.get(&paths[3]),
        rest.get("/progress"),
        snapshot(call)
    );
    let (info, status, topics, offsets) = (info?, status.unwrap_or_default(), topics.unwrap_or_default(), offsets.unwrap_or_default());
    let secrets = Secrets::of(rest, &info["config"]).await;
    let mut config: Vec<(&String, &Value)> = info["config"].as_object().into_iter().flatten().collect();
    config.shared_sort_by_key(|(name, _)| *name);
    let config = config.into_iter().map(|(name, value)| {
        let shown = secrets.shown(name, text_in(value));
        json!({"name": name, "isSecret": shown.is_none(), "value": shown})
    });
    let offset = |it: &Value| json!({"partition": mask_url_passwords(&it["partition"].to_string()), "offset": it["offset"].to_string()});
    Ok(json!({
        "connector": row(call, &info, &status, &progress.unwrap_or_default(), snapshot.as_deref()).await, "config": config.collect::<Value>(),
        "topics": items_in(&topics[name]["topics"]), "group": (info["type"] == "sink").then(|| group_of(&info)),
        "ledger": ledger_of(&status).iter().map(ledger_entry).collect::<Value>(),
        "snapshots": snapshots_of(&status).iter().map(table_snapshot).collect::<Value>(),
        "offsets": items_in(&offsets["offsets"]).iter().take(MAX_ROWS).map(offset).collect::<Value>(),
    }))
}

pub(crate) async fn plugins(call: &Call) -> Result<Value> {
    let plugins = call.clients().connect().await?.get("/connector-plugins").await?;
    let row = |it: &Value| json!({"class": text_in(&it["class"]), "type": text_in(&it["type"]), "version": text_in(&it["version"])});
    Ok(json!({"rows": items_in(&plugins).iter().map(row).collect::<Value>()}))
}

/// A connector's stored config, if it has one, and that config with the request's changes.
struct Edit {
    stored: Option<Value>,
    config: Value,
    secrets: Secrets,
    /// The worker's answer to the validation.
    checked: Value,
}

impl Edit {
    /// A validation may connect to the hosts that the config names, so it counts as configuring.
    async fn check(call: &Call, rest: &Rest) -> Result<Edit> {
        call.clients().require_connectors_allowed()?;
        let (changing, changes) = (call.clients().changing(rest).await?, call.pairs("changes")?);
        let stored = match rest.get(&path_of(call, "/config")?).await {
            Err(problem) if problem.cause == Cause::NotFound => None,
            stored => Some(stored?),
        };
        let old: Map<String, Value> = stored.as_ref().and_then(Value::as_object).cloned().unwrap_or_default();
        let mut config = old.clone();
        for (name, value) in &changes {
            match value {
                Some(value) if value.contains(HIDDEN) => {
                    return Err(wrong(name, &format!("typed again, with its secret in the place of {HIDDEN}")));
                }
                Some(value) => config.insert(name.clone(), value.as_str().into()),
                None => config.remove(name),
            };
        }
        config.insert("name".to_owned(), call.name("connector")?.into());
        let config = Value::from(config);
        let secrets = Secrets::of(rest, stored.as_ref().unwrap_or(&config)).await;
        let is_kept_secret = |(name, value): &(&String, &Value)| !changes.contains_key(*name) && secrets.text(name, value).contains(HIDDEN);
        let moves = |name: &&String| {
            old.get(*name) != config.get(*name)
                && [old.get(*name), config.get(*name)].iter().flatten().any(|it| is_connection_key(name, text_in(it)))
        };
        if let Some(((secret, _), address)) = old.iter().find(is_kept_secret).zip(changes.keys().find(moves)) {
            let problem = Cause::Invalid.because(format!("changing '{address}' could send the stored '{secret}' to another server"));
            return Err(problem.advise("type that secret again"));
        }
        let class = Some(text_in(&config[CLASS]).trim()).filter(|class| !class.is_empty()).ok_or_else(|| wrong(CLASS, "given"))?;
        let checked = changing.send(Method::PUT, &format!("/connector-plugins/{}/config/validate", segment(class)?), Some(&config)).await?;
        Ok(Edit { stored, config, secrets, checked })
    }

    fn errors(&self) -> Vec<(&str, String)> {
        let mut errors = Vec::new();
        for value in items_in(&self.checked["configs"]).iter().map(|key| &key["value"]) {
            errors.extend(items_in(&value["errors"]).iter().map(|error| (text_in(&value["name"]), mask_url_passwords(text_in(error)))));
        }
        errors
    }
}

pub(crate) async fn validate(call: &Call) -> Result<Value> {
    let edit = Edit::check(call, call.clients().connect().await?).await?;
    let definitions = items_in(&edit.checked["configs"]).iter().map(|key| &key["definition"]).filter(|it| it.is_object());
    let keys = definitions.map(|it| {
        let is_secret = it["type"] == "PASSWORD";
        let default = it["default_value"].as_str().filter(|_| !is_secret);
        json!({"name": it["name"], "isRequired": it["required"] == true, "isSecret": is_secret, "default": default, "doc": text_in(&it["documentation"])})
    });
    let errors = edit.errors().into_iter().map(|(name, message)| json!({"name": name, "message": message}));
    Ok(json!({"errors": errors.collect::<Value>(), "keys": keys.collect::<Value>()}))
}

/// Returns a warning if the connector is paused or stopped, which only resuming ends.
async fn paused_warning(call: &Call, rest: &Rest) -> Result<Option<String>> {
    let status = rest.get(&path_of(call, "/status")?).await.unwrap_or_default();
    let state = text_in(&status["connector"]["state"]);
    Ok(matches!(state, "PAUSED" | "STOPPED").then(|| format!("It stays {} until you resume it", state.to_lowercase())))
}

pub(crate) async fn configure(call: &Call) -> Result<Plan<'_>> {
    let (rest, name, is_new) = (call.clients().connect().await?, call.name("connector")?, call.flag("isNew")?);
    let (edit, changing, path) = (Edit::check(call, rest).await?, call.clients().changing(rest).await?, path_of(call, "/config")?);
    match (&edit.stored, edit.errors().first()) {
        (Some(_), _) if is_new => {
            return Err(Cause::Failed.because(format!("the connector '{name}' exists")).advise("choose another name"));
        }
        (None, _) if !is_new => return Err(Cause::NotFound.because(format!("there is no connector '{name}'"))),
        (_, Some((key, message))) => return Err(Cause::Invalid.because(format!("'{key}': {message}"))),
        _ => {}
    }
    let Edit { stored, config, secrets, .. } = edit;
    let (stored, changed) = (stored.unwrap_or_default(), call.pairs("changes")?.into_keys().collect::<Vec<_>>());
    let rows = changed.iter().map(|key| vec![key.clone(), secrets.text(key, &stored[key]), secrets.text(key, &config[key])]).collect();
    let shown: Value = config.as_object().into_iter().flatten().map(|(key, value)| (key, secrets.text(key, value))).collect();
    let words = if is_new { "create /dev/stdin" } else { "apply /dev/stdin" };
    let command =
        format!("printf '%s\\n' {} | {}", shell_word(&json!({"name": name, "config": shown}).to_string()), command(call, rest, words));
    let effect = match is_new {
        true => format!("Connector '{name}' will be created, and will start."),
        false => format!("Connector '{name}' will restart with a new {}.", changed.join(", ")),
    };
    let idle = if is_new { None } else { paused_warning(call, rest).await? };
    let apply = async move {
        match is_new {
            true => changing.send(Method::POST, "/connectors", Some(&json!({"name": name, "config": config}))).await?,
            false => changing.send(Method::PUT, &path, Some(&config)).await?,
        };
        Ok(format!("Connector '{name}' has the config."))
    };
    Ok(Plan::new(effect, command, Box::pin(apply)).with_table(&["Key", "Now", "Then"], rows).warn(idle))
}

pub(crate) async fn control(call: &Call) -> Result<Plan<'_>> {
    let (rest, name, task) = (call.clients().connect().await?, call.name("connector")?, call.maybe_int("task")?);
    let (action, changing) =
        (call.word("action", &["pause", "resume", "stop", "restart", "delete"])?, call.clients().changing(rest).await?);
    let (method, below, done) = match (action, task) {
        ("restart", Some(task)) => (Method::POST, format!("/tasks/{task}/restart"), "restarted"),
        (_, Some(_)) => return Err(wrong("action", "restart for a task")),
        ("restart", None) => (Method::POST, "/restart?includeTasks=true".to_owned(), "restarted"),
        ("pause", None) => (Method::PUT, "/pause".to_owned(), "paused"),
        ("resume", None) => (Method::PUT, "/resume".to_owned(), "resumed"),
        ("stop", None) => (Method::PUT, "/stop".to_owned(), "stopped"),
        _ => call.clients().require_connectors_allowed().map(|()| (Method::DELETE, String::new(), "deleted"))?,
    };
    rest.get(&path_of(call, "")?).await?;
    let (path, deletes) = (path_of(call, &below)?, action == "delete");
    let (what, command) = match task {
        Some(task) => (format!("Task {task} of '{name}'"), format!("curl -X POST {}", shell_word(&format!("{}{path}", rest.url())))),
        None => (format!("Connector '{name}'"), command(call, rest, &format!("{action} {}", shell_word(name)))),
    };
    let effect = format!("{what} will be {done}.");
    let idle = if action == "restart" { paused_warning(call, rest).await? } else { None };
    let apply = async move { changing.send(method, &path, None).await.map(|_| format!("{what} was {done}.")) };
    Ok(Plan::new(effect, command, Box::pin(apply))
        .warn(idle)
        .warn(deletes.then_some("The connector's config is deleted, but its offsets are kept"))
        .confirmed_by(deletes.then_some(name)))
}

/// Uses the user's own clients, so that the dead-letter topic's ACLs apply.
async fn queue(call: &Call, rest: &Rest) -> Result<Queue> {
    let (info, admin) = (rest.get(&path_of(call, "")?).await?, call.admin().await?);
    dead_letter_topic(&info)?;
    if rest.get("/").await?["kafka_cluster_id"].as_str() != admin.cluster().metadata().cluster_id.as_deref() {
        return Err(Cause::Failed.because("the Connect worker and the console use different clusters").advise("start a console for the worker's cluster"));
    }
    let consumer = Consumer::new(&call.clients().config(ClientKind::Consumer, &CONSUMER_PROPERTIES)?).await?;
    Ok(Queue::of(&info, admin.clone(), consumer).await?)
}

async fn with_timeout<T>(work: impl Future<Output = anyhow::Result<T>>) -> Result<T> {
    let late = |_| Cause::Limit.because("the dead letters take more than a minute to read").advise("use 'ottla connect dead-letters'");
    Ok(timeout(DEAD_LETTER_TIME, work).await.map_err(late)??)
}

pub(crate) async fn dead_letters(call: &Call) -> Result<Value> {
    let mut queue = queue(call, call.clients().connect().await?).await?;
    let causes = with_timeout(causes(&mut queue, true)).await?;
    let rows = causes.iter().map(|it| {
        let message = mask_url_passwords(&it.message);
        json!({
            "cause": message, "stage": it.stage, "message": message, "count": it.count, "firstTime": long(it.times.0), "lastTime": long(it.times.1),
            "example": {"topic": queue.topic, "partition": it.partition, "offset": long(it.offset)},
        })
    });
    Ok(
        json!({"topic": queue.topic, "waiting": causes.iter().map(|it| it.count).sum::<u64>(), "causes": rows.collect::<Value>(), "notes": []}),
    )
}

pub(crate) async fn replay(call: &Call) -> Result<Plan<'_>> {
    let (rest, name) = (call.clients().connect().await?, call.name("connector")?);
    let mut waiting = queue(call, rest).await?;
    for (partition, end) in &mut waiting.ends {
        *end = call.pinned(partition, *end)?.unwrap_or(0);
    }
    let shown = waiting.ends.clone().into_iter().collect();
    let mut resending = with_timeout(ResendJob::plan(waiting)).await?;
    let total = |resending: &ResendJob| pluralize(resending.counts().iter().map(|(_, count)| count).sum::<u64>(), "dead letter");
    let (counts, warnings, has_duplicates) = (resending.counts(), resending.warnings(), resending.has_duplicates());
    if let (true, Some(unsendable)) = (counts.is_empty(), warnings.first()) {
        return Err(Cause::Failed.because(unsendable.clone()));
    }
    if counts.is_empty() {
        return Err(Cause::NotFound.because(format!("'{name}' has no pending dead letters")).advise("all have been replayed"));
    }
    for (topic, _) in &counts {
        internal_topics::guard(call, topic, TopicAction::Write).await?;
    }
    let words = format!("resend {}{}", shell_word(name), if has_duplicates { " --allow-duplicates" } else { "" });
    let (effect, command) =
        (format!("{} of '{name}' will be sent back, each once.", total(&resending)), call.tool(&command(call, rest, &words)));
    let apply = async move {
        let producer = call.clients().producer(Some(&resending.queue.group)).await?;
        let sent = resending.send(&producer).await;
        producer.cluster().close();
        sent?;
        Ok(format!("Sent back {}.", total(&resending)))
    };
    let rows = counts.iter().map(|(topic, count)| vec![topic.clone(), count.to_string()]).collect();
    Ok(Plan::new(effect, command, Box::pin(apply))
        .about(counts.iter().map(|(topic, _)| topic.as_str()))
        .with_table(&["Topic", "Records"], rows)
        .warn(warnings)
        .confirmed_by(has_duplicates.then_some(name))
        .pinning(shown))
}
