//! Global transaction ids (GTIDs), which identify a transaction across replicas.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Gtid {
    /// The source is a server's UUID, perhaps with a colon and a tag.
    MySql { source: String, number: u64 },
    MariaDb {
        domain: u32,
        server: u32,
        sequence: u64,
    },
}

impl Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Gtid::MySql { source, number } => write!(f, "{source}:{number}"),
            Gtid::MariaDb {
                domain,
                server,
                sequence,
            } => write!(f, "{domain}-{server}-{sequence}"),
        }
    }
}

/// The transactions before a binlog position, in either MySQL's or MariaDB's form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GtidSet {
    /// For each MySQL source, its sorted, disjoint and inclusive ranges.
    ranges: BTreeMap<String, Vec<(u64, u64)>>,
    /// For each of MariaDB's domains, the server and the sequence number of the last transaction.
    domains: BTreeMap<u32, (u32, u64)>,
}

impl GtidSet {
    /// Parses a list of MySQL's `UUID[:TAG]:FIRST-LAST` and MariaDB's `DOMAIN-SERVER-SEQUENCE`
    /// items.
    pub(super) fn parse(text: &str) -> Option<GtidSet> {
        let mut set = GtidSet::default();
        for item in text
            .split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
        {
            let Some((uuid, parts)) = item.split_once(':') else {
                let [domain, server, sequence] = item.split('-').collect::<Vec<_>>()[..] else {
                    return None;
                };
                let last = set.domains.entry(domain.parse().ok()?).or_default();
                let new = (server.parse().ok()?, sequence.parse().ok()?);
                // Debezium lists the last transaction of each server.
                *last = if new.1 >= last.1 { new } else { *last };
                continue;
            };

            let mut source = uuid.to_ascii_lowercase();
            for part in parts.split(':') {
                if part.starts_with(|character: char| character.is_ascii_digit()) {
                    let (first, last) = part.split_once('-').unwrap_or((part, part));
                    let range: (i64, i64) = Some((first.parse().ok()?, last.parse().ok()?))
                        .filter(|(first, last)| first <= last)?;
                    set.add_range(&source, (range.0 as u64, range.1 as u64));
                } else {
                    source = format!("{uuid}:{part}").to_ascii_lowercase();
                }
            }
        }

        Some(set)
    }

    fn add_range(&mut self, source: &str, (first, last): (u64, u64)) {
        let Some(ranges) = self.ranges.get_mut(source) else {
            self.ranges.insert(source.to_owned(), vec![(first, last)]);
            return;
        };
        let from = ranges.partition_point(|range| range.1.saturating_add(1) < first);
        let to = ranges.partition_point(|range| range.0 <= last.saturating_add(1));
        let joined = ranges[from..to].iter().fold((first, last), |all, range| {
            (all.0.min(range.0), all.1.max(range.1))
        });
        ranges.splice(from..to, [joined]);
    }

    pub(super) fn add(&mut self, gtid: &Gtid) {
        match gtid {
            Gtid::MySql { source, number } => self.add_range(source, (*number, *number)),
            Gtid::MariaDb {
                domain,
                server,
                sequence,
            } => _ = self.domains.insert(*domain, (*server, *sequence)),
        }
    }

    fn has_range(&self, source: &str, (first, last): (u64, u64)) -> bool {
        self.ranges.get(source).is_some_and(|ranges| {
            ranges
                .iter()
                .any(|range| range.0 <= first && last <= range.1)
        })
    }

    /// Always false for MariaDB, whose sequence numbers need not ascend.
    pub(super) fn definitely_contains(&self, gtid: &Gtid) -> bool {
        matches!(gtid, Gtid::MySql { source, number } if self.has_range(source, (*number, *number)))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty() && self.domains.is_empty()
    }

    pub(super) fn is_within(&self, other: &GtidSet) -> bool {
        self.ranges
            .iter()
            .all(|(source, ranges)| ranges.iter().all(|range| other.has_range(source, *range)))
            && self.domains.iter().all(|(domain, own)| {
                other
                    .domains
                    .get(domain)
                    .is_some_and(|last| own.1 < last.1 || own == last)
            })
    }
}

impl Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of_source = |(source, ranges): (&String, &Vec<(u64, u64)>)| {
            ranges.iter().fold(source.clone(), |text, (first, last)| {
                format!("{text}:{first}-{last}")
            })
        };
        let domains = self
            .domains
            .iter()
            .map(|(domain, (server, sequence))| format!("{domain}-{server}-{sequence}"));
        f.write_str(
            &self
                .ranges
                .iter()
                .map(of_source)
                .chain(domains)
                .collect::<Vec<_>>()
                .join(","),
        )
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parses_mysql_and_mariadb_gtid_sets() {
        assert_eq!(
            GtidSet::parse("A:1-3:4:7:tag:2,\nb:5").unwrap().to_string(),
            "a:1-4:7-7,a:tag:2-2,b:5-5"
        );
        assert_eq!(
            GtidSet::parse("0-2-9,0-1-4,1-1-1").unwrap().to_string(),
            "0-2-9,1-1-1"
        );
        assert_eq!(
            ["a:3-1", "0-1", "x"].map(GtidSet::parse),
            [None, None, None]
        );
    }

    proptest! {
        #[test]
        fn a_set_has_what_was_added(numbers in prop::collection::vec(1u64..30, 0..30)) {
            let (mut set, gtid) = (GtidSet::default(), |number| Gtid::MySql { source: "a".to_owned(), number });
            numbers.iter().for_each(|number| set.add(&gtid(*number)));
            prop_assert_eq!((0..31).filter(|number| set.definitely_contains(&gtid(*number))).collect::<BTreeSet<_>>(), numbers.into_iter().collect::<BTreeSet<_>>());
            prop_assert_eq!(GtidSet::parse(&set.to_string()), Some(set));
        }
    }
}
