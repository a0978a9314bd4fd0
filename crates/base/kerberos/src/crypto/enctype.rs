//! Kerberos encryption types, with their numbers and krb5.conf names.

use crate::error::Error;

/// The AES encryption types of RFC 3962 and RFC 8009. Java 17+ also rejects all older types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Enctype {
    Aes128Sha1 = 17,
    Aes256Sha1 = 18,
    Aes128Sha256 = 19,
    Aes256Sha384 = 20,
}

impl Enctype {
    /// All encryption types, in MIT's and Java's order of preference.
    pub(crate) const ALL: [Enctype; 4] = [
        Enctype::Aes256Sha1,
        Enctype::Aes128Sha1,
        Enctype::Aes256Sha384,
        Enctype::Aes128Sha256,
    ];

    pub(crate) fn find(number: i64) -> Option<Enctype> {
        Enctype::ALL
            .into_iter()
            .find(|enctype| *enctype as i64 == number)
    }

    /// Looks up an encryption type by number. Errors are prefixed with `subject`.
    pub(crate) fn require(number: i64, subject: &str) -> Result<Enctype, Error> {
        let name = Enctype::name_of(number);
        Enctype::find(number).ok_or_else(|| {
            Error::new(format!(
                "{subject} uses {name}, and only AES is supported; give the account AES keys (in \
                 Active Directory: msDS-SupportedEncryptionTypes)"
            ))
        })
    }

    pub(crate) fn name_of(number: i64) -> String {
        let name = match number {
            1 => "the weak des-cbc-crc",
            2 => "the weak des-cbc-md4",
            3 => "the weak des-cbc-md5",
            16 => "the weak des3-cbc-sha1",
            23 => "the weak rc4-hmac",
            24 => "the weak rc4-hmac-exp",
            25 => "camellia128-cts-cmac",
            26 => "camellia256-cts-cmac",
            _ => {
                return Enctype::find(number).map_or_else(
                    || format!("encryption type {number}"),
                    |known| known.name().to_owned(),
                );
            }
        };
        name.to_owned()
    }

    pub(crate) fn name(self) -> &'static str {
        self.names()[0]
    }

    /// Returns the krb5.conf names that select this type, including family names.
    pub(crate) fn names(self) -> &'static [&'static str] {
        match self {
            Enctype::Aes128Sha1 => &[
                "aes128-cts-hmac-sha1-96",
                "aes128-cts",
                "aes128-sha1",
                "17",
                "aes-sha1",
                "aes",
                "default",
            ],
            Enctype::Aes256Sha1 => &[
                "aes256-cts-hmac-sha1-96",
                "aes256-cts",
                "aes256-sha1",
                "18",
                "aes-sha1",
                "aes",
                "default",
            ],
            Enctype::Aes128Sha256 => &[
                "aes128-cts-hmac-sha256-128",
                "aes128-sha2",
                "19",
                "aes-sha2",
                "aes",
                "default",
            ],
            Enctype::Aes256Sha384 => &[
                "aes256-cts-hmac-sha384-192",
                "aes256-sha2",
                "20",
                "aes-sha2",
                "aes",
                "default",
            ],
        }
    }

    pub(crate) fn key_len(self) -> usize {
        match self {
            Enctype::Aes128Sha1 | Enctype::Aes128Sha256 => 16,
            Enctype::Aes256Sha1 | Enctype::Aes256Sha384 => 32,
        }
    }

    pub(crate) fn checksum_len(self) -> usize {
        match self {
            Enctype::Aes128Sha1 | Enctype::Aes256Sha1 => 12,
            Enctype::Aes128Sha256 => 16,
            Enctype::Aes256Sha384 => 24,
        }
    }

    pub(crate) fn checksum_type(self) -> i64 {
        match self {
            Enctype::Aes128Sha1 => 15,
            Enctype::Aes256Sha1 => 16,
            Enctype::Aes128Sha256 => 19,
            Enctype::Aes256Sha384 => 20,
        }
    }

    pub(super) fn is_sha1(self) -> bool {
        matches!(self, Enctype::Aes128Sha1 | Enctype::Aes256Sha1)
    }

    pub(crate) fn default_iterations(self) -> u32 {
        if self.is_sha1() { 4096 } else { 32_768 }
    }
}
