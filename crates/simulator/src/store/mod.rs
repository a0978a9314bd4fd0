//! A simulated S3 server that can fail, respond wrongly or be slow. Nodes use their real S3 client.
//!
//! Invariant: only requests change objects. Spontaneous data loss is not simulated, since no
//! cluster could survive it.

mod http;
mod s3;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use bytes::{Bytes, BytesMut};
use ottla_wire::common::random::Random;

use self::http::{Request, Response};
pub(crate) use self::s3::Operation;
use self::s3::{Bucket, error};
use crate::chance::pick;
use crate::kernel::network::{Host, Network, SocketId};
use crate::kernel::{MILLISECOND, SECOND};

pub(crate) const STORE: Host = 90;
pub(crate) const STORE_PORT: u16 = 9000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreFault {
    /// The store returns 503, rejects the credentials as expired, or closes the connection.
    Down,
    Silent,
    /// The store executes requests late and out of order, even after their sender has timed out.
    Slow,
    FlippedBits,
    /// A GET returns a truncated object, with or without a matching length.
    ShortReads,
    /// The store reports an existing object as missing, or omits objects from a listing.
    FalseNotFound,
    /// The store applies a change, but returns an error or no response.
    LostAnswers,
    /// The store acknowledges a write, but stores nothing.
    LostWrites,
    NoDeletes,
}

impl StoreFault {
    fn affects(self, operation: Operation) -> bool {
        match self {
            StoreFault::Down | StoreFault::Silent | StoreFault::Slow => true,
            StoreFault::FlippedBits | StoreFault::ShortReads => operation == Operation::Get,
            StoreFault::FalseNotFound => matches!(
                operation,
                Operation::Get | Operation::Head | Operation::List
            ),
            StoreFault::LostAnswers => matches!(operation, Operation::Put | Operation::Delete),
            StoreFault::LostWrites => operation == Operation::Put,
            StoreFault::NoDeletes => operation == Operation::Delete,
        }
    }
}

/// An active object store fault, and the requests that it affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ActiveFault {
    pub(crate) store_fault: StoreFault,
    pub(crate) one_in: u64,
    pub(crate) only_for: Option<Host>,
}

/// An object store request and its outcome.
#[derive(Debug)]
pub(crate) struct CompletedRequest {
    pub(crate) from: Host,
    pub(crate) operation: Operation,
    pub(crate) keys: Vec<String>,
    pub(crate) store_fault: Option<StoreFault>,
    pub(crate) status: Option<u16>,
}

struct PendingRequest {
    due_ns: u64,
    socket: SocketId,
    request: Request,
    exchange: CompletedRequest,
}

pub(crate) struct Store {
    pub(crate) illnesses: Vec<ActiveFault>,
    bucket: Bucket,
    unfinished: BTreeMap<SocketId, BytesMut>,
    pending: Vec<PendingRequest>,
    max_latency_ns: u64,
    random: Random,
}

impl Store {
    pub(crate) fn new(mut random: Random) -> Store {
        let (illnesses, bucket, unfinished, pending) = Default::default();
        Store {
            illnesses,
            bucket,
            unfinished,
            pending,
            max_latency_ns: pick(&mut random, &[2, 20, 60]) * MILLISECOND,
            random,
        }
    }

    pub(crate) fn object(&self, key: &str) -> Option<Bytes> {
        self.bucket
            .objects
            .get(key)
            .map(|object| object.content.clone())
    }

    pub(crate) fn save(&self, directory: &Path) -> std::io::Result<()> {
        self.bucket.objects.iter().try_for_each(|(key, object)| {
            let path = directory.join(key);
            path.parent()
                .into_iter()
                .try_for_each(std::fs::create_dir_all)?;
            std::fs::write(path, &object.content)
        })
    }

    /// Reads incoming request data from a connection.
    pub(crate) fn receive(
        &mut self,
        network: &mut Network,
        socket: SocketId,
        now_ns: u64,
    ) -> Result<()> {
        let Some(from) = network.remote_host(socket) else {
            return Ok(());
        };

        let (bytes, has_ended) = network.take_received(socket);
        let unfinished = self.unfinished.entry(socket).or_default();
        unfinished.extend_from_slice(&bytes);

        while let Some(request) = Request::parse_next(unfinished)? {
            let operation = Operation::from_request(&request)?;
            let mut possible = self.illnesses.iter().filter(|illness| {
                illness.store_fault.affects(operation)
                    && illness.only_for.is_none_or(|host| host == from)
            });
            let store_fault = possible
                .find(|illness| self.random.one_in(illness.one_in))
                .map(|illness| illness.store_fault);
            let max_delay_ns = if store_fault == Some(StoreFault::Slow) {
                pick(&mut self.random, &[1, 4, 20]) * SECOND
            } else {
                self.max_latency_ns
            };
            let exchange = CompletedRequest {
                from,
                operation,
                keys: s3::keys(&request),
                store_fault,
                status: None,
            };

            self.pending.push(PendingRequest {
                due_ns: now_ns + self.random.below(max_delay_ns),
                socket,
                request,
                exchange,
            });
        }

        if has_ended {
            self.unfinished.remove(&socket);
            network.hang_up(socket, now_ns);
        }

        Ok(())
    }

    pub(crate) fn next_due_ns(&self) -> Option<u64> {
        self.pending.iter().map(|pending| pending.due_ns).min()
    }

    /// Executes the next request that is due.
    pub(crate) fn serve(
        &mut self,
        network: &mut Network,
        now_ns: u64,
    ) -> Result<Option<CompletedRequest>> {
        let Some(index) = self
            .pending
            .iter()
            .position(|pending| pending.due_ns <= now_ns)
        else {
            return Ok(None);
        };

        let PendingRequest {
            socket,
            request,
            mut exchange,
            ..
        } = self.pending.remove(index);
        if exchange.store_fault == Some(StoreFault::Silent) {
            return Ok(Some(exchange));
        }

        let mut response = self.answer(&request, exchange.store_fault, now_ns)?;
        let whole = response.encode(&request);
        let body_len = response.body.len() as u64;
        let has_content = response.status < 300 && body_len > 0;
        let (bytes, hangs_up) = match exchange.store_fault {
            Some(StoreFault::Down | StoreFault::LostAnswers) if self.random.one_in(3) => {
                (Vec::new(), true)
            }
            Some(StoreFault::ShortReads) if has_content && self.random.one_in(2) => (
                whole[..whole.len() - 1 - self.random.below(body_len) as usize].to_vec(),
                true,
            ),
            Some(StoreFault::ShortReads) if has_content => {
                response.body.truncate(self.random.below(body_len) as usize);
                (response.encode(&request), false)
            }
            Some(StoreFault::FlippedBits) if has_content => {
                response.body[self.random.below(body_len) as usize] ^= 1 << self.random.below(8);
                (response.encode(&request), false)
            }
            _ => (whole, false),
        };
        exchange.status = (!bytes.is_empty()).then_some(response.status);

        network.reply(socket, bytes, now_ns);
        if hangs_up {
            network.hang_up(socket, now_ns);
        }

        Ok(Some(exchange))
    }

    /// Answers a request as the bucket would under `store_fault`.
    fn answer(
        &mut self,
        request: &Request,
        store_fault: Option<StoreFault>,
        now_ns: u64,
    ) -> Result<Response> {
        match store_fault {
            Some(StoreFault::Down) if self.random.one_in(4) => Ok(error(400, "ExpiredToken")),
            Some(StoreFault::Down) => Ok(error(503, "SlowDown")),
            Some(StoreFault::NoDeletes) => Ok(error(403, "AccessDenied")),
            Some(StoreFault::LostAnswers) => self
                .bucket
                .answer(request, now_ns)
                .map(|_| error(500, "InternalError")),
            // The write goes to a copy, so it is acknowledged but has no effect.
            Some(StoreFault::LostWrites) => self.bucket.clone().answer(request, now_ns),
            Some(StoreFault::FalseNotFound)
                if Operation::from_request(request)? == Operation::List =>
            {
                let mut shown = self.bucket.clone();
                let hides_one_in = pick(&mut self.random, &[1, 5]);
                shown
                    .objects
                    .retain(|_, _| !self.random.one_in(hides_one_in));
                shown.answer(request, now_ns)
            }
            Some(StoreFault::FalseNotFound) => Ok(error(404, "NoSuchKey")),
            _ => self.bucket.answer(request, now_ns),
        }
    }
}
