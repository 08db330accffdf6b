//! The audit logs. A client chooses its server, so all of them must log the same.

use super::Finding;
use copycat_api::server::{AuditView, ServerView};
use std::collections::BTreeMap;

fn scope(audit: &AuditView) -> String {
    match (audit.enabled, &audit.reads[..]) {
        (false, _) => "nothing".into(),
        (true, []) => "changes".into(),
        (true, prefixes) => format!("changes, and reads under {prefixes:?}"),
    }
}

/// Compares the servers that answer. Returns `None` if none of them is known to have an audit log.
pub(super) fn finding(servers: &[&ServerView]) -> Option<Finding> {
    let known = || servers.iter().filter_map(|server| Some((server.id, server.audit.as_ref()?)));
    let (_, first) = known().find(|(_, audit)| audit.enabled)?;
    if known().any(|(_, audit)| audit != first) {
        let mut groups = BTreeMap::<String, Vec<String>>::new();
        for (id, audit) in known() {
            groups.entry(scope(audit)).or_default().push(id.to_string());
        }
        let each = groups.iter().map(|(scope, ids)| format!("{} audits {scope}", ids.join(", ")));
        let text = format!("the servers differ: server {}", Vec::from_iter(each).join("; server "));
        let remedy = "restart them with --audit, and with the same --audit-reads";
        return Some(Finding::fault("audit", text, remedy));
    }
    Some(match servers.iter().find(|server| server.audit.is_none()) {
        Some(older) => Finding::skipped(
            "audit",
            format!(
                "server {} runs {}, which does not say what it audits",
                older.id, older.version
            ),
        ),
        None => Finding::ok("audit", format!("all servers that answer audit {}", scope(first))),
    })
}

#[cfg(test)]
mod tests {
    use super::super::Level;
    use super::*;

    fn compare(audits: [&Option<AuditView>; 2]) -> Option<Finding> {
        let server = |(id, audit): (u64, &Option<AuditView>)| ServerView {
            id,
            audit: audit.clone(),
            ..ServerView::default()
        };
        let servers = Vec::from_iter((1..).zip(audits).map(server));
        finding(&Vec::from_iter(&servers))
    }

    #[test]
    fn servers_that_audit_differently_are_a_fault() {
        let older = None;
        let off = Some(AuditView::default());
        let on = Some(AuditView { enabled: true, reads: Vec::new() });
        let reads = Some(AuditView { enabled: true, reads: vec!["a/".into()] });
        for (audits, level) in [
            ([&off, &off], None),
            ([&off, &older], None),
            ([&reads, &reads], Some(Level::Ok)),
            ([&older, &on], Some(Level::Skipped)),
            ([&off, &on], Some(Level::Fault)),
            ([&on, &reads], Some(Level::Fault)),
        ] {
            assert_eq!(compare(audits).map(|finding| finding.level), level, "{audits:?}");
        }
        let text = compare([&reads, &off]).expect("a fault").text;
        let expected =
            r#"server 1 audits changes, and reads under ["a/"]; server 2 audits nothing"#;
        assert!(text.ends_with(expected), "{text}");
    }
}
