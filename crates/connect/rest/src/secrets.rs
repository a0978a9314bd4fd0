//! Detects secrets in a config by key name and in URLs, without plugin definitions.

use std::ops::Range;

/// The placeholder for a masked secret.
pub const HIDDEN: &str = "[hidden]";

/// Key suffixes that indicate a secret, for keys that no plugin defines.
const SECRET_ENDINGS: &[&str] = &[
    "password",
    "passphrase",
    "pwd",
    "secret",
    "token",
    "credentials",
    "jaas.config",
    "user.info",
    "authorization",
    "apikey",
    "api_key",
    "api.key",
    "access.key",
    "customer.key",
    "private.key",
    "secret.key",
    "keystore.key",
    "key.pem",
    "certificate.chain",
    "truststore.certificates",
];

/// URL query parameters that commonly carry access tokens.
const TOKEN_PARAMETERS: [&str; 11] = [
    "key",
    "api-key",
    "accesskey",
    "access_key",
    "access-key",
    "subscription-key",
    "auth",
    "code",
    "sig",
    "signature",
    "x-amz-signature",
];
/// A shorter `code` parameter is more likely a country or product code than a token.
const MIN_AUTH_CODE_BYTES: usize = 16;

const NON_SECRET_JAAS_OPTIONS: &str = "username clientId scope tokenauth principal serviceName \
                                       useKeyTab storeKey keyTab oauth.client.id \
                                       oauth.token.endpoint.uri extension_logicalCluster \
                                       extension_identityPoolId";

/// Word prefixes that mark a key as a connection setting.
const CONNECTION_KEY_WORDS: &str = "address domain endpoint host instance mechanism port proxy \
                                    region security server ssl tls uri url";

/// Returns whether a setting can affect where a secret is sent or how it is protected in transit.
pub fn is_connection_key(key: &str, value: &str) -> bool {
    let is_address = |word: &str| {
        CONNECTION_KEY_WORDS
            .split(' ')
            .any(|known| word.starts_with(known))
    };
    let is_for_connection = !is_named_as_secret(key)
        && key
            .to_ascii_lowercase()
            .split(['.', '_', '-'])
            .any(is_address);
    is_for_connection || key == "connector.class" || value.contains("://")
}

pub fn is_named_as_secret(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    SECRET_ENDINGS.iter().any(|ending| key.ends_with(ending))
        || key.contains("password.") && !key.ends_with(".ms")
}

pub fn is_reference(text: &str) -> bool {
    text.starts_with("${") && text.find('}') == Some(text.len() - 1) && text.contains(':')
}

/// Returns whether all secrets in a value are references. False for unrecognized value formats.
pub fn has_only_references(key: &str, value: &str) -> bool {
    let value = value.trim();
    if key.ends_with("jaas.config") && !is_reference(value) {
        return is_jaas_without_secrets(value);
    }
    let Some(at) = value.rfind("${") else {
        return false;
    };
    let (before, last) = value.split_at(at);
    let is_user =
        |user: &str| is_reference(user) || (key.ends_with("user.info") && !user.contains(':'));
    // A URL whose login ends with a reference, and that has no literal password.
    let is_url = value.contains("://") && value.contains("}@") && password_ranges(value).is_empty();
    is_url
        || (is_reference(last)
            && (["", "Basic ", "Bearer "].contains(&before)
                || before.strip_suffix(':').is_some_and(is_user)))
}

/// Returns whether `text` is a JAAS config in which every possibly secret value is a reference.
fn is_jaas_without_secrets(text: &str) -> bool {
    let mut words = text.trim_end_matches(';').split_whitespace();
    let has_module = words
        .next()
        .is_some_and(|class| class.ends_with("LoginModule"))
        && words.next() == Some("required");
    let is_public = |option: &str| {
        let Some((name, value)) = option.split_once('=') else {
            return false;
        };
        let value = value.trim_matches(['"', '\'']);
        // An equals sign may belong to a second option that follows without a space.
        is_reference(value)
            || (NON_SECRET_JAAS_OPTIONS
                .split(' ')
                .any(|known| known == name)
                && !value.contains('=')
                && password_ranges(value).is_empty())
    };
    has_module && text.contains("${") && words.all(is_public)
}

pub fn mask_url_passwords(text: &str) -> String {
    let mut shown = String::new();
    let mut done = 0;
    for range in password_ranges(text) {
        shown.push_str(&text[done..range.start]);
        shown.push_str(HIDDEN);
        done = range.end;
    }
    shown + &text[done..]
}

/// Returns where the passwords of URLs are, in order: `//user:password@`, and `?password=…`.
///
/// Errs on the side of masking too much, because drivers accept unescaped passwords.
pub fn password_ranges(text: &str) -> Vec<Range<usize>> {
    // JDBC URLs never appear in lists, so a second `://` may be part of the password.
    let is_jdbc = text.trim_start().starts_with("jdbc:");
    let starts: Vec<usize> = text
        .match_indices("://")
        .map(|(at, _)| at + 3)
        .take(if is_jdbc { 1 } else { usize::MAX })
        .collect();
    let mut found: Vec<Range<usize>> = Vec::new();

    for (index, &start) in starts.iter().enumerate() {
        let url = &text[start..starts.get(index + 1).map_or(text.len(), |next| next - 3)];
        let ranges = password_before_host(url, is_jdbc)
            .into_iter()
            .chain(secret_parameters(url));
        found.extend(ranges.map(|range| start + range.start..start + range.end));
    }

    found.retain(|range| !range.is_empty() && !is_reference(&text[range.clone()]));
    found.sort_by_key(|range| range.start);
    // Merge overlapping ranges.
    found.dedup_by(|next, last| {
        let overlaps = next.start <= last.end;
        if overlaps {
            last.end = last.end.max(next.end);
        }
        overlaps
    });

    found
}

/// Returns the ranges of the values of secret URL parameters.
/// A question mark or a semicolon may begin a parameter, but only `&` ends its value.
fn secret_parameters(url: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut at = 0;
    for pair in url.split('&') {
        let end = at + pair.len();
        for part in pair.split_inclusive(['?', ';']) {
            if let Some((name, _)) = part
                .split_once('=')
                .filter(|(name, value)| is_named_as_secret(name) || is_token(name, value))
            {
                found.push(at + name.len() + 1..end);
                break;
            }
            at += part.len();
        }
        at = end + 1;
    }
    found
}

fn is_token(name: &str, value: &str) -> bool {
    let is_plain_code = name.eq_ignore_ascii_case("code") && value.len() < MIN_AUTH_CODE_BYTES;
    !is_plain_code
        && !value.contains("${")
        && TOKEN_PARAMETERS
            .iter()
            .any(|known| name.eq_ignore_ascii_case(known))
}

/// Returns the range of the password in `user:password@host`. `url` starts after the `://`.
fn password_before_host(url: &str, is_jdbc: bool) -> Option<Range<usize>> {
    let ends_authority = |c: char| c == '?' || c == '/' && !is_jdbc;
    // The user may be a `${provider:key}` reference, whose colons do not start the password.
    let user_start = if url.starts_with("${") {
        url.find('}')?
    } else {
        0
    };
    let colon = user_start + url[user_start..].find(|c| c == ':' || ends_authority(c))?;
    let rest = url[colon..].strip_prefix(':')?;
    let after_digits = rest.trim_start_matches(|c: char| c.is_ascii_digit());
    let has_login = rest
        .split(ends_authority)
        .next()
        .is_some_and(|authority| authority.contains('@'));
    let is_port = after_digits.len() < rest.len() && after_digits.starts_with(['/', ',', '?', ';']);
    // The colon may instead start a port or be part of the path.
    let is_in_path = url[user_start..colon].contains('/');
    // Use the last `@`, because the password may contain an unescaped one.
    rest.rfind('@')
        .filter(|_| has_login || !is_port && !is_in_path)
        .map(|length| colon + 1..colon + 1 + length)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_passwords_are_masked_in_urls() {
        for (url, shown) in [
            (
                "mongodb://app:p@ss/w@a:27017,b:27017/db",
                "mongodb://app:[hidden]@a:27017,b:27017/db",
            ),
            (
                "http://a:one@x:9200,https://b:two@y",
                "http://a:[hidden]@x:9200,https://b:[hidden]@y",
            ),
            (
                "jdbc:postgresql://db:5432/shop?user=a@b&password=x?y&ssl=true",
                "jdbc:postgresql://db:5432/shop?user=a@b&password=[hidden]&ssl=true",
            ),
            (
                "jdbc:mysql://db/shop?Password=x",
                "jdbc:mysql://db/shop?Password=[hidden]",
            ),
            (
                "https://host/run?code=US&sig=0123456789abcdef&v=2",
                "https://host/run?code=US&sig=[hidden]&v=2",
            ),
            (
                "https://host/run?key=s3cret&v=2",
                "https://host/run?key=[hidden]&v=2",
            ),
            (
                "https://host/run?key=${customer.number}",
                "https://host/run?key=${customer.number}",
            ),
            (
                "https://host/run?access-key=0123456789abcdef",
                "https://host/run?access-key=[hidden]",
            ),
            (
                "https://host/run?auth=0123456789abcdef&accessKey=0123456789abcdef",
                "https://host/run?auth=[hidden]&accessKey=[hidden]",
            ),
            ("redis://:secret@cache", "redis://:[hidden]@cache"),
            (
                "http://${env:USER}:${env:PASSWORD}@host",
                "http://${env:USER}:${env:PASSWORD}@host",
            ),
            ("http://host/a:b@c", "http://host/a:b@c"),
            (
                "jdbc:mysql://db/${env:DB}?user=a@b",
                "jdbc:mysql://db/${env:DB}?user=a@b",
            ),
            ("http://host:80/a@b", "http://host:80/a@b"),
            (
                "mongodb://a:1,b:2/db?appName=x@y",
                "mongodb://a:1,b:2/db?appName=x@y",
            ),
            ("mongodb://app:2024,x@a/db", "mongodb://app:[hidden]@a/db"),
            (
                "jdbc:mysql://a/b:12/x@db/shop",
                "jdbc:mysql://a/b:[hidden]@db/shop",
            ),
            (
                "jdbc:mysql://db/shop?password=a;b://c&ssl",
                "jdbc:mysql://db/shop?password=[hidden]&ssl",
            ),
            (
                "jdbc:postgresql://app:a@db/shop?sslpassword=b@c",
                "jdbc:postgresql://app:[hidden]",
            ),
        ] {
            assert_eq!(mask_url_passwords(url), shown);
        }
    }

    #[test]
    fn a_value_is_shown_only_if_all_its_secrets_are_references() {
        let login = |options: &str| {
            has_only_references(
                "sasl.jaas.config",
                &format!("a.PlainLoginModule required {options};"),
            )
        };
        assert!(
            login(r#"username="${env:U}" password="${env:P}""#)
                && login("username='app' password='${file:/a:b}' ")
        );

        for options in [
            r#"username="${env:U}" password="x""#,
            r#"username="${env:U}" password="x${env:P}""#,
            r#"username="${env:U}" password="${env:P} x""#,
            r#"username="u"password="x" scope="${env:S}""#,
            r#"password="${env:P}" other="x""#,
        ] {
            assert!(!login(options), "{options}");
        }

        let shown = [
            "${env:P}",
            "${env:U}:${env:P}",
            "Bearer ${env:T}",
            "redis://app:${env:P}@cache:6379",
        ];

        let hidden = [
            "x",
            "x${env:P}",
            "${env:P}x",
            "x:${env:P}",
            "${env:U}:x",
            "redis://${env:U}:x@cache",
            "a://u:${env:P}@h?password=x",
        ];
        assert_eq!(
            shown.map(|value| has_only_references("password", value)),
            [true; 4]
        );
        assert_eq!(
            hidden.map(|value| has_only_references("password", value)),
            [false; 7]
        );
        assert!(has_only_references("basic.auth.user.info", "app:${env:P}"));
    }

    proptest! {
        #[test]
        fn masking_accepts_arbitrary_input(text in "(://|[:@?&;/é1a]|password=|\\$\\{|\\}){0,24}") {
            prop_assert!(text.contains("://") || mask_url_passwords(&text) == text);
            let has_reference = text.contains("${");
            prop_assert!(has_reference || !has_only_references("password", &text));
            prop_assert_eq!(mask_url_passwords(&text).is_empty(), text.is_empty());
        }
    }
}
