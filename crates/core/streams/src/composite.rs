//! Serialization of tuples, lists, sets and maps, composed from their element formats.
//!
//! An element is `01` for null, or `02` and its bytes. A number's bytes are made sortable, and all
//! others are escaped and terminated. `00` follows the last element. So tuples and lists sort by
//! their elements, and no value is empty, which a join by foreign key would treat as null.
//!
//! Invariant: this encoding is stored in users' topics, so it must never change. Sets and maps are
//! sorted by their serialized bytes, so that equal keys go to the same partition.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::hash::{BuildHasher, Hash};

use crate::codec::Data;
use crate::context::Flow;
use crate::error::BoxError;
use crate::format::Format;
use crate::layout::{FieldReader, put_escaped};

const END: u8 = 0;
const NULL: u8 = 1;
const PRESENT: u8 = 2;

fn malformed_error() -> BoxError {
    "invalid encoding of a tuple or collection; if the data is JSON, wrap the type in AsJson".into()
}

fn write_element<T: 'static>(
    format: &Format<T>,
    topic: &str,
    element: &T,
    out: &mut Vec<u8>,
) -> Flow {
    match format.encode(topic, element)? {
        None => out.push(NULL),
        Some(mut bytes) if format.order.width().is_some() => {
            format.order.make_sortable(&mut bytes);
            out.push(PRESENT);
            out.extend(bytes);
        }
        Some(bytes) => {
            out.push(PRESENT);
            put_escaped(out, &bytes);
        }
    }
    Ok(())
}

fn read_element<T: 'static>(
    format: &Format<T>,
    topic: &str,
    fields: &mut FieldReader<'_>,
) -> Flow<T> {
    let bytes = match (fields.array(), format.order.width()) {
        (Ok([NULL]), _) => None,
        (Ok([PRESENT]), None) => Some(fields.escaped().map_err(|_| malformed_error())?),
        (Ok([PRESENT]), Some(width)) => {
            let mut bytes = fields.take(width).map_err(|_| malformed_error())?.to_vec();
            format.order.restore(&mut bytes);
            Some(bytes)
        }
        _ => return Err(malformed_error()),
    };
    format
        .decode(topic, bytes.as_deref())?
        .ok_or_else(malformed_error)
}

fn read_entries<C: FromIterator<T>, T>(
    bytes: &[u8],
    mut take: impl FnMut(&mut FieldReader<'_>) -> Flow<T>,
) -> Flow<C> {
    let mut fields = FieldReader(bytes);
    std::iter::from_fn(|| (fields.0 != [END]).then(|| take(&mut fields))).collect()
}

/// Writes entries sorted by their serialized bytes.
fn put_sorted<T>(
    entries: impl IntoIterator<Item = T>,
    out: &mut Vec<u8>,
    put: impl Fn(T, &mut Vec<u8>) -> Flow,
) -> Flow {
    let mut all = Vec::new();
    for entry in entries {
        let mut bytes = Vec::new();
        put(entry, &mut bytes)?;
        all.push(bytes);
    }
    all.sort_unstable();
    out.extend(all.into_iter().flatten().chain([END]));
    Ok(())
}

fn list<C: FromIterator<T> + 'static, T: Data>() -> Option<Format<C>>
where
    for<'a> &'a C: IntoIterator<Item = &'a T>,
{
    let written = T::format()?;
    let read = T::format()?;
    Some(Format::new(
        move |topic, list: &C, out| {
            list.into_iter()
                .try_for_each(|element| write_element(&written, topic, element, out))?;
            out.push(END);
            Ok(())
        },
        move |topic, bytes| read_entries(bytes, |fields| read_element(&read, topic, fields)),
    ))
}

fn set<C: FromIterator<T> + 'static, T: Data>() -> Option<Format<C>>
where
    for<'a> &'a C: IntoIterator<Item = &'a T>,
{
    let written = T::format()?;
    let read = T::format()?;
    Some(Format::new(
        move |topic, set: &C, out| {
            put_sorted(set, out, |element, out| {
                write_element(&written, topic, element, out)
            })
        },
        move |topic, bytes| read_entries(bytes, |fields| read_element(&read, topic, fields)),
    ))
}

fn map<C: FromIterator<(K, V)> + 'static, K: Data, V: Data>() -> Option<Format<C>>
where
    for<'a> &'a C: IntoIterator<Item = (&'a K, &'a V)>,
{
    let written = (K::format()?, V::format()?);
    let read = written.clone();
    Some(Format::new(
        move |topic, map: &C, out| {
            put_sorted(map, out, |(key, value), out| {
                write_element(&written.0, topic, key, out)
                    .and_then(|()| write_element(&written.1, topic, value, out))
            })
        },
        move |topic, bytes| {
            read_entries(bytes, |fields| {
                Ok((
                    read_element(&read.0, topic, fields)?,
                    read_element(&read.1, topic, fields)?,
                ))
            })
        },
    ))
}

// `u8` must not implement `Data`, or this impl would overlap with that for `Vec<u8>`.
impl<T: Data> Data for Vec<T> {
    fn format() -> Option<Format<Self>> {
        list::<Self, T>()
    }
}

impl<T: Data> Data for VecDeque<T> {
    fn format() -> Option<Format<Self>> {
        list::<Self, T>()
    }
}

impl<T: Data + Ord> Data for BTreeSet<T> {
    fn format() -> Option<Format<Self>> {
        set::<Self, T>()
    }
}

impl<T: Data + Eq + Hash, S: BuildHasher + Default + Clone + Send + Sync + 'static> Data
    for HashSet<T, S>
{
    fn format() -> Option<Format<Self>> {
        set::<Self, T>()
    }
}

impl<K: Data + Ord, V: Data> Data for BTreeMap<K, V> {
    fn format() -> Option<Format<Self>> {
        map::<Self, K, V>()
    }
}

impl<K: Data + Eq + Hash, V: Data, S: BuildHasher + Default + Clone + Send + Sync + 'static> Data
    for HashMap<K, V, S>
{
    fn format() -> Option<Format<Self>> {
        map::<Self, K, V>()
    }
}

macro_rules! tuples {
    ($(($($name:ident $at:tt),*))*) => {$(
        impl<$($name: Data),*> Data for ($($name,)*) {
            fn format() -> Option<Format<Self>> {
                let written = ($($name::format()?,)*);
                let read = written.clone();
                Some(Format::new(
                    move |topic, tuple: &Self, out| {
                        $(write_element(&written.$at, topic, &tuple.$at, out)?;)*
                        out.push(END);
                        Ok(())
                    },
                    move |topic, bytes| {
                        let mut fields = FieldReader(bytes);
                        let tuple = ($(read_element(&read.$at, topic, &mut fields)?,)*);
                        if fields.0 == [END] { Ok(tuple) } else { Err(malformed_error()) }
                    },
                ))
            }
        }
    )*};
}

tuples! {
    (A 0)
    (A 0, B 1)
    (A 0, B 1, C 2)
    (A 0, B 1, C 2, D 3)
    (A 0, B 1, C 2, D 3, E 4)
    (A 0, B 1, C 2, D 3, E 4, F 5)
    (A 0, B 1, C 2, D 3, E 4, F 5, G 6)
    (A 0, B 1, C 2, D 3, E 4, F 5, G 6, H 7)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes<T: Data>(value: &T) -> Vec<u8> {
        T::format().unwrap().encode("t", value).unwrap().unwrap()
    }

    fn read<T: Data>(bytes: &[u8]) -> Flow<Option<T>> {
        T::format().unwrap().decode("t", Some(bytes))
    }

    type Key = (String, Option<i16>, Vec<u64>, f64);

    fn key() -> impl Strategy<Value = Key> {
        let float = prop::sample::select(vec![f64::NEG_INFINITY, -2.5, -0.1, 0.0, 0.1, 1e300]);
        (
            "[\\x00a]{0,2}",
            prop::option::of(-1..2_i16),
            prop::collection::vec(0..2_u64, 0..3),
            float,
        )
    }

    #[test]
    fn encoding_is_stable() {
        assert_eq!(
            bytes(&("a\0".to_owned(), -2_i16, None::<bool>)),
            b"\x02a\0\xff\0\0\x02\x7f\xfe\x01\0"
        );
        assert_eq!(bytes(&vec![1_u16, 0]), b"\x02\0\x01\x02\0\0\0");
        assert_eq!(
            bytes(&HashMap::from([(2_i8, 'b'), (-1, 'a')])),
            b"\x02\x7f\x02a\0\0\x02\x82\x02b\0\0\0"
        );
        assert_eq!(bytes(&Vec::<String>::new()), [0]);
        assert_eq!(bytes(&vec![0_u8, 1]), [0, 1]);
    }

    proptest! {
        #[test]
        fn tuples_round_trip_and_preserve_order(a in key(), b in key()) {
            prop_assert_eq!(read::<Key>(&bytes(&a)).unwrap(), Some(a.clone()));
            prop_assert_eq!(bytes(&a).partial_cmp(&bytes(&b)), a.partial_cmp(&b));
        }

        #[test]
        fn equal_sets_and_maps_have_equal_bytes(map in prop::collection::hash_map(any::<i64>(), ".{0,3}", 0..8)) {
            prop_assert_eq!(bytes(&map), bytes(&BTreeMap::from_iter(map.clone())));
            let set: HashSet<String> = map.values().cloned().collect();
            prop_assert_eq!(bytes(&set), bytes(&BTreeSet::from_iter(set.clone())));
            prop_assert_eq!((read(&bytes(&set)).unwrap(), read(&bytes(&map)).unwrap()), (Some(set), Some(map)));
        }

        #[test]
        fn truncated_or_trailing_bytes_are_an_error(key in key(), cut in any::<prop::sample::Index>()) {
            let whole = bytes(&vec![key]);
            prop_assert!(read::<Vec<Key>>(&whole[..cut.index(whole.len())]).is_err());
            prop_assert!(read::<Vec<Key>>(&[&whole[..], &[0]].concat()).is_err());
        }
    }
}
