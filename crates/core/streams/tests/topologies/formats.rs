//! Tests of standard Rust types as keys and values, and of key range queries.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt::Debug;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;

use ottla_streams_core::{Data, RawRecord};

use super::*;

#[test]
fn tuples_work_as_keys_and_aggregates() {
    const MEANS: Topic<(String, bool), (f64, usize)> = Topic::new("means");

    let mut test = TestDriver::new(|app| {
        let groups = app
            .stream(IN)
            .key_by_with_key(|key, value| (key, value % 2 == 0))
            .group_by_key();
        groups
            .fold("means", (0.0, 0), |(sum, count), value| {
                (*sum, *count) = (*sum + *value as f64 / 4.0, *count + 1)
            })
            .to(MEANS);
    })
    .partitions(3);

    for value in [1, 2, 3] {
        test.send(IN, "k", value);
        test.crash_and_restore();
    }

    assert_eq!(
        test.latest(MEANS),
        BTreeMap::from([
            (("k".into(), false), (1.0, 2)),
            (("k".into(), true), (0.5, 1))
        ])
    );
}

#[test]
fn ordinary_types_pass_through_a_store() {
    fn check<T: Data + Debug + PartialEq>(value: T) {
        let topic = || Topic::<String, T>::new("values");
        let mut test = TestDriver::new(|app| drop(app.table_in(topic(), "rows")));
        test.send(topic(), "k", value.clone());
        test.crash_and_restore();
        assert_eq!(
            test.store::<String, T>("rows").unwrap().get(&"k".into()),
            Ok(Some(value))
        );
    }

    check((
        u64::MAX,
        usize::MAX,
        isize::MIN,
        -1_i8,
        7_u16,
        7_u32,
        u128::MAX,
        'é',
    ));

    check(vec![Some(String::new()), None]);
    check(Vec::<i64>::new());
    check(vec![vec![0_u8, 1], Vec::new()]);
    check(HashSet::from(["a".to_owned(), "b".to_owned()]));
    check(BTreeMap::from([((1, true), BTreeSet::from([2_u64]))]));
    check((AsJson::new([1_u8, 2]), ()));
}

#[test]
fn reading_json_into_a_bare_list_suggests_as_json() {
    let json = || RawRecord::new(None, Some(r#"["a","b"]"#.into()), 0);
    let mut test = TestDriver::new(|app| {
        app.stream(Topic::<(), AsJson<Vec<String>>>::new("in"))
            .map(|list| AsJson::new((list.len(), list.concat())))
            .to(Topic::new("out"));
    });
    test.pipe("in", json()).unwrap();
    assert_eq!(
        test.records("out")[0].value.as_deref(),
        Some(&br#"[2,"ab"]"#[..])
    );
    let mut test = TestDriver::new(|app| drop(app.stream(Topic::<(), Vec<String>>::new("in"))));
    assert_error_contains(test.pipe("in", json()), "wrap the type in AsJson");
}

/// Checks queries and scans of every range between `bounds` against a filter of the sorted `keys`.
fn check_ranges<K: Data + Debug + PartialOrd>(keys: &[K], bounds: &[K]) {
    let bounds = || {
        bounds
            .iter()
            .flat_map(|key| [Included(key.clone()), Excluded(key.clone())])
            .chain([Unbounded])
    };
    let ranges: Vec<_> = bounds()
        .flat_map(|from| bounds().map(move |to| (from.clone(), to)))
        .collect();
    let rows = || Topic::<K, i64>::new("rows");
    let found = || Topic::<(), Vec<K>>::new("found");

    let mut test = TestDriver::new(|app| {
        let store = app.store::<K, i64>("plain");
        let ranges = ranges.clone();
        app.stream(rows())
            .to_table(Store::named("versions").versioned(1.day()));
        app.stream(rows())
            .process::<_, (), ()>("put", &store, |cx, store, key, value| {
                store.put(cx, &key, &value)
            });

        let scans = app
            .stream(IN)
            .process("scan", &store, move |cx, store, _, at| {
                let mut keys = Vec::new();
                store.scan(cx, ranges[at as usize].clone(), |_, key, _| {
                    keys.push(key);
                    Ok(true)
                })?;
                cx.forward((), keys);
                Ok(())
            });
        scans.to(found());
    });

    for version in [1, 2] {
        keys.iter()
            .for_each(|key| test.send_at(rows(), key.clone(), version, version));
    }

    for (at, range) in ranges
        .iter()
        .enumerate()
        .filter(|(_, range)| **range != (Unbounded, Unbounded))
    {
        let expected: Vec<_> = keys
            .iter()
            .filter(|key| range.contains(*key))
            .cloned()
            .collect();

        for store in ["plain", "versions"] {
            let entries = test
                .store::<K, i64>(store)
                .unwrap()
                .range(range.clone())
                .unwrap()
                .map(Result::unwrap);
            let (keys, values): (Vec<_>, Vec<_>) =
                entries.map(|entry| (entry.key, entry.value)).unzip();
            assert_eq!(
                (&keys, values),
                (&expected, vec![2; expected.len()]),
                "{store} {range:?}"
            );
        }

        test.send(IN, "", at as i64);
        assert_eq!(test.read(found())[0].1, Some(expected), "{range:?}");
    }
}

#[test]
fn a_range_of_keys_finds_its_rows_in_their_order() {
    check_ranges(
        &[i64::MIN, -3, -2, -1, 0, 1, 2, 3, i64::MAX],
        &[i64::MIN, -2, -1, 0, 2, i64::MAX],
    );
    check_ranges(&[i8::MIN, -1, 0, i8::MAX], &[i8::MIN, -1, 0, i8::MAX]);
    check_ranges(&[Some(-1), Some(0), Some(1)], &[Some(-1), Some(1)]);
    check_ranges(&[0, 1, u64::MAX], &[1, u64::MAX]);

    // Use enough keys that a query spans several pages.
    check_ranges(
        &Vec::from_iter((-300..4).map(|half| f64::from(half) / 2.0)),
        &[-140.0, -0.5, 1.0],
    );

    let pairs =
        [("a", -1), ("a", 1), ("aa", -1), ("b", 0)].map(|(text, number)| (text.to_owned(), number));
    check_ranges(
        &pairs,
        &[
            ("a".to_owned(), i32::MIN),
            ("a".to_owned(), i32::MAX),
            ("b".to_owned(), 0),
        ],
    );
}

#[test]
fn a_key_whose_json_has_a_random_order_is_refused() {
    fn counted<K: Data + Default>() -> Result<(), StreamsError> {
        Topology::describe("app", |app| {
            drop(app.stream(IN).group_by(|_| K::default()).count("counts"))
        })
        .map(drop)
    }
    assert_error_contains(counted::<AsJson<HashMap<String, i64>>>(), "use a BTreeMap");
    assert_error_contains(
        counted::<(i64, AsJson<(Vec<u8>, HashSet<i64>)>)>(),
        "use a BTreeMap",
    );
    assert_eq!(counted::<(AsJson<Vec<i64>>, HashSet<i64>)>(), Ok(()));
}
