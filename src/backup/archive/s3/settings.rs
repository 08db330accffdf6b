//! The endpoint, region and keys, from the variables and files that AWS's tools use. No address is
//! asked for keys unless a setting names it.

use rusty_s3::{Bucket, Credentials, UrlStyle};
use std::collections::BTreeMap;
use std::io::{self, Error, ErrorKind};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// The maximum size of a credentials or config file in bytes.
const LARGEST: u64 = 1 << 20;
const PROCESS: &str = "credential_process";
/// The agents of ECS and of EKS. Only they and this machine get a container's token without TLS.
const AGENTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"];

pub(super) struct Settings {
    pub(super) bucket: Bucket,
    /// The S3 server, unless it is Amazon's.
    endpoint: Option<String>,
    pub(super) identity: Identity,
    pub(super) ca: Option<PathBuf>,
}

pub(super) enum Identity {
    Keys(Credentials),
    Issued(Issuer),
}

/// A source of keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Issuer {
    Web(Role),
    /// A program and its arguments.
    Process(Vec<String>),
    Container(Container),
}

/// The endpoint that gives a container its keys, as with EKS Pod Identity.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Container {
    pub(super) url: String,
    pub(super) token_file: Option<PathBuf>,
    /// The token, if there is no file.
    pub(super) token: Option<String>,
}

/// A role whose temporary keys STS gives in exchange for a token.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Role {
    pub(super) arn: String,
    pub(super) session: String,
    pub(super) token_file: PathBuf,
    pub(super) sts: String,
}

pub(super) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Removes the blanks and quotes that env files leave around a value.
fn bare(value: &str) -> Option<String> {
    Some(value.trim().trim_matches(['"', '\'']).to_string()).filter(|it| !it.is_empty())
}

/// Returns the settings in the sections `[NAME]` and `[profile NAME]`.
fn section(text: &str, profile: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut is_inside = false;
    for line in text.lines().map(str::trim) {
        if let Some((title, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            let title = bare(title.trim().trim_start_matches("profile "));
            is_inside = title.as_deref() == Some(profile);
        } else if is_inside && let Some((key, value)) = line.split_once(['=', ':']) {
            let comment = [" #", " ;", "\t#", "\t;"].iter().filter_map(|it| value.find(it)).min();
            let key = key.trim().to_lowercase();
            let value = &value[..comment.unwrap_or(value.len())];
            // The quotes of a command belong to its words.
            let value = if key == PROCESS { Some(value.into()) } else { bare(value) };
            found.extend(value.map(|value| (key, value)));
        }
    }
    found
}

fn read_profile(variable: Lookup<'_>, profile: &str) -> io::Result<BTreeMap<String, String>> {
    let mut found = BTreeMap::new();
    let files = [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")];
    for (name, usual) in files {
        let named = variable(name);
        let path = named.clone().unwrap_or_else(|| format!("~/.aws/{usual}"));
        let at_home = || Some(Path::new(&variable("HOME")?).join(path.strip_prefix("~/")?));
        let path = at_home().unwrap_or_else(|| PathBuf::from(&path));
        // A service may have no home, or no access to it.
        if named.is_some() || path.exists() {
            let text = copycat_text::read_to_string(&path, LARGEST)
                .map_err(|e| Error::other(format!("{}: {e}", path.display())))?;
            found.extend(section(&text, profile));
        }
    }
    Ok(found)
}

/// Takes all parts of the keys from one source.
fn keys(source: Lookup<'_>) -> io::Result<Option<Credentials>> {
    match ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"].map(source) {
        [Some(id), Some(secret), None] => Ok(Some(Credentials::new(id, secret))),
        [Some(id), Some(secret), Some(token)] => {
            Ok(Some(Credentials::new_with_token(id, secret, token)))
        }
        [None, None, _] => Ok(None),
        _ => Err(Error::other("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set")),
    }
}

fn at_amazon(service: &str, region: &str) -> String {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    format!("https://{service}.{region}.{domain}")
}

/// Returns the URL of STS. A token that is meant for another server must not go to Amazon.
fn sts(given: Option<String>, s3: Option<&str>, region: &str) -> io::Result<String> {
    let url = given.or_else(|| s3.is_none().then(|| at_amazon("sts", region)));
    let is_valid = |url: &String| {
        let parsed = url.parse::<ureq::http::Uri>();
        !url.contains(['@', '?', '#'])
            && parsed.is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
    };
    let why = "for web identity, set AWS_ENDPOINT_URL_STS to https://HOST[:PORT]";
    url.filter(is_valid).ok_or_else(|| Error::other(why))
}

fn process(command: &str) -> io::Result<Issuer> {
    let words = shlex::split(command).filter(|words| !words.is_empty());
    words.map(Issuer::Process).ok_or_else(|| Error::other(format!("{PROCESS} is no command")))
}

fn container(url: String, variable: Lookup<'_>) -> io::Result<Issuer> {
    let is_near = |host: &str| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host == "localhost" || AGENTS.contains(&host) || address.is_ok_and(|ip| ip.is_loopback())
    };
    let is_allowed = url.parse::<ureq::http::Uri>().is_ok_and(|url| match url.scheme_str() {
        Some("http") => url.host().is_some_and(is_near),
        scheme => scheme == Some("https"),
    });
    if !is_allowed {
        let why = "AWS_CONTAINER_CREDENTIALS_FULL_URI must be https, or name this machine or the \
                   agent of ECS or EKS";
        return Err(Error::other(why));
    }
    let token_file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(PathBuf::from);
    let token = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
    Ok(Issuer::Container(Container { url, token_file, token }))
}

fn bucket(name: &str, endpoint: Option<String>, region: String) -> io::Result<Bucket> {
    if !(1..64).contains(&region.len())
        || !region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    {
        return Err(Error::other("AWS_REGION is not a name such as eu-west-1"));
    }
    // Amazon's certificates do not cover bucket names with dots.
    let is_host = name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'));
    let style = if endpoint.is_none() && is_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
    let endpoint = endpoint.unwrap_or_else(|| at_amazon("s3", &region));
    let url = format!("{}/", endpoint.trim_end_matches('/')).parse().ok();
    url.filter(|_| !endpoint.contains(['@', '?', '#']))
        .and_then(|url| Bucket::new(url, style, name.to_string(), region).ok())
        .ok_or_else(|| Error::other("AWS_ENDPOINT_URL is not of the form https://HOST[:PORT]"))
}

/// Warns that a web identity is not used, as it would be by AWS's libraries.
fn warn_of_order() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let text = "the keys in the AWS credentials file are used, not the web identity of \
                    AWS_WEB_IDENTITY_TOKEN_FILE; remove them to use the role";
        // Only a server has a log.
        if tracing::dispatcher::has_been_set() {
            tracing::warn!("{text}");
        } else {
            let _ = io::Write::write_fmt(&mut io::stderr(), format_args!("warning: {text}\n"));
        }
    });
}

impl Settings {
    /// Reads the settings for a bucket. Variables take precedence over files.
    pub(super) fn read(name: &str, environment: Lookup<'_>) -> io::Result<Self> {
        let variable = |name: &str| bare(&environment(name)?);
        let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".into());
        let stored = read_profile(&variable, &profile)?;
        let setting = |variables: &[&str], key: &str| {
            variables.iter().find_map(|name| variable(name)).or_else(|| stored.get(key).cloned())
        };
        let keys = match keys(&variable)? {
            None => keys(&|name| stored.get(&name.to_lowercase()).cloned())?.inspect(|_| {
                if variable("AWS_WEB_IDENTITY_TOKEN_FILE").is_some() {
                    warn_of_order();
                }
            }),
            given => given,
        };
        let endpoint = setting(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"], "endpoint_url");
        // Data that is meant for another server must not go to Amazon.
        if endpoint.is_none() && setting(&["AWS_ENDPOINT"], "services").is_some() {
            let why = "AWS_ENDPOINT and a profile's services are not read: set AWS_ENDPOINT_URL";
            return Err(Error::other(why));
        }
        let region = setting(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region");
        let bucket = bucket(name, endpoint.clone(), region.unwrap_or_else(|| "us-east-1".into()))?;
        let token_file = setting(&["AWS_WEB_IDENTITY_TOKEN_FILE"], "web_identity_token_file");
        let identity = match (keys, token_file) {
            (Some(keys), _) => Identity::Keys(keys),
            (None, Some(file)) => {
                let arn = setting(&["AWS_ROLE_ARN"], "role_arn");
                let session = setting(&["AWS_ROLE_SESSION_NAME"], "role_session_name");
                let given = setting(&["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"], "endpoint_url");
                Identity::Issued(Issuer::Web(Role {
                    arn: arn.ok_or_else(|| Error::other("web identity needs AWS_ROLE_ARN"))?,
                    session: session.unwrap_or_else(|| "copycat".into()),
                    token_file: file.into(),
                    sts: sts(given, endpoint.as_deref(), bucket.region())?,
                }))
            }
            (None, None) if let Some(command) = stored.get(PROCESS) => {
                Identity::Issued(process(command)?)
            }
            (None, None) if let Some(url) = variable("AWS_CONTAINER_CREDENTIALS_FULL_URI") => {
                Identity::Issued(container(url, &variable)?)
            }
            (None, None) => {
                let why = format!(
                    "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
                     AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN, or \
                     AWS_CONTAINER_CREDENTIALS_FULL_URI, or AWS_SHARED_CREDENTIALS_FILE to a file \
                     with a {PROCESS} or keys in [{profile}]"
                );
                return Err(Error::new(ErrorKind::PermissionDenied, why));
            }
        };
        let ca = setting(&["AWS_CA_BUNDLE"], "ca_bundle").map(PathBuf::from);
        Ok(Self { bucket, endpoint, identity, ca })
    }

    /// Returns the bucket in another region. An endpoint that the user has named stays.
    pub(super) fn bucket_in(&self, region: &str) -> Option<Bucket> {
        bucket(self.bucket.name(), self.endpoint.clone(), region.into()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_endpoints_follow_the_region() {
        let url = |s3, region| sts(None, s3, region).ok();
        assert_eq!(url(None, "eu-west-1").unwrap(), "https://sts.eu-west-1.amazonaws.com");
        assert_eq!(url(None, "cn-north-1").unwrap(), "https://sts.cn-north-1.amazonaws.com.cn");
        assert_eq!(url(Some("http://127.0.0.1:9000"), "eu-west-1"), None);

        let keys = |name: &str| name.contains("ACCESS_KEY").then(|| "key".into());
        let settings = Settings::read("b", &keys).unwrap();
        let moved = settings.bucket_in("eu-west-1").unwrap();
        assert_eq!(moved.base_url().as_str(), "https://b.s3.eu-west-1.amazonaws.com/");
        assert_eq!(settings.bucket_in("other.example/"), None);
    }

    #[test]
    fn token_of_a_container_goes_in_clear_text_only_to_its_agent() {
        let is_allowed = |url: &str| container(url.into(), &|_| None).is_ok();
        let near = AGENTS.into_iter().chain(["127.0.0.2:80", "[::1]", "localhost"]);
        assert!(near.map(|host| format!("http://{host}/v1")).all(|url| is_allowed(&url)));
        assert!(is_allowed("https://keys.example/v1"));
        let far =
            ["http://keys.example", "http://127.0.0.1@keys.example", "127.0.0.1", "file:///k"];
        assert!(!far.into_iter().any(is_allowed));
    }

    #[test]
    fn bucket_is_part_of_the_host_only_at_amazon() {
        for (name, endpoint, url) in [
            ("a-b", None, "https://a-b.s3.eu-west-1.amazonaws.com/"),
            ("a.b", None, "https://s3.eu-west-1.amazonaws.com/a.b/"),
            ("a-b", Some("http://127.0.0.1:9000/s3"), "http://127.0.0.1:9000/s3/a-b/"),
        ] {
            let found = bucket(name, endpoint.map(String::from), "eu-west-1".into());
            assert_eq!(found.expect("it is valid").base_url().as_str(), url);
        }
    }
}
