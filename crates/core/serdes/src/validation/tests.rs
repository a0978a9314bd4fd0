//! Tests of batch validation against a mock registry. `tests/it` uses the real one.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::time::Duration;

use ottla_wire::protocol::batch::{BatchBuilder, DecompressionLimits};
use ottla_wire::protocol::compression::Compression;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::lookups::{MAX_REFUSED_IDS, MIN_LOOKUP_TIME};
use super::*;
use crate::subject::SubjectNameStrategy;

#[derive(Default)]
struct MockState {
    /// The schema ids registered under the subject `t-value`.
    ids: Vec<i32>,
    /// The response to all requests during a simulated outage.
    failure: Option<(u16, &'static str)>,
}

impl MockState {
    fn answer(&self, request: &str) -> (u16, &'static str) {
        let is_held = self
            .ids
            .iter()
            .any(|id| request.starts_with(&format!("GET /schemas/ids/{id}/versions")));
        self.failure.unwrap_or(if is_held {
            (200, r#"[{"subject":"t-value","version":1}]"#)
        } else {
            (404, r#"{"error_code":40403}"#)
        })
    }
}

fn attempt() -> Attempt {
    Attempt {
        arrived: Instant::now(),
        limits: DecompressionLimits::default(),
        max_errors: 100,
        is_brief: false,
        may_wait: true,
    }
}

struct Fixture {
    held: Arc<Mutex<MockState>>,
    validator: Validator,
    topic: TopicValidator,
}

impl Fixture {
    fn start(ids: &[i32], more: &[(&str, &str)]) -> Fixture {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());

        let held = Arc::new(Mutex::new(MockState {
            ids: ids.to_vec(),
            failure: None,
        }));
        let served = Arc::clone(&held);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().map_while(Result::ok) {
                let head: String = BufReader::new(&stream)
                    .lines()
                    .map_while(Result::ok)
                    .take_while(|line| !line.is_empty())
                    .collect();
                let (status, body) = served.lock().answer(&head);
                let _ = write!(
                    stream,
                    "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
                    body.len()
                );
            }
        });

        let usual = [
            ("confluent.schema.registry.url", url.as_str()),
            ("confluent.schema.registry.max.cache.size", "10000"),
            ("confluent.schema.registry.max.retries", "1"),
            ("confluent.schema.registry.retries.wait.ms", "50"),
            ("schema.validation.cache.ttl.ms", "60000"),
        ];
        let properties = [&usual, more].concat();
        let validator = Validator::new(
            &properties
                .iter()
                .map(|&(name, value)| (name.into(), value.into()))
                .collect(),
            |_| {},
        )
        .unwrap();

        let topic = validator.for_topic(
            "t",
            None,
            Some(Rule {
                strategy: SubjectNameStrategy::TopicName,
                is_full: false,
            }),
        );

        Fixture {
            held,
            validator,
            topic,
        }
    }

    /// Returns the indexes of the invalid records, or why validation is unavailable.
    async fn attempt(&self, ids: &[i32]) -> Result<Vec<i32>, String> {
        let mut builder = BatchBuilder::new(Compression::None);
        for id in ids {
            builder
                .append(0, None, Some(&[&[0][..], &id.to_be_bytes()].concat()), &[])
                .unwrap();
        }

        let batch = builder.finish_vec().unwrap();
        let attempt = attempt();
        loop {
            match self
                .topic
                .check(&BatchView::parse(&batch).unwrap(), &attempt)
                .unwrap()
            {
                BatchValidity::Valid => return Ok(Vec::new()),
                BatchValidity::Invalid { errors, .. } => {
                    return Ok(errors.into_iter().map(|(index, _)| index).collect());
                }
                BatchValidity::Pending(lookups) => lookups.await,
                BatchValidity::Unavailable(reason) => return Err(reason),
                BatchValidity::TooLong => panic!("ids take no time"),
            }
        }
    }

    /// Returns the indexes of the invalid records, retrying like a producer.
    async fn invalid(&self, ids: &[i32]) -> Vec<i32> {
        loop {
            match self.attempt(ids).await {
                Ok(invalid) => return invalid,
                Err(_) => tokio::time::sleep(MIN_LOOKUP_TIME).await,
            }
        }
    }
}

#[tokio::test]
async fn a_newly_registered_id_is_accepted_at_once_and_cached() {
    let fixture = Fixture::start(&[1], &[("schema.validation.cache.ttl.ms", "3600000")]);
    assert_eq!(fixture.invalid(&[1, 2, 1, 2]).await, [1, 3]);
    fixture.held.lock().ids.push(2);
    assert_eq!(fixture.invalid(&[1, 2]).await, [0; 0]);
    let before = fixture.validator.lookups();
    for ids in [&[1, 1][..], &[2], &[2, 1]] {
        assert_eq!(fixture.attempt(ids).await, Ok(Vec::new()));
    }
    assert_eq!(fixture.validator.lookups(), before);
}

#[tokio::test]
async fn a_batch_of_random_ids_costs_a_few_lookups_and_displaces_no_schema() {
    let fixture = Fixture::start(&[1], &[("confluent.schema.registry.max.cache.size", "1")]);
    assert_eq!(fixture.invalid(&[1]).await, [0; 0]);
    let before = fixture.validator.lookups().0;
    let outcome = fixture.attempt(&Vec::from_iter(100..10_000)).await;
    assert_ne!(outcome, Ok(Vec::new()));
    assert!(fixture.validator.lookups().0 - before <= 2 * MAX_REFUSED_IDS as u64);
    fixture.held.lock().failure = Some((503, ""));
    assert_eq!(fixture.attempt(&[1]).await, Ok(Vec::new()));
}

#[tokio::test]
async fn during_an_outage_cached_ids_pass_and_none_is_rejected() {
    for failure in [
        (503, ""),
        (401, "{}"),
        (404, r#"{"error_code":404}"#),
        (200, "<html>"),
    ] {
        let fixture = Fixture::start(&[1], &[("schema.validation.cache.ttl.ms", "1")]);
        assert_eq!(fixture.invalid(&[1]).await, [0; 0]);
        fixture.held.lock().failure = Some(failure);
        tokio::time::sleep(Duration::from_millis(2)).await;
        assert_eq!(fixture.attempt(&[1]).await, Ok(Vec::new()), "{failure:?}");
        assert!(
            fixture
                .attempt(&[1, 2])
                .await
                .unwrap_err()
                .starts_with("schema 2 cannot be looked up now: "),
            "{failure:?}"
        );
        assert_eq!(
            fixture.attempt(&[2, -1]).await,
            Ok(vec![1]),
            "a record without an id needs no registry"
        );

        *fixture.held.lock() = MockState {
            ids: vec![2],
            failure: None,
        };
        assert_eq!(fixture.invalid(&[2]).await, [0; 0]);
        assert_eq!(
            fixture.invalid(&[1]).await,
            [0],
            "a deleted id ends with its answer's life"
        );
    }
}

#[tokio::test]
async fn validation_errors_are_distinguishable_from_other_broker_errors() {
    let rule = Some(Rule {
        strategy: SubjectNameStrategy::TopicName,
        is_full: false,
    });
    let topic = Fixture::start(&[], &[])
        .validator
        .for_topic("t", rule, rule);
    let mut builder = BatchBuilder::new(Compression::None);
    builder.append(0, Some(b"text"), None, &[]).unwrap();
    builder.append(0, None, Some(b"text"), &[]).unwrap();

    let batch = builder.finish_vec().unwrap();
    let Ok(BatchValidity::Invalid { errors, .. }) =
        topic.check(&BatchView::parse(&batch).unwrap(), &attempt())
    else {
        panic!("no refusal")
    };

    assert_eq!(
        errors
            .iter()
            .map(|(_, reason)| (&reason[..11], is_validation_error(reason)))
            .collect::<Vec<_>>(),
        [("Invalid key", true), ("Invalid val", true)]
    );
    assert!(!is_validation_error(
        "Compacted topic cannot accept message without key in topic partition t-0"
    ));
}
