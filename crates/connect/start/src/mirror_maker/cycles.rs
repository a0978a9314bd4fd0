//! Rejects MirrorMaker flows that would replicate records in an endless cycle.

use std::collections::BTreeSet;

use anyhow::ensure;
use ottla_connect_api::Properties;
use ottla_connector_mirror::flow::Flow;

/// An enabled flow, with the file's cluster names, which may differ from the flow's aliases.
pub(super) struct FlowEdge<'a> {
    pub(super) source: &'a str,
    pub(super) target: &'a str,
    pub(super) flow: Flow,
}

pub(super) fn reject_flow_cycles(edges: &[FlowEdge<'_>], file: &Properties) -> anyhow::Result<()> {
    reject_shared_aliases(edges, file)?;
    reject_growing_names(edges)?;
    reject_hidden_origins(edges)?;
    reject_unknown_prefixes(edges)
}

/// Keeps only the flows that are part of a cycle or lead into one.
fn cyclic_flows<'e, 'a>(mut edges: Vec<&'e FlowEdge<'a>>) -> Vec<&'e FlowEdge<'a>> {
    loop {
        let sources = edges
            .iter()
            .map(|edge| edge.source)
            .collect::<BTreeSet<_>>();
        let count = edges.len();
        edges.retain(|edge| sources.contains(edge.target));
        if edges.len() == count {
            return edges;
        }
    }
}

/// An alias without a flow prefix renames the cluster in all flows, as in Java. The reverse flow
/// then cannot recognize a remote topic's origin by its name.
fn reject_shared_aliases(edges: &[FlowEdge<'_>], file: &Properties) -> anyhow::Result<()> {
    for FlowEdge { source, target, .. } in cyclic_flows(edges.iter().collect())
        .into_iter()
        .filter(|edge| !edge.flow.policy.is_identity)
    {
        for (key, alias) in [
            ("source.cluster.alias", source),
            ("target.cluster.alias", target),
        ] {
            let own_key = format!("{source}->{target}.{key}");
            let Some(shared) = file.get(key).filter(|_| !file.contains_key(&own_key)) else {
                continue;
            };
            ensure!(
                shared.trim() == *alias,
                "{key} would also rename a cluster of {source}->{target}, so the flows could copy \
                 their copies in a circle; give the key the prefix of the flow that it is meant \
                 for, and each cluster the same alias in all flows"
            );
        }
    }

    Ok(())
}

/// Rejects a prefixing flow whose reverse flow keeps topic names. Such a name hides that the topic
/// came from the target, so each round trip would add a topic to both clusters.
fn reject_growing_names(edges: &[FlowEdge<'_>]) -> anyhow::Result<()> {
    for FlowEdge {
        source,
        target,
        flow,
    } in edges.iter().filter(|edge| !edge.flow.policy.is_identity)
    {
        let back = edges.iter().find(|other| {
            other.flow.policy.is_identity && other.source == *target && other.target == *source
        });
        let Some(back) = back else { continue };
        for topic in flow.config.list("topics") {
            let copy = flow.remote_topic(topic);
            ensure!(
                !(back.flow.copies(&copy) && flow.copies(&copy)),
                "only {target}->{source} keeps the names of topics, so it would bring back the \
                 copies of {source}->{target} in a circle without end; leave them out with \
                 {target}->{source}.topics.exclude, or use the default policy"
            );
        }
    }

    Ok(())
}

/// Rejects a cycle of flows that all copy a topic under a name that does not show its origin.
fn reject_hidden_origins(edges: &[FlowEdge<'_>]) -> anyhow::Result<()> {
    // Use each `topics` pattern as a sample topic name.
    for topic in edges
        .iter()
        .flat_map(|edge| edge.flow.config.list("topics"))
        .collect::<BTreeSet<_>>()
    {
        let has = |flow: &Flow, key| flow.config.list(key).contains(topic);
        let carries = |flow: &Flow| {
            flow.selects_topic(topic) || (has(flow, "topics") && !has(flow, "topics.exclude"))
        };
        let carrying = edges
            .iter()
            .filter(|edge| edge.flow.hides_origin(topic) && carries(&edge.flow))
            .collect();
        let names: Vec<_> = cyclic_flows(carrying)
            .iter()
            .map(|edge| format!("{}->{}", edge.source, edge.target))
            .collect();
        ensure!(
            names.is_empty(),
            "the names of their copies do not tell where they come from, so the flows {} would \
             copy the topics {topic} in a circle without end; give each flow other topics, or use \
             the default policy with its aliases and separator",
            names.join(", ")
        );
    }

    Ok(())
}

/// Rejects bidirectional flows that do not recognize each other's topic prefix. Each round trip
/// would create another topic in both clusters.
fn reject_unknown_prefixes(edges: &[FlowEdge<'_>]) -> anyhow::Result<()> {
    for FlowEdge {
        source,
        target,
        flow,
    } in edges
    {
        let Some(back) = edges
            .iter()
            .find(|other| other.source == *target && other.target == *source)
        else {
            continue;
        };

        // The reverse flow writes heartbeats to this source, and both policies prefix them.
        let heartbeats = back
            .flow
            .config
            .boolean("emit.heartbeats.enabled")
            .then_some("heartbeats");

        for topic in flow
            .config
            .list("topics")
            .iter()
            .map(String::as_str)
            .chain(heartbeats)
        {
            // A topic that completes two round trips is assumed to cycle forever.
            let mut round_trips = [&back.flow, flow, &back.flow, flow].into_iter();
            let final_name = round_trips.try_fold(flow.remote_topic(topic), |name, next| {
                next.copies(&name).then(|| next.remote_topic(&name))
            });
            ensure!(
                final_name.is_none_or(|final_name| final_name == topic),
                "{source}->{target} and {target}->{source} do not know each other's prefixes, so \
                 they would copy the topics {topic} in a circle without end; give each cluster the \
                 same alias in both flows, and both flows one separator"
            );
        }
    }

    Ok(())
}
