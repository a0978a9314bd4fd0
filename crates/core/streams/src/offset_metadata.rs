//! The metadata of a committed offset, as Java's `TopicPartitionMetadata` writes it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::layout::{FieldReader, put_sized};

/// A partition time that marks metadata without stream times.
const NO_TIMES: i64 = i64::MIN;

pub(crate) fn encode(partition_time: i64, numbers: &[(&str, i64)]) -> String {
    let mut out = vec![2];
    out.extend(partition_time.to_be_bytes());
    if !numbers.is_empty() {
        out.extend((numbers.len() as i32).to_be_bytes());
    }
    for (name, number) in numbers {
        put_sized(&mut out, Some(name.as_bytes()));
        out.extend(number.to_be_bytes());
    }
    STANDARD.encode(out)
}

/// Adds a named number to the metadata, whether or not it has stream times.
pub(crate) fn add_entry(metadata: &str, name: &str, number: i64) -> String {
    let (time, numbers) = parse(metadata).unwrap_or((NO_TIMES, Vec::new()));
    encode(
        time,
        &Vec::from_iter(
            numbers
                .iter()
                .map(|(name, number)| (name.as_str(), *number))
                .chain([(name, number)]),
        ),
    )
}

pub(crate) fn get_entry(metadata: &str, name: &str) -> Option<i64> {
    parse(metadata)?
        .1
        .into_iter()
        .find(|(known, _)| known == name)
        .map(|(_, number)| number)
}

/// Adds a fresh task's initial stream times to metadata that has none.
pub(crate) fn init_stream_times(metadata: &str) -> String {
    let (_, numbers) = parse(metadata).unwrap_or_default();
    encode(
        -1,
        &Vec::from_iter(
            numbers
                .iter()
                .map(|(name, number)| (name.as_str(), *number)),
        ),
    )
}

/// Returns the partition time and the named numbers, or `None` without stream times.
pub(crate) fn decode(metadata: &str) -> Option<(i64, Vec<(String, i64)>)> {
    parse(metadata).filter(|(time, _)| *time != NO_TIMES)
}

/// Returns the partition time and the named entries, or `None` for another format.
fn parse(metadata: &str) -> Option<(i64, Vec<(String, i64)>)> {
    let bytes = STANDARD.decode(metadata).ok()?;
    let mut fields = FieldReader(&bytes);
    let [1 | 2] = fields.array().ok()? else {
        return None;
    };
    let time = fields.i64().ok()?;
    let mut numbers = Vec::new();
    for _ in 0..fields.i32().unwrap_or(0) {
        numbers.push((
            String::from_utf8(fields.sized().ok()??.to_vec()).ok()?,
            fields.i64().ok()?,
        ));
    }
    Some((time, numbers))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn encoding_matches_java() {
        assert_eq!(
            STANDARD.decode(encode(5, &[])).unwrap(),
            [2, 0, 0, 0, 0, 0, 0, 0, 5]
        );
        let text = encode(5, &[("s", 7)]);
        assert_eq!(
            STANDARD.decode(&text).unwrap()[9..],
            [0, 0, 0, 1, 0, 0, 0, 1, b's', 0, 0, 0, 0, 0, 0, 0, 7]
        );
        assert_eq!(decode(&text), Some((5, vec![("s".to_owned(), 7)])));
        assert_eq!(decode(""), None);
    }

    #[test]
    fn added_number_is_not_mistaken_for_stream_times() {
        let bare = add_entry("", "n", 3);
        assert_eq!((decode(&bare), get_entry(&bare, "n")), (None, Some(3)));
        assert_eq!(init_stream_times(&bare), encode(-1, &[("n", 3)]));
        assert_eq!(
            add_entry(&encode(5, &[("s", 7)]), "n", 3),
            encode(5, &[("s", 7), ("n", 3)])
        );
    }

    proptest! {
        #[test]
        fn truncated_map_is_rejected(name in "[a-z]{0,9}", cut in 1..12_usize) {
            let bytes = STANDARD.decode(encode(5, &[(&name, 7)])).unwrap();
            prop_assert_eq!(decode(&STANDARD.encode(&bytes[..bytes.len() - cut])), None);
        }
    }
}
