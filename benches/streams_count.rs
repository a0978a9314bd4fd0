//! The application that `benches/streams` measures; `StreamsCount.java` is the same for Java.
//!
//! `streams_count count|latest RECORDS PROPERTY=VALUE...` counts the records of the topic `in` by
//! key into `out`, or keeps each key's latest value. It prints a line when it has seen `RECORDS`
//! records.

#![allow(clippy::print_stdout, reason = "the benchmark waits for this line")]

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context;
use ottla::streams::prelude::*;

const IN: Topic<String, String> = Topic::new("in");
const OUT: Topic<String, i64> = Topic::new("out");

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [work, records, properties @ ..] = arguments.as_slice() else {
        anyhow::bail!("usage: count|latest RECORDS PROPERTY=VALUE...")
    };

    let records: u64 = records.parse()?;
    let seen = AtomicU64::new(0);
    let mut streams = Streams::new("bench", |app| {
        let watched = app.stream(IN).inspect(move |_, _| {
            if seen.fetch_add(1, Ordering::Relaxed) + 1 == records {
                println!("all records seen");
            }
        });

        if work == "count" {
            watched.group_by_key().count("state").to(OUT);
        } else {
            watched
                .group_by_key()
                .fold("state", String::new(), |latest, value| {
                    latest.clone_from(value)
                });
        }
    });

    for property in properties {
        let (name, value) = property
            .split_once('=')
            .context("a property is NAME=VALUE")?;
        streams = streams.property(name, value);
    }

    Ok(streams.run().await?)
}
