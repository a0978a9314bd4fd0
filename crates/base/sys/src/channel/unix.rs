//! The child starts with a socket as stdin, and receives its parent's real stdin over it.

use std::io::{self, IoSlice, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::Command;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags,
};
use tokio::io::{ReadHalf, WriteHalf};
use tokio::process::Child;

pub type Reader = ReadHalf<tokio::net::UnixStream>;
pub type Writer = WriteHalf<tokio::net::UnixStream>;

/// Starts a child that calls [`Parent::connect`]. Dropping the child kills it.
pub fn spawn(mut command: Command) -> io::Result<(Child, Reader, Writer)> {
    let (own, theirs) = UnixStream::pair()?;

    let input = io::stdin();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let passed = [input.as_fd()];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&passed));
    rustix::net::sendmsg(
        &own,
        &[IoSlice::new(b"\n")],
        &mut control,
        SendFlags::empty(),
    )?;

    let (reader, writer) = split(own)?;
    command.stdin(OwnedFd::from(theirs));
    let child = tokio::process::Command::from(command)
        .kill_on_drop(true)
        .spawn()?;
    Ok((child, reader, writer))
}

fn split(socket: UnixStream) -> io::Result<(Reader, Writer)> {
    socket.set_nonblocking(true)?;
    // With `into_split`, dropping the writer would shut the socket down for `Parent::send` too.
    Ok(tokio::io::split(tokio::net::UnixStream::from_std(socket)?))
}

/// The child's end of the connection.
pub struct Parent(UnixStream);

impl Parent {
    /// Fails unless [`spawn`] has started this process. Call it once, on the main thread.
    pub fn connect() -> io::Result<Parent> {
        let socket = io::stdin().as_fd().try_clone_to_owned()?;
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        rustix::net::recvmsg(
            &socket,
            &mut [IoSliceMut::new(&mut [0])],
            &mut control,
            RecvFlags::DONTWAIT,
        )?;
        let Some(RecvAncillaryMessage::ScmRights(mut passed)) = control.drain().next() else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        rustix::stdio::dup2_stdin(passed.next().ok_or(io::ErrorKind::InvalidData)?)?;

        #[cfg(target_os = "linux")]
        {
            use rustix::process::{Signal, set_parent_process_death_signal};

            // A child that was started as `/proc/self/exe` would be listed as `exe`.
            let _ = rustix::thread::set_name(c"ottla");
            let _ = set_parent_process_death_signal(Some(Signal::KILL));
        }
        #[cfg(not(target_os = "linux"))]
        let _ = exit_with_parent();

        Ok(Parent(socket.into()))
    }

    /// Writes at once, without a runtime.
    pub fn send(&self, bytes: &[u8]) -> io::Result<()> {
        (&self.0).write_all(bytes)
    }

    /// Returns both directions for use on the current runtime.
    pub fn split(&self) -> io::Result<(Reader, Writer)> {
        split(self.0.try_clone()?)
    }
}

/// Emulates Linux's parent-death signal. It has a thread of its own, because a runtime that is
/// stuck does not notice that the socket has closed.
#[cfg(any(test, not(target_os = "linux")))]
fn exit_with_parent() -> io::Result<()> {
    use rustix::process::getppid;

    let parent = getppid();
    let watch = move || {
        while getppid() == parent {
            std::thread::sleep(std::time::Duration::from_millis(500));
        }
        crate::process::kill(std::process::id())
    };
    std::thread::Builder::new()
        .name("parent".to_owned())
        .spawn(watch)
        .map(drop)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, Read};
    use std::process::Stdio;
    use std::time::Duration;

    use super::*;

    const IN_CHILD: &str = "OTTLA_TEST_IS_ORPHAN";

    #[test]
    fn a_process_ends_with_its_parent_without_a_signal_from_the_kernel() {
        if std::env::var_os(IN_CHILD).is_some() {
            exit_with_parent().unwrap();
            writeln!(io::stdout(), "watching").unwrap();
            std::thread::sleep(Duration::from_secs(60));
            return writeln!(io::stdout(), "survived").unwrap();
        }

        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", r#""$0" --exact "$1" & wait"#])
            .arg(std::env::current_exe().unwrap())
            .arg(std::thread::current().name().unwrap());

        let mut parent = shell
            .env(IN_CHILD, "1")
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut output = io::BufReader::new(parent.stdout.take().unwrap());
        let is_watching = output
            .by_ref()
            .lines()
            .any(|line| line.unwrap().ends_with("watching"));
        parent.kill().unwrap();
        parent.wait().unwrap();
        assert_eq!(
            (is_watching, io::read_to_string(output).unwrap().as_str()),
            (true, "")
        );
    }
}
