//! Tests of Schema Registry serializers in a topology, using a mock registry.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use ottla_serdes_core::{Deserializer, RegistryClient, Schema, Serializer};
use ottla_streams_core::RawRecord;

use super::*;

/// A mock registry that assigns id 1 to every schema, and simulates an outage for id 2.
fn answer(connection: std::net::TcpStream) -> std::io::Result<()> {
    let mut request = BufReader::new(&connection);
    let head: Vec<_> = request
        .by_ref()
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty())
        .collect();
    let length = head.iter().find_map(|line| {
        line.to_lowercase()
            .strip_prefix("content-length: ")?
            .parse()
            .ok()
    });
    request.read_exact(&mut vec![0; length.unwrap_or(0)])?;

    let status = if head.first().is_some_and(|line| line.contains("/ids/2")) {
        503
    } else {
        200
    };
    let body = r#"{"id":1,"schema":"\"long\""}"#;
    write!(
        &connection,
        "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

#[test]
fn avro_passes_through_a_store_and_an_outage_skips_nothing() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        listener
            .incoming()
            .for_each(|connection| drop(connection.and_then(answer)))
    });
    let registry =
        RegistryClient::from_properties([("schema.registry.url", &*url), ("max.retries", "0")])
            .unwrap();
    let schema = Schema::avro("\"long\"").unwrap();
    let avro = Format::registry(
        Serializer::avro(&registry, &schema).unwrap(),
        Deserializer::avro(&registry, &schema).unwrap(),
    );
    let input = IN.value_format(avro);

    let test = TestDriver::new(|app| {
        app.stream(input.clone())
            .group_by_key()
            .reduce("sums", |sum, value| *sum += value)
            .to(OUT)
    });
    let mut test = test.on_error(Stage::Deserialization, |_| Response::Resume);
    test.send(input.clone(), "k", 2);
    test.send(input, "k", 3);
    assert_eq!(rows(&mut test, OUT), "k=2 k=5");
    assert_eq!(
        test.records("test-sums-changelog")[1].value.as_deref(),
        Some(&[0, 0, 0, 0, 1, 10][..])
    );
    let unknown = RawRecord::new(Some("k".into()), Some(vec![0, 0, 0, 0, 2, 10].into()), 0);
    assert!(matches!(
        test.pipe("in", unknown),
        Err(StreamsError::Unavailable(_))
    ));
}
