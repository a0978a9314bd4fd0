//! Reads a ticket cache from the Linux kernel keyring, as used by RHEL without KCM and often by
//! SSSD. In MIT's layout, a collection holds one keyring per cache, with one key per ticket.

use std::io;

use linux_keyutils::{Key, KeyRing, KeyRingIdentifier, KeySerialId};

use super::format::{self, Contents};
use crate::binary::Cursor;
use crate::principal::Principal;

const PROCESS: i32 = KeyRingIdentifier::Process as i32;
const SESSION: i32 = KeyRingIdentifier::Session as i32;
/// The kernel's maximum key payload size.
const MAX_KEY_BYTES: usize = 1 << 20;

/// Returns the description and the content of a key. A keyring's content is the ids of its keys.
type KeyReader<'a> = &'a dyn Fn(i32) -> Option<(String, Vec<u8>)>;

/// `name` is `persistent:UID`, `user:NAME`, `session:NAME` or `NAME`, plus an optional `:CACHE`.
pub(super) fn read(name: &str, wanted: Option<&Principal>) -> io::Result<Contents> {
    let mut parts = name.splitn(3, ':');
    let (anchor, collection) = match (parts.next().unwrap_or_default(), parts.next()) {
        ("persistent", Some(uid)) => (persistent_keyring_id(uid)?, "_krb".to_owned()),
        ("user", Some(name)) => (user_keyring_id(), format!("_krb_{name}")),
        ("session" | "legacy", Some(name)) | (name, None) => (SESSION, format!("_krb_{name}")),
        _ => {
            return Err(io::Error::other(
                "only a persistent, user or session keyring survives after kinit exits",
            ));
        }
    };
    find(&read_kernel_key, anchor, &collection, parts.next(), wanted)
        .ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Returns the user's persistent keyring, linking it into the process keyring as the kernel
/// requires. Like MIT, falls back to the user keyring.
fn persistent_keyring_id(uid: &str) -> io::Result<i32> {
    if !uid.is_empty() && uid.parse().ok() != ottla_sys::process::user_id() {
        return Err(io::Error::other("the keyring belongs to another user"));
    }
    let linked = KeyRing::get_persistent(KeyRingIdentifier::Process)
        .ok()
        .and_then(|_| members(&read_kernel_key, PROCESS));
    Ok(linked
        .into_iter()
        .flatten()
        .find(|member| member.name.starts_with("_persistent."))
        .map_or_else(user_keyring_id, |member| member.id))
}

/// Returns the user keyring's id. A process must link to it before reading its keys.
fn user_keyring_id() -> i32 {
    let _ = KeyRing::from_special_id(KeyRingIdentifier::Process, true)
        .and_then(|own| own.link_keyring_id(KeyRingIdentifier::User));
    KeyRingIdentifier::User as i32
}

fn read_kernel_key(id: i32) -> Option<(String, Vec<u8>)> {
    let key = Key::from_id(KeySerialId::new(id));
    let mut content = vec![0; MAX_KEY_BYTES];
    let len = key.read(&mut content).ok()?;
    Some((
        key.metadata().ok()?.get_description().to_owned(),
        content.get(..len)?.to_vec(),
    ))
}

struct Member {
    id: i32,
    name: String,
    content: Vec<u8>,
}

fn members(keys: KeyReader<'_>, keyring: i32) -> Option<Vec<Member>> {
    let (_, ids) = keys(keyring)?;
    let ids = ids.as_chunks().0.iter().map(|id| i32::from_ne_bytes(*id));
    Some(
        ids.filter_map(|id| keys(id).map(|(name, content)| Member { id, name, content }))
            .collect(),
    )
}

/// Selects a cache by name, or else by the principal `wanted`, or else the primary cache.
fn find(
    keys: KeyReader<'_>,
    anchor: i32,
    collection: &str,
    named: Option<&str>,
    wanted: Option<&Principal>,
) -> Option<Contents> {
    let collection_id = members(keys, anchor)?
        .iter()
        .find(|member| member.name == collection)?
        .id;
    let mut caches = members(keys, collection_id)?;

    let primary = caches.swap_remove(
        caches
            .iter()
            .position(|member| member.name == "krb_ccache:primary")?,
    );

    // The primary cache's name comes after a 4-byte version number.
    let name = named
        .map(str::as_bytes)
        .or_else(|| Cursor(primary.content.get(4..)?).read_u32_prefixed())?;

    let contents = |cache: &Member| {
        let members = members(keys, cache.id)?;
        let owner = format::read_principal(&mut Cursor(
            &members
                .iter()
                .find(|member| member.name == "__krb5_princ__")?
                .content,
        ))?;
        Some(Contents {
            owner,
            tickets: members
                .iter()
                .filter_map(|member| format::read_ticket(&mut Cursor(&member.content), false))
                .collect(),
        })
    };

    let chosen = caches
        .iter()
        .find(|cache| cache.name.as_bytes() == name)
        .and_then(contents);
    let is_wanted =
        |contents: &Contents| wanted.is_none_or(|wanted| wanted.eq_ignore_case(&contents.owner));
    if named.is_some() || wanted.is_none() || chosen.as_ref().is_some_and(is_wanted) {
        return chosen;
    }

    caches
        .iter()
        .filter_map(contents)
        .find(is_wanted)
        .or(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TestKdc;
    use crate::test_kdc::{encode_cache_principal, encode_cache_ticket};

    /// Mocks the kernel keyring, because containers usually forbid its system calls.
    #[test]
    fn cache_is_selected_by_name_then_principal_then_primary() {
        let kdc = TestKdc::start("A");
        let ann = kdc.principal("ann");
        let bob = kdc.principal("bob");
        let service = kdc.principal("krbtgt/A");
        let realm = kdc.realm();
        let ring = |ids: &[i32]| {
            ids.iter()
                .flat_map(|id| id.to_ne_bytes())
                .collect::<Vec<u8>>()
        };

        let keys = [
            ("_persistent.0", ring(&[1])),
            ("_krb", ring(&[2, 3, 4])),
            ("krb_ccache:primary", b"\0\0\0\x01\0\0\0\x03two".to_vec()),
            ("one", ring(&[5])),
            ("two", ring(&[6, 7, 99])),
            ("__krb5_princ__", encode_cache_principal(&ann)),
            ("__krb5_princ__", encode_cache_principal(&bob)),
            (
                "krbtgt/A@A",
                encode_cache_ticket(&realm.issue(&service, &realm.new_ticket(&bob))),
            ),
        ];

        let keys = |id| {
            keys.get(id as usize)
                .map(|(name, content)| ((*name).to_owned(), content.clone()))
        };
        let found = |named, wanted| {
            find(&keys, 0, "_krb", named, wanted)
                .map(|contents| (contents.owner, contents.tickets.len()))
        };
        assert_eq!(found(None, None), Some((bob.clone(), 1)));
        assert_eq!(found(None, Some(&ann)), Some((ann.clone(), 0)));
        assert_eq!(found(Some("one"), Some(&bob)), Some((ann.clone(), 0)));
        assert_eq!(found(Some("three"), None), None);
    }
}
