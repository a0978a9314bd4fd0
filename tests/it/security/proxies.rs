//! Tests of an HTTP proxy to the token issuer. By default, loopback addresses bypass a proxy.

use std::io::Write;
use std::net::{Shutdown, TcpStream};

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_security::http::is_no_proxy_host;

use super::oauth::Issuer;
use super::web::MockHttpServer;
use super::{assert_fails, run_ok};

/// Starts a proxy that requires authentication, and sends every tunnel and request to `target`.
fn proxy(target: String) -> MockHttpServer {
    MockHttpServer::serve(move |asked, mut client| {
        if asked.header("proxy-authorization")
            != format!("Basic {}", BASE64_STANDARD.encode("ann:s3cret@"))
        {
            return drop(client.write_all(b"HTTP/1.1 407 Who\r\n\r\n"));
        }

        let mut server = TcpStream::connect(&target).expect("connects");
        if asked.line.starts_with("CONNECT ") {
            client.write_all(b"HTTP/1.1 200 OK\r\nvia: test\r\n\r\n")
        } else {
            let login = asked.header("authorization");
            write!(
                server,
                "{} HTTP/1.1\r\nauthorization: {login}\r\n\r\n",
                asked.line
            )
        }
        .expect("written");

        for (from, to) in [(&client, &server), (&server, &client)] {
            let mut from = from.try_clone().expect("a socket");
            let mut to = to.try_clone().expect("a socket");
            std::thread::spawn(move || {
                (
                    std::io::copy(&mut from, &mut to),
                    to.shutdown(Shutdown::Write),
                )
            });
        }
    })
}

#[tokio::test]
async fn token_requests_go_only_through_the_proxy_that_applies() {
    let issuer = Issuer::start();
    let node = issuer.broker();
    let address = issuer.url.trim_start_matches("http://");
    // The broker's TLS listener acts as an untrusted server.
    let to_stranger = proxy(node.address("SSL").to_string());
    let proxy = proxy(address.to_owned());
    // Nothing listens there, so the port refuses connections, as a firewall would.
    let closed = test_support::ports::free_address().to_string();
    let list_at = |url: &str| {
        let properties = issuer.client("orders").replace(&issuer.url, url)
            + "\nsasl.login.retry.backoff.max.ms=0";
        node.tool("SASL_SSL", &properties, "kafka-topics --list")
    };
    let list = |at: &str| list_at(&format!("http://{at}"));
    let by_variable = |url: &str| {
        list_at(&format!("https://{closed}"))
            .variable("HTTPS_PROXY", url)
            .variable("NO_PROXY", "<-loopback>")
    };
    let requests = || {
        proxy
            .take()
            .into_iter()
            .map(|asked| asked.line)
            .collect::<Vec<_>>()
    };
    let url = format!("http://ann:s3cret%40@{}/", proxy.address);

    // This hint comes from the TLS handshake, so it proves that the tunnel was established.
    assert_fails(
        by_variable(&url.replace(&proxy.address, &to_stranger.address)),
        "ssl.* options for this URL",
    )
    .await;
    assert_fails(
        by_variable(&proxy.address),
        "through the proxy of HTTPS_PROXY: the proxy answered 407: give it a user",
    )
    .await;
    assert_eq!(requests()[0], format!("CONNECT {closed}"));
    // A direct connection would get as far as the TLS handshake with this server.
    assert_fails(
        list_at(&format!("https://{}", node.address("SSL")))
            .variable("HTTPS_PROXY", &closed)
            .variable("NO_PROXY", "<-loopback>"),
        "refused; to connect directly, add 127.0.0.1 to NO_PROXY",
    )
    .await;
    assert_fails(
        by_variable("socks5://s3cret@127.0.0.1:0"),
        "SOCKS and TLS to a proxy are not supported",
    )
    .await;
    assert_fails(
        list_at(&format!("https://{closed}")).variable("HTTPS_PROXY", &url),
        "refused",
    )
    .await;
    assert_fails(
        by_variable(&url).variable("no_proxy", "<-loopback>,127.0.0.0/8"),
        "refused",
    )
    .await;
    // Proxy variables must never cause a secret to be sent through a proxy without TLS.
    assert_fails(
        list(&closed)
            .variable("HTTP_PROXY", &url)
            .variable("HTTPS_PROXY", &url)
            .variable("NO_PROXY", "<-loopback>"),
        "refused",
    )
    .await;

    let options = format!(
        "-Dhttp.proxyHost={} -Dhttp.proxyUser=ann",
        proxy.address.replace(':', " -Dhttp.proxyPort=")
    );
    run_ok(list(address).variable("KAFKA_OPTS", &options)).await;
    assert_eq!(requests(), [""; 0]);
    run_ok(list(&closed).variable(
        "KAFKA_OPTS",
        &format!("{options} -Dhttp.proxyPassword=s3cret@ -Dhttp.nonProxyHosts="),
    ))
    .await;
    assert_eq!(requests(), [format!("POST http://{closed}/token")]);

    // The issuer is reachable, but the proxy's refusal is final.
    assert_fails(
        list(address).variable(
            "KAFKA_OPTS",
            &format!("{options} -Dhttp.proxyPassword=wrong -Dhttp.nonProxyHosts="),
        ),
        "Authentication Required; to connect directly, add 127.0.0.1 to -Dhttp.nonProxyHosts",
    )
    .await;
}

#[test]
fn the_no_proxy_list_matches_domains_addresses_and_networks() {
    let list = "corp.example, .in.example,*.star.example,port.example:8443,10.0.0.0/8,192.0.2.7,[2001:db8::1],fd00::/8";
    let exempt = [
        "corp.example",
        "A.Corp.Example.",
        "in.example",
        "a.star.example",
        "10.9.8.7",
        "192.0.2.7",
        "2001:db8::1",
        "fd12::1",
    ];

    for host in exempt.into_iter().chain(["localhost", "127.0.0.2", "::1"]) {
        assert!(is_no_proxy_host(list, host, 443), "{host}");
    }

    for host in [
        "mycorp.example",
        "corp.example.org",
        "port.example",
        "11.0.0.1",
        "192.0.2.6",
        "2001:db8::2",
    ] {
        assert!(
            !is_no_proxy_host(list, host, 443) && is_no_proxy_host("*", host, 443),
            "{host}"
        );
    }
    assert!(is_no_proxy_host(list, "port.example", 8443));
}
