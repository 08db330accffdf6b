//! The processes of the compared systems, and the resources that they use.

use crate::client::{KEYS, Target};
use crate::http1::Http;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

pub const MEMBERS: usize = 3;

/// A cluster of one system. Its processes are killed when it is dropped.
pub struct Cluster {
    pub kind: Kind,
    /// The number of keys that loads use.
    pub keys: u64,
    /// True if all clients of a load are the leader's.
    pub asks_leader: bool,
    voters: usize,
    children: Vec<Option<Child>>,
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
    /// A single Copycat server, which is its own majority.
    Alone,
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
        if matches!(self, Self::Bare | Self::Alone) { 1 } else { MEMBERS }
    }

    pub fn address(self, member: usize) -> String {
        let port = match self {
            Self::Copycat => 18700 + member,
            Self::Yardstick => 18720 + member,
            Self::Alone => 18740,
            Self::EtcdPort => 18760 + member,
            Self::Etcd => 18800 + 10 * member,
            Self::ZooKeeper => 18900 + member,
            Self::Bare => 18600,
        };
        format!("127.0.0.1:{port}")
    }

    /// Returns the reason why this system cannot run here, if there is one.
    pub fn missing(self, program: &Path) -> Option<String> {
        let on_path = |program: &str| {
            std::env::var_os("PATH").is_some_and(|paths| {
                std::env::split_paths(&paths).any(|dir| dir.join(program).is_file())
            })
        };
        match self {
            Self::Copycat | Self::Yardstick | Self::Alone | Self::EtcdPort | Self::Bare
                if !program.is_file() =>
            {
                Some(format!("{} is not built", program.display()))
            }
            Self::Etcd if !on_path("etcd") => Some("etcd is not installed".into()),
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
        Self::shaped(kind, [kind.members(), 0], program, data, flags).await
    }

    /// Starts so many voters and passive members on empty directories, and waits until they serve.
    pub async fn shaped(
        kind: Kind,
        [voters, passive]: [usize; 2],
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
            asks_leader: false,
            voters,
            children: Vec::new(),
            directory,
            program: program.to_path_buf(),
            flags: flags.iter().map(|&flag| flag.to_string()).collect(),
        };
        for member in 0..voters + passive {
            cluster.children.push(None);
            cluster.start_member(member)?;
            if member + 1 >= voters {
                cluster.wait_until_ready().await?;
            }
        }
        Ok(cluster)
    }

    /// Kills a follower, and returns the seconds from its start until it serves.
    pub async fn restart_follower(&mut self) -> io::Result<f64> {
        let follower = (self.leader().await? + 1) % self.voters;
        self.kill(follower);
        let begin = Instant::now();
        self.start_member(follower)?;
        self.wait_until_ready().await?;
        Ok(begin.elapsed().as_secs_f64())
    }

    pub fn start_member(&mut self, member: usize) -> io::Result<()> {
        let directory = self.data(member);
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers");
        let mut command = match self.kind {
            Kind::Copycat | Kind::Yardstick | Kind::Alone | Kind::EtcdPort => {
                let first = match self.kind {
                    Kind::Copycat => 19700,
                    Kind::Yardstick => 19720,
                    Kind::EtcdPort => 19760,
                    _ => 19740,
                };
                let peer = |i: usize| format!("127.0.0.1:{}", first + i);
                let list: Vec<String> =
                    (0..self.voters).map(|i| format!("{}={}", i + 1, peer(i))).collect();
                let mut command = Command::new(&self.program);
                command.args(["server", "--id", &(member + 1).to_string()]);
                match member < self.voters {
                    true => command.args(["--bootstrap", &list.join(",")]),
                    false => command.args(["--join", &peer(0), "--type", "passive"]),
                };
                let mut http = self.kind.address(member);
                if self.kind == Kind::EtcdPort {
                    command.args(["--etcd", &http]);
                    http = format!("127.0.0.1:{}", 18780 + member);
                }
                command.args(["--http", &http, "--peer", &peer(member), "--data"]).arg(&directory);
                command.args(&self.flags).env("COPYCAT_LOG", "warn");
                command
            }
            Kind::Bare => {
                let mut command = Command::new(&self.program);
                command.arg(self.kind.address(0)).env("ASYNC_STD_THREAD_COUNT", "1");
                command
            }
            Kind::Etcd | Kind::ZooKeeper => {
                let (script, base) = if self.kind == Kind::Etcd {
                    ("etcd.sh", "18800")
                } else {
                    ("zookeeper.sh", "18900")
                };
                let mut command = Command::new(scripts.join(script));
                command.args([&member.to_string(), &self.voters.to_string(), base]).arg(&directory);
                command
            }
        };
        let log = File::create(self.directory.join(format!("{member}.log")))?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        self.children[member] = Some(child);
        Ok(())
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
            Kind::Copycat | Kind::Yardstick | Kind::Alone => {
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
                Kind::Copycat | Kind::Yardstick | Kind::Alone => {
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
        if let Some(mut child) = self.children[member].take() {
            // The process may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    fn processes(&self) -> impl Iterator<Item = u32> + '_ {
        self.children.iter().flatten().map(Child::id)
    }

    /// Returns the CPU time used by all members so far, in microseconds.
    pub fn cpu(&self) -> u64 {
        (0..self.members()).map(|member| self.cpu_of(member)).sum()
    }

    pub fn cpu_of(&self, member: usize) -> u64 {
        self.children[member].as_ref().map_or(0, |one| cpu_of(&format!("/proc/{}/stat", one.id())))
    }

    /// Returns the resident memory of each member in bytes.
    pub fn memory(&self) -> Vec<u64> {
        let resident = |pid: u32| {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            let line = status.lines().find_map(|l| l.strip_prefix("VmRSS:"));
            line.and_then(|l| l.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) * 1024
        };
        self.processes().map(resident).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in 0..self.children.len() {
            self.kill(member);
        }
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

/// Returns the size of a data directory in bytes. Preallocated files count with their full length.
pub fn bytes(directory: &Path) -> u64 {
    let sizes = std::fs::read_dir(directory).into_iter().flatten().flatten();
    // A file may vanish after it was listed.
    sizes.map(|file| file.metadata().map_or(0, |m| m.len())).sum()
}

/// Returns true if a snapshot or a compaction is being written in this directory. A name that ends
/// in `-0001.tmp` is the next segment, which is empty, and `-0000.tmp` is the recorder's file.
pub fn is_compacting(directory: &Path) -> bool {
    let mut names =
        std::fs::read_dir(directory).into_iter().flatten().flatten().map(|file| file.file_name());
    names.any(|name| {
        let stem = name.to_str().and_then(|name| name.strip_suffix(".tmp"));
        stem.is_some_and(|stem| !stem.ends_with("-0001") && !stem.ends_with("-0000"))
    })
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

/// Returns the CPU time that this thread has used, in microseconds.
pub fn thread_cpu() -> u64 {
    cpu_of("/proc/thread-self/stat")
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
