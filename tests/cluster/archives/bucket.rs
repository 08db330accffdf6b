//! A real S3 server on loopback, with HTTPS and keys.

use super::kit::{SECRET, output};
use crate::harness::{Directory, copycat, wait_for};
use crate::program::Program;
use copycat_testkit::ports::free_address;
use std::path::PathBuf;
use std::process::Command;

/// The bucket `s3://vault`.
pub struct Bucket {
    _server: Program,
    files: Directory,
    endpoint: String,
    ca: String,
}

impl Bucket {
    /// Starts rclone, or reports a skip.
    pub fn start() -> Option<Self> {
        if Command::new("rclone").arg("version").output().is_err() {
            copycat_testkit::skip("an S3 server needs rclone");
            return None;
        }
        let (files, address) = (Directory::new(), free_address());
        let path = |name: &str| files.join(name).display().to_string();
        std::fs::create_dir_all(path("root/vault")).unwrap();
        output(copycat(&["cert", "init", &path("tls"), "--host", "127.0.0.1"]));
        let arguments = [
            "serve",
            "s3",
            &path("root"),
            "--config=/dev/null",
            &format!("--addr={address}"),
            &format!("--auth-key=tester,{SECRET}"),
            &format!("--cert={}", path("tls/server.crt")),
            &format!("--key={}", path("tls/server.key")),
        ];
        let mut server = Program::start("rclone", &arguments, &[]);
        wait_for("the S3 server", || {
            assert!(server.has_ended().is_none(), "{}", server.err());
            std::net::TcpStream::connect(&address).ok()
        });
        let (endpoint, ca) = (format!("https://{address}"), path("tls/ca.crt"));
        Some(Self { _server: server, files, endpoint, ca })
    }

    /// Returns the variables for this server, which override all of the user's.
    pub fn variables(&self) -> Vec<(&str, &str)> {
        vec![
            ("AWS_ENDPOINT_URL", &self.endpoint),
            ("AWS_ENDPOINT_URL_S3", &self.endpoint),
            ("AWS_CA_BUNDLE", &self.ca),
            ("AWS_REGION", "eu-west-1"),
            ("AWS_ACCESS_KEY_ID", "tester"),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
            ("AWS_SESSION_TOKEN", ""),
            ("AWS_CONFIG_FILE", "/dev/null"),
            ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
        ]
    }

    /// Returns the place where the server stores a key. It caches directories, so add files
    /// before the first request.
    pub fn path(&self, key: &str) -> PathBuf {
        self.files.join("root/vault").join(key)
    }
}
