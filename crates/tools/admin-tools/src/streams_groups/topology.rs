//! Runs `--describe --topology`, which shows the sources, processors and sinks of applications.
//!
//! Source: `StreamsGroupService.printTopology`, `TopologyDescriptionFormatter`; KIP-1331.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::exit::Exit;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client_core::admin::StreamsGroupDescription;
use ottla_wire::protocol::messages::streams_group_describe_response::{
    TopologyDescription, TopologyDescriptionNode,
};
use serde::Serialize;

use crate::group_tools::behavior::Behavior;
use crate::group_tools::connection::Connected;

/// The status code for a topology description that the broker's plugin could not read.
const STATUS_ERROR: i8 = 2;

#[derive(Serialize)]
struct Topology {
    group: String,
    subtopologies: Vec<Subtopology>,
}

#[derive(Serialize)]
struct Subtopology {
    id: String,
    global: bool,
    nodes: Vec<Node>,
}

#[derive(Serialize)]
struct Node {
    name: String,
    #[serde(rename = "type")]
    node_type: NodeType,
    topics: Vec<String>,
    stores: Vec<String>,
    successors: Vec<String>,
    predecessors: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum NodeType {
    Source,
    Processor,
    Sink,
}

pub(super) async fn run(
    session: &mut Session,
    tool: Connected<'_>,
    ids: &[String],
) -> anyhow::Result<Exit> {
    let Connected {
        admin, behavior, ..
    } = tool;
    let results = session
        .with_progress("Describing groups", admin.describe_streams_topologies(ids))
        .await;
    let is_too_old = !results.is_empty()
        && results.values().all(|result| {
            result
                .as_ref()
                .is_err_and(|error| error.is_unsupported_version())
        });

    if is_too_old && behavior.explains_problems {
        anyhow::bail!(
            "the brokers cannot describe topologies; --topology needs Kafka 4.4 or later, with \
             streams groups enabled"
        );
    }

    let (groups, mut exit) = tool.collect(session, results).await?;
    let mut topologies = Vec::new();
    for group in groups {
        let Some(description) = group.topology_description else {
            exit = report_missing(session, behavior, &group)?;
            continue;
        };

        let topology = Topology {
            group: group.group_id,
            subtopologies: subtopologies(description)?,
        };
        if session.format() == Format::Json {
            topologies.push(topology);
            continue;
        }

        if session.format() == Format::Table && ids.len() > 1 {
            let group = session.shown(&topology.group);
            writeln!(session.out, "{group}:")?;
        }

        let text = format_topology(&topology.subtopologies, &|name| session.shown(name));
        writeln!(session.out, "{text}")?;
    }

    if session.format() == Format::Json {
        print_json(session, &topologies)?;
    }

    Ok(exit)
}

fn report_missing(
    session: &mut Session,
    behavior: Behavior,
    group: &StreamsGroupDescription,
) -> anyhow::Result<Exit> {
    let id = &group.group_id;
    let (problem, advice) = if group.topology_description_status == STATUS_ERROR {
        (
            format!(
                "The broker failed to fetch the topology description for streams group '{id}'. See \
                 the broker logs for details."
            ),
            "",
        )
    } else {
        let advice = " The brokers need group.streams.topology.description.plugin.class, and a \
                      member must run Kafka Streams 4.4 or later.";
        (
            format!("No topology description is stored for streams group '{id}'."),
            advice,
        )
    };
    if behavior.prints_problems_to_stdout {
        writeln!(session.out, "\nError: {problem}")?;
        return Ok(Exit::FAILURE);
    }

    Ok(session.report(&anyhow::anyhow!("{problem}{advice}")))
}

/// Returns the subtopologies, followed by one for each global store, whose ID is its position.
fn subtopologies(description: TopologyDescription) -> anyhow::Result<Vec<Subtopology>> {
    let mut parts = Vec::new();
    for part in description.subtopologies {
        parts.push(Subtopology {
            id: part.subtopology_id,
            global: false,
            nodes: nodes(&part.nodes)?,
        });
    }
    for store in description.global_stores {
        parts.push(Subtopology {
            id: parts.len().to_string(),
            global: true,
            nodes: nodes(&[store.source, store.processor])?,
        });
    }
    Ok(parts)
}

fn nodes(described: &[TopologyDescriptionNode]) -> anyhow::Result<Vec<Node>> {
    let mut predecessors: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for node in described {
        for successor in &node.successors {
            predecessors
                .entry(successor)
                .or_default()
                .push(node.name.clone());
        }
    }

    let sorted = |names: &[String]| {
        let mut names = names.to_vec();
        names.sort();
        names
    };
    let mut nodes = Vec::new();

    for node in described {
        let (node_type, topics) = match node.node_type {
            1 => (NodeType::Source, sorted(&node.source_topics)),
            2 => (NodeType::Processor, Vec::new()),
            3 => (NodeType::Sink, sorted(node.sink_topic.as_slice())),
            other => anyhow::bail!(
                "the node '{}' has the unknown type {other}; use the tool of the brokers' release",
                node.name
            ),
        };

        nodes.push(Node {
            name: node.name.clone(),
            node_type,
            topics,
            stores: sorted(&node.stores),
            successors: sorted(&node.successors),
            predecessors: sorted(&predecessors.remove(node.name.as_str()).unwrap_or_default()),
        });
    }

    Ok(nodes)
}

/// Formats a topology as Kafka's tool does. `shown` makes names safe for a terminal.
fn format_topology(parts: &[Subtopology], shown: &dyn Fn(&str) -> String) -> String {
    let list = |names: &[String], if_empty: &str| {
        if names.is_empty() {
            if_empty.to_owned()
        } else {
            shown(&names.join(", "))
        }
    };

    let mut text = "Topologies:\n".to_owned();
    for part in parts {
        let note = if part.global {
            " for global store (will not generate tasks)"
        } else {
            ""
        };
        text += &format!("   Sub-topology: {}{note}\n", shown(&part.id));

        for node in &part.nodes {
            let name = shown(&node.name);
            let to = list(&node.successors, "none");
            let from = list(&node.predecessors, "none");

            text += &match node.node_type {
                NodeType::Source => format!(
                    "    Source: {name} (topics: [{}])\n      --> {to}\n",
                    list(&node.topics, "")
                ),
                NodeType::Processor => {
                    format!(
                        "    Processor: {name} (stores: [{}])\n      --> {to}\n      <-- {from}\n",
                        list(&node.stores, "")
                    )
                }
                NodeType::Sink => format!(
                    "    Sink: {name} (topic: {})\n      <-- {from}\n",
                    list(&node.topics, "null")
                ),
            };
        }

        text.push('\n');
    }

    text
}
