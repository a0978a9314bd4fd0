//! Generates benchmark payloads identical to Kafka's, using Java's RNGs with seed 0.
//!
//! Invariant: the output is deterministic. Source: `java.util.SplittableRandom`,
//! `java.util.Random`, `ProducerPerformance`.

/// Java's `SplittableRandom`.
#[derive(Clone, Debug)]
pub(crate) struct SplittableRandom {
    seed: u64,
}

impl SplittableRandom {
    pub(crate) fn new(seed: u64) -> SplittableRandom {
        SplittableRandom { seed }
    }

    fn next_u32(&mut self) -> u32 {
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.seed ^ (self.seed >> 33)).wrapping_mul(0x62a9_d9ed_7997_05f5);
        ((z ^ (z >> 28)).wrapping_mul(0xcb24_d0a5_c88c_35b3) >> 32) as u32
    }

    /// Returns a number in `0..bound`. `bound` must be between 1 and 2^31.
    pub(crate) fn below(&mut self, bound: u32) -> u32 {
        if bound.is_power_of_two() {
            return self.next_u32() & (bound - 1);
        }
        loop {
            let drawn = self.next_u32() >> 1;
            let number = drawn % bound;
            // Reject draws from the last, incomplete block below 2^31, to avoid modulo bias.
            if drawn - number <= (1 << 31) - bound {
                return number;
            }
        }
    }

    /// Fills `bytes` with capital letters.
    pub(crate) fn letters(&mut self, bytes: &mut [u8]) {
        for byte in bytes {
            *byte = b'A' + self.below(26) as u8;
        }
    }
}

/// Java's `java.util.Random`.
#[derive(Clone, Debug)]
pub(crate) struct JavaRandom {
    seed: u64,
}

impl JavaRandom {
    const MULTIPLIER: u64 = 0x5_deec_e66d;
    const MASK: u64 = (1 << 48) - 1;

    pub(crate) fn new(seed: u64) -> JavaRandom {
        JavaRandom {
            seed: (seed ^ JavaRandom::MULTIPLIER) & JavaRandom::MASK,
        }
    }

    fn letter(&mut self) -> u8 {
        loop {
            self.seed = self
                .seed
                .wrapping_mul(JavaRandom::MULTIPLIER)
                .wrapping_add(0xb)
                & JavaRandom::MASK;
            let drawn = (self.seed >> 17) as u32;
            let number = drawn % 26;
            if drawn - number <= (1 << 31) - 26 {
                return b'A' + number as u8;
            }
        }
    }

    /// Returns `len` copies of one random letter, as `EndToEndLatency` does for its payloads.
    pub(crate) fn repeat_random_letter(&mut self, len: usize) -> Vec<u8> {
        vec![self.letter(); len]
    }
}

/// Records of one size that consist of random letters.
///
/// Generation would dominate the per-record cost, so payloads repeat after
/// [`RandomPayloads::POOL_BYTES`]. That far exceeds a batch, so compression is unaffected.
pub(crate) struct RandomPayloads {
    random: SplittableRandom,
    size: usize,
    records: Vec<u8>,
    /// The number of pooled payloads, or 0 if they are never reused.
    distinct: usize,
    next: usize,
}

impl RandomPayloads {
    const POOL_BYTES: usize = 4 << 20;

    /// With `fresh`, no record is reused. `size` and the producer's `batch_size` are in bytes.
    pub(crate) fn new(seed: u64, size: usize, batch_size: usize, fresh: bool) -> RandomPayloads {
        let pool = RandomPayloads::POOL_BYTES.max(batch_size.saturating_mul(2));
        let distinct = if fresh { 0 } else { pool.div_ceil(size.max(1)) };
        RandomPayloads {
            random: SplittableRandom::new(seed),
            size,
            records: Vec::new(),
            distinct,
            next: 0,
        }
    }

    pub(crate) fn next(&mut self) -> &[u8] {
        if self.distinct == 0 {
            self.records.resize(self.size, 0);
            self.random.letters(&mut self.records);
            return &self.records;
        }
        let from = self.next * self.size;
        if self.records.len() == from {
            self.records.resize(from + self.size, 0);
            self.random.letters(&mut self.records[from..]);
        }
        self.next = (self.next + 1) % self.distinct;
        &self.records[from..from + self.size]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected records are what Kafka's own tool sends.
    #[test]
    fn random_payloads_match_kafkas_tool() {
        let mut letters = RandomPayloads::new(0, 20, 16384, false);
        let records: Vec<String> = (0..3)
            .map(|_| String::from_utf8_lossy(letters.next()).into_owned())
            .collect();
        assert_eq!(records, GOLDEN);
        let mut fresh = RandomPayloads::new(0, 20, 16384, true);
        assert!((0..3).all(|at| fresh.next() == GOLDEN[at].as_bytes()));
    }

    const GOLDEN: [&str; 3] = [
        "YQHHNEBSEPDNSEIFGAMS",
        "UJXKOLTXSPLGHDIOYZJF",
        "NIDSPWHZMKVJAXDBZFCO",
    ];

    #[test]
    fn payloads_repeat_only_after_the_pool_is_exhausted() {
        let mut letters = RandomPayloads::new(0, 1 << 20, 16384, false);
        let first = letters.next().to_vec();
        for _ in 0..3 {
            assert!(letters.next() != first);
        }
        assert!(letters.next() == first);
        let mut empty = RandomPayloads::new(0, 0, 16384, false);
        assert!((0..10).all(|_| empty.next().is_empty()));
    }

    #[test]
    fn payloads_are_chosen_as_by_kafkas_tool() {
        let mut random = SplittableRandom::new(0);
        let chosen: Vec<&str> = (0..10)
            .map(|_| ["a", "", "b", ""][random.below(4) as usize])
            .collect();
        assert_eq!(chosen, ["", "", "", "b", "b", "", "", "", "", ""]);
    }

    /// The calls alternate between an empty key and a value of one byte, three times.
    #[test]
    fn e2e_latency_payloads_match_kafkas_tool() {
        let mut random = JavaRandom::new(0);
        let drawn: Vec<Vec<u8>> = (0..6)
            .map(|at| random.repeat_random_letter(at % 2))
            .collect();
        assert_eq!(drawn, [&b""[..], b"S", b"", b"V", b"", b"J"]);
    }
}
