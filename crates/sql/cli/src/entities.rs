//! Prints the results of non-query statements (the entities that ksqlDB's `/ksql` returns).

use std::io;

use ottla_sql_topics::without_links;
use serde_json::Value;

use crate::cell;
use crate::screen::{Format, Screen};

pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Formats a value: strings unquoted, lists comma-separated, null as empty.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        Value::Object(members) => members
            .iter()
            .map(|(name, value)| format!("{name}:{}", text(value)))
            .collect::<Vec<_>>()
            .join(","),
        other => other.to_string(),
    }
}

fn one_line(value: &Value) -> String {
    text(value)
        .lines()
        .map(str::trim)
        .collect::<Vec<_>>()
        .join(" ")
}

pub(crate) fn print(screen: &mut Screen, entities: &[Value]) -> io::Result<()> {
    if screen.format == Format::Json {
        return cell::parse(&Value::from(entities).to_string())
            .iter()
            .try_for_each(|all| screen.json(all));
    }

    for entity in entities {
        if screen.format == Format::Plain {
            screen.line("")?;
        }

        print_one(screen, entity)?;
        for warning in items(&entity["warnings"])
            .iter()
            .map(|warning| without_links(&text(&warning["message"])))
        {
            if screen.format == Format::Plain {
                screen.line(&format!("WARNING: {warning}"))?
            } else {
                screen.warn(&warning)?
            }
        }
    }

    Ok(())
}

/// Prints one table row per item. `columns` holds (heading, JSON field name) pairs.
fn print_table(screen: &mut Screen, all: &Value, columns: &[(&str, &str)]) -> io::Result<()> {
    let rows: Vec<Vec<String>> = items(all)
        .iter()
        .map(|item| {
            columns
                .iter()
                .map(|(_, member)| one_line(&item[member]))
                .collect()
        })
        .collect();
    screen.table(
        &columns
            .iter()
            .map(|(heading, _)| *heading)
            .collect::<Vec<_>>(),
        &rows,
    )
}

fn sort_by_fields(all: &Value, members: &[&str]) -> Value {
    let mut all = items(all).to_vec();
    all.sort_by_cached_key(|item| {
        members
            .iter()
            .map(|member| text(&item[member]))
            .collect::<Vec<_>>()
    });
    all.into()
}

fn print_message(screen: &mut Screen, message: &str) -> io::Result<()> {
    if screen.format != Format::Plain {
        return screen.line(message);
    }
    screen.table(
        &["Message"],
        &[vec![message.lines().next().unwrap_or_default().to_owned()]],
    )
}

fn print_one(screen: &mut Screen, entity: &Value) -> io::Result<()> {
    let exists = if entity["exists"] == true {
        "exists"
    } else {
        "does not exist"
    };

    match entity["@type"].as_str().unwrap_or_default() {
        "currentStatus" => print_message(screen, &text(&entity["commandStatus"]["message"])),
        "warning_entity" => print_message(screen, &text(&entity["message"])),
        "connector_info" => print_message(
            screen,
            &format!("Created connector {}", text(&entity["info"]["name"])),
        ),
        "drop_connector" => print_message(
            screen,
            &format!("Dropped connector \"{}\"", text(&entity["connectorName"])),
        ),
        "terminate_query" => print_message(
            screen,
            &format!("Terminated query \"{}\"", text(&entity["queryId"])),
        ),
        "assert_topic" => screen.line(&format!("Topic {} {exists}.", text(&entity["topicName"]))),
        "assert_schema" => {
            let named = ["subject", "id"]
                .into_iter()
                .filter(|name| !entity[name].is_null())
                .map(|name| format!(" {name} {}", text(&entity[name])));
            screen.line(&format!(
                "Schema with{} {exists}.",
                named.collect::<String>()
            ))
        }
        kind @ ("streams" | "tables") => {
            let name = if kind == "streams" {
                "Stream Name"
            } else {
                "Table Name"
            };
            let columns = [
                (name, "name"),
                ("Kafka Topic", "topic"),
                ("Key Format", "keyFormat"),
                ("Value Format", "valueFormat"),
                ("Windowed", "isWindowed"),
            ];
            print_table(screen, &sort_by_fields(&entity[kind], &["name"]), &columns)
        }
        kind @ ("kafka_topics" | "kafka_topics_extended") => {
            let column_count = if kind == "kafka_topics" { 3 } else { 5 };
            print_topics(screen, entity, column_count)
        }
        "queries" => {
            let sink = [
                ("Sink Name", "sinks"),
                ("Sink Kafka Topic", "sinkKafkaTopics"),
                ("Query String", "queryString"),
            ];

            print_table(
                screen,
                &entity["queries"],
                &[
                    [
                        ("Query ID", "id"),
                        ("Query Type", "queryType"),
                        ("Status", "statusCount"),
                    ],
                    sink,
                ]
                .concat(),
            )?;

            for query in items(&entity["queries"]) {
                warn_about_drops(screen, query)?;
            }

            screen.line("For detailed information on a Query run: EXPLAIN <Query ID>;")
        }
        "properties" => print_properties(screen, entity),
        "variables" => print_table(
            screen,
            &sort_by_fields(&entity["variables"], &["name"]),
            &[("Variable Name", "name"), ("Value", "value")],
        ),
        "type_list" => {
            let types = entity["types"].as_object().into_iter().flatten();
            let mut rows: Vec<Vec<String>> = types
                .map(|(name, schema)| vec![name.clone(), type_text(schema)])
                .collect();
            rows.sort();
            screen.table(&["Type Name", "Schema"], &rows)
        }
        "function_names" => {
            print_table(
                screen,
                &sort_by_fields(&entity["functions"], &["category", "name"]),
                &[("Function Name", "name"), ("Category", "category")],
            )?;
            screen.line(
                "For detailed information about a function, run: DESCRIBE FUNCTION <Function \
                 Name>;",
            )
        }
        "describe_function" => print_function(screen, entity),
        "connector_list" => print_table(
            screen,
            &entity["connectors"],
            &[
                ("Connector Name", "name"),
                ("Type", "type"),
                ("Class", "className"),
                ("Status", "state"),
            ],
        ),
        "connector_plugins_list" => print_table(
            screen,
            &entity["connectorsPlugins"],
            &[
                ("Class", "className"),
                ("Type", "type"),
                ("Version", "version"),
            ],
        ),
        "connector_description" => print_connector(screen, entity),
        "sourceDescription" => print_source(screen, &entity["sourceDescription"]),
        "source_descriptions" => items(&entity["sourceDescriptions"])
            .iter()
            .try_for_each(|one| print_source(screen, one).and_then(|()| screen.line(""))),
        "queryDescription" => print_query(screen, &entity["queryDescription"]),
        "query_descriptions" => items(&entity["queryDescriptions"])
            .iter()
            .try_for_each(|one| print_query(screen, one).and_then(|()| screen.line(""))),
        _ => screen.line(&format!("{entity:#}")),
    }
}

/// Prints a table of topics, with only the first `columns` of its five columns.
fn print_topics(screen: &mut Screen, entity: &Value, columns: usize) -> io::Result<()> {
    let row = |topic: &Value| {
        // One replica count for each partition. If all are equal, only one is shown.
        let replicas = items(&topic["replicaInfo"]);
        let shown = if replicas.iter().all(|count| *count == replicas[0]) {
            &replicas[..replicas.len().min(1)]
        } else {
            replicas
        };
        let shown = shown.iter().map(text).collect::<Vec<_>>().join(", ");

        [
            text(&topic["name"]),
            replicas.len().to_string(),
            shown,
            text(&topic["consumerCount"]),
            text(&topic["consumerGroupCount"]),
        ][..columns]
            .to_vec()
    };

    let headings = [
        "Kafka Topic",
        "Partitions",
        "Partition Replicas",
        "Consumers",
        "ConsumerGroups",
    ];

    screen.table(
        &headings[..columns],
        &items(&entity["topics"]).iter().map(row).collect::<Vec<_>>(),
    )
}

fn print_properties(screen: &mut Screen, entity: &Value) -> io::Result<()> {
    let row = |property: &Value| {
        let is_in = |list: &str| items(&entity[list]).contains(&property["name"]);
        let origin = [
            ("overwrittenProperties", "SESSION"),
            ("defaultProperties", ""),
        ]
        .into_iter()
        .find(|(list, _)| is_in(list));
        let value = if property["value"].is_null() {
            "NULL".to_owned()
        } else {
            text(&property["value"])
        };
        vec![
            text(&property["name"]),
            text(&property["scope"]),
            origin.map_or("SERVER", |(_, origin)| origin).to_owned(),
            value,
        ]
    };

    let rows: Vec<Vec<String>> = items(&sort_by_fields(&entity["properties"], &["name"]))
        .iter()
        .map(row)
        .collect();
    screen.table(
        &["Property", "Scope", "Default override", "Effective Value"],
        &rows,
    )
}

fn print_labeled(screen: &mut Screen, label: &str, value: &str) -> io::Result<()> {
    screen.line(&format!("{label:<20} : {value}"))
}

/// Prints a heading and its lines, or nothing if `lines` is empty.
fn print_section(
    screen: &mut Screen,
    heading: &str,
    lines: impl IntoIterator<Item = String>,
) -> io::Result<()> {
    let lines: Vec<String> = lines
        .into_iter()
        .filter(|line| !line.trim().is_empty())
        .collect();
    if lines.is_empty() {
        Ok(())
    } else {
        screen.line(&format!(
            "\n{heading}\n{}\n{}",
            "-".repeat(heading.len()),
            lines.join("\n")
        ))
    }
}

fn type_text(schema: &Value) -> String {
    let parameter = |name: &str| text(&schema["parameters"][name]);
    match schema["type"].as_str().unwrap_or_default() {
        "STRING" => "VARCHAR(STRING)".to_owned(),
        "DECIMAL" if !schema["parameters"].is_null() => format!(
            "DECIMAL({}, {})",
            parameter("precision"),
            parameter("scale")
        ),
        "ARRAY" => format!("ARRAY<{}>", type_text(&schema["memberSchema"])),
        "MAP" => format!("MAP<STRING, {}>", type_text(&schema["memberSchema"])),
        "STRUCT" => {
            let fields = items(&schema["fields"])
                .iter()
                .map(|field| format!("{} {}", text(&field["name"]), type_text(&field["schema"])));
            format!("STRUCT<{}>", fields.collect::<Vec<_>>().join(", "))
        }
        other => other.to_owned(),
    }
}

fn print_fields(screen: &mut Screen, description: &Value) -> io::Result<()> {
    let window = description["windowType"]
        .as_str()
        .map(|kind| format!(" (Window type: {kind})"))
        .unwrap_or_default();
    let row = |field: &Value| {
        let role = match (
            field["type"].as_str().or(field["fieldType"].as_str()),
            field["headerKey"].as_str(),
        ) {
            (Some("KEY"), _) if description["type"] == "TABLE" => format!("(primary key){window}"),
            (Some("KEY"), _) => format!("(key){window}"),
            (Some("HEADER"), Some(key)) => format!("(header('{key}'))"),
            (Some("HEADER"), None) => "(headers)".to_owned(),
            _ => String::new(),
        };

        vec![
            text(&field["name"]),
            format!("{:<16} {role}", type_text(&field["schema"]))
                .trim_end()
                .to_owned(),
        ]
    };

    screen.table(
        &["Field", "Type"],
        &items(&description["fields"])
            .iter()
            .map(row)
            .collect::<Vec<_>>(),
    )
}

fn print_source(screen: &mut Screen, source: &Value) -> io::Result<()> {
    print_labeled(screen, "Name", &text(&source["name"]))?;
    if source["extended"] != true {
        print_fields(screen, source)?;
        return match source["statistics"].is_null() {
            true => Ok(()),
            false => screen.line(
                "For runtime statistics and query details run: DESCRIBE <Stream,Table> EXTENDED;",
            ),
        };
    }

    let get = |member: &str| text(&source[member]);
    print_labeled(screen, "Type", &get("type"))?;

    print_labeled(
        screen,
        "Timestamp field",
        source["timestamp"]
            .as_str()
            .filter(|name| !name.is_empty())
            .unwrap_or("Not set - using <ROWTIME>"),
    )?;

    print_labeled(screen, "Key format", &get("keyFormat"))?;
    print_labeled(screen, "Value format", &get("valueFormat"))?;

    print_labeled(
        screen,
        "Kafka topic",
        &format!(
            "{} (partitions: {}, replication: {})",
            get("topic"),
            get("partitions"),
            get("replication")
        ),
    )?;

    print_labeled(screen, "Statement", &(get("statement") + "\n"))?;
    print_fields(screen, source)?;
    print_section(
        screen,
        "Sources that have a DROP constraint on this source",
        items(&source["sourceConstraints"]).iter().map(text),
    )?;

    for (verb, member) in [("read", "readQueries"), ("write", "writeQueries")] {
        let line = |query: &Value| {
            format!(
                "{} ({}) : {}",
                text(&query["id"]),
                text(&query["state"]),
                one_line(&query["queryString"])
            )
        };
        print_section(
            screen,
            &format!("Queries that {verb} from this {}", get("type")),
            items(&source[member]).iter().map(line),
        )?;
    }

    print_section(
        screen,
        "Local runtime statistics",
        [get("statistics"), get("errorStats")],
    )?;

    for group in items(&source["queryOffsetSummaries"]) {
        screen.line("")?;
        print_labeled(screen, "Consumer Group", &text(&group["groupId"]))?;

        for topic in items(&group["topicSummaries"]) {
            let row = |offsets: &Value| {
                let [partition, start, end, offset] = [
                    "partition",
                    "logStartOffset",
                    "logEndOffset",
                    "consumerOffset",
                ]
                .map(|member| offsets[member].as_i64().unwrap_or(0));
                [partition, start, end, offset, end.saturating_sub(offset)]
                    .map(|number| number.to_string())
                    .to_vec()
            };

            print_labeled(screen, "Kafka topic", &text(&topic["kafkaTopic"]))?;
            screen.table(
                &["Partition", "Start Offset", "End Offset", "Offset", "Lag"],
                &items(&topic["offsets"]).iter().map(row).collect::<Vec<_>>(),
            )?;
        }
    }

    Ok(())
}

/// Warns on stderr, because scripts read the tables.
fn warn_about_drops(screen: &mut Screen, query: &Value) -> io::Result<()> {
    let dropped = text(&query["recentlyDropped"]);
    if dropped.is_empty() {
        return Ok(());
    }
    screen.warn(&format!(
        "{} has dropped or skipped records in the last minute ({dropped}). The servers' logs have \
         the causes.",
        text(&query["id"])
    ))
}

fn print_query(screen: &mut Screen, query: &Value) -> io::Result<()> {
    warn_about_drops(screen, query)?;
    for (label, member) in [
        ("ID", "id"),
        ("Query Type", "queryType"),
        ("Owner", "owner"),
        ("SQL", "statementText"),
        ("Host Query Status", "ksqlHostQueryStatus"),
    ] {
        let value = text(&query[member]);
        if !value.is_empty() {
            print_labeled(screen, label, &value)?;
        }
    }

    screen.line("")?;
    print_fields(screen, query)?;
    print_section(
        screen,
        "Sources that this query reads from:",
        items(&query["sources"]).iter().map(text),
    )?;
    print_section(
        screen,
        "Sinks that this query writes to:",
        items(&query["sinks"]).iter().map(text),
    )?;
    print_section(screen, "Execution plan", [text(&query["executionPlan"])])?;
    print_section(screen, "Processing topology", [text(&query["topology"])])?;

    let overridden = query["overriddenProperties"]
        .as_object()
        .into_iter()
        .flatten();
    print_section(
        screen,
        "Overridden Properties",
        overridden.map(|(name, value)| format!("{name} = {}", text(value))),
    )?;

    for error in items(&query["queryErrors"]) {
        screen.line("")?;
        print_labeled(
            screen,
            "Error Date",
            &ottla_sql_functions::format_timestamp(error["timestamp"].as_i64().unwrap_or(0)),
        )?;
        print_labeled(screen, "Error Details", &text(&error["errorMessage"]))?;
        print_labeled(screen, "Error Type", &text(&error["type"]))?;
    }

    Ok(())
}

fn print_connector(screen: &mut Screen, entity: &Value) -> io::Result<()> {
    let status = &entity["status"];
    let connector = &entity["status"]["connector"];
    let facts = [
        ("Name", &status["name"]),
        ("Class", &entity["connectorClass"]),
        ("Type", &status["type"]),
        ("State", &connector["state"]),
    ];

    for (label, value) in facts.into_iter().chain([
        ("WorkerId", &connector["worker_id"]),
        ("Trace", &connector["trace"]),
    ]) {
        if let Some(value) = value.as_str() {
            print_labeled(screen, label, value)?;
        }
    }

    let tasks = [
        ("Task ID", "id"),
        ("State", "state"),
        ("Error Trace", "trace"),
    ];

    for (all, columns) in [
        (&status["tasks"], tasks),
        (
            &entity["sources"],
            [
                ("KSQL Source Name", "name"),
                ("Kafka Topic", "topic"),
                ("Type", "type"),
            ],
        ),
    ] {
        if !items(all).is_empty() {
            screen.line("")?;
            print_table(screen, all, &columns)?;
        }
    }

    print_section(
        screen,
        "Related Topics",
        items(&entity["topics"]).iter().map(text),
    )
}

fn print_function(screen: &mut Screen, function: &Value) -> io::Result<()> {
    let name = text(&function["name"]).to_uppercase();
    let overview = text(&function["description"]);
    screen.line(&format!(
        "Name        : {name}\nOverview    : {overview}\nType        : {}\nVariations  : ",
        text(&function["type"])
    ))?;

    for variant in items(&function["functions"]) {
        let argument = |argument: &Value| {
            format!(
                "{} {}{}",
                text(&argument["name"]),
                text(&argument["type"]),
                if argument["isVariadic"] == true {
                    "[]"
                } else {
                    ""
                }
            )
        };

        let arguments = items(&variant["arguments"])
            .iter()
            .map(argument)
            .collect::<Vec<_>>()
            .join(", ");
        screen.line(&format!(
            "\n\tVariation   : {name}({arguments})\n\tReturns     : {}",
            text(&variant["returnType"])
        ))?;
    }

    Ok(())
}
