//! The certificates in force, their replacement, and handshakes with them.

use crate::certificate::{Certificate, MEMBER, server_name};
use crate::error::{TlsError, explain};
use crate::files::TlsFiles;
use crate::loaded::{Loaded, Role, Side};
use crate::stream::{PeerCertificate, Stream};
use async_executor::Executor;
use futures_lite::{AsyncRead, AsyncWrite, FutureExt, future};
use futures_rustls::{LazyConfigAcceptor, TlsConnector, TlsStream};
use rustls::ClientConfig;
use rustls::server::Acceptor;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, SystemTime};
use std::{fmt, io, thread};

/// The interval at which the files are read.
const LOOK: Duration = Duration::from_secs(10);
/// The stack of a thread in bytes. It counts in full towards `RLIMIT_DATA`.
const STACK: usize = 512 * 1024;
const DAY: Duration = Duration::from_secs(24 * 3600);
/// The number of days before its end from which a certificate is reported.
const NOTICE: u64 = 14;
/// The maximum number of encrypted bytes that an accepted connection keeps for a slow reader.
const UNSENT: usize = 32 * 1024;

/// The executor of incoming handshakes. It has its own thread, so that strangers cannot occupy the
/// one that serves requests and sends heartbeats. The limits of connections bound its tasks.
static HANDSHAKES: Executor<'static> = Executor::new();
static HAS_THREAD: LazyLock<bool> = LazyLock::new(|| {
    let run = || future::block_on(HANDSHAKES.run(future::pending::<()>()));
    thread::Builder::new().name("copycat-tls".into()).stack_size(STACK).spawn(run).is_ok()
});

/// The certificates of a server or a client. Clones share them.
///
/// A thread reads the files every 10 s, and adopts changes. If a file is broken, it keeps all
/// the earlier ones, and logs a WARN. It also ends the connections on which a certificate was shown
/// that has ended, or whose CA was taken out.
#[derive(Clone)]
pub struct Tls(Arc<Shared>);

struct Shared {
    files: TlsFiles,
    role: Role,
    loaded: Mutex<Arc<Loaded>>,
    version: AtomicU64,
    /// Locked during a reload.
    demands: Mutex<Demands>,
    /// The connections on which a certificate was shown. Closed ones are removed at each look.
    open: Mutex<Vec<Weak<PeerCertificate>>>,
}

#[derive(Default)]
struct Demands {
    /// The members that use the certificate, with their peer addresses.
    members: HashMap<u64, String>,
    /// The error that was logged last.
    failed: Option<TlsError>,
    /// The notice of an end that was logged last.
    ending: Option<String>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tls").field(&self.0.files).finish()
    }
}

impl Tls {
    /// Returns true if a server with these certificates refuses clients that have none.
    #[must_use]
    pub fn requires_clients(&self) -> bool {
        matches!(self.0.role, Role::Server { requires_clients: true })
    }

    /// Reads the files of a server. Clients need no certificate.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, if the key is not that of the certificate, or if
    /// members with the same CAs would refuse the certificate.
    pub fn server(files: TlsFiles) -> Result<Self, TlsError> {
        Self::new(files, Role::Server { requires_clients: false })
    }

    /// Reads the files of a server that refuses clients without a certificate.
    ///
    /// # Errors
    /// See [`server`](Self::server).
    pub fn server_requiring_clients(files: TlsFiles) -> Result<Self, TlsError> {
        Self::new(files, Role::Server { requires_clients: true })
    }

    /// Reads the files of a client.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, or if the key is not that of the certificate.
    pub fn client(files: TlsFiles) -> Result<Self, TlsError> {
        Self::new(files, Role::Client)
    }

    fn new(files: TlsFiles, role: Role) -> Result<Self, TlsError> {
        let loaded = Mutex::new(Arc::new(Loaded::new(&files, files.read()?, role)?));
        let shared = Arc::new(Shared {
            files,
            role,
            loaded,
            version: Default::default(),
            demands: Default::default(),
            open: Default::default(),
        });
        let weak = Arc::downgrade(&shared);
        let watch = move || {
            loop {
                thread::sleep(LOOK);
                let Some(shared) = weak.upgrade() else { return };
                Self(shared).check_files();
            }
        };
        match thread::Builder::new().name("copycat-certs".into()).stack_size(STACK).spawn(watch) {
            Ok(_) => Ok(Self(shared)),
            Err(e) => Err(TlsError::of(&shared.files.ca, format!("no thread can watch it: {e}"))),
        }
    }

    fn loaded(&self) -> Arc<Loaded> {
        lock(&self.0.loaded).clone()
    }

    /// Returns a number that rises each time that other files are adopted.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.0.version.load(Ordering::Acquire)
    }

    /// Returns the files with certificates in force, and the time at which the first in each ends.
    #[must_use]
    pub fn ends(&self) -> Vec<(String, SystemTime)> {
        self.loaded().ends.clone()
    }

    /// Returns a notice if a certificate in force ends within two weeks. It names no file.
    #[must_use]
    pub fn ending(&self) -> Option<String> {
        let ends = self.ends().into_iter().map(|(_, end)| end);
        let (end, what) = ends.zip(["the certificate of a CA", "the certificate"]).min()?;
        let Ok(left) = end.duration_since(SystemTime::now()) else {
            return Some(format!("{what} has ended"));
        };
        match left.as_secs() / DAY.as_secs() {
            0 => Some(format!("{what} ends within a day")),
            days @ 1..NOTICE => Some(format!("{what} ends within {} days", days + 1)),
            _ => None,
        }
    }

    /// Requires the own certificate, and each that replaces it, to be one of this member.
    ///
    /// # Errors
    /// Returns an error if the one in force is not.
    pub fn require_member(&self, id: u64, address: &str) -> Result<(), TlsError> {
        let mut demands = lock(&self.0.demands);
        self.check_member(&self.loaded(), id, address)?;
        demands.members.insert(id, address.into());
        Ok(())
    }

    fn check_member(&self, loaded: &Loaded, id: u64, address: &str) -> Result<(), TlsError> {
        let files = &self.0.files;
        let (Some(own), Some(_), Some((file, _))) = (&loaded.own, &loaded.server, &files.own)
        else {
            return Err(TlsError::of(&files.ca, "a server also needs a server's certificate"));
        };
        if own.is_of_member(Some(id), address) {
            return Ok(());
        }
        let why = format!(
            "it is not a certificate of server {id}, which names {MEMBER}{id}, or the host of \
             {address} and no member, as a subjectAltName: make one with `copycat cert server`"
        );
        Err(TlsError::of(file, why))
    }

    /// Reads the files now, as is done every 10 s. Logs a WARN if they cannot be used.
    pub fn reload(&self) {
        lock(&self.0.demands).failed = None;
        self.check_files();
    }

    fn check_files(&self) {
        let mut demands = lock(&self.0.demands);
        let adopted = self.adopt(&demands);
        self.review(adopted == Ok(true));
        match &adopted {
            Ok(true) => tracing::info!("TLS: the files have changed, and are in force now"),
            Err(e) if demands.failed.as_ref() != Some(e) => {
                tracing::warn!(
                    "TLS: the earlier certificates and CAs stay in force: {e}; correct the files"
                );
            }
            _ => {}
        }
        demands.failed = adopted.err();
        // A client may trust all CAs of the system, some of which always end soon.
        let ending = self.ending().filter(|_| matches!(self.0.role, Role::Server { .. }));
        if let Some(text) = ending.as_ref().filter(|_| ending != demands.ending) {
            tracing::warn!("TLS: {text}; replace it: see `copycat cert --help`");
        }
        demands.ending = ending;
    }

    /// Returns whether the files have changed.
    fn adopt(&self, demands: &Demands) -> Result<bool, TlsError> {
        let contents = self.0.files.read()?;
        if contents == self.loaded().contents {
            return Ok(false);
        }
        let loaded = Loaded::new(&self.0.files, contents, self.0.role)?;
        for (&id, address) in &demands.members {
            self.check_member(&loaded, id, address)?;
        }
        *lock(&self.0.loaded) = Arc::new(loaded);
        self.0.version.fetch_add(1, Ordering::Release);
        Ok(true)
    }

    /// Ends the connections whose certificates would be refused now.
    fn review(&self, has_changed: bool) {
        let open: Vec<Arc<PeerCertificate>> = {
            let mut open = lock(&self.0.open);
            open.retain(|shown| shown.strong_count() > 0);
            open.iter().filter_map(Weak::upgrade).collect()
        };
        let loaded = self.loaded();
        let now = SystemTime::now();
        let mut verdicts = HashMap::new();
        for shown in open.iter().filter(|shown| has_changed || shown.certificate.end < now) {
            let verify = || loaded.trust.verify(&shown.certificate, shown.side).is_ok();
            if !*verdicts.entry((&shown.certificate.chain, shown.side)).or_insert_with(verify) {
                shown.distrust();
            }
        }
    }

    /// Begins to watch a connection whose handshake was made with `used`.
    fn watch<S>(&self, inner: TlsStream<S>, used: &Arc<Loaded>) -> io::Result<Stream<S>> {
        let side = if matches!(inner, TlsStream::Server(_)) { Side::Client } else { Side::Server };
        let Some(chain) = inner.get_ref().1.peer_certificates() else {
            return Ok(Stream { inner: Box::new(inner), shown: None });
        };
        let certificate = Certificate::parse(chain);
        let mut certificate =
            certificate.ok_or_else(|| io::Error::other("its certificate cannot be read"))?;
        // An intermediate CA may be one for clients only.
        if side == Side::Client && certificate.for_server && chain.len() > 1 {
            certificate.for_server = used.trust.verify(&certificate, Side::Server).is_ok();
        }
        let shown = Arc::new(PeerCertificate::new(certificate, side));
        lock(&self.0.open).push(Arc::downgrade(&shown));
        // A reload during the handshake has missed this connection, and the certificate of a
        // resumed session was not verified again.
        let loaded = self.loaded();
        if !Arc::ptr_eq(&loaded, used) || shown.certificate.end < SystemTime::now() {
            loaded.trust.verify(&shown.certificate, side).map_err(io::Error::other)?;
        }
        Ok(Stream { inner: Box::new(inner), shown: Some(shown) })
    }

    /// Makes the handshake of a server. The caller must set a timeout.
    ///
    /// # Errors
    /// Returns an error if the handshake fails, which it does with a certificate that is not
    /// trusted.
    pub async fn accept<S>(&self, stream: S) -> io::Result<Stream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        self.accept_offering(stream, &[]).await
    }

    /// Works like [`accept`](Self::accept), and selects the first of these protocols that the
    /// client speaks (ALPN).
    pub async fn accept_offering<S>(&self, stream: S, protocols: &[&str]) -> io::Result<Stream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let tls = self.clone();
        let loaded = self.loaded();
        let protocols = Vec::from_iter(protocols.iter().map(|&it| Vec::from(it)));
        let handshake = async move {
            let server = loaded.server.as_ref().ok_or(io::ErrorKind::Unsupported)?;
            let begun = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
            let mut config = server.config_for(&begun.client_hello());
            if !protocols.is_empty() {
                Arc::make_mut(&mut config).alpn_protocols = protocols;
            }
            let mut stream = begun.into_stream(config).await?;
            stream.get_mut().1.set_buffer_limit(Some(UNSENT));
            tls.watch(stream.into(), &loaded)
        }
        .boxed();
        if *HAS_THREAD { HANDSHAKES.spawn(handshake).await } else { handshake.await }
    }

    /// Makes the handshake of a client with the server at `HOST:PORT`. The caller must set a
    /// timeout.
    ///
    /// # Errors
    /// Returns an error unless the server shows a trusted certificate that names the host.
    pub async fn connect<S>(&self, address: &str, stream: S) -> io::Result<Stream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.handshake(address, stream, |loaded| &loaded.client).await
    }

    /// Works like [`connect`](Self::connect), between members.
    ///
    /// # Errors
    /// Returns an error unless the server shows a trusted certificate of the member `id`, or of any
    /// member: see [`Certificate::is_of_member`].
    pub async fn connect_to_member<S>(
        &self,
        id: Option<u64>,
        address: &str,
        stream: S,
    ) -> io::Result<Stream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let stream = self.handshake(address, stream, |loaded| &loaded.member).await?;
        if stream.certificate().is_some_and(|shown| shown.is_of_member(id, address)) {
            return Ok(stream);
        }
        let why = "the certificate that is shown there is not one of this member: correct the \
                   address, or make one with `copycat cert server`";
        Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
    }

    async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        address: &str,
        stream: S,
        config: fn(&Loaded) -> &Arc<ClientConfig>,
    ) -> io::Result<Stream<S>> {
        let loaded = self.loaded();
        let name = server_name(address)?;
        let handshake = Box::pin(TlsConnector::from(config(&loaded).clone()).connect(name, stream));
        let stream = handshake.await.map_err(|e| match e.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                io::Error::other("it ended the TLS handshake: does it run, and with --tls?")
            }
            _ => explain(e),
        })?;
        self.watch(stream.into(), &loaded)
    }

    /// Returns the configuration in force, for a client that makes its own connections.
    #[must_use]
    pub fn client_config(&self) -> Arc<ClientConfig> {
        self.loaded().client.clone()
    }
}
