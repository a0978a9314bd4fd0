//! The JSON event lines that the verifiable connectors print.

use std::io::Write;

use ottla_connect_api::{ConnectError, Result};
use ottla_wire::common::clock::{Clock, SystemClock};
use serde_json::Value as Json;

pub(super) fn now_ms() -> i64 {
    SystemClock::new().now_ms()
}

/// Waits until the lines are written to stdout, so that offsets are never committed before them.
pub(super) async fn print(events: &[Json]) -> Result<()> {
    if events.is_empty() {
        return Ok(());
    }
    let lines: String = events
        .iter()
        .map(|event| event.to_string() + "\n")
        .collect();
    let written =
        tokio::task::spawn_blocking(move || std::io::stdout().write_all(lines.as_bytes()))
            .await
            .map_err(ConnectError::failed)?;
    written
        .map_err(|error| ConnectError::failed(format!("cannot write to standard output: {error}")))
}

/// Prints events a second time, with the present time and a stage such as `"flushed":true`.
pub(super) async fn print_again(mut events: Vec<Json>, stage: &str) -> Result<()> {
    let time_ms = now_ms();
    for event in &mut events {
        event["time_ms"] = time_ms.into();
        event[stage] = true.into();
    }
    print(&events).await
}
