//! Socket system calls. Each simulated socket has an unused real one, to occupy a descriptor.

use std::net::SocketAddrV4;
use std::os::unix::fs::FileExt;

use anyhow::{Context, Result, bail};
use nix::libc;

use super::{Outcome, PASS_THROUGH, Syscall, return_errno, return_value};
use crate::kernel::Event;
use crate::kernel::network::SocketId;
use crate::kernel::process::Descriptor;

impl Syscall<'_> {
    fn socket_id(&self) -> Result<SocketId> {
        match self.descriptor(self.arguments[0]) {
            Descriptor::Socket(socket) => Ok(socket),
            other => bail!("{other:?} is not a socket"),
        }
    }

    fn register_socket(&mut self, number: i32, socket: SocketId) {
        self.process
            .descriptors
            .insert(number, Descriptor::Socket(socket));
        self.socket_owners.insert(socket, self.id);
    }

    fn read_address(&self) -> Result<SocketAddrV4> {
        let [_, _, high, low, ip @ ..] = self.tracee.read::<8>(self.arguments[1])?;
        Ok(SocketAddrV4::new(
            ip.into(),
            u16::from_be_bytes([high, low]),
        ))
    }

    fn write_address(&self, address: SocketAddrV4) -> Result<()> {
        let bytes = [
            &(libc::AF_INET as u16).to_le_bytes()[..],
            &address.port().to_be_bytes(),
            &address.ip().octets(),
            &[0; 8],
        ]
        .concat();
        self.tracee.write(self.arguments[1], &bytes)?;
        self.tracee
            .write(self.arguments[2], &(bytes.len() as u32).to_le_bytes())
    }

    pub(super) fn socket(&mut self) -> Result<Outcome> {
        if self.arguments[0] as i32 != libc::AF_INET
            || self.arguments[1] as i32 & 0xf != libc::SOCK_STREAM
        {
            return return_errno(libc::EAFNOSUPPORT);
        }
        let number = self.tracee.run_syscall()? as i32;
        if number >= 0 {
            let socket = self.network.open(self.process.host);
            self.register_socket(number, socket);
        }
        PASS_THROUGH
    }

    pub(super) fn socket_pair(&mut self) -> Result<Outcome> {
        if self.tracee.run_syscall()? == 0 {
            for (socket, address) in self
                .network
                .open_pair(self.process.host)
                .into_iter()
                .zip([self.arguments[3], self.arguments[3] + 4])
            {
                self.register_socket(i32::from_le_bytes(self.tracee.read(address)?), socket);
            }
        }
        PASS_THROUGH
    }

    pub(super) fn bind(&mut self) -> Result<Outcome> {
        let socket = self.socket_id()?;
        let address = self.read_address()?;
        self.network
            .bind(socket, address)
            .map_or_else(return_errno, |()| return_value(0))
    }

    pub(super) fn listen(&mut self) -> Result<Outcome> {
        let socket = self.socket_id()?;
        self.network.listen(socket);
        return_value(0)
    }

    pub(super) fn connect(&mut self) -> Result<Outcome> {
        let socket = self.socket_id()?;
        let address = self.read_address()?;
        self.network.connect(socket, address, self.now_ns);
        return_errno(libc::EINPROGRESS)
    }

    pub(super) fn accept(&mut self) -> Result<Outcome> {
        let listener = self.socket_id()?;
        let Some(&socket) = self.network.sockets[listener].backlog.front() else {
            return return_errno(libc::EAGAIN);
        };

        // Create an unused real socket, to occupy the new descriptor.
        let socket_arguments = [
            libc::AF_INET as u64,
            libc::SOCK_STREAM as u64 | self.arguments[3],
            0,
        ];
        let number = self.tracee.run_substitute_syscall(
            &self.registers,
            libc::SYS_socket,
            socket_arguments,
        )?;

        if number >= 0 {
            self.network.sockets[listener].backlog.pop_front();
            self.register_socket(number as i32, socket);
            self.write_address(
                self.network.sockets[socket]
                    .remote
                    .context("an accepted socket has a peer")?,
            )?;
        }

        self.tracee.answer(&self.registers, number)?;
        PASS_THROUGH
    }

    pub(super) fn socket_name(&self, of_peer: bool) -> Result<Outcome> {
        let socket = &self.network.sockets[self.socket_id()?];
        match if of_peer {
            socket.remote.filter(|_| socket.is_connected())
        } else {
            Some(socket.local)
        } {
            Some(address) => self.write_address(address).and(return_value(0)),
            None => return_errno(libc::ENOTCONN),
        }
    }

    pub(super) fn socket_option(&mut self) -> Result<Outcome> {
        if (self.arguments[1] as i32, self.arguments[2] as i32)
            != (libc::SOL_SOCKET, libc::SO_ERROR)
        {
            return PASS_THROUGH;
        }
        let socket = self.socket_id()?;
        self.tracee.write(
            self.arguments[3],
            &std::mem::take(&mut self.network.sockets[socket].error).to_le_bytes(),
        )?;
        return_value(0)
    }

    pub(super) fn shut_down(&mut self) -> Result<Outcome> {
        let socket = self.socket_id()?;
        self.network.shut_down(socket, self.now_ns);
        return_value(0)
    }

    /// Handles a read from a socket. With `only_peeks`, the bytes stay in its buffer.
    pub(super) fn receive(&mut self, only_peeks: bool) -> Result<Outcome> {
        let id = self.socket_id()?;
        let socket = &mut self.network.sockets[id];
        if socket.received.is_empty() {
            return match std::mem::take(&mut socket.error) {
                0 if socket.has_ended() => return_value(0),
                0 => return_errno(libc::EAGAIN),
                error => return_errno(error),
            };
        }
        let len = socket.received.len().min(self.arguments[2] as usize);
        self.tracee
            .write(self.arguments[1], &socket.received.make_contiguous()[..len])?;
        if !only_peeks {
            socket.received.drain(..len);
        }
        return_value(len)
    }

    pub(super) fn send(&mut self, id: SocketId, bytes: Vec<u8>) -> Result<Outcome> {
        let socket = &self.network.sockets[id];
        let Some(peer) = socket.peer.filter(|_| socket.is_connected()) else {
            return return_errno(libc::EPIPE);
        };
        if socket.remote.is_some() {
            // A connection is identified by its client's socket.
            let connection = if socket.is_server { peer } else { id };
            let is_server = socket.is_server;
            self.events.push_back(Event::Sent {
                process: self.id,
                connection,
                is_server,
                bytes: bytes.clone(),
            });
        }
        let len = bytes.len();
        self.network.send(id, bytes, self.now_ns);
        return_value(len)
    }

    pub(super) fn send_file(&mut self) -> Result<Outcome> {
        let [_, file, position_address, len, ..] = self.arguments;
        let Descriptor::Stored(disk, inode, _) = self.descriptor(file) else {
            return return_errno(libc::EINVAL);
        };
        let position = u64::from_le_bytes(self.tracee.read(position_address)?);
        if let Some(outcome) = self.read_obstacle(disk, inode, position..position + len) {
            return outcome;
        }
        let mut bytes = vec![0; len as usize];
        let read = self.disks[disk]
            .real_file(inode)?
            .read_at(&mut bytes, position)?;
        bytes.truncate(read);
        self.tracee
            .write(position_address, &(position + read as u64).to_le_bytes())?;
        self.send(self.socket_id()?, bytes)
    }
}
