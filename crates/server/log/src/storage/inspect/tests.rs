//! Tests of reading damaged and padded files.

use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;

use super::*;
use crate::storage::padding::ALIGNMENT_BYTES;

fn write_temp_file(name: &str, content: &[u8]) -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().expect("temporary directory");
    let path = dir.path().join(name);
    fs::write(&path, content).expect("written");
    (dir, path)
}

#[test]
fn padding_is_distinguished_from_corruption() {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.append(0, None, None, &[]).expect("appended");
    let mut content = builder.finish_vec().expect("finished");
    let piece = ALIGNMENT_BYTES as usize;
    for (len, last, is_padding) in [(piece, 0, true), (piece - 1, 0, false), (piece, 1, false)] {
        content.resize(len, 0);
        *content.last_mut().expect("some") = last;
        let (_dir, path) = write_temp_file("00000000000000000000.log", &content);
        let log = LogFile::open(&path).expect("opened");
        let mut batches = log.batches(0, u64::MAX);
        assert!(!batches.is_at_padding().expect("read"));
        assert!(batches.next_batch().expect("read").is_some());
        assert_eq!(batches.is_at_padding().expect("read"), is_padding);
    }
}

#[test]
fn a_zero_length_error_names_the_file() {
    let (_dir, path) = write_temp_file("00000000000000000000.log", &[0; 100]);
    let log = LogFile::open(&path).expect("opened");
    let error = log
        .batches(0, u64::MAX)
        .next_batch()
        .expect_err("no batch")
        .to_string();
    assert_eq!(
        error,
        format!(
            "Found record size 0 smaller than minimum record overhead (14) in file {}.",
            path.display()
        )
    );
}

#[test]
fn index_entries_are_found_and_checked() {
    let entries = [(3i32, 0i32), (7, 100), (9, 220)];
    let content: Vec<u8> = entries
        .iter()
        .flat_map(|(offset, position)| [offset.to_be_bytes(), position.to_be_bytes()].concat())
        .collect();
    let (_dir, path) = write_temp_file("00000000000000000010.index", &content);
    let mut index = OffsetIndexFile::open(&path, 10).expect("opened");
    assert_eq!(index.len(), 3);
    assert_eq!(
        index.entry(1).expect("read"),
        OffsetPosition {
            offset: 17,
            position: 100
        }
    );
    assert_eq!(
        index.lookup(12).expect("read"),
        OffsetPosition {
            offset: 10,
            position: 0
        }
    );

    assert_eq!(
        index.lookup(18).expect("read"),
        OffsetPosition {
            offset: 17,
            position: 100
        }
    );

    index.sanity_check().expect("sane");
    let (_dir, path) = write_temp_file("00000000000000000010.index", &content[..23]);
    let error = OffsetIndexFile::open(&path, 10)
        .expect("opened")
        .sanity_check()
        .expect_err("torn")
        .to_string();
    assert!(
        error.ends_with("is corrupt, found 23 bytes which is neither positive nor a multiple of 8"),
        "{error}"
    );
}

#[test]
fn a_large_index_is_read_entry_by_entry() {
    let content: Vec<u8> = (0..5000i64)
        .flat_map(|n| [&n.to_be_bytes()[..], &(n as i32).to_be_bytes()].concat())
        .collect();
    let (_dir, path) = write_temp_file("00000000000000000000.timeindex", &content);
    let mut index = TimeIndexFile::open(&path, 0).expect("opened");
    for n in [0, 4999, 1023, 1024, 17] {
        assert_eq!(
            index.entry(n).expect("read"),
            TimestampOffset {
                timestamp: n as i64,
                offset: n as i64
            }
        );
    }
}
