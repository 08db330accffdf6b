//! Stored rules that match nothing. New ones are refused, but older releases accepted them.

use super::Finding;
use crate::cli::http::client::{Call, Client};
use copycat_api::auth::Roles;
use copycat_protocol::access::check_literal;
use serde_json::json;

fn check(all: &Roles) -> Vec<Finding> {
    let mut found = Vec::new();
    for role in &all.roles {
        let texts = role.rules.iter().filter(|rule| rule.prefix_encoding.is_none());
        for why in texts.filter_map(|it| check_literal(it.prefix.as_bytes()).err()) {
            let text = format!("a rule of the role {} has no effect: {why}", json!(role.name));
            found.push(Finding::fault("roles", text, "put the role again: copycat auth role put"));
        }
    }
    found
}

/// Returns nothing if the caller may not read the roles.
pub(super) fn findings(client: &Client) -> Vec<Finding> {
    let roles = client.call(&Call::new("GET", "/v1/auth/roles"));
    roles.and_then(|it| it.expect(&[200])?.parse()).map_or(Vec::new(), |all| check(&all))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_rule_with_a_star_is_a_fault() {
        let rules = [json!({ "prefix": "app/" }), json!({ "prefix": "app/secret/*" })];
        let role = json!({ "name": "web", "rules": rules, "sessions": false, "cluster": "none" });
        let found = check(&serde_json::from_value(json!({ "roles": [role] })).expect("roles"));
        assert!(matches!(&found[..], [one] if one.text.contains(r#""web" has no effect: * is"#)));
    }
}
