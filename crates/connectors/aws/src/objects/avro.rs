//! Writes Avro's container files. Source: "Object Container Files" in the Avro specification.
//!
//! Records are buffered with a length prefix, and grouped into blocks when the object is written.

use std::io::{self, BufRead, BufReader, Cursor, Read, Write};

use flate2::write::DeflateEncoder;
use flate2::{Compression, Crc};
use md5::{Digest, Md5};
use ottla_connect_api::{ConnectError, Result, Value};
use ottla_data::registry::AvroWriter;
use ottla_schema::avro::binary::{write_bytes, write_long};

use super::store::Content;

/// A block is closed once it reaches this size.
const BLOCK_BYTES: usize = 64_000;
const MARKER_BYTES: usize = 16;

pub(super) fn write_record(writer: &AvroWriter, value: &Value, out: &mut Vec<u8>) -> Result<()> {
    let start = out.len() + 4;
    out.resize(start, 0);
    writer.write(value, out)?;
    let length = u32::try_from(out.len() - start)
        .map_err(|_| ConnectError::data("the record is larger than 4 GiB"))?;
    out[start - 4..start].copy_from_slice(&length.to_le_bytes());
    Ok(())
}

/// Builds an Avro container file from buffered records. Also returns its header length.
pub(super) fn build_container_file(
    writer: &AvroWriter,
    codec: &'static str,
    records: Content,
) -> (Content, usize) {
    let mut header = b"Obj\x01".to_vec();
    // The metadata is an Avro map: one block of two entries, then an empty block.
    write_long(&mut header, 2);
    for text in ["avro.schema", writer.text(), "avro.codec", codec] {
        write_bytes(&mut header, text.as_bytes());
    }
    write_long(&mut header, 0);
    let length = header.len() + MARKER_BYTES;
    let blocks = Blocks {
        records: BufReader::new(records),
        codec,
        marker: None,
        ready: Cursor::default(),
    };
    (Box::new(Cursor::new(header).chain(blocks)), length)
}

/// A reader that yields the header's sync marker, followed by the data blocks.
struct Blocks {
    records: BufReader<Content>,
    codec: &'static str,
    /// The sync marker: a hash of the first record instead of random bytes. A replay then writes an
    /// identical file, and the header identifies the first record.
    marker: Option<[u8; MARKER_BYTES]>,
    ready: Cursor<Vec<u8>>,
}

impl Blocks {
    /// Returns an empty vector after the last block.
    fn next_block(&mut self) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        let mut data = Vec::new();
        let mut count = 0;
        while data.len() < BLOCK_BYTES && !self.records.fill_buf()?.is_empty() {
            let mut length = [0; 4];
            let start = data.len();
            self.records.read_exact(&mut length)?;
            data.resize(start + u32::from_le_bytes(length) as usize, 0);
            self.records.read_exact(&mut data[start..])?;
            count += 1;
            if self.marker.is_none() {
                // The sync marker is the first record's hash. It ends the header, and then each
                // block.
                out.extend_from_slice(self.marker.insert(Md5::digest(&data).into()));
            }
        }

        let Some(marker) = self.marker.filter(|_| count > 0) else {
            return Ok(out);
        };

        let data = compress_block(self.codec, data)?;
        write_long(&mut out, count);
        write_bytes(&mut out, &data);
        out.extend(marker);
        Ok(out)
    }
}

impl Read for Blocks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.ready.fill_buf()?.is_empty() {
            self.ready = Cursor::new(self.next_block()?);
        }
        self.ready.read(buffer)
    }
}

fn compress_block(codec: &str, data: Vec<u8>) -> io::Result<Vec<u8>> {
    match codec {
        "deflate" => {
            let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
            encoder.write_all(&data)?;
            encoder.finish()
        }
        "snappy" => {
            let mut out = snap::raw::Encoder::new().compress_vec(&data)?;
            let mut crc = Crc::new();
            crc.update(&data);
            out.extend(crc.sum().to_be_bytes());
            Ok(out)
        }
        _ => Ok(data),
    }
}
