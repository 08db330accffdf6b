//! Certificates that OpenSSL has made: each kind works, or is refused for its real cause.

use crate::harness::{Directory, beside, copycat};
use copycat::client::blocking::wait;
use copycat::{Tls, TlsFiles};
use copycat_tls::rustls::pki_types::{CertificateDer, pem::PemObject};
use copycat_tls::rustls::{
    ClientConfig, ClientConnection, HandshakeKind, NamedGroup, RootCertStore,
};
use futures_lite::future::zip;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::{fs, io, thread};

const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P384: &str = "ec -pkeyopt ec_paramgen_curve:P-384";
const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";

/// Makes a CA and a server's certificate with these keys. `more` continues the signing command.
fn make(ca: &str, own: &str, more: &str) -> Directory {
    let script = format!(
        "printf 'extendedKeyUsage=serverAuth,clientAuth\\nsubjectAltName=DNS:kv.test\\n' >ext
        openssl req -nodes -newkey {ca} -x509 -subj /CN=ca -keyout ca.key -out ca.crt
        openssl req -nodes -newkey {own} -subj /CN=kv -keyout server.key -out request
        openssl x509 -req -in request -CA ca.crt -CAkey ca.key -set_serial 2 -extfile ext \
            -out server.crt {more}"
    );
    let place = Directory::new();
    let done =
        Command::new("sh").args(["-ec", &script]).current_dir(place.join("")).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    place
}

fn lacks_openssl() -> bool {
    let lacks = Command::new("openssl").arg("version").output().is_err();
    if lacks {
        copycat_testkit::skip("foreign certificates need openssl");
    }
    lacks
}

/// Makes a handshake in which both sides show the server's certificate.
fn shake(place: &Directory, below: &str, host: &str) -> io::Result<()> {
    let tls = Tls::server_requiring_clients(TlsFiles::server(place.join(below))).unwrap();
    let config = tls.client_config();
    // In TLS 1.2, a server shows a P-384 key only to a client that offers this group.
    assert!(config.crypto_provider().kx_groups.iter().any(|it| it.name() == NamedGroup::secp384r1));
    let (near, far) = async_std::os::unix::net::UnixStream::pair()?;
    let (client, server) = wait(zip(tls.connect(host, near), tls.accept(far)));
    client.and(server).map(drop)
}

#[test]
fn supported_keys_serve_and_sign() {
    let _turn = beside();
    if lacks_openssl() {
        return;
    }
    let old = "; for k in *.key; do openssl pkey -traditional -in $k -out new; mv new $k; done";
    let pss = format!("-sha512 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest {old}");
    for (key, more) in [(P384, old), ("ed25519", ""), ("rsa:2048", &pss)] {
        let place = make(key, key, more);
        for name in ["ca.crt", "ca.key", "server.crt", "server.key"] {
            let text = fs::read_to_string(place.join(name)).unwrap().replace('\n', "\r\n  ");
            let text = format!("\u{feff}{text}");
            let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            fs::write(place.join(name), if key == P384 { wide } else { text.into() }).unwrap();
        }
        shake(&place, "", "KV.test.:1").unwrap();
        let path = place.join("").display().to_string();
        let said =
            copycat(&["cert", "server", &path, "--id", "1", "--host", "a.test.,*.b.test.,fe80::1"]);
        assert!(said.status.success(), "{key}: {}", said.err);
        for host in ["a.test", "x.b.test", "[fe80::1%2]:1"] {
            shake(&place, "servers/1", host).unwrap();
        }
        let refusal = shake(&place, "servers/1", "kv.test").unwrap_err().to_string();
        assert!(refusal.contains("not valid for name"), "{refusal}");
    }
}

#[test]
fn client_gets_the_key_exchange_that_it_begins_with() {
    use NamedGroup::{X25519, secp256r1, secp384r1};
    let _turn = beside();
    if lacks_openssl() {
        return;
    }
    let place = make(P256, P256, "");
    let tls = Tls::server(TlsFiles::server(place.join(""))).unwrap();
    let own = tls.client_config().crypto_provider().clone();
    assert_eq!(own.kx_groups[0].name(), X25519);
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(place.join("ca.crt")).unwrap()).unwrap();
    for groups in [&[X25519, secp384r1][..], &[secp256r1, secp384r1], &[secp384r1, X25519]] {
        let mut provider = (*own).clone();
        let group = |name| *own.kx_groups.iter().find(|it| it.name() == name).unwrap();
        provider.kx_groups = groups.iter().copied().map(group).collect();
        let config = ClientConfig::builder_with_provider(provider.into());
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config = config.with_root_certificates(roots.clone()).with_no_client_auth();
        let mut client =
            ClientConnection::new(config.into(), "kv.test".try_into().unwrap()).unwrap();
        let (mut near, far) = UnixStream::pair().unwrap();
        let far = async_std::os::unix::net::UnixStream::from(far);
        thread::scope(|scope| {
            let server = scope.spawn(|| wait(tls.accept(far)).unwrap());
            while client.is_handshaking() {
                client.complete_io(&mut near).unwrap();
            }
            server.join().unwrap();
        });
        assert_eq!(client.negotiated_key_exchange_group().unwrap().name(), groups[0]);
        assert_eq!(client.handshake_kind(), Some(HandshakeKind::Full));
    }
}

#[test]
fn refusals_name_what_is_unsupported() {
    let _turn = beside();
    if lacks_openssl() {
        return;
    }
    for (ca, own, more, cause) in [
        (P256, P521, "", "unsupported key (P-521)"),
        (P256, "ed448", "", "unsupported key (Ed448)"),
        (P256, "rsa:1024", "", "unsupported key (RSA with 1024 bits)"),
        (P521, P256, "", "\"CN=ca\" has an unsupported key (P-521)"),
        ("rsa:1024", P256, "", "\"CN=ca\" has an unsupported key (RSA with 1024 bits)"),
        (P384, P256, "-sha512", "unsupported signature (ecdsa-with-SHA512)"),
        (P256, P256, "; cat ca.crt server.crt >new; mv new server.crt", "must come first"),
    ] {
        let place = make(ca, own, more);
        let refusal = Tls::server(TlsFiles::server(place.join(""))).unwrap_err().to_string();
        assert!(refusal.contains(cause), "{cause}: {refusal}");
    }
}
