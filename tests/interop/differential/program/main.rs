//! The differential test sends the same requests to our broker and to Apache Kafka's, and compares
//! the responses field by field.
//!
//! ```text
//! differential OUR_PORT=DATA_DIRECTORY APACHE_PORT=DATA_DIRECTORY [--only FILE_OR_SECTION] [--verbose]
//!              [--users NAME,...]
//! ```
//!
//! `tests/interop/run --only differential` starts both brokers and this program. The requests are
//! in `tests/interop/differential/*.txt` (`scenario.rs` describes their format), and the allowed
//! differences in `differences.txt` in the same directory (`compare.rs`). The exit code is 1 if a
//! response has a difference that is not listed, if a listed difference no longer occurs, or if a
//! scenario is wrong. The test also prints which requests a broker serves although no scenario
//! sends them.
//!
//! Each request is sent to both brokers in turn. Changes take time to propagate, so requests are
//! retried on errors such as "coordinator loading", and read-only requests while the responses
//! differ.
//!
//! `--users` is for brokers with logins and an authorizer (`users.rs`). It adds the scenarios and
//! the allowed differences in the subdirectory `authorizer`. Those for one release of Apache Kafka
//! are in a subdirectory such as `4.4`.

#![allow(clippy::print_stdout, reason = "its report")]

#[path = "../../../../.ci/protocol-generator/definition.rs"]
#[allow(dead_code, reason = "the generator needs more of it")]
mod definition;

mod compare;
mod message;
mod scenario;
mod side;
mod special;
mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use compare::{AllowedDifferences, Difference, IdMapping, differences, show};
use message::Messages;
use ottla_wire::protocol::api_key::ApiKey;
use scenario::{Action, Request, Step, VersionChoice};
use serde_json::Value;
use side::{BrokerUnderTest, api_key};

const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait until the responses are equal.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(3);
/// The errors COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR.
const LOADING_ERRORS: &[i64] = &[14, 15, 16];
/// Errors about something that was created just before: UNKNOWN_TOPIC_OR_PARTITION,
/// LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER, CONCURRENT_TRANSACTIONS, UNKNOWN_TOPIC_ID,
/// INCONSISTENT_TOPIC_ID.
const PROPAGATION_ERRORS: &[i64] = &[3, 5, 6, 51, 100, 103];
const READ_ONLY_API_PREFIXES: &[&str] = &[
    "Describe",
    "Heartbeat",
    "List",
    "Metadata",
    "OffsetFetch",
    "OffsetForLeaderEpoch",
    "ConsumerGroupDescribe",
    "ShareGroupDescribe",
    "StreamsGroupDescribe",
];

fn main() -> ExitCode {
    match run(std::env::args().skip(1)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            println!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: impl Iterator<Item = String>) -> Result<bool, String> {
    let mut places = Vec::new();
    let mut only = None;
    let mut verbose = false;
    let mut arguments = arguments;
    let mut users = Vec::new();

    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--only" => only = arguments.next(),
            "--users" => {
                users = arguments
                    .next()
                    .unwrap_or_default()
                    .split(',')
                    .map(str::to_owned)
                    .collect()
            }
            "--verbose" => verbose = true,
            _ => places.push(argument),
        }
    }

    let [ours, apache] = &places[..] else {
        return Err("expected two PORT=DIRECTORY arguments: ours, then Apache's".into());
    };

    let folder = message::repo_path("tests/interop/differential");
    let is_secured = !users.is_empty();
    let messages = Messages::read()?;
    let apache = BrokerUnderTest::new(&messages, apache, is_secured)?;
    let release = folder.join(
        if apache
            .served
            .contains_key(&ApiKey::UnregisterController.code())
        {
            "4.4"
        } else {
            "4.3"
        },
    );

    let folders = if is_secured {
        vec![folder.join("authorizer"), folder, release]
    } else {
        vec![folder, release]
    };

    let mut test = Test {
        ours: BrokerUnderTest::new(&messages, ours, is_secured)?,
        apache,
        listed: AllowedDifferences::read(&folders)?,
        asked: BTreeMap::new(),
        under_way: BTreeMap::new(),
        pairs: IdMapping::default(),
        unknown: BTreeSet::new(),
        users,
        refused: 0,
        requests: 0,
        wrong: 0,
        verbose,
    };

    // An unresponsive port, which scenarios use as the address of a dead node.
    let silent = TcpListener::bind("127.0.0.1:0")
        .and_then(|listener| Ok((listener.local_addr()?.port(), listener)));
    let (silent_port, _listener) = silent.map_err(|error| error.to_string())?;
    for side in [&mut test.ours, &mut test.apache] {
        side.variables
            .insert("silentPort".to_owned(), silent_port.into());
    }

    for file in folders
        .iter()
        .map(|folder| scenario_files(folder))
        .collect::<Result<Vec<_>, _>>()?
        .concat()
    {
        for step in scenario::read(&file)? {
            if only.as_ref().is_none_or(|only| {
                step.place.starts_with(only.as_str()) || step.section.contains(only.as_str())
            }) {
                match test.step(&step) {
                    // The step needs the response of an API that one of the brokers does not serve.
                    Err(error) if test.unknown.contains(&error) => {}
                    done => done.map_err(|error| format!("{}: {error}", step.place))?,
                }
            }
        }
    }

    Ok(test.report(only.is_some() || is_secured))
}

fn scenario_files(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let entries =
        std::fs::read_dir(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    let mut files: Vec<PathBuf> = entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .collect();
    files.retain(|file| {
        file.extension().is_some_and(|extension| extension == "txt")
            && !file.ends_with("differences.txt")
    });
    files.sort();
    Ok(files)
}

struct Test<'a> {
    ours: BrokerUnderTest<'a>,
    apache: BrokerUnderTest<'a>,
    listed: AllowedDifferences,
    /// The tested versions of each API key.
    asked: BTreeMap<i16, BTreeSet<i16>>,
    /// For each connection, the request whose response was not read yet.
    under_way: BTreeMap<String, (String, i16)>,
    pairs: IdMapping,
    /// Errors from unset variables whose source API one of the brokers does not serve.
    unknown: BTreeSet<String>,
    /// The users with limited permissions, and the number of denied requests.
    users: Vec<String>,
    refused: usize,
    requests: usize,
    wrong: usize,
    verbose: bool,
}

impl Test<'_> {
    fn step(&mut self, step: &Step) -> Result<(), String> {
        match &step.action {
            Action::Close => {
                self.under_way.remove(&step.connection);
                self.ours.close(&step.connection);
                self.apache.close(&step.connection);
            }
            Action::Receive => {
                let (api, version) = self
                    .under_way
                    .remove(&step.connection)
                    .ok_or("no request is in flight")?;
                let answers = (
                    self.ours.receive(&step.connection)?,
                    self.apache.receive(&step.connection)?,
                );
                self.judge(step, &api, version, &answers)?;
            }
            // Skip SASL requests, which would re-authenticate the connection.
            Action::Ask { request, .. }
                if !self.users.is_empty() && request.api.starts_with("Sasl") => {}
            Action::Ask {
                request,
                only_send,
                now,
                until,
            } => {
                let key = api_key(&request.api).ok_or_else(|| format!("no API {}", request.api))?;
                let Some(common) = self.common(key) else {
                    self.unknown.extend(
                        step.captures
                            .iter()
                            .map(|(name, _)| format!("no variable ${name}")),
                    );
                    return Ok(());
                };

                for version in versions(request.versions, common) {
                    self.requests += 1;
                    self.asked.entry(key.code()).or_default().insert(version);

                    if let Some(path) = until {
                        self.ask_until(step, request, version, path)?;
                    } else if *only_send {
                        self.ours
                            .send(&step.connection, &request.api, version, &request.body)?;
                        self.apache
                            .send(&step.connection, &request.api, version, &request.body)?;
                        self.under_way
                            .insert(step.connection.clone(), (request.api.clone(), version));
                    } else if !self.ask_as_users(step, request, version, *now)? {
                        let answers = self.ask(step, request, version, *now)?;
                        self.judge(step, &request.api, version, &answers)?;
                    }
                }
            }
        }

        Ok(())
    }

    /// Returns the versions that both brokers serve.
    fn common(&self, key: ApiKey) -> Option<(i16, i16)> {
        let ours = self.ours.served.get(&key.code())?;
        let apache = self.apache.served.get(&key.code())?;
        Some((ours.0.max(apache.0), ours.1.min(apache.1)))
    }

    /// Sends a request to both brokers, retrying where a client would, and returns both responses.
    fn ask(
        &mut self,
        step: &Step,
        request: &Request,
        version: i16,
        now: bool,
    ) -> Result<(Value, Value), String> {
        let begin = Instant::now();
        let connection = step.connection.as_str();
        let api = request.api.as_str();
        let body = &request.body;
        let pause = || std::thread::sleep(Duration::from_millis(40));
        self.ours.send(connection, api, version, body)?;
        self.apache.send(connection, api, version, body)?;

        // With acks=0 there is no response, but later requests are still ordered after it.
        if has_no_response(request) {
            return Ok(self.without_answer(connection));
        }

        let mut answers = (
            self.ours.receive(connection)?,
            self.apache.receive(connection)?,
        );
        while !now && begin.elapsed() < COORDINATOR_TIMEOUT {
            let again = (
                has_error(&answers.0, LOADING_ERRORS),
                has_error(&answers.1, LOADING_ERRORS),
            );
            if again == (false, false) {
                break;
            }
            pause();
            self.again(connection, api, version, body, again, &mut answers)?;
        }

        let begin = Instant::now();
        while !now
            && begin.elapsed() < CONVERGENCE_TIMEOUT
            && !self.unlisted(step, api, &answers, false).is_empty()
        {
            let early = (
                has_error(&answers.0, PROPAGATION_ERRORS),
                has_error(&answers.1, PROPAGATION_ERRORS),
            );
            let again = match is_read_only(api) {
                true => (true, true),
                false if early.0 != early.1 => early,
                false => break,
            };
            pause();
            self.again(connection, api, version, body, again, &mut answers)?;
        }

        Ok(answers)
    }

    /// Repeats the request on each side until the response has a value at `path`.
    fn ask_until(
        &mut self,
        step: &Step,
        request: &Request,
        version: i16,
        path: &str,
    ) -> Result<(), String> {
        for side in [&mut self.ours, &mut self.apache] {
            let begin = Instant::now();
            loop {
                side.send(&step.connection, &request.api, version, &request.body)?;
                let answer = side.receive(&step.connection)?;
                if find(&answer, path).is_some_and(|found| !found.is_null()) {
                    break;
                }
                if begin.elapsed() > COORDINATOR_TIMEOUT {
                    return Err(format!("no {path} in {answer}"));
                }
                std::thread::sleep(Duration::from_millis(40));
            }
        }
        Ok(())
    }

    /// Resends the request to the selected brokers.
    fn again(
        &mut self,
        connection: &str,
        api: &str,
        version: i16,
        body: &Value,
        sides: (bool, bool),
        answers: &mut (Value, Value),
    ) -> Result<(), String> {
        for (side, chosen, answer) in [
            (&mut self.ours, sides.0, &mut answers.0),
            (&mut self.apache, sides.1, &mut answers.1),
        ] {
            if chosen {
                side.send(connection, api, version, body)?;
                *answer = side.receive(connection)?;
            }
        }
        Ok(())
    }

    fn without_answer(&mut self, connection: &str) -> (Value, Value) {
        self.ours.no_answer(connection);
        self.apache.no_answer(connection);
        (Value::Null, Value::Null)
    }

    /// Returns the differences not on the allow list. With `keep`, new id mappings are saved.
    fn unlisted(
        &mut self,
        step: &Step,
        api: &str,
        answers: &(Value, Value),
        keep: bool,
    ) -> Vec<Difference> {
        let mut pairs = self.pairs.clone();
        let mut ours = self.ours.names.rename(&answers.0);
        let mut apache = self.apache.names.rename(&answers.1);
        if api == "ApiVersions" {
            // APIs that only one broker serves are reported at the end.
            let common: BTreeSet<i16> = self
                .ours
                .served
                .keys()
                .filter(|key| self.apache.served.contains_key(key))
                .copied()
                .collect();

            for answer in [&mut ours, &mut apache] {
                if let Some(apis) = answer.get_mut("apiKeys").and_then(Value::as_array_mut) {
                    apis.retain(|api| {
                        api["apiKey"]
                            .as_i64()
                            .is_some_and(|key| common.contains(&(key as i16)))
                    });
                }
            }
        }

        let found = differences(&ours, &apache, &mut pairs);
        if keep {
            self.pairs = pairs;
        }

        found
            .into_iter()
            .filter(|difference| !self.listed.covers(api, &step.section, difference, keep))
            .collect()
    }

    fn judge(
        &mut self,
        step: &Step,
        api: &str,
        version: i16,
        answers: &(Value, Value),
    ) -> Result<(), String> {
        if self.verbose {
            println!(
                "{} {api} {version}\n    ours   {}\n    apache {}",
                step.place, answers.0, answers.1
            );
        }

        let mut first = true;
        for difference in self.unlisted(step, api, answers, true) {
            if first {
                println!("{} [{}] {api} {version}", step.place, step.section);
            }
            first = false;
            self.wrong += 1;
            println!(
                "    {}\n        ours   {}\n        apache {}",
                difference.path,
                show(difference.ours.as_ref()),
                show(difference.apache.as_ref())
            );
        }

        for (name, path) in &step.captures {
            for (side, answer) in [(&mut self.ours, &answers.0), (&mut self.apache, &answers.1)] {
                let value = find(answer, path).ok_or_else(|| format!("no {path} in {answer}"))?;
                side.variables.insert(name.clone(), value.clone());
            }
        }

        Ok(())
    }

    fn report(&self, partial: bool) -> bool {
        let unseen = if partial {
            Vec::new()
        } else {
            self.listed.unseen()
        };
        unseen.iter().for_each(|line| println!("{line}"));

        let name = |key: i16| {
            ApiKey::from_code(key).map_or_else(|| format!("API {key}"), |key| key.name().to_owned())
        };
        for (key, (min, max)) in &self.ours.served {
            let asked = self.asked.get(key);
            let missing: Vec<String> = (*min..=*max)
                .filter(|version| !asked.is_some_and(|asked| asked.contains(version)))
                .map(|version| version.to_string())
                .collect();
            match (self.apache.served.get(key), missing.is_empty() || partial) {
                (None, _) => println!("served here, not by Apache: {}", name(*key)),
                (Some(_), true) => {}
                (Some(_), false) => println!("NOT COMPARED: {} {}", name(*key), missing.join(", ")),
            }
        }

        for (key, (min, max)) in &self.apache.served {
            match self.ours.served.get(key) {
                None => println!("served by Apache, not here: {}", name(*key)),
                Some(ours) if ours != &(*min, *max) => {
                    println!(
                        "versions of {}: {}-{} here, {min}-{max} at Apache's",
                        name(*key),
                        ours.0,
                        ours.1
                    )
                }
                Some(_) => {}
            }
        }

        println!(
            "{} requests, {} not authorized, {} fields differ as listed, {} otherwise, {} listed \
             no longer",
            self.requests,
            self.refused,
            self.listed.seen(),
            self.wrong,
            unseen.len()
        );

        self.wrong == 0 && unseen.is_empty()
    }
}

fn is_read_only(api: &str) -> bool {
    READ_ONLY_API_PREFIXES
        .iter()
        .any(|question| api.starts_with(question))
}

fn has_no_response(request: &Request) -> bool {
    request.api == "Produce" && request.body.get("acks").and_then(Value::as_i64) == Some(0)
}

fn versions(choice: VersionChoice, (min, max): (i16, i16)) -> std::ops::RangeInclusive<i16> {
    match choice {
        VersionChoice::All => min..=max,
        VersionChoice::Lowest => min..=min,
        VersionChoice::Highest => max..=max,
        VersionChoice::Range(low, high) if low == high => low..=high,
        VersionChoice::Range(low, high) => low.max(min)..=high.min(max),
    }
}

/// Returns whether any error code field has one of these codes.
fn has_error(answer: &Value, codes: &[i64]) -> bool {
    match answer {
        Value::Array(elements) => elements.iter().any(|element| has_error(element, codes)),
        Value::Object(map) => map.iter().any(|(key, value)| {
            (["errorCode", "partitionErrorCode", "acknowledgeErrorCode"].contains(&key.as_str())
                && value.as_i64().is_some_and(|code| codes.contains(&code)))
                || has_error(value, codes)
        }),
        _ => false,
    }
}

/// Returns the value at a path such as `topics.0.topicId`.
fn find<'v>(answer: &'v Value, path: &str) -> Option<&'v Value> {
    path.split('.')
        .try_fold(answer, |value, part| match part.parse::<usize>() {
            Ok(at) => value.get(at),
            Err(_) => value.get(part),
        })
}
