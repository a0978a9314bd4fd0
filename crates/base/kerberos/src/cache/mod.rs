//! Reads the ticket-granting ticket (TGT) from a `kinit` ticket cache.
//!
//! Invariant: the ticket cache is never modified, because it is shared with other programs.

pub(crate) mod format;
mod kcm;
#[cfg(target_os = "linux")]
mod keyring;
#[cfg(test)]
mod tests;

use std::io;
use std::path::Path;

use self::format::Contents;
use crate::binary::{MAX_FILE_BYTES, read_file};
use crate::config::Config;
use crate::credential::Credential;
use crate::error::{Error, date};
use crate::messages::INVALID;
use crate::principal::Principal;

/// Returns the TGT with the latest expiry in the cache `name`.
pub(crate) fn read(
    config: &Config,
    name: Option<&str>,
    wanted: Option<&Principal>,
    now: i64,
) -> Result<Credential, Error> {
    let name = name.map_or_else(|| config.default_cache(), |name| Ok(name.to_owned()))?;
    let kinit = wanted.map_or_else(
        || "run kinit".to_owned(),
        |wanted| format!("run kinit {wanted}"),
    );

    let contents = match name
        .split_once(':')
        .filter(|(kind, _)| !kind.contains('/'))
        // A path on Windows begins with the letter of its drive.
        .filter(|(kind, _)| !cfg!(windows) || kind.len() > 1)
        .unwrap_or(("FILE", &name))
    {
        ("FILE" | "file", path) => read_cache_file(Path::new(path)),
        ("DIR", path) => path.strip_prefix(':').map_or_else(
            || read_cache_directory(Path::new(path), wanted),
            |path| read_cache_file(Path::new(path)),
        ),
        ("KCM", cache) => kcm::read(config.kcm_socket(), cache),
        #[cfg(target_os = "linux")]
        ("KEYRING", cache) => keyring::read(cache, wanted),
        ("MSLSA", _) if cfg!(windows) => {
            return Err(Error::new(
                "the Kerberos ticket of the Windows login cannot be read; use a keytab, or set \
                 KRB5CCNAME to the file of a ticket cache",
            ));
        }
        (kind, _) => {
            return Err(Error::new(format!(
                "the ticket cache {name} is of the type {kind}, which cannot be read; \
                 export KRB5CCNAME=FILE:$HOME/krb5cc and {kinit}"
            )));
        }
    };

    let Contents { owner, tickets } = contents.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            Error::new(format!("there is no Kerberos ticket in {name}; {kinit}"))
        }
        _ => Error::new(format!(
            "cannot read the ticket cache {name}: {error}; {kinit}"
        )),
    })?;

    if wanted.is_some_and(|wanted| !wanted.eq_ignore_case(&owner)) {
        return Err(Error::new(format!(
            "the ticket cache {name} belongs to {owner}; {kinit}"
        )));
    }

    let service = Principal::ticket_granting(&owner.realm, &owner.realm);
    let granting = tickets
        .into_iter()
        .filter(|ticket| ticket.client == owner && ticket.service.eq_ignore_case(&service));
    let Some(best) = granting
        .filter(|ticket| ticket.flags & INVALID == 0)
        .max_by_key(|ticket| ticket.times.end)
    else {
        return Err(Error::new(format!(
            "the ticket cache {name} has no ticket-granting ticket of {owner}; {kinit}"
        )));
    };

    let subject = format!("the Kerberos ticket of {owner} in {name}");
    if best.times.end <= now {
        return Err(Error::new(format!(
            "{subject} expired at {}; {kinit}",
            date(best.times.end)
        )));
    }

    let key = best.key.to_key(&subject)?;
    Ok(Credential {
        client: owner,
        service: best.service,
        key,
        flags: best.flags,
        times: best.times,
        ticket: best.ticket,
    })
}

fn read_cache_file(path: &Path) -> io::Result<Contents> {
    format::parse_file(&read_file(path, MAX_FILE_BYTES)?)
        .ok_or_else(|| io::Error::other("it is not a ticket cache of version 3 or 4"))
}

/// Reads the cache of principal `wanted` from a `DIR:` collection, or else the primary cache.
fn read_cache_directory(folder: &Path, wanted: Option<&Principal>) -> io::Result<Contents> {
    let primary_name = read_file(&folder.join("primary"), 1 << 20)
        .map(|name| String::from_utf8_lossy(&name).trim_end().to_owned());
    let primary = read_cache_file(
        &folder.join(
            primary_name
                .ok()
                .filter(|name| name.starts_with("tkt") && !name.contains('/'))
                .as_deref()
                .unwrap_or("tkt"),
        ),
    );

    let is_wanted =
        |contents: &Contents| wanted.is_none_or(|wanted| wanted.eq_ignore_case(&contents.owner));
    if wanted.is_none() || primary.as_ref().is_ok_and(is_wanted) {
        return primary;
    }

    let others = folder
        .read_dir()?
        .flatten()
        .filter(|entry| entry.file_name().as_encoded_bytes().starts_with(b"tkt"));
    others
        .filter_map(|entry| read_cache_file(&entry.path()).ok())
        .find(is_wanted)
        .map_or(primary, Ok)
}
