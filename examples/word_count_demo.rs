//! The `WordCountDemo` of Kafka's Streams quickstart.
//!
//! `word_count_demo [PROPERTIES_FILE]` counts the words of `streams-plaintext-input` into
//! `streams-wordcount-output` until Ctrl-C. It has the internal topics of Java's demo, so either
//! can resume from the other's state. `tests/interop/streams/kills.py` tests this.

use ottla::streams::prelude::*;

const LINES: Topic<(), String> = Topic::new("streams-plaintext-input");
const COUNTS: Topic<String, i64> = Topic::new("streams-wordcount-output");

fn words(line: &str) -> Vec<String> {
    line.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}

fn word_count(app: &Topology) {
    // Use the store name that Kafka Streams generates for the Java demo.
    app.stream(LINES)
        .flat_map(|line| words(&line))
        .group_by(|word| word.clone())
        .count("KSTREAM-AGGREGATE-STATE-STORE-0000000003")
        .to(COUNTS);
}

#[tokio::main]
async fn main() -> Result<(), StreamsError> {
    let mut streams = Streams::new("streams-wordcount", word_count)
        .bootstrap("localhost:9092")
        .property("statestore.cache.max.bytes", 0);
    if let Some(file) = std::env::args_os().nth(1) {
        streams = streams.properties(file);
    }
    streams.run().await
}
