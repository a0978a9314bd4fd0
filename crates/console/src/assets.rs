//! The console's static files and Content Security Policy.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use sha2::{Digest, Sha256};

const FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

const MEDIA_TYPES: [(&str, &str); 5] = [
    (".html", "text/html; charset=utf-8"),
    (".js", "text/javascript; charset=utf-8"),
    (".mjs", "text/javascript; charset=utf-8"),
    (".css", "text/css; charset=utf-8"),
    (".svg", "image/svg+xml"),
];

/// Returns the media type and the content of the file at a request's path.
pub(crate) fn file(path: &str) -> Option<(&'static str, Bytes)> {
    let name = if path == "/" {
        "index.html"
    } else {
        path.strip_prefix('/')?
    };
    let (_, media_type) = MEDIA_TYPES
        .iter()
        .find(|(ending, _)| name.ends_with(ending))?;

    // This variable serves the files from disk, so that they can be edited without recompiling.
    #[cfg(debug_assertions)]
    if let Some(folder) = std::env::var_os("OTTLA_CONSOLE_ASSETS") {
        let is_below = name
            .split('/')
            .all(|part| !part.is_empty() && !part.starts_with('.'));
        return is_below
            .then(|| std::fs::read(std::path::Path::new(&folder).join(name)).ok())?
            .map(|bytes| (*media_type, bytes.into()));
    }

    FILES
        .iter()
        .find(|(known, _)| *known == name)
        .map(|(_, text)| (*media_type, Bytes::from_static(text.as_bytes())))
}

/// Returns the Content Security Policy. The import map is the only inline script allowed.
pub(crate) fn content_security_policy(page: &[u8]) -> String {
    let import_map = str::from_utf8(page).ok().and_then(|page| {
        page.split_once("<script type=\"importmap\">")?
            .1
            .split_once("</script>")
    });
    let hash = import_map
        .map(|(import_map, _)| format!(" 'sha256-{}'", STANDARD.encode(Sha256::digest(import_map))))
        .unwrap_or_default();
    format!(
        "default-src 'none'; script-src 'self'{hash}; style-src 'self'; img-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'"
    )
}
