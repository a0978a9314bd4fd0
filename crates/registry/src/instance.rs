//! A registry instance. It writes if it is the leader, and otherwise forwards to the leader.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::{Method, Request, Response};
use ottla_security::http::HttpClient;
use ottla_service::endpoint::Pending;
use ottla_service::forwarding::{Repeatable, send_to_owner};
use ottla_service::routes::segments;
use parking_lot::RwLock;
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::backend::{Backend, Record, WriteError, WriteLock};
use crate::election::{ELECTION_PENDING_REASON, Leader};
use crate::rules::plan::WritePlan;
use crate::store::Store;
use crate::topic::{EpochSequence, Topic};
use crate::writer::{NOOP_INTERVAL, Writer};

/// How long a write request waits for leader election and for earlier writes.
const WRITE_LOCK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a replaced leader may take to respond. It exceeds the default connect timeout.
const REPLACED_LEADER_GRACE: Duration = Duration::from_secs(4);
/// How long a leader may skip catching up. It is below the session timeout, so a leader that was
/// paused and replaced catches up before it responds.
const CAUGHT_UP_TTL: Duration = Duration::from_millis(500);
const HOP_BY_HOP_HEADERS: [HeaderName; 5] = [
    header::CONNECTION,
    header::TRANSFER_ENCODING,
    header::EXPECT,
    header::UPGRADE,
    header::TE,
];
/// The header that carries the target cluster and topic of a forwarded request.
const TOPIC_HEADER: &str = "x-schemas-topic";

pub(crate) struct Instance {
    pub(crate) topic: Topic,
    pub(crate) leader: watch::Receiver<Leader>,
    pub(crate) writer: Mutex<Writer>,
    /// The term and time at which this instance last caught up as the leader.
    pub(crate) last_caught_up: parking_lot::Mutex<Option<(u64, Instant)>>,
    pub(crate) client: HttpClient,
    /// The URL at which the other instances reach this one.
    pub(crate) url: String,
    pub(crate) cluster_id: String,
}

struct HeldWriteLock<'a> {
    topic: &'a Topic,
    writer: MutexGuard<'a, Writer>,
    stamp: EpochSequence,
}

impl WriteLock for HeldWriteLock<'_> {
    fn write(&mut self, records: Vec<Record>) -> Pending<'_, Result<(), WriteError>> {
        Box::pin(async move {
            if records.is_empty() {
                Ok(())
            } else {
                self.writer
                    .write(self.topic, &mut self.stamp, &records)
                    .await
            }
        })
    }
}

impl Instance {
    /// Writes after each election and every [`NOOP_INTERVAL`], so that the broker keeps the
    /// producer's sequence number, and compaction keeps a highest id that another registry deleted.
    pub(crate) async fn renew(&self) {
        let mut leader = self.leader.clone();
        loop {
            let leads = matches!(*leader.borrow_and_update(), Leader::This { .. });
            if leads && let Ok(mut turn) = self.acquire_write_lock().await {
                let marks = WritePlan::default().into_records(&self.topic.store.read());
                let _ = turn.write(marks).await;
            }
            if let Ok(Err(_)) = timeout(NOOP_INTERVAL, leader.changed()).await {
                sleep(NOOP_INTERVAL).await;
            }
        }
    }

    async fn acquire_write_lock(&self) -> Result<HeldWriteLock<'_>, WriteError> {
        if let Some(broken) = self.topic.broken() {
            return Err(WriteError::Failed(broken));
        }

        let deadline = Instant::now() + WRITE_LOCK_TIMEOUT;
        let mut leader = self.leader.clone();
        let elected = timeout_at(
            deadline,
            leader.wait_for(|leader| *leader != Leader::Pending),
        )
        .await;

        let term = match elected
            .ok()
            .and_then(Result::ok)
            .map(|leader| leader.clone())
        {
            Some(Leader::This { term }) => term,
            Some(Leader::Other { url }) => return Err(WriteError::NotLeader(url)),
            Some(_) => return Err(WriteError::UnknownLeader),
            None => {
                tracing::warn!("a write failed because {ELECTION_PENDING_REASON}");
                return Err(WriteError::UnknownLeader);
            }
        };

        let mut writer = timeout_at(deadline, self.writer.lock())
            .await
            .map_err(|_| WriteError::Timeout)?;
        let stamp = writer.catch_up_and_fence(&self.topic, term).await?;
        Ok(HeldWriteLock {
            topic: &self.topic,
            writer,
            stamp,
        })
    }

    fn topic_header(&self) -> Option<HeaderValue> {
        HeaderValue::from_str(&format!("{}/{}", self.cluster_id, self.topic.name())).ok()
    }

    pub(crate) fn is_from_other_registry(&self, request: &Request<Bytes>) -> bool {
        request
            .headers()
            .get(TOPIC_HEADER)
            .is_some_and(|meant| self.topic_header().as_ref() != Some(meant))
    }

    /// Forwards a request, and follows a change of leader. The new one may be this instance.
    async fn send_to_leader(
        &self,
        url: &str,
        mut request: Request<Bytes>,
    ) -> Result<Response<Bytes>, String> {
        HOP_BY_HOP_HEADERS
            .iter()
            .for_each(|name| _ = request.headers_mut().remove(name));
        if let Some(topic) = self.topic_header() {
            request.headers_mut().insert(TOPIC_HEADER, topic);
        }

        let path = request
            .uri()
            .path_and_query()
            .map_or("/", |path| path.as_str())
            .to_owned();
        // Registering a schema again returns its id, and a PUT stores the same value. A second
        // DELETE could remove another version.
        let is_registration = request.method() == Method::POST
            && segments(request.uri().path()).last() == Some(&"versions");
        let repeatable = match is_registration || request.method() == Method::PUT {
            true => Repeatable::Yes,
            false => Repeatable::No {
                grace: REPLACED_LEADER_GRACE,
            },
        };

        let mut url = url.to_owned();
        let mut leader = self.leader.clone();
        loop {
            *request.uri_mut() = format!("{url}{path}")
                .parse()
                .map_err(|_| format!("the leader's URL {url:?} is not valid"))?;

            let replaced = async {
                let is_replaced = |leader: &Leader| match leader {
                    Leader::Pending => false,
                    Leader::This { .. } => url != self.url,
                    Leader::Other { url: other } => url != *other,
                    Leader::Nobody(_) => true,
                };
                leader.wait_for(is_replaced).await.is_ok()
            };
            match send_to_owner(&self.client, &request, repeatable, replaced).await {
                Some(Ok(mut response)) => {
                    HOP_BY_HOP_HEADERS
                        .iter()
                        .for_each(|name| _ = response.headers_mut().remove(name));
                    return Ok(response);
                }
                Some(Err(error)) => {
                    tracing::warn!("cannot forward a request to the leader at {url}: {error}");
                    let advice = match error.kind.may_have_arrived() {
                        true => "; the request may still take effect",
                        false => "",
                    };
                    return Err(format!("{url}: {error}{advice}"));
                }
                None => {}
            }

            match &*leader.borrow() {
                _ if leader.has_changed().is_err() => {
                    return Err("this instance has left the group".to_owned());
                }
                Leader::This { .. } => url.clone_from(&self.url),
                Leader::Other { url: other } => url.clone_from(other),
                Leader::Nobody(reason) => return Err(reason.clone()),
                Leader::Pending => {}
            }
        }
    }
}

impl Backend<Store> for Instance {
    fn store(&self) -> &RwLock<Store> {
        &self.topic.store
    }

    fn turn(&self) -> Pending<'_, Result<Box<dyn WriteLock + '_>, WriteError>> {
        Box::pin(async move {
            Ok(Box::new(self.acquire_write_lock().await?) as Box<dyn WriteLock + '_>)
        })
    }

    fn catch_up(&self) -> Pending<'_, ()> {
        let term = match *self.leader.borrow() {
            Leader::This { term } => Some(term),
            _ => None,
        };
        Box::pin(async move {
            // The leader wrote all changes of its term itself, so it rarely needs to catch up.
            let now = Instant::now();
            let last_caught_up = *self.last_caught_up.lock();
            let is_up_to_date = last_caught_up.is_some_and(|(caught_up_term, at)| {
                Some(caught_up_term) == term && now < at + CAUGHT_UP_TTL
            });
            if !is_up_to_date && self.topic.catch_up().await {
                *self.last_caught_up.lock() = term.map(|term| (term, now));
            }
        })
    }

    fn forward<'a>(
        &'a self,
        url: &'a str,
        request: Request<Bytes>,
    ) -> Pending<'a, Result<Response<Bytes>, String>> {
        Box::pin(self.send_to_leader(url, request))
    }

    fn kafka_cluster_id(&self) -> &str {
        &self.cluster_id
    }
}
