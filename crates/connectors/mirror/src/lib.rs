//! MirrorMaker 2, which copies topics and groups from one cluster to another.
//!
//! The `source`, `checkpoint` and `heartbeat` connectors share config `keys` that describe a
//! `flow`. `policy` names topics, `formats` encodes internal records, and `runs` translates
//! offsets. The `ottla mirror-maker` command is in `crates/connect/start`.
//!
//! Invariant: a translated offset never skips a record that the group has not read.
//!
//! Source: `org.apache.kafka.connect.mirror`, KIP-382.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod checkpoint;
mod extents;
pub mod flow;
mod formats;
mod heartbeat;
pub mod keys;
pub mod policy;
mod runs;
mod source;
mod topics;
mod window;

use ottla_connect_api::Plugin;

pub fn plugins() -> Vec<Plugin> {
    vec![
        Plugin::source(keys::SOURCE_CLASS, keys::definition, || {
            Box::<source::MirrorSource>::default()
        }),
        Plugin::source(keys::CHECKPOINT_CLASS, keys::definition, || {
            Box::new(checkpoint::MirrorCheckpoint)
        }),
        Plugin::source(keys::HEARTBEAT_CLASS, keys::definition, || {
            Box::new(heartbeat::MirrorHeartbeat)
        }),
    ]
}

/// The fuzz target for parsing offset syncs and checkpoints, and translating with them.
pub fn fuzz(bytes: &[u8]) {
    let mut table = runs::OffsetRuns::default();
    for run in formats::read_runs(bytes).unwrap_or_default() {
        table.add(run, runs::MIN_RUNS);
        table.translate(run.from / 2);
    }
    let (key, value) = bytes.split_at(bytes.len() / 2);
    let _ = (
        formats::read_sync(key, value, &[]),
        formats::Checkpoint::read(key, value),
    );
}
