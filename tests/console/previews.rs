//! Changes that would do something else than their preview says.

use serde_json::json;

use crate::fixture::{Browser, Process};

#[test]
fn a_script_deletes_no_topic_that_its_preview_cannot_name() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    let create = |topic: &str| format!("CREATE STREAM s (v INT) WITH (kafka_topic='{topic}', partitions=1, value_format='JSON');");
    let preview = |sql: String| browser.post("sql/execute", &json!({"sql": sql, "preview": true}));
    browser.change("sql/execute", json!({"sql": create("junk")}));
    assert_eq!(preview(format!("DROP STREAM s; {} DROP STREAM s DELETE TOPIC;", create("orders"))).problem(), "invalid");
    let anew = preview(format!("DROP STREAM s DELETE TOPIC; {}", create("orders"))).json();
    assert!(anew["warnings"][0].to_string().contains("which is 'junk'"), "{anew}");
}
