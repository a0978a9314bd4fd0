//! Tests of the columns that a list of records and an export can have.

use serde_json::{Value, json};

use crate::fixture::{Browser, Process};

const ORDER: &str = r#"{"id": 123456789012345678901234567890, "status": "failed", "total": 812.50,
    "a b": {"x.y\"": false}, "items": [{"n": 1}, {"n": 2}], "=note": "=1+1\u001b"}"#;

fn start() -> (Process, Browser) {
    let serve = Process::serve(&["--ephemeral", "--with", "ui"]);
    let browser = Browser::open(&serve, None);
    browser.change("topic/create", json!({"topic": "t", "partitions": 1}));

    let large = json!({"text": "x".repeat(500_000), "status": "paid"}).to_string();
    for value in [ORDER, &large, "no JSON"] {
        produce(&browser, value);
    }
    (serve, browser)
}

fn produce(browser: &Browser, value: &str) {
    let [key, value] = ["k", value].map(|text| json!({"text": text, "as": "text"}));
    browser.change(
        "records/produce",
        json!({"topic": "t", "key": key, "value": value}),
    );
}

fn columns(filters: &[&str]) -> Value {
    let column = |filter: &&str| json!({"name": filter, "select": filter});
    filters.iter().map(column).collect()
}

/// Returns one property of each of a record's cells.
fn cells<'a>(record: &'a Value, property: &str) -> Vec<&'a str> {
    let all = record["cells"].as_array().expect("cells");
    all.iter()
        .filter_map(|cell| cell[property].as_str())
        .collect()
}

#[test]
fn each_column_has_its_exact_value() {
    let (_serve, browser) = start();
    let chosen = columns(&[
        ".id",
        ".total",
        r#"."a b"."x.y\"""#,
        ".items[].n",
        r#"."=note""#,
        ".status.fails",
        "$offset",
        ".status",
        ".text",
    ]);

    let records = browser.records("t", json!({"columns": chosen}));
    let id = "123456789012345678901234567890";
    assert_eq!(
        cells(&records[0], "text"),
        [
            id,
            "812.50",
            "false",
            "[1,2]",
            r"=1+1\u001b",
            "null",
            "0",
            "failed",
            "null"
        ]
    );
    assert_eq!(cells(&records[1], "text")[7], "paid");
    assert_eq!(records[1]["cells"][8]["isCut"], true);
    assert_eq!(cells(&records[2], "text")[6..8], ["2", "null"]);

    assert_eq!(browser.records("t", json!({}))[0]["cells"], Value::Null);
}

#[test]
fn a_search_adds_the_fields_that_it_names() {
    let (_serve, browser) = start();
    let first = |filter: Value| {
        let chosen = json!([{"name": "total", "select": ".total"}]);
        let request = json!({"filter": filter, "columns": chosen, "showsSearched": true});
        browser.records("t", request).remove(0)
    };

    let by_condition = first(json!({"where": r#".status == "failed" and .total > 800"#}));
    assert_eq!(cells(&by_condition, "name"), ["total", "status"]);
    assert_eq!(cells(&by_condition, "text"), ["812.50", "failed"]);

    let by_field = first(json!({"field": {"path": "items.1.n", "is": ">", "value": "1"}}));
    assert_eq!(cells(&by_field, "name"), ["total", "items.1.n"]);
    assert_eq!(cells(&by_field, "text"), ["812.50", "2"]);
}

#[test]
fn live_records_and_the_latest_by_key_have_columns() {
    let (_serve, browser) = start();
    let chosen = columns(&[".status"]);

    let live = json!({"topic": "t", "from": "live", "columns": chosen});
    let mut events = browser.follow("records/scan", &live);
    events.next().expect("the view has begun");
    produce(&browser, r#"{"status": "new"}"#);
    let event = events.find(|event| event["records"][0].is_object());
    assert_eq!(
        cells(&event.expect("a record")["records"][0], "text"),
        ["new"]
    );

    let table = browser.ask("records/table", json!({"topic": "t", "columns": chosen}));
    assert_eq!(cells(&table["records"][0], "text"), ["new"]);
}

#[test]
fn an_export_has_the_columns_and_no_formula() {
    let (_serve, browser) = start();
    let chosen = json!([
        {"name": "id", "select": ".id"},
        {"name": "=note", "select": ".\"=note\""},
        {"name": "none", "select": ".none"},
    ]);
    let export = |kind: &str| {
        let request = json!({"topic": "t", "from": "oldest", "as": kind, "columns": chosen});
        browser.post("records/export", &request)
    };

    let csv = export("csv").body;
    let lines: Vec<&str> = csv.lines().collect();
    assert_eq!(
        lines[0],
        "\u{feff}partition,offset,timestamp,key,\"id\",\"'=note\",\"none\""
    );
    assert!(
        lines[1].ends_with(r#","k",123456789012345678901234567890,"'=1+1\u001b","#),
        "{csv}"
    );

    let decoded = export("decoded").body;
    let object = r#"{"id":123456789012345678901234567890,"=note":"=1+1\u001b","none":null}"#;
    assert!(decoded.contains(object), "{decoded}");

    assert_eq!(export("stored").problem(), "invalid");
}

#[test]
fn a_column_that_is_wrong_or_endless_is_reported() {
    let (_serve, browser) = start();
    let scan = |filters: &[&str]| {
        browser.post(
            "records/scan",
            &json!({"topic": "t", "columns": columns(filters)}),
        )
    };

    assert_eq!(scan(&[".a +"]).problem(), "invalid");
    assert_eq!(scan(&["repeat(1)"]).problem(), "limit");
    assert_eq!(scan(&[".a"; 33]).problem(), "limit");

    let misspelt = scan(&[".statsu"]).body;
    assert!(misspelt.contains("did you mean .status?"), "{misspelt}");
}
