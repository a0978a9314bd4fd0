//! Tests that the consumer shows people where each record is: in a heading, or in a table.

use serde_json::json;
use test_support::broker::Broker;

use super::terminal::on_terminal;
use super::{call_at, run_ok};

#[tokio::test]
async fn a_terminal_gets_a_heading_or_a_row_for_each_record() {
    let broker = Broker::start();
    broker
        .connect()
        .create_topic_with("t", 1, &[("retention.ms", "-1")]);
    let timestamp = "2026-01-31T08:30:00Z";
    let text = "a text that is too long\nfor one row";
    let headers = json!({"trace": "Error\r\n\tat a.B\r\n"});
    let records = json!([
        {"timestamp": timestamp, "key": "k", "value": text, "headers": headers},
        {"timestamp": timestamp, "value": null},
    ]);
    let import = call_at(&broker, "ottla produce t --input json");
    run_ok(import.input(records.to_string().as_bytes())).await;

    let consume = |flags: &str| {
        call_at(&broker, &format!("ottla consume t -q --color never{flags}"))
            .variable("TZ", "JST-9")
    };
    let headed = format!(
        "partition 0  offset 0  2026-01-31 17:30:00  key k\n{text}\n\
         partition 0  offset 1  2026-01-31 17:30:00  tombstone\nnull\n"
    );
    let bare = format!("{text}\nnull\n");
    let table = "TIME                  P    OFFSET  KEY           VALUE\n\
                 2026-01-31 17:30:00   0         0  k             a text that is…\n\
                 2026-01-31 17:30:00   0         1  -             null\n";

    for (flags, expected) in [
        ("", headed.as_str()),
        (" --key-deserializer long", &headed),
        (" --output table", table),
        (" --output plain", &bare),
        (" --formatter-property print.value=true", &bare),
    ] {
        let shown = on_terminal(consume(flags).command, 64, "").await;
        assert_eq!(shown, expected, "{flags}");
    }

    let verbose = on_terminal(consume(" -v").command, 64, "").await;
    assert!(
        verbose.contains("trace=\n  Error\n  \tat a.B\na text"),
        "{verbose}"
    );

    assert_eq!(run_ok(consume("")).await, bare);
    let piped = run_ok(consume(" --output table")).await;
    assert!(piped.contains("too long\\nfor one row\n"), "{piped}");
}
