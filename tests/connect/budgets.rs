//! Tests that one connector cannot exhaust its worker, block its shutdown or crash-loop it.

use std::path::Path;
use std::process::{Command, Stdio};

use ottla::connect::{
    Config, ConfigDef, ConfigKey, ConfigType, ConnectError, Connector, Context, Offsets, Plugin,
    Result, SourceBatch, SourceConnector, SourceTask, async_trait,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::http::http;
use test_support::process::Process;
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker, wait_for_lines};
use crate::scripted::Harness;

fn sink_config(file: &Path, tasks: usize) -> Value {
    json!({"connector.class": "FileStreamSink", "file": file, "topics": "in", "tasks.max": tasks.to_string()})
}

fn tasks_in_state<'a>(status: &'a Value, state: &'a str) -> impl Iterator<Item = &'a Value> {
    status["tasks"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(move |task| task["state"] == state)
}

#[test]
fn tasks_beyond_the_budget_fail_and_leave_room_for_other_connectors() {
    let broker = Broker::start();
    broker.produce("in", &["a"]);
    let limits = ["worker.tasks.max=8", "connector.tasks.max=20"];
    for worker in [
        Worker::standalone(&broker, &limits),
        Worker::distributed(&broker, &limits),
    ] {
        let await_tasks = |name, running, failed| {
            worker.wait_for_status(name, |status| {
                [
                    tasks_in_state(status, "RUNNING").count(),
                    tasks_in_state(status, "FAILED").count(),
                ] == [running, failed]
            })
        };
        worker.put("greedy", &sink_config(&worker.path("greedy"), 20));
        let status = await_tasks("greedy", 4, 16);
        assert!(
            tasks_in_state(&status, "FAILED")
                .all(|task| task["trace"].as_str().unwrap().contains("worker.tasks.max")),
            "{status}"
        );
        worker.put("modest", &sink_config(&worker.path("modest"), 3));
        await_tasks("modest", 2, 1);

        worker.put("endless", &sink_config(&worker.path("endless"), 10_000));
        let status =
            worker.wait_for_status("endless", |status| status["connector"]["state"] == "FAILED");
        assert!(
            status["connector"]["trace"]
                .as_str()
                .unwrap()
                .contains("connector.tasks.max"),
            "{status}"
        );
        worker.ask("DELETE", "/connectors/greedy", None);
        await_tasks("modest", 3, 0);
    }
}

#[test]
fn a_failed_task_frees_its_slot() {
    let broker = Broker::start();
    broker.produce("in", &["a"]);
    let worker = Worker::standalone(
        &broker,
        &["worker.tasks.max=3", "errors.restart.enable=false"],
    );
    for name in ["first", "second"] {
        worker.put(name, &sink_config(&worker.path("missing/file"), 1));
        worker.wait_for_status(name, |status| tasks_in_state(status, "FAILED").count() == 1);
    }
    worker.put("sound", &sink_config(&worker.path("sound"), 2));
    worker.wait_for_status("sound", |status| {
        tasks_in_state(status, "RUNNING").count() == 2
    });
}

#[test]
fn a_sink_waits_for_the_reader_of_a_named_pipe_and_stops_without_one() {
    let broker = Broker::start();
    broker.produce("in", &["a"]);

    let mut worker = Worker::standalone(&broker, &["task.shutdown.graceful.timeout.ms=3600000"]);
    for name in ["read", "unread"] {
        assert!(
            Command::new("mkfifo")
                .arg(worker.path(name))
                .status()
                .expect("it runs")
                .success()
        );
        worker.put(name, &sink_config(&worker.path(name), 1));
        worker.wait_for_status(name, |status| {
            status["tasks"][0]["last_error"]
                .to_string()
                .contains("has no reader")
        });
    }

    let mut line = [0; 2];
    std::io::Read::read_exact(
        &mut std::fs::File::open(worker.path("read")).expect("opened"),
        &mut line,
    )
    .expect("read");
    assert_eq!(&line, b"a\n");
    assert_eq!(worker.process.end(Signal::TERM), Some(0));
}

#[test]
#[ignore = "slow"]
fn chained_router_transforms_cannot_exhaust_memory() {
    let broker = Broker::start();
    broker.produce("in", &["a"]);
    let worker = Worker::standalone(&broker, &[]);
    let regex = [
        ("type", "org.apache.kafka.connect.transforms.RegexRouter"),
        ("regex", ".+"),
        ("replacement", "$0$0"),
    ];
    let timestamp = [
        (
            "type",
            "org.apache.kafka.connect.transforms.TimestampRouter",
        ),
        ("topic.format", "${topic}${topic}"),
    ];

    for (name, router) in [("regex", &regex[..]), ("timestamp", &timestamp)] {
        let mut config = sink_config(&worker.path(name), 1);
        let aliases = Vec::from_iter((0..20).map(|number| format!("r{number}")));
        config["transforms"] = json!(aliases.join(","));

        for (alias, (key, value)) in aliases
            .iter()
            .flat_map(|alias| router.iter().map(move |setting| (alias, setting)))
        {
            config[format!("transforms.{alias}.{key}")] = json!(value);
        }

        worker.put(name, &config);
        assert!(
            worker
                .wait_for_failure(name)
                .contains("limit of 65536 bytes")
        );
    }
}

#[test]
fn no_error_of_a_sink_repeats_a_password_of_its_config() {
    let harness = Harness::new(&[]);
    harness.script().judge = Some(Box::new(|_| {
        Err(ConnectError::failed(
            r"got hunter2/hunter2, or hunter2\/hunter2",
        ))
    }));
    harness.broker.produce("in", &["a"]);
    harness.create(
        json!({"topics": "in", "pin": "hunter2/hunter2", "errors.restart.enable": "false"}),
    );
    assert!(
        harness.trace().contains("got [hidden], or [hidden]"),
        "{}",
        harness.trace()
    );
}

/// A source whose task injects the fault in its `harm` config while the file `armed` exists.
struct FaultySource(String);

impl Connector for FaultySource {}

#[async_trait]
impl SourceConnector for FaultySource {
    async fn start_task(
        &self,
        config: &Config,
        _: Context,
        _: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        Ok(Box::new(FaultySource(config.string("harm").to_owned())))
    }
}

fn recurse(depth: u64) -> u64 {
    if std::hint::black_box(depth) == u64::MAX {
        0
    } else {
        std::hint::black_box(recurse(depth + 1)) + 1
    }
}

#[async_trait]
impl SourceTask for FaultySource {
    async fn poll(&mut self) -> Result<SourceBatch> {
        let block = || {
            std::fs::write("blocked", "yes\n").expect("written");
            loop {
                std::thread::park();
            }
        };

        match self.0.as_str() {
            // Keep the healthy task inside `poll`, so that it is also a suspect when the process
            // dies.
            "none" => std::thread::sleep(std::time::Duration::from_millis(20)),
            _ if !Path::new("armed").exists() => {}
            "abort" => std::process::abort(),
            "overflow" => drop(std::hint::black_box(Box::new(recurse(0)))),
            "memory" => {
                let _held = std::hint::black_box(Vec::from_iter((0..900).map(|_| {
                    std::thread::sleep(std::time::Duration::from_millis(1));
                    vec![1_u8; 1 << 20]
                })));
                block()
            }
            _ => block(),
        }

        Ok(SourceBatch::default())
    }
}

const ARGUMENTS: &str = "OTTLA_TEST_WORKER";

/// A worker with the faulty source, run by re-executing this test binary.
struct FaultyWorker {
    process: Process,
    url: String,
}

impl FaultyWorker {
    /// Runs the worker's main function if this process was re-executed as a worker.
    fn run_if_asked() {
        let Ok(arguments) = std::env::var(ARGUMENTS) else {
            return;
        };
        let none = rustix::process::Rlimit {
            current: Some(0),
            maximum: Some(0),
        };
        rustix::process::setrlimit(rustix::process::Resource::Core, none).expect("no core dumps");
        let keys =
            || ConfigDef::new(&[ConfigKey::new("harm", ConfigType::String, "What it does.")]);
        let plugins = vec![Plugin::source("test.HarmfulConnector", keys, || {
            Box::new(FaultySource(String::new()))
        })];
        let exit = ottla_connect_start::main(
            "worker",
            arguments.split(' ').map(Into::into).collect(),
            plugins,
        );
        std::process::exit(i32::from(exit != std::process::ExitCode::SUCCESS));
    }

    /// Starts the worker process. It has no URL if it exits before becoming ready.
    fn start(broker: &Broker, dir: &Path, threads: &str) -> FaultyWorker {
        let properties = "state.dir=. session.timeout.ms=3000 heartbeat.interval.ms=100 task.shutdown.graceful.timeout.ms=200";
        let overrides: String = properties
            .split(' ')
            .map(|property| format!(" --override {property}"))
            .collect();
        let mut command = Command::new(std::env::current_exe().expect("this program"));
        command.args([
            "--exact",
            std::thread::current().name().expect("the test's name"),
            "--include-ignored",
            "--nocapture",
        ]);
        command
            .env(
                ARGUMENTS,
                format!("--bootstrap-server {} --port 0{overrides}", broker.address),
            )
            .env("TOKIO_WORKER_THREADS", threads);

        let (process, url) = Process::try_start(
            command
                .current_dir(dir)
                .env("KAFKA_LOG", "off")
                .stdin(Stdio::null()),
            "connect ready on ",
        );

        FaultyWorker {
            process,
            url: url.unwrap_or_default(),
        }
    }

    fn create(&self, harm: &str) {
        let path = format!("/connectors/{harm}/config");
        let config = json!({"connector.class": "Harmful", "harm": harm});
        eventually("the connector", || {
            http(&self.url, "PUT", &path, &[], Some(&config)).filter(|(status, _)| *status < 300)
        });
        self.await_task(harm, "RUNNING");
    }

    fn await_task(&self, name: &str, state: &str) -> Value {
        let task = || {
            Some(
                http(
                    &self.url,
                    "GET",
                    &format!("/connectors/{name}/status"),
                    &[],
                    None,
                )?
                .1["tasks"][0]
                    .clone(),
            )
        };

        let is_here = |task: &Value| {
            task["worker_id"]
                .as_str()
                .is_some_and(|id| self.url.ends_with(id))
        };
        eventually(format!("{name} is {state}"), || {
            task().filter(|task| task["state"] == state && is_here(task))
        })
    }
}

/// Crashes the worker twice through `end`, and checks that only the faulty connector is blamed.
#[cfg(target_os = "linux")]
fn assert_quarantined(harm: &str, reason: &str, end: impl Fn(&mut Process, &Path, usize)) {
    FaultyWorker::run_if_asked();
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut worker = FaultyWorker::start(&broker, dir.path(), "2");
    ["none", harm].iter().for_each(|harm| worker.create(harm));
    std::fs::write(dir.path().join("armed"), "").expect("written");

    for ends in 1..=2 {
        end(&mut worker.process, dir.path(), ends);
        worker = FaultyWorker::start(&broker, dir.path(), "2");
    }

    let task = worker.await_task(harm, "FAILED");
    assert!(
        task["trace"]
            .as_str()
            .is_some_and(|trace| trace.contains("set aside") && trace.contains(reason)),
        "{task}"
    );

    worker.await_task("none", "RUNNING");
    std::fs::remove_file(dir.path().join("armed")).expect("removed");

    let restart = || {
        http(
            &worker.url,
            "POST",
            &format!("/connectors/{harm}/restart?includeTasks=true"),
            &[],
            None,
        )
    };

    eventually("the restart", || {
        restart().filter(|(status, _)| *status == 202)
    });
    worker.await_task(harm, "RUNNING");
}

#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn a_connector_that_aborts_twice_is_quarantined_until_restarted() {
    assert_quarantined("abort", "it aborted", |process, _, _| {
        _ = process.wait_for_exit()
    });
}

#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn a_connector_whose_stack_overflows_twice_is_quarantined() {
    assert_quarantined("overflow", "it aborted", |process, _, _| {
        _ = process.wait_for_exit()
    });
}

#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn a_connector_that_runs_out_of_memory_twice_is_quarantined() {
    assert_quarantined(
        "memory",
        "its memory had just grown",
        |process, dir, ends| {
            let entries = |folder: &Path| {
                std::fs::read_dir(folder)
                    .into_iter()
                    .flatten()
                    .flatten()
                    .map(|entry| entry.path())
            };

            let is_written =
                |mark: &std::path::PathBuf| mark.metadata().is_ok_and(|file| file.len() > 0);
            let marks = || {
                entries(&dir.join("ottla-marks"))
                    .flat_map(|job| entries(&job))
                    .filter(is_written)
                    .count()
            };
            eventually("the mark", || (marks() == ends).then_some(()));
            process.end(Signal::KILL);
        },
    );
}

#[test]
#[ignore = "slow"]
fn an_external_kill_is_not_blamed_on_a_connector() {
    FaultyWorker::run_if_asked();
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut worker = FaultyWorker::start(&broker, dir.path(), "2");
    worker.create("none");
    for signal in [Signal::KILL, Signal::KILL, Signal::ABORT, Signal::ABORT] {
        assert_eq!(worker.process.end(signal), None);
        worker = FaultyWorker::start(&broker, dir.path(), "2");
        worker.await_task("none", "RUNNING");
    }
    assert!(!dir.path().join("ottla-marks").exists());
}

#[test]
fn a_task_that_blocks_for_ever_holds_up_neither_requests_nor_the_stop() {
    FaultyWorker::run_if_asked();
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut worker = FaultyWorker::start(&broker, dir.path(), "1");
    worker.create("block");
    std::fs::write(dir.path().join("armed"), "").expect("written");
    wait_for_lines(&dir.path().join("blocked"), 1);
    assert_eq!(
        http(&worker.url, "GET", "/connectors", &[], None),
        Some((200, json!(["block"])))
    );
    assert_eq!(worker.process.end(Signal::TERM), Some(0));
}
