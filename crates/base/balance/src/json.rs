//! The JSON form of moves and unresolved problems, for tool output and the controller's status.

use serde_json::{Value, json};

use crate::planner::{Destination, Move};
use crate::reasons::PlanProblem;

/// The ListPartitionReassignments tagged field used to request and return the status of the
/// controller's balancer. Apache Kafka ignores it.
pub const STATUS_TAG: u32 = 10_021;

pub fn move_to_json(one: &Move) -> Value {
    let directory = |destination: &Destination| {
        Some(json!({"nodeId": destination.broker, "logDir": destination.directory.as_ref()?}))
    };
    json!({
        "topic": &*one.name.topic,
        "partition": one.name.partition,
        "replicas": one.from,
        "newReplicas": one.to,
        "logDirs": one.copies.iter().filter_map(directory).collect::<Vec<Value>>(),
        "bytes": one.bytes(),
        "reason": one.reason.kind(),
        "message": one.reason.to_string(),
    })
}

pub fn problem_to_json(problem: &PlanProblem, advice: Option<&str>) -> Value {
    json!({
        "kind": problem.kind.name(),
        "cause": problem.cause.kind(),
        "serious": problem.kind.is_serious(),
        "count": problem.partitions.as_ref().map_or(0, |(count, _)| *count),
        "message": problem.to_string(),
        "advice": advice,
    })
}
