//! Thread-local compressors. Allocating one's tables costs more than compressing a small batch.
//!
//! gzip uses libdeflate, which cannot stream but is twice as fast as zlib at the same level.

use std::cell::RefCell;
use std::io::{self, Cursor};
use std::thread::LocalKey;

use libdeflater::CompressionLvl;

/// A cached compressor and its level. A request for another level replaces it.
type CachedCompressor<C> = RefCell<Option<(i32, C)>>;

thread_local! {
    static GZIP: CachedCompressor<libdeflater::Compressor> = const { RefCell::new(None) };
    static ZSTD: CachedCompressor<zstd::bulk::Compressor<'static>> = const { RefCell::new(None) };
}

fn with_cached<C, T>(
    kept: &'static LocalKey<CachedCompressor<C>>,
    level: i32,
    make: impl FnOnce() -> io::Result<C>,
    compress: impl FnOnce(&mut C) -> io::Result<T>,
) -> io::Result<T> {
    kept.with_borrow_mut(|kept| {
        let (_, compressor) = match kept.take() {
            Some(found) if found.0 == level => kept.insert(found),
            _ => kept.insert((level, make()?)),
        };
        compress(compressor)
    })
}

/// Appends `input` to `out` as one gzip member. `level` is 1 to 9.
pub(super) fn gzip_into(level: i32, input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let make = || {
        Ok(libdeflater::Compressor::new(
            CompressionLvl::new(level).map_err(|_| io::ErrorKind::InvalidInput)?,
        ))
    };
    with_cached(&GZIP, level, make, |compressor| {
        let start = out.len();
        out.resize(start + compressor.gzip_compress_bound(input.len()), 0);
        let size = compressor
            .gzip_compress(input, &mut out[start..])
            .map_err(io::Error::other)?;
        out.truncate(start + size);
        Ok(())
    })
}

/// Appends `input` to `out` as one zstd frame that declares its size.
pub(super) fn zstd_into(level: i32, input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    with_cached(
        &ZSTD,
        level,
        || zstd::bulk::Compressor::new(level),
        |compressor| {
            out.reserve(zstd::zstd_safe::compress_bound(input.len()));
            let mut end = Cursor::new(out);
            end.set_position(end.get_ref().len() as u64);
            compressor.compress_to_buffer(input, &mut end).map(drop)
        },
    )
}
