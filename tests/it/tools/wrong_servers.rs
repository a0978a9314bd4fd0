//! Tests the tools' errors when the bootstrap address has no server or a non-Kafka server.

use test_support::call::call;
use test_support::ports::free_address;
use tokio::net::TcpListener;

use crate::client::fake_broker::non_kafka_server;

async fn listing(server: &str) -> String {
    let line = format!("kafka-topics --list --bootstrap-server {server}");
    let transcript = call(&line).transcript().await;
    transcript
        .strip_prefix(&format!("$ {line}\n"))
        .expect("the line")
        .to_owned()
}

#[tokio::test]
async fn an_http_server_is_recognised() {
    let address = non_kafka_server(b"HTTP/1.1 400 Bad Request\r\n\r\n", false).await;
    assert_eq!(
        listing(&address.to_string()).await,
        format!(
            "! kafka-topics: could not connect to {address}: answers HTTP, not Kafka\nexit code 1\n"
        )
    );
}

#[tokio::test]
async fn a_tls_server_is_recognised() {
    let address = non_kafka_server(b"\x15\x03\x03\x00\x02\x02\x46", false).await;
    assert_eq!(
        listing(&address.to_string()).await,
        format!(
            "! kafka-topics: could not connect to {address}: this port speaks TLS: set \
             security.protocol=SSL or SASL_SSL\nexit code 1\n"
        )
    );
}

#[tokio::test]
async fn a_closed_port_is_named_with_every_other_address() {
    let free = free_address();
    assert_eq!(
        listing(&format!("{free},127.0.0.1:1 --timeout 1000")).await,
        format!(
            "! kafka-topics: could not connect to {free}: connection refused; 127.0.0.1:1: \
             connection refused; is a broker running there?\n\
             exit code 1\n"
        )
    );
}

#[tokio::test]
async fn the_timeout_of_a_call_limits_its_first_connection() {
    let silent = TcpListener::bind(("127.0.0.1", 0))
        .await
        .expect("a free port");
    let address = silent.local_addr().expect("bound");
    let said = listing(&format!("{address} --timeout 300")).await;
    let (before, after) = said.split_once(" no answer within ").expect("the cause");
    assert_eq!(
        before,
        format!("! kafka-topics: could not connect to {address}:")
    );
    // The error reports the timeout that remained when the connection was attempted.
    let (ms, rest) = after.split_once(" ms").expect("a time");
    assert!(ms.parse::<u64>().expect("a number") <= 300, "{said}");
    assert_eq!(rest, "; check the address and the firewall\nexit code 1\n");
}

#[tokio::test]
async fn addresses_are_hosts_and_ports() {
    assert_eq!(
        listing("localhost").await,
        "! kafka-topics: Invalid url in bootstrap.servers: localhost; expected a comma-separated \
         list of HOST:PORT, such as localhost:9092\nexit code 1\n"
    );
}
