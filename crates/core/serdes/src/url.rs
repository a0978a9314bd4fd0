//! Parses the URLs in `schema.registry.url`.
//!
//! Invariant: error messages never include the raw URL, because it may contain a password.

use std::fmt;

use hyper::Uri;
use ottla_schema::names::parse_context_segment;
use ottla_security::secret::Secret;
use percent_encoding::percent_decode_str;

/// The URL of one registry instance. It is displayed without credentials.
#[derive(Clone, Debug)]
pub struct RegistryUrl {
    pub(crate) is_secure: bool,
    /// `HOST:PORT`, even if the URL has no port.
    pub address: String,
    /// The URL path without a trailing slash.
    path: String,
    /// `USER:PASSWORD`.
    pub user_info: Option<Secret>,
    shown: String,
}

impl RegistryUrl {
    /// Parses a comma-separated list of URLs. The result is never empty.
    pub fn parse_list(text: &str) -> Result<Vec<RegistryUrl>, &'static str> {
        let urls = text
            .split(',')
            .map(str::trim)
            .filter(|url| !url.is_empty())
            .map(RegistryUrl::parse);
        Some(urls.collect::<Result<Vec<_>, _>>()?)
            .filter(|urls| !urls.is_empty())
            .ok_or(URL_FORMAT_ERROR)
    }

    fn parse(text: &str) -> Result<RegistryUrl, &'static str> {
        let (scheme, rest) = match text.split_once("://") {
            Some((scheme, rest)) => (scheme.to_ascii_lowercase(), rest),
            // Assume HTTP only for localhost. Elsewhere that could send a password unencrypted.
            None if ["localhost:", "127.0.0.1:", "[::1]:"]
                .iter()
                .any(|host| text.starts_with(host))
                && !text.contains('@') =>
            {
                ("http".to_owned(), text)
            }
            None => return Err(URL_FORMAT_ERROR),
        };

        let (user_info, rest) = rest
            .rsplit_once('@')
            .map_or((None, rest), |(user_info, rest)| (Some(user_info), rest));
        if user_info.is_some_and(|user_info| user_info.contains('/')) {
            return Err("write a slash in the password as %2F, and an @ in the path as %40");
        }

        let shown = format!("{scheme}://{}", rest.trim_end_matches('/'));
        let url: Uri = shown.parse().map_err(|_| URL_FORMAT_ERROR)?;
        let authority = url
            .authority()
            .filter(|authority| !authority.host().is_empty())
            .ok_or(URL_FORMAT_ERROR)?;
        let is_secure = scheme == "https";
        let default_port =
            (authority.as_str() == authority.host()).then_some(if is_secure { 443 } else { 80 });
        let port = authority
            .port_u16()
            .or(default_port)
            .ok_or(URL_FORMAT_ERROR)?;
        if !(is_secure || scheme == "http") || rest.contains(['?', '#']) {
            return Err(URL_FORMAT_ERROR);
        }

        Ok(RegistryUrl {
            is_secure,
            address: format!("{}:{port}", authority.host().to_ascii_lowercase()),
            path: url.path().trim_end_matches('/').to_owned(),
            user_info: user_info
                .map(|user_info| Secret::new(percent_decode_str(user_info).decode_utf8_lossy())),
            shown,
        })
    }

    /// Returns the context name if the path ends in one, as in `/contexts/.staging`.
    pub fn context(&self) -> Option<String> {
        parse_context_segment(
            &percent_decode_str(self.path.rsplit_once("/contexts/")?.1).decode_utf8_lossy(),
        )
        .ok()
    }

    /// Returns whether `other` is this URL or a subpath, and may therefore receive its credentials.
    pub fn covers(&self, other: &RegistryUrl) -> bool {
        let is_below = other
            .path
            .strip_prefix(&self.path)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with("/contexts/"));
        self.is_secure == other.is_secure
            && self.address == other.address
            && is_below
            && !other.path.contains("..")
    }
}

const URL_FORMAT_ERROR: &str = "expected http://HOST[:PORT][/PATH] or https://HOST[:PORT][/PATH], \
                                or several with commas between them";

impl fmt::Display for RegistryUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_displayed_without_credentials() {
        let urls =
            RegistryUrl::parse_list("HTTPS://ann:p%2F@ss@Host/apis/ccompat/v7/ , localhost:8081,")
                .unwrap();
        assert_eq!(
            urls.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["https://Host/apis/ccompat/v7", "http://localhost:8081"]
        );
        assert_eq!(
            (
                urls[0].address.as_str(),
                urls[0].user_info.as_ref().unwrap().expose()
            ),
            ("host:443", "ann:p/@ss")
        );
    }

    #[test]
    fn urls_that_could_leak_a_password_are_rejected() {
        for text in [
            "",
            "registry:8081",
            "ftp://h",
            "http://",
            "http://h:x",
            "http://h:99999",
            "http://h/?a",
            "http://u:1/2@h",
            "http://u:1,2@h",
        ] {
            assert!(RegistryUrl::parse_list(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_context_is_found_in_each_spelling() {
        let context = |path: &str| {
            RegistryUrl::parse(&format!("http://contexts{path}"))
                .unwrap()
                .context()
        };
        for path in [
            "/contexts/a",
            "/x/contexts/.a/",
            "/contexts/:.a:",
            "/contexts/%3A.a%3A",
        ] {
            assert_eq!(context(path).as_deref(), Some(".a"), "{path}");
        }
        assert_eq!(context("/a"), None);
    }

    #[test]
    fn a_url_covers_only_itself_and_its_contexts() {
        let covers = |other| {
            RegistryUrl::parse("https://h/a")
                .unwrap()
                .covers(&RegistryUrl::parse(other).unwrap())
        };
        assert!(covers("https://H:443/a/") && covers("https://h/a/contexts/.x"));
        assert!(
            ![
                "http://h:443/a",
                "https://h:444/a",
                "https://h/ab",
                "https://h",
                "https://h/a/contexts/../../b"
            ]
            .into_iter()
            .any(covers)
        );
    }
}
