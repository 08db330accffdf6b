//! The statements of a certificate about its holder.

use rustls::pki_types::{CertificateDer, ServerName};
use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// The start of the DNS name that stands for a member. Its id follows.
pub(crate) const MEMBER: &str = "copycat-member-";

/// A certificate with those of its intermediate CAs.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// Not empty. The holder's is the first.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    /// The time at which the first of them ends.
    pub(crate) end: SystemTime,
    /// True if it says that it is for a server. Saying nothing about its use is not enough.
    pub(crate) for_server: bool,
    /// The texts behind [`MEMBER`] in its names.
    members: Vec<String>,
    common_name: Option<String>,
}

/// Returns the time at which the first of these certificates ends, if all can be read.
pub(crate) fn first_end(all: &[CertificateDer<'_>]) -> Option<SystemTime> {
    let end = |der: &CertificateDer<'_>| {
        let seconds = parse_x509_certificate(der).ok()?.1.validity().not_after.timestamp();
        UNIX_EPOCH.checked_add(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
    };
    // `None` is the least.
    all.iter().map(end).min()?
}

/// Returns the name that the certificate of a server at `HOST:PORT` or `HOST` must have.
///
/// # Errors
/// Returns an error if the host is neither a DNS name nor an IP address.
pub fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    let host = host.map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    // A certificate names neither the zone of an IPv6 address nor the root of the DNS.
    let host = host.split_once('%').map_or(host, |(host, _)| host);
    let host = host.strip_suffix('.').unwrap_or(host);
    ServerName::try_from(host.to_string()).map_err(|_| {
        io::Error::new(io::ErrorKind::InvalidInput, format!("no certificate can name {host:?}"))
    })
}

impl Certificate {
    /// Reads a chain, without verifying it.
    pub(crate) fn parse(chain: &[CertificateDer<'static>]) -> Option<Self> {
        let (_, own) = parse_x509_certificate(chain.first()?).ok()?;
        let for_server = own.extended_key_usage().ok()?.is_some_and(|uses| uses.value.server_auth);
        let names = own.subject_alternative_name().ok()?;
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let members = names.filter_map(|name| match name {
            GeneralName::DNSName(name) => {
                let id = name.to_ascii_lowercase().strip_prefix(MEMBER)?.to_string();
                id.bytes().all(|b| b.is_ascii_digit()).then_some(id)
            }
            _ => None,
        });
        let members = members.collect();
        let common_name = match own.subject().iter_common_name().collect::<Vec<_>>()[..] {
            [only] => only.as_str().ok().map(String::from),
            _ => None,
        };
        let end = first_end(chain)?;
        Some(Self { chain: chain.to_vec(), end, for_server, members, common_name })
    }

    /// Returns the holder's common name, if it has exactly one.
    #[must_use]
    pub fn common_name(&self) -> Option<&str> {
        self.common_name.as_deref()
    }

    /// Returns whether this is a certificate of the member `id`, or of any member, at `address`.
    ///
    /// A certificate that names members by id is of these only, wherever they are. Any other is of
    /// all members at the hosts that it names. A client's certificate is of no member.
    #[must_use]
    pub fn is_of_member(&self, id: Option<u64>, address: &str) -> bool {
        if !self.for_server {
            return false;
        }
        if !self.members.is_empty() {
            return id.is_none_or(|id| self.members.contains(&id.to_string()));
        }
        match (webpki::EndEntityCert::try_from(&self.chain[0]), server_name(address)) {
            (Ok(own), Ok(host)) => own.verify_is_valid_for_subject_name(&host).is_ok(),
            _ => false,
        }
    }
}
