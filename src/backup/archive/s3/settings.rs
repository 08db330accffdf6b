//! The endpoint, region and keys, from the variables and files that AWS's tools use. No metadata
//! service is asked, and no program is run.

use rusty_s3::{Bucket, Credentials, UrlStyle};
use std::collections::BTreeMap;
use std::io::{self, Error, ErrorKind};
use std::path::{Path, PathBuf};

/// The maximum size of a credentials or config file in bytes.
const LARGEST: u64 = 1 << 20;

pub(super) struct Settings {
    pub(super) bucket: Bucket,
    pub(super) keys: Credentials,
    pub(super) ca: Option<PathBuf>,
}

pub(super) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Removes the blanks and quotes that env files leave around a value.
fn bare(value: &str) -> Option<String> {
    Some(value.trim().trim_matches(['"', '\'']).to_string()).filter(|it| !it.is_empty())
}

/// Returns the settings in the sections `[NAME]` and `[profile NAME]`.
fn section(text: &str, profile: &str) -> BTreeMap<String, String> {
    let (mut found, mut is_inside) = (BTreeMap::new(), false);
    for line in text.lines().map(str::trim) {
        if let Some((title, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            let title = bare(title.trim().trim_start_matches("profile "));
            is_inside = title.as_deref() == Some(profile);
        } else if is_inside && let Some((key, value)) = line.split_once(['=', ':']) {
            let comment = [" #", " ;", "\t#", "\t;"].iter().filter_map(|it| value.find(it)).min();
            let value = bare(&value[..comment.unwrap_or(value.len())]);
            found.extend(value.map(|value| (key.trim().to_lowercase(), value)));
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

fn bucket(name: &str, endpoint: Option<String>, region: String) -> io::Result<Bucket> {
    if !region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)) {
        return Err(Error::other("AWS_REGION is not a name such as eu-west-1"));
    }
    // Amazon's certificates do not cover bucket names with dots.
    let is_host = name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'));
    let style = if endpoint.is_none() && is_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.{domain}"));
    let url = format!("{}/", endpoint.trim_end_matches('/')).parse().ok();
    url.filter(|_| !endpoint.contains(['@', '?', '#']))
        .and_then(|url| Bucket::new(url, style, name.to_string(), region).ok())
        .ok_or_else(|| Error::other("AWS_ENDPOINT_URL is not of the form https://HOST[:PORT]"))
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
            None => keys(&|name| stored.get(&name.to_lowercase()).cloned())?,
            given => given,
        };
        let keys = keys.ok_or_else(|| {
            let why = format!(
                "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
                 AWS_SHARED_CREDENTIALS_FILE to a file with keys in [{profile}]"
            );
            Error::new(ErrorKind::PermissionDenied, why)
        })?;
        let endpoint = setting(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"], "endpoint_url");
        // Data that is meant for another server must not go to Amazon.
        if endpoint.is_none() && setting(&["AWS_ENDPOINT"], "services").is_some() {
            let why = "AWS_ENDPOINT and a profile's services are not read: set AWS_ENDPOINT_URL";
            return Err(Error::other(why));
        }
        let region = setting(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region");
        let bucket = bucket(name, endpoint, region.unwrap_or_else(|| "us-east-1".into()))?;
        Ok(Self { bucket, keys, ca: setting(&["AWS_CA_BUNDLE"], "ca_bundle").map(PathBuf::from) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
