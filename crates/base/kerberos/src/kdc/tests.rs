use std::net::SocketAddr;

use ottla_wire::common::clock::{ManualClock, SystemClock};
use tokio::net::UdpSocket;

use super::*;
use crate::TestKdc;
use crate::asn1::Value;
use crate::crypto::Key;
use crate::error::assert_contains;

/// Returns a client for `kdcs`. `first` is prepended to krb5.conf, so it takes precedence.
fn client(first: &str, kdcs: &[&TestKdc]) -> KdcClient {
    let text = kdcs
        .iter()
        .fold(format!("{first}\n"), |text, kdc| text + &kdc.krb5_conf());
    KdcClient::new(
        Arc::new(Config::parse(&text).unwrap()),
        SystemClock::shared(),
    )
}

async fn log_in(kdcs: &KdcClient, name: &str) -> Result<Credential, Error> {
    kdcs.log_in(
        &Principal::parse(name, Some("A")).unwrap(),
        &Secret::Password("p"),
    )
    .await
}

fn kdc_with_user() -> TestKdc {
    let kdc = TestKdc::start("A");
    kdc.add("ann", "p");
    kdc
}

fn trust(from: &TestKdc, to: &TestKdc, name: &str) {
    let name = from.principal(name);
    let key = Key::random(Enctype::Aes256Sha1).unwrap();
    [from, to]
        .iter()
        .for_each(|kdc| drop(kdc.realm().accounts.insert(name.clone(), (1, key.clone()))));
}

/// Answers datagrams until the test ends.
async fn serve_udp(mut answer: impl FnMut(&[u8]) -> Vec<u8> + Send + 'static) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut request = [0; 4096];
        while let Ok((len, peer)) = socket.recv_from(&mut request).await {
            socket
                .send_to(&answer(&request[..len]), peer)
                .await
                .unwrap();
        }
    });
    address
}

fn udp_first_config(addresses: &[SocketAddr]) -> String {
    let entries: String = addresses
        .iter()
        .map(|address| format!("kdc = udp/{address}\n"))
        .collect();
    format!("[libdefaults]\nudp_preference_limit = 4000\n[realms]\nA = {{\n{entries}}}")
}

#[tokio::test]
async fn client_uses_the_salt_from_the_kdc() {
    let kdc = TestKdc::start("A");
    kdc.realm().salt = Some("AAnn.Before.Marriage".to_owned());
    kdc.add("ann", "p");
    log_in(&client("", &[&kdc]), "ann").await.unwrap();
}

#[tokio::test]
async fn a_refusal_names_its_cause() {
    let kdc = kdc_with_user();
    let kdcs = client("", &[&kdc]);
    assert_contains(
        log_in(&kdcs, "bob").await.unwrap_err(),
        "does not know the principal bob@A",
    );
    assert_contains(
        log_in(&kdcs, "ann@B").await.unwrap_err(),
        "no KDC is known for the realm B",
    );

    let granting = log_in(&kdcs, "ann").await.unwrap();
    assert_contains(
        kdcs.service_ticket(&granting, "kafka", "b1")
            .await
            .unwrap_err(),
        "does not know the service kafka/b1@A",
    );

    kdc.realm().clock = Arc::new(ManualClock::new(1_000_000));
    assert_contains(
        log_in(&kdcs, "ann").await.unwrap_err(),
        "clock skew too great: the clock of the KDC of A",
    );
}

#[tokio::test]
async fn unresponsive_non_kerberos_and_unavailable_kdcs_are_skipped() {
    let kdc = kdc_with_user();
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let unavailable = kdc.realm().error(29);
    let bad = [
        silent.local_addr().unwrap(),
        serve_udp(|_| b"HTTP/1.1 400".to_vec()).await,
        serve_udp(move |_| unavailable.clone()).await,
    ];
    log_in(&client(&udp_first_config(&bad), &[&kdc]), "ann")
        .await
        .unwrap();

    let error = log_in(
        &client(
            &format!(
                "[libdefaults]\nkdc_timeout = 100\n{}",
                udp_first_config(&bad[..1])
            ),
            &[],
        ),
        "ann",
    )
    .await
    .unwrap_err();
    assert_contains(
        &error,
        &format!(
            "no KDC of A is reachable: tried {} by UDP (no answer in 100ms)",
            bad[0]
        ),
    );
    assert!(error.is_retriable());
}

#[tokio::test]
async fn a_reply_that_is_too_big_for_udp_comes_by_tcp() {
    // Retry, since another test may already be using the same UDP port.
    let (kdc, socket) = std::iter::repeat_with(kdc_with_user)
        .find_map(|kdc| {
            std::net::UdpSocket::bind(kdc.address)
                .ok()
                .map(|socket| (kdc, socket))
        })
        .unwrap();
    let too_big = kdc.realm().error(52);
    let refuser = std::thread::spawn(move || {
        for _first_request_and_proof in 0..2 {
            socket
                .send_to(&too_big, socket.recv_from(&mut [0; 4096]).unwrap().1)
                .unwrap();
        }
    });
    log_in(&client(&udp_first_config(&[kdc.address]), &[]), "ann")
        .await
        .unwrap();
    refuser.join().unwrap();
}

#[tokio::test]
async fn replayed_kdc_reply_is_rejected() {
    let kdc = kdc_with_user();
    let mut recorded = None;
    let replayer = serve_udp(move |request| {
        let answer = kdc.realm().answer(request);
        if KrbError::read(&answer).is_some() {
            answer
        } else {
            recorded.get_or_insert(answer).clone()
        }
    });
    let kdcs = client(&udp_first_config(&[replayer.await]), &[]);
    log_in(&kdcs, "ann").await.unwrap();
    assert_contains(
        log_in(&kdcs, "ann").await.unwrap_err(),
        "has the wrong nonce",
    );
}

#[tokio::test]
async fn a_reply_for_another_service_or_client_is_refused() {
    let kdc = kdc_with_user();
    kdc.add("kafka/b2", "q");
    let granting = log_in(&client("", &[&kdc]), "ann").await.unwrap();

    let renamer = serve_udp(move |request| {
        let (mut request, body) = (
            request.to_vec(),
            Value::read(request)
                .unwrap()
                .message(TGS_REQ)
                .unwrap()
                .get(4)
                .unwrap()
                .encoded
                .len(),
        );

        let body_at = request.len() - body;
        let at = request[body_at..]
            .windows(4)
            .position(|part| part.starts_with(b"\x1b\x02b"))
            .unwrap();
        request[body_at + at + 3] = b'2';
        kdc.realm().answer(&request)
    });

    let kdcs = client(&udp_first_config(&[renamer.await]), &[]);
    assert_contains(
        kdcs.service_ticket(&granting, "kafka", "b1")
            .await
            .unwrap_err(),
        "has the wrong service",
    );

    let of_bob = Credential {
        client: Principal::parse("bob@A", None).unwrap(),
        ..granting
    };
    assert_contains(
        kdcs.service_ticket(&of_bob, "kafka", "b2")
            .await
            .unwrap_err(),
        "has the wrong client",
    );
}

#[tokio::test]
async fn request_is_retried_without_canonicalize() {
    for refuses in [true, false] {
        let kdc = kdc_with_user();
        let service = kdc.add("kafka/b1", "q");
        let granting = log_in(&client("", &[&kdc]), "ann").await.unwrap();

        let own = service.clone();
        let old_kdc = serve_udp(move |request| {
            let body = Value::read(request)
                .unwrap()
                .message(TGS_REQ)
                .unwrap()
                .get(4)
                .unwrap()
                .fields()
                .unwrap();

            let mut realm = kdc.realm();
            if body.get(0).unwrap().flags().unwrap() & CANONICALIZE == 0 {
                return realm.answer(request);
            }

            let account = realm.accounts.remove(&own).unwrap();
            realm.refers_to = Some("A".to_owned());
            let answer = if refuses {
                realm.error(13)
            } else {
                realm.answer(request)
            };
            realm.accounts.insert(own.clone(), account);
            answer
        });

        let kdcs = client(&udp_first_config(&[old_kdc.await]), &[]);
        assert_eq!(
            kdcs.service_ticket(&granting, "kafka", "b1")
                .await
                .unwrap()
                .service,
            service
        );
    }
}

#[tokio::test]
async fn cross_realm_follows_capaths_and_referrals_and_rejects_loops() {
    let a = kdc_with_user();
    let b = TestKdc::start("B");
    let c = TestKdc::start("C");
    [
        (&a, &b, "krbtgt/B"),
        (&b, &c, "krbtgt/C"),
        (&c, &a, "krbtgt/A"),
    ]
    .into_iter()
    .for_each(|(from, to, name)| trust(from, to, name));

    let service = c.add("kafka/h.c", "q");
    let mapped = client(
        "[domain_realm]\n.c = C\n[capaths]\nA = {\nC = B\n}",
        &[&a, &b, &c],
    );
    let granting = log_in(&mapped, "ann").await.unwrap();
    assert_eq!(
        mapped
            .service_ticket(&granting, "kafka", "h.c")
            .await
            .unwrap()
            .service,
        service
    );
    assert_contains(
        client("[domain_realm]\n.c = C", &[&a])
            .service_ticket(&granting, "kafka", "h.c")
            .await
            .unwrap_err(),
        "no trust",
    );

    [(&a, "B"), (&b, "C"), (&c, "A")]
        .into_iter()
        .for_each(|(kdc, next)| kdc.realm().refers_to = Some(next.to_owned()));
    let unmapped = client("", &[&a, &b, &c]);
    assert_eq!(
        unmapped
            .service_ticket(&granting, "kafka", "h.c")
            .await
            .unwrap()
            .service,
        service
    );
    assert_contains(
        unmapped
            .service_ticket(&granting, "kafka", "nowhere")
            .await
            .unwrap_err(),
        "more than 10 realms",
    );
}

/// Returns an answer to `query` with a record for each priority, target and port.
fn srv_answer(query: &[u8], records: &[(u8, &[u8], u16)]) -> Vec<u8> {
    let mut answer = query.to_vec();
    answer[2] = 0x81;
    answer[7] = records.len() as u8;

    for (priority, target, port) in records {
        let head = [
            0xc0,
            12,
            0,
            33,
            0,
            1,
            0,
            0,
            0,
            0,
            0,
            6 + target.len() as u8,
            0,
            *priority,
            0,
            0,
        ];
        answer.extend([&head[..], &port.to_be_bytes(), target].concat());
    }

    answer
}

#[tokio::test]
async fn unconfigured_kdc_is_discovered_via_dns() {
    let kdc = kdc_with_user();
    let port = kdc.address.port();
    let name_server = serve_udp(move |query| {
        let is_known = query[12..].starts_with(b"\x09_kerberos\x04_tcp\x01A\0");
        srv_answer(
            query,
            &[(0, &b"\x03127\x010\x010\x011\0"[..], port)][..usize::from(is_known)],
        )
    });
    let name_server = name_server.await;
    let mut kdcs = client("[libdefaults]\nudp_preference_limit = 1", &[]);
    kdcs.transport.name_servers = Box::new(move || vec![name_server]);
    log_in(&kdcs, "ann").await.unwrap();
    assert_contains(
        log_in(&kdcs, "ann@B").await.unwrap_err(),
        "DNS has no SRV record _kerberos._tcp.B",
    );
}

#[test]
fn srv_records_are_sorted_and_pointer_loops_rejected() {
    let query = b"\0\0\x01\0\0\x01\0\0\0\0\0\0\x01a\0\0\x21\0\x01";
    let answer = srv_answer(
        query,
        &[(9, b"\x01x\xc0\x0c", 1), (0, b"\0", 0), (1, b"\x01y\0", 2)],
    );
    assert_eq!(
        dns::parse(&answer).unwrap(),
        [("y".to_owned(), 2), ("x.a".to_owned(), 1)]
    );
    assert_eq!(
        dns::parse(&srv_answer(
            query,
            &[(0, &[0xc0, query.len() as u8 + 18], 1)]
        )),
        None
    );
}
