//! Blocking system calls: futexes, sleeps and `epoll`.

use anyhow::{Result, bail};
use nix::libc;

use super::{Outcome, Syscall, return_errno, return_value};
use crate::kernel::process::{Descriptor, NextAction, WaitCondition};
use crate::kernel::{MILLISECOND, SECOND, WALL_OFFSET_NS};

impl Syscall<'_> {
    /// Reads a deadline from an optional `timespec` pointer.
    fn deadline_ns(&self, address: u64, is_absolute: bool) -> Result<u64> {
        if address == 0 {
            return Ok(u64::MAX);
        }
        let (seconds, nanoseconds) = self.tracee.read_pair(address)?;
        Ok(seconds
            .saturating_mul(SECOND)
            .saturating_add(nanoseconds)
            .saturating_add(if is_absolute { 0 } else { self.now_ns }))
    }

    pub(super) fn futex(&mut self) -> Result<Outcome> {
        let [address, operation, value, timeout, ..] = self.arguments;
        let value = value as u32;
        match operation as i32 & !libc::FUTEX_PRIVATE_FLAG & !libc::FUTEX_CLOCK_REALTIME {
            command @ (libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET) => {
                if u32::from_le_bytes(self.tracee.read(address)?) != value {
                    return return_errno(libc::EAGAIN);
                }

                // A wall-clock deadline is converted to simulated time. Only `FUTEX_WAIT_BITSET`
                // has an absolute timeout.
                let wall_offset_ns = if operation as i32 & libc::FUTEX_CLOCK_REALTIME == 0 {
                    0
                } else {
                    WALL_OFFSET_NS
                };
                let until_ns = self
                    .deadline_ns(timeout, command == libc::FUTEX_WAIT_BITSET)?
                    .saturating_sub(wall_offset_ns);
                Ok(Outcome::After(
                    WaitCondition::Futex { address, value },
                    until_ns,
                    NextAction::Return(-i64::from(libc::ETIMEDOUT)),
                ))
            }
            libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => return_value(self.process.wake(
                value as usize,
                |wait| matches!(wait, WaitCondition::Futex { address: at, .. } if at == address),
            )),
            other => bail!("the simulator does not know the futex operation {other}"),
        }
    }

    pub(super) fn sleep(&self, duration: u64, is_absolute: bool) -> Result<Outcome> {
        Ok(Outcome::After(
            WaitCondition::Time,
            self.deadline_ns(duration, is_absolute)?,
            NextAction::Return(0),
        ))
    }

    pub(super) fn read_clock(&self) -> Result<Outcome> {
        let now_ns = self.now_ns
            + if self.arguments[0] as i32 == libc::CLOCK_REALTIME {
                WALL_OFFSET_NS
            } else {
                0
            };
        self.tracee.write(
            self.arguments[1],
            [now_ns / SECOND, now_ns % SECOND]
                .map(u64::to_le_bytes)
                .as_flattened(),
        )?;
        return_value(0)
    }

    pub(super) fn random_bytes(&mut self) -> Result<Outcome> {
        let mut bytes = vec![0; self.arguments[1] as usize];
        self.random.fill(&mut bytes);
        self.tracee.write(self.arguments[0], &bytes)?;
        return_value(bytes.len())
    }

    fn poller(&self) -> Result<usize> {
        match self.descriptor(self.arguments[0]) {
            Descriptor::Poller(poller) => Ok(poller),
            other => bail!("{other:?} is not an epoll instance"),
        }
    }

    /// Handles `epoll_ctl`: adds, changes or removes the registration of a descriptor.
    pub(super) fn watch(&mut self) -> Result<Outcome> {
        let [_, operation, number, event, ..] = self.arguments;
        let index = self.poller()?;
        let source = self.descriptor(number);
        let poller = &mut self.process.pollers[index];
        poller.tokens.retain(|(watched, _)| *watched != source);
        poller.edges.retain(|edge| *edge != source);
        if operation as i32 != libc::EPOLL_CTL_DEL {
            // In `struct epoll_event`, the token follows four bytes of flags.
            poller.tokens.push((
                source.clone(),
                u64::from_le_bytes(self.tracee.read(event + 4)?),
            ));
            let is_ready = match source {
                Descriptor::Socket(socket) => self.network.sockets[socket].readiness() != 0,
                _ => false,
            };
            if is_ready {
                self.process.signal_edge(&source);
            }
        }
        return_value(0)
    }

    pub(super) fn wait_for_events(&mut self) -> Result<Outcome> {
        let poller = self.poller()?;
        let timeout_ms = self.arguments[3] as i32;
        if timeout_ms == 0 || !self.process.pollers[poller].edges.is_empty() {
            return self.take_events();
        }
        let until_ns =
            u64::try_from(timeout_ms).map_or(u64::MAX, |ms| self.now_ns + ms * MILLISECOND);
        Ok(Outcome::After(
            WaitCondition::Poller(poller),
            until_ns,
            NextAction::TakeEvents,
        ))
    }

    /// Writes the pending events to the buffer of `epoll_wait`, and returns their count.
    pub(super) fn take_events(&mut self) -> Result<Outcome> {
        const EVENT_BYTES: usize = 12;

        let index = self.poller()?;
        let poller = &mut self.process.pollers[index];
        let count = poller.edges.len().min(self.arguments[2] as usize);
        let mut events = Vec::new();
        for source in poller.edges.drain(..count) {
            let readiness = match source {
                Descriptor::Socket(socket) => self.network.sockets[socket].readiness(),
                _ => libc::EPOLLIN as u32,
            };
            if let Some((_, token)) = poller
                .tokens
                .iter()
                .find(|(watched, _)| *watched == source)
                .filter(|_| readiness != 0)
            {
                events.extend(readiness.to_le_bytes());
                events.extend(token.to_le_bytes());
            }
        }

        if !events.is_empty() {
            self.tracee.write(self.arguments[1], &events)?;
        }

        return_value(events.len() / EVENT_BYTES)
    }
}
