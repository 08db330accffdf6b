//! ETags and conditional requests (RFC 9110, sections 8.8.3 and 13.1) over the versions of keys.

use crate::problem::Problem;
use axum::http::{HeaderMap, HeaderValue, header};
use copycat_protocol::Code;
use copycat_protocol::store::Condition;

/// Returns the ETag of a version.
pub(crate) fn etag(version: u64) -> HeaderValue {
    crate::header_values::written(|text| {
        text.extend(["\"", itoa::Buffer::new().format(version), "\""]);
    })
}

/// The value of `If-Match` or `If-None-Match`.
#[derive(Debug, PartialEq, Eq)]
enum Tags {
    Any,
    /// The listed versions. ETags that this API did not issue are left out.
    Versions {
        strong: Vec<u64>,
        weak: Vec<u64>,
    },
}

fn tags(
    headers: &HeaderMap,
    name: &header::HeaderName,
    field: &str,
) -> Result<Option<Tags>, Problem> {
    let Some(first) = headers.get(name) else { return Ok(None) };
    let mut list = first.as_bytes().to_vec();
    for value in headers.get_all(name).iter().skip(1) {
        list.push(b',');
        list.extend_from_slice(value.as_bytes());
    }
    if list.trim_ascii() == b"*" {
        return Ok(Some(Tags::Any));
    }
    let mut strong = Vec::new();
    let mut weak = Vec::new();
    let mut rest = list.as_slice();
    let mut empty = true;
    loop {
        rest = rest.trim_ascii_start();
        match rest {
            [] if empty => {
                return Err(Problem::bad_request(
                    field,
                    "empty: write an ETag in double quotes, as \"17\", or *",
                ));
            }
            [] => return Ok(Some(Tags::Versions { strong, weak })),
            [b',', tail @ ..] => rest = tail,
            _ => {
                let (tag, is_weak, tail) = one_tag(rest).ok_or_else(|| {
                    Problem::bad_request(
                        field,
                        "not a list of ETags: write each in double quotes, as \"17\"",
                    )
                })?;
                if let Some(version) = version(tag) {
                    if is_weak { &mut weak } else { &mut strong }.push(version);
                }
                rest = tail;
                empty = false;
            }
        }
    }
}

/// Splits off the first ETag. Returns its opaque part, whether it is weak, and the rest of the
/// list.
fn one_tag(list: &[u8]) -> Option<(&[u8], bool, &[u8])> {
    let (opened, is_weak) = match list.strip_prefix(b"W/") {
        Some(opened) => (opened, true),
        None => (list, false),
    };
    let opened = opened.strip_prefix(b"\"")?;
    let end = opened.iter().position(|&b| b == b'"')?;
    let tail = opened[end + 1..].trim_ascii_start();
    (tail.is_empty() || tail[0] == b',').then_some((&opened[..end], is_weak, tail))
}

/// Parses a version in the form that this API writes, and in no other: `"017"` is a different ETag
/// than `"17"`.
fn version(tag: &[u8]) -> Option<u64> {
    let canonical = tag == b"0" || (tag.first()? != &b'0' && tag.iter().all(u8::is_ascii_digit));
    std::str::from_utf8(tag).ok().filter(|_| canonical)?.parse().ok()
}

/// Returns the condition of a write: `If-Match`, or `If-None-Match: *`.
pub(crate) fn of_write(headers: &HeaderMap) -> Result<Condition, Problem> {
    let must = tags(headers, &header::IF_MATCH, "If-Match")?;
    let must_not = tags(headers, &header::IF_NONE_MATCH, "If-None-Match")?;
    match (must, must_not) {
        (None, None) => Ok(Condition::Always),
        (Some(Tags::Any), None) => Ok(Condition::Exists),
        (Some(Tags::Versions { strong, .. }), None) => Ok(Condition::Versions(strong)),
        (None, Some(Tags::Any)) => Ok(Condition::Absent),
        (None, Some(_)) => Err(Problem::bad_request("If-None-Match", "a write takes only *")),
        (Some(_), Some(_)) => {
            Err(Problem::bad_request("If-Match", "cannot be combined with If-None-Match"))
        }
    }
}

/// Refuses conditions on the version of a key, for a request that names no single key.
pub(crate) fn refuse(headers: &HeaderMap, detail: &str) -> Result<(), Problem> {
    for (name, field) in [(header::IF_MATCH, "If-Match"), (header::IF_NONE_MATCH, "If-None-Match")]
    {
        if headers.get(&name).is_some() {
            return Err(Problem::bad_request(field, detail));
        }
    }
    Ok(())
}

/// The reason for refusing a precondition on anything else.
pub(crate) const KEYS_ONLY: &str = "supported only on a single key, at /v1/kv/{key}";

/// The reason for refusing one on a wait for more than a single key or lock.
pub(crate) const NO_POSITION: &str = "only a single key or lock has an ETag: wait with after=N";

/// Refuses the preconditions of a read that names no single key. A cache may still revalidate with
/// its ETags, because a full response to that is never wrong.
pub(crate) fn refuse_for_read(headers: &HeaderMap) -> Result<(), Problem> {
    let is_any = headers.get_all(header::IF_NONE_MATCH).iter().any(|tags| tags == "*");
    if is_any || headers.contains_key(header::IF_MATCH) {
        return refuse(headers, KEYS_ONLY);
    }
    Ok(())
}

/// Names a weak ETag as the cause of a mismatch: weak ETags never satisfy `If-Match` (RFC 9110,
/// section 13.1.1).
pub(crate) fn explained(problem: Problem, headers: &HeaderMap) -> Problem {
    let weak = matches!(tags(headers, &header::IF_MATCH, "If-Match"), Ok(Some(Tags::Versions { weak,
        .. })) if !weak.is_empty());
    if problem.code() != Code::VersionMismatch || !weak {
        return problem;
    }
    problem.about(
        "If-Match compares strongly, and a weak ETag, W/\"…\", matches nothing: send the \
                   version without W/",
    )
}

/// Returns the version that a waiting read wants to see replaced, from its `If-None-Match`. `None`
/// if it waits for the key to exist.
pub(crate) fn of_wait(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    if headers.contains_key(header::IF_MATCH) {
        return Err(Problem::bad_request("If-Match", "cannot be combined with wait"));
    }
    const FIELD: &str = "If-None-Match";
    match tags(headers, &header::IF_NONE_MATCH, FIELD)? {
        None => Ok(None),
        Some(Tags::Any) => {
            Err(Problem::bad_request(FIELD, "with wait, name the version that you have, as \"17\""))
        }
        Some(Tags::Versions { strong, weak }) => match [strong, weak].concat().as_slice() {
            [] => Ok(None),
            [version] => Ok(Some(*version)),
            _ => Err(Problem::bad_request(FIELD, "with wait, name one version")),
        },
    }
}

/// Response to a read that found its key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Found {
    Send,
    NotModified,
    Mismatch,
}

/// The `If-Match` and `If-None-Match` headers of a read.
#[derive(Debug)]
pub(crate) struct ReadConditions {
    must: Option<Tags>,
    must_not: Option<Tags>,
}

impl ReadConditions {
    pub(crate) fn parse(headers: &HeaderMap) -> Result<Self, Problem> {
        Ok(Self {
            must: tags(headers, &header::IF_MATCH, "If-Match")?,
            must_not: tags(headers, &header::IF_NONE_MATCH, "If-None-Match")?,
        })
    }

    pub(crate) fn of(&self, version: u64) -> Found {
        if let Some(Tags::Versions { strong, .. }) = &self.must
            && !strong.contains(&version)
        {
            return Found::Mismatch;
        }
        match &self.must_not {
            Some(Tags::Any) => Found::NotModified,
            Some(Tags::Versions { strong, weak })
                if strong.contains(&version) || weak.contains(&version) =>
            {
                Found::NotModified
            }
            _ => Found::Send,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(header::HeaderName, &str)]) -> HeaderMap {
        let mut map = HeaderMap::new();
        for (name, value) in pairs {
            map.append(name.clone(), HeaderValue::from_str(value).expect("a value"));
        }
        map
    }

    const MUST: header::HeaderName = header::IF_MATCH;
    const MUST_NOT: header::HeaderName = header::IF_NONE_MATCH;

    #[test]
    fn writes_follow_the_rfc() {
        let of = |pairs: &[(header::HeaderName, &str)]| of_write(&headers(pairs)).ok();
        assert_eq!(of(&[]), Some(Condition::Always));
        assert_eq!(of(&[(MUST, " * ")]), Some(Condition::Exists));
        assert_eq!(of(&[(MUST_NOT, "*")]), Some(Condition::Absent));
        assert_eq!(of(&[(MUST, "\"17\" ,, \"18\"")]), Some(Condition::Versions(vec![17, 18])));
        assert_eq!(
            of(&[(MUST, "\"17\""), (MUST, "\"18\"")]),
            Some(Condition::Versions(vec![17, 18])),
            "two lines"
        );
        assert_eq!(
            of(&[(MUST, "W/\"17\"")]),
            Some(Condition::Versions(vec![])),
            "weak never matches"
        );
        let not_ours = "\"abc\", \"a,b\", \"017\", \"+17\", \"\", \"99999999999999999999\"";
        assert_eq!(of(&[(MUST, not_ours)]), Some(Condition::Versions(vec![])));
        for bad in
            ["", " ", ",", " , ", "17", "\"17", "17\"", "\"17\" \"18\"", "\"17\", *", "w/\"17\""]
        {
            assert_eq!(of(&[(MUST, bad)]), None, "{bad}");
        }
        assert_eq!(of(&[(MUST_NOT, "\"17\"")]), None);
        assert_eq!(of(&[(MUST, "*"), (MUST_NOT, "*")]), None);
    }

    #[test]
    fn a_wait_names_one_version_or_none() {
        let of = |pairs: &[(header::HeaderName, &str)]| of_wait(&headers(pairs)).ok();
        assert_eq!(of(&[]), Some(None));
        assert_eq!(of(&[(MUST_NOT, "\"17\"")]), Some(Some(17)));
        assert_eq!(of(&[(MUST_NOT, "W/\"17\"")]), Some(Some(17)), "as a cache weakens it");
        assert_eq!(of(&[(MUST_NOT, "\"\"")]), Some(None), "curl's, when it has none");
        for bad in ["", ",", "*", "\"17\", \"18\"", "17"] {
            assert_eq!(of(&[(MUST_NOT, bad)]), None, "{bad}");
        }
        assert_eq!(of(&[(MUST, "\"17\"")]), None);
    }

    #[test]
    fn reads_follow_the_rfc() {
        let of = |pairs: &[(header::HeaderName, &str)]| {
            ReadConditions::parse(&headers(pairs)).expect("tags").of(17)
        };
        assert_eq!(of(&[]), Found::Send);
        assert_eq!(of(&[(MUST_NOT, "\"17\"")]), Found::NotModified);
        assert_eq!(of(&[(MUST_NOT, "\"1\", W/\"17\"")]), Found::NotModified, "weak matches here");
        assert_eq!(of(&[(MUST_NOT, "*")]), Found::NotModified);
        assert_eq!(of(&[(MUST_NOT, "\"\"")]), Found::Send, "curl's, when it has none");
        assert_eq!(of(&[(MUST_NOT, "\"18\"")]), Found::Send);
        assert_eq!(of(&[(MUST, "\"17\"")]), Found::Send);
        assert_eq!(of(&[(MUST, "W/\"17\"")]), Found::Mismatch);
        assert_eq!(of(&[(MUST, "\"18\""), (MUST_NOT, "\"17\"")]), Found::Mismatch);
    }
}
