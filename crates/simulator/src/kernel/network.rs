//! Simulated TCP between hosts. No real sockets carry data.
//!
//! Connections are ordered and lossless. A cut link delays segments until it is restored, and a
//! stalled connection delays them for a set time, possibly forever. A powered-off host does not
//! respond, and resets its old connections after rebooting. Buffers are unbounded.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};

use nix::libc;
use ottla_wire::common::random::Random;

/// A simulated host, identified by the last octet of its IP address.
pub(crate) type Host = u8;
pub(crate) type SocketId = usize;

pub(crate) fn address_of(host: Host) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, host)
}

enum Segment {
    Connect(SocketAddrV4),
    Accepted,
    Data(Vec<u8>),
    End,
    Reset,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    New,
    Listening,
    Connecting,
    Connected,
    Failed,
    Closed,
}

pub(super) struct Socket {
    host: Host,
    state: State,
    pub(super) local: SocketAddrV4,
    pub(super) remote: Option<SocketAddrV4>,
    pub(super) peer: Option<SocketId>,
    /// Whether this is the server side of a connection.
    pub(super) is_server: bool,
    pub(super) error: i32,
    pub(super) backlog: VecDeque<SocketId>,
    pub(super) received: VecDeque<u8>,
    has_end: bool,
    under_way: VecDeque<(u64, Segment)>,
    stalled_until_ns: u64,
}

impl Socket {
    pub(super) fn is_connected(&self) -> bool {
        self.state == State::Connected
    }

    /// Returns whether the socket can receive no more data.
    pub(super) fn has_ended(&self) -> bool {
        self.has_end || self.state == State::Failed
    }

    /// Returns the socket's current `epoll` readiness flags.
    pub(super) fn readiness(&self) -> u32 {
        let only_if = |holds: bool, events: i32| if holds { events as u32 } else { 0 };
        only_if(
            !self.received.is_empty() || !self.backlog.is_empty(),
            libc::EPOLLIN,
        ) | only_if(self.is_connected(), libc::EPOLLOUT)
            | only_if(self.has_ended(), libc::EPOLLIN | libc::EPOLLRDHUP)
            | only_if(self.state == State::Failed, libc::EPOLLOUT | libc::EPOLLHUP)
            | only_if(self.error != 0, libc::EPOLLERR)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Connection {
    pub(crate) client: SocketId,
    pub(crate) server: SocketId,
    pub(crate) from: Host,
    pub(crate) to: Host,
    pub(crate) port: u16,
}

pub(crate) struct Network {
    pub(super) sockets: Vec<Socket>,
    listeners: BTreeMap<SocketAddrV4, SocketId>,
    /// The sockets with TCP segments in flight.
    sending: BTreeSet<SocketId>,
    /// The sockets that may have become ready.
    pub(super) changed: Vec<SocketId>,
    /// The (source, destination) host pairs whose traffic is blocked.
    pub(crate) cut: BTreeSet<(Host, Host)>,
    /// A firewall refuses new connections from the first host to the second.
    pub(crate) rejecting: BTreeSet<(Host, Host)>,
    pub(super) powerless: BTreeSet<Host>,
    /// The host of the server that runs inside the simulator (the object store).
    served_host: Option<Host>,
    /// The sockets whose outgoing data was ever delayed.
    stalled: BTreeSet<SocketId>,
    pub(crate) max_latency_ns: u64,
    random: Random,
}

impl Network {
    pub(super) fn new(random: Random) -> Network {
        let (sockets, listeners, sending, changed, cut, rejecting, powerless) = Default::default();
        Network {
            sockets,
            listeners,
            sending,
            changed,
            cut,
            rejecting,
            powerless,
            served_host: None,
            stalled: BTreeSet::new(),
            max_latency_ns: 1_000_000,
            random,
        }
    }

    /// Creates an unconnected socket with an ephemeral port.
    pub(super) fn open(&mut self, host: Host) -> SocketId {
        let local = SocketAddrV4::new(
            address_of(host),
            32768 + (self.sockets.len() % 28000) as u16,
        );

        let (
            remote,
            peer,
            is_server,
            error,
            backlog,
            received,
            has_end,
            under_way,
            stalled_until_ns,
        ) = Default::default();

        let state = State::New;
        let socket = Socket {
            host,
            state,
            local,
            remote,
            peer,
            is_server,
            error,
            backlog,
            received,
            has_end,
            under_way,
            stalled_until_ns,
        };
        self.sockets.push(socket);
        self.sockets.len() - 1
    }

    /// Creates a connected pair of local sockets, like `socketpair`.
    pub(super) fn open_pair(&mut self, host: Host) -> [SocketId; 2] {
        let pair = [self.open(host), self.open(host)];
        for (own, other) in [(pair[0], pair[1]), (pair[1], pair[0])] {
            self.sockets[own].state = State::Connected;
            self.sockets[own].peer = Some(other);
        }
        pair
    }

    pub(super) fn bind(&mut self, id: SocketId, address: SocketAddrV4) -> Result<(), i32> {
        let socket = &mut self.sockets[id];
        let local = SocketAddrV4::new(
            *socket.local.ip(),
            if address.port() == 0 {
                socket.local.port()
            } else {
                address.port()
            },
        );
        if !address.ip().is_unspecified() && address.ip() != local.ip() {
            return Err(libc::EADDRNOTAVAIL);
        }
        if self.listeners.contains_key(&local) {
            return Err(libc::EADDRINUSE);
        }
        socket.local = local;
        Ok(())
    }

    pub(super) fn listen(&mut self, id: SocketId) {
        self.sockets[id].state = State::Listening;
        self.listeners.insert(self.sockets[id].local, id);
    }

    pub(super) fn connect(&mut self, id: SocketId, to: SocketAddrV4, now_ns: u64) {
        self.sockets[id].state = State::Connecting;
        self.sockets[id].remote = Some(to);
        self.transmit(id, Segment::Connect(to), now_ns);
    }

    pub(super) fn send(&mut self, id: SocketId, mut bytes: Vec<u8>, now_ns: u64) {
        if bytes.len() > 1 && self.random.one_in(32) {
            let rest = bytes.split_off(1 + self.random.below(bytes.len() as u64 - 1) as usize);
            self.transmit(
                id,
                Segment::Data(std::mem::replace(&mut bytes, rest)),
                now_ns,
            );
        }
        self.transmit(id, Segment::Data(bytes), now_ns);
    }

    pub(super) fn shut_down(&mut self, id: SocketId, now_ns: u64) {
        if self.sockets[id].is_connected() {
            self.transmit(id, Segment::End, now_ns);
        }
    }

    pub(super) fn close(&mut self, id: SocketId, now_ns: u64) {
        let socket = &mut self.sockets[id];
        let has_unread = !std::mem::take(&mut socket.received).is_empty();
        match std::mem::replace(&mut socket.state, State::Closed) {
            State::Listening => {
                self.listeners.remove(&socket.local);
                std::mem::take(&mut socket.backlog)
                    .into_iter()
                    .for_each(|waiting| self.close(waiting, now_ns));
            }
            State::Connected => self.transmit(
                id,
                if has_unread {
                    Segment::Reset
                } else {
                    Segment::End
                },
                now_ns,
            ),
            State::Connecting => socket.under_way.clear(),
            State::New | State::Failed | State::Closed => {}
        }
    }

    /// Drops a host's unsent data. Its sockets must already be closed.
    pub(super) fn cut_power(&mut self, host: Host) {
        self.powerless.insert(host);
        self.sockets
            .iter_mut()
            .filter(|socket| socket.host == host)
            .for_each(|socket| socket.under_way.clear());
    }

    pub(crate) fn connections(&self) -> Vec<Connection> {
        let accepted = self
            .sockets
            .iter()
            .enumerate()
            .filter(|(_, socket)| socket.is_server && socket.is_connected());
        let connection = |(server, socket): (SocketId, &Socket)| {
            let client = socket
                .peer
                .filter(|&client| self.sockets[client].is_connected())?;
            Some(Connection {
                client,
                server,
                from: self.sockets[client].host,
                to: socket.host,
                port: socket.local.port(),
            })
        };
        accepted.filter_map(connection).collect()
    }

    /// Opens a connection from the simulator itself and sends `bytes`.
    pub(crate) fn call(
        &mut self,
        from: Host,
        to: SocketAddrV4,
        bytes: Vec<u8>,
        now_ns: u64,
    ) -> SocketId {
        let id = self.open(from);
        self.connect(id, to, now_ns);
        self.send(id, bytes, now_ns);
        id
    }

    /// Returns the bytes received on a connection of the simulator, and whether it reached EOF.
    pub(crate) fn received(&mut self, id: SocketId) -> (&[u8], bool) {
        let has_ended = self.sockets[id].has_ended();
        (self.sockets[id].received.make_contiguous(), has_ended)
    }

    /// Listens on a port for the server that runs inside the simulator.
    pub(crate) fn serve(&mut self, host: Host, port: u16) {
        let id = self.open(host);
        self.sockets[id].local.set_port(port);
        self.listen(id);
        self.served_host = Some(host);
    }

    pub(super) fn is_internal_server_socket(&self, id: SocketId) -> bool {
        self.sockets[id].is_server && Some(self.sockets[id].host) == self.served_host
    }

    pub(crate) fn remote_host(&self, id: SocketId) -> Option<Host> {
        self.sockets[id]
            .remote
            .map(|remote| remote.ip().octets()[3])
    }

    /// Drains the bytes received by the in-simulator server. Also returns whether it reached EOF.
    pub(crate) fn take_received(&mut self, id: SocketId) -> (Vec<u8>, bool) {
        (
            std::mem::take(&mut self.sockets[id].received).into(),
            self.sockets[id].has_ended(),
        )
    }

    pub(crate) fn reply(&mut self, id: SocketId, bytes: Vec<u8>, now_ns: u64) {
        if self.sockets[id].is_connected() {
            self.send(id, bytes, now_ns);
        }
    }

    pub(crate) fn hang_up(&mut self, id: SocketId, now_ns: u64) {
        self.sockets[id].received.clear();
        self.close(id, now_ns);
    }

    /// Delays a socket's outgoing data until `until_ns`.
    pub(crate) fn stall(&mut self, id: SocketId, until_ns: u64) {
        self.sockets[id].stalled_until_ns = until_ns;
        self.stalled.insert(id);
    }

    /// Resets the connections whose data is still being delayed.
    pub(crate) fn reset_stalled(&mut self, now_ns: u64) {
        for id in std::mem::take(&mut self.stalled) {
            if self.sockets[id].stalled_until_ns > now_ns {
                self.reset_sockets([id].into_iter().chain(self.sockets[id].peer));
            }
        }
    }

    /// Returns whether a fault keeps some traffic between two hosts from arriving.
    pub(crate) fn is_disturbed(&self, one: Host, other: Host, now_ns: u64) -> bool {
        let directions = [(one, other), (other, one)];
        let is_blocked = |pair| self.cut.contains(pair) || self.rejecting.contains(pair);
        let is_stalled = |&id: &SocketId| {
            let socket = &self.sockets[id];
            let pair = (socket.host, self.remote_host(id).unwrap_or(socket.host));
            // The peer of a closed socket waits until it gives up itself.
            let is_in_use = socket.is_connected()
                || socket
                    .peer
                    .is_some_and(|peer| self.sockets[peer].is_connected());
            socket.stalled_until_ns > now_ns && is_in_use && directions.contains(&pair)
        };
        directions.iter().any(is_blocked) || self.stalled.iter().any(is_stalled)
    }

    /// Resets a connection, dropping the data in flight.
    pub(crate) fn reset(&mut self, connection: Connection) {
        self.reset_sockets([connection.client, connection.server]);
    }

    fn reset_sockets(&mut self, ids: impl IntoIterator<Item = SocketId>) {
        for id in ids {
            self.sockets[id].under_way.clear();
            self.fail(id, libc::ECONNRESET);
        }
    }

    fn fail(&mut self, id: SocketId, error: i32) {
        if matches!(self.sockets[id].state, State::Connecting | State::Connected) {
            self.sockets[id].state = State::Failed;
            self.sockets[id].error = error;
            self.changed.push(id);
        }
    }

    fn transmit(&mut self, id: SocketId, segment: Segment, now_ns: u64) {
        // Rounding arrival times lets segments arrive together, which saves wake-ups.
        const STEP_NS: u64 = 100_000;
        let arrives_ns =
            (now_ns + self.random.below(self.max_latency_ns)).next_multiple_of(STEP_NS);
        self.sockets[id].under_way.push_back((arrives_ns, segment));
        self.sending.insert(id);
    }

    /// Returns the arrival time of a socket's next TCP segment, or `None` while it is blocked.
    fn socket_next_arrival_ns(&self, id: SocketId) -> Option<u64> {
        let socket = &self.sockets[id];
        let (arrives_ns, _) = socket.under_way.front()?;
        let to = self.remote_host(id).unwrap_or(socket.host);
        let passes = !self.cut.contains(&(socket.host, to))
            && !self.powerless.contains(&to)
            && socket.stalled_until_ns != u64::MAX;
        passes.then_some(socket.stalled_until_ns.max(*arrives_ns))
    }

    pub(super) fn next_arrival_ns(&self) -> Option<u64> {
        self.sending
            .iter()
            .filter_map(|&id| self.socket_next_arrival_ns(id))
            .min()
    }

    /// Delivers the TCP segments that have arrived by `now_ns`.
    pub(super) fn deliver(&mut self, now_ns: u64) {
        for id in self.sending.clone() {
            while self
                .socket_next_arrival_ns(id)
                .is_some_and(|arrives_ns| arrives_ns <= now_ns)
                && let Some((_, segment)) = self.sockets[id].under_way.pop_front()
            {
                self.on_segment_arrival(id, segment, now_ns);
            }
            if self.sockets[id].under_way.is_empty()
                || self.sockets[id].stalled_until_ns == u64::MAX
            {
                self.sending.remove(&id);
            }
        }
    }

    fn on_segment_arrival(&mut self, from: SocketId, segment: Segment, now_ns: u64) {
        if let Segment::Connect(address) = segment {
            return self.accept(from, address, now_ns);
        }
        let Some(to) = self.sockets[from].peer else {
            return;
        };
        let socket = &mut self.sockets[to];
        match (segment, socket.state) {
            (Segment::Reset, _) => self.fail(to, libc::ECONNRESET),
            (Segment::Accepted, State::Connecting) => socket.state = State::Connected,
            (Segment::Data(bytes), State::Connected) => socket.received.extend(bytes),
            (Segment::End, State::Connected) => socket.has_end = true,
            _ => self.transmit(to, Segment::Reset, now_ns),
        }
        self.changed.push(to);
    }

    /// Handles an arriving connection request: queues a new server socket at the listener, or
    /// refuses.
    fn accept(&mut self, client: SocketId, address: SocketAddrV4, now_ns: u64) {
        let from = self.sockets[client].host;
        // The last byte of an address is its host.
        let to = address.ip().octets()[3];
        let Some(&listener) = self
            .listeners
            .get(&address)
            .filter(|_| !self.rejecting.contains(&(from, to)))
        else {
            return self.fail(client, libc::ECONNREFUSED);
        };

        let server = self.open(to);
        let remote = self.sockets[client].local;
        let socket = &mut self.sockets[server];
        socket.state = State::Connected;
        socket.local = address;
        socket.remote = Some(remote);
        socket.peer = Some(client);
        socket.is_server = true;
        self.sockets[client].peer = Some(server);
        self.sockets[listener].backlog.push_back(server);
        self.changed.push(listener);
        self.transmit(server, Segment::Accepted, now_ns);
    }
}
