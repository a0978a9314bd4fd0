//! A range of IP addresses in CIDR notation, such as `10.0.0.0/8`.
//!
//! The syntax and error messages match Kafka's for ACL hosts. Source: `CidrUtils` (KIP-1276).

use std::net::{IpAddr, Ipv6Addr};

/// An IP address range in CIDR notation.
#[derive(Clone, Copy, Debug)]
pub struct Network {
    pub(crate) address: IpAddr,
    pub(crate) prefix_bits: u32,
}

impl Network {
    /// Parses `ADDRESS/BITS`. The address's host bits need not be zero.
    pub fn parse(text: &str) -> Result<Network, String> {
        let malformed = |part: &str, detail: &str| format!("Could not parse [{part}]{detail}");
        let (address, bits) = text.split_once('/').ok_or_else(|| malformed(text, ""))?;
        if !text.contains(':') {
            let [a, b, c, d, bits] =
                ipv4_numbers(address, bits).ok_or_else(|| malformed(text, ""))?;
            let up_to = |number: u16, most: u8| {
                u8::try_from(number)
                    .ok()
                    .filter(|byte| *byte <= most)
                    .ok_or_else(|| format!("Value [{number}] not in range [0,{most}]"))
            };
            let address = IpAddr::from([
                up_to(a, 255)?,
                up_to(b, 255)?,
                up_to(c, 255)?,
                up_to(d, 255)?,
            ]);
            return Ok(Network {
                address,
                prefix_bits: up_to(bits, 32)?.into(),
            });
        }

        let bits: i32 = bits
            .parse()
            .map_err(|_| malformed(text, " - invalid prefix length"))?;
        if !(0..=128).contains(&bits) {
            return Err(malformed(
                text,
                " - prefix length must be between 0 and 128",
            ));
        }

        // Java accepts brackets and an IPv6 zone id, and ignores both when matching.
        let bare = address
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'))
            .unwrap_or(address);
        let bare = bare
            .split_once('%')
            .filter(|(_, zone)| !zone.is_empty())
            .map_or(bare, |(bare, _)| bare);

        match bare
            .parse::<Ipv6Addr>()
            .map_err(|_| malformed(address, ""))?
            .to_canonical()
        {
            IpAddr::V4(_) => Err(malformed(address, " - not an IPv6 address")),
            address => Ok(Network {
                address,
                prefix_bits: bits.unsigned_abs(),
            }),
        }
    }

    /// Returns whether `address` is in range. IPv4 addresses never match IPv6 ranges, even `::/0`.
    pub(crate) fn contains(self, address: IpAddr) -> bool {
        let differing = match (self.address, address) {
            (IpAddr::V4(one), IpAddr::V4(other)) => {
                u128::from(one.to_bits() ^ other.to_bits()) << 96
            }
            (IpAddr::V6(one), IpAddr::V6(other)) => one.to_bits() ^ other.to_bits(),
            _ => return false,
        };
        differing.leading_zeros() >= self.prefix_bits
    }
}

/// Parses the four octets and the prefix length. Unlike Rust, Kafka allows leading zeros.
fn ipv4_numbers(address: &str, bits: &str) -> Option<[u16; 5]> {
    let number = |text: &str, digits: usize| {
        text.parse::<u16>()
            .ok()
            .filter(|_| text.len() <= digits && !text.starts_with('+'))
    };
    let mut parts = address.splitn(4, '.');
    let mut part = || number(parts.next()?, 3);
    Some([part()?, part()?, part()?, part()?, number(bits, 2)?])
}

/// Returns why a CIDR host in an ACL can never match, if so. `supports_cidr_hosts` is whether the
/// cluster's metadata.version supports CIDR hosts.
pub fn why_cidr_never_matches(host: &str, supports_cidr_hosts: bool) -> Option<String> {
    match host.contains('/').then(|| Network::parse(host))? {
        Err(_) => Some(format!("'{host}' is not a network such as 10.0.0.0/8")),
        Ok(_) if supports_cidr_hosts => None,
        Ok(_) => Some(format!(
            "the network {host} matches no client until 'kafka-features upgrade --feature \
             metadata.version=32'"
        )),
    }
}
