//! `ottla quickstart` runs a short Kafka tutorial. It starts a broker on a free port with a
//! temporary directory, then prints each tutorial command and runs it as a child process. On a
//! terminal, it finishes with the web console and waits for the user.
//!
//! Invariant: it runs only the `ottla` executable, because `cargo run` builds no other.
//!
//! The records are flights out of New York on 1 January 2013, from the U.S. Bureau of
//! Transportation Statistics, keyed by airline.

mod cluster;

use std::ffi::OsString;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command as Process, Stdio};

use anyhow::{Context, bail};
use clap::{Arg, Command};
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::output::{Tone, paint};
use ottla_cli::session::Session;
use ottla_sys::{process, terminal};
use ottla_wire::common::escape::shell_word;

/// One command of the tutorial.
struct Step {
    about: &'static str,
    /// The arguments after `ottla`.
    words: &'static [&'static str],
    /// Lines for standard input.
    input: &'static str,
}

const PRODUCE: &[&str] = &["produce", "flights", "--format", "%k:%s"];

const STEPS: &[Step] = &[
    Step {
        about: "Records are kept in topics. This one has 3 partitions, so that 3 consumers can \
                share the work:",
        words: &["topics", "create", "flights", "-p", "3"],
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
        about: "Read them as the group 'tour', with partition, key and value. Records with the \
                same key are in the same partition, in the order they were sent:",
        words: &[
            "consume",
            "flights",
            "-g",
            "tour",
            "--format",
            r"%p\t%k\t%s\n",
        ],
        input: "",
    },
    Step {
        about: "Send 2 more while no consumer is running:",
        words: PRODUCE,
        input: "AA:AA301 LGA-ORD, 2 min early\nUA:UA1187 EWR-LAS, 1 min early\n",
    },
    Step {
        about: "The group knows how far it has read. It is 2 records behind now:",
        words: &["lag"],
        input: "",
    },
    Step {
        about: "Records are often JSON. Send 3 to a new topic:",
        words: &["produce", "delays", "--create"],
        input: r#"{"airline":"UA","flight":1545,"late":2}
{"airline":"UA","flight":1696,"late":-4}
{"airline":"DL","flight":461,"late":-6}
"#,
    },
    Step {
        about: "Search them with a condition in jq:",
        words: &["consume", "delays", "--where", ".late > 0"],
        input: "",
    },
    Step {
        about: "Or query the topic in SQL:",
        words: &[
            "sql",
            "SELECT airline, SUM(late) AS total FROM delays GROUP BY airline",
        ],
        input: "",
    },
    Step {
        about: "For more to play with, generate 1000 made-up stock trades:",
        words: &[
            "produce",
            "trades",
            "--create",
            "--generate",
            "stock_trades",
            "--count",
            "1000",
        ],
        input: "",
    },
    Step {
        about: "Count them by side:",
        words: &[
            "sql",
            "SELECT side, COUNT(*) AS trades FROM trades GROUP BY side",
        ],
        input: "",
    },
];

/// The variables that would redirect a step away from the demo's own cluster or services.
const CLUSTER_ENV_VARS: [&str; 3] = ["KAFKA_PROFILE", "KAFKA_SCHEMA_REGISTRY_URL", "KSQL_URL"];

const CONSOLE_MESSAGE: &str =
    "The web console shows the same topics, records and group. Open this link:";
const END_MESSAGE: &str =
    "That was the tour. The broker has stopped and its data is deleted. Next steps:";
const INSTALL: &str = if cfg!(windows) {
    "  cargo build; $env:Path = \"$PWD\\target\\debug;$env:Path\"
                            put ottla and Kafka's tools on your PATH"
} else {
    "  cargo build && export PATH=\"$PWD/target/debug:$PATH\"
                            put ottla and Kafka's tools on your PATH"
};
const NEXT_STEPS: &str =
    "  ottla serve --with all    run a broker on localhost:9092, where the commands
                            above find it, with the web console, the Schema
                            Registry, Connect and SQL
  ottla --help              see the everyday commands";

pub(super) fn command() -> Command {
    Command::new("quickstart")
        .about("Run a short demo on a temporary broker")
        .after_help(
            "On a terminal, the demo ends with a link to the web console and waits for Enter.",
        )
        .arg(
            Arg::new("nodes")
                .long("nodes")
                .value_name("N")
                .help("Demonstrate failover in a cluster of N nodes (3 to 9)"),
        )
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    let count = match words {
        [option, count] if option == "--nodes" => Some(count.to_str()),
        [word] => word
            .to_str()
            .and_then(|word| word.strip_prefix("--nodes="))
            .map(Some),
        _ => None,
    };

    if let Some(count) = count {
        let nodes = count
            .and_then(|count| count.parse().ok())
            .filter(|nodes| (3..=9).contains(nodes));
        return cluster::run(
            session,
            nodes.ok_or_else(|| Usage("--nodes takes a number from 3 to 9".to_owned()))?,
        );
    }

    if ottla_cli::help::parse_operands(session, command(), words)?.is_none() {
        return Ok(Exit::SUCCESS);
    }

    let shows_console = is_interactive(session);
    let mut broker = Broker::start(if shows_console {
        &["--with", "ui"]
    } else {
        &[]
    })?;
    writeln!(
        session.out,
        "A temporary broker is ready on {}.",
        broker.address
    )?;

    for step in STEPS {
        writeln!(session.out, "\n{}", wrap_text(step.about))?;
        show(session, &format_command(step))?;
        run_step(step, &broker.address)?;
    }

    if shows_console {
        write!(
            session.out,
            "\n{CONSOLE_MESSAGE}\n  {}\nPress Enter to end the tour. ",
            broker.console()?
        )?;
        session.out.flush()?;
        std::io::stdin().lock().read_until(b'\n', &mut Vec::new())?;
    }

    broker.stop()?;
    writeln!(session.out, "\n{END_MESSAGE}")?;

    // Under `cargo run`, `ottla` may not be on the PATH yet.
    if session.variable("CARGO_MANIFEST_DIR").is_some() {
        writeln!(session.out, "{INSTALL}")?;
    }

    writeln!(session.out, "{NEXT_STEPS}")?;
    Ok(Exit::SUCCESS)
}

/// Returns whether this is a foreground terminal job. A background job cannot read keys.
fn is_interactive(session: &Session) -> bool {
    let is_in_background = terminal::is_in_foreground(std::io::stdin()) == Some(false);
    session.terminals.stdin && session.terminals.stdout && !is_in_background
}

fn show(session: &mut Session, typed: &str) -> std::io::Result<()> {
    let color = session.color();
    typed
        .lines()
        .try_for_each(|line| writeln!(session.out, "{}", paint(line, Tone::Strong, color)))?;
    // Flush before the child process writes to the same stdout.
    session.out.flush()
}

/// The maximum line width, for 80-column terminals.
const COLUMNS: usize = 79;

fn wrap_text(text: &str) -> String {
    join_wrapped(text.split(' ').map(str::to_owned), "\n")
}

/// Returns the command in a form that users can paste into a shell. Options stay on one line with
/// their values, and the input is a here-document, or a here-string in PowerShell.
fn format_command(step: &Step) -> String {
    let mut parts = vec!["$ ottla".to_owned()];
    for (at, word) in step.words.iter().enumerate() {
        match parts
            .last_mut()
            .filter(|_| at > 0 && !word.starts_with("--"))
        {
            Some(option) => option.extend([" ", &quoted(word)]),
            None => parts.push(quoted(word)),
        }
    }

    if cfg!(windows) {
        let command = join_wrapped(parts, " `\n    ");
        return match step.input {
            "" => command,
            input => command.replacen("$ ", &format!("$ @'\n{input}'@ | "), 1),
        };
    }

    if step.input.is_empty() {
        return join_wrapped(parts, " \\\n    ");
    }
    parts.push("<<END".to_owned());
    format!("{}\n{}END", join_wrapped(parts, " \\\n    "), step.input)
}

/// Shell-quotes a word for display. Unlike `shell_word`, it does not escape backslashes.
fn quoted(word: &str) -> String {
    if shell_word(word) == word {
        word.to_owned()
    } else {
        format!("'{word}'")
    }
}

/// Joins parts with spaces, or with `newline` where a line would become too long.
fn join_wrapped(parts: impl IntoIterator<Item = String>, newline: &str) -> String {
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

/// Returns a command that runs this executable against these brokers only.
fn tool(words: &[&str], servers: &str) -> anyhow::Result<Process> {
    let mut tool = Process::new(std::env::current_exe().context("cannot find this executable")?);
    tool.args(words).env("KAFKA_BOOTSTRAP_SERVERS", servers);
    for variable in CLUSTER_ENV_VARS {
        tool.env_remove(variable);
    }
    Ok(tool)
}

/// Spawns a step and writes its input, without waiting for it to exit.
fn start(step: &Step, servers: &str) -> anyhow::Result<Child> {
    let mut child = tool(step.words, servers)?
        .stdin(if step.input.is_empty() {
            Stdio::null()
        } else {
            Stdio::piped()
        })
        .spawn()
        .with_context(|| format!("cannot start ottla {}", step.words[0]))?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(step.input.as_bytes())?;
    }
    Ok(child)
}

fn run_step(step: &Step, servers: &str) -> anyhow::Result<()> {
    let status = start(step, servers)?.wait()?;
    if !status.success() {
        bail!("ottla {} failed ({status})", step.words[0]);
    }
    Ok(())
}

/// A broker child process, which exits whenever the quickstart does.
struct Broker {
    process: Child,
    /// The broker's stdout: one ready line for the broker, then one per service.
    output_lines: BufReader<ChildStdout>,
    address: String,
    data: PathBuf,
}

impl Broker {
    /// Starts `ottla serve`. Without a properties file, uses free ports and a temp directory.
    fn start(words: &[&str]) -> anyhow::Result<Broker> {
        const TEMPORARY: &[&str] = &[
            "--ephemeral",
            "--listen",
            "127.0.0.1:0",
            "--override",
            "group.initial.rebalance.delay.ms=0",
        ];

        let mut command =
            Process::new(std::env::current_exe().context("cannot find this executable")?);
        // Ctrl-C would count as a second stop request.
        process::shield_from_ctrl_c(&mut command);

        let mut process = command
            .args(["serve", "--until-stdin-ends"])
            .args(if words.contains(&"--config") {
                &[]
            } else {
                TEMPORARY
            })
            .args(words)
            // Log only warnings by default, so that the tools' output stays visible.
            .env(
                "KAFKA_LOG",
                std::env::var_os("KAFKA_LOG").unwrap_or_else(|| "warn".into()),
            )
            // The broker exits when stdin closes, which happens even if this process is killed.
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start ottla serve")?;

        let stdout = process
            .stdout
            .take()
            .context("cannot capture the broker's output")?;
        let mut broker = Broker {
            process,
            output_lines: BufReader::new(stdout),
            address: String::new(),
            data: PathBuf::new(),
        };
        let mut line = String::new();
        broker.output_lines.read_line(&mut line)?;

        // The line is `ottla ready on HOST:PORT (…, data in DIR)`.
        broker.address = line
            .strip_prefix("ottla ready on ")
            .and_then(|rest| rest.split(' ').next())
            .unwrap_or_default()
            .to_owned();
        broker.data = line
            .trim_end()
            .trim_end_matches(')')
            .rsplit(" data in ")
            .next()
            .unwrap_or_default()
            .into();

        if broker.address.is_empty() {
            bail!("the broker did not start");
        }

        Ok(broker)
    }

    /// Returns the URL of the web console started by `--with ui`.
    fn console(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        self.output_lines.read_line(&mut line)?;
        Ok(line
            .strip_prefix("ui ready on ")
            .context("the console did not start")?
            .trim_end()
            .to_owned())
    }

    /// Stops the broker cleanly, so that it removes its data.
    fn stop(mut self) -> anyhow::Result<()> {
        process::request_stop(self.process.id())?;
        self.process.wait()?;
        Ok(())
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // Ignore errors: the process has already exited if `stop` was called.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shown_fits_the_smallest_terminal() {
        let shown = STEPS
            .iter()
            .flat_map(|step| [wrap_text(step.about), format_command(step)])
            .chain([CONSOLE_MESSAGE, END_MESSAGE, INSTALL, NEXT_STEPS].map(str::to_owned));
        for line in shown.flat_map(|text| text.lines().map(str::to_owned).collect::<Vec<_>>()) {
            assert!(line.len() <= COLUMNS, "{line}");
        }
    }

    #[test]
    fn shown_commands_are_valid_shell_input() {
        let expected = "$ ottla produce flights --format '%k:%s' <<END\nAA:AA301 LGA-ORD, 2 min \
                        early\nUA:UA1187 EWR-LAS, 1 min early\nEND";
        assert_eq!(format_command(&STEPS[3]), expected);
        assert!(
            STEPS
                .iter()
                .flat_map(|step| step.words)
                .all(|word| !word.contains('\'')),
            "`quoted` cannot quote a quote"
        );
    }
}
