//! The addresses that a server is given. They are checked before anything is created.

use crate::cli::Failure;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Returns the failure for a wrong command line.
fn wrong<T>(text: String) -> Result<T, Failure> {
    Err(Failure::with_code(text, 2))
}

fn port(address: &str) -> Option<u16> {
    address.rsplit_once(':').and_then(|(_, port)| port.parse().ok())
}

/// Returns the sockets that an address certainly stands for. Names other than `localhost` are not
/// resolved.
fn sockets(address: &str) -> Vec<SocketAddr> {
    if let Ok(socket) = address.parse::<SocketAddr>() {
        return vec![SocketAddr::new(socket.ip().to_canonical(), socket.port())];
    }
    let local =
        address.rsplit_once(':').is_some_and(|(host, _)| host.eq_ignore_ascii_case("localhost"));
    let both = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
    port(address)
        .filter(|_| local)
        .map_or_else(Vec::new, |port| both.map(|ip| SocketAddr::new(ip, port)).to_vec())
}

/// Returns whether two addresses are the same.
pub(in crate::cli) fn are_same(a: &str, b: &str) -> bool {
    let of_a = sockets(a);
    let of_b = sockets(b);
    a.eq_ignore_ascii_case(b) || of_a.iter().any(|socket| of_b.contains(socket))
}

/// Returns true if a listener at a wildcard address also takes another address.
fn covers(wildcard: SocketAddr, other: SocketAddr) -> bool {
    wildcard.ip().is_unspecified()
        && (wildcard.is_ipv4(), wildcard.port()) == (other.is_ipv4(), other.port())
        && other.port() != 0
}

/// Parses a host name as it appears in requests.
pub(in crate::cli) fn host_name(text: &str) -> Result<String, String> {
    let text = text.trim();
    let strange = |c: char| c.is_whitespace() || c.is_control() || "/\\@?#*".contains(c);
    if text.is_empty() || text.contains(strange) {
        return Err("give the host alone, as in kv.example.com: no http://, no path, no *".into());
    }
    Ok(text.to_string())
}

fn is_wildcard(address: &str) -> bool {
    // Resolvers also take `0` and `0.0` for 0.0.0.0.
    let is_zero = |host: &str| host.split('.').all(|part| part.parse() == Ok(0_u32));
    address.rsplit_once(':').is_some_and(|(host, _)| is_zero(host))
        || sockets(address).iter().any(|socket| socket.ip().is_unspecified())
}

/// Parses a `HOST:PORT` that others can dial.
pub(in crate::cli) fn reachable(text: &str) -> Result<String, String> {
    let text = text.trim();
    if !text
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
    {
        return Err(format!("{text} is not HOST:PORT"));
    }
    if is_wildcard(text) || port(text) == Some(0) {
        return Err(format!("{text} is not a dialable address: name the address that others dial"));
    }
    Ok(text.to_string())
}

/// Parses an etcd address. etcd's own flags take URLs, so that mistake gets its own message.
pub(in crate::cli) fn etcd(text: &str) -> Result<String, String> {
    if text.contains(['/', ',']) {
        return Err("give one HOST:PORT, such as 127.0.0.1:2379; --tls decides the scheme".into());
    }
    Ok(text.trim().to_string())
}

/// The members of a new cluster and their peer addresses.
#[derive(Clone)]
pub(in crate::cli) struct Members(pub(in crate::cli) Vec<(u64, String)>);

pub(in crate::cli) fn bootstrap(text: &str) -> Result<Members, String> {
    let mut members: Vec<(u64, String)> = Vec::new();
    for item in text.split(',').map(str::trim).filter(|i| !i.is_empty()) {
        let (id, address) =
            item.split_once('=').ok_or_else(|| format!("{item} is not ID=HOST:PORT"))?;
        let id = id
            .parse()
            .ok()
            .filter(|&id| id > 0)
            .ok_or_else(|| format!("{id} is not a server id (1 or higher)"))?;
        let address = reachable(address)?;
        if let Some((other, at)) =
            members.iter().find(|(other, at)| *other == id || are_same(at, &address))
        {
            return Err(format!("{item} repeats the number or the address of {other}={at}"));
        }
        members.push((id, address));
    }
    if members.is_empty() {
        return Err("it lists no server".into());
    }
    Ok(Members(members))
}

/// The addresses of one server, as given on the command line.
pub(in crate::cli) struct Addresses<'a> {
    pub(in crate::cli) id: u64,
    pub(in crate::cli) http: &'a str,
    pub(in crate::cli) peer: &'a str,
    pub(in crate::cli) client: Option<&'a str>,
    pub(in crate::cli) etcd: Option<&'a str>,
    pub(in crate::cli) etcd_metrics: Option<&'a str>,
    pub(in crate::cli) advertise_etcd: Option<&'a str>,
    pub(in crate::cli) advertise_http: Option<&'a str>,
    pub(in crate::cli) advertise_peer: Option<&'a str>,
    pub(in crate::cli) bootstrap: Option<&'a Members>,
    pub(in crate::cli) join: &'a [String],
}

impl Addresses<'_> {
    /// Returns the peer address that other servers are given.
    ///
    /// # Errors
    /// Fails if the addresses contradict each other, or if others would be given an unreachable
    /// one.
    pub(in crate::cli) fn advertised(&self) -> Result<String, Failure> {
        self.check_own()?;
        let Some(Members(members)) = self.bootstrap else {
            return match self.advertise_peer {
                None if is_wildcard(self.peer) => wrong(format!(
                    "--peer {} is what other servers would be given, and it is not a dialable \
                     address: pass --advertise-peer HOST:PORT",
                    self.peer
                )),
                advertised => Ok(advertised.unwrap_or(self.peer).to_string()),
            };
        };
        let Some((_, listed)) = members.iter().find(|(id, _)| *id == self.id) else {
            return wrong(format!("--bootstrap does not list server {} itself: add it", self.id));
        };
        let here = self.advertise_peer.unwrap_or(self.peer);
        let same = are_same(here, listed)
            || self.advertise_peer.is_none() && is_wildcard(here) && port(here) == port(listed);
        if !same {
            let flag = if self.advertise_peer.is_some() { "--advertise-peer" } else { "--peer" };
            return wrong(format!(
                "--bootstrap lists server {} at {listed}, and {flag} says {here}: give one \
                 address, or, if the peers reach it at {listed}, pass --advertise-peer {listed}",
                self.id
            ));
        }
        for (id, listed) in members.iter().filter(|(id, _)| *id != self.id) {
            for (flag, own) in [
                ("--http", Some(self.http)),
                ("--client", self.client),
                ("--etcd", self.etcd),
                ("--etcd-metrics", self.etcd_metrics),
            ] {
                if let Some(own) = own.filter(|own| are_same(own, listed)) {
                    return wrong(format!(
                        "{flag} {own} is where --bootstrap lists server {id}: give each its own"
                    ));
                }
            }
        }
        Ok(listed.clone())
    }

    /// Fails if no machine could listen on all of the addresses.
    fn check_listeners(&self) -> Result<(), Failure> {
        let all = [
            ("--http", Some(self.http), 8700),
            ("--peer", Some(self.peer), 9700),
            ("--client", self.client, 9800),
            ("--etcd", self.etcd, 2379),
            ("--etcd-metrics", self.etcd_metrics, 2381),
        ];
        let mut taken: Vec<(&str, SocketAddr)> = Vec::new();
        for (flag, address, usual) in all {
            let Some(address) = address else { continue };
            let host = address.rsplit_once(':').map_or("", |(host, _)| host);
            if port(address).is_none() || host_name(host).as_deref() != Ok(host) {
                return wrong(format!(
                    "{flag} {address}: give HOST:PORT, such as 127.0.0.1:{usual}"
                ));
            }
            let Ok(at) = address.parse::<SocketAddr>() else { continue };
            if let Some((other, _)) = taken.iter().find(|it| covers(it.1, at) != covers(at, it.1)) {
                return wrong(format!("{other} and {flag} overlap: give each a port of its own"));
            }
            taken.push((flag, at));
        }
        Ok(())
    }

    fn check_own(&self) -> Result<(), Failure> {
        self.check_listeners()?;
        if port(self.peer) == Some(0) {
            return wrong(format!(
                "--peer {}: name a port, the other servers must know it",
                self.peer
            ));
        }
        if self.advertise_http.is_none() && is_wildcard(self.http) {
            return wrong(format!(
                "--http {} is what other servers would tell clients, and it is not a dialable \
                 address: pass --advertise-http HOST:PORT",
                self.http
            ));
        }
        if let Some(etcd) = self.etcd.filter(|at| self.advertise_etcd.is_none() && is_wildcard(at))
        {
            return wrong(format!(
                "--etcd {etcd} is what the member list would tell clients, and it is not a \
                 dialable address: pass --advertise-etcd HOST:PORT"
            ));
        }
        let http =
            [Some(("--http", self.http)), self.advertise_http.map(|at| ("--advertise-http", at))];
        let peer =
            [Some(("--peer", self.peer)), self.advertise_peer.map(|at| ("--advertise-peer", at))];
        let etcd = [("--etcd", self.etcd), ("--advertise-etcd", self.advertise_etcd)]
            .map(|(flag, address)| Some((flag, address?)));
        let client = [self.client.map(|at| ("--client", at))];
        let metrics = [self.etcd_metrics.map(|at| ("--etcd-metrics", at))];
        let own = [&http[..], &peer, &etcd, &client, &metrics];
        for (at, port_of_one) in own.iter().enumerate() {
            let others = || own[..at].iter().flat_map(|port| port.iter().flatten());
            for (flag, address) in port_of_one.iter().flatten() {
                let twice =
                    others().find(|(_, other)| port(other) != Some(0) && are_same(other, address));
                if let Some((other, _)) = twice {
                    return wrong(format!(
                        "{other} and {flag} are both {address}: give each a port of its own"
                    ));
                }
            }
        }
        // The same list may be given to all joining servers, so it may contain this one.
        let own_flag = |joined: &String| {
            own.iter()
                .flat_map(|port| port.iter().flatten())
                .find(|(_, at)| are_same(at, joined))
                .map(|(flag, _)| *flag)
        };
        let flags: Vec<&str> = self.join.iter().filter_map(own_flag).collect();
        if let Some(flag) = flags.first().filter(|_| flags.len() == self.join.len()) {
            return wrong(format!(
                "--join names only this server's own {flag}: name the peer port of another"
            ));
        }
        Ok(())
    }
}

/// Parses the name of a zone.
pub(in crate::cli) fn zone(text: &str) -> Result<String, String> {
    copycat_protocol::layout::check_zone(text)?;
    Ok(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: [(u64, &str); 2] = [(1, "127.0.0.1:9700"), (2, "127.0.0.1:9701")];

    fn outcome(change: impl FnOnce(&mut Addresses<'_>)) -> Result<String, String> {
        let list = Members(LIST.map(|(id, at)| (id, at.to_string())).to_vec());
        let mut addresses = Addresses {
            id: 1,
            http: "127.0.0.1:8700",
            peer: "127.0.0.1:9700",
            client: None,
            etcd: None,
            etcd_metrics: None,
            advertise_etcd: None,
            advertise_http: None,
            advertise_peer: None,
            bootstrap: Some(&list),
            join: &[],
        };
        change(&mut addresses);
        addresses.advertised().map_err(|failure| {
            assert_eq!(failure.code, 2);
            failure.text
        })
    }

    #[test]
    fn a_host_is_named_without_scheme_and_path() {
        for good in ["kv.example.com", " kv:8700", "[::1]:8700", "10.0.0.1"] {
            assert_eq!(host_name(good), Ok(good.trim().to_string()));
        }
        for bad in ["http://kv.example.com", "kv/", "", "a b", "*.example.com", "u@kv"] {
            assert!(host_name(bad).is_err_and(|why| why.contains("kv.example.com")), "{bad}");
        }
    }

    #[test]
    fn a_bootstrap_list_names_each_server_once() {
        let list = bootstrap("1=a:1, 2=[::1]:2").map(|m| m.0);
        assert_eq!(list, Ok(vec![(1, "a:1".to_string()), (2, "[::1]:2".to_string())]));
        for bad in [
            "",
            "1",
            "0=a:1",
            "x=a:1",
            "1=a",
            "1=:5",
            "1=a:99999",
            "1=a:1,1=b:1",
            "1=a:1,2=a:1",
            "1=localhost:1,2=127.0.0.1:1",
            "1=0.0.0.0:1",
            "1=a:0",
        ] {
            assert!(bootstrap(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn one_address_has_several_spellings() {
        assert!(
            are_same("127.0.0.1:1", "localhost:1")
                && are_same("LocalHost:1", "[::1]:1")
                && are_same("a:1", "A:1")
        );
        assert!(are_same("[::ffff:127.0.0.1]:1", "127.0.0.1:1"));
        assert!(
            !are_same("127.0.0.1:1", "127.0.0.1:2")
                && !are_same("a:1", "b:1")
                && !are_same("127.0.0.1:1", "[::1]:1")
        );
        assert!(reachable("a:1").is_ok());
        assert!(
            ["0.0.0.0:1", "[::]:1", "a:0", "a", ":1", "a:99999"]
                .iter()
                .all(|bad| reachable(bad).is_err())
        );
    }

    #[test]
    fn own_addresses_must_match_bootstrap_list() {
        assert_eq!(outcome(|_| {}), Ok("127.0.0.1:9700".into()));
        assert_eq!(
            outcome(|a| a.peer = "localhost:9700"),
            Ok("127.0.0.1:9700".into()),
            "the same address"
        );
        assert_eq!(
            outcome(|a| a.peer = "0.0.0.0:9700"),
            Ok("127.0.0.1:9700".into()),
            "it listens everywhere"
        );
        let other = outcome(|a| a.peer = "127.0.0.1:9800").expect_err("another address");
        assert!(
            other.contains("127.0.0.1:9700") && other.contains("--peer says 127.0.0.1:9800"),
            "{other}"
        );
        assert!(outcome(|a| a.peer = "0.0.0.0:9800").is_err(), "another port");
        assert!(
            outcome(|a| (a.peer, a.advertise_peer) = ("127.0.0.1:9800", Some("127.0.0.1:9700")))
                .is_ok()
        );
        assert!(outcome(|a| a.advertise_peer = Some("127.0.0.1:9800")).is_err());
        assert!(outcome(|a| a.id = 3).expect_err("not listed").contains("server 3"));
    }

    #[test]
    fn wildcard_and_duplicate_addresses_are_refused() {
        assert!(
            outcome(|a| a.http = "0.0.0.0:8700")
                .expect_err("a wildcard")
                .contains("--advertise-http")
        );
        assert!(outcome(|a| (a.http, a.advertise_http) = ("[::]:8700", Some("db1:8700"))).is_ok());
        assert!(
            outcome(|a| a.client = Some("0.0.0.0:9900")).is_ok(),
            "clients use the host that they know"
        );
        let join =
            outcome(|a| (a.bootstrap, a.peer) = (None, "0.0.0.0:9700")).expect_err("a wildcard");
        assert!(join.contains("--advertise-peer"), "{join}");
        let join = outcome(|a| {
            (a.bootstrap, a.peer, a.advertise_peer) = (None, "0.0.0.0:9700", Some("db1:9700"));
        });
        assert_eq!(join, Ok("db1:9700".into()));
        assert!(
            outcome(|a| a.http = a.peer).is_err()
                && outcome(|a| a.client = Some("localhost:8700")).is_err()
        );
        assert!(
            outcome(|a| a.http = "127.0.0.1:9701").expect_err("of another").contains("server 2")
        );
        assert!(outcome(|a| (a.bootstrap, a.peer) = (None, "127.0.0.1:0")).is_err(), "which port?");
        let both = outcome(|a| a.advertise_http = Some("127.0.0.1:9700"))
            .expect_err("peers' and clients'");
        assert!(both.contains("--advertise-http"), "{both}");
        assert!(
            outcome(|a| (a.http, a.advertise_peer) = ("127.0.0.1:9700", Some("127.0.0.1:9700")))
                .is_err()
        );
        let itself: &[String] = vec!["127.0.0.1:9700".to_string()].leak();
        let of_itself = outcome(|a| (a.bootstrap, a.join) = (None, itself)).expect_err("itself");
        assert!(of_itself.contains("--join"), "{of_itself}");
        let all: &[String] =
            vec!["127.0.0.1:9701".to_string(), "127.0.0.1:9700".to_string()].leak();
        assert!(outcome(|a| (a.bootstrap, a.join) = (None, all)).is_ok(), "the list of all");
    }
}
