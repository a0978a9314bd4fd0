//! The broker lifecycle: a broker registers with the active controller, reads the metadata, is
//! unfenced, and sends heartbeats until the node stops. Source: Kafka's `BrokerLifecycleManager`.
//!
//! In a single-node cluster, the quorum registers the broker at startup to save a commit. The
//! lifecycle then starts with the heartbeats.
//!
//! Differs: Kafka sends a heartbeat every `broker.heartbeat.interval.ms`. This broker also sends
//! one as soon as it has read something that the controller waits for: its own registration, or the
//! shutdown of another broker, which may stop once all others know the new leaders.
//! It sends none while its request threads are stuck, so that the controller fences it.

use std::sync::Arc;
use std::time::Duration;

use ottla_controller::operation::EndedBroker;
use ottla_log::metadata::cache::MetadataCache;
use ottla_log::metadata::config::container::IN_CONTAINER_ENV;
use ottla_log::metadata::image::MetadataImage;
use ottla_server_common::runtimes::Runtimes;
use ottla_server_common::tasks::spawn_on;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::BrokerHeartbeatRequest;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use super::heartbeat_trigger::{BrokerLocation, HeartbeatTrigger};
use crate::config::BrokerConfig;
use crate::quorum::{BrokerOptions, ControllerHandle, QuorumLeader};

const REGISTRATION_TIMEOUT_CONFIG: &str = "initial.broker.registration.timeout.ms";
const REGISTRATION_BACKOFF: Duration = Duration::from_millis(500);
/// The heartbeat interval while the broker is waiting to be unfenced.
const FENCED_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// The minimum wait for a heartbeat response before reconnecting. The timeout is normally one
/// heartbeat interval, but must allow time for a commit.
const MIN_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The explanation for a BROKER_ID_NOT_REGISTERED registration error.
pub const NOT_RESTORED_MESSAGE: &str = "the cluster was restored from a backup but this broker was \
                                        not, so it joins only when restored brokers lead all its \
                                        partitions; start those brokers, or empty its directories \
                                        and run 'ottla restore' with the cluster's id";

/// Returns the log directories that take no new replicas (`cordoned.log.dirs`).
pub type CordonedDirectories = Box<dyn Fn() -> Vec<Uuid> + Send + Sync>;

/// The settings of a broker's lifecycle.
pub struct LifecycleOptions {
    pub(crate) registration: BrokerOptions,
    /// `broker.heartbeat.interval.ms`.
    pub(crate) heartbeat_interval: Duration,
    /// How long one heartbeat may take: half of `broker.session.timeout.ms`.
    pub(crate) heartbeat_timeout: Duration,
    /// `initial.broker.registration.timeout.ms`.
    pub(crate) registration_timeout: Duration,
    /// Whether that timeout counts only while a controller answers. This is the default in a
    /// container, where an exit would only delay the next attempt by the restart backoff.
    pub(crate) waits_for_quorum: bool,
    pub(crate) cordoned: CordonedDirectories,
}

impl LifecycleOptions {
    pub fn new(
        config: &BrokerConfig,
        registration: BrokerOptions,
        cordoned: CordonedDirectories,
    ) -> LifecycleOptions {
        let millis =
            |name: &str| Duration::from_millis(u64::try_from(config.long(name)).unwrap_or(0));
        LifecycleOptions {
            registration,
            heartbeat_interval: millis("broker.heartbeat.interval.ms"),
            heartbeat_timeout: millis("broker.session.timeout.ms") / 2,
            registration_timeout: millis(REGISTRATION_TIMEOUT_CONFIG),
            waits_for_quorum: std::env::var_os(IN_CONTAINER_ENV).is_some()
                && !config.originals().contains_key(REGISTRATION_TIMEOUT_CONFIG),
            cordoned,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Starting,
    Running,
    /// The registration timed out, or another process registered with this broker id.
    NotRegistered(ErrorCode),
}

/// The task that registers a broker and sends its heartbeats. Dropping it stops the task.
pub struct Lifecycle {
    controller: ControllerHandle,
    metadata: Arc<MetadataCache>,
    state: watch::Receiver<State>,
    heartbeats: JoinHandle<()>,
}

impl Drop for Lifecycle {
    fn drop(&mut self) {
        self.heartbeats.abort();
    }
}

impl Lifecycle {
    pub fn start(
        controller: &ControllerHandle,
        metadata: Arc<MetadataCache>,
        runtimes: &Arc<Runtimes>,
        options: LifecycleOptions,
    ) -> Lifecycle {
        let response_limit = options
            .heartbeat_interval
            .max(MIN_RESPONSE_TIMEOUT)
            .min(options.heartbeat_timeout);
        let controller = controller.with_timeouts(options.heartbeat_timeout, response_limit);
        let is_unfenced = metadata.image().cluster.is_active(controller.node_id())
            && controller.broker_epoch() >= 0;
        let (sender, state) = watch::channel(if is_unfenced {
            State::Running
        } else {
            State::Starting
        });

        let task = LifecycleTask {
            controller: controller.clone(),
            metadata: Arc::clone(&metadata),
            runtimes: Arc::clone(runtimes),
            options,
            state: sender,
            is_unanswered: false,
        };

        Lifecycle {
            controller,
            metadata,
            state,
            heartbeats: spawn_on(&runtimes.cluster, task.run()),
        }
    }

    /// Waits until the controller has unfenced the broker and this node knows it. From then on the
    /// broker can lead partitions, and it should accept connections.
    pub async fn wait_until_unfenced(&self) -> Result<(), ErrorCode> {
        let mut state = self.state.clone();
        // The task only ends after it has left the `Starting` state.
        let reached = state
            .wait_for(|state| *state != State::Starting)
            .await
            .map_or(State::Starting, |state| *state);
        match reached {
            State::Running => {
                let id = self.controller.node_id();
                self.metadata
                    .wait_for(|image| image.cluster.is_active(id))
                    .await;
                Ok(())
            }
            State::NotRegistered(code) => Err(code),
            State::Starting => Err(ErrorCode::BrokerNotAvailable),
        }
    }

    /// Moves leadership away from this broker and fences it. Gives up after `limit`, or if no
    /// controller is reachable.
    pub async fn controlled_shutdown(&self, limit: Duration) {
        self.heartbeats.abort();
        if self.controller.broker_epoch() < 0 {
            return;
        }
        let granted = async {
            tokio::select! {
                granted = self.controller.controlled_shutdown() => granted,
                // Without a quorum majority, the whole cluster is stopping and no handover is
                // possible.
                () = self.controller.wait_for_majority_loss() => Err(ErrorCode::BrokerNotAvailable),
            }
        };
        let granted = timeout(limit, granted)
            .await
            .unwrap_or(Err(ErrorCode::RequestTimedOut));
        if let Err(code) = granted {
            info!(
                "stopping without the controller's approval of the controlled shutdown: {}",
                code.name()
            );
        }
    }
}

struct LifecycleTask {
    controller: ControllerHandle,
    metadata: Arc<MetadataCache>,
    runtimes: Arc<Runtimes>,
    options: LifecycleOptions,
    state: watch::Sender<State>,
    /// Whether the last heartbeat got no response.
    is_unanswered: bool,
}

impl LifecycleTask {
    /// Registers the broker and sends heartbeats. Returns only if the first registration times out.
    async fn run(mut self) {
        let mut started = Instant::now();
        let mut images = self.metadata.subscribe();
        let mut leader = self.controller.leader();
        let mut last_refusal = None;
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            let trigger = self.trigger(&image, &leader.borrow_and_update());
            let pause = if !self.runtimes.stuck_for().is_zero() {
                self.fence_if_overdue(&trigger).await;
                FENCED_HEARTBEAT_INTERVAL
            } else if self.controller.broker_epoch() >= 0 && !trigger.wants_registration() {
                // Report this image's offset, because it contains the change that triggered the
                // heartbeat.
                self.send_heartbeat(&trigger, image.provenance.offset).await
            } else {
                match self.register().await {
                    Ok(()) if trigger.lacks_directories => self.options.heartbeat_interval,
                    Ok(()) => continue,
                    // The wait for the other voters has its own time limit and its own message.
                    Err(_) if self.controller.awaits_voters() => {
                        started = Instant::now();
                        REGISTRATION_BACKOFF
                    }
                    Err(code) => {
                        let lacks_quorum =
                            matches!(code, ErrorCode::RequestTimedOut | ErrorCode::NotController);
                        if lacks_quorum && self.options.waits_for_quorum {
                            started = Instant::now();
                        } else if self.controller.broker_epoch() < 0
                            && started.elapsed() >= self.options.registration_timeout
                        {
                            // Only the initial registration times out. Re-registration retries
                            // indefinitely.
                            self.state.send_replace(State::NotRegistered(code));
                            return;
                        }

                        if last_refusal.replace(code) != Some(code) {
                            self.log_registration_failure(code);
                        }

                        REGISTRATION_BACKOFF
                    }
                }
            };

            // Wait for the next heartbeat, but end the pause early if there is a change to report.
            let changed = async {
                while self.trigger(&images.borrow_and_update(), &leader.borrow_and_update())
                    == trigger
                {
                    tokio::select! {
                        Ok(()) = images.changed() => {}
                        Ok(()) = leader.changed() => {}
                        else => std::future::pending().await,
                    }
                }
            };
            let _ = timeout(pause, changed).await;
        }
    }

    fn trigger(&self, image: &MetadataImage, leader: &QuorumLeader) -> HeartbeatTrigger {
        let place = BrokerLocation {
            listeners: &self.options.registration.listeners,
            directories: &self.options.registration.directories,
        };
        HeartbeatTrigger::new(
            (self.controller.node_id(), self.controller.broker_epoch()),
            place,
            image,
            leader,
            || (self.options.cordoned)(),
        )
    }

    /// Ends the session of this broker if it has been stuck for a session timeout. That has an
    /// effect only on the active controller, which never lets its own broker's session expire.
    async fn fence_if_overdue(&self, trigger: &HeartbeatTrigger) {
        if !trigger.is_fenced && self.runtimes.stuck_for() >= 2 * self.options.heartbeat_timeout {
            let ended = EndedBroker {
                broker_id: self.controller.node_id(),
                broker_epoch: Some(self.controller.broker_epoch()),
            };
            self.controller.end_session(ended).await;
        }
    }

    /// Makes one attempt to register. It also returns `Ok` if it only ended the broker's previous
    /// session, in which case the broker epoch is not set.
    async fn register(&self) -> Result<(), ErrorCode> {
        let id = self.controller.node_id();
        let response = self
            .controller
            .register_broker(self.options.registration.registration_request(id))
            .await;

        let code = match ErrorCode::from_code(response.error_code) {
            // The controller runs in this process, so the old session's process must be dead.
            ErrorCode::DuplicateBrokerRegistration
                if self
                    .controller
                    .end_session(EndedBroker {
                        broker_id: id,
                        broker_epoch: None,
                    })
                    .await
                    == ErrorCode::None =>
            {
                return Ok(());
            }
            code => code,
        };

        match code {
            ErrorCode::None => {
                info!(epoch = response.broker_epoch, "registered as broker {id}");
                self.controller.set_broker_epoch(response.broker_epoch);
                Ok(())
            }
            _ => Err(code),
        }
    }

    /// Returns whether another process has since registered with this broker id.
    fn is_replaced(&self) -> bool {
        let image = self.metadata.image();
        image
            .cluster
            .broker(self.controller.node_id())
            .is_some_and(|registered| registered.epoch > self.controller.broker_epoch())
    }

    fn log_registration_failure(&self, code: ErrorCode) {
        let id = self.controller.node_id();
        match code {
            ErrorCode::DuplicateBrokerRegistration => {
                info!(
                    "waiting for the previous session of broker {id} to expire, unless another \
                     broker has this id"
                );
            }
            ErrorCode::RequestTimedOut => warn!(
                "broker {id} is not registered yet, because no active controller can be reached"
            ),
            ErrorCode::BrokerIdNotRegistered => warn!("broker {id} waits: {NOT_RESTORED_MESSAGE}"),
            _ => warn!(
                "the controller refuses to register broker {id}: {}",
                code.name()
            ),
        }
    }

    /// Sends a heartbeat, and returns how long to wait before the next one.
    async fn send_heartbeat(
        &mut self,
        trigger: &HeartbeatTrigger,
        current_metadata_offset: i64,
    ) -> Duration {
        let cordoned_log_dirs = trigger.cordoned.clone();
        let request = BrokerHeartbeatRequest {
            current_metadata_offset,
            cordoned_log_dirs,
            ..self.controller.heartbeat_request()
        };
        let response = self.controller.heartbeat(request).await;
        let code = ErrorCode::from_code(response.error_code);
        let is_unanswered = code == ErrorCode::RequestTimedOut;

        let was_unanswered = std::mem::replace(&mut self.is_unanswered, is_unanswered);
        match (was_unanswered, is_unanswered) {
            (false, true) => warn!(
                "no controller answers the heartbeats of this broker, which may be fenced; check \
                 the controllers"
            ),
            (true, false) => info!("the controller answers the heartbeats of this broker again"),
            _ => {}
        }

        match code {
            ErrorCode::None if response.is_fenced => FENCED_HEARTBEAT_INTERVAL,
            ErrorCode::None => {
                self.state.send_if_modified(|state| {
                    std::mem::replace(state, State::Running) != State::Running
                });
                self.options.heartbeat_interval
            }
            // No controller was reachable. Retry quickly, before the session expires.
            ErrorCode::RequestTimedOut => FENCED_HEARTBEAT_INTERVAL,
            // Another process can take the id before the first heartbeat starts a session.
            ErrorCode::StaleBrokerEpoch
                if *self.state.borrow() == State::Starting && self.is_replaced() =>
            {
                self.state
                    .send_replace(State::NotRegistered(ErrorCode::DuplicateBrokerRegistration));
                self.options.heartbeat_interval
            }
            code => {
                warn!("the controller did not accept a heartbeat: {}", code.name());
                self.options.heartbeat_interval
            }
        }
    }
}
