//! The streaming replication connection: sends status updates and detects a dead server.

use std::time::Duration;

use bytes::BufMut;
use ottla_connect_api::{ConnectError, Result, SourceBatch};
use ottla_connector_capture::now_nanos;
use tokio::time::{Instant, sleep_until, timeout};

use super::config::Settings;
use super::outlet::{BatchSender, task_stopped_error};
use super::pgoutput::EPOCH_MICROS;
use super::position::Lsn;
use super::session::{READ_BYTES, Session, literal};
use super::slot;
use crate::connection::{has_code, quoted};

/// The server sends each message separately. Lingering after a short read saves most system calls.
const READ_LINGER: Duration = Duration::from_millis(5);
/// The minimum query timeout, however short the server's `wal_sender_timeout` is.
pub(super) const MIN_QUERY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct ReplicationLink {
    pub(super) session: Session,
    /// The process id of the WAL sender.
    pid: i64,
    /// The highest LSN received from the server.
    pub(super) received: Lsn,
    confirmed: Lsn,
    interval: Duration,
    next_report: Instant,
    limit: Duration,
    last_heard: Instant,
    is_drained: bool,
}

impl ReplicationLink {
    /// Starts streaming commits at `from` (0 for the slot's start). `catalog` is a regular session.
    pub(super) async fn open(
        settings: &Settings,
        catalog: &mut Session,
        from: Lsn,
    ) -> Result<ReplicationLink> {
        slot::wait_until_inactive(catalog, settings).await?;
        let mut session = settings.connect_to_replicate().await?;
        let query = "SELECT setting, current_setting('server_version_num'), pg_backend_pid() FROM \
                     pg_settings WHERE name = 'wal_sender_timeout'";
        let facts = session.query_one(query).await?;
        let messages = if facts.number(1) >= 140_000 {
            ", messages 'true'"
        } else {
            ""
        };
        let options = format!(
            "proto_version '1', publication_names {}{messages}",
            literal(&quoted(settings.publication()))
        );
        session
            .begin(&format!(
                "START_REPLICATION SLOT {} LOGICAL {from} ({options})",
                quoted(settings.slot())
            ))
            .await?;

        // Wait for CopyBothResponse, which starts the stream.
        while session.next().await?.tag != b'W' {}

        // The server would silently start at a later LSN. The slot cannot move while we hold it.
        let found = slot::look_up(catalog, settings).await?;
        if let Some(gap) =
            slot::find_wal_gap(found.as_ref(), settings, from).filter(|_| from != Lsn(0))
        {
            return Err(slot::lost_changes_error(&gap, from));
        }

        // A responsive server replies within half of its `wal_sender_timeout`.
        let wal_sender_timeout = Duration::from_millis(
            u64::try_from(facts.number(0))
                .ok()
                .filter(|ms| *ms > 0)
                .unwrap_or(60_000),
        );
        let limit = wal_sender_timeout.min(settings.limit);
        let interval = settings
            .config
            .millis("status.update.interval.ms")
            .min(limit / 3);
        let confirmed = found.map_or(Lsn(0), |slot| slot.confirmed);
        let now = Instant::now();

        Ok(ReplicationLink {
            session,
            pid: facts.number(2),
            received: confirmed,
            confirmed,
            interval,
            next_report: now,
            limit,
            last_heard: now,
            is_drained: false,
        })
    }

    /// Confirms the stored LSN to the server, and requests a keepalive.
    async fn report(&mut self, outlet: &mut BatchSender) -> Result<()> {
        self.confirmed = self.confirmed.max(*outlet.stored.borrow_and_update());
        self.next_report = Instant::now() + self.interval;
        self.send_status(self.confirmed, true).await
    }

    /// Replies to a keepalive without a flush LSN. Otherwise a server that is shutting down would
    /// wait until we have confirmed everything that it sent.
    pub(super) async fn answer(&mut self) -> Result<()> {
        self.send_status(Lsn(0), false).await
    }

    /// Sends a standby status update, with the written, flushed and applied LSNs and the time.
    async fn send_status(&mut self, flushed: Lsn, wants_reply: bool) -> Result<()> {
        let numbers = [
            self.received.max(flushed).0,
            flushed.0,
            flushed.0,
            (now_nanos() / 1000 - EPOCH_MICROS) as u64,
        ];
        let write = |out: &mut bytes::BytesMut| {
            // A CopyData message of 38 bytes, whose payload has the type `r`.
            out.put_slice(b"d\0\0\0\x26r");
            numbers.into_iter().for_each(|number| out.put_u64(number));
            out.put_u8(wants_reply.into());
            Ok(())
        };
        self.session.send(write).await
    }

    /// Waits for more bytes, but not beyond `deadline`.
    pub(super) async fn wait(
        &mut self,
        outlet: &mut BatchSender,
        settings: &Settings,
        deadline: Instant,
    ) -> Result<()> {
        if std::mem::take(&mut self.is_drained) {
            self.session.pause(READ_LINGER).await?;
        }
        if Instant::now() >= self.next_report {
            self.report(outlet).await?;
        }
        tokio::select! {
            biased;
            changed = outlet.stored.changed() => self.on_stored(changed.is_ok(), outlet).await,
            count = self.session.fill() => {
                (self.is_drained, self.last_heard) = (count? < READ_BYTES / 8, Instant::now());
                Ok(())
            }
            () = sleep_until(deadline.min(self.next_report)) => {
                if self.last_heard.elapsed() > self.limit {
                    self.check_liveness(outlet, settings).await
                } else {
                    Ok(())
                }
            }
        }
    }

    /// The server is silent while it decodes a large transaction with no published changes.
    /// Reconnecting would restart that work, so this fails only if the WAL sender is not busy.
    async fn check_liveness(
        &mut self,
        outlet: &mut BatchSender,
        settings: &Settings,
    ) -> Result<()> {
        let question = timeout(MIN_QUERY_TIMEOUT, is_sender_busy(settings, self.pid));
        match self.run_with_keepalive(outlet, question).await? {
            Ok(Ok(true)) => tracing::info!(
                "the server is decoding a large transaction, and has sent nothing for {:?}",
                self.limit
            ),
            // "Too many connections" proves that the server is alive, and reconnecting would fail.
            Ok(Err(error)) if has_code(&error, "53300") => {}
            // The WAL sender may have just finished decoding.
            _ => {
                timeout(self.limit / 3, self.session.fill())
                    .await
                    .map_err(|_| self.session.timeout_error(self.limit))??;
            }
        }
        self.last_heard = Instant::now();
        Ok(())
    }

    pub(super) async fn run_with_keepalive<T>(
        &mut self,
        outlet: &mut BatchSender,
        work: impl Future<Output = T>,
    ) -> Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                biased;
                result = &mut work => return Ok(result),
                () = sleep_until(self.next_report) => self.report(outlet).await?,
            }
        }
    }

    /// Hands a batch to the worker, and keeps sending status updates meanwhile.
    pub(super) async fn deliver(
        &mut self,
        batch: SourceBatch,
        outlet: &mut BatchSender,
        settings: &Settings,
    ) -> Result<()> {
        let batches = outlet.batches.clone();
        let start = Instant::now();
        let mut next_probe = start + Duration::from_secs(5);
        loop {
            tokio::select! {
                biased;
                changed = outlet.stored.changed() => self.on_stored(changed.is_ok(), outlet).await?,
                permit = batches.reserve() => {
                    permit.map_err(|_| task_stopped_error())?.send(Ok(batch));
                    // Time in which we did not read does not count as server silence.
                    self.last_heard += start.elapsed();
                    return Ok(());
                }
                () = sleep_until(self.next_report) => {
                    self.report(outlet).await?;
                    if Instant::now() >= next_probe {
                        next_probe = Instant::now() + Duration::from_secs(5);
                        check_not_shutting_down(settings, self.interval).await?;
                    }
                }
            }
        }
    }

    async fn on_stored(&mut self, is_running: bool, outlet: &mut BatchSender) -> Result<()> {
        self.report(outlet).await?;
        if is_running {
            Ok(())
        } else {
            Err(task_stopped_error())
        }
    }
}

/// Returns whether the slot's WAL sender is busy, not waiting for its client or for WAL.
async fn is_sender_busy(settings: &Settings, pid: i64) -> Result<bool> {
    let query = format!(
        "SELECT FROM pg_replication_slots JOIN pg_stat_activity ON pid = active_pid
         WHERE slot_name = {} AND pid = {pid} AND coalesce(wait_event_type, '') \
         NOT IN ('Client', 'Activity')",
        literal(settings.slot())
    );
    let mut session = settings.connect().await?;
    let rows = session.query(&query).await?;
    session.close().await;
    Ok(!rows.is_empty())
}

/// A server cannot shut down until we read everything that it sent, which a paused task never does.
/// Only a new connection attempt reveals the pending shutdown.
async fn check_not_shutting_down(settings: &Settings, limit: Duration) -> Result<()> {
    match timeout(limit, settings.connect()).await {
        Ok(Ok(session)) => session.close().await,
        Ok(Err(error)) if has_code(&error, "57P03") => return Err(ConnectError::retriable(error)),
        _ => {}
    }
    Ok(())
}
