//! Query parameters. Each one must be known and given at most once; its value can be any bytes.

use super::key;
use crate::problem::Problem;
use axum::http::{HeaderMap, Uri};
use copycat_api::duration::{parse_duration, parse_ttl};
use copycat_protocol::Code;
use copycat_protocol::{Consistency, Read};
use percent_encoding::percent_decode_str;
use std::time::Duration;

/// The consistency of a sequential read that also accepts the state of a restarted server.
pub(crate) const STALE: &str = "stale";
/// Default timeout of a request.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest timeout that a request may ask for.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The same for a snapshot or a compaction, whose time grows with the data.
pub(crate) const LONGEST_MAINTENANCE: Duration = Duration::from_secs(15 * 60);
/// Longest time that a caller may ask to wait for a change.
pub(crate) const LONGEST_WAIT: Duration = Duration::from_secs(300);

/// Returns the names and values of a query, which are not decoded.
pub(crate) fn pairs(query: Option<&str>) -> impl Iterator<Item = (&str, &str)> {
    let pairs = query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// Returns the value of a parameter, which is not decoded.
pub(crate) fn raw<'a>(uri: &'a Uri, name: &str) -> Option<&'a str> {
    pairs(uri.query().filter(|query| query.contains(name)))
        .find_map(|pair| (pair.0 == name).then_some(pair.1))
}

/// Returns whether a request asks to wait.
pub(crate) fn waits(uri: &Uri) -> bool {
    pairs(uri.query()).any(|(name, _)| percent_decode_str(name).eq(*b"wait"))
}

/// Returns the timeout of a request whose parameters are valid.
pub(crate) fn timeout_of(uri: &Uri) -> Duration {
    raw(uri, "timeout").and_then(parse_duration).unwrap_or(DEFAULT_TIMEOUT)
}

/// The query parameters of a request.
#[derive(Debug)]
pub(crate) struct Params(Vec<(&'static str, Vec<u8>)>);

/// Returns the value of one parameter, whatever the others are.
pub(crate) fn one(query: Option<&str>, name: &str) -> Option<Vec<u8>> {
    decode(name, pairs(query).find(|(given, _)| *given == name)?.1).ok()
}

impl Params {
    /// Parses a query string in which only these names are allowed.
    pub(crate) fn parse(query: Option<&str>, allowed: &[&'static str]) -> Result<Self, Problem> {
        let mut found = Vec::new();
        for (name, value) in pairs(query) {
            let find = |name: &str| allowed.iter().copied().find(|known| *known == name);
            let known = match find(name) {
                Some(known) => known,
                None => {
                    let name = String::from_utf8(decode("query", name)?).map_err(|_| {
                        Problem::bad_request("query", "a parameter's name is not UTF-8")
                    })?;
                    find(&name).ok_or_else(|| unknown(&name, value, allowed))?
                }
            };
            if found.iter().any(|(other, _)| *other == known) {
                return Err(Problem::bad_request(known, "given twice"));
            }
            if known == "prefix" && value.ends_with('*') {
                let detail = "* is not a wildcard: a prefix already covers all names that begin \
                              with it; if the names have a star, write %2A";
                return Err(Problem::bad_request(known, detail));
            }
            found.push((known, decode(known, value)?));
        }
        Ok(Self(found))
    }

    pub(crate) fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_slice())
    }

    /// Refuses the first of these parameters that is given.
    pub(crate) fn refuse(&self, names: &[&str], why: &str) -> Result<(), Problem> {
        let given = names.iter().find(|name| self.bytes(name).is_some());
        given.map_or(Ok(()), |name| Err(Problem::bad_request(name, why)))
    }

    pub(crate) fn text(&self, name: &str) -> Result<Option<&str>, Problem> {
        self.bytes(name)
            .map(|bytes| {
                std::str::from_utf8(bytes).map_err(|_| Problem::bad_request(name, "not UTF-8"))
            })
            .transpose()
    }

    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, Problem> {
        self.text(name)?.map(|text| number(name, text)).transpose()
    }

    /// Reads a flag: `?flag`, `?flag=true` or `?flag=false`.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, Problem> {
        match self.bytes(name) {
            None | Some(b"false") => Ok(false),
            Some(b"" | b"true") => Ok(true),
            Some(_) => Err(Problem::bad_request(name, "give true or false")),
        }
    }

    pub(crate) fn timeout(&self) -> Result<Duration, Problem> {
        self.timeout_up_to(LONGEST_TIMEOUT)
    }

    /// Returns the timeout of a snapshot or a compaction.
    pub(crate) fn maintenance_timeout(&self) -> Result<Duration, Problem> {
        self.timeout_up_to(LONGEST_MAINTENANCE)
    }

    fn timeout_up_to(&self, longest: Duration) -> Result<Duration, Problem> {
        let Some(text) = self.text("timeout")? else { return Ok(DEFAULT_TIMEOUT) };
        match parse_duration(text) {
            Some(timeout) if (Duration::from_millis(1)..=longest).contains(&timeout) => Ok(timeout),
            Some(_) => Err(bad_duration("timeout", &format!("give 1ms to {}s", longest.as_secs()))),
            None => Err(bad_duration(
                "timeout",
                &format!("{text:?} is not a duration: write 1500ms, 30s or 1m"),
            )),
        }
    }

    pub(crate) fn wait(&self) -> Result<Option<Duration>, Problem> {
        let Some(text) = self.text("wait")? else { return Ok(None) };
        match parse_duration(text) {
            Some(wait) if wait <= LONGEST_WAIT => Ok(Some(wait)),
            Some(_) => Err(bad_duration("wait", "give at most 5m")),
            None => Err(bad_duration(
                "wait",
                &format!("{text:?} is not a duration: write 1500ms, 30s or 5m"),
            )),
        }
    }

    /// Returns a key's time to live in milliseconds, or 0 if none is given.
    pub(crate) fn ttl(&self) -> Result<u64, Problem> {
        let Some(text) = self.text("ttl")? else { return Ok(0) };
        parse_ttl(text).map_err(|detail| bad_duration("ttl", &detail))
    }

    /// Returns the options of a read: `?consistency=`, `?index=` or the header `Copycat-Index`, and
    /// `?timeout=`.
    pub(crate) fn read(&self, headers: &HeaderMap) -> Result<Read, Problem> {
        self.read_as(None, None, headers)
    }

    /// Returns the options of a read whose consistency and index may be given in the body.
    pub(crate) fn read_as(
        &self,
        consistency: Option<&str>,
        index: Option<u64>,
        headers: &HeaderMap,
    ) -> Result<Read, Problem> {
        let index = agreed("index", index, self.number("index")?)?;
        let consistency = match agreed("consistency", consistency, self.text("consistency")?)? {
            None | Some("linearizable") => Consistency::Linearizable,
            Some("lease") => Consistency::Lease,
            Some("sequential" | STALE) => Consistency::Sequential,
            Some(other) => {
                let detail = format!(
                    "consistency: {other:?} is none of linearizable, lease, sequential, stale"
                );
                let problem = Problem::new(Code::BadConsistency, detail);
                return Err(problem.with_field("consistency"));
            }
        };
        let index = match (index, number_in(headers, "Copycat-Index")?) {
            (Some(a), Some(b)) if a != b => {
                return Err(Problem::bad_request(
                    "index",
                    "it and the header Copycat-Index differ",
                ));
            }
            (a, b) => a.or(b).unwrap_or(0),
        };
        Ok(Read { consistency, index, timeout: self.timeout()? })
    }
}

fn agreed<T: PartialEq>(name: &str, body: Option<T>, url: Option<T>) -> Result<Option<T>, Problem> {
    match (body, url) {
        (Some(a), Some(b)) if a != b => Err(Problem::bad_request(name, "body and URL differ")),
        (a, b) => Ok(a.or(b)),
    }
}

fn unknown(name: &str, value: &str, allowed: &[&str]) -> Problem {
    if allowed.is_empty() {
        return Problem::bad_request(name, "no such parameter; there are none here");
    }
    let hint = if value.is_empty() { "; in a name, write ? as %3F and & as %26" } else { "" };
    Problem::bad_request(
        name,
        format!("no such parameter here; there are {}{hint}", allowed.join(", ")),
    )
}

/// Returns the value of a header, which must be given only once.
pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Problem> {
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (_, Some(_)) => Err(Problem::bad_request(name, "given twice")),
        (None, None) => Ok(None),
        (Some(value), None) => {
            let text = value.to_str().map_err(|_| Problem::bad_request(name, "not ASCII"))?;
            Ok(Some(text.trim()))
        }
    }
}

/// Returns the number in a header.
pub(crate) fn number_in(headers: &HeaderMap, name: &str) -> Result<Option<u64>, Problem> {
    header(headers, name)?.map(|text| number(name, text)).transpose()
}

/// Parses a number that consists of digits only: no sign, no space.
pub(crate) fn number(field: &str, text: &str) -> Result<u64, Problem> {
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let number = text.parse().ok().filter(|_| digits);
    number.ok_or_else(|| Problem::bad_request(field, format!("{text:?} is not a whole number")))
}

pub(crate) fn bad_duration(field: &str, detail: &str) -> Problem {
    Problem::new(Code::BadDuration, format!("{field}: {detail}")).with_field(field)
}

/// Percent-decodes text. A plus sign is a space, as in forms.
fn decode(field: &str, text: &str) -> Result<Vec<u8>, Problem> {
    match text.contains('+') {
        true => key::decoded(field, text.replace('+', " ").as_bytes()),
        false => key::decoded(field, text.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(query: &str, allowed: &[&'static str]) -> Result<Params, Problem> {
        Params::parse(Some(query), allowed)
    }

    #[test]
    fn unknown_and_repeated_parameters_are_refused() {
        let found = params("key=a%2Fb+c%ff&&meta", &["key", "meta"]).expect("parameters");
        assert_eq!(found.bytes("key"), Some(&b"a/b c\xff"[..]));
        assert!(found.flag("meta").expect("a flag"));
        assert!(params("k%65y=a", &["key"]).is_ok(), "names may be encoded");
        for bad in ["key=a&key=b", "kee=a", "lock=a", "wait=1s", "key=%", "key=%zz", "%ff=a", "=a"]
        {
            assert!(params(bad, &["key"]).is_err(), "{bad}");
        }
    }

    #[test]
    fn only_the_parameter_itself_asks_to_wait() {
        for uri in ["/?wait=1s", "/?a&&wait=1s", "/?w%61it=1s", "/?%77ait=1s"] {
            assert!(waits(&Uri::from_static(uri)), "{uri}");
        }
        for uri in ["/?key=wait=1s", "/wait=1s", "/?waits=1s", "/?wait%3D1s"] {
            assert!(!waits(&Uri::from_static(uri)), "{uri}");
        }
    }

    #[test]
    fn values_are_checked() {
        let of =
            |query: &str| params(query, &["timeout", "index", "consistency"]).expect("known names");
        assert_eq!(of("").timeout().expect("the default"), Duration::from_secs(10));
        assert_eq!(of("timeout=1m").timeout().expect("the longest"), Duration::from_secs(60));
        for bad in ["timeout=61s", "timeout=0s", "timeout=5", "timeout=", "timeout=-1s"] {
            assert!(of(bad).timeout().is_err(), "{bad}");
        }
        for bad in ["index=", "index=-1", "index=%2B1", "index=1.5", "index=18446744073709551616"] {
            assert!(of(bad).number("index").is_err(), "{bad}");
        }
        let mut headers = HeaderMap::new();
        headers.insert("copycat-index", 7.into());
        assert_eq!(of("consistency=sequential").read(&headers).expect("a read").index, 7);
        assert_eq!(of("index=7").read(&headers).expect("the same twice").index, 7);
        assert!(of("index=8").read(&headers).is_err());
        assert!(of("consistency=strong").read(&headers).is_err());
    }
}
