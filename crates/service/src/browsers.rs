//! Keeps the pages in a user's browser away from a REST API.
//!
//! Every page can send requests to localhost, and a connector, for one, can read and write files. A
//! browser names the page in `Origin` when a request may change something. A page can also point
//! its own host name at localhost, and then read without that header; `Host` has the name in that
//! case.
//!
//! Differs: Java answers both.

use std::net::IpAddr;

use hyper::HeaderMap;
use hyper::header::{HOST, ORIGIN};

#[derive(Clone, Debug, Default)]
pub struct Browsers {
    /// The origins whose pages may use the API. `*` stands for all.
    pub origins: Vec<String>,
    /// The names of this server besides localhost, in lower case, if it has neither a login nor a
    /// listener that other machines reach.
    pub hosts: Option<Vec<String>>,
}

/// Why a request is taken for that of another site's page. The caller knows the key that would
/// allow it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stranger {
    Origin(String),
    Host(String),
}

impl Browsers {
    pub fn check(&self, headers: &HeaderMap) -> Result<(), Stranger> {
        let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
        if let Some(origin) = text(ORIGIN).filter(|origin| !self.origins.iter().any(|allowed| allowed == "*" || allowed == origin)) {
            return Err(Stranger::Origin(origin.into_owned()));
        }
        let (Some(own), Some(address)) = (&self.hosts, text(HOST)) else { return Ok(()) };
        let host = address.rsplit_once(':').filter(|(_, port)| !port.contains(']')).map_or(&*address, |(host, _)| host);
        let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
        if host.parse::<IpAddr>().is_ok() || host.rsplit('.').next() == Some("localhost") || own.contains(&host) {
            return Ok(());
        }
        Err(Stranger::Host(host))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_this_machine_reach_a_local_server() {
        let browsers = Browsers { origins: Vec::new(), hosts: Some(vec!["proxy".to_owned()]) };
        let admits = |host: &str| browsers.check(&HeaderMap::from_iter([(HOST, host.parse().unwrap())])).is_ok();
        assert_eq!(["localhost:8083", "LOCALHOST.", "a.localhost", "127.0.0.1:1", "[::1]:1", "[::1]", "proxy:80"].map(admits), [true; 7]);
        assert_eq!(["example.com:8083", "localhost.example.com", "127.0.0.1.example.com", "notlocalhost"].map(admits), [false; 4]);
    }
}
