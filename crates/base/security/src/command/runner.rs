//! Runs a program for its output, with limits on time and size.
//!
//! The program does not inherit stdin, which may carry a producer's records, but can still prompt
//! on the terminal. It is awaited on a dedicated thread, so a connection timeout does not interrupt
//! the prompt, and the next connection gets the result.
//!
//! Invariant: no error contains the program's arguments or its standard output.

use std::io::ErrorKind;
use std::process::Stdio;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ottla_wire::common::text;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::quote::quote;
use crate::secret::Secret;

const MAX_OUTPUT_BYTES: usize = 1 << 20;
/// How long a command's output is shared with the process's other clients, and a failure cached.
const RESULT_TTL: Duration = Duration::from_secs(10);
/// How long to drain the pipes after exit, since a background child may keep them open.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// A command run's shared result, which is `None` until the command finishes.
type SharedRunResult = watch::Receiver<Option<(Instant, Result<Secret, String>)>>;

/// The latest run of each command, so that a tool with several clients prompts only once.
static LATEST_RUNS: Mutex<Vec<(Vec<String>, SharedRunResult)>> = Mutex::new(Vec::new());
static IS_ALLOWED: AtomicBool = AtomicBool::new(false);
static WRAPPER: OnceLock<Wrapper> = OnceLock::new();

/// A hook around each command run. It must call its argument exactly once.
type Wrapper = fn(&dyn Fn());

/// Lets the clients of this process run `sasl.password.command`, `sasl.oauthbearer.token.command`
/// and the `credential_process` of an AWS profile. Without this call, they refuse all three.
///
/// Call this before building a client config. It is process-wide and irreversible, so programs that
/// accept untrusted client properties must not call it.
pub fn allow_commands() {
    IS_ALLOWED.store(true, Ordering::Relaxed);
}

/// Runs all later commands inside `wrapper`, so that an interactive tool can release the terminal
/// for them. Only the first call has an effect.
pub fn wrap_commands(wrapper: Wrapper) {
    let _ = WRAPPER.set(wrapper);
}

pub(super) fn check_allowed() -> Result<(), String> {
    const DISABLED_MESSAGE: &str = "this program runs no commands, because it has not called \
                                    allow_commands: give it the secret in another way";
    if IS_ALLOWED.load(Ordering::Relaxed) {
        Ok(())
    } else {
        Err(DISABLED_MESSAGE.to_owned())
    }
}

/// Runs commands for one client.
pub(crate) struct Runner {
    limit: Duration,
    /// The last result that this client consumed, which it must not reuse.
    taken: Mutex<Option<SharedRunResult>>,
}

impl Runner {
    pub(crate) fn new(limit: Duration) -> Runner {
        Runner {
            limit,
            taken: Mutex::default(),
        }
    }

    /// Runs a command and returns its stdout if it succeeds.
    pub(crate) async fn output(&self, words: &[String]) -> Result<Secret, String> {
        let mut run = self.join_or_start(words)?;
        let ended = run
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|ended| ended.clone());
        let (_, output) =
            ended.ok_or_else(|| format!("failed to wait for command {}", program_name(words)))?;
        output.inspect(|_| *self.taken.lock() = Some(run))
    }

    /// Returns a running or recent run of the command whose result this runner has not taken yet,
    /// or else starts one on a new thread.
    fn join_or_start(&self, words: &[String]) -> Result<SharedRunResult, String> {
        check_allowed()?;
        let (mut runs, taken) = (LATEST_RUNS.lock(), self.taken.lock());
        runs.retain(|(_, run)| {
            let is_recent = run
                .borrow()
                .as_ref()
                .is_none_or(|(ended_at, _)| ended_at.elapsed() < RESULT_TTL);
            is_recent && !taken.as_ref().is_some_and(|taken| taken.same_channel(run))
        });

        if let Some((_, run)) = runs.iter().find(|(command, _)| command == words) {
            return Ok(run.clone());
        }

        let (sender, run) = watch::channel(None);
        let command = words.to_vec();
        let limit = self.limit;
        let wait = move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            let output = runtime
                .map_err(|error| spawn_error_message(&command, &error))
                .and_then(|runtime| runtime.block_on(execute(&command, limit)));
            sender.send_replace(Some((Instant::now(), output)));
        };

        let wrapped = move || match WRAPPER.get() {
            Some(wrapper) => wrapper(&wait),
            None => wait(),
        };
        std::thread::Builder::new()
            .name("command".to_owned())
            .spawn(wrapped)
            .map_err(|error| spawn_error_message(words, &error))?;
        runs.push((words.to_vec(), run.clone()));
        Ok(run)
    }
}

/// Returns the program name for error messages, truncated at the first space so that a wrongly
/// quoted command does not leak its arguments.
pub(crate) fn program_name(words: &[String]) -> String {
    quote(
        words
            .first()
            .and_then(|program| program.split_whitespace().next())
            .unwrap_or_default(),
    )
}

fn spawn_error_message(words: &[String], error: &std::io::Error) -> String {
    match error.kind() {
        ErrorKind::NotFound
            if words
                .first()
                .is_some_and(|program| program.contains(char::is_whitespace)) =>
        {
            format!(
                "cannot find the program whose name begins with {}: put no quotes around the whole \
                 command",
                program_name(words)
            )
        }
        ErrorKind::NotFound => format!(
            "cannot find the program {}: install it, or give its whole path",
            program_name(words)
        ),
        _ => format!("cannot run {}: {error}", program_name(words)),
    }
}

/// Runs the program `words[0]` for at most `limit`, and returns its standard output.
async fn execute(words: &[String], limit: Duration) -> Result<Secret, String> {
    let program = words.first().map_or("", String::as_str);
    let mut command = Command::from(ottla_sys::process::command(program));
    command
        .args(words.iter().skip(1))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());

    let mut child = command
        .spawn()
        .map_err(|error| spawn_error_message(words, &error))?;
    let mut output = Vec::new();
    let mut errors = Vec::new();
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    let too_much = || format!("printed more than {} MiB", MAX_OUTPUT_BYTES >> 20);

    let work = async {
        let reading =
            async { tokio::try_join!(read(stdout, &mut output), read(stderr, &mut errors)) };
        // A process that the program started may keep the pipes open after the program exits.
        let draining = async {
            let _ = child.wait().await;
            sleep(DRAIN_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            read = reading => read.map(drop).map_err(|OutputTooLarge| too_much())?,
            () = draining => {}
        }

        let status = child
            .wait()
            .await
            .map_err(|error| format!("was lost: {error}"))?;
        match status.code() {
            Some(0) => Ok(()),
            Some(code) => Err(format!("failed with exit code {code}")),
            None => Err(format!("was ended by {status}")),
        }
    };

    let ended = timeout(limit, work)
        .await
        .unwrap_or_else(|_| Err(format!("did not finish within {} ms", limit.as_millis())));
    let Err(problem) = ended else {
        return text::decode(&output)
            .map(Secret::new)
            .map_err(|_| format!("{} did not print UTF-8 text", program_name(words)));
    };

    // Ignore errors, since the program may have already exited.
    let _ = child.kill().await;
    let [errors, output] = [&errors, &output].map(|bytes| text::decode_lossy(bytes));
    let said = last_line(&errors, &output, words).map(|line| format!(": {}", quote(&line)));
    Err(format!(
        "{} {problem}{}",
        program_name(words),
        said.unwrap_or_default()
    ))
}

struct OutputTooLarge;

async fn read(
    pipe: Option<impl AsyncRead + Unpin>,
    bytes: &mut Vec<u8>,
) -> Result<(), OutputTooLarge> {
    let Some(mut pipe) = pipe else { return Ok(()) };
    while pipe.read_buf(bytes).await.is_ok_and(|count| count > 0) {
        if bytes.len() > MAX_OUTPUT_BYTES {
            return Err(OutputTooLarge);
        }
    }
    Ok(())
}

/// Returns the last line of stderr, redacting words that occur in stdout or are long arguments.
/// Programs such as `sh -x` may echo secrets there.
fn last_line(errors: &str, output: &str, words: &[String]) -> Option<String> {
    const HIDDEN: &str = "[hidden]";

    let line = errors
        .rsplit(['\n', '\r'])
        .map(str::trim)
        .find(|line| !line.is_empty())?;
    let mut line: String = line.chars().take(4096).collect();
    let first = output.lines().next().unwrap_or_default().trim();
    let arguments = words
        .iter()
        .skip(1)
        .map(String::as_str)
        .filter(|word| word.len() >= 16);
    for secret in arguments.chain([first]).filter(|secret| !secret.is_empty()) {
        line = line.replace(secret, HIDDEN);
    }

    let is_separator = |c: char| c.is_whitespace() || "\"',:=".contains(c);
    let shown = line.split_inclusive(is_separator).map(|piece| {
        match piece.trim_end_matches(is_separator) {
            word if word.len() >= 6 && output.contains(word) => piece.replacen(word, HIDDEN, 1),
            _ => piece.to_owned(),
        }
    });
    Some(shown.collect())
}
