//! `ottla quickstart` shows in a few seconds what a beginner learns in the first half hour with
//! Kafka. It starts a broker on a free port, with a directory that it removes at the end, and runs
//! the commands of a tutorial against it. Each command is printed in the form in which users can
//! type it, and runs as a separate process that writes to the same terminal or pipe.
//!
//! The records are flights out of New York on 1 January 2013, from the U.S. Bureau of
//! Transportation Statistics, keyed by airline.

mod cluster;

use std::ffi::OsString;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command as Process, Stdio};

use anyhow::{Context, bail};
use clap::{Arg, Command};

use crate::exit::Exit;
use crate::exit::Usage;
use crate::output::{Tone, paint};
use crate::session::Session;

/// A command of the tour.
struct Step {
    /// The text that explains the command.
    about: &'static str,
    /// The words after `ottla`.
    words: &'static [&'static str],
    /// Lines for standard input.
    input: &'static str,
}

const PRODUCE: &[&str] =
    &["console-producer", "--topic", "flights", "--reader-property", "parse.key=true", "--reader-property", "key.separator=:"];

const STEPS: &[Step] = &[
    Step {
        about: "Records are kept in topics. This one has 3 partitions, so that 3 consumers can share the work:",
        words: &["topics", "--create", "--topic", "flights", "--partitions", "3"],
        input: "",
    },
    Step {
        about: "Send 6 records, each with its airline as key:",
        words: PRODUCE,
        input: "UA:UA1545 EWR-IAH, 2 min late\n\
                AA:AA1141 JFK-MIA, 2 min late\n\
                B6:B6725 JFK-BQN, 1 min early\n\
                DL:DL461 LGA-ATL, 6 min early\n\
                UA:UA1696 EWR-ORD, 4 min early\n\
                B6:B6507 EWR-FLL, 5 min early\n",
    },
    Step {
        about: "Read them. Records with the same key are in the same partition, in the order they were sent:",
        words: &[
            "console-consumer",
            "--topic",
            "flights",
            "--group",
            "tour",
            "--from-beginning",
            "--max-messages",
            "6",
            "--formatter-property",
            "print.key=true",
            "--formatter-property",
            "print.partition=true",
        ],
        input: "",
    },
    Step {
        about: "Send 2 more while nobody reads:",
        words: PRODUCE,
        input: "AA:AA301 LGA-ORD, 2 min early\nUA:UA1187 EWR-LAS, 1 min early\n",
    },
    Step {
        about: "The group knows how far it has read. It is 2 records behind now:",
        words: &["consumer-groups", "--describe", "--group", "tour"],
        input: "",
    },
];

const GO_ON: &str = "\
That was the tour. Its broker has ended and removed its data. To go on:
  ottla serve                  run a broker on localhost:9092 and keep its data
  export KAFKA_BOOTSTRAP_SERVERS=localhost:9092
                               let the commands above work with it
  ottla links ~/.local/bin     have the tools under Kafka's own names too
  ottla help --all             see all commands";

pub(super) fn command() -> Command {
    Command::new("quickstart")
        .about("See a broker and the tools at work, on a free port and without leaving a trace")
        .arg(Arg::new("nodes").long("nodes").value_name("N").help("See a cluster of this many nodes survive the death of one"))
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    if let [option, count] = words
        && option == "--nodes"
    {
        let nodes = count.to_str().and_then(|count| count.parse().ok()).filter(|nodes| (3..=9).contains(nodes));
        return cluster::run(session, nodes.ok_or_else(|| Usage("--nodes takes a number from 3 to 9".to_owned()))?);
    }
    if super::operands(session, command(), words)?.is_none() {
        return Ok(Exit::SUCCESS);
    }
    let broker = Broker::start(&[])?;
    writeln!(session.out, "A broker is ready, for the length of this tour. Tell the tools where:")?;
    show(session, &format!("$ export KAFKA_BOOTSTRAP_SERVERS={}", broker.address))?;
    for step in STEPS {
        writeln!(session.out, "\n{}", wrapped(step.about))?;
        show(session, &typed(step))?;
        perform(step, &broker.address)?;
    }
    broker.stop()?;
    writeln!(session.out, "\n{GO_ON}")?;
    Ok(Exit::SUCCESS)
}

fn show(session: &mut Session, typed: &str) -> std::io::Result<()> {
    let color = session.color();
    typed.lines().try_for_each(|line| writeln!(session.out, "{}", paint(line, Tone::Strong, color)))?;
    // The command will write to the same terminal or pipe, so this text must be written first.
    session.out.flush()
}

/// The largest width of a line, which fits every terminal.
const COLUMNS: usize = 79;

/// Wraps text into lines of this width.
fn wrapped(text: &str) -> String {
    joined(text.split(' ').map(str::to_owned), "\n")
}

/// Returns the command in a form that users can paste into a shell. Options stay on one line with
/// their values, and the input follows as a here-document.
fn typed(step: &Step) -> String {
    let mut parts = vec!["$ ottla".to_owned()];
    for (at, word) in step.words.iter().enumerate() {
        match parts.last_mut().filter(|_| at > 0 && !word.starts_with("--")) {
            Some(option) => option.extend([" ", word]),
            None => parts.push((*word).to_owned()),
        }
    }
    if step.input.is_empty() {
        return joined(parts, " \\\n    ");
    }
    parts.push("<<END".to_owned());
    format!("{}\n{}END", joined(parts, " \\\n    "), step.input)
}

/// Joins parts with blanks, or with `newline` where a line would become too long.
fn joined(parts: impl IntoIterator<Item = String>, newline: &str) -> String {
    let mut text = String::new();
    for part in parts {
        let line = text.rsplit('\n').next().unwrap_or_default();
        let separator = match line.len() + 1 + part.len() + " \\".len() {
            _ if text.is_empty() => "",
            columns if columns > COLUMNS => newline,
            _ => " ",
        };
        text.push_str(separator);
        text.push_str(&part);
    }
    text
}

/// Starts a command with this executable, gives it its input, and does not wait for its end.
fn start(step: &Step, servers: &str) -> anyhow::Result<Child> {
    let mut child = Process::new(std::env::current_exe().context("cannot find this executable")?)
        .args(step.words)
        .env("KAFKA_BOOTSTRAP_SERVERS", servers)
        .env_remove("KAFKA_PROFILE")
        .stdin(if step.input.is_empty() { Stdio::null() } else { Stdio::piped() })
        .spawn()
        .with_context(|| format!("cannot start ottla {}", step.words[0]))?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(step.input.as_bytes())?;
    }
    Ok(child)
}

/// Runs a command to its end.
fn perform(step: &Step, servers: &str) -> anyhow::Result<()> {
    let status = start(step, servers)?.wait()?;
    if !status.success() {
        bail!("ottla {} failed ({status})", step.words[0]);
    }
    Ok(())
}

/// A broker in a separate process. It ends with the tour, however the tour ends.
struct Broker {
    process: Child,
    address: String,
    /// The directory with the data.
    data: PathBuf,
}

impl Broker {
    /// Starts `ottla serve` with these words, on free ports and in a temporary directory unless they
    /// name a properties file.
    fn start(words: &[&str]) -> anyhow::Result<Broker> {
        const TEMPORARY: &[&str] = &["--ephemeral", "--listen", "127.0.0.1:0", "--override", "group.initial.rebalance.delay.ms=0"];
        let mut process = Process::new(std::env::current_exe().context("cannot find this executable")?)
            .arg("serve")
            .args(if words.contains(&"--config") { &[] } else { TEMPORARY })
            .args(words)
            // Without KAFKA_LOG the broker logs only warnings, so that users see the output of the
            // tools.
            .env("KAFKA_LOG", std::env::var_os("KAFKA_LOG").unwrap_or_else(|| "warn".into()))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start ottla serve")?;
        let stdout = process.stdout.take().context("the broker's output is piped")?;
        let mut broker = Broker { process, address: String::new(), data: PathBuf::new() };
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line)?;
        // The line is `ottla ready on HOST:PORT (…, data in DIR)`.
        broker.address = line.strip_prefix("ottla ready on ").and_then(|rest| rest.split(' ').next()).unwrap_or_default().to_owned();
        broker.data = line.trim_end().trim_end_matches(')').rsplit(" data in ").next().unwrap_or_default().into();
        if broker.address.is_empty() {
            bail!("the broker did not start");
        }
        Ok(broker)
    }

    /// Stops the broker cleanly, so that it removes its data.
    fn stop(mut self) -> anyhow::Result<()> {
        let id = i32::try_from(self.process.id()).ok().and_then(rustix::process::Pid::from_raw).context("a process has an id")?;
        rustix::process::kill_process(id, rustix::process::Signal::TERM)?;
        self.process.wait()?;
        Ok(())
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // After `stop` the process is gone, and both calls return an error.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shown_fits_the_smallest_terminal() {
        let shown = STEPS.iter().flat_map(|step| [wrapped(step.about), typed(step)]).chain([GO_ON.to_owned()]);
        for line in shown.flat_map(|text| text.lines().map(str::to_owned).collect::<Vec<_>>()) {
            assert!(line.len() <= COLUMNS, "{line}");
        }
    }

    #[test]
    fn a_command_is_shown_as_a_shell_takes_it() {
        let expected = "$ ottla console-producer --topic flights --reader-property parse.key=true \\\n    \
            --reader-property key.separator=: <<END\nAA:AA301 LGA-ORD, 2 min early\nUA:UA1187 EWR-LAS, 1 min early\nEND";
        assert_eq!(typed(&STEPS[3]), expected);
    }
}
