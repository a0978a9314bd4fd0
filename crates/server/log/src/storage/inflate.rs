//! The fast path of batch validation: decompresses a produced batch into one buffer and scans its
//! records. Nearly every batch is small and regular enough for it.
//!
//! This module never rejects a batch. A large, malformed or unusually framed one stays
//! [`BatchInspection::Unknown`], and the validator streams it record by record.
//!
//! Invariant: the fast path accepts only records that the streaming path can read too.
//! Invariant: the work for a batch ends after about `MAX_INFLATED_BYTES`.

use std::io::Cursor;

use flate2::{FlushDecompress, Status};
use ottla_wire::protocol::batch::{BATCH_OVERHEAD, BatchView, LOG_OVERHEAD, Survey};
use ottla_wire::protocol::compression::Compression;
use parking_lot::{Mutex, MutexGuard};
use zstd::zstd_safe::{self, DCtx};

/// The fast path's decompressed size limit (1-2 ms of work). Default clients stay within it.
const MAX_INFLATED_BYTES: usize = 1 << 20;
/// The byte range of the length field in a batch header.
const LENGTH_FIELD: std::ops::Range<usize> = 8..12;
/// The byte of a batch's header that holds the codec, and the codec's bits in it.
const CODEC_BYTE: usize = 22;
const CODEC_MASK: u8 = 0x07;

/// What is known about the records of a client's batch before it is validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchInspection {
    Unknown,
    /// Producers are configured as trusted, so validating the header may suffice.
    Trusted,
    /// The decompressed size, with a summary of the records unless they are invalid or unusual.
    Inflated {
        size_bytes: usize,
        survey: Option<Survey>,
    },
}

/// A pool of decoders and buffers, which cost more to create than a small batch to decompress. Its
/// size is bounded by the number of concurrent users.
#[derive(Default)]
pub struct InflaterPool {
    idle: Mutex<Vec<Inflater>>,
}

impl InflaterPool {
    /// Decompresses a batch and scans its records. `read` gets the result, whose CRC is stale.
    pub fn inspect(
        &self,
        batch: &BatchView<'_>,
        read: Option<&mut dyn FnMut(&BatchView<'_>)>,
    ) -> BatchInspection {
        if batch.payload().len() > MAX_INFLATED_BYTES {
            return BatchInspection::Unknown;
        }

        let mut inflater = self.idle().pop().unwrap_or_default();
        let content = inflater.inspect(batch).unwrap_or(BatchInspection::Unknown);
        if let Some(read) = read
            && content != BatchInspection::Unknown
            && let Ok(inflated) = BatchView::parse(&inflater.batch)
        {
            read(&inflated);
        }

        // Do not pool oversized buffers, which a single large lz4 or snappy block can cause.
        if inflater.batch.capacity() <= 4 * MAX_INFLATED_BYTES {
            self.idle().push(inflater);
        }
        content
    }

    /// Frees the idle decoders. Called about once a second.
    pub fn release(&self) {
        // They are freed after the lock is released.
        let idle = std::mem::take(&mut *self.idle());
        drop(idle);
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Inflater>> {
        self.idle.lock()
    }
}

#[derive(Default)]
struct Inflater {
    /// The decompressed batch.
    batch: Vec<u8>,
    gzip: Option<flate2::Decompress>,
    zstd: Option<DCtx<'static>>,
}

impl Inflater {
    fn inspect(&mut self, batch: &BatchView<'_>) -> Option<BatchInspection> {
        self.batch.clear();
        self.batch
            .extend_from_slice(&batch.bytes()[..BATCH_OVERHEAD]);
        match batch.header().compression().ok()? {
            Compression::Gzip => self.gzip(batch.payload())?,
            Compression::Zstd => self.zstd(batch.payload())?,
            codec => codec
                .decompress_into(batch.payload(), MAX_INFLATED_BYTES, &mut self.batch)
                .ok()?,
        }

        // Make the copied header describe an uncompressed batch.
        let length = i32::try_from(self.batch.len() - LOG_OVERHEAD).ok()?;
        self.batch[LENGTH_FIELD].copy_from_slice(&length.to_be_bytes());
        self.batch[CODEC_BYTE] &= !CODEC_MASK;

        let survey = BatchView::parse(&self.batch).ok()?.survey();
        Some(BatchInspection::Inflated {
            size_bytes: self.batch.len() - BATCH_OVERHEAD,
            survey,
        })
    }

    /// Appends the content of exactly one gzip member without optional fields (RFC 1952).
    ///
    /// libdeflate is slightly faster, but accepts streams that a Java consumer's zlib rejects.
    fn gzip(&mut self, member: &[u8]) -> Option<()> {
        /// The magic, the method deflate, and no flags.
        const GZIP_HEADER: [u8; 4] = [0x1f, 0x8b, 8, 0];
        /// The spare output capacity that the decoder's fast loop needs.
        const SLACK_BYTES: usize = 512;

        let (header, rest) = member.split_first_chunk::<10>()?;
        let (rest, size) = rest.split_last_chunk::<4>()?;
        let (deflated, checksum) = rest.split_last_chunk::<4>()?;
        let size = usize::try_from(u32::from_le_bytes(*size)).ok()?;
        if !header.starts_with(&GZIP_HEADER) || size > MAX_INFLATED_BYTES {
            return None;
        }

        let decoder = self
            .gzip
            .get_or_insert_with(|| flate2::Decompress::new(false));
        decoder.reset(false);
        self.batch.resize(BATCH_OVERHEAD + size + SLACK_BYTES, 0);

        let status = decoder
            .decompress(
                deflated,
                &mut self.batch[BATCH_OVERHEAD..],
                FlushDecompress::Finish,
            )
            .ok()?;

        self.batch.truncate(BATCH_OVERHEAD + size);
        let mut crc = flate2::Crc::new();
        crc.update(&self.batch[BATCH_OVERHEAD..]);
        let is_whole = status == Status::StreamEnd
            && decoder.total_in() == deflated.len() as u64
            && decoder.total_out() == size as u64;
        (is_whole && crc.sum() == u32::from_le_bytes(*checksum)).then_some(())
    }

    /// Appends the content of exactly one zstd frame (RFC 8878).
    ///
    /// One-shot decoding ignores the frame's window size, so it is checked here: streaming
    /// consumers reject windows above 128 MiB and back-references beyond the window.
    fn zstd(&mut self, frame: &[u8]) -> Option<()> {
        const ZSTD_SINGLE_SEGMENT_FLAG: u8 = 0x20;
        const MAX_WINDOW_BYTES: u64 = 128 << 20;

        // A frame begins with the magic number, the flags and the window descriptor.
        let &[0x28, 0xb5, 0x2f, 0xfd, flags, window, ..] = frame else {
            return None;
        };
        let window_bytes = match flags & ZSTD_SINGLE_SEGMENT_FLAG {
            // The descriptor has a 5-bit exponent and a 3-bit mantissa.
            0 => (8 + u64::from(window & 7)) << (7 + (window >> 3)),
            // The window is as large as the content.
            _ => MAX_WINDOW_BYTES,
        };
        if window_bytes > MAX_WINDOW_BYTES
            || zstd_safe::find_frame_compressed_size(frame) != Ok(frame.len())
        {
            return None;
        }

        if self.zstd.is_none() {
            self.zstd = DCtx::try_create();
        }

        // Memory that is reserved but never written costs nothing.
        self.batch.reserve_exact(MAX_INFLATED_BYTES);
        let mut end = Cursor::new(&mut self.batch);
        end.set_position(BATCH_OVERHEAD as u64);
        let size = self.zstd.as_mut()?.decompress(&mut end, frame).ok()?;
        (size <= MAX_INFLATED_BYTES && size as u64 <= window_bytes).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use ottla_wire::common::random::Random;
    use ottla_wire::protocol::batch::{BatchBuilder, DecompressionLimits};

    use super::*;

    const CODECS: [Compression; 4] = [
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ];

    fn batch(compression: Compression, records: i64, value_bytes: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new(compression);
        for number in 0..records {
            builder
                .append(
                    1000 + number,
                    None,
                    Some(&vec![number as u8; value_bytes]),
                    &[],
                )
                .expect("appended");
        }
        builder.finish_vec().expect("finished")
    }

    fn with_payload(batch: &[u8], payload: &[u8]) -> Vec<u8> {
        let mut bytes = [&batch[..BATCH_OVERHEAD], payload].concat();
        let length = (bytes.len() - LOG_OVERHEAD) as i32;
        bytes[LENGTH_FIELD].copy_from_slice(&length.to_be_bytes());
        bytes
    }

    fn inspect(inflaters: &InflaterPool, bytes: &[u8]) -> BatchInspection {
        inflaters.inspect(&BatchView::parse(bytes).expect("a batch"), None)
    }

    #[test]
    fn one_pooled_inflater_handles_every_codec() {
        let inflaters = InflaterPool::default();
        for (records, value_bytes) in [(1, 0), (900, 1000), (10, 100)] {
            let plain = batch(Compression::None, records, value_bytes);
            let survey = BatchView::parse(&plain).expect("a batch").survey();
            assert!(survey.is_some());

            for codec in CODECS {
                let content = inspect(&inflaters, &batch(codec, records, value_bytes));
                assert_eq!(
                    content,
                    BatchInspection::Inflated {
                        size_bytes: plain.len() - BATCH_OVERHEAD,
                        survey
                    },
                    "{codec}"
                );
            }
        }

        assert_eq!(inflaters.idle().len(), 1);
        inflaters.release();
        assert_eq!(inflaters.idle().capacity(), 0);
    }

    #[test]
    fn a_large_batch_falls_back_to_streaming() {
        for codec in CODECS {
            assert_eq!(
                inspect(
                    &InflaterPool::default(),
                    &batch(codec, 1, MAX_INFLATED_BYTES)
                ),
                BatchInspection::Unknown,
                "{codec}"
            );
        }
    }

    #[test]
    fn zstd_uses_the_fast_path_unless_its_window_is_too_large() {
        let plain = batch(Compression::None, 10, 100);

        // Java's producer streams, so its frames have a window and no size.
        let mut encoder = zstd::stream::Encoder::new(Vec::new(), 3).expect("an encoder");
        encoder
            .write_all(&plain[BATCH_OVERHEAD..])
            .and_then(|()| encoder.flush())
            .expect("written");

        let mut bytes = with_payload(
            &batch(Compression::Zstd, 10, 100),
            &encoder.finish().expect("finished"),
        );
        for (window, is_surveyed) in [
            (17 << 3, true),
            (17 << 3 | 1, false),
            (0xff, false),
            (0, false),
        ] {
            bytes[BATCH_OVERHEAD + 5] = window;
            let content = inspect(&InflaterPool::default(), &bytes);
            assert_eq!(
                matches!(
                    content,
                    BatchInspection::Inflated {
                        survey: Some(_),
                        ..
                    }
                ),
                is_surveyed,
                "{window}"
            );
        }
    }

    #[test]
    fn the_fast_path_accepts_only_what_streaming_accepts() {
        let inflaters = InflaterPool::default();
        let mut random = Random::new(23);
        for codec in CODECS {
            let whole = batch(codec, 5, 20);
            let mut surveyed = 0;
            let mut refused = 0;
            for _ in 0..2000 {
                let mut payload = whole[BATCH_OVERHEAD..].to_vec();
                let at = random.below(payload.len() as u64) as usize;
                match random.below(8) {
                    0 => payload.truncate(at),
                    1 => payload.extend_from_within(..),
                    2 => payload.extend_from_within(at..),
                    3 => {}
                    _ => payload[at] ^= 1 << random.below(8),
                }

                let bytes = with_payload(&whole, &payload);
                let view = BatchView::parse(&bytes).expect("a batch");
                let streamed: Result<Vec<_>, _> =
                    view.summaries(DecompressionLimits::default()).collect();
                refused += u32::from(streamed.is_err());

                if let BatchInspection::Inflated {
                    survey: Some(survey),
                    ..
                } = inflaters.inspect(&view, None)
                {
                    let records =
                        streamed.unwrap_or_else(|error| panic!("{codec}: {error}: {payload:?}"));
                    assert_eq!(
                        records.iter().map(|record| record.timestamp).max(),
                        Some(survey.max_timestamp)
                    );
                    assert_eq!(
                        records.iter().map(|record| record.offset).eq(0..5),
                        survey.offsets_are_dense
                    );
                    surveyed += 1;
                }
            }

            assert!(
                surveyed > 200 && refused > 500,
                "{codec}: {surveyed} {refused}"
            );
        }
    }
}
