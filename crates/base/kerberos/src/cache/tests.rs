use std::io::{Read, Write};
use std::os::unix::net::UnixListener;

use super::*;
use crate::asn1::Value;
use crate::binary::with_u32_length;
use crate::crypto::{Enctype, Usage};
use crate::error::assert_contains;
use crate::messages::{EncTicketPart, EncryptedData, TICKET};
use crate::test_kdc::{encode_cache_principal, encode_cache_ticket};
use crate::{Keytab, TestKdc};

fn issue_tgt(kdc: &TestKdc, client: &str, end: i64) -> Credential {
    let client = kdc.principal(client);
    let service = kdc.principal("krbtgt/A");
    let realm = kdc.realm();
    let mut part = realm.new_ticket(&client);
    part.times.end = end;
    realm.issue(&service, &part)
}

#[test]
fn longest_lived_ticket_wins_ignoring_config_entries_and_torn_tail() {
    let kdc = TestKdc::start("A");
    let file = tempfile::NamedTempFile::new().unwrap();
    let read = |wanted, now| read(&Config::default(), file.path().to_str(), wanted, now);
    let setting = Credential {
        service: Principal::service("krb5_ccache_conf_data", "pa_type", "X-CACHECONF:"),
        ..issue_tgt(&kdc, "ann", 900)
    };
    let tickets = [
        setting,
        issue_tgt(&kdc, "ann", 200),
        issue_tgt(&kdc, "ann", 100),
        issue_tgt(&kdc, "bob", 800),
        issue_tgt(&kdc, "ann", 700),
    ];

    let header = [
        &[5, 4, 0, 12, 0, 1, 0, 8][..],
        &[0; 8],
        &encode_cache_principal(&tickets[0].client),
    ]
    .concat();
    let bytes = [
        header,
        tickets.iter().flat_map(encode_cache_ticket).collect(),
    ]
    .concat();
    std::fs::write(&file, &bytes[..bytes.len() - 1]).unwrap();
    assert_eq!(read(None, 0).unwrap().ticket, tickets[1].ticket);
    assert_contains(
        read(None, 200).unwrap_err(),
        "expired at 1970-01-01T00:03:20Z; run kinit",
    );
    assert_contains(
        read(Some(&tickets[3].client), 0).unwrap_err(),
        "belongs to ann@A; run kinit bob@A",
    );

    let name = encode_cache_principal(&tickets[1].client);
    let mut ticket = encode_cache_ticket(&tickets[1]);
    let key_at = name.len() + encode_cache_principal(&tickets[1].service).len();
    ticket.splice(key_at..key_at, [0, 18]);
    std::fs::write(&file, [&[5, 3][..], &name, &ticket].concat()).unwrap();
    assert_eq!(
        read(None, 0).unwrap().ticket,
        tickets[1].ticket,
        "version 3"
    );
}

#[test]
fn collection_selects_the_principals_cache_or_the_primary() {
    let kdc = TestKdc::start("A");
    let folder = tempfile::tempdir().unwrap();
    let read = |wanted| {
        read(
            &Config::default(),
            Some(&format!("DIR:{}", folder.path().display())),
            wanted,
            0,
        )
    };
    assert_contains(
        read(None).unwrap_err(),
        "there is no Kerberos ticket in DIR:",
    );

    for (file, bytes) in [
        ("tktA", kdc.ticket_cache("ann", 60)),
        ("tktB", kdc.ticket_cache("bob", 60)),
        ("primary", b"tktB\n".to_vec()),
    ] {
        std::fs::write(folder.path().join(file), bytes).unwrap();
    }

    let ann = kdc.principal("ann");
    assert_eq!(
        (read(None).unwrap().client, read(Some(&ann)).unwrap().client),
        (kdc.principal("bob"), ann.clone())
    );
    assert_contains(
        super::read(&Config::default(), Some("API:1"), None, 0).unwrap_err(),
        "export KRB5CCNAME=FILE:",
    );
}

#[test]
fn a_kcm_daemon_is_only_asked_to_read() {
    let kdc = TestKdc::start("A");
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("kcm");
    let ticket = issue_tgt(&kdc, "ann", 100);
    let config =
        Config::parse(&format!("[libdefaults]\nkcm_socket = {}", socket.display())).unwrap();
    assert_contains(
        read(&config, Some("KCM:"), None, 0).unwrap_err(),
        "no KCM daemon at",
    );

    let script = [
        (b"\x14".to_vec(), b"7\0".to_vec()),
        (b"\x087\0".to_vec(), encode_cache_principal(&ticket.client)),
        (b"\x097\0".to_vec(), vec![3; 16]),
        (
            [&b"\x0a7\0"[..], &[3; 16]].concat(),
            encode_cache_ticket(&ticket),
        ),
    ];

    let listener = UnixListener::bind(socket).unwrap();
    let daemon = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        for (request, reply) in script {
            let mut received = vec![0; 7 + request.len()];
            stream.read_exact(&mut received).unwrap();
            assert_eq!(
                received,
                with_u32_length(&[vec![2, 0, 0], request].concat())
            );
            stream
                .write_all(&[&(reply.len() as u32 + 4).to_be_bytes()[..], &[0; 8], &reply].concat())
                .unwrap();
        }
    });

    assert_eq!(
        read(&config, Some("KCM:"), None, 0).unwrap().ticket,
        ticket.ticket
    );
    daemon.join().unwrap();
}

/// The fixtures come from MIT Kerberos 1.20 (`kinit`, `kvno`, `ktadd`) in a throwaway realm.
#[test]
fn mit_keytab_decrypts_tickets_in_mit_cache() {
    let keytab = Keytab::open(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/mit.keytab")).unwrap();
    let Contents { owner, tickets } =
        format::parse_file(include_bytes!("../../testdata/mit.ccache")).unwrap();
    let mut enctypes = Vec::new();
    for stored in tickets
        .iter()
        .filter(|stored| stored.service.components[0] == "kafka")
    {
        let sealed = Value::read(&stored.ticket)
            .and_then(|ticket| EncryptedData::read(ticket.message(TICKET)?.get(3)?))
            .unwrap();
        let key = &keytab.keys(Some(&stored.service)).unwrap()[0].key;
        let ticket = EncTicketPart::read(&sealed.open(key, Usage::Ticket).unwrap()).unwrap();
        assert_eq!(
            (&ticket.client, &ticket.key.bytes, ticket.times.end),
            (&owner, &stored.key.bytes, stored.times.end)
        );
        enctypes.push(key.enctype());
    }

    assert_eq!(enctypes, Enctype::ALL);
}
