//! The processes of the compared systems, and the resources that they use.

use crate::client::{KEYS, Target};
use crate::http1::Http;
use copycat_testkit::servers::{Process, bootstrap, local, server_line};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub const MEMBERS: usize = 3;

/// A cluster of one system. Its processes are killed when it is dropped.
pub struct Cluster {
    pub kind: Kind,
    /// The number of keys that loads use.
    pub keys: u64,
    children: Vec<Option<Process>>,
    directory: PathBuf,
    program: PathBuf,
    /// Additional flags for Copycat's servers.
    flags: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Copycat,
    /// A second Copycat cluster, the yardstick for the first.
    Yardstick,
    /// A Copycat cluster that is used through its etcd port.
    EtcdPort,
    Etcd,
    ZooKeeper,
    Bare,
}

impl Kind {
    pub fn of(target: Target) -> Self {
        match target {
            Target::Copycat | Target::CopycatLeader | Target::CopycatNative => Self::Copycat,
            Target::CopycatGrpc => Self::EtcdPort,
            Target::EtcdJson | Target::EtcdGrpc => Self::Etcd,
            Target::ZooKeeper => Self::ZooKeeper,
            Target::Before => Self::Yardstick,
            Target::Bare => Self::Bare,
        }
    }

    fn members(self) -> usize {
        if matches!(self, Self::Bare) { 1 } else { MEMBERS }
    }

    pub fn address(self, member: usize) -> String {
        local(self.port(member)).to_string()
    }

    fn port(self, member: usize) -> u16 {
        let port = match self {
            Self::Copycat => 18700 + member,
            Self::Yardstick => 18720 + member,
            Self::EtcdPort => 18760 + member,
            Self::Etcd => 18800 + 10 * member,
            Self::ZooKeeper => 18900 + member,
            Self::Bare => 18600,
        };
        port as u16
    }

    /// Returns the reason why this system cannot run here, if there is one.
    pub fn missing(self, program: &Path) -> Option<String> {
        let on_path = |program: &str| {
            std::env::var_os("PATH").is_some_and(|paths| {
                std::env::split_paths(&paths).any(|dir| dir.join(program).is_file())
            })
        };
        match self {
            Self::Copycat | Self::Yardstick | Self::EtcdPort | Self::Bare if !program.is_file() => {
                Some(format!("{} is not built", program.display()))
            }
            Self::Etcd if !on_path("etcd-3.5") => Some("etcd 3.5 is not installed".into()),
            Self::ZooKeeper
                if !on_path("java") || !Path::new("/usr/share/java/zookeeper.jar").exists() =>
            {
                Some("ZooKeeper is not installed".into())
            }
            _ => None,
        }
    }
}

impl Cluster {
    /// Starts all members and waits until they serve.
    pub async fn start(
        kind: Kind,
        program: &Path,
        data: &Path,
        flags: &[&str],
    ) -> io::Result<Self> {
        Self::shaped(kind, kind.members(), program, data, flags).await
    }

    /// Starts so many members on empty directories, and waits until they serve.
    pub async fn shaped(
        kind: Kind,
        members: usize,
        program: &Path,
        data: &Path,
        flags: &[&str],
    ) -> io::Result<Self> {
        let directory = data.join(format!("{kind:?}").to_lowercase());
        let _ = std::fs::remove_dir_all(&directory);
        std::fs::create_dir_all(&directory)?;
        let mut cluster = Self {
            kind,
            keys: KEYS,
            children: (0..members).map(|_| None).collect(),
            directory,
            program: program.to_path_buf(),
            flags: flags.iter().map(|&flag| flag.to_string()).collect(),
        };
        (0..members).for_each(|member| cluster.start_member(member));
        cluster.wait_until_ready().await?;
        Ok(cluster)
    }

    /// Kills a follower, and returns the seconds until it serves again.
    pub async fn restart_follower(&mut self) -> io::Result<f64> {
        let follower = (self.leader().await? + 1) % self.members();
        self.kill(follower);
        let begin = Instant::now();
        self.start_member(follower);
        self.wait_until_ready().await?;
        Ok(begin.elapsed().as_secs_f64())
    }

    pub fn start_member(&mut self, member: usize) {
        let (kind, data) = (self.kind, self.data(member));
        let (mut program, address) = (self.program.display().to_string(), kind.address(member));
        let arguments = match kind {
            Kind::Copycat | Kind::Yardstick | Kind::EtcdPort => {
                let peer = |member| local(kind.port(member) + 1000);
                let list = bootstrap((0..self.members()).map(peer));
                let (mut more, mut http) = (vec!["--bootstrap", &list], kind.port(member));
                if kind == Kind::EtcdPort {
                    more.extend(["--etcd", &address]);
                    http += 20;
                }
                more.extend(self.flags.iter().map(String::as_str));
                server_line(member as u64 + 1, &data, [local(http), peer(member)], &more)
            }
            Kind::Bare => vec![address],
            Kind::Etcd | Kind::ZooKeeper => {
                let script = if kind == Kind::Etcd { "etcd" } else { "zookeeper" };
                program = format!("{}/peers/{script}.sh", env!("CARGO_MANIFEST_DIR"));
                let numbers = [member, self.members(), kind.port(0).into()].map(|n| n.to_string());
                [&numbers[..], &[data.display().to_string()]].concat()
            }
        };
        let variable =
            if kind == Kind::Bare { "ASYNC_STD_THREAD_COUNT=1" } else { "COPYCAT_LOG=warn" };
        let log = self.directory.join(format!("{member}.log"));
        self.children[member] =
            Some(Process::start_as(&["env", variable, &program], log, &arguments));
    }

    /// Waits until every member accepts a write or a read.
    pub async fn wait_until_ready(&self) -> io::Result<()> {
        let end = Instant::now() + Duration::from_secs(60);
        for member in 0..self.members() {
            loop {
                if self.is_ready(member).await {
                    break;
                }
                if Instant::now() > end {
                    return Err(io::Error::other(format!(
                        "{:?} does not start; see {}",
                        self.kind,
                        self.directory.display()
                    )));
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        Ok(())
    }

    pub fn members(&self) -> usize {
        self.children.len()
    }

    /// Returns the data directory of a member.
    pub fn data(&self, member: usize) -> PathBuf {
        self.directory.join(member.to_string())
    }

    pub async fn is_ready(&self, member: usize) -> bool {
        let address = self.kind.address(member);
        match self.kind {
            Kind::Copycat | Kind::Yardstick => {
                matches!(Http::new(&address).call("GET", "/readyz", b"").await, Ok(a)
                    if a.status == 200)
            }
            Kind::Bare => Http::new(&address).call("GET", "/v1/kv", b"").await.is_ok(),
            Kind::Etcd | Kind::EtcdPort => {
                matches!(Http::new(&address).call("GET", "/health", b"").await, Ok(a)
                    if a.status == 200)
            }
            Kind::ZooKeeper => match crate::zookeeper::ZooKeeper::connect(&address).await {
                Ok(mut zk) => zk.create("/compare-ready", b"").await.is_ok(),
                Err(_) => false,
            },
        }
    }

    /// Returns the member that leads.
    pub async fn leader(&self) -> io::Result<usize> {
        for member in 0..self.members() {
            let address = self.kind.address(member);
            let leads = match self.kind {
                Kind::Bare => true,
                Kind::Copycat | Kind::Yardstick => {
                    let answer = Http::new(&address).call("GET", "/v1/server", b"").await;
                    answer.is_ok_and(|a| {
                        String::from_utf8_lossy(&a.body).contains(r#""role":"leader""#)
                    })
                }
                Kind::Etcd | Kind::EtcdPort => {
                    let answer =
                        Http::new(&address).call("POST", "/v3/maintenance/status", b"{}").await;
                    let status: serde_json::Value = answer
                        .ok()
                        .and_then(|a| serde_json::from_slice(&a.body).ok())
                        .unwrap_or_default();
                    status["leader"].is_string()
                        && status["leader"] == status["header"]["member_id"]
                }
                Kind::ZooKeeper => {
                    four_letters(&address, b"srvr").await.is_ok_and(|s| s.contains("Mode: leader"))
                }
            };
            if leads {
                return Ok(member);
            }
        }
        Err(io::Error::other(format!("{:?} has no leader", self.kind)))
    }

    /// Kills a member without warning, as a power cut would.
    pub fn kill(&mut self, member: usize) {
        self.children[member] = None;
    }

    /// Returns the CPU time used by all members so far, in microseconds.
    pub fn cpu(&self) -> u64 {
        self.children.iter().flatten().map(|it| (it.usage().0 * 1e6) as u64).sum()
    }

    /// Returns the resident memory of each member in bytes.
    pub fn memory(&self) -> Vec<u64> {
        self.children.iter().flatten().map(|it| it.usage().1).collect()
    }
}

async fn four_letters(address: &str, word: &[u8]) -> io::Result<String> {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut stream = tokio::net::TcpStream::connect(address).await?;
    stream.write_all(word).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}

/// Returns the user and system time in a `stat` file, in microseconds. Linux counts hundredths of a
/// second.
fn cpu_of(file: &str) -> u64 {
    let stat = std::fs::read_to_string(file).unwrap_or_default();
    // The process name in parentheses may contain spaces.
    let fields: Vec<&str> =
        stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |i: usize| fields.get(i).and_then(|f| f.parse::<u64>().ok()).unwrap_or(0);
    (ticks(11) + ticks(12)) * 10_000
}

/// Returns the CPU time that this process has used, in microseconds.
pub fn own_cpu() -> u64 {
    cpu_of("/proc/self/stat")
}

/// Returns the sum of some of the machine's CPU times, in microseconds. They are: user, nice,
/// system, idle, iowait, irq, softirq, steal.
fn machine_times(columns: &[usize]) -> u64 {
    let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let line = stat.lines().next().unwrap_or_default();
    let ticks: Vec<u64> = line.split_whitespace().skip(1).filter_map(|f| f.parse().ok()).collect();
    columns.iter().filter_map(|&i| ticks.get(i)).sum::<u64>() * 10_000
}

/// Returns the CPU time that the host of a virtual machine has withheld, in microseconds.
pub fn stolen_cpu() -> u64 {
    machine_times(&[7])
}

/// Returns the CPU time that all processes of the machine, and its host, have used, in
/// microseconds.
pub fn machine_cpu() -> u64 {
    machine_times(&[0, 1, 2, 5, 6]) + stolen_cpu()
}
