//! Tests how the console displays topics with tiered storage.

use serde_json::json;
use test_support::wait::eventually;

use crate::fixture::{Browser, Process};

#[test]
fn the_topic_page_shows_uploaded_and_pending_data() {
    let serve = Process::serve(&["--data", "data", "--remote", "store", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    browser.change(
        "topic/create",
        json!({"topic": "t", "partitions": 1, "configs": {"internal.segment.bytes": "1500"}}),
    );
    for _ in 0..3 {
        browser.change(
            "records/import",
            json!({"topic": "t", "lines": json!({"value": "v".repeat(1000)}).to_string()}),
        );
    }
    eventually("two of three records are uploaded", || {
        let topic = browser.ask("topic", json!({"topic": "t"}))["topic"].take();
        let has_two = topic["remoteBytes"]
            .as_u64()
            .is_some_and(|bytes| (2000..3000).contains(&bytes));
        (has_two && topic["isTiered"] == true && topic["pending"] == "1").then_some(())
    });
}
