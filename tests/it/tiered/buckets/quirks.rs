//! Tests of stores with unusual conditional writes, rate limits, stale reads or a slow link.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::time::{Duration, Instant};

use ottla_object_storage::Condition;

use super::mock::{EMPTY_LIST, Mock, S3, error_response, open, response};

/// Starts an S3 server whose ETags are the objects' contents.
fn server_with(quirks: &'static str) -> Mock {
    let mut objects = BTreeMap::<String, Vec<(String, Instant)>>::new();
    let mut was_busy = false;
    Mock::start(move |request| {
        let has = |quirk: &str| quirks.contains(quirk);
        let key = request.split(' ').nth(1).unwrap();
        let versions = objects.entry(key.to_owned()).or_default();
        let tagged = |body: &str, etag: &str| {
            response(200, body).replace("etag: \"1\"", &format!("{etag}\"{body}\""))
        };

        if !request.starts_with("PUT") {
            return match versions
                .iter()
                .rfind(|version| !has("lag") || version.1.elapsed() > Duration::from_millis(200))
            {
                _ if key.contains('?') => response(200, EMPTY_LIST),
                Some((body, _)) if has("no-etag") => tagged(body, "other: "),
                Some((body, _)) => tagged(body, if has("weak") { "etag: W/" } else { "etag: " }),
                None => error_response(404, "NoSuchKey"),
            };
        }

        let current = versions.last();
        let if_absent = request.contains("if-none-match");
        let if_match = request
            .lines()
            .find_map(|line| line.strip_prefix("if-match: "));
        let conflicts = if_match.map_or(if_absent && current.is_some(), |etag| {
            current.is_none_or(|version| version.0 != etag.trim_matches('"'))
        });
        was_busy = !was_busy;

        let rejections = [
            (
                429,
                has("rate-limit")
                    && current.is_some_and(|version| version.1.elapsed() < Duration::from_secs(1)),
            ),
            (503, has("busy") && was_busy),
            (400, has("400") && if_match.is_some()),
            (501, has("501") && (if_absent || if_match.is_some())),
            (
                412,
                conflicts
                    || if_match
                        .is_some_and(|etag| has("412") || (has("unquoted") && etag.contains('"'))),
            ),
        ];
        if let Some((status, _)) = rejections.into_iter().find(|rejection| rejection.1) {
            return error_response(status, "");
        }

        let body = request.split_once("\r\n\r\n").unwrap().1;
        versions.push((body.to_owned(), Instant::now()));
        tagged(body, "etag: ")
    })
}

#[tokio::test]
async fn a_conditional_put_writes_only_if_its_condition_holds_on_every_store() {
    let mut checks = tokio::task::JoinSet::new();
    let atomic = [
        "",
        "unquoted",
        "weak",
        "rate-limit",
        "busy",
        "lag",
        "unquoted busy lag",
    ];

    for quirks in atomic.into_iter().chain(["400", "412", "501", "501 lag"]) {
        checks.spawn(async move {
            let bucket = server_with(quirks).bucket(S3);
            bucket
                .try_put("k", "a".into(), Condition::Absent)
                .await
                .expect(quirks);

            let first = Condition::Unchanged(bucket.get_versioned("k", 1).await.expect(quirks).1);
            for (data, condition) in [("b", first.clone()), ("c", first), ("d", Condition::Absent)]
            {
                bucket
                    .try_put("k", data.into(), condition)
                    .await
                    .expect(quirks);
                assert_eq!(bucket.get("k", 1).await.expect(quirks), "b", "{quirks}");
            }

            assert_eq!(
                bucket.honours_conditions().await,
                Ok(atomic.contains(&quirks)),
                "{quirks}"
            );
        });
    }

    checks.join_all().await;
}

#[tokio::test]
async fn an_object_without_an_etag_can_be_replaced() {
    let bucket = server_with("no-etag").bucket(S3);
    bucket.put("k", "a".into()).await.unwrap();
    bucket
        .try_put(
            "k",
            "b".into(),
            Condition::Unchanged(bucket.get_versioned("k", 1).await.unwrap().1),
        )
        .await
        .unwrap();
    assert_eq!(bucket.get("k", 1).await.unwrap(), "b");
}

#[tokio::test]
async fn a_transfer_that_progresses_may_take_longer_than_the_timeout() {
    const STEPS: usize = 60;
    const STEP_BYTES: usize = 32 << 10;

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = S3.replace(
        "{}",
        &format!(
            "http://{} s3.api.call.attempt.timeout=2000",
            listener.local_addr().unwrap()
        ),
    );

    std::thread::spawn(move || {
        let mut socket = BufReader::new(listener.accept().unwrap().0);
        let answer = response(200, &" ".repeat(STEPS));
        let steps = || (0..STEPS).inspect(|_| std::thread::sleep(Duration::from_millis(50)));
        while socket.skip_until(b'\n').unwrap() > 2 {}
        steps().for_each(|_| socket.read_exact(&mut [0; STEP_BYTES]).unwrap());
        socket
            .get_mut()
            .write_all(answer.trim_end_matches(' ').as_bytes())
            .unwrap();
        steps().for_each(|_| socket.get_mut().write_all(b" ").unwrap());
    });

    open(&settings)
        .unwrap()
        .0
        .put("k", vec![0; STEPS * STEP_BYTES].into())
        .await
        .unwrap();
}
