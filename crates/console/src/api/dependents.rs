//! Finds the groups, connectors, streams and queries that depend on a topic, for a preview.
//!
//! Invariant: a failed check produces its own warning, so no warning means no dependents.

use std::time::Duration;

use futures_util::future::join_all;
use hyper::Method;
use ottla_cli::args::join_names;
use ottla_connect_cli::{dead_letter_topic, encode_segment, subscribes_to};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::call::ApiCall;
use crate::fields::{Fields, array_or_empty, str_or_empty};
use crate::problem::{Cause, Result};

const TIMEOUT: Duration = Duration::from_secs(8);
const CONCURRENCY: usize = 8;
const MAX_NAMES: usize = 10;
/// The config keys that common source connectors use for their target topic.
const TOPIC_KEYS: [&str; 3] = ["topic", "topics", "kafka.topic"];

/// Returns a sentence that ends with names, as in "It is read by the groups 'a' and 'b'".
fn sentence_with_names(beginning: &str, noun: &str, mut names: Vec<&str>) -> Option<String> {
    names.sort_unstable();
    names.dedup();

    let noun = match (names.len(), noun) {
        (0, _) => return None,
        (1, _) => noun.to_owned(),
        (_, "query") => "queries".to_owned(),
        _ => format!("{noun}s"),
    };
    let more = (names.len() > MAX_NAMES).then(|| format!("{} more", names.len() - MAX_NAMES));
    Some(format!(
        "{beginning} the {noun} {}",
        join_names(
            names
                .iter()
                .take(MAX_NAMES)
                .map(|name| format!("'{name}'"))
                .chain(more),
            "and"
        )
    ))
}

/// Returns warnings that name the groups that read `topic`, and say if that list may be incomplete.
async fn groups(call: &ApiCall, topic: &str) -> Result<Vec<String>> {
    // No snapshot satisfies this predicate, so the call waits for a refresh.
    let view = call.sampler.view_with(|_| false).await?;
    view.stale.clone().map_or(Ok(()), Err)?;
    let readers = view
        .snapshot
        .groups
        .iter()
        .filter(|group| group.reads(topic))
        .map(|group| group.name.as_str())
        .collect();

    let gap = match view.snapshot.gaps.first() {
        _ if view.snapshot.times.is_empty() => {
            Some("The offsets of the groups have not been read yet")
        }
        gap => gap.map(|gap| gap.message.as_str()),
    };
    let gap = gap.map(|gap| format!("Groups that read '{topic}' may be missing here. {gap}"));
    Ok(
        sentence_with_names(&format!("Topic '{topic}' is read by"), "group", readers)
            .into_iter()
            .chain(gap)
            .collect(),
    )
}

/// Returns warnings that name the connectors that read or write `topic`, or keep dead letters in
/// it.
async fn connectors(call: &ApiCall, topic: &str) -> Result<Vec<String>> {
    let rest = call.clients().connect().await?;
    let all = rest.get("/connectors?expand=info").await?;
    let infos: Vec<&Value> = all
        .as_object()
        .into_iter()
        .flatten()
        .map(|(_, connector)| &connector["info"])
        .collect();
    let mut readers = Vec::new();
    let mut writers = Vec::new();
    let mut queues = Vec::new();
    let mut unknown = Vec::new();

    for chunk in infos.chunks(CONCURRENCY) {
        // Also fetch each connector's active topics, which its config may not list.
        let ask = async |info: &Value| {
            rest.get(&format!(
                "/connectors/{}/topics",
                encode_segment(str_or_empty(&info["name"]))
            ))
            .await
        };

        for (info, active_topics) in chunk
            .iter()
            .zip(join_all(chunk.iter().copied().map(&ask)).await)
        {
            let name = str_or_empty(&info["name"]);
            let has_used = active_topics.as_ref().is_ok_and(|active_topics| {
                array_or_empty(&active_topics[name]["topics"])
                    .iter()
                    .any(|candidate| candidate == topic)
            });
            let is_named = TOPIC_KEYS.iter().any(|key| {
                str_or_empty(&info["config"][key])
                    .split(',')
                    .any(|candidate| candidate.trim() == topic)
            });

            let is_sink = info["type"] == "sink";
            match is_sink {
                true if dead_letter_topic(info).is_ok_and(|candidate| candidate == topic) => {
                    queues.push(name)
                }
                true if has_used || subscribes_to(info, topic) => readers.push(name),
                false if has_used || is_named => writers.push(name),
                false if active_topics.is_err() => unknown.push(name),
                _ => {}
            }
        }
    }

    let sentences = [
        (format!("Topic '{topic}' is read by"), readers),
        (format!("Topic '{topic}' is written by"), writers),
        (format!("Topic '{topic}' has the dead letters of"), queues),
        (
            format!("Kafka Connect does not tell whether '{topic}' is written by"),
            unknown,
        ),
    ];

    Ok(sentences
        .into_iter()
        .filter_map(|(beginning, names)| sentence_with_names(&beginning, "connector", names))
        .collect())
}

/// Returns warnings that name the SQL streams, tables and queries that use `topic`.
async fn sql(call: &ApiCall, topic: &str) -> Result<Vec<String>> {
    let (rest, mut sentences, mut described) =
        (call.clients().sql().await?, Vec::new(), Vec::new());
    let ask = async |text: String| {
        rest.ask(Method::POST, "/ksql", &json!({"ksql": text}))
            .await
    };

    for (noun, list) in [("stream", "streams"), ("table", "tables")] {
        let all = ask(format!("SHOW {};", list.to_uppercase())).await?;
        let names: Vec<&str> = array_or_empty(&all[0][list])
            .iter()
            .filter(|source| source["topic"] == topic)
            .map(|source| str_or_empty(&source["name"]))
            .collect();
        for name in &names {
            described.push(ask(format!("DESCRIBE `{}`;", name.replace('`', "``"))).await?);
        }

        sentences.extend(sentence_with_names(
            &format!("Topic '{topic}' has the records of"),
            noun,
            names,
        ));
    }

    for (field, verb) in [("readQueries", "read"), ("writeQueries", "written")] {
        let queries = described
            .iter()
            .flat_map(|description| array_or_empty(&description[0]["sourceDescription"][field]));
        sentences.extend(sentence_with_names(
            &format!("Topic '{topic}' is {verb} by"),
            "query",
            queries.map(|query| str_or_empty(&query["id"])).collect(),
        ));
    }

    Ok(sentences)
}

/// Returns the warnings of `lookup`, or one warning if it fails. A service that is not configured
/// yields none.
async fn warn_on_failure(
    what: &str,
    topic: &str,
    lookup: impl Future<Output = Result<Vec<String>>>,
) -> Vec<String> {
    match timeout(TIMEOUT, lookup)
        .await
        .unwrap_or_else(|_| Err(Cause::Unreachable.because("the request timed out")))
    {
        Ok(sentences) => sentences,
        Err(problem) if problem.cause == Cause::Absent => Vec::new(),
        Err(problem) => vec![
            problem
                .of(&format!("it is not known which {what} depend on '{topic}'"))
                .message,
        ],
    }
}

/// Returns a warning for each kind of dependent. Empty unless the call is a preview.
pub(super) async fn collect_warnings(call: &ApiCall, topic: &str) -> Result<Vec<String>> {
    if !call.flag("preview")? {
        return Ok(Vec::new());
    }
    let (groups, connectors, sql) = tokio::join!(
        warn_on_failure("groups", topic, groups(call, topic)),
        warn_on_failure("connectors", topic, connectors(call, topic)),
        warn_on_failure("streams, tables and queries", topic, sql(call, topic)),
    );
    Ok([groups, connectors, sql].concat())
}
