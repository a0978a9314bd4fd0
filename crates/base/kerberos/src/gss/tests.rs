use std::sync::Arc;

use proptest::prelude::*;
use tempfile::NamedTempFile;

use super::acceptor::TRANSITED_POLICY_CHECKED;
use super::replay::ReplayCache;
use super::token;
use crate::credential::unique_timestamp;
use crate::crypto::{Enctype, Key, Usage};
use crate::error::assert_contains;
use crate::messages::{
    ApReply, ApRequest, Authenticator, EncTicketPart, EncryptedData, INVALID, Timestamp, TypedData,
    flag,
};
use crate::{Acceptor, Config, Context, Credential, Initiator, Keytab, Principal, TestKdc};

struct Service {
    kdc: TestKdc,
    keytab: NamedTempFile,
    acceptor: Acceptor,
}

impl Service {
    fn new(settings: &str) -> Service {
        let kdc = TestKdc::start("A");
        let keytab = NamedTempFile::new().unwrap();
        let principal = Some(kdc.add("kafka/b1", "one"));
        kdc.add("http/b1", "two");
        std::fs::write(&keytab, kdc.keytab(&["http/b1", "kafka/b1"])).unwrap();
        let keys = Keytab::open(keytab.path().to_str().unwrap()).unwrap();
        Service {
            acceptor: Acceptor::new(Arc::new(Config::parse(settings).unwrap()), principal, keys)
                .unwrap(),
            kdc,
            keytab,
        }
    }

    fn ticket_for(&self, service: &str, change: impl Fn(&mut EncTicketPart)) -> Credential {
        let client = self.kdc.principal("ann");
        let service = self.kdc.principal(service);
        let mut part = self.kdc.realm().new_ticket(&client);
        change(&mut part);
        self.kdc.realm().issue(&service, &part)
    }

    fn ticket(&self) -> Credential {
        self.ticket_for("kafka/b1", |_| {})
    }

    /// Returns the acceptor's error, or "accepted".
    fn accept_result(&self, ticket: &Credential, change: impl Fn(&mut Authenticator)) -> String {
        let time = unique_timestamp(self.kdc.realm().clock.now_ms());
        let client = ticket.client.clone();
        let checksum = Some(token::checksum(0));
        let mut authenticator = Authenticator {
            client,
            checksum,
            time,
            subkey: None,
            sequence: None,
            authorization: Vec::new(),
        };
        change(&mut authenticator);

        let sealed =
            EncryptedData::new(&ticket.key, Usage::Authenticator, &authenticator.write()).unwrap();
        let token = token::frame(
            token::REQUEST,
            &ApRequest::write(0, &ticket.ticket, &sealed),
        );
        self.acceptor
            .accept(&token)
            .map_or_else(|error| error.to_string(), |_| "accepted".to_owned())
    }

    fn establish(&self, mutual: bool) -> (Context, Context) {
        let (initiator, token) = Initiator::start(&self.ticket(), mutual).unwrap();
        let (server, reply) = self.acceptor.accept(&token).unwrap();
        assert_eq!(reply.is_some(), mutual);
        (initiator.finish(reply.as_deref()).unwrap(), server)
    }
}

fn typed(kind: i64, bytes: &[u8]) -> TypedData {
    TypedData {
        kind,
        bytes: bytes.to_vec(),
    }
}

#[test]
fn both_sides_learn_the_names_and_exchange_messages() {
    let service = Service::new("");
    for mutual in [true, false] {
        let (mut client, mut server) = service.establish(mutual);
        assert_eq!(
            (server.client().to_string(), server.service().to_string()),
            ("ann@A".to_owned(), "kafka/b1@A".to_owned())
        );
        for message in [&b""[..], b"a message"] {
            let token = server.wrap(message);
            assert_eq!(client.unwrap(&token).unwrap(), message);
            assert_eq!(server.unwrap(&client.wrap(message)).unwrap(), message);
        }
    }
}

#[test]
fn invalid_tickets_are_rejected() {
    let service = Service::new("[capaths]\nFAR = {\nA = NEAR\n}");
    let from_afar = |part: &mut EncTicketPart, realms: &[u8]| {
        (part.client.realm, part.transited) = ("FAR".to_owned(), typed(1, realms))
    };
    let accept_result = |change: &dyn Fn(&mut EncTicketPart)| {
        service.accept_result(&service.ticket_for("kafka/b1", change), |_| {})
    };
    assert_contains(
        accept_result(&|part| part.flags |= INVALID),
        "not validated",
    );
    assert_contains(
        accept_result(&|part| part.times.start += 400),
        "not valid before",
    );
    assert_contains(accept_result(&|part| part.times.start += 200), "accepted");
    assert_contains(
        accept_result(&|part| part.times.end = part.times.start - 400),
        "expired at",
    );
    assert_contains(
        accept_result(&|part| part.times.end = part.times.start - 200),
        "accepted",
    );
    assert_contains(
        accept_result(&|part| {
            part.client.components = vec!["WELLKNOWN".to_owned(), "ANONYMOUS".to_owned()]
        }),
        "anonymous",
    );
    assert_contains(
        accept_result(&|part| part.authorization = vec![typed(1, b""), typed(77, b"")]),
        "unknown type 77",
    );
    assert_contains(
        accept_result(&|part| part.authorization = vec![typed(1, &[0; 65_000])]),
        "accepted",
    );
    assert_contains(
        accept_result(&|part| part.authorization = vec![typed(1, &[0; 132_000])]),
        "larger than 128 KiB",
    );
    assert_contains(accept_result(&|part| from_afar(part, b"NEAR")), "accepted");
    assert_contains(
        accept_result(&|part| from_afar(part, b"NEAR,OTHER")),
        "[capaths]",
    );
    assert_contains(
        accept_result(&|part| from_afar(part, b"NEAR,")),
        "[capaths]",
    );
    assert_contains(
        accept_result(&|part| {
            (part.flags, ()) = (TRANSITED_POLICY_CHECKED, from_afar(part, b"OTHER"))
        }),
        "accepted",
    );
}

#[test]
fn invalid_authenticators_are_rejected() {
    let service = Service::new("[libdefaults]\npermitted_enctypes = aes256-cts");
    let ticket = service.ticket();
    assert_contains(
        service.accept_result(&ticket, |authenticator| {
            authenticator.client.components[0] = "Ann".to_owned()
        }),
        "in the name of Ann@A",
    );
    assert_contains(
        service.accept_result(&ticket, |authenticator| {
            authenticator.client.realm = "B\x1b[2J".to_owned()
        }),
        "in the name of ann@B\\u001b[2J",
    );
    assert_contains(
        service.accept_result(&ticket, |authenticator| authenticator.time.secs += 400),
        "seconds ahead of this machine's",
    );
    assert_contains(
        service.accept_result(&ticket, |authenticator| authenticator.time.secs -= 400),
        "seconds behind this machine's",
    );
    assert_contains(
        service.accept_result(&ticket, |authenticator| authenticator.time.secs -= 200),
        "accepted",
    );
    assert_contains(
        service.accept_result(&ticket, |authenticator| authenticator.checksum = None),
        "checksum",
    );
    assert_contains(
        service.accept_result(&ticket, |authenticator| {
            authenticator.checksum.as_mut().unwrap().kind = 16
        }),
        "checksum",
    );
    assert_contains(
        service.accept_result(&ticket, |authenticator| {
            authenticator.checksum.as_mut().unwrap().bytes.truncate(23)
        }),
        "checksum",
    );
    assert_contains(
        service.accept_result(&ticket, |authenticator| {
            authenticator.subkey = Some(typed(23, &[0; 16]))
        }),
        "the weak rc4-hmac",
    );
    assert_contains(
        service.accept_result(&ticket, |authenticator| {
            authenticator.subkey = Some(typed(17, &[0; 16]))
        }),
        "permitted_enctypes",
    );
    assert_contains(
        service.accept_result(&ticket, |authenticator| {
            authenticator.subkey = Some(typed(18, &[0; 5]))
        }),
        "5 bytes",
    );
    assert_contains(
        service.accept_result(&ticket, |authenticator| {
            authenticator.authorization = vec![typed(8, b"")]
        }),
        "unknown type 8",
    );
    assert_contains(
        service.accept_result(
            &Credential {
                key: Key::random(Enctype::Aes256Sha1).unwrap(),
                ..ticket.clone()
            },
            |_| {},
        ),
        "does not have its key",
    );

    let sealed = EncryptedData::new(&ticket.key, Usage::Authenticator, b"").unwrap();
    let user_to_user = token::frame(
        token::REQUEST,
        &ApRequest::write(flag(1), &ticket.ticket, &sealed),
    );
    assert_contains(
        service.acceptor.accept(&user_to_user).unwrap_err(),
        "user-to-user",
    );
}

#[test]
fn a_ticket_for_another_service_of_the_keytab_is_refused_under_either_name() {
    let service = Service::new("");
    let mut ticket = service.ticket_for("http/b1", |_| {});
    assert_contains(
        service.accept_result(&ticket, |_| {}),
        "is for http/b1@A, but this service is kafka/b1@A",
    );
    let kafka = service.kdc.principal("kafka/b1");
    let mut realm = service.kdc.realm();
    let http = realm.accounts[&ticket.service].clone();
    realm.accounts.insert(kafka, http);
    drop(realm);
    ticket = service.ticket();
    assert_contains(service.accept_result(&ticket, |_| {}), "cannot decrypt");
}

#[test]
fn a_name_in_latin_1_is_refused_with_its_cause() {
    let service = Service::new("");
    let ticket = service.ticket();
    let key = service.kdc.realm().accounts[&ticket.service].1.clone();
    let (_, token) = Initiator::start(&ticket, true).unwrap();
    let sealed = token::unframe(token::REQUEST, &token)
        .and_then(ApRequest::read)
        .unwrap()
        .ticket;
    let find = |bytes: &[u8], part: &[u8]| {
        bytes
            .windows(part.len())
            .position(|window| window == part)
            .unwrap()
    };
    let mut plain = sealed.open(&key, Usage::Ticket).unwrap();
    let name = find(&plain, b"\x1b\x03ann");
    plain[name + 2] = 0xe4;

    let mut changed = token.clone();
    let cipher = find(&token, &sealed.cipher);
    changed[cipher..][..sealed.cipher.len()]
        .copy_from_slice(&key.encrypt(Usage::Ticket, &plain).unwrap());
    assert_contains(
        service.acceptor.accept(&changed).unwrap_err(),
        "name is not UTF-8",
    );
}

#[test]
fn acceptor_can_use_any_keytab_principal() {
    let mut service = Service::new("");
    let config = Arc::new(Config::default());
    let keytab = Keytab::open(service.keytab.path().to_str().unwrap()).unwrap();
    service.acceptor = Acceptor::new(config, None, keytab).unwrap();
    assert_contains(
        service.accept_result(&service.ticket_for("http/b1", |_| {}), |_| {}),
        "accepted",
    );
    assert_contains(
        service.accept_result(&service.ticket_for("krbtgt/A", |_| {}), |_| {}),
        "has no key of krbtgt/A@A",
    );
}

#[test]
fn rotated_key_is_used_as_soon_as_the_keytab_has_it() {
    let service = Service::new("");
    let old = service.ticket();
    let old_keytab = service.kdc.keytab(&["kafka/b1"]);
    service.kdc.add("kafka/b1", "new");
    let new = service.ticket();
    let new_keytab = service.kdc.keytab(&["kafka/b1"]);
    assert_contains(
        service.accept_result(&new, |_| {}),
        "needs key version 2, but the keytab",
    );

    std::fs::write(&service.keytab, [&old_keytab, &new_keytab[2..]].concat()).unwrap();
    assert_eq!(
        [
            service.accept_result(&old, |_| {}),
            service.accept_result(&new, |_| {})
        ],
        ["accepted"; 2]
    );

    std::fs::write(&service.keytab, new_keytab).unwrap();
    assert_contains(
        service.accept_result(&old, |_| {}),
        "has only 2; the client must run kinit",
    );
}

#[test]
fn a_client_may_try_again_while_the_keytab_is_being_replaced() {
    let service = Service::new("");
    let (_, token) = Initiator::start(&service.ticket(), true).unwrap();
    std::fs::remove_file(&service.keytab).unwrap();
    assert!(service.acceptor.accept(&token).unwrap_err().is_retriable());
    std::fs::write(&service.keytab, b"").unwrap();
    assert!(service.acceptor.accept(&token).unwrap_err().is_retriable());
    std::fs::write(&service.keytab, service.kdc.keytab(&["kafka/b1"])).unwrap();
    service.acceptor.accept(&token).unwrap();
}

#[test]
fn replayed_or_modified_token_is_rejected() {
    let service = Service::new("");
    let (_, token) = Initiator::start(&service.ticket(), true).unwrap();
    service.acceptor.accept(&token).unwrap();
    assert_contains(service.acceptor.accept(&token).unwrap_err(), "replay");
    // Changing an unauthenticated byte must not bypass the replay cache either.
    for at in 0..token.len() {
        let mut changed = token.clone();
        changed[at] ^= 1 << (at % 8);
        assert!(
            service.acceptor.accept(&changed).is_err()
                && service.acceptor.accept(&token[..at]).is_err(),
            "byte {at}"
        );
    }
}

#[test]
fn the_client_takes_only_the_reply_to_its_own_request() {
    let service = Service::new("");
    let start = |ticket| Initiator::start(ticket, true).unwrap();
    let ticket = service.ticket();
    let (_, of_another) = service.acceptor.accept(&start(&ticket).1).unwrap();
    let forged = ApReply {
        time: unique_timestamp(0),
        subkey: None,
        sequence: None,
    }
    .seal(&Key::random(Enctype::Aes256Sha1).unwrap())
    .unwrap();

    for reply in [
        None,
        Some(Vec::new()),
        of_another,
        Some(token::frame(token::REPLY, &forged)),
    ] {
        assert_contains(
            start(&ticket).0.finish(reply.as_deref()).unwrap_err(),
            "did not prove that it is kafka/b1@A",
        );
    }

    assert_contains(
        start(&ticket)
            .0
            .finish(Some(&token::frame(
                token::ERROR,
                &service.kdc.realm().error(37),
            )))
            .unwrap_err(),
        "clock skew",
    );
}

#[test]
fn a_wrap_token_is_refused_if_reflected_repeated_skipped_or_changed() {
    let service = Service::new("");
    for mutual in [true, false] {
        let (mut client, mut server) = service.establish(mutual);
        let [first, second] = [b"1", b"2"].map(|message| client.wrap(message));
        assert_contains(client.unwrap(&first).unwrap_err(), "wrong sender");
        assert_contains(server.unwrap(&second).unwrap_err(), "out of order");
        for at in 0..first.len() {
            let mut changed = first.clone();
            changed[at] ^= 1 << (at % 8);
            assert!(
                server.unwrap(&changed).is_err() && server.unwrap(&first[..at]).is_err(),
                "byte {at}"
            );
        }
        server.unwrap(&first).unwrap();
        assert_contains(server.unwrap(&first).unwrap_err(), "repeated");
    }
}

#[test]
fn windows_wrap_tokens_are_accepted() {
    let (mut client, server) = Service::new("").establish(false);
    let mut header = [5, 4, 3, 0xff, 0, 16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let mut body = server
        .key
        .encrypt(
            Usage::AcceptorSeal,
            &[&b"text"[..], &[0xff; 16], &header].concat(),
        )
        .unwrap();

    header[7] = 200;
    let len = body.len();
    body.rotate_right(200 % len);
    let token = [&header[..], &body].concat();

    // Skip bytes 6 and 7, the rotation count, which has no integrity protection.
    for at in (0..6).chain(8..token.len()) {
        let mut changed = token.clone();
        changed[at] ^= 1 << (at % 8);
        assert!(
            client.unwrap(&changed).is_err() && client.unwrap(&token[..at]).is_err(),
            "byte {at}"
        );
    }

    assert_eq!(client.unwrap(&token).unwrap(), b"text");
    assert_contains(client.unwrap(&token).unwrap_err(), "repeated");
}

#[test]
fn login_flood_is_bounded_and_does_not_lock_out_others() {
    let mut cache = ReplayCache::default();
    cache.max_per_client = 2;
    cache.max_entries = 4;

    let mut check_and_insert = |name: &str, secs: i64, now: i64| {
        cache.check_and_insert(
            &Principal::parse(name, Some("A")).unwrap(),
            Timestamp { secs, micros: 0 },
            b"",
            now,
            300,
        )
    };
    (1200..1210).for_each(|secs| check_and_insert("flood", secs, 1000).unwrap());
    assert_contains(check_and_insert("flood", 1200, 1000).unwrap_err(), "replay");

    check_and_insert("ann", 1000, 1000).unwrap();
    check_and_insert("bob", 1000, 1000).unwrap();

    // A full cache still accepts the login, evicting only that client's older entries.
    check_and_insert("ann", 1001, 1000).unwrap();
    assert_contains(check_and_insert("ann", 1000, 1000).unwrap_err(), "replay");
    check_and_insert("joe", 1000, 1000).unwrap();
    assert_contains(
        check_and_insert("eve", 1000, 1000).unwrap_err(),
        "4 principals fill the replay cache",
    );

    check_and_insert("joe", 1001, 1000).unwrap();
    check_and_insert("eve", 1400, 1400).unwrap();
    assert_contains(check_and_insert("ann", 1000, 1000).unwrap_err(), "replay");
}

proptest! {
    #[test]
    fn no_authenticator_is_admitted_twice_however_the_clock_moves(steps in prop::collection::vec((0..2u8, -30..30i64, 0..200i64), 0..200)) {
        let (mut cache, mut admitted) = (ReplayCache::default(), std::collections::HashSet::new());
        (cache.max_per_client, cache.max_entries) = (4, 7);
        for (client, ahead, now) in steps {
            let (name, time) = (Principal::service("c", &client.to_string(), "A"), Timestamp { secs: 1000 + now + ahead, micros: 0 });
            prop_assert!(cache.check_and_insert(&name, time, b"", 1000 + now, 30).is_err() || admitted.insert((client, time.secs)));
        }
    }
}
