//! A small certificate authority in a directory.
//!
//! ```text
//! ca.crt, ca.key              the trusted CAs, and the key of the one that signs
//! server.crt, server.key      a certificate for all servers
//! servers/NAME/               ca.crt, server.crt, server.key
//! clients/NAME/               ca.crt, client.crt, client.key
//! ```

use crate::certificate::{Certificate, MEMBER, first_end};
use crate::error::TlsError;
use crate::files::{CA, certificates, read};
use crate::loaded::{Side, Trust, unreadable};
use crate::signer::Signer;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose as Use, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PublicKeyData,
};
use rustls::pki_types::CertificateDer;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// A handshake with rcgen's default, P-384, takes several times as long.
const ALGORITHM: &rcgen::SignatureAlgorithm = &rcgen::PKCS_ECDSA_P256_SHA256;
const KEY: &str = "ca.key";
/// The lifetime of a CA.
const CA_LIFE: Duration = Duration::from_secs(3650 * 24 * 3600);
/// The time by which a certificate is dated back, for clocks that are late.
const SKEW: Duration = Duration::from_secs(3600);
/// The permissions of certificates and of keys.
const PUBLIC: u32 = 0o644;
const SECRET: u32 = 0o600;
/// The permission that a key keeps when it is replaced.
const GROUP_READS: u32 = 0o040;

/// The holder of a certificate.
#[derive(Clone, Debug)]
pub struct Holder {
    /// True for a server, false for a client.
    pub is_server: bool,
    /// The common name, which is for people only.
    pub name: String,
    /// DNS names and IP addresses.
    pub hosts: Vec<String>,
}

impl Holder {
    /// Returns the member `id`, or all members at these hosts.
    #[must_use]
    pub fn server(id: Option<u64>, hosts: &[String]) -> Self {
        let member = id.map(|id| format!("{MEMBER}{id}"));
        let hosts = hosts.iter().cloned().chain(member.clone()).collect();
        Self { is_server: true, name: member.unwrap_or_else(|| "Copycat server".into()), hosts }
    }

    /// Returns a client.
    #[must_use]
    pub fn client(name: &str) -> Self {
        Self { is_server: false, name: name.into(), hosts: Vec::new() }
    }

    fn of(certificate: &Certificate) -> Option<Self> {
        let (_, own) = parse_x509_certificate(&certificate.chain[0]).ok()?;
        let name = own.subject().iter_common_name().next()?.as_str().ok()?.to_string();
        let names = own.subject_alternative_name().ok()?;
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let hosts = names.filter_map(|name| match *name {
            GeneralName::DNSName(name) => Some(name.to_string()),
            GeneralName::IPAddress(bytes) => {
                let short = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                Some(short.or(<[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_string())
            }
            _ => None,
        });
        Some(Self { is_server: certificate.for_server, name, hosts: hosts.collect() })
    }
}

/// Replaces a file at once, so that no server reads half of it. It never writes through a link.
fn write(file: &Path, text: &str, mode: u32) -> Result<(), TlsError> {
    write_together(&[(file, text, mode)])
}

/// Replaces files of one directory, and none of them unless all could be written.
fn write_together(files: &[(&Path, &str, u32)]) -> Result<(), TlsError> {
    let failed = |file, e| TlsError::of(file, format!("cannot write it: {e}"));
    let parts = files
        .iter()
        .map(|&(file, text, mode)| write_part(file, text, mode).map_err(|e| failed(file, e)));
    for (part, &(file, ..)) in parts.collect::<Result<Vec<_>, _>>()?.iter().zip(files) {
        fs::rename(part, file).map_err(|e| failed(file, e))?;
    }
    let directory = files[0].0.with_file_name(".");
    File::open(&directory).and_then(|it| it.sync_all()).or_else(|e| match e.kind() {
        // Some file systems have no fsync for directories, and some directories cannot be read.
        ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::PermissionDenied => Ok(()),
        _ => Err(failed(files[0].0, e)),
    })
}

/// Writes the replacement for a file beside it, and returns its name.
fn write_part(file: &Path, text: &str, mode: u32) -> io::Result<PathBuf> {
    let part = file.with_added_extension("part");
    // Creating it reports a file that cannot be removed.
    let _ = fs::remove_file(&part);
    let mut new = File::options().write(true).create_new(true).mode(mode).open(&part)?;
    // A server must still read the key that root has replaced. Others cannot give files away.
    if let Ok(old) = fs::symlink_metadata(file)
        && old.is_file()
        && fchown(&new, Some(old.uid()), Some(old.gid())).is_ok()
        // FAT and SMB give all files the same mode, and may refuse to change it.
        && new.metadata()?.mode() != old.mode()
    {
        new.set_permissions(Permissions::from_mode(mode | old.mode() & GROUP_READS))?;
    }
    new.write_all(text.as_bytes())?;
    new.sync_all()?;
    Ok(part)
}

fn create(directory: &Path) -> Result<(), TlsError> {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    made.map_err(|e| TlsError::of(directory, format!("cannot create it: {e}")))
}

fn text(file: &Path) -> Result<String, TlsError> {
    Ok(String::from_utf8_lossy(&read(file)?).into_owned())
}

/// Returns whether a directory has the key of a certificate. A link to it does not count.
fn has_key(directory: &Path, certificate: &Certificate) -> Option<bool> {
    let file = directory.join(if certificate.for_server { "server.key" } else { "client.key" });
    let key = Signer::read(&file, &certificate.chain[0]).ok()?;
    let (_, own) = parse_x509_certificate(&certificate.chain[0]).ok()?;
    Some(!file.is_symlink() && own.public_key().subject_public_key.data == key.der_bytes())
}

/// Completes a renewal that was interrupted after it had replaced the key of this certificate.
fn complete_renewal(directory: &Path, file: &Path) -> Result<(), TlsError> {
    let fits_key = |file: &Path| {
        has_key(directory, &Certificate::parse(&certificates(file, &read(file).ok()?).ok()?)?)
    };
    let part = file.with_added_extension("part");
    if fits_key(&part) == Some(true) && fits_key(file) == Some(false) {
        fs::rename(part, file).map_err(|e| TlsError::of(file, format!("cannot write it: {e}")))?;
    }
    Ok(())
}

fn describe(params: &mut CertificateParams, name: &str, end: SystemTime) {
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = (SystemTime::now().min(end) - SKEW).into();
    params.not_after = end.into();
}

/// Makes a CA that is trusted beside those of the bundle `others`, and signs from now on.
fn add_ca(directory: &Path, others: &str) -> Result<Authority, TlsError> {
    let failed = |e| TlsError::of(directory, e);
    let key = KeyPair::generate_for(ALGORITHM).map_err(failed)?;
    // Some programs try only one of several CAs with the same name.
    let mark: String = key.public_key_raw()[1..5].iter().map(|b| format!("{b:02x}")).collect();
    let mut params = CertificateParams::default();
    describe(&mut params, &format!("Copycat CA {mark}"), SystemTime::now() + CA_LIFE);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let bundle = params.self_signed(&key).map_err(failed)?.pem() + others;
    // In this order, the key is always that of a CA in the bundle.
    write(&directory.join(CA), &bundle, PUBLIC)?;
    write(&directory.join(KEY), &key.serialize_pem(), SECRET)?;
    Authority::open(directory)
}

/// The CA of a directory. All errors name a file that cannot be read or written.
pub struct Authority {
    directory: PathBuf,
    issuer: Issuer<'static, Signer>,
    /// Its own certificate, also in the PEM format.
    own: (CertificateDer<'static>, String),
    /// The certificates of all trusted CAs in the PEM format.
    bundle: String,
}

impl Authority {
    /// Makes a CA in a directory that has no certificates yet.
    pub fn create(directory: &Path) -> Result<Self, TlsError> {
        let files = [CA, KEY, "server.crt", "server.key"].map(|name| directory.join(name));
        if let Some(file) = files.iter().find(|file| file.exists()) {
            let why = "it exists already: name another directory, or see `copycat cert --help`";
            return Err(TlsError::of(file, why));
        }
        create(directory)?;
        add_ca(directory, "")
    }

    /// Reads the CA of a directory.
    pub fn open(directory: &Path) -> Result<Self, TlsError> {
        let file = directory.join(CA);
        let key_file = directory.join(KEY);
        let bundle = text(&file)?;
        let key = Signer::read(&key_file, &certificates(&file, bundle.as_bytes())?[0])?;
        let own = bundle.split_inclusive("-----END CERTIFICATE-----").find_map(|pem| {
            let der = certificates(&file, pem.as_bytes()).ok()?.pop()?;
            let (_, ca) = parse_x509_certificate(&der).ok()?;
            let is_own = ca.public_key().subject_public_key.data == key.der_bytes();
            is_own.then(|| (der.clone(), format!("{}\n", pem.trim())))
        });
        let own =
            own.ok_or_else(|| TlsError::of(&key_file, "it does not match any CA in ca.crt"))?;
        let issuer = Issuer::from_ca_cert_der(&own.0, key).map_err(|e| TlsError::of(&file, e))?;
        Ok(Self { directory: directory.into(), issuer, own, bundle })
    }

    /// Writes a new key, its certificate and the trusted CAs into the directory `to`.
    pub fn issue(&self, holder: &Holder, end: SystemTime, to: &Path) -> Result<(), TlsError> {
        if first_end(std::slice::from_ref(&self.own.0)).is_some_and(|it| it < SystemTime::now()) {
            let why = "its CA has expired: run `copycat cert rotate` first";
            return Err(TlsError::of(&self.directory, why));
        }
        let file = to.join(if holder.is_server { "server.crt" } else { "client.crt" });
        let failed = |e| TlsError::of(&file, e);
        // A name with a final dot would match no host.
        let hosts: Vec<String> =
            holder.hosts.iter().map(|it| it.trim_end_matches('.').into()).collect();
        let mut params = CertificateParams::new(hosts).map_err(failed)?;
        describe(&mut params, &holder.name, end);
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![Use::ClientAuth];
        params.extended_key_usages.extend(holder.is_server.then_some(Use::ServerAuth));
        let key = KeyPair::generate_for(ALGORITHM).map_err(failed)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?;
        create(to)?;
        write(&to.join(CA), &self.bundle, PUBLIC)?;
        write_together(&[
            (&file.with_extension("key"), &key.serialize_pem(), SECRET),
            (&file, &certificate.pem(), PUBLIC),
        ])
    }

    /// Returns the certificates in and below the directory, each with its own directory.
    fn issued(&self) -> Result<Vec<(PathBuf, Certificate)>, TlsError> {
        let mut directories = vec![self.directory.clone()];
        for kind in ["servers", "clients"].map(|kind| self.directory.join(kind)) {
            if kind.exists() {
                let entries = fs::read_dir(&kind).map_err(|e| TlsError::of(&kind, e))?;
                directories.extend(entries.flatten().map(|entry| entry.path()));
            }
        }
        let mut all = Vec::new();
        for directory in directories {
            let files = ["server.crt", "client.crt"].map(|name| directory.join(name));
            for file in files.iter().filter(|file| file.exists()) {
                complete_renewal(&directory, file)?;
                let found = Certificate::parse(&certificates(file, &read(file)?)?);
                all.push((directory.clone(), found.ok_or_else(|| unreadable(file))?));
            }
        }
        Ok(all)
    }

    /// Replaces all certificates and their keys by new ones with the same names. Returns their
    /// number. Changes nothing if one below the directory is not of its CAs, or lacks its
    /// key: whoever has put it there would get a key for its names.
    pub fn renew(&self, end: SystemTime) -> Result<usize, TlsError> {
        let file = self.directory.join(CA);
        let trust = Trust::new(&file, &certificates(&file, self.bundle.as_bytes())?)?;
        let mut all = Vec::new();
        for (directory, old) in self.issued()? {
            let holder = Holder::of(&old).ok_or_else(|| unreadable(&directory))?;
            let was_issued = has_key(&directory, &old) == Some(true)
                && trust.verify_at(&old, Side::Client, old.end).is_ok();
            if !was_issued && directory != self.directory {
                let why = "its certificate is not of this CA, or lacks its key: delete the \
                           directory, and make it again";
                return Err(TlsError::of(&directory, why));
            }
            all.push((directory, holder));
        }
        all.iter().try_for_each(|(directory, holder)| self.issue(holder, end, directory))?;
        Ok(all.len())
    }

    /// Makes a new CA, which signs from now on, and adds it to all bundles.
    pub fn begin_rotation(self) -> Result<(), TlsError> {
        let all = self.issued()?;
        let new = add_ca(&self.directory, &self.bundle)?;
        all.iter().try_for_each(|(directory, _)| write(&directory.join(CA), &new.bundle, PUBLIC))
    }

    /// Takes all other CAs out of all bundles, unless a certificate still needs one of them.
    pub fn finish_rotation(self) -> Result<(), TlsError> {
        let all = self.issued()?;
        let file = self.directory.join(CA);
        let (own, pem) = self.own;
        if certificates(&file, self.bundle.as_bytes())?.len() == 1 {
            let why = "it has no old CA to take out: a rotation begins without --finish";
            return Err(TlsError::of(&file, why));
        }
        let trust = Trust::new(&file, &[own])?;
        if let Some((directory, _)) =
            all.iter().find(|(_, c)| trust.verify(c, Side::Client).is_err())
        {
            let why = "its certificate would be refused: run `copycat cert renew` first";
            return Err(TlsError::of(directory, why));
        }
        // The own bundle is the last, so that this can be repeated after an error.
        let mut below = all.iter().filter(|(directory, _)| *directory != self.directory);
        below.try_for_each(|(directory, _)| write(&directory.join(CA), &pem, PUBLIC))?;
        write(&file, &pem, PUBLIC)
    }
}
