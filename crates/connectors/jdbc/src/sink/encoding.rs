//! The source's `binary.handling.mode`. Schemas do not reveal it, so the sink has its own key.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use ottla_connect_api::Config;
use ottla_connector_datum::hex;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Bytes,
    Base64,
    Base64UrlSafe,
    Hex,
}

impl Encoding {
    pub(super) fn from_config(config: &Config) -> Option<Encoding> {
        config
            .is_set("binary.handling.mode")
            .then(|| match config.string("binary.handling.mode") {
                "base64" => Encoding::Base64,
                "base64-url-safe" => Encoding::Base64UrlSafe,
                "hex" => Encoding::Hex,
                _ => Encoding::Bytes,
            })
    }

    pub(super) fn decode(self, text: &str) -> Option<Vec<u8>> {
        match self {
            Encoding::Bytes => Some(text.into()),
            Encoding::Base64 => STANDARD.decode(text).ok(),
            Encoding::Base64UrlSafe => URL_SAFE.decode(text).ok(),
            Encoding::Hex => hex::decode(text),
        }
    }
}
