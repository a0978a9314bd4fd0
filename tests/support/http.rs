//! A minimal HTTP client for the services' REST APIs.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::wait::TIMEOUT;

/// Sends a plain HTTP request. `headers` are full lines, such as `Accept: */*`, and override
/// default headers with the same name. Returns `None` if there is no response.
pub fn http(
    url: &str,
    method: &str,
    path: &str,
    headers: &[&str],
    body: Option<&Value>,
) -> Option<(u16, Value)> {
    let address = url.split_once("://")?.1;
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    let body = body.map(Value::to_string).unwrap_or_default();
    let usual = format!(
        "Host: {address}\nConnection: close\nContent-Type: application/json\nContent-Length: {}",
        body.len()
    );
    let is_replaced = |line: &str| {
        headers
            .iter()
            .any(|own| own.split(':').next() == line.split(':').next())
    };
    let headers: Vec<&str> = usual
        .lines()
        .filter(|line| !is_replaced(line))
        .chain(headers.iter().copied())
        .collect();

    stream
        .write_all(
            format!(
                "{method} {path} HTTP/1.1\r\n{}\r\n\r\n{body}",
                headers.join("\r\n")
            )
            .as_bytes(),
        )
        .ok()?;

    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some((
        head.split(' ').nth(1)?.parse().ok()?,
        serde_json::from_str(body).unwrap_or_else(|_| json!(body)),
    ))
}
