//! Detects duplicate keys in a JSON file.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::exit::{Failure, excerpt};

/// Rejects JSON with duplicate object keys, which parsers would silently overwrite.
pub fn reject_duplicate_keys(text: &str, ignores_case: bool) -> Result<(), Failure> {
    let checked =
        UniqueKeys { ignores_case }.deserialize(&mut serde_json::Deserializer::from_str(text));
    checked.map_err(|error| Failure::new(error.to_string()).advise("remove the duplicate key"))
}

/// A recursive serde visitor that fails on the first duplicate key.
#[derive(Clone, Copy)]
struct UniqueKeys {
    ignores_case: bool,
}

impl<'de> DeserializeSeed<'de> for UniqueKeys {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for UniqueKeys {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let mut seen = BTreeSet::new();
        while let Some(name) = fields.next_key::<String>()? {
            let key = if self.ignores_case {
                name.to_ascii_lowercase()
            } else {
                name.clone()
            };
            if !seen.insert(key) {
                return Err(de::Error::custom(format_args!(
                    "'{}' is there twice",
                    excerpt(&name)
                )));
            }
            fields.next_value_seed(self)?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    fn visit_str<E: de::Error>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E: de::Error>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E: de::Error>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E: de::Error>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: de::Error>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        Ok(())
    }
}
