//! Counts the words of the topic `lines`, exactly once, into the topic `word-counts`.
//!
//! `word_count BOOTSTRAP_SERVERS` runs until Ctrl-C. Start more instances to share the work.

use ottla::streams::prelude::*;

const LINES: Topic<(), String> = Topic::new("lines");
const COUNTS: Topic<String, i64> = Topic::new("word-counts");

fn word_count(app: &Topology) {
    let words = app.stream(LINES).flat_map(|line| {
        line.split_whitespace()
            .map(str::to_lowercase)
            .collect::<Vec<_>>()
    });
    words
        .group_by(|word| word.clone())
        .count("counts")
        .to(COUNTS);
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let servers = std::env::args()
        .nth(1)
        .ok_or("usage: word_count BOOTSTRAP_SERVERS")?;
    Ok(Streams::new("word-count", word_count)
        .bootstrap(servers)
        .run()
        .await?)
}
