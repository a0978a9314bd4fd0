//! Responses to SHOW, DESCRIBE and EXPLAIN, as ksqlDB entities without `statementText`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_client_core::admin::{ListGroupsFilter, OffsetSpec};
use ottla_service::caller::Caller;
use ottla_sql::{Engine, Explanation, PersistentQuery, Properties, Source, default_properties};
use ottla_sql_functions::{Function, FunctionKind, format_timestamp, function, functions};
use ottla_sql_language::ast::{Identifier, Listing, SourceKind};
use ottla_sql_language::{SqlError, is_secret_name};
use ottla_streams_core::{StreamsError, dropped_by_reason};
use serde_json::{Map, Value, json};

use crate::api_error::{ApiError, Result, SERVER_ERROR, blocking};
use crate::config::STREAMS_PREFIX;
use crate::json::{fields, schema_info};
use crate::kafka::partitions_of;
use crate::lag::lag;
use crate::node::Node;
use crate::owners::owner_of;
use crate::permissions::{can_manage_query, can_see_query, can_see_topic};
use crate::persistent::QueryStatus;
use crate::session::Session;
use crate::transients::Transient;
use crate::windows;

fn broker_error(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(
        SERVER_ERROR,
        format!("A request to the brokers failed: {error}"),
    )
}

fn refuse<T>(name: &Identifier, message: String) -> Result<T> {
    Err(SqlError::new(message).at(name.place).into())
}

pub(crate) async fn list(node: &Node, listing: Listing, session: &Session) -> Result<Value> {
    let engine = &node.view().engine;
    let caller = &session.caller;
    let queries = || {
        engine
            .queries()
            .filter(|query| can_see_query(caller, query))
    };
    let push_queries = || {
        node.transients
            .running()
            .into_iter()
            .filter(|transient| can_manage_query(caller, transient))
    };

    Ok(match listing {
        Listing::Properties => properties(node, &session.properties),
        Listing::Topics { all, extended } => topics(node, caller, all, extended).await?,
        Listing::Sources {
            kind,
            extended: true,
        } => all_sources(node, caller, kind, true).await,
        Listing::Sources {
            kind,
            extended: false,
        } => {
            let info = |source: &Arc<Source>| {
                json!({
                    "type": kind.keyword(),
                    "name": &*source.name,
                    "topic": source.topic,
                    "keyFormat": source.key_format.format.name(),
                    "valueFormat": source.value_format.format.name(),
                    "isWindowed": source.window.is_some(),
                })
            };
            let name = if kind == SourceKind::Stream {
                "streams"
            } else {
                "tables"
            };
            json!({
                "@type": name,
                name: engine
                    .sources()
                    .filter(|source| source.kind == kind && can_see_topic(caller, &source.topic))
                    .map(info)
                    .collect::<Value>(),
            })
        }
        Listing::Queries { extended: false } => {
            let push = push_queries()
                .map(|query| summary(&query.id, &query.text, None, "RUNNING", "PUSH"));
            json!({
                "@type": "queries",
                "queries": queries()
                    .map(|query| running_query(node, query))
                    .chain(push)
                    .collect::<Value>(),
            })
        }
        Listing::Queries { extended: true } => {
            let push = push_queries().filter_map(|transient| push_query(node, &transient));
            json!({
                "@type": "query_descriptions",
                "queryDescriptions": queries()
                    .map(|query| persistent_query(node, query))
                    .chain(push)
                    .collect::<Value>(),
            })
        }
        Listing::Functions => {
            let info = |function: &Function| {
                json!({
                    "name": function.name,
                    "type": kind_of(function),
                    "category": function.category,
                })
            };
            json!({
                "@type": "function_names",
                "functions": functions().iter().map(info).collect::<Value>(),
            })
        }
        Listing::Connectors(kind) => node.connectors.of(caller).list(kind).await?,
        Listing::ConnectorPlugins => node.connectors.of(caller).plugins().await?,
        Listing::Types => {
            json!({
                "@type": "type_list",
                "types": engine
                    .types()
                    .map(|(name, sql_type)| (name.to_string(), schema_info(sql_type)))
                    .collect::<Map<_, _>>(),
            })
        }
        Listing::Variables => {
            json!({
                "@type": "variables",
                "variables": session
                    .variables
                    .iter()
                    .map(|(name, value)| json!({ "name": name, "value": value }))
                    .collect::<Value>(),
            })
        }
    })
}

fn properties(node: &Node, overrides: &Properties) -> Value {
    let qualified = |name: &str| {
        if name.starts_with("ksql.") {
            name.to_owned()
        } else {
            format!("{STREAMS_PREFIX}{name}")
        }
    };

    let mut all: BTreeMap<_, _> = default_properties()
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect();
    let defaults: Vec<_> = all
        .keys()
        .filter(|name| !node.config.given.contains_key(*name) && !overrides.contains_key(*name))
        .cloned()
        .collect();

    let given = node.config.given.iter().map(|(name, value)| {
        (
            if node.config.streams.contains_key(name) {
                qualified(name)
            } else {
                name.clone()
            },
            value,
        )
    });

    all.extend(
        given
            .chain(
                overrides
                    .iter()
                    .map(|(name, value)| (qualified(name), value)),
            )
            .map(|(name, value)| (name, Some(value.as_str()))),
    );

    let property = |(name, value): (&String, &Option<&str>)| {
        let is_secret = is_secret_name(name)
            || name.ends_with("command")
            || value.is_some_and(|value| value.contains('@'));
        json!({
            "name": name,
            "scope": "KSQL",
            "value": value.map(|value| if is_secret { "[hidden]" } else { value }),
            "editable": false,
            "level": null,
        })
    };
    let overwritten: Value = overrides.keys().map(|name| qualified(name)).collect();
    json!({
        "@type": "properties",
        "properties": all.iter().map(property).collect::<Value>(),
        "overwrittenProperties": overwritten,
        "defaultProperties": defaults,
    })
}

async fn topics(node: &Node, caller: &Caller, all: bool, extended: bool) -> Result<Value> {
    let admin = &node.kafka.admin;
    let listed = admin
        .list_topics()
        .await
        .map_err(broker_error)?
        .into_iter()
        .filter(|topic| can_see_topic(caller, &topic.name));
    let names: Vec<_> = listed
        .filter(|topic| all || !(topic.is_internal || node.config.is_hidden_topic(&topic.name)))
        .map(|topic| topic.name)
        .collect();

    let readers = if extended {
        consumer_counts(node).await?
    } else {
        BTreeMap::new()
    };
    let info = |topic: ottla_client_core::admin::TopicDescription| {
        let mut info = json!({
            "name": topic.name,
            "replicaInfo": topic
                .partitions
                .iter()
                .map(|partition| partition.replicas.len())
                .collect::<Value>(),
        });
        if extended {
            let groups = readers.get(&topic.name);
            info["consumerCount"] = groups
                .map_or(0, |groups| groups.values().sum::<usize>())
                .into();
            info["consumerGroupCount"] = groups.map_or(0, BTreeMap::len).into();
        }
        info
    };

    let topics: Value = admin
        .describe_topics(&names)
        .await
        .into_values()
        .flatten()
        .map(info)
        .collect();
    Ok(json!({
        "@type": if extended { "kafka_topics_extended" } else { "kafka_topics" },
        "topics": topics,
    }))
}

/// Counts consumers by topic and consumer group.
async fn consumer_counts(node: &Node) -> Result<BTreeMap<String, BTreeMap<String, usize>>> {
    let admin = &node.kafka.admin;
    let mut readers = BTreeMap::<String, BTreeMap<String, usize>>::new();
    let groups = admin
        .list_groups(&ListGroupsFilter::default())
        .await
        .map_err(broker_error)?
        .groups;
    let (streams, others): (Vec<_>, Vec<_>) = groups
        .into_iter()
        .partition(|group| group.protocol == "streams");
    let [streams, others] = [streams, others].map(|groups| {
        groups
            .into_iter()
            .map(|group| group.group_id)
            .collect::<Vec<_>>()
    });

    let mut count = |topic: &str, group: &str, members| {
        *readers
            .entry(topic.to_owned())
            .or_default()
            .entry(group.to_owned())
            .or_default() += members
    };

    for group in admin
        .describe_consumer_groups(&others)
        .await
        .into_values()
        .flatten()
    {
        for member in &group.members {
            member
                .assignment
                .iter()
                .map(|partition| &partition.topic)
                .collect::<BTreeSet<_>>()
                .into_iter()
                .for_each(|topic| count(topic, &group.group_id, 1));
        }
    }

    for group in admin
        .describe_streams_groups(&streams)
        .await
        .into_values()
        .flatten()
        .filter(|group| !group.members.is_empty())
    {
        let subtopologies = group
            .topology
            .iter()
            .flat_map(|topology| topology.subtopologies.iter().flatten());
        subtopologies
            .flat_map(|subtopology| &subtopology.source_topics)
            .for_each(|topic| count(topic, &group.group_id, group.members.len()));
    }

    Ok(readers)
}

fn summary(id: &str, text: &str, sink: Option<&Arc<Source>>, state: &str, kind: &str) -> Value {
    json!({
        "queryString": text,
        "sinks": sink.iter().map(|sink| &*sink.name).collect::<Value>(),
        "sinkKafkaTopics": sink.iter().map(|sink| &*sink.topic).collect::<Value>(),
        "id": id,
        "statusCount": { state: 1 },
        "queryType": kind,
        "state": state,
    })
}

fn running_query(node: &Node, query: &PersistentQuery) -> Value {
    let status = node.persistent.seen(&query.id);
    let mut summary = summary(
        &query.id,
        &query.statement,
        query.sink.as_ref(),
        status.state(),
        "PERSISTENT",
    );
    summary["recentlyDropped"] = status.recent_drops().into_iter().collect();
    summary
}

pub(crate) fn find_source<'a>(engine: &'a Engine, name: &Identifier) -> Result<&'a Arc<Source>> {
    let missing = || {
        refuse(
            name,
            format!(
                "Could not find STREAM/TABLE '{}' in the Metastore{}",
                name.name,
                engine.did_you_mean(&name.name)
            ),
        )
    };
    engine.source(&name.name).map_or_else(missing, Ok)
}

pub(crate) async fn describe_source(
    node: &Node,
    caller: &Caller,
    name: &Identifier,
    extended: bool,
) -> Result<Value> {
    let engine = &node.view().engine;
    let mut warnings = Vec::new();
    let description = source(
        node,
        caller,
        engine,
        find_source(engine, name)?,
        extended,
        &mut warnings,
    )
    .await;
    Ok(json!({
        "@type": "sourceDescription",
        "sourceDescription": description,
        "warnings": warnings,
    }))
}

pub(crate) async fn all_sources(
    node: &Node,
    caller: &Caller,
    kind: SourceKind,
    extended: bool,
) -> Value {
    let engine = &node.view().engine;
    let mut warnings = Vec::new();
    let mut all = Vec::new();
    for each in engine
        .sources()
        .filter(|source| source.kind == kind && can_see_topic(caller, &source.topic))
        .collect::<Vec<_>>()
    {
        all.push(source(node, caller, engine, each, extended, &mut warnings).await);
    }
    json!({ "@type": "source_descriptions", "sourceDescriptions": all, "warnings": warnings })
}

/// Answers DESCRIBE CONNECTOR, with the visible streams and tables on the topics that it uses.
pub(crate) async fn connector(node: &Node, caller: &Caller, name: &str) -> Result<Value> {
    let mut entity = node.connectors.of(caller).describe(name).await?;
    let engine = &node.view().engine;
    let mut sources = Vec::new();
    let topics = entity["topics"].as_array().cloned().unwrap_or_default();
    for each in engine
        .sources()
        .filter(|source| {
            topics.iter().any(|topic| *topic == source.topic)
                && can_see_topic(caller, &source.topic)
        })
        .collect::<Vec<_>>()
    {
        sources.push(source(node, caller, engine, each, false, &mut Vec::new()).await);
    }
    entity["sources"] = sources.into();
    Ok(entity)
}

async fn source(
    node: &Node,
    caller: &Caller,
    engine: &Engine,
    source: &Source,
    extended: bool,
    warnings: &mut Vec<Value>,
) -> Value {
    let queries = || {
        engine
            .queries()
            .filter(|query| can_see_query(caller, query))
    };
    let readers: Vec<_> = queries()
        .filter(|query| query.sources.iter().any(|read| read.name == source.name))
        .collect();

    let writers: Vec<_> = queries()
        .filter(|query| {
            query
                .sink
                .as_ref()
                .is_some_and(|sink| sink.name == source.name)
        })
        .collect();

    let mut partitions = Vec::new();
    let mut offsets = Vec::new();
    let mut statistics = String::new();
    let mut errors = String::new();
    if extended {
        match node.kafka.describe(&source.topic).await {
            Ok(Some(topic)) => partitions = topic.partitions,
            Ok(None) => warnings.push(json!({
                "message": format!("The topic {} does not exist any more.", source.topic),
            })),
            Err(error) => warnings.push(json!({ "message": format!("Error from Kafka: {error}") })),
        }

        for query in writers
            .iter()
            .chain(readers.iter().filter(|query| query.sink.is_none()))
        {
            let status = node.persistent.seen(&query.id);
            let lag = lag(&node.kafka, query, &status).await;
            statistics += &format!("{}: {}\n", query.id, format_progress(&status, lag));
            warnings.extend(status.stall().map(|stall| {
                json!({
                    "message": format!("The query {} makes no progress: {stall}", query.id),
                })
            }));

            if let Some(streams) = status.streams.clone() {
                let own = Arc::clone(query);
                let windows = blocking(move || Ok(windows::describe(&own, &streams))).await;
                statistics.extend(
                    windows
                        .ok()
                        .flatten()
                        .map(|windows| format!("{}: {windows}\n", query.id)),
                );
            }

            errors += &format!("{}: {}\n", query.id, format_dropped_records(&status));
            warnings.extend(
                status
                    .streams
                    .iter()
                    .flat_map(|streams| streams.tasks())
                    .flat_map(|task| task.warnings)
                    .map(|message| json!({ "message": message })),
            );
            offsets.push(offset_summary(node, query).await);
        }
    }

    let can_see_source = |name: &str| {
        engine
            .source(name)
            .is_none_or(|other| can_see_topic(caller, &other.topic))
    };

    // The statement reveals its inputs, which cannot be authorized once its query has ended.
    let shows_statement = !source.is_derived
        || caller.is_unrestricted()
        || writers
            .iter()
            .any(|query| query.statement == source.statement);
    let summaries = |queries: &[&Arc<PersistentQuery>]| {
        queries
            .iter()
            .map(|query| running_query(node, query))
            .collect::<Value>()
    };

    json!({
        "name": &*source.name,
        "windowType": source.window.map(|window| window.kind.name().to_uppercase()),
        "readQueries": summaries(&readers),
        "writeQueries": summaries(&writers),
        "fields": fields(&source.schema.columns),
        "type": source.kind.keyword(),
        "timestamp": source.timestamp.as_ref().map_or("", |timestamp| &timestamp.column),
        "statistics": statistics.trim_end(),
        "errorStats": errors.trim_end(),
        "extended": extended,
        "keyFormat": source.key_format.format.name(),
        "valueFormat": source.value_format.format.name(),
        "topic": source.topic,
        "partitions": partitions.len(),
        "replication": partitions.first().map_or(0, |partition| partition.replicas.len()),
        "statement": if shows_statement { &*source.statement } else { "" },
        "queryOffsetSummaries": offsets,
        "sourceConstraints": engine
            .dependents(&source.name)
            .iter()
            .map(|name| &**name)
            .filter(|name| can_see_source(name))
            .collect::<Value>(),
        "clusterStatistics": [],
        "clusterErrorStats": [],
    })
}

/// Returns the lowest stream time of any task, since that task closes its windows last.
fn stream_time(seen: &QueryStatus) -> Option<i64> {
    seen.streams
        .as_ref()?
        .tasks()
        .iter()
        .filter_map(|task| task.stream_time)
        .min()
}

fn format_progress(seen: &QueryStatus, lag: Option<i64>) -> String {
    let time = stream_time(seen).map_or("none".to_owned(), format_timestamp);
    let lag = lag.map_or("unknown".to_owned(), |lag| lag.to_string());
    format!(
        "state: {}, processed-records: {}, lag: {lag}, stream-time: {time}",
        seen.state(),
        seen.counters().processed
    )
}

fn format_dropped_records(seen: &QueryStatus) -> String {
    let counts = dropped_by_reason(seen.counters())
        .map(|(reason, count)| format!("{reason}-records: {count}"))
        .join(", ");
    counts
        + &seen
            .errors
            .back()
            .map(|(time, error)| format!(", last-error: {} {error}", format_timestamp(*time)))
            .unwrap_or_default()
}

/// Lists the start, end and committed offset of each partition that the query's group reads.
async fn offset_summary(node: &Node, query: &PersistentQuery) -> Value {
    let kafka = &node.kafka;
    let mut summaries = Vec::new();
    let committed = kafka
        .admin
        .list_group_offsets(&query.application_id, None, false)
        .await
        .unwrap_or_default();
    let topics: BTreeSet<&str> = query
        .sources
        .iter()
        .map(|source| &*source.topic)
        .chain(committed.keys().map(|partition| &*partition.topic))
        .collect();

    for topic in topics {
        let Ok(Some(described)) = kafka.describe(topic).await else {
            continue;
        };
        let partitions = partitions_of(&described);
        let (starts, ends) = tokio::join!(
            kafka.offsets(&partitions, OffsetSpec::Earliest),
            kafka.offsets(&partitions, OffsetSpec::Latest)
        );
        let offsets = partitions.iter().filter_map(|partition| {
            let consumed = committed
                .get(partition)
                .and_then(|offset| Some(offset.as_ref().ok()?.as_ref()?.offset))
                .unwrap_or(0);
            Some(json!({
                "partition": partition.partition,
                "logStartOffset": starts.get(partition)?,
                "logEndOffset": ends.get(partition)?,
                "consumerOffset": consumed,
            }))
        });
        summaries.push(json!({ "kafkaTopic": topic, "offsets": offsets.collect::<Value>() }));
    }

    json!({ "groupId": query.application_id, "topicSummaries": summaries })
}

/// Builds ksqlDB's `QueryDescription` for a query that is not running.
pub(crate) fn explanation(
    id: &str,
    text: &str,
    explanation: Explanation,
    overrides: &Properties,
    kind: &str,
) -> Value {
    json!({
        "id": id,
        "statementText": text,
        "windowType": explanation.window.map(|window| window.kind.name().to_uppercase()),
        "fields": fields(&explanation.schema.columns),
        "sources": explanation.sources.iter().map(|name| &**name).collect::<Value>(),
        "sinks": explanation.sink.iter().map(|sink| &*sink.name).collect::<Value>(),
        "topology": "",
        "executionPlan": explanation.execution_plan,
        "overriddenProperties": overrides,
        "ksqlHostQueryStatus": {},
        "queryType": kind,
        "queryErrors": [],
        "tasksMetadata": [],
        "state": null,
    })
}

fn push_query(node: &Node, transient: &Transient) -> Option<Value> {
    let mut description = explanation(
        &transient.id,
        &transient.text,
        transient.query.as_ref()?.explain(),
        &Properties::new(),
        "PUSH",
    );
    description["state"] = "RUNNING".into();
    description["ksqlHostQueryStatus"] = json!({ &node.address: "RUNNING" });
    Some(description)
}

fn persistent_query(node: &Node, query: &PersistentQuery) -> Value {
    let status = node.persistent.seen(&query.id);
    let error = |(time, error): &(i64, StreamsError)| {
        let kind = if matches!(error, StreamsError::Unavailable(_) | StreamsError::State(_)) {
            "SYSTEM"
        } else {
            "USER"
        };
        json!({ "timestamp": time, "errorMessage": error.to_string(), "type": kind })
    };

    let stall = status
        .stall()
        .map(|stall| (node.kafka.clock.now_ms(), StreamsError::Unavailable(stall)));
    let denial = status.denial.iter().map(|reason| {
        json!({ "timestamp": node.kafka.clock.now_ms(), "errorMessage": reason, "type": "USER" })
    });
    let tasks = status
        .streams
        .iter()
        .flat_map(|streams| streams.tasks())
        .map(|task| {
            let offsets = task.inputs.iter().map(|input| {
                let partition = json!({ "topic": input.topic, "partition": task.id.partition });
                json!({
                    "topicPartitionEntity": partition,
                    "endOffset": input.end_offset,
                    "committedOffset": input.offset,
                })
            });
            json!({
                "taskId": task.id.to_string(),
                "topicOffsets": offsets.collect::<Value>(),
                "timeCurrentIdlingStarted": null,
            })
        });

    let mut description = explanation(
        &query.id,
        &query.statement,
        query.explain(),
        &query.overrides,
        "PERSISTENT",
    );

    for (name, value) in [
        ("state", status.state().into()),
        (
            "ksqlHostQueryStatus",
            json!({ &node.address: status.state() }),
        ),
        (
            "queryErrors",
            status
                .errors
                .iter()
                .chain(&stall)
                .map(error)
                .chain(denial)
                .collect(),
        ),
        ("tasksMetadata", tasks.collect()),
        ("consumerGroupId", query.application_id.as_str().into()),
        (
            "processingGuarantee",
            query
                .streams_properties()
                .remove("processing.guarantee")
                .into(),
        ),
        (
            "recentlyDropped",
            status.recent_drops().into_iter().collect(),
        ),
        ("streamTime", stream_time(&status).into()),
        ("processedRecords", status.counters().processed.into()),
        (
            "droppedRecords",
            dropped_by_reason(status.counters()).into_iter().collect(),
        ),
    ] {
        description[name] = value;
    }

    if let Some(owner) = owner_of(query) {
        description["owner"] = format!("User:{}", owner.user).into();
    }

    description
}

/// Answers EXPLAIN for the id of a persistent query, or of a push query that the caller may manage.
pub(crate) fn query(node: &Node, caller: &Caller, id: &Identifier) -> Result<Value> {
    let persistent = node
        .view()
        .engine
        .query(&id.name)
        .map(|query| persistent_query(node, query));

    match persistent.or_else(|| {
        push_query(
            node,
            &*node
                .transients
                .find(&id.name)
                .filter(|transient| can_manage_query(caller, transient))?,
        )
    }) {
        Some(description) => {
            Ok(json!({ "@type": "queryDescription", "queryDescription": description }))
        }
        None => refuse(
            id,
            format!(
                "Query with id:{} does not exist, use SHOW QUERIES to view the full set of \
                 queries.",
                id.name
            ),
        ),
    }
}

fn kind_of(function: &Function) -> &'static str {
    match function.kind {
        FunctionKind::Scalar => "SCALAR",
        FunctionKind::Aggregate => "AGGREGATE",
        FunctionKind::Table => "TABLE",
    }
}

pub(crate) fn describe_function(name: &Identifier) -> Result<Value> {
    let Some(function) = function(&name.name) else {
        return refuse(
            name,
            format!("Can't find any functions with the name '{}'", name.name),
        );
    };
    let variants = function.variants().into_iter().map(|variant| {
        let arguments = variant.parameters.iter().map(|parameter| {
            json!({
                "name": parameter.name,
                "type": parameter.type_name,
                "description": "",
                "isVariadic": parameter.is_variadic,
            })
        });
        json!({
            "arguments": arguments.collect::<Value>(),
            "returnType": variant.return_type,
            "description": "",
        })
    });
    Ok(json!({
        "@type": "describe_function",
        "name": function.name,
        "description": function.description,
        "author": "",
        "version": "",
        "path": "internal",
        "functions": variants.collect::<Value>(),
        "type": kind_of(function),
    }))
}
