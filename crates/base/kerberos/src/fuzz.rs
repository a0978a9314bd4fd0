//! Feeds input to every parser in the crate, for fuzzing and a property test. Parsers of encrypted
//! parts are called directly, because a fuzzer cannot produce valid ciphertext.

use crate::binary::Cursor;
use crate::config::Config;
use crate::messages::{
    AS_REQ, ApRequest, Authenticator, EncKdcReplyPart, EncTicketPart, EtypeInfo, KdcReply, KrbError,
};
use crate::principal::Principal;
use crate::{cache, gss, kdc, keytab};

pub fn fuzz(bytes: &[u8]) {
    ApRequest::read(bytes);
    Authenticator::read(bytes);
    EncTicketPart::read(bytes);
    EncKdcReplyPart::read(bytes);
    KdcReply::read(bytes, AS_REQ);
    EtypeInfo::find_all(
        &KrbError::read(bytes)
            .map(|error| error.padata)
            .unwrap_or_default(),
    );
    keytab::parse(bytes);
    cache::format::parse_file(bytes);
    cache::format::read_ticket(&mut Cursor(bytes), false);
    kdc::dns::parse(bytes);
    gss::fuzz(bytes);

    let text = String::from_utf8_lossy(bytes);
    let _ = Principal::parse(&text, Some("A"));

    // Strip `include` directives, which would open arbitrary files.
    if let Ok(config) = Config::parse(&text.replace("include", "")) {
        let _ = (
            config.enctypes("default_tkt_enctypes"),
            config.default_cache(),
            config.realm_of_host("a.b"),
        );
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;
    use crate::crypto::Usage;
    use crate::{Initiator, TestKdc, asn1};

    static SAMPLES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
        let kdc = TestKdc::start("A");
        let name = kdc.add("kafka/b1", "p");
        let mut samples = vec![
            kdc.keytab(&["kafka/b1"]),
            kdc.ticket_cache("ann", 60),
            kdc.krb5_conf().into_bytes(),
        ];
        let realm = kdc.realm();
        let ticket = realm.issue(&name, &realm.new_ticket(&name));
        let (initiator, token) = Initiator::start(&ticket, false).unwrap();
        let message = asn1::Value::read(&token).unwrap().content[13..].to_vec();
        let request = ApRequest::read(&message).unwrap();
        samples.extend([
            request
                .ticket
                .open(&realm.accounts[&name].1, Usage::Ticket)
                .unwrap(),
            realm.error(25),
            message,
            token,
        ]);
        samples.push(
            request
                .authenticator
                .open(&ticket.key, Usage::Authenticator)
                .unwrap(),
        );
        samples.push(initiator.finish(None).unwrap().wrap(b"text"));
        samples
    });

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]
        #[test]
        fn no_damage_makes_a_parser_panic(sample: Index, changes in prop::collection::vec(any::<(Index, u8)>(), 1..4), cut: Option<Index>) {
            let mut bytes = sample.get(&SAMPLES).clone();
            changes.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
            fuzz(&bytes[..cut.map_or(bytes.len(), |cut| cut.index(bytes.len()))]);
        }
    }
}
