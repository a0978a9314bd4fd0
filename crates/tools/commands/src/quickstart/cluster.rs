//! `ottla quickstart --nodes 3` demonstrates failover: a node is killed and no record is lost.

use std::io::Write;
use std::path::Path;

use anyhow::Context;
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_wire::common::escape::shell_word;

use super::{Broker, Step, format_command, run_step, show, start, tool, wrap_text};

const CREATE: Step = Step {
    about: "This topic has 3 partitions, and each node keeps a copy (a replica) of each:",
    words: &["topics", "create", "flights", "-p", "3", "-r", "3"],
    input: "",
};

const DESCRIBE: Step = Step {
    about: "One replica of each partition leads: it takes the records, and the others copy them. \
            Isr lists the replicas that have everything:",
    words: &["topics", "describe", "flights"],
    input: "",
};

const PRODUCE: Step = Step {
    about: "Send 2000 records, 500 a second. Each counts as sent when all replicas in sync have \
            it:",
    words: &[
        "producer-perf-test",
        "--topic",
        "flights",
        "--num-records",
        "2000",
        "--record-size",
        "100",
        "--throughput",
        "500",
        "--command-property",
        "acks=all",
        // The demo keeps printing meanwhile, which would garble a progress bar.
        "--quiet",
    ],
    input: "",
};

const COUNT: Step = Step {
    about: "All 2000 records are there (the last column has each partition's end):",
    words: &["get-offsets", "--topic", "flights"],
    input: "",
};

const NEXT_STEPS: &str = "\
That was the tour. The nodes have stopped and their data is deleted. Next steps:
  ottla serve --nodes 3        run such a cluster on localhost:9092 to 9094";
const USE_CLUSTER: &str = "                               let the commands above work with it";
const KILL: &str = if cfg!(windows) {
    "kill -Force"
} else {
    "kill -9"
};

pub(super) fn run(session: &mut Session, nodes: u16) -> anyhow::Result<Exit> {
    let cluster = Broker::start(&["--nodes", &nodes.to_string()])?;
    let dir = cluster.data.clone();
    writeln!(
        session.out,
        "A temporary cluster of {nodes} nodes is ready. Point the tools at it:"
    )?;
    show(session, &format!("$ {}", set_servers(&cluster.address)))?;

    for step in [CREATE, DESCRIBE] {
        explain(session, step.about, &format_command(&step))?;
        run_step(&step, &cluster.address)?;
    }

    explain(
        session,
        PRODUCE.about,
        &format!("{} &", format_command(&PRODUCE)),
    )?;

    let mut producer = start(&PRODUCE, &cluster.address)?;
    std::thread::sleep(std::time::Duration::from_secs(1));

    let id_file = dir.join("node-2/process-id");
    explain(
        session,
        "Meanwhile node 2 dies:",
        &format!("$ {KILL} $(cat {})", shell_word(&id_file.to_string_lossy())),
    )?;

    kill(&id_file)?;
    anyhow::ensure!(producer.wait()?.success(), "the producer failed");

    for (about, step) in [
        (
            "Other replicas lead now, and node 2 is no longer in sync:",
            DESCRIBE,
        ),
        (COUNT.about, COUNT),
    ] {
        explain(session, about, &format_command(&step))?;
        run_step(&step, &cluster.address)?;
    }

    let properties = dir.join("node-2/server.properties");
    explain(
        session,
        "Start node 2 again:",
        &format!(
            "$ ottla serve --config {} &",
            shell_word(&properties.to_string_lossy())
        ),
    )?;

    let node = Broker::start(&["--config", &properties.display().to_string()])?;
    wait_for_full_isr(&cluster.address)?;
    explain(
        session,
        "It has copied what it missed and is in sync again:",
        &format_command(&DESCRIBE),
    )?;
    run_step(&DESCRIBE, &cluster.address)?;
    node.stop()?;
    cluster.stop()?;

    let command = set_servers("localhost:9092,localhost:9093,localhost:9094");
    writeln!(session.out, "\n{NEXT_STEPS}\n  {command}\n{USE_CLUSTER}")?;
    Ok(Exit::SUCCESS)
}

/// Returns the shell command that points the tools at these brokers.
fn set_servers(servers: &str) -> String {
    if cfg!(windows) {
        format!("$env:KAFKA_BOOTSTRAP_SERVERS='{servers}'")
    } else {
        format!("export KAFKA_BOOTSTRAP_SERVERS={servers}")
    }
}

fn explain(session: &mut Session, about: &str, typed: &str) -> anyhow::Result<()> {
    writeln!(session.out, "\n{}", wrap_text(about))?;
    Ok(show(session, typed)?)
}

/// Kills the process named in a PID file.
fn kill(id_file: &Path) -> anyhow::Result<()> {
    let id = std::fs::read_to_string(id_file)
        .with_context(|| format!("cannot read {}", id_file.display()))?;
    let id = id.trim().parse().context("invalid process ID")?;
    Ok(ottla_sys::process::kill(id)?)
}

fn wait_for_full_isr(servers: &str) -> anyhow::Result<()> {
    loop {
        let output = tool(
            &["topics", "describe", "--under-replicated-partitions"],
            servers,
        )?
        .output()?;
        if output.status.success() && output.stdout.is_empty() {
            return Ok(());
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
}
