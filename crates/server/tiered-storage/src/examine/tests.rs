use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_wire::common::uuid::Uuid;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::manifest::ManifestExtensions;

const PATH: &str = "orders-z7Z-BUTcSwS8aWN723hcPg/0/00000000000000000000-NbEnuYotRXmaCYoPCJcQKQ";

fn golden(name: &str) -> Vec<u8> {
    std::fs::read(format!(
        "{}/../../../tests/golden/aiven/{name}",
        env!("CARGO_MANIFEST_DIR")
    ))
    .unwrap()
}

fn single_bit_flips(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..8 * bytes.len()).map(move |bit| {
        let mut bytes = bytes.to_vec();
        bytes[bit / 8] ^= 1_u8 << (bit % 8);
        bytes
    })
}

#[test]
fn manifests_and_custom_metadata_are_written_as_the_plug_in_does() {
    for format in ["plain", "compressed", "encrypted", "compressed-encrypted"] {
        let theirs = golden(&format!("{format}/{PATH}.rsm-manifest"));
        assert_eq!(
            String::from_utf8(Manifest::parse(&theirs).unwrap().to_bytes()),
            String::from_utf8(theirs)
        );
    }

    let custom = Bytes::from(golden("plain.custom"));
    assert_eq!(
        layout::parse_custom_location(&custom).unwrap(),
        (Some(String::new()), Some(PATH.to_owned()))
    );
    assert_eq!(
        layout::encode_custom_metadata([true; 3], 1530 + 38 + 709, "", PATH),
        Some(custom)
    );
    assert_eq!(
        STANDARD.encode(chunks::pack_sizes(&[1113, 2275, 3378, 4608])),
        "KLUv/SAQgQAAAAAABAAABE8BCjsAAAAEzg=="
    );
}

#[test]
fn each_flipped_bit_in_our_manifest_is_noticed() {
    let mut manifest = Manifest::parse(&golden(&format!("plain/{PATH}.rsm-manifest"))).unwrap();
    manifest.additions = Some(ManifestExtensions {
        chunk_crcs: vec![1, 2, 3],
        index_crcs: [4; 5],
        aborted: Vec::new(),
        omits_txn_index: false,
    });
    let bytes = manifest.to_bytes();
    assert_eq!(Manifest::parse(&bytes), Ok(manifest));
    assert!(single_bit_flips(&bytes).all(|bytes| Manifest::parse(&bytes).is_err()));
}

#[test]
fn no_flipped_bit_panics() {
    single_bit_flips(&golden(&format!("compressed/{PATH}.rsm-manifest")))
        .for_each(|bytes| examine(&bytes));
    single_bit_flips(&golden(&format!("plain/{PATH}.log"))[..152])
        .for_each(|bytes| examine(&bytes));
}

proptest! {
    #[test]
    fn arbitrary_bytes_do_not_panic(bytes in vec(prop_oneof![Just(0_u8), 0_u8..5, any::<u8>()], 0..100)) {
        examine(&bytes);
    }

    #[test]
    fn chunk_sizes_of_any_width_round_trip(sizes in vec(0_u32..1 << 26, 0..20), shift in 0_u32..26) {
        let ends: Vec<u32> = (1..=sizes.len()).map(|n| sizes[..n].iter().map(|size| (size >> shift) + 1).sum::<u32>()).collect();
        prop_assert_eq!(chunks::unpack_sizes(&chunks::pack_sizes(&ends), ends.len(), u64::MAX), Some(ends));
    }

    #[test]
    fn an_object_key_parses_back_to_its_segment(topic in "[a1-][a1._-]{0,40}", id in any::<u128>(), partition in 0..i32::MAX, start_offset in 0..i64::MAX) {
        let (topic_id, id) = (Uuid::from_u128(!id), Uuid::from_u128(id));
        let segment = SegmentMetadata { topic, topic_id, id, partition, start_offset, ..SegmentMetadata::default() };
        for layout in [Layout::Aiven, Layout::LocalTieredStorage] {
            let key = format!("{}.log", layout.path(&segment));
            prop_assert_eq!(layout.parse(&key), Some((segment.clone(), "log")));
        }
    }
}
