//! Picks a fetch target while the leader is down. Source: `maybeSendFetchToBestNode`.
//!
//! After one failure the node asks the other servers, which may know a new leader, until one of them
//! answers or all have failed. Only then does it try the leader again, because a silent leader costs
//! seconds each time, and a broker must find the next one before its session ends.

use crate::quorum::messages::Address;

/// A node that can be asked, and its ID if it is a voter.
pub(super) type FetchTarget = (Option<i32>, Address);

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct LeaderDiscovery {
    /// The round-robin counter for servers other than the leader.
    turn: usize,
    /// How many fetches in a row got no answer; 0 if the leader is to be asked.
    unanswered: usize,
    has_asked_leader: bool,
}

impl LeaderDiscovery {
    /// Returns the search for another leader or epoch, which goes on with the next server.
    pub(super) fn restart_search(self) -> LeaderDiscovery {
        LeaderDiscovery { turn: self.turn, ..LeaderDiscovery::default() }
    }

    /// Returns the server to ask now, and whether it is `leader`.
    pub(super) fn next(&mut self, leader: Option<FetchTarget>, servers: impl Iterator<Item = FetchTarget>) -> Option<(FetchTarget, bool)> {
        self.has_asked_leader = leader.is_some();
        if self.unanswered == 0 && self.has_asked_leader {
            return leader.map(|leader| (leader, true));
        }
        let is_same = |a: &FetchTarget, b: &FetchTarget| a.1 == b.1 || a.0.is_some() && a.0 == b.0;
        let mut others: Vec<FetchTarget> = Vec::new();
        for server in servers {
            if !leader.iter().chain(&others).any(|known| is_same(known, &server)) {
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

    /// Notes that the server which was asked last has not answered.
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

    /// Returns the ports that are asked one after the other. Port 1 is the leader's, and the
    /// bootstrap servers are the three voters again.
    fn contacted_ports(answering: &[u16], count: usize) -> Vec<u16> {
        let server = |id: Option<i32>, port: u16| (id, ("host".to_owned(), port));
        let servers = || (1..=3).map(|port| server(Some(port.into()), port)).chain((1..=3).map(|port| server(None, port)));
        let mut search = LeaderDiscovery::default();
        let ask = |_| {
            let ((_, (_, port)), is_leader) = search.next(Some(server(Some(1), 1)), servers()).expect("a server");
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
