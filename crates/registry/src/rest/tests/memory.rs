//! A test registry that runs the real router on an in-memory topic.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use hyper::Request;
use ottla_service::endpoint::Pending;
use parking_lot::{Mutex, RwLock};
use serde_json::Value;

use crate::backend::{Backend, Record, WriteError, WriteLock};
use crate::rest::Router;
use crate::store::{Settings, Store};

#[derive(Default)]
pub(super) struct Topic {
    pub(super) records: Mutex<Vec<Record>>,
    /// The next write fails after this many records.
    pub(super) cut_after: Mutex<Option<usize>>,
    writer: tokio::sync::Mutex<()>,
}

impl Topic {
    pub(super) fn from_records(records: &[(&str, Option<&str>)]) -> Arc<Topic> {
        let records = records
            .iter()
            .map(|(key, value)| Record {
                key: (*key).into(),
                value: value.map(Into::into),
            })
            .collect();
        Arc::new(Topic {
            records: Mutex::new(records),
            ..Topic::default()
        })
    }

    /// Returns a copy of the topic after compaction and tombstone expiry.
    pub(super) fn compacted(&self) -> Arc<Topic> {
        let records = self.records.lock();
        let last: HashMap<_, _> = records
            .iter()
            .enumerate()
            .map(|(offset, record)| (&record.key, offset))
            .collect();
        let kept = records
            .iter()
            .enumerate()
            .filter(|(offset, record)| last[&record.key] == *offset && record.value.is_some());
        Arc::new(Topic {
            records: Mutex::new(kept.map(|(_, record)| record.clone()).collect()),
            ..Topic::default()
        })
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let line = |record: &Record| {
            [
                record.key.as_slice(),
                record.value.as_deref().unwrap_or(b"null"),
            ]
            .map(String::from_utf8_lossy)
            .join(" ")
        };
        self.records.lock().iter().map(line).collect()
    }
}

pub(super) struct Instance {
    topic: Arc<Topic>,
    pub(super) store: RwLock<Store>,
    next_offset: Mutex<usize>,
    /// The leader's router, if this instance is a follower.
    leader: Option<Router>,
    pub(super) skipped: Mutex<Vec<String>>,
    pub(super) catch_ups: AtomicUsize,
}

impl Instance {
    fn read_topic(&self) {
        let mut next = self.next_offset.lock();
        for record in &self.topic.records.lock()[*next..] {
            let result =
                self.store
                    .write()
                    .apply(&record.key, record.value.as_deref(), *next as i64, 1000);
            self.skipped.lock().extend(result.err());
            *next += 1;
        }
    }
}

struct Writer<'a> {
    instance: &'a Instance,
    _alone: tokio::sync::MutexGuard<'a, ()>,
}

impl WriteLock for Writer<'_> {
    fn write(&mut self, mut records: Vec<Record>) -> Pending<'_, Result<(), WriteError>> {
        let cut_after = self.instance.topic.cut_after.lock().take();
        records.truncate(cut_after.unwrap_or(usize::MAX));
        self.instance.topic.records.lock().extend(records);
        self.instance.read_topic();
        Box::pin(std::future::ready(if cut_after.is_some() {
            Err(WriteError::Timeout)
        } else {
            Ok(())
        }))
    }
}

impl Backend<Store> for Instance {
    fn store(&self) -> &RwLock<Store> {
        &self.store
    }

    fn turn(&self) -> Pending<'_, Result<Box<dyn WriteLock + '_>, WriteError>> {
        Box::pin(async move {
            if self.leader.is_some() {
                return Err(WriteError::NotLeader("http://leader".to_owned()));
            }
            Ok(Box::new(Writer {
                instance: self,
                _alone: self.topic.writer.lock().await,
            }) as Box<dyn WriteLock + '_>)
        })
    }

    fn catch_up(&self) -> Pending<'_, ()> {
        self.catch_ups.fetch_add(1, Ordering::Relaxed);
        self.read_topic();
        Box::pin(std::future::ready(()))
    }

    fn forward<'a>(
        &'a self,
        _: &'a str,
        request: Request<Bytes>,
    ) -> Pending<'a, Result<hyper::Response<Bytes>, String>> {
        Box::pin(async move { Ok(send(self.leader.as_ref().unwrap(), request).await) })
    }

    fn kafka_cluster_id(&self) -> &str {
        "cluster"
    }
}

pub(super) async fn send(router: &Router, request: Request<Bytes>) -> hyper::Response<Bytes> {
    router.answer(request).await
}

#[derive(Clone)]
pub(super) struct Registry {
    pub(super) topic: Arc<Topic>,
    pub(super) instance: Arc<Instance>,
    pub(super) router: Router,
}

impl Registry {
    pub(super) fn start(topic: Arc<Topic>) -> Registry {
        Registry::start_with(topic, Settings::default(), None)
    }

    pub(super) fn follower(&self) -> Registry {
        Registry::start_with(
            self.topic.clone(),
            Settings::default(),
            Some(self.router.clone()),
        )
    }

    pub(super) fn start_with(
        topic: Arc<Topic>,
        settings: Settings,
        leader: Option<Router>,
    ) -> Registry {
        let instance = Arc::new(Instance {
            topic: topic.clone(),
            store: RwLock::new(Store::new(settings)),
            next_offset: Mutex::default(),
            leader,
            skipped: Mutex::default(),
            catch_ups: AtomicUsize::new(0),
        });
        instance.read_topic();
        Registry {
            topic,
            router: Router::new(instance.clone()),
            instance,
        }
    }

    /// Sends `METHOD PATH [BODY]`, and returns the body of the response.
    pub(super) async fn text(&self, request: &str) -> String {
        let mut parts = request.splitn(3, ' ');
        let request = Request::builder()
            .method(parts.next().unwrap())
            .uri(parts.next().unwrap());
        let response = send(
            &self.router,
            request
                .body(parts.next().unwrap_or_default().to_owned().into())
                .unwrap(),
        )
        .await;
        let text = String::from_utf8(response.body().to_vec()).unwrap();
        assert_eq!(
            response.status().is_success(),
            !text.starts_with(r#"{"error_code":"#),
            "{text}"
        );
        text
    }

    /// Sends a request, and returns the response JSON or the error code.
    pub(super) async fn ask(&self, request: &str) -> Value {
        let json: Value = serde_json::from_str(&self.text(request).await).unwrap_or_default();
        json.get("error_code").cloned().unwrap_or(json)
    }

    /// Registers a distinct schema for each `number`. All of them are mutually compatible.
    pub(super) async fn register(&self, subject: &str, number: u64) -> Value {
        self.ask(&format!(
            "POST /subjects/{subject}/versions {{\"schema\":{}}}",
            numbered_schema(number)
        ))
        .await
    }
}

pub(super) fn numbered_schema(number: u64) -> Value {
    format!(r#"{{"type":"record","name":"R","doc":"{number}","fields":[]}}"#).into()
}
