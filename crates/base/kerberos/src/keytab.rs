//! Keytab files, in the format 0x0502 that MIT, Heimdal, Java and `ktpass` write.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;

use crate::binary::{Cursor, MAX_FILE_BYTES, read_file};
use crate::crypto::{Enctype, Key};
use crate::error::{Error, Kind, format_first_items};
use crate::principal::Principal;

pub(crate) const MAGIC: [u8; 2] = [5, 2];

/// A keytab file. As in MIT, each use rereads it, so added and removed keys apply immediately.
#[derive(Debug, Clone)]
pub struct Keytab {
    path: PathBuf,
    principals: Arc<[Principal]>,
}

/// A long-term key.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) principal: Principal,
    pub(crate) version: u32,
    pub(crate) key: Key,
}

/// A raw keytab entry, whose encryption type may be unsupported.
pub(crate) struct RawEntry<'a> {
    principal: Principal,
    version: u32,
    enctype: i64,
    key: &'a [u8],
}

impl Keytab {
    /// Opens the keytab at path `name`, which may have a `FILE:` prefix.
    pub fn open(name: &str) -> Result<Keytab, Error> {
        let path = ["FILE:", "WRFILE:", "file:"]
            .iter()
            .find_map(|prefix| name.strip_prefix(prefix))
            .unwrap_or(name);
        let keytab = Keytab {
            path: path.into(),
            principals: Arc::default(),
        };
        let principals = principals(&keytab.parse(&keytab.read()?)?).into();
        Ok(Keytab {
            principals,
            ..keytab
        })
    }

    /// Returns the distinct principals in file order, as of when the keytab was opened.
    pub fn principals(&self) -> Vec<Principal> {
        self.principals.to_vec()
    }

    /// Checks that the keytab has a usable key for `principal`. The error lists its contents.
    pub fn check(&self, principal: &Principal) -> Result<(), Error> {
        self.keys(Some(principal)).map(drop)
    }

    /// Returns the usable keys of `principal` or of all, the newest first. There is at least one.
    /// Falls back to a case-insensitive match, since Active Directory ignores case.
    pub(crate) fn keys(&self, principal: Option<&Principal>) -> Result<Vec<Entry>, Error> {
        let bytes = self.read()?;
        let all = self.parse(&bytes)?;
        let has_exact = all.iter().any(|entry| Some(&entry.principal) == principal);
        let is_wanted = |name| {
            principal.is_none_or(|wanted| {
                if has_exact {
                    wanted == name
                } else {
                    wanted.eq_ignore_case(name)
                }
            })
        };

        let wanted: Vec<&RawEntry<'_>> = all
            .iter()
            .filter(|entry| is_wanted(&entry.principal))
            .collect();
        let name = self.name();
        let whose = principal
            .map(|principal| format!(" of {principal}"))
            .unwrap_or_default();

        let Some(first) = wanted.first() else {
            let present = format_first_items(
                &principals(&all)
                    .iter()
                    .map(Principal::to_string)
                    .collect::<Vec<_>>(),
            );
            return Err(Error::new(format!(
                "{name} has no key{whose}; it has {present}; correct the principal, or add its key \
                 with ktadd"
            )));
        };

        let mut keys = Vec::new();
        for entry in wanted
            .iter()
            .filter(|entry| Enctype::find(entry.enctype).is_some())
        {
            keys.push(Entry {
                principal: entry.principal.clone(),
                version: entry.version,
                key: Key::new(entry.enctype, entry.key, &name)?,
            });
        }

        // No wanted entry has a supported type, so `require` fails and names the first type.
        if keys.is_empty() {
            Enctype::require(first.enctype, &format!("the key{whose} in {name}"))?;
        }

        keys.sort_by_key(|entry| Reverse(entry.version));
        Ok(keys)
    }

    /// Describes the keytab for error messages.
    pub(crate) fn name(&self) -> String {
        format!("the keytab {}", self.path.display())
    }

    /// Errors here and in `parse` are retriable: the file may be mid-replacement, or fds exhausted.
    fn read(&self) -> Result<Vec<u8>, Error> {
        read_file(&self.path, MAX_FILE_BYTES).map_err(|error| {
            Error::with_kind(
                Kind::Transient,
                &format!("cannot read {}: {error}", self.name()),
            )
        })
    }

    fn parse<'a>(&self, bytes: &'a [u8]) -> Result<Vec<RawEntry<'a>>, Error> {
        parse(bytes).ok_or_else(|| {
            let cause = match bytes {
                [] => "is empty; write it with ktadd, ktutil or ktpass",
                [5, 2, ..] => "is cut off or damaged; copy it again, as binary",
                [b'B', b'Q', b'I', ..] => "is in base64; decode it with base64 -d",
                [5, 3 | 4, ..] => "is a ticket cache; name a keytab, or use the cache",
                _ => "is not a keytab; write one with ktadd, ktutil or ktpass",
            };
            Error::with_kind(Kind::Transient, &format!("{} {cause}", self.name()))
        })
    }
}

fn principals(entries: &[RawEntry<'_>]) -> Vec<Principal> {
    let mut seen = HashSet::new();
    entries
        .iter()
        .map(|entry| &entry.principal)
        .filter(|principal| seen.insert(*principal))
        .cloned()
        .collect()
}

pub(crate) fn parse(bytes: &[u8]) -> Option<Vec<RawEntry<'_>>> {
    let mut file = Cursor(bytes.strip_prefix(&MAGIC)?);
    let mut entries = Vec::new();
    // Like MIT and Java, tolerate a trailing newline added by a shell or a secret store.
    while !matches!(file.0, [] | b"\n" | b"\r\n") {
        // A negative size marks a deleted entry, and zero marks the end of the file.
        let size = file.u32()? as i32;
        let record = file.take(size.unsigned_abs() as usize)?;
        match size {
            0 => break,
            1.. => entries.push(parse_entry(Cursor(record))?),
            _ => {}
        }
    }
    Some(entries)
}

fn parse_entry(mut record: Cursor<'_>) -> Option<RawEntry<'_>> {
    let count = record.u16()?;
    let mut text = || Some(String::from_utf8_lossy(record.read_u16_prefixed()?).into_owned());
    let realm = text()?;
    let components = (0..count).map(|_| text()).collect::<Option<_>>()?;
    let _name_type = record.u32()?;
    let _written = record.u32()?;
    let short_version = record.u8()?;
    let enctype = i64::from(record.u16()? as i16);
    let key = record.read_u16_prefixed()?;
    // A 32-bit key version may follow, and replaces the 8-bit one unless it is zero.
    let version = record
        .u32()
        .filter(|version| *version != 0)
        .unwrap_or(short_version.into());
    Some(RawEntry {
        principal: Principal { components, realm },
        version,
        enctype,
        key,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::assert_contains;
    use crate::messages::TypedData;
    use crate::test_kdc::keytab_entry;

    fn name(text: &str) -> Principal {
        Principal::parse(text, Some("A")).unwrap()
    }

    fn entry(principal: &str, version: u32, kind: i64) -> Vec<u8> {
        keytab_entry(
            &name(principal),
            version,
            &TypedData {
                kind,
                bytes: vec![7; 16],
            },
        )
    }

    #[test]
    fn deleted_and_weak_keys_are_skipped_and_newest_comes_first() {
        let hole = [&(-3i32).to_be_bytes()[..], &[9; 3]].concat();

        // Old tools write only the 8-bit key version.
        let mut short = entry("ann", 258, 17);
        short.truncate(short.len() - 4);
        short[3] -= 4;

        let entries = [
            MAGIC.to_vec(),
            short,
            hole,
            entry("ann", 300, 17),
            entry("ann", 301, 23),
            entry("old", 1, 23),
            vec![0; 9],
        ];

        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, entries.concat()).unwrap();
        let keytab = Keytab::open(&format!("FILE:{}", file.path().display())).unwrap();
        assert_eq!(keytab.principals(), [name("ann"), name("old")]);
        assert_eq!(
            keytab
                .keys(Some(&name("ANN")))
                .unwrap()
                .iter()
                .map(|entry| entry.version)
                .collect::<Vec<_>>(),
            [300, 2]
        );
        assert_contains(
            keytab.check(&name("old")).unwrap_err(),
            "uses the weak rc4-hmac",
        );
        assert_contains(
            keytab.check(&name("bob")).unwrap_err(),
            "has no key of bob@A; it has ann@A, old@A",
        );
    }

    #[test]
    fn trailing_newline_is_ignored() {
        for end in [&b"\n"[..], b"\r\n"] {
            assert_eq!(
                parse(&[&MAGIC[..], &entry("ann", 1, 17), end].concat())
                    .map(|entries| entries.len()),
                Some(1)
            );
        }
    }

    #[test]
    fn non_keytab_file_is_rejected_with_a_reason() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (bytes, cause) in [
            (&b""[..], "empty"),
            (b"BQIAAAA", "base64"),
            (b"\x05\x04", "ticket cache"),
            (b"\x05\x02\x7f\0\0\0", "cut off"),
        ] {
            std::fs::write(&file, bytes).unwrap();
            assert_contains(
                Keytab::open(file.path().to_str().unwrap()).unwrap_err(),
                cause,
            );
        }
    }
}
