//! Tests of how lagging consumer groups are shown.

use serde_json::json;
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::fixture::{Browser, Process};

fn create_lagging_group(serve: &Process, browser: &Browser, name: &str) {
    browser.change("topic/create", json!({"topic": name, "partitions": 1}));
    browser.change(
        "records/import",
        json!({"topic": name, "lines": "{\"value\":\"v\"}\n".repeat(3)}),
    );
    serve.tool(&[
        "consumer-groups",
        "--reset-offsets",
        "--group",
        name,
        "--topic",
        name,
        "--to-earliest",
        "--execute",
    ]);
}

#[test]
fn expired_records_of_one_group_do_not_hide_the_time_lag_of_others() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    create_lagging_group(&serve, &browser, "expired");
    create_lagging_group(&serve, &browser, "late");
    browser.change("topic/truncate", json!({"topic": "expired"}));
    eventually("its age is known", || {
        browser.ask("groups", json!({"search": "late"}))["rows"][0]["lagSeconds"].as_f64()
    });
}

#[test]
fn the_first_page_load_does_not_rule_out_stalled_groups() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    create_lagging_group(&serve, &browser, "stuck");

    let mut consumer = ottla(&[
        "console-consumer",
        "--group",
        "stuck",
        "--topic",
        "stuck",
        "--command-property",
        "enable.auto.commit=false",
    ]);

    let member = Process::start(consumer.args(["--bootstrap-server", &serve.broker()]));
    eventually("it reads", || {
        member.read("out").contains('v').then_some(())
    });
    let overview = eventually("it is whole", || {
        Some(browser.ask("overview", json!({}))).filter(|overview| overview["isPartial"] == false)
    });
    assert!(
        overview["checks"][8]["notChecked"]
            .to_string()
            .contains("No commit has been seen yet from 1 group"),
        "{overview}"
    );
}

#[test]
fn a_group_is_not_ok_while_records_arrive_and_it_has_never_committed() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    browser.change("topic/create", json!({"topic": "t", "partitions": 1}));
    let _member = Process::start(&mut ottla(&[
        "consume",
        "t",
        "--follow",
        "--group=g",
        "--command-property=enable.auto.commit=false",
        "--bootstrap-server",
        &serve.broker(),
    ]));
    let check = || browser.ask("overview", json!({}))["checks"][8].clone();
    eventually("it has the partition, and nothing to commit", || {
        let group = browser.post("group", &json!({"group": "g"})).json();
        (group["offsets"][0]["member"].is_string() && check()["status"] == "ok").then_some(())
    });

    browser.change(
        "records/import",
        json!({"topic": "t", "lines": "{\"value\":\"v\"}\n"}),
    );
    let check = eventually("the record is noticed", || {
        Some(check()).filter(|check| check["status"] != "ok")
    });
    assert!(
        check["notChecked"].to_string().contains("No commit"),
        "{check}"
    );
}

#[test]
fn a_partition_without_a_commit_makes_the_lag_a_range() {
    let serve = Process::serve(&["--ephemeral", "--with", "ui"]);
    let browser = Browser::open(&serve, None);
    create_lagging_group(&serve, &browser, "g");
    serve.tool(&["topics", "alter", "g", "--partitions", "2", "--yes"]);
    eventually("the new partition has records", || {
        let lines = "{\"partition\":1,\"value\":\"v\"}\n".repeat(5);
        let import = json!({"topic": "g", "lines": lines, "keepsPartitions": true});
        let topic = browser.post("topic", &json!({"topic": "g"})).json();
        (topic["topic"]["partitions"] == 2).then(|| browser.change("records/import", import))
    });

    let with_bounds = |min: &str, max: &str| {
        eventually("the lag has its bounds", || {
            Some(browser.post("group", &json!({"group": "g"})).json())
                .filter(|page| page["group"]["minLag"] == min && page["group"]["maxLag"] == max)
        })
    };
    let last_in_chart =
        |page: &serde_json::Value| page["history"]["lags"].as_array()?.last()?.as_f64();

    let page = with_bounds("3", "8");
    assert_eq!(
        (last_in_chart(&page), &page["group"]["trend"]),
        (None, &json!([]))
    );

    serve.tool(&[
        "groups",
        "reset",
        "g",
        "-t",
        "g",
        "-p",
        "1",
        "--to-latest",
        "--execute",
    ]);
    assert_eq!(last_in_chart(&with_bounds("3", "3")), Some(3.0));
}

#[test]
fn a_group_has_the_same_status_as_in_ottla_lag() {
    let serve = Process::serve(&["--ephemeral", "--with", "ui"]);
    let browser = Browser::open(&serve, None);
    create_lagging_group(&serve, &browser, "g");

    serve.tool(&[
        "groups",
        "reset",
        "g",
        "--to-latest",
        "--execute",
        "--quiet",
    ]);

    serve.transaction("aborted", "g", "x", Some(false));
    let group = || browser.post("group", &json!({"group": "g"})).json();
    let idle = eventually("the marker is written", || {
        Some(group()).filter(|page| page["offsets"][0]["end"] == "5" && page["group"]["lag"] == "0")
    });
    assert_eq!(idle["group"]["status"], "caught-up");

    serve.transaction("job-7", "g", "x", None);
    eventually("the transaction is named", || {
        group()["notes"]
            .to_string()
            .contains("transaction 'job-7' in g-0")
            .then_some(())
    });

    let preview = browser.ask(
        "group/reset",
        json!({"group": "g", "to": "earliest", "preview": true}),
    );
    assert!(preview.to_string().contains("such as Flink"), "{preview}");
}

#[test]
fn deleting_a_share_group_names_the_config_that_decides_where_it_starts_again() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    browser.change("topic/create", json!({"topic": "jobs"}));

    serve.tool(&[
        "share-groups",
        "--reset-offsets",
        "--group",
        "workers",
        "--topic",
        "jobs",
        "--to-earliest",
        "--execute",
    ]);

    let preview = browser.change("group/delete", json!({"group": "workers"}));
    assert!(
        preview["warnings"][0]
            .to_string()
            .contains("share.auto.offset.reset"),
        "{preview}"
    );
}

#[test]
fn an_active_group_loses_only_the_offsets_of_a_topic_that_it_no_longer_reads() {
    let serve = Process::serve(&["--ephemeral", "--with", "ui"]);
    let browser = Browser::open(&serve, None);
    create_lagging_group(&serve, &browser, "g");
    browser.change("topic/create", json!({"topic": "old"}));

    for (tool, group) in [("consumer-groups", "g"), ("share-groups", "shared")] {
        serve.tool(&[
            tool,
            "--reset-offsets",
            "--group",
            group,
            "--topic",
            "old",
            "--to-earliest",
            "--execute",
        ]);
    }

    let member = Process::start(&mut ottla(&[
        "console-consumer",
        "--group",
        "g",
        "--topic",
        "g",
        "--bootstrap-server",
        &serve.broker(),
    ]));

    eventually("it reads", || {
        member.read("out").contains('v').then_some(())
    });

    let preview = |group, topic| {
        browser
            .post(
                "group/delete-offsets",
                &json!({"group": group, "topic": topic, "preview": true}),
            )
            .body
    };
    assert!(preview("g", "g").contains("is reading"));

    for group in ["g", "shared"] {
        browser.change(
            "group/delete-offsets",
            json!({"group": group, "topic": "old"}),
        );
        assert!(preview(group, "old").contains("has no offsets"), "{group}");
    }
}
