//! `kafka-server-start` and `kafka-server-stop`, for existing Kafka scripts and service files.
//!
//! `kafka-server-start` execs `ottla serve` with a marker environment variable, by which
//! `kafka-server-stop` finds the broker. Unlike a PID file, the marker cannot become stale.
//!
//! Invariant: `kafka-server-stop` sends signals only to processes with the marker. Source:
//! `bin/kafka-server-start.sh`, `bin/kafka-server-stop.sh`, `kafka.Kafka`; KIP-979.

mod connect;
mod daemon;
mod processes;
mod registry;
mod sql;
mod start;
mod stop;

pub use connect::{DISTRIBUTED, INTERNAL_TOPICS, MIRROR_MAKER, STANDALONE};
pub use registry::{START as REGISTRY_START, STOP as REGISTRY_STOP};
pub use sql::{KSQL, KSQL_START, KSQL_STOP, KSQL_TEST_RUNNER, RUN_KSQL_TEST};
pub use start::TOOL as START;
pub use stop::TOOL as STOP;

/// The environment variable that identifies a server process. Its value is a [`ServerMarker`].
const MARKER_VAR: &str = "OTTLA_SERVER_START";

/// Identifies the node that a server process runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ServerMarker {
    node_id: String,
    /// The roles as in `process.roles`.
    roles: Vec<String>,
}

impl ServerMarker {
    fn text(&self) -> String {
        format!("{}:{}", self.node_id, self.roles.join(","))
    }

    fn parse(text: &str) -> ServerMarker {
        let (node_id, roles) = text.split_once(':').unwrap_or((text, ""));
        ServerMarker {
            node_id: node_id.to_owned(),
            roles: roles.split(',').map(str::to_owned).collect(),
        }
    }
}
