//! Tests of MessagePack, of Protobuf without a schema, and of their limits.

use ottla_wire::common::random::Random;

use super::*;

fn msgpack(bytes: &[u8]) -> Option<String> {
    Encoding::MessagePack.to_json(bytes)
}

#[test]
fn msgpack_types_become_json() {
    for (bytes, json) in [
        (
            &b"\x82\xa1b\xc0\xa1a\x92\xc3\xff"[..],
            r#"{"b":null,"a":[true,-1]}"#,
        ),
        (
            b"\xcf\xff\xff\xff\xff\xff\xff\xff\xff",
            "18446744073709551615",
        ),
        (b"\xca\xff\x80\0\0", r#""-Infinity""#),
        (b"\x81\x07\xc4\x02\0\xff", r#"{"7":"0x00ff"}"#),
        (b"\xa2M\xc3", "\"M\u{fffd}[c3]\""),
        (b"\xd6\xff\0\0\0\x3c", r#""1970-01-01T00:01:00Z""#),
        (
            b"\xd7\xff\0\0\0\x04\0\0\0\x01",
            r#""1970-01-01T00:00:01.000000001Z""#,
        ),
        (
            b"\xc7\x0c\xff\0\0\0\0\xff\xff\xff\xff\xff\xff\xff\xff",
            r#""1969-12-31T23:59:59Z""#,
        ),
        (b"\xd4\x05\x01", r#"{"type":5,"data":"0x01"}"#),
    ] {
        assert_eq!(msgpack(bytes).as_deref(), Some(json));
    }
}

#[test]
fn msgpack_maps_keep_every_key() {
    for (bytes, json) in [
        (&b"\x82\x01\x02\xa11\x03"[..], r#"[[1,2],["1",3]]"#),
        (b"\x81\x92\x01\x02\x03", "[[[1,2],3]]"),
        (b"\x81\x80\x01", "[[{},1]]"),
        (b"\x82\xa1a\x01\xa1a\x02", r#"{"a":2}"#),
    ] {
        assert_eq!(msgpack(bytes).as_deref(), Some(json));
    }
}

#[test]
fn invalid_deep_and_large_records_are_rejected() {
    let nested = |depth| [vec![0x91; depth], b"\xa1a".to_vec()].concat();
    assert!(msgpack(&nested(50)).is_some());

    let large = [&b"\xdb\0\x20\0\0"[..], &vec![b'a'; MAX_BYTES]].concat();
    for bytes in [
        &nested(100_000)[..],
        &large,
        b"",
        b"\xc1",
        b"{}",
        b"\xdd\xff\xff\xff\xff",
    ] {
        assert_eq!(msgpack(bytes), None);
    }
    assert_eq!(Encoding::Protobuf.to_json(&[0x0b; 100_000]), None);
}

#[test]
fn only_binary_records_that_decode_are_guessed() {
    assert_eq!(Encoding::guess(b"\x81\xa1a\x01\x01"), None);
    assert_eq!(
        Encoding::guess(b"\x81\xa2id\x01"),
        Some(Encoding::MessagePack)
    );
    assert_eq!(Encoding::guess(b"\x0a\x01a"), Some(Encoding::Protobuf));
    assert_eq!(Encoding::guess(b"hi"), None);
    assert_eq!(decoding_hint(&7_i64.to_be_bytes()), None);
}

#[test]
fn random_bytes_give_valid_json_or_nothing() {
    let mut random = Random::new(1);
    for _ in 0..20_000 {
        let bytes = Vec::from_iter((0..random.below(8)).map(|_| random.next_u64() as u8));
        for encoding in [Encoding::MessagePack, Encoding::Protobuf] {
            let json = encoding.to_json(&bytes);
            assert!(json.is_none_or(|json| crate::json_tokens::is_json(&json)));
        }
    }
}
