//! Seeded fuzz tests that, unlike the coverage-guided fuzzers, need no extra tool. Decoding any
//! request or record batch must not panic or allocate much.

use bytes::Bytes;
use ottla_node::dispatch::SERVED;
use ottla_wire::common::random::Random;
use ottla_wire::protocol::batch::Batches;

const ROUNDS: usize = 300;

/// Generates random bytes, biased towards plausible lengths and counts.
fn bytes(random: &mut Random, len: u64) -> Vec<u8> {
    (0..random.below(len))
        .map(|_| match random.below(4) {
            0 => 0,
            1 => random.below(4) as u8,
            2 => 0xff,
            _ => random.next_u64() as u8,
        })
        .collect()
}

#[test]
fn random_requests_decode_without_a_panic_or_a_large_allocation() {
    for api in SERVED {
        let mut random = Random::new(api.api.code() as u64);
        for version in api.min..=api.max {
            for _ in 0..ROUNDS {
                let body = Bytes::from(bytes(&mut random, 200));
                let len = body.len() as u64;
                let held =
                    allocation_counter::measure(|| drop((api.check)(body, version))).bytes_max;
                assert!(
                    held <= 64 * len + 1024,
                    "{} v{version}: {held} bytes held for {len}",
                    api.api.name()
                );
            }
        }
    }
}

#[test]
fn random_bytes_do_not_panic_the_batch_decoder() {
    let mut random = Random::new(2);
    for _ in 0..20 * ROUNDS {
        let mut bytes = bytes(&mut random, 300);
        // Usually set a valid magic byte and length, so that the input passes the first checks.
        if bytes.len() >= 61 && !random.one_in(4) {
            bytes[16] = 2;
            let len = bytes.len() as i32 - 12;
            bytes[8..12].copy_from_slice(&len.to_be_bytes());
        }
        for batch in Batches::new(&bytes) {
            let Ok(batch) = batch else { break };
            let _ = batch.verify_crc();
            let _ = batch.records().take_while(Result::is_ok).count();
        }
    }
}
