//! A range of IP addresses in CIDR notation, such as `10.0.0.0/8`.
//!
//! The syntax and error messages match Kafka's for ACL hosts. Source: `CidrUtils` (KIP-1276).
//! ipnet does the matching, but its parser rejects leading zeros, brackets and zones, which stored
//! ACLs may have.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::IpNet;

/// An IP address range in CIDR notation.
#[derive(Clone, Copy, Debug)]
pub struct Network(IpNet);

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
            let network = IpNet::new(address, up_to(bits, 32)?);
            return network.map(Network).map_err(|_| malformed(text, ""));
        }

        let bits: i32 = bits
            .parse()
            .map_err(|_| malformed(text, " - invalid prefix length"))?;
        let bits = u8::try_from(bits)
            .ok()
            .filter(|bits| *bits <= 128)
            .ok_or_else(|| malformed(text, " - prefix length must be between 0 and 128"))?;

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
            address => IpNet::new(address, bits)
                .map(Network)
                .map_err(|_| malformed(text, "")),
        }
    }

    /// Returns whether `address` is in range. IPv4 addresses never match IPv6 ranges, even `::/0`.
    pub(crate) fn contains(self, address: IpAddr) -> bool {
        self.0.contains(&address)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_kafkas_syntax_and_one_address_family() {
        for (range, inside, outside) in [
            ("010.001.2.3/16", "10.1.255.255", "10.2.0.0"),
            ("10.0.0.1/32", "10.0.0.1", "10.0.0.0"),
            ("0.0.0.0/0", "255.255.255.255", "::1"),
            ("[fe80::1%eth0]/64", "fe80::2", "fe80:0:0:1::"),
            ("::/0", "::1", "10.0.0.1"),
        ] {
            let network = Network::parse(range).unwrap();
            assert!(network.contains(inside.parse().unwrap()), "{range}");
            assert!(!network.contains(outside.parse().unwrap()), "{range}");
        }
    }

    #[test]
    fn an_invalid_range_has_kafkas_message() {
        for (range, message) in [
            ("10.0.0/8", "Could not parse [10.0.0/8]"),
            ("10.0.0.256/8", "Value [256] not in range [0,255]"),
            ("10.0.0.0/33", "Value [33] not in range [0,32]"),
            ("::/x", "Could not parse [::/x] - invalid prefix length"),
            (
                "::/129",
                "Could not parse [::/129] - prefix length must be between 0 and 128",
            ),
            (
                "::ffff:10.0.0.0/8",
                "Could not parse [::ffff:10.0.0.0] - not an IPv6 address",
            ),
        ] {
            assert_eq!(Network::parse(range).unwrap_err(), message);
        }
    }
}
