//! The metadata of a committed offset, as Java's `TopicPartitionMetadata` writes it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::layout::{Fields, put_sized};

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

/// Returns the partition's time and the named numbers, or `None` for what another program wrote.
pub(crate) fn decode(metadata: &str) -> Option<(i64, Vec<(String, i64)>)> {
    let bytes = STANDARD.decode(metadata).ok()?;
    let mut fields = Fields(&bytes);
    let [1 | 2] = fields.array().ok()? else { return None };
    let (time, mut numbers) = (fields.i64().ok()?, Vec::new());
    for _ in 0..fields.i32().unwrap_or(0) {
        numbers.push((String::from_utf8(fields.sized().ok()??.to_vec()).ok()?, fields.i64().ok()?));
    }
    Some((time, numbers))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_bytes_are_javas() {
        assert_eq!(STANDARD.decode(encode(5, &[])).unwrap(), [2, 0, 0, 0, 0, 0, 0, 0, 5]);
        let text = encode(5, &[("s", 7)]);
        assert_eq!(STANDARD.decode(&text).unwrap()[9..], [0, 0, 0, 1, 0, 0, 0, 1, b's', 0, 0, 0, 0, 0, 0, 0, 7]);
        assert_eq!(decode(&text), Some((5, vec![("s".to_owned(), 7)])));
        assert_eq!(decode(""), None);
    }

    proptest! {
        #[test]
        fn a_cut_map_is_refused(name in "[a-z]{0,9}", cut in 1..12_usize) {
            let bytes = STANDARD.decode(encode(5, &[(&name, 7)])).unwrap();
            prop_assert_eq!(decode(&STANDARD.encode(&bytes[..bytes.len() - cut])), None);
        }
    }
}
