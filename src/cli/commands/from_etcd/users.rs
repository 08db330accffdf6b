//! The commands that replace etcd's users and roles. They never grant more than etcd did: a right
//! without an equivalent becomes a comment.

use copycat_backup::etcd::snapshot::{Permission, Role, Summary, User};
use copycat_protocol::access::{
    ADMIN, CERTIFICATE, NAME_BYTES, PREFIX_BYTES, is_name, is_token_name,
};
use copycat_protocol::ranges::KeyRange;
use std::collections::{BTreeMap, BTreeSet};

const READ: i32 = 0;
const WRITE: i32 = 1;
const BOTH: i32 = 2;

fn printable(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| !text.contains(copycat_text::escape::is_control))
}

fn quoted(word: &str) -> String {
    shlex::try_quote(word).expect("it has no control characters").into()
}

/// Returns a valid name that is not taken yet, and like this one.
fn free_name(name: &[u8], taken: &mut BTreeSet<String>) -> String {
    let plain =
        |&b: &u8| if b.is_ascii_alphanumeric() || b"_.".contains(&b) { b.into() } else { '-' };
    let mut plain: String = name.iter().take(NAME_BYTES).map(plain).collect();
    let stem = plain[..plain.len().min(NAME_BYTES / 2)].to_owned();
    let mut number = taken.len();
    while !is_name(&plain) || !taken.insert(plain.clone()) {
        plain = format!("etcd-{number}-{stem}");
        number += 1;
    }
    plain
}

/// Returns the prefix that has exactly the keys of a permission, if a rule can name it.
fn prefix_of(Permission { key, range_end, .. }: &Permission) -> Option<&str> {
    if range_end == b"\0" && matches!(key[..], [] | [0]) {
        return Some("");
    }
    let end = KeyRange::of_prefix(key.clone()).span().behind;
    printable(key).filter(|_| end.as_ref() == Some(range_end) && key.len() <= PREFIX_BYTES)
}

fn role_lines(role: &Role, name: &str, lines: &mut Vec<String>) {
    let mut rules = BTreeMap::<&str, bool>::new();
    for permission @ Permission { kind, key, range_end } in &role.permissions {
        if let (Some(prefix), READ | BOTH) = (prefix_of(permission), *kind) {
            *rules.entry(prefix).or_default() |= *kind == BOTH;
            continue;
        }
        let right = match *kind {
            READ => "read",
            WRITE => "write without reading",
            _ => "read and write",
        };
        let keys = match &range_end[..] {
            [] => format!("the one key \"{}\"", key.escape_ascii()),
            end => format!("from \"{}\" to \"{}\"", key.escape_ascii(), end.escape_ascii()),
        };
        lines
            .push(format!("#   not granted, because no rule for a prefix says so: {right} {keys}"));
    }
    let mut line = format!("copycat auth role put {name}");
    for prefix in rules.keys() {
        // etcd's rights add up, whereas the longest prefix decides here.
        let mut shorter = (0..=prefix.len()).filter_map(|length| rules.get(prefix.get(..length)?));
        let right = if shorter.any(|&writes| writes) { "write" } else { "read" };
        let joint = if prefix.starts_with('-') { '=' } else { ' ' };
        line += &format!(" --keys{joint}{}", quoted(&format!("{prefix}={right}")));
    }
    // Any user of etcd may have leases.
    lines.push(line + " --sessions");
}

/// Returns the lines of a shell script.
pub(super) fn commands(summary: &Summary) -> Vec<String> {
    let mut lines = Vec::new();
    if !summary.has_auth {
        lines.push("# Authentication was off. Tokens need `copycat auth enable` first.".into());
    }
    let mut names = BTreeMap::from([(&b"root"[..], ADMIN.to_owned())]);
    let mut taken = [ADMIN.into()].into();
    for role in &summary.roles {
        lines.push(format!("# role \"{}\"", role.name.escape_ascii()));
        match names.entry(&role.name).or_insert_with(|| free_name(&role.name, &mut taken)).as_str()
        {
            ADMIN => lines.push(format!("#   is the built-in role {ADMIN}")),
            name => role_lines(role, name, &mut lines),
        }
    }
    let mut taken = BTreeSet::new();
    for User { name, roles } in &summary.users {
        let user = format!("# user \"{}\"", name.escape_ascii());
        let roles: Vec<&str> =
            roles.iter().filter_map(|it| Some(names.get(&it[..])?.as_str())).collect();
        if roles.is_empty() {
            lines.push(format!("{user} has no roles"));
            continue;
        }
        // As in etcd, a certificate with the user's name then has the same rights.
        let token = printable(name)
            .map(|name| format!("{CERTIFICATE}{name}"))
            .filter(|it| is_token_name(it));
        let token = quoted(&token.unwrap_or_else(|| free_name(name, &mut taken)));
        lines.push(format!("{user}: the printed token is the new password"));
        lines.push(format!("copycat auth token create {token} --role {}", roles.join(",")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_grant_no_more_than_etcd_did_and_run_nothing_else() {
        let rights = [
            (BOTH, "a/", "a0"),
            (READ, "a/$(b)", "a/$(b*"),
            (READ, "one", ""),
            (WRITE, "w", "x"),
            (READ, "x", "\0"),
            (READ, "\nrm", "\nrn"),
        ];
        let permissions = rights.map(|(kind, key, end)| Permission {
            kind,
            key: key.into(),
            range_end: end.into(),
        });
        let user = |name: &str, role: &str| User { name: name.into(), roles: vec![role.into()] };
        let summary = Summary {
            roles: vec![Role { name: ADMIN.into(), permissions: permissions.into() }],
            users: vec![user("system:a; b", ADMIN), user("root", "root"), user("\nrm", "gone")],
            ..Summary::default()
        };
        let script = commands(&summary).join("\n");
        let words = shlex::split(&script).unwrap().join("|");
        let expected = "copycat|auth|role|put|etcd-1-admin|--keys|a/=write|--keys|a/$(b)=write|\
                        --sessions|copycat|auth|token|create|cert@system:a; b|--role|etcd-1-admin|\
                        copycat|auth|token|create|cert@root|--role|admin";
        assert_eq!((&*words, script.matches("not granted").count()), (expected, 4));
    }
}
