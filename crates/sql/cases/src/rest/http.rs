//! A blocking HTTP client for the test servers. Uses HTTP/1.0 (no chunking), so a push query's
//! first rows can be read while it is still running.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use crate::json::Json;

const MAX_RESPONSE_BYTES: usize = 64 << 20;

#[derive(Clone, Copy)]
pub(super) struct Http<'a> {
    pub(super) address: &'a str,
    pub(super) deadline: Instant,
}

pub(super) struct Response {
    pub(super) status: u16,
    stream: TcpStream,
    deadline: Instant,
    received: Vec<u8>,
}

impl Http<'_> {
    pub(super) fn send(
        self,
        method: &str,
        path: &str,
        accept: &str,
        body: &str,
    ) -> Result<Response, String> {
        let address = self.address;
        let length = body.len();
        let head = format!(
            "{method} {path} HTTP/1.0\r\nHost: {address}\r\nAccept: {accept}\r\nContent-Type: \
             application/json\r\n"
        );
        let request = format!("{head}Content-Length: {length}\r\n\r\n{body}");
        let sent = TcpStream::connect(address)
            .and_then(|mut stream| stream.write_all(request.as_bytes()).map(|()| stream));
        let stream = sent.map_err(|error| format!("cannot send {method} {path}: {error}"))?;
        let mut response = Response {
            status: 0,
            stream,
            deadline: self.deadline,
            received: Vec::new(),
        };

        let end = loop {
            match response
                .received
                .windows(4)
                .position(|bytes| bytes == b"\r\n\r\n")
            {
                Some(end) => break end + 4,
                None if response.receive()? => {}
                None => return Err(format!("{method} {path} got no response")),
            }
        };

        let head: Vec<u8> = response.received.drain(..end).collect();
        let status = String::from_utf8_lossy(&head)
            .split(' ')
            .nth(1)
            .and_then(|status| status.parse().ok());
        response.status =
            status.ok_or_else(|| format!("the response to {method} {path} is not HTTP"))?;
        Ok(response)
    }
}

impl Response {
    /// Blocks until the first element of the JSON array response starts to arrive.
    pub(super) fn wait_for_entry(&mut self) -> Result<(), String> {
        while !self.received.contains(&b'{') && self.receive()? {}
        Ok(())
    }

    pub(super) fn json(mut self) -> Result<(u16, Json), String> {
        while self.receive()? {}
        let json = crate::json::parse(&String::from_utf8_lossy(&self.received));
        Ok((
            self.status,
            json.map_err(|reason| {
                format!(
                    "a response {} is not JSON ({reason}): {}",
                    self.status,
                    self.excerpt()
                )
            })?,
        ))
    }

    /// Reads more of the response. Returns false at EOF.
    fn receive(&mut self) -> Result<bool, String> {
        let mut buffer = [0; 8192];
        let left = Some(self.deadline.saturating_duration_since(Instant::now()))
            .filter(|left| !left.is_zero());
        // An oversized response is reported like a timeout, as one that has not ended.
        let left = left
            .filter(|_| self.received.len() < MAX_RESPONSE_BYTES)
            .ok_or(ErrorKind::TimedOut.into());

        match left
            .and_then(|left| self.stream.set_read_timeout(Some(left)))
            .and_then(|()| self.stream.read(&mut buffer))
        {
            Ok(count) => {
                self.received.extend_from_slice(&buffer[..count]);
                Ok(count > 0)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(true),
            Err(error) if matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock) => {
                Err(format!(
                    "a response has not ended; so far it is {}",
                    self.excerpt()
                ))
            }
            Err(error) => Err(format!(
                "a response broke off ({error}) after {}",
                self.excerpt()
            )),
        }
    }

    fn excerpt(&self) -> String {
        String::from_utf8_lossy(&self.received[..self.received.len().min(1_000)]).into_owned()
    }
}
