//! The overview page's health checks, and the global name search.

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::Method;
use ottla_connect_cli::{ledger_entries, state_of};
use ottla_operations::groups::status::Status;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::connect::is_degraded;
use super::sql::drops_records;
use crate::call::ApiCall;
use crate::fields::{Fields, array_or_empty, str_or_empty};
use crate::problem::{Cause, Result, to_sentence};
use crate::snapshot::{Group, Snapshot, Topic};
use ottla_wire::common::errors::pluralize;

const MAX_LINKS: usize = 10;
const MAX_SEARCH_RESULTS: usize = 30;
const TOP_LIST_LEN: usize = 5;
/// The timeout for service requests, so that a slow service cannot delay cached results.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(1);
/// A SQL server waits 2 s for another server's status of the queries.
const QUERIES_TIMEOUT: Duration = Duration::from_secs(3);
/// The health statuses from best to worst, as in `ottla health`.
const STATUSES: [&str; 5] = ["n/a", "ok", "warning", "unknown", "problem"];
/// Marks a finding that a broker's outage explains, with the text to add to that finding.
const EFFECT: &str = "effect";

fn link(page: &str, name: &str) -> Value {
    json!({"page": page, "name": name})
}

/// Returns console links for the items of an `ottla health` finding.
fn links(check: &str, items: &[Value]) -> Vec<Value> {
    let mut links = Vec::new();
    for item in items.iter().map(str_or_empty) {
        let first_word = item.split(' ').next().unwrap_or_default();
        // An item that is a partition is written `TOPIC-NUMBER`.
        let link = match check {
            "partitions" => link(
                "topic",
                item.rsplit_once('-').map_or(item, |(topic, _)| topic),
            ),
            "topics" | "internal topics" | "redundancy" => link("topic", first_word),
            "bucket" => first_word.rsplit_once('-').map_or_else(
                || link("broker", first_word),
                |(topic, _)| link("topic", topic),
            ),
            "connectors" => link("connector", item),
            "queries" => link("query", item),
            "nodes" => link("broker", first_word),
            "transactions" => link("transactions", ""),
            _ => link("brokers", ""),
        };

        if links.len() < MAX_LINKS && !links.contains(&link) {
            links.push(link);
        }
    }

    links
}

/// Converts a check of `ottla health` for the page: drops the `ok` findings and adds links.
fn from_health_check(check: &Value) -> Value {
    let finding = |finding: &Value| {
        let message = to_sentence(str_or_empty(&finding["message"]));
        let advice = to_sentence(str_or_empty(&finding["advice"]));
        let lists_topics = [
            "topicNotTiered",
            "secretTopicNotBackedUp",
            "topicBackupPending",
        ]
        .contains(&str_or_empty(&finding["kind"]));
        let subject = if lists_topics {
            "topics"
        } else {
            str_or_empty(&check["name"])
        };
        let links = links(subject, array_or_empty(&finding["items"]));
        let mut shown = json!({
            "severity": finding["severity"],
            "message": message,
            "advice": advice,
            "commands": finding["commands"],
            "links": links,
        });

        // The message of the cause already tells of it.
        if finding["isEffect"] == true {
            shown[EFFECT] = "".into();
        }

        shown
    };

    let mut shown = check.clone();
    shown["findings"] = array_or_empty(&check["findings"])
        .iter()
        .filter(|finding| finding["severity"] != "ok")
        .map(finding)
        .collect();
    shown
}

/// Marks the last finding of a check as one that a machine's outage would explain.
fn mark_effect(check: &mut Value, is_effect: bool) {
    let last = check["findings"]
        .as_array_mut()
        .and_then(|all| all.last_mut());
    if let Some(finding) = last.filter(|_| is_effect) {
        finding[EFFECT] = format!(" {}", str_or_empty(&finding["message"])).into();
    }
}

/// Moves the effects of an outage into its finding, which is the first of the first check.
fn merge_effects(checks: &mut [Value]) {
    let (nodes, others) = checks.split_at_mut(1);
    let mut cause = nodes[0]["findings"].get_mut(0);

    for check in others {
        let findings = array_or_empty(&check["findings"]).to_vec();
        let mut kept = Vec::new();
        for mut finding in findings {
            let effect = finding
                .as_object_mut()
                .and_then(|fields| fields.remove(EFFECT));
            let (Some(cause), Some(effect)) = (&mut cause, effect) else {
                kept.push(finding);
                continue;
            };

            cause["message"] = [&cause["message"], &effect]
                .map(str_or_empty)
                .concat()
                .into();
            let mut links = array_or_empty(&cause["links"]).to_vec();
            for link in array_or_empty(&finding["links"]) {
                if links.len() < MAX_LINKS && !links.contains(link) {
                    links.push(link.clone());
                }
            }
            cause["links"] = links.into();
            check["summary"] = "affected by the outage above".into();
        }
        check["findings"] = kept.into();
    }
}

/// Builds a finding that lists `names`, unless empty. `page` doubles as the noun in the message.
fn finding(
    severity: &str,
    page: &str,
    names: &[&str],
    [state, advice]: [&str; 2],
) -> Option<Value> {
    let more = if names.len() > 3 {
        format!(" and {} more", names.len() - 3)
    } else {
        String::new()
    };
    let named: Vec<String> = names.iter().take(3).map(ottla_cli::exit::excerpt).collect();
    let message = format!(
        "{} {state}: {}{more}.",
        pluralize(names.len(), page),
        named.join(", ")
    );
    let links: Value = names
        .iter()
        .take(MAX_LINKS)
        .map(|name| link(page, name))
        .collect();
    (!names.is_empty()).then(
        || json!({"severity": severity, "message": message, "advice": advice, "links": links}),
    )
}

/// Builds a health check result that reports `names` as its only finding.
/// `total` is the number of items checked. For the other parameters, see `finding`.
fn check_result(
    severity: &str,
    page: &str,
    total: usize,
    names: &[&str],
    [state, advice]: [&str; 2],
    not_checked: Vec<String>,
) -> Value {
    let finding = finding(severity, page, names, [state, advice]);
    let status = if finding.is_some() {
        severity
    } else if not_checked.is_empty() {
        "ok"
    } else {
        "unknown"
    };
    let summary = (status == "ok").then(|| {
        if total == 0 {
            "none exists yet".to_owned()
        } else {
            format!("{}, none {state}", pluralize(total, page))
        }
    });
    json!({
        "name": format!("{page}s"),
        "status": status,
        "summary": summary,
        "findings": Vec::from_iter(finding),
        "notChecked": not_checked,
    })
}

fn own_groups(snapshot: &Snapshot) -> usize {
    snapshot
        .groups
        .iter()
        .filter(|group| !group.is_internal())
        .count()
}

/// Omits the groups of the `reported` SQL queries, which have their own finding.
fn groups_check(snapshot: &Snapshot, reported: &[String]) -> Value {
    let is_reported = |name: &str| {
        name.starts_with("_confluent-ksql-") && reported.iter().any(|id| name.ends_with(id))
    };
    let names = |applies: fn(&Group) -> bool| -> Vec<&str> {
        snapshot
            .groups
            .iter()
            .filter(|group| applies(group) && !is_reported(&group.name))
            .map(|group| group.name.as_str())
            .collect()
    };

    // An inactive group is not listed, because consumers that run now and then leave one behind.
    let idle = names(|group| group.status() != Status::Inactive && group.idle_text().is_some());
    let facts: Vec<String> = idle
        .iter()
        .take(3)
        .filter_map(|name| {
            let fact = snapshot.group(name)?.idle_text()?;
            Some(format!("{}: {fact}.", ottla_cli::exit::excerpt(name)))
        })
        .collect();

    let mut not_checked: Vec<String> = snapshot
        .gaps
        .iter()
        .map(|gap| gap.message.clone())
        .collect();
    let in_doubt = snapshot
        .groups
        .iter()
        .filter(|group| group.may_be_stalled())
        .count();

    if snapshot.times.is_empty() {
        not_checked.push("Group offsets are still loading.".to_owned());
    } else if in_doubt > 0 {
        not_checked.push(format!(
            "No commit has been seen yet from {} with records to read. The check takes a minute.",
            pluralize(in_doubt, "group")
        ));
    }

    let mut check = check_result(
        "warning",
        "group",
        own_groups(snapshot),
        &idle,
        ["behind without a recent commit", &facts.join(" ")],
        not_checked,
    );

    let blocked = names(|group| group.is_blocked_for_long());
    let transactions = blocked
        .iter()
        .take(3)
        .filter_map(|name| snapshot.group(name)?.blocking_transaction());
    let advice = format!(
        "Check the producer of {}.",
        Vec::from_iter(transactions.collect::<BTreeSet<_>>()).join("; and of ")
    );

    let blocked = finding(
        "warning",
        "group",
        &blocked,
        ["blocked by an open transaction", &advice],
    )
    .map(|mut finding| {
        finding["links"] = [link("transactions", "")]
            .into_iter()
            .chain(array_or_empty(&finding["links"]).iter().cloned())
            .collect();
        finding
    });
    add_warning(&mut check, blocked);

    let losing = names(|group| group.is_losing_records());
    let words = [
        "with records that were deleted unread",
        "Raise the topic's retention, or add consumers.",
    ];
    add_warning(&mut check, finding("warning", "group", &losing, words));
    check
}

fn add_warning(check: &mut Value, warning: Option<Value>) {
    let Some(warning) = warning else { return };
    check["findings"] = array_or_empty(&check["findings"])
        .iter()
        .cloned()
        .chain([warning])
        .collect();
    if check["status"] != "problem" {
        check["status"] = "warning".into();
    }
}

/// Returns the check for connectors that have failed, are degraded, or have ledger entries.
async fn connectors_check(call: &ApiCall) -> Value {
    let response = timeout(SERVICE_TIMEOUT, async {
        call.clients()
            .connect()
            .await?
            .get("/connectors?expand=status")
            .await
    })
    .await;

    let response = response.map_or_else(
        |_| Err("Kafka Connect has not answered in time.".to_owned()),
        |response| response.map_err(|problem| problem.message),
    );
    let all = response
        .as_ref()
        .ok()
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    let has_failed =
        |(_, connector): &(&String, &Value)| state_of(&connector["status"]) == "FAILED";
    let failed: Vec<&str> = all
        .clone()
        .filter(has_failed)
        .map(|(name, _)| name.as_str())
        .collect();
    let advice = if failed.len() == 1 {
        "Read its trace, remove the cause, and restart it."
    } else {
        "Read their traces, remove the causes, and restart them."
    };

    let degraded: Vec<&str> = all
        .clone()
        .filter(|(_, connector)| is_degraded(&connector["status"]))
        .map(|(name, _)| name.as_str())
        .collect();
    let unassigned = all
        .clone()
        .filter(|(_, connector)| state_of(&connector["status"]) == "UNASSIGNED")
        .count();
    let with_ledger: Vec<&str> = all
        .clone()
        .filter(|(_, connector)| !ledger_entries(&connector["status"]).is_empty())
        .map(|(name, _)| name.as_str())
        .collect();

    let mut check = check_result(
        "problem",
        "connector",
        all.count(),
        &failed,
        ["failed", advice],
        response.as_ref().err().cloned().into_iter().collect(),
    );

    let degraded_text = [
        "unassigned, or with an error in the last 2 minutes",
        "Look at the tasks and their last errors.",
    ];
    let ledger_text = [
        "with data that was changed or missed",
        "The ledger has the fix for each table and column.",
    ];
    add_warning(
        &mut check,
        finding("warning", "connector", &degraded, degraded_text),
    );
    mark_effect(&mut check, unassigned > 0 && unassigned == degraded.len());
    add_warning(
        &mut check,
        finding("warning", "connector", &with_ledger, ledger_text),
    );
    check
}

/// Returns the check of the SQL server's queries, if it has any, and the ids of those it reports.
async fn queries_check(call: &ApiCall) -> Option<(Value, Vec<String>)> {
    let ask = async {
        call.clients()
            .sql()
            .await?
            .ask(Method::POST, "/ksql", &json!({"ksql": "SHOW QUERIES;"}))
            .await
    };

    let (answer, not_checked) = match timeout(QUERIES_TIMEOUT, ask).await {
        Ok(Ok(answer)) => (answer, Vec::new()),
        Ok(Err(problem)) if matches!(problem.cause, Cause::Absent | Cause::Denied) => return None,
        Ok(Err(problem)) => (Value::Null, vec![problem.message]),
        Err(_) => (
            Value::Null,
            vec!["The SQL server has not answered in time.".to_owned()],
        ),
    };

    let all = Some(array_or_empty(&answer[0]["queries"]))
        .filter(|all| !all.is_empty() || !not_checked.is_empty())?;
    let has_failed = |query: &&Value| {
        ["ERROR", "UNRESPONSIVE"]
            .iter()
            .any(|state| query["statusCount"][*state].as_u64() > Some(0))
    };
    let failed: Vec<&str> = all
        .iter()
        .filter(has_failed)
        .map(|query| str_or_empty(&query["id"]))
        .collect();

    let mut check = check_result(
        "problem",
        "query",
        all.len(),
        &failed,
        ["failed or stalled", "EXPLAIN shows a query's errors."],
        not_checked,
    );
    check["name"] = "queries".into();

    let has_error = |query: &Value| query["statusCount"]["ERROR"].as_u64() > Some(0);
    mark_effect(&mut check, !all.iter().any(has_error));

    let dropping = all.iter().filter(|query| drops_records(query));
    let dropping = Vec::from_iter(dropping.map(|query| str_or_empty(&query["id"])));
    let words = [
        "dropping or skipping records",
        "EXPLAIN has the counts by reason, and the server's log has the causes.",
    ];
    add_warning(&mut check, finding("warning", "query", &dropping, words));
    Some((check, failed.into_iter().map(str::to_owned).collect()))
}

/// Returns the health checks, the cluster totals, and the busiest topics and most lagging groups.
pub(crate) async fn overview(call: &ApiCall) -> Result<Value> {
    let connectors = async {
        call.clients().settings.connect.as_ref()?;
        Some(connectors_check(call).await)
    };
    let (view, health, connectors, queries) = tokio::join!(
        call.sampler.view(),
        call.sampler.health(),
        connectors,
        queries_check(call)
    );
    let (queries, reported) = queries.unzip();
    let view = view?;
    let snapshot = &*view.snapshot;

    let unchecked = |reason: &str| {
        vec![json!({
            "name": "cluster",
            "status": "unknown",
            "summary": null,
            "findings": [],
            "notChecked": [reason],
        })]
    };
    let mut checks: Vec<Value> = match health.as_deref() {
        Some(Ok(report)) => array_or_empty(&report["checks"])
            .iter()
            .filter(|check| check["name"] != "connectors" || connectors.is_none())
            .filter(|check| check["name"] != "queries" || queries.is_none())
            .map(from_health_check)
            .collect(),
        Some(Err(problem)) => unchecked(&problem.message),
        None => unchecked("Waiting for the brokers."),
    };

    checks.extend(
        [groups_check(snapshot, &reported.unwrap_or_default())]
            .into_iter()
            .chain(connectors)
            .chain(queries),
    );
    merge_effects(&mut checks);

    // The overall status is the worst one of any check.
    let status = STATUSES
        .into_iter()
        .rfind(|status| checks.iter().any(|check| check["status"] == *status));
    let mut topics: Vec<&Topic> = snapshot
        .topics
        .iter()
        .filter(|topic| !topic.is_internal())
        .collect();
    let topic_count = topics.len();
    let partitions = topics
        .iter()
        .map(|topic| topic.partitions.len())
        .sum::<usize>();
    topics.sort_by_cached_key(|topic| {
        std::cmp::Reverse((
            topic.rates.last().map(|rate| (rate * 100.0) as i64),
            topic.records(),
        ))
    });

    let mut groups: Vec<&Group> = snapshot
        .groups
        .iter()
        .filter(|group| group.lag().worst() > Some(0))
        .collect();
    groups.sort_by_cached_key(|group| std::cmp::Reverse(group.lag().worst()));

    let mut answer = view.add_freshness(json!({
        "status": status,
        "clusterId": snapshot.cluster_id,
        "checks": checks,
        "brokers": snapshot.brokers.len(),
        "topics": topic_count,
        "partitions": partitions,
        "groups": own_groups(snapshot),
        "bytes": snapshot
            .disks
            .values()
            .flatten()
            .map(|disk| disk.bytes)
            .reduce(i64::saturating_add),
        "rate": snapshot.rates.last(),
        "history": {"times": snapshot.times, "rates": snapshot.rates.to_json()},
    }));
    answer["internalPartitions"] = (snapshot
        .topics
        .iter()
        .map(|topic| topic.partitions.len())
        .sum::<usize>()
        - partitions)
        .into();

    answer["busiest"] = topics
        .into_iter()
        .take(TOP_LIST_LEN)
        .map(Topic::row)
        .collect();
    answer["furthestBehind"] = groups
        .into_iter()
        .take(TOP_LIST_LEN)
        .map(Group::row)
        .collect();
    if health.is_none() {
        answer["isPartial"] = true.into();
    }

    Ok(answer)
}

/// Searches the names of topics, groups, subjects, connectors and brokers.
pub(crate) async fn find(call: &ApiCall) -> Result<Value> {
    let text = call.text("text")?.trim().to_lowercase();
    let clients = call.clients();
    let subjects = timeout(SERVICE_TIMEOUT, async {
        clients.registry().ok()?.subjects(None, false).await.ok()
    });
    let connectors = timeout(SERVICE_TIMEOUT, async {
        clients.connect().await.ok()?.get("/connectors").await.ok()
    });
    let (view, subjects, connectors) = tokio::join!(call.sampler.view(), subjects, connectors);
    let snapshot = view?.snapshot;
    let subjects = subjects.ok().flatten().unwrap_or_default();
    let connectors = connectors.ok().flatten().unwrap_or_default();
    let brokers: Vec<String> = snapshot.brokers.iter().map(i32::to_string).collect();
    let mut names: Vec<(&str, &str)> = snapshot
        .topics
        .iter()
        .map(|topic| ("topic", topic.name()))
        .collect();
    names.extend(
        snapshot
            .groups
            .iter()
            .map(|group| ("group", group.name.as_str())),
    );

    names.extend(subjects.iter().map(|name| ("subject", name.as_str())));
    names.extend(
        array_or_empty(&connectors)
            .iter()
            .map(|name| ("connector", str_or_empty(name))),
    );
    names.extend(brokers.iter().map(|id| ("broker", id.as_str())));

    let is_internal = |page, name| match page {
        "topic" => snapshot.topic(name).is_some_and(Topic::is_internal),
        "group" => snapshot.group(name).is_some_and(Group::is_internal),
        _ => false,
    };

    // Prefix matches sort first, then names that are not internal, then short ones.
    let rank = |(page, name): (&'static str, _)| {
        Some((
            (
                str::to_lowercase(name).find(&text)? > 0,
                is_internal(page, name),
                name.len(),
            ),
            page,
            name,
        ))
    };

    let mut hits: Vec<_> = names.into_iter().filter_map(rank).collect();
    hits.sort_by_key(|(rank, ..)| *rank);
    Ok(json!({
        "hits": hits
            .into_iter()
            .take(MAX_SEARCH_RESULTS)
            .map(|(_, page, name)| link(page, name))
            .collect::<Value>(),
    }))
}
