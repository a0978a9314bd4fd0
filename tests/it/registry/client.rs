//! Tests the registry client against servers that fail or send unusual responses.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use ottla::serdes::{Deserializer, RegistryClient};
use ottla_serdes_core::{Reference, Registry, RegistryConfig};
use serde_json::{Value, json};

/// A mock HTTP server for bodiless requests. It responds based on the method and path.
struct Mock {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// `answer` returns the status with any further headers, and the body.
    fn start(answer: impl Fn(&str) -> (String, Value) + Send + 'static) -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let mock = Mock {
            url: format!("http://{}", listener.local_addr().expect("an address")),
            requests: Arc::default(),
        };
        let requests = Arc::clone(&mock.requests);

        std::thread::spawn(move || {
            for mut stream in listener.incoming().map_while(Result::ok) {
                let head: Vec<String> = BufReader::new(&stream)
                    .lines()
                    .map_while(Result::ok)
                    .take_while(|line| !line.is_empty())
                    .collect();
                let request = head[0].trim_end_matches(" HTTP/1.1");
                requests
                    .lock()
                    .expect("not poisoned")
                    .push(request.to_owned());

                let (status, body) = answer(request);
                let _ = write!(
                    stream,
                    "HTTP/1.1 {status}\r\nConnection: close\r\n\r\n{body}"
                );
            }
        });

        mock
    }

    fn always(status: &str, body: Value) -> Mock {
        let status = status.to_owned();
        Mock::start(move |_| (status.clone(), body.clone()))
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().expect("not poisoned").clone()
    }
}

fn registry(urls: &str) -> Registry {
    let properties = [
        ("schema.registry.url", urls),
        ("retries.wait.ms", "1"),
        ("basic.auth.user.info", "ann:secret"),
    ];
    Registry::new(
        RegistryConfig::new(
            &properties
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
        )
        .expect("valid"),
        None,
    )
}

#[tokio::test]
async fn the_client_moves_to_the_instance_that_answers_and_stays_there() {
    let failing = Mock::always("503 Down", json!({}));
    let healthy = Mock::always("200 OK", json!([1]));
    let registry = registry(&format!("{},{}/apis/ccompat/v7/", failing.url, healthy.url));
    for _ in 0..2 {
        assert_eq!(registry.versions("a/b c", false).await, Ok(vec![1]));
    }
    assert_eq!(failing.requests().len(), 1);
    assert_eq!(
        healthy.requests(),
        ["GET /apis/ccompat/v7/subjects/a%2Fb%20c/versions"; 2]
    );
}

#[tokio::test]
async fn a_failed_read_is_retried_and_a_failed_deletion_is_not() {
    let server = Mock::always(
        "500 Failed",
        json!({"error_code": 50002, "message": "timed out"}),
    );
    let registry = registry(&server.url);
    assert!(
        registry
            .subjects(None, false)
            .await
            .expect_err("fails")
            .is_retriable()
    );
    assert_eq!(
        registry
            .delete_subject("a", false)
            .await
            .expect_err("fails")
            .to_string(),
        "the deletion may have happened: timed out"
    );
    assert!(
        registry.delete_config(Some("")).await.is_err(),
        "this would be the config of the whole registry"
    );
    assert_eq!(
        server.requests(),
        [&["GET /subjects"; 4][..], &["DELETE /subjects/a"]].concat()
    );
}

#[tokio::test]
async fn credentials_are_not_sent_to_a_redirect() {
    let other = Mock::always("200 OK", json!([]));
    let server = Mock::always(
        &format!("307 Moved\r\nLocation: {}/subjects?token=t", other.url),
        json!({}),
    );
    let expected = format!(
        "{} redirects to {}/subjects; give the URL of the registry itself",
        server.url, other.url
    );
    assert_eq!(
        registry(&server.url)
            .subjects(None, false)
            .await
            .expect_err("refused")
            .to_string(),
        expected
    );
    assert!(other.requests().is_empty());
}

#[tokio::test]
async fn a_shared_reference_is_fetched_once_and_a_cycle_is_refused() {
    let reference = |subject: &str| Reference {
        name: subject.to_owned(),
        subject: subject.to_owned(),
        version: 1,
    };

    let server = Mock::start(move |request| {
        let needs: &[&str] = match request.split('/').nth(2) {
            Some("top") => &["left", "right"],
            Some("left" | "right") => &["base"],
            Some("ping") => &["pong"],
            Some("pong") => &["ping"],
            _ => &[],
        };

        let references: Vec<Value> = needs
            .iter()
            .map(|subject| reference(subject).to_json())
            .collect();
        (
            "200 OK".to_owned(),
            json!({"schema": "{}", "references": references}),
        )
    });

    let registry = registry(&server.url);
    let found = registry
        .references("", vec![reference("top")])
        .await
        .expect("no cycle")
        .dependencies;
    assert_eq!(
        found
            .iter()
            .map(|dependency| dependency.name.as_str())
            .collect::<Vec<_>>(),
        ["base", "left", "right", "top"]
    );
    assert_eq!(server.requests().len(), 4);

    let refusal = registry
        .references("", vec![reference("ping")])
        .await
        .expect_err("a cycle");
    assert_eq!(
        refusal.to_string(),
        "the reference to version 1 of ping leads back to itself"
    );
}

#[tokio::test]
async fn each_unknown_id_is_asked_for_once() {
    let server = Mock::always(
        "404 Not Found",
        json!({"error_code": 40403, "message": "Schema not found"}),
    );
    let deserializer =
        Deserializer::<Value>::json(&RegistryClient::new(&server.url).expect("valid"));
    for id in (100..140_i32).chain(100..140) {
        assert!(
            deserializer
                .deserialize(
                    "t",
                    &[],
                    Some(&[&[0][..], &id.to_be_bytes(), b"{}"].concat())
                )
                .await
                .is_err()
        );
    }
    assert_eq!(server.requests().len(), 40);
}
