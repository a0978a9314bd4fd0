//! Tracks broker liveness. Sources: `BrokerHeartbeatManager`, `BrokerHeartbeatTracker`.

use std::collections::BTreeMap;

/// After this time, a controlled shutdown moves all remaining partitions at once.
const GRADUAL_HANDOVER_TIMEOUT_MS: u64 = 5000;
/// If a handover step takes this long (as on Kafka brokers), all remaining partitions move at once.
const HANDOVER_STEP_MS: u64 = 1000;

/// The heartbeat session of a registered broker.
#[derive(Debug, Clone, Copy)]
struct Session {
    fenced: bool,
    /// The broker's metadata offset, or -1 before its first heartbeat.
    metadata_offset: i64,
    /// The offset of the controlled shutdown's leader changes, or -1 if not shutting down.
    controlled_shutdown_offset: i64,
    /// The monotonic time of the last heartbeat. `None` if just registered or fenced.
    last_contact_ms: Option<u64>,
    /// The start time of the controlled shutdown, and the time of its last handover step.
    handover_ms: Option<(u64, u64)>,
}

/// How many of a stopping broker's partitions to move on one heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HandoverPace {
    /// Move no partitions, because the broker has not applied the previous step yet.
    Wait,
    Step,
    All,
}

/// A broker's state in the heartbeat state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    /// The broker may stop now.
    ShutdownNow,
}

impl BrokerState {
    /// Returns whether the broker counts as fenced.
    pub fn fenced(self) -> bool {
        matches!(self, BrokerState::Fenced | BrokerState::ShutdownNow)
    }
}

/// The sessions of all registered brokers. They are only in memory, so a new controller gives every
/// unfenced broker a new session.
#[derive(Debug)]
pub struct Sessions {
    /// The controller's own node, which may be a broker too.
    node_id: i32,
    timeout_ms: u64,
    brokers: BTreeMap<i32, Session>,
}

impl Sessions {
    pub fn new(node_id: i32, timeout_ms: u64) -> Sessions {
        Sessions {
            node_id,
            timeout_ms,
            brokers: BTreeMap::new(),
        }
    }

    /// Applies a replayed broker registration or registration change.
    pub fn register(&mut self, id: i32, fenced: bool, shutting_down: bool, now_ms: u64) {
        let session = self.brokers.entry(id).or_insert(Session {
            fenced,
            metadata_offset: -1,
            controlled_shutdown_offset: -1,
            last_contact_ms: None,
            handover_ms: None,
        });

        session.fenced = fenced;
        if !fenced && session.last_contact_ms.is_none() {
            session.last_contact_ms = Some(now_ms);
        }

        if shutting_down && session.controlled_shutdown_offset < 0 {
            // The offset is unknown, and 0 only marks the broker as shutting down.
            session.controlled_shutdown_offset = 0;
        }
        if !shutting_down {
            session.controlled_shutdown_offset = -1;
            session.handover_ms = None;
        }
    }

    pub fn clear(&mut self) {
        self.brokers.clear();
    }

    pub fn remove(&mut self, id: i32) {
        self.brokers.remove(&id);
    }

    /// Ends a session, so that the broker's next process may register at once.
    pub fn expire(&mut self, id: i32) {
        if let Some(session) = self.brokers.get_mut(&id) {
            session.last_contact_ms = None;
        }
    }

    /// Returns whether the broker has sent a heartbeat within the session timeout.
    pub fn is_valid(&self, id: i32, now_ms: u64) -> bool {
        let contact = self
            .brokers
            .get(&id)
            .and_then(|session| session.last_contact_ms);
        contact.is_some_and(|contact| now_ms.saturating_sub(contact) < self.timeout_ms)
    }

    /// Records a heartbeat.
    pub fn touch(&mut self, id: i32, metadata_offset: i64, now_ms: u64) {
        if let Some(session) = self.brokers.get_mut(&id) {
            session.last_contact_ms = Some(now_ms);
            session.metadata_offset = session.metadata_offset.max(metadata_offset);
        }
    }

    /// Sets the offset that the other brokers must reach before this one may shut down.
    pub fn update_controlled_shutdown_offset(&mut self, id: i32, offset: i64) {
        if let Some(session) = self.brokers.get_mut(&id) {
            session.controlled_shutdown_offset = session.controlled_shutdown_offset.max(offset);
        }
    }

    /// Chooses and records the next handover step for a stopping broker at `metadata_offset`. A
    /// shutdown that began under a previous controller is not gradual.
    pub(super) fn handover_pace(
        &mut self,
        id: i32,
        metadata_offset: i64,
        now_ms: u64,
    ) -> HandoverPace {
        let Some(session) = self.brokers.get_mut(&id) else {
            return HandoverPace::All;
        };
        if session.controlled_shutdown_offset < 0 {
            session.handover_ms = Some((now_ms, now_ms));
            return HandoverPace::Step;
        }
        let Some((begun_ms, stepped_ms)) = session.handover_ms else {
            return HandoverPace::All;
        };

        if now_ms.saturating_sub(begun_ms) >= GRADUAL_HANDOVER_TIMEOUT_MS
            || now_ms.saturating_sub(stepped_ms) >= HANDOVER_STEP_MS
        {
            return HandoverPace::All;
        }

        if metadata_offset < session.controlled_shutdown_offset {
            return HandoverPace::Wait;
        }

        session.handover_ms = Some((begun_ms, now_ms));
        HandoverPace::Step
    }

    pub fn state(&self, id: i32) -> BrokerState {
        match self.brokers.get(&id) {
            Some(session) if session.controlled_shutdown_offset >= 0 => {
                BrokerState::ControlledShutdown
            }
            Some(session) if !session.fenced => BrokerState::Unfenced,
            _ => BrokerState::Fenced,
        }
    }

    /// Returns whether all active brokers have seen the leader changes of `id`'s shutdown.
    pub fn may_finish_shutdown(&self, id: i32) -> bool {
        let wanted = self
            .brokers
            .get(&id)
            .map_or(-1, |session| session.controlled_shutdown_offset);
        let active = self
            .brokers
            .values()
            .filter(|session| !session.fenced && session.controlled_shutdown_offset < 0);
        active
            .map(|session| session.metadata_offset)
            .min()
            .is_none_or(|lowest| wanted <= lowest)
    }

    /// Returns when the first session of an unfenced broker expires, in monotonic milliseconds.
    pub fn next_expiry_ms(&self) -> Option<u64> {
        self.brokers
            .iter()
            .filter_map(|(&id, session)| self.expiry_ms(id, session))
            .min()
    }

    pub(super) fn timeout_ms(&self) -> u64 {
        self.timeout_ms
    }

    /// Returns an unfenced broker whose session has expired.
    pub fn stale(&self, now_ms: u64) -> Option<i32> {
        self.brokers.iter().find_map(|(&id, session)| {
            self.expiry_ms(id, session)
                .filter(|&at| now_ms >= at)
                .map(|_| id)
        })
    }

    fn expiry_ms(&self, id: i32, session: &Session) -> Option<u64> {
        // Never fence the co-located broker: a process pause stops the controller too.
        let is_own = id == self.node_id && session.metadata_offset >= 0;
        let expires = !session.fenced && !is_own;
        expires.then(|| {
            session
                .last_contact_ms
                .map_or(0, |contact| contact.saturating_add(self.timeout_ms))
        })
    }
}
