//! Picks a fetch target while the leader is down. Source: `maybeSendFetchToBestNode`.
//!
//! After a failed fetch, the node tries the other servers, which may know a new leader, until one
//! responds or all fail. Only then does it retry the leader: each attempt can take seconds, and a
//! broker must find the new leader before its session expires.

use crate::quorum::messages::Address;

/// A node to fetch from: its id, if it is a voter, and its address.
pub(super) type FetchTarget = (Option<i32>, Address);

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct LeaderDiscovery {
    /// The round-robin counter for servers other than the leader.
    turn: usize,
    /// The number of consecutive failed fetches. At 0, the next fetch goes to the leader.
    unanswered: usize,
    has_asked_leader: bool,
}

impl LeaderDiscovery {
    /// Resets discovery for a new leader or epoch, but keeps the round-robin position.
    pub(super) fn restart_search(self) -> LeaderDiscovery {
        LeaderDiscovery {
            turn: self.turn,
            ..LeaderDiscovery::default()
        }
    }

    /// Returns the next server to fetch from, and whether it is `leader`.
    pub(super) fn next(
        &mut self,
        leader: Option<FetchTarget>,
        servers: impl Iterator<Item = FetchTarget>,
    ) -> Option<(FetchTarget, bool)> {
        self.has_asked_leader = leader.is_some();
        if self.unanswered == 0 && self.has_asked_leader {
            return leader.map(|leader| (leader, true));
        }

        // Two targets are the same if they have the same address, or the same known node id.
        let is_same = |a: &FetchTarget, b: &FetchTarget| a.1 == b.1 || a.0.is_some() && a.0 == b.0;
        let mut others: Vec<FetchTarget> = Vec::new();
        for server in servers {
            if !leader
                .iter()
                .chain(&others)
                .any(|known| is_same(known, &server))
            {
                others.push(server);
            }
        }

        if others.is_empty() || leader.is_some() && self.unanswered > others.len() {
            self.unanswered = 0;
            return leader.map(|leader| (leader, true));
        }

        self.has_asked_leader = false;
        self.turn += 1;
        Some((others.swap_remove(self.turn % others.len()), false))
    }

    /// Records that the last fetch got no response.
    pub(super) fn unanswered(&mut self) {
        self.unanswered += 1;
    }

    /// Records a response. An error from the leader may also mean that it was replaced.
    pub(super) fn record_response(&mut self, is_error: bool) {
        self.unanswered = usize::from(is_error && self.has_asked_leader);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the ports contacted, in order. Port 1 leads, and the bootstrap servers are the
    /// voters.
    fn contacted_ports(answering: &[u16], count: usize) -> Vec<u16> {
        let server = |id: Option<i32>, port: u16| (id, ("host".to_owned(), port));
        let servers = || {
            (1..=3)
                .map(|port| server(Some(port.into()), port))
                .chain((1..=3).map(|port| server(None, port)))
        };
        let mut search = LeaderDiscovery::default();
        let ask = |_| {
            let ((_, (_, port)), is_leader) = search
                .next(Some(server(Some(1), 1)), servers())
                .expect("a server");
            if answering.contains(&port) {
                search.record_response(!is_leader)
            } else {
                search.unanswered()
            }
            port
        };
        (0..count).map(ask).collect()
    }

    #[test]
    fn a_silent_leader_is_asked_again_only_after_the_others() {
        assert_eq!(contacted_ports(&[1, 2, 3], 3), [1, 1, 1]);
        assert_eq!(contacted_ports(&[2, 3], 6), [1, 3, 1, 2, 1, 3]);
        assert_eq!(contacted_ports(&[2], 6), [1, 3, 2, 1, 3, 2]);
        assert_eq!(contacted_ports(&[], 7), [1, 3, 2, 1, 3, 2, 1]);
    }
}
