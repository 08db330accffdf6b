//! Lookups of host names, and connections to names with several addresses.
//!
//! With one dead name server, each lookup takes 5 s and then succeeds. That is longer than dialers
//! wait. So a lookup runs on a thread of its own and outlives its callers. While it is slow, or if
//! it fails, they get the result of the one before.

use async_lock::OnceCell;
use async_std::net::TcpStream;
use futures_lite::future::{Boxed, FutureExt, poll_fn};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant};

/// The time from the start of a lookup for which its result is used without another one.
const FRESH: Duration = Duration::from_millis(500);
/// The time for which a lookup is awaited if there is an earlier result.
const PROMPT: Duration = Duration::from_millis(200);
/// The time after which the next address is tried beside those that are silent (RFC 8305).
const STAGGER: Duration = Duration::from_millis(250);
/// The maximum number of names that are remembered, and so of threads.
const NAMES: usize = 256;

type Resolved = Result<Vec<SocketAddr>, (ErrorKind, String)>;

#[derive(Clone)]
struct Name {
    /// The latest lookup, and the time at which it began.
    lookup: Arc<OnceCell<Resolved>>,
    began: Instant,
    /// The addresses that the last successful one before it has found.
    earlier: Vec<SocketAddr>,
    /// The number of times that its addresses were handed out.
    turn: usize,
}

/// The names that a process has looked up.
pub struct DnsCache {
    all: Mutex<BTreeMap<String, Name>>,
    look_up: fn(&str) -> io::Result<Vec<SocketAddr>>,
}

/// The names as the system resolves them.
pub static SYSTEM: DnsCache = DnsCache::new(|address| Ok(address.to_socket_addrs()?.collect()));

/// Begins with another address at each turn, since one may accept connections and answer nothing.
/// The system's preferred family stays first, and the other comes second.
fn ordered(all: &[SocketAddr], turn: usize) -> Vec<SocketAddr> {
    let (mut first, other): (Vec<_>, Vec<_>) =
        all.iter().partition(|it| it.is_ipv4() == all[0].is_ipv4());
    let rest = first.split_off(turn % first.len());
    let first = [rest, first].concat();
    let (head, tail) = other.split_at(other.len().min(1));
    [&first[..1], head, &first[1..], tail].concat()
}

impl DnsCache {
    const fn new(look_up: fn(&str) -> io::Result<Vec<SocketAddr>>) -> Self {
        Self { all: Mutex::new(BTreeMap::new()), look_up }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Name>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the state of a name, after starting a lookup unless one runs or is fresh.
    fn name(&self, address: &str, turns: usize) -> io::Result<Name> {
        let mut all = self.lock();
        let mut earlier = Vec::new();
        let mut turn = 0;
        if let Some(name) = all.get_mut(address) {
            let known = name.clone();
            name.turn = name.turn.wrapping_add(turns);
            match known.lookup.get().filter(|_| known.began.elapsed() >= FRESH) {
                Some(found) => {
                    earlier = found.clone().unwrap_or(known.earlier);
                    turn = known.turn;
                }
                None => return Ok(known),
            }
        } else if all.len() >= NAMES {
            let ended = all.iter().filter(|(_, name)| name.lookup.is_initialized());
            let oldest = ended.min_by_key(|(_, name)| name.began).map(|(it, _)| it.clone());
            all.remove(&oldest.ok_or_else(|| io::Error::other("too many names are looked up"))?);
        }
        let name = Name { lookup: Arc::default(), began: Instant::now(), earlier, turn };
        let lookup = name.lookup.clone();
        let own = address.to_string();
        let look_up = self.look_up;
        crate::small_thread().name("lookup".into()).spawn(move || {
            let found = match look_up(&own) {
                Ok(none) if none.is_empty() => Err((ErrorKind::NotFound, "no address".into())),
                found => found.map_err(|e| (e.kind(), e.to_string())),
            };
            drop(lookup.set_blocking(found));
        })?;
        all.insert(address.into(), Name { turn: turn.wrapping_add(turns), ..name.clone() });
        Ok(name)
    }

    async fn find(&self, address: &str, turns: usize) -> io::Result<Vec<SocketAddr>> {
        if let Ok(numeric) = address.parse() {
            return Ok(vec![numeric]);
        }
        let Name { lookup, began, earlier, turn } = self.name(address, turns)?;
        let found = if earlier.is_empty() {
            lookup.wait().await.clone()
        } else {
            let prompt = crate::timeout(PROMPT.saturating_sub(began.elapsed()), lookup.wait());
            Ok(prompt.await.ok().and_then(|found| found.clone().ok()).unwrap_or(earlier))
        };
        found.map(|all| ordered(&all, turn)).map_err(|(kind, why)| io::Error::new(kind, why))
    }

    /// Starts to look up `HOST:PORT`, without waiting.
    pub fn prefetch(&self, address: &str) {
        if address.parse::<SocketAddr>().is_err() {
            // Whoever needs the name gets the error.
            let _ = self.name(address, 0);
        }
    }

    /// Waits until `HOST:PORT` can be [resolved](Self::resolve) without delay.
    ///
    /// # Errors
    /// Returns the error of the lookup.
    pub async fn prepare(&self, address: &str) -> io::Result<()> {
        self.find(address, 0).await.map(drop)
    }

    /// Returns the addresses of `HOST:PORT`, in the order in which to try them.
    ///
    /// # Errors
    /// Returns the error of the lookup.
    pub async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        self.find(address, 1).await
    }

    /// Connects to the first address of `HOST:PORT` that accepts.
    ///
    /// # Errors
    /// Returns the error of the lookup, or that of the address that has failed last.
    pub async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        let mut attempts: Vec<Boxed<io::Result<TcpStream>>> = Vec::new();
        let mut untried = self.resolve(address).await?.into_iter();
        loop {
            attempts.extend(untried.next().map(|it| TcpStream::connect(it).boxed()));
            let ended = poll_fn(|cx| {
                let ready = attempts.iter_mut().enumerate().find_map(|(at, attempt)| match attempt
                    .poll(cx)
                {
                    Poll::Ready(result) => Some((at, result)),
                    Poll::Pending => None,
                });
                ready.map_or(Poll::Pending, Poll::Ready)
            });
            let (at, result) = match untried.len() {
                0 => ended.await,
                _ => match crate::timeout(STAGGER, ended).await {
                    Ok(ended) => ended,
                    Err(_) => continue,
                },
            };
            drop(attempts.swap_remove(at));
            if result.is_ok() || attempts.is_empty() && untried.len() == 0 {
                return result;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::block_on;
    use std::net::TcpListener;
    use std::sync::atomic::{AtomicU16, Ordering::SeqCst};

    fn listed(list: &str) -> io::Result<Vec<SocketAddr>> {
        list.split_whitespace().map(|it| it.parse().map_err(io::Error::other)).collect()
    }

    #[test]
    fn slow_lookup_outlives_its_caller_and_then_yields_to_the_last_result() {
        static BEGUN: AtomicU16 = AtomicU16::new(0);
        static ALLOWED: AtomicU16 = AtomicU16::new(0);
        let names = DnsCache::new(|_| {
            let number = BEGUN.fetch_add(1, SeqCst) + 1;
            while ALLOWED.load(SeqCst) < number {
                std::thread::sleep(PROMPT / 20);
            }
            listed(&format!("127.0.0.1:{number}"))
        });
        let port = || block_on(names.resolve("a:1")).expect("an address")[0].port();
        for _ in 0..2 {
            assert!(block_on(crate::timeout(FRESH, names.resolve("a:1"))).is_err());
        }
        ALLOWED.store(1, SeqCst);
        assert_eq!([port(), port(), port()], [1; 3]);
        assert!(BEGUN.load(SeqCst) <= 2, "only one lookup runs at a time");
        ALLOWED.store(u16::MAX, SeqCst);
        while port() == 1 {}
    }

    #[test]
    fn failed_lookups_yield_to_the_last_result() {
        static BEGUN: AtomicU16 = AtomicU16::new(0);
        let names = DnsCache::new(|_| match BEGUN.fetch_add(1, SeqCst) {
            0 => listed("127.0.0.1:1"),
            _ => Err(io::Error::other("the name server refuses")),
        });
        while BEGUN.load(SeqCst) < 3 {
            assert_eq!(block_on(names.resolve("a:1")).expect("an address")[0].port(), 1);
            std::thread::sleep(FRESH / 10);
        }
        assert!(block_on(names.resolve("b:1")).is_err(), "a new name has no earlier result");
    }

    #[test]
    fn each_address_comes_first_in_turn_within_its_family() {
        let all = listed("[::1]:1 [::1]:2 127.0.0.1:3 127.0.0.1:4").expect("addresses");
        let ports = |turn| Vec::from_iter(ordered(&all, turn).iter().map(SocketAddr::port));
        assert_eq!([0, 1, 2].map(ports), [[1, 3, 2, 4], [2, 3, 1, 4], [1, 3, 2, 4]]);
    }

    #[test]
    fn connection_passes_addresses_that_are_silent_or_refuse() -> io::Result<()> {
        let [silent, good] = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
        let (closed, at) = (TcpListener::bind("127.0.0.1:0")?.local_addr()?, silent.local_addr()?);
        // A full backlog drops further handshakes.
        socket2::SockRef::from(&silent).listen(0)?;
        let _queued = [(); 2].map(|()| std::net::TcpStream::connect_timeout(&at, STAGGER));
        let (names, good) = (DnsCache::new(listed), good.local_addr()?);
        assert_eq!(block_on(names.connect(&format!("{at} {closed} {good}")))?.peer_addr()?, good);
        let refused = block_on(names.connect(&format!("{closed} {closed}"))).map(drop);
        assert_eq!(refused.map_err(|e| e.kind()), Err(ErrorKind::ConnectionRefused));
        assert!(block_on(names.connect(" ")).is_err(), "no address");
        Ok(())
    }
}
