//! Tests that each service runs in its own process, which the node restarts and stops.

use std::io::Write;
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicI64, Ordering};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use test_support::connection::Connection;
use test_support::records::batch;
use test_support::wait::eventually;

use super::{Node, SERVICES};

fn read_proc_file(id: u32, file: &str) -> String {
    String::from_utf8_lossy(&std::fs::read(format!("/proc/{id}/{file}")).unwrap_or_default())
        .into_owned()
}

/// Returns a field of the process's `stat` file, counting from the state field.
fn stat(id: u32, field: usize) -> String {
    read_proc_file(id, "stat")
        .rsplit(") ")
        .next()
        .and_then(|rest| rest.split(' ').nth(field))
        .unwrap_or_default()
        .to_owned()
}

fn is_gone(id: u32) -> bool {
    ["", "Z"].contains(&&*stat(id, 0))
}

fn signal(id: u32, signal: Signal) {
    kill_process(Pid::from_raw(id as i32).expect("an id"), signal).expect("sent");
}

impl Node {
    fn process(&self, name: &str) -> u32 {
        eventually(format!("{name} has a process"), || {
            let mut ids = std::fs::read_dir("/proc")
                .ok()?
                .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
            ids.find(|id| {
                stat(*id, 1) == self.process.id().to_string()
                    && read_proc_file(*id, "cmdline") == format!("ottla\0service\0{name}\0")
            })
        })
    }

    fn wait_for_finding(&self, kind: &str, name: &str) {
        eventually(format!("health finds {kind} for {name}"), || {
            let report: Value =
                serde_json::from_slice(&self.tool(&["health", "--output", "json"]).stdout).ok()?;
            let check = report["checks"]
                .as_array()?
                .iter()
                .find(|check| check["name"] == "services")?;
            check["findings"]
                .as_array()?
                .iter()
                .find(|finding| {
                    finding["kind"] == kind
                        && finding["message"].as_str().unwrap().starts_with(name)
                })
                .map(drop)
        });
    }

    fn serves(&self, name: &str) {
        eventually(format!("{name} serves"), || {
            self.ask(name, "GET /serving", &[])
                .filter(|(status, _)| *status == 200)
                .map(drop)
        });
    }

    fn has_metric(&self, line: &str) {
        eventually(line, || {
            self.ask("metrics", "GET /metrics", &[])
                .filter(|(_, text)| {
                    text.lines()
                        .any(|sample| sample.strip_suffix(".0") == Some(line))
                })
                .map(drop)
        });
    }
}

#[test]
#[ignore = "slow"]
fn an_exited_service_is_restarted_on_its_port_and_reported() {
    let node = Node::start("all", &[]);
    for (name, how) in
        SERVICES
            .into_iter()
            .zip([Signal::KILL, Signal::TERM, Signal::ABORT, Signal::KILL])
    {
        let first = node.process(name);
        assert!(
            stat(first, 16).parse::<i32>().unwrap()
                >= (stat(node.process.id(), 16).parse::<i32>().unwrap() + 5).min(19),
            "{name}"
        );

        signal(first, how);
        node.wait_for_finding("serviceRestarted", name);
        assert_ne!(node.process(name), first);
        node.serves(name);
        node.has_metric(&format!(
            "ottla_service_restarts_total{{service=\"{name}\"}} 1"
        ));
        node.has_metric(&format!("ottla_service_up{{service=\"{name}\"}} 1"));
    }

    let token = node.urls["ui"].split_once("#token=").expect("a link").1;
    assert_eq!(
        node.status(
            "ui",
            &format!(r#"POST /api/login {{"token": "{token}"}}"#),
            &[]
        ),
        200
    );
}

#[test]
fn a_service_that_cannot_start_again_is_down_until_it_can() {
    let dir = tempfile::tempdir().expect("a directory");
    let users = dir.path().join("users");
    std::fs::write(&users, "ann: secret").expect("written");

    let node = Node::start(
        "schema-registry",
        &[
            "--nodes",
            "2",
            &format!(
                "--override=schema-registry.authentication.password.file={}",
                users.display()
            ),
        ],
    );

    std::fs::remove_file(&users).expect("removed");
    signal(node.process("schema-registry"), Signal::KILL);
    node.wait_for_finding("serviceDown", "schema-registry");
    node.logs(&[
        "the service schema-registry has stopped, and starts again in 400 ms",
        "users",
    ]);
    std::fs::write(&users, "ann: secret").expect("written");
    node.serves("schema-registry");
}

#[test]
#[ignore = "slow"]
fn a_frozen_service_is_reported_and_does_not_hold_up_the_stop() {
    let mut node = Node::start("all", &[]);
    let processes = SERVICES.map(|name| node.process(name));
    processes.iter().for_each(|id| signal(*id, Signal::STOP));
    node.wait_for_finding("serviceSilent", "sql");
    node.has_metric("ottla_service_up{service=\"sql\"} 0");
    assert!(
        node.tool(&["topics", "create", "meanwhile"])
            .status
            .success()
    );
    node.process.signal(Signal::TERM);
    assert_eq!(
        eventually("the node ends", || node.process.try_wait().unwrap()).code(),
        Some(0)
    );
    assert_eq!(processes.map(is_gone), [true; 4]);
}

#[test]
fn services_end_with_a_node_that_is_killed() {
    let node = Node::start(
        "all",
        &[
            "--secure",
            "--override",
            "sql.ksql.connect.basic.auth.user.info=ann:hunter2",
        ],
    );
    let processes = SERVICES.map(|name| node.process(name));
    assert!(
        processes
            .iter()
            .all(|id| !read_proc_file(*id, "environ").contains("hunter2"))
    );
    signal(processes[0], Signal::STOP);
    node.process.signal(Signal::KILL);
    eventually("they have ended", || {
        processes.into_iter().all(is_gone).then_some(())
    });
}

#[test]
fn a_service_has_the_input_the_output_and_the_log_levels_of_its_node() {
    let mut node = Node::start("connect", &[]);
    let text = r#""value.converter": "org.apache.kafka.connect.storage.StringConverter""#;
    for (name, config) in [
        (
            "in",
            r#""connector.class": "FileStreamSource", "topic": "t""#,
        ),
        (
            "out",
            r#""connector.class": "FileStreamSink", "topics": "t""#,
        ),
    ] {
        eventually(name, || {
            (node.status(
                "connect",
                &format!("PUT /connectors/{name}/config {{{config}, {text}}}"),
                &[],
            ) < 300)
                .then_some(())
        });
    }

    writeln!(node.process.stdin.as_mut().expect("piped"), "a typed line").expect("written");
    eventually("the line comes out", || {
        node.read("out").contains("a typed line\n").then_some(())
    });

    let levels = "ottla::connect::storage::topic=WARN,ottla=DEBUG";
    let set = [
        "configs",
        "--alter",
        "--entity-type",
        "broker-loggers",
        "--entity-name",
        "1",
        "--add-config",
        levels,
    ];

    eventually("the level is set", || {
        node.tool(&set).status.success().then_some(())
    });
    eventually("it counts", || {
        node.ask("connect", "GET /connectors", &[])
            .filter(|_| node.log().contains("GET /connectors: 200"))
            .map(drop)
    });
}

#[test]
#[ignore = "slow"]
fn no_write_fails_while_each_service_is_flooded_overloaded_frozen_and_killed() {
    ottla_service::open_files::raise_limit();
    let mut limited = Command::new("sh");
    limited.args([
        "-c",
        r#"ulimit -n 1024 && ulimit -d 1000000 && exec "$0" "$@""#,
        env!("CARGO_BIN_EXE_ottla"),
    ]);

    let mut node = Node::start_with_command(limited, "all", &[]);
    let mut producer = Connection::open(node.urls["ottla"].parse().expect("an address"));
    producer.create_topic("t", 1);

    let written = AtomicI64::new(0);
    let writes_go_on = || {
        let before = written.load(Ordering::Relaxed);
        eventually("writes go on", || {
            (written.load(Ordering::Relaxed) > before + 20).then_some(())
        });
    };
    let harm = |name: &str| {
        let flood: Vec<TcpStream> = (0..1500)
            .map(|_| TcpStream::connect(node.address(name)).expect("connected"))
            .collect();
        writes_go_on();

        // Send incomplete bodies whose total size exceeds the process's memory limit.
        let unfinished = format!(
            "POST /ksql HTTP/1.1\r\nContent-Length: 16000000\r\n\r\n{}",
            " ".repeat(15_000_000)
        );
        let send = |_| {
            TcpStream::connect(node.address(name))
                .inspect(|mut stream| drop(stream.write_all(unfinished.as_bytes())))
        };
        let load: Vec<_> = (0..80).map(send).collect();
        writes_go_on();
        node.has_metric(&format!(
            "ottla_service_restarts_total{{service=\"{name}\"}} 0"
        ));
        drop((flood, load));

        for how in [Signal::STOP, Signal::KILL] {
            signal(node.process(name), how);
            writes_go_on();
        }
        node.serves(name);
    };

    std::thread::scope(|scope| {
        let harming = scope.spawn(|| SERVICES.into_iter().for_each(harm));
        while !harming.is_finished() {
            let response = producer.produce("t", 0, batch(&["record"]), -1);
            assert_eq!(
                (response.error_code, response.base_offset),
                (0, written.fetch_add(1, Ordering::Relaxed))
            );
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
    });
    assert!(
        node.process.try_wait().expect("a state").is_none(),
        "{}",
        node.log()
    );
}

#[test]
fn health_reports_a_failed_task_until_its_connector_is_deleted() {
    let node = Node::start("connect", &[]);
    let file = node.path("missing/out");
    let config =
        serde_json::json!({"connector.class": "FileStreamSink", "topics": "t", "file": file});
    node.tool(&["topics", "create", "t"]);
    assert_eq!(
        node.status(
            "connect",
            &format!("PUT /connectors/sink/config {config}"),
            &[]
        ),
        201
    );

    let output = eventually("health names the connector", || {
        let output = node.tool(&["health"]);
        String::from_utf8_lossy(&output.stdout)
            .contains("1 connector failed: sink (next attempt at 2")
            .then_some(output)
    });
    assert_eq!(output.status.code(), Some(0));
    let strict = || node.tool(&["health", "--fail-on-warning"]).status;
    assert_eq!(strict().code(), Some(1));
    let status = node.tool(&["connect", "status", "--url", &node.urls["connect"]]);
    assert!(
        String::from_utf8_lossy(&status.stdout).contains("sink"),
        "{status:?}"
    );

    assert_eq!(node.status("connect", "DELETE /connectors/sink", &[]), 204);
    eventually("health forgets the connector", || {
        let output = node.tool(&["health"]).stdout;
        (!String::from_utf8_lossy(&output).contains("failed: sink")).then_some(())
    });
}

#[test]
fn health_names_a_query_that_is_paused_or_skips_records() {
    let node = Node::start("sql", &[]);
    let run = |statements: &str| {
        let request = format!("POST /ksql {}", serde_json::json!({ "ksql": statements }));
        let (status, text) = node.ask("sql", &request, &[]).expect("a response");
        assert_eq!(status, 200, "{text}");
    };
    let await_health = |text: &str, is_shown: bool| {
        eventually(format!("health shows '{text}': {is_shown}"), || {
            let output = node.tool(&["health"]);
            let said = String::from_utf8_lossy(&output.stdout);
            (output.status.success() && said.contains(text) == is_shown).then_some(())
        })
    };
    run(
        "CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='t', PARTITIONS=1, VALUE_FORMAT='JSON'); \
         CREATE STREAM copy AS SELECT * FROM s;",
    );

    run("PAUSE ALL;");
    await_health("queries          warning  1 query paused: CSAS_COPY_", true);

    run("RESUME ALL;");
    await_health("queries ", false);

    // The value is not JSON.
    let mut connection = Connection::open(node.urls["ottla"].parse().expect("an address"));
    assert_eq!(connection.produce("t", 0, batch(&["{"]), -1).error_code, 0);
    await_health("1 query dropping or skipping records: CSAS_COPY_", true);
}

#[test]
fn the_services_of_a_cluster_outlast_a_rolling_restart() {
    let mut cluster = Node::start("schema-registry", &["--nodes", "3"]);

    let _restarted = [1, 2, 3].map(|id| {
        let file = cluster.path(&format!("data/node-{id}/server.properties"));
        let child = std::fs::read_dir("/proc")
            .expect("the processes")
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
            .find(|id| read_proc_file(*id, "cmdline").contains(&*file.to_string_lossy()));
        signal(child.expect("the node's process"), Signal::TERM);
        cluster.logs(&[&format!("node {id} has ended")]);

        let mut again = test_support::programs::program("ottla");
        again.args(["serve", "--config"]).arg(file);
        test_support::broker::Broker::start_command(&mut again)
    });

    assert!(cluster.process.try_wait().expect("a state").is_none());
    cluster.serves("schema-registry");
}
